//! Copies a project onto the disk of a machine.
//!
//! Small directories are copied, so their files have times and syncs like any others there. A copy of a virtual
//! environment or of a build directory would take longer than most tests. Such a directory gets an overlay, or is
//! read-only if the host allows none.

use std::{
    collections::BTreeMap,
    ffi::{OsStr, OsString},
    fs::{self, File, Metadata},
    io,
    os::unix::fs::{MetadataExt as _, symlink},
    path::{Path, PathBuf},
};

use rustix::{
    fs::{AtFlags, CWD, Timespec, Timestamps, utimensat},
    mount::{MountFlags, mount_bind_recursive},
};

use crate::{kernel::test_host::Dates, root};

/// The most files and bytes that are copied for each run.
const BUDGET: Budget = Budget { files: 4000, bytes: 32 << 20 };

/// With the surroundings of a shell, the files at the top of a project have this budget of their own. A test cannot
/// remove or rename one that is not copied.
const OF_TOP: Budget = Budget { files: u64::MAX, bytes: 256 << 20 };

/// The directories of tools, and the files that mark further ones.
const OF_TOOLS: [&str; 2] = [".git", "node_modules"];
const MARKS: [&str; 3] = ["pyvenv.cfg", "CACHEDIR.TAG", "conda-meta"];

/// Builds write here, and so does Reenact. Its directories change between a run and its replay, so none is copied.
const TARGET: &str = "target";

/// The rules of a copy.
pub struct Copier {
    is_hidden: fn(&Path) -> bool,
    /// Whether the test has the surroundings of a shell, in which it can write all files of its project.
    is_of_shell: bool,
    /// The first copy of each file with several names, by its device and inode. `None` if each name gets a copy of its
    /// own, as on earlier versions of the kernel.
    pub links: Option<BTreeMap<(u64, u64), PathBuf>>,
    /// `None` if the files keep their real times, as on earlier versions of the kernel.
    dates: Option<Dates>,
}

/// The top of a project.
pub struct Survey {
    entries: Vec<Entry>,
    /// The time of the newest file that is copied.
    newest_ns: u64,
}

struct Entry {
    name: OsString,
    is_directory: bool,
    is_copied: bool,
}

#[derive(Clone, Copy)]
struct Budget {
    files: u64,
    bytes: u64,
}

impl Survey {
    /// The names that are copied, and whether each is a directory.
    pub fn copied(&self) -> impl Iterator<Item = (&OsStr, bool)> {
        self.entries.iter().filter(|entry| entry.is_copied).map(|entry| (&*entry.name, entry.is_directory))
    }
}

impl Copier {
    pub fn new(is_hidden: fn(&Path) -> bool, is_of_shell: bool) -> Self {
        Self { is_hidden, is_of_shell, links: Some(BTreeMap::new()), dates: None }
    }

    /// Decides which names at the top of a project are copied.
    pub fn survey(&self, project: &Path) -> Survey {
        let (mut budgets, mut newest_ns) = ([BUDGET, OF_TOP], 0);
        let entry = |path: PathBuf| {
            let is_directory = path.is_dir();
            let budget = &mut budgets[usize::from(self.is_of_shell && !is_directory)];
            let is_wanted = !(path.ends_with(TARGET) && is_directory || is_of_tool(&path));
            let fitting = is_wanted.then(|| self.after(*budget, &path)).flatten();
            if let Some((left, own_ns)) = fitting {
                (*budget, newest_ns) = (left, newest_ns.max(own_ns));
            }
            Entry { name: path.file_name().unwrap_or_default().into(), is_directory, is_copied: fitting.is_some() }
        };
        let entries = self.entries(project).into_iter().map(entry).collect();
        Survey { entries, newest_ns }
    }

    /// If a file or a directory fits into a budget, returns the rest of that, and the time of its newest file.
    fn after(&self, budget: Budget, path: &Path) -> Option<(Budget, u64)> {
        let file = path.symlink_metadata().ok()?;
        let (bytes, own_ns) = if file.is_file() { (file.len(), modified_ns(&file)) } else { (0, 0) };
        let left = Budget { files: budget.files.checked_sub(1)?, bytes: budget.bytes.checked_sub(bytes)? };
        if !file.is_dir() || is_of_tool(path) {
            return (bytes <= BUDGET.bytes).then_some((left, own_ns));
        }
        self.entries(path).iter().try_fold((left, 0), |(left, newest_ns), path| {
            self.after(left, path).map(|(left, own_ns)| (left, own_ns.max(newest_ns)))
        })
    }

    /// The entries of a directory in a fixed order, because programs see the inodes of the copies.
    fn entries(&self, folder: &Path) -> Vec<PathBuf> {
        let all = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
        let mut all: Vec<PathBuf> = all.filter(|path| !(self.is_hidden)(path)).collect();
        all.sort();
        all
    }

    /// Fills the directory `to`. With `date_ns`, all files are older than that. Returns how their times have moved.
    pub fn copy_project(&mut self, from: &Path, survey: &Survey, to: &Path, date_ns: Option<u64>) -> io::Result<Dates> {
        self.dates = date_ns.map(|date_ns| Dates::new(date_ns, survey.newest_ns));
        for Entry { name, is_copied, .. } in &survey.entries {
            let (from, to) = (from.join(name), to.join(name));
            match is_copied {
                true => self.copy(&from, &to)?,
                false if name == TARGET && from.is_dir() => self.show_each(&from, &to)?,
                false => self.show(&from, &to)?,
            }
        }
        // The first failure creates it, and must not change what later runs see.
        if to.join(TARGET).symlink_metadata().is_err() {
            fs::create_dir(to.join(TARGET)).and_then(|()| set_time(&to.join(TARGET), 0))?;
        }
        Ok(self.dates.unwrap_or_default())
    }

    /// Copies with modes, times and hard links. Sockets and pipes stay away, and so do files that the user cannot read.
    fn copy(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let file = from.symlink_metadata()?;
        if file.is_symlink() || is_of_tool(from) {
            return self.show(from, to);
        } else if file.is_dir() {
            fs::create_dir(to)?;
            for path in self.entries(from) {
                self.copy(&path, &to.join(path.file_name().unwrap_or_default()))?;
            }
            fs::set_permissions(to, file.permissions())?;
            // The real time changes whenever a tool writes its cache there.
            return set_time(to, 0);
        } else if !file.is_file() || File::open(from).is_err() {
            return Ok(());
        }
        if let Some(links) = self.links.as_mut().filter(|_| file.nlink() > 1) {
            let first = links.entry((file.dev(), file.ino())).or_insert_with(|| to.to_owned());
            if first != to {
                return fs::hard_link(first, to);
            }
        }
        fs::copy(from, to)?;
        set_time(to, self.dates.unwrap_or_default().shown_ns(modified_ns(&file)))
    }

    fn show_each(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        fs::create_dir(to)?;
        for path in self.entries(from) {
            let place = to.join(path.file_name().unwrap_or_default());
            let is_small = self.is_of_shell && path.is_file() && self.after(BUDGET, &path).is_some();
            if is_small { self.copy(&path, &place) } else { self.show(&path, &place) }?;
        }
        set_time(to, 0)
    }

    /// Mounts a directory or a file through an overlay if the host allows that. Otherwise the mount is read-only.
    fn show(&self, from: &Path, to: &Path) -> io::Result<()> {
        if from.is_symlink() {
            symlink(fs::read_link(from)?, to)?;
            return self.dates.map_or(Ok(()), |_| set_time(to, 0));
        }
        let layers = super::layers();
        let overlay = |from: &Path, to: &Path| root::seal::overlay(from, to, &layers, MountFlags::empty());
        if from.is_dir() {
            fs::create_dir(to)?;
            return overlay(from, to).map(drop).or_else(|_| Ok(mount_bind_recursive(from, to)?));
        }
        fs::write(to, "")?;
        // Only a directory can have an overlay, so the file comes from that of its directory.
        let writable = || {
            let place = root::seal::new_directory(&layers).ok()?;
            overlay(from.parent()?, &place).ok().and(Some(place.join(from.file_name()?)))
        };
        Ok(mount_bind_recursive(self.is_of_shell.then(writable).flatten().as_deref().unwrap_or(from), to)?)
    }
}

fn is_of_tool(path: &Path) -> bool {
    let is_marked =
        || OF_TOOLS.iter().any(|name| path.ends_with(name)) || MARKS.iter().any(|it| path.join(it).exists());
    !path.is_symlink() && path.is_dir() && is_marked()
}

fn modified_ns(file: &Metadata) -> u64 {
    u64::try_from(file.mtime()).unwrap_or(0).saturating_mul(1_000_000_000).saturating_add(file.mtime_nsec() as u64)
}

/// Sets the times of a file, or of a link itself. For zero, programs see the time of installed files.
pub fn set_time(path: &Path, ns: u64) -> io::Result<()> {
    let time = Timespec { tv_sec: (ns / 1_000_000_000) as i64, tv_nsec: (ns % 1_000_000_000) as i64 };
    Ok(utimensat(CWD, path, &Timestamps { last_access: time, last_modification: time }, AtFlags::SYMLINK_NOFOLLOW)?)
}
