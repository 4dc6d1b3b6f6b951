//! A copy of the user's project, in which a test can write without changing the real files.
//!
//! Small directories are copied onto the disk of the machine, so their files have times and syncs like any others
//! there. A copy of a virtual environment or of a build directory would take longer than most tests. Such a directory
//! gets an overlay, or is read-only if the host allows none.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    os::unix::fs::{MetadataExt as _, symlink},
    path::{Path, PathBuf},
};

use rustix::{
    mount::{MountFlags, mount_bind_recursive},
    time::{ClockId, clock_gettime},
};

use crate::{DISK, HERE, SYSTEM, cluster::Outside, root};

/// The most files and bytes that are copied for each run.
const BUDGET: Budget = Budget { files: 4000, bytes: 32 << 20 };

/// The directories of tools, and the files that mark further ones.
const OF_TOOLS: [&str; 2] = [".git", "node_modules"];
const MARKS: [&str; 3] = ["pyvenv.cfg", "CACHEDIR.TAG", "conda-meta"];

/// Builds write here, and so does Reenact. Its directories change between a run and its replay, so none is copied.
const TARGET: &str = "target";

/// The machine hides this directory of the host behind its own.
const TMP: &str = "/tmp";

/// The copy that a test asks for. Its source is [`HERE`].
pub struct Workspace {
    places: Vec<PathBuf>,
    in_tmp: Vec<(PathBuf, Outside)>,
    is_hidden: fn(&Path) -> bool,
    /// The real time before which the run has made no file.
    pub(crate) began_ns: u64,
    /// `None` if each name of a file gets a copy of its own, as on earlier versions of the kernel.
    pub(crate) links: Option<Links>,
}

/// The first copy of each file with several names, by its device and inode.
type Links = BTreeMap<(u64, u64), PathBuf>;

/// A copy on a disk.
pub(crate) struct LaidOut {
    /// The paths at which programs see the copy. The first one is their working directory.
    pub places: Vec<PathBuf>,
    /// The directories on the disk at which those of the host's `/tmp` are mounted.
    pub of_host: Vec<PathBuf>,
}

#[derive(Clone, Copy)]
struct Budget {
    files: u64,
    bytes: u64,
}

impl Workspace {
    /// An empty directory for `$HOME`.
    pub const HOME: &str = "/disk/home";

    /// Programs will see the copy at those of the `places` that exist, and the paths `in_tmp` of the host, read-only.
    /// The machine hides these paths, so this comes first.
    pub fn open(places: Vec<PathBuf>, in_tmp: &[PathBuf], is_hidden: fn(&Path) -> bool) -> io::Result<Self> {
        let opened = in_tmp.iter().map(|path| Ok((path.clone(), Outside::open(path)?)));
        // File systems take their times from this clock.
        let now = clock_gettime(ClockId::RealtimeCoarse);
        let began_ns = now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64;
        Ok(Self { places, in_tmp: opened.collect::<io::Result<_>>()?, is_hidden, began_ns, links: Some(Links::new()) })
    }

    /// Returns the names in [`HERE`] whose contents a test gets as a copy.
    pub fn copied(is_hidden: fn(&Path) -> bool) -> Vec<PathBuf> {
        let mut budget = BUDGET;
        let target = Path::new(HERE).join(TARGET);
        let all = entries(Path::new(HERE), is_hidden).into_iter();
        all.filter(|path| *path != target && !is_of_tool(path) && budget.take(path, is_hidden)).collect()
    }

    /// Makes the copy, `/tmp` and [`Workspace::HOME`] on the disk that the harness finds at `disk`.
    pub(crate) fn lay_out(mut self, disk: &Path) -> io::Result<LaidOut> {
        let project = disk.join("project");
        let tmp = disk.join("tmp");
        let is_hidden = self.is_hidden;
        [&project, &tmp, &disk.join("home")].into_iter().try_for_each(fs::create_dir)?;
        root::share(&tmp)?;
        let copied = Self::copied(is_hidden);
        for path in entries(Path::new(HERE), is_hidden) {
            let to = project.join(path.file_name().unwrap_or_default());
            match copied.contains(&path) {
                true => copy(&path, &to, is_hidden, &mut self.links)?,
                false if path.ends_with(TARGET) => show_each(&path, &to, is_hidden)?,
                false => show(&path, &to)?,
            }
        }
        let on_disk = |path: &Path| path.strip_prefix(TMP).ok().map(|rest| tmp.join(rest));
        let of_host = self.in_tmp.iter().filter_map(|(path, _)| on_disk(path)).collect();
        for (path, outside) in self.in_tmp {
            on_disk(&path).map_or(Ok(()), |place| outside.attach(&place))?;
        }
        let exists = |place: &PathBuf| match on_disk(place) {
            Some(place) => fs::create_dir_all(place).is_ok(),
            None => root::depends_on_host(place) && place.parent().is_some() && place.is_dir(),
        };
        let mut places: Vec<PathBuf> = self.places.into_iter().filter(exists).chain([HERE.into()]).collect();
        places.dedup();
        // An earlier copy of the project may lie within its directory, which the first mount hides.
        for rest in places.iter().filter_map(|place| place.strip_prefix(&places[0]).ok()) {
            fs::create_dir_all(project.join(rest))?;
        }
        Ok(LaidOut { places, of_host })
    }
}

impl LaidOut {
    /// Returns the sources and the targets of the mounts, for a process that sees the disk at [`DISK`].
    pub fn mounts(&self) -> Vec<(PathBuf, PathBuf)> {
        let project = self.places.iter().map(|place| (Path::new(DISK).join("project"), place.clone()));
        [(Path::new(DISK).join("tmp"), TMP.into())].into_iter().chain(project).collect()
    }
}

impl Budget {
    /// Subtracts a file or a directory, if it fits.
    fn take(&mut self, path: &Path, is_hidden: fn(&Path) -> bool) -> bool {
        self.after(path, is_hidden).map(|left| *self = left).is_some()
    }

    fn after(self, path: &Path, is_hidden: fn(&Path) -> bool) -> Option<Self> {
        let file = path.symlink_metadata().ok()?;
        let bytes = if file.is_file() { file.len() } else { 0 };
        let left = Self { files: self.files.checked_sub(1)?, bytes: self.bytes.checked_sub(bytes)? };
        if !file.is_dir() || is_of_tool(path) {
            return Some(left);
        }
        entries(path, is_hidden).iter().try_fold(left, |left, path| left.after(path, is_hidden))
    }
}

/// The entries of a directory in a fixed order, because programs see the inodes of the copies.
fn entries(folder: &Path, is_hidden: fn(&Path) -> bool) -> Vec<PathBuf> {
    let all = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut all: Vec<PathBuf> = all.filter(|path| !is_hidden(path)).collect();
    all.sort();
    all
}

fn is_of_tool(path: &Path) -> bool {
    let is_marked =
        || OF_TOOLS.iter().any(|name| path.ends_with(name)) || MARKS.iter().any(|it| path.join(it).exists());
    !path.is_symlink() && path.is_dir() && is_marked()
}

/// Copies with modes, times and hard links. Sockets and pipes stay away, and so do files that the user cannot read.
fn copy(from: &Path, to: &Path, is_hidden: fn(&Path) -> bool, links: &mut Option<Links>) -> io::Result<()> {
    let file = from.symlink_metadata()?;
    if file.is_symlink() {
        return symlink(fs::read_link(from)?, to);
    } else if is_of_tool(from) {
        return show(from, to);
    } else if file.is_dir() {
        fs::create_dir(to)?;
        for path in entries(from, is_hidden) {
            copy(&path, &to.join(path.file_name().unwrap_or_default()), is_hidden, links)?;
        }
        fs::set_permissions(to, file.permissions())?;
        // The real time changes whenever a tool writes its cache there.
        return File::open(to)?.set_modified(std::time::UNIX_EPOCH);
    } else if !file.is_file() || File::open(from).is_err() {
        return Ok(());
    }
    if let Some(links) = links.as_mut().filter(|_| file.nlink() > 1) {
        let first = links.entry((file.dev(), file.ino())).or_insert_with(|| to.to_owned());
        if first != to {
            return fs::hard_link(first, to);
        }
    }
    fs::copy(from, to)?;
    File::open(to)?.set_modified(file.modified()?)
}

fn show_each(from: &Path, to: &Path, is_hidden: fn(&Path) -> bool) -> io::Result<()> {
    fs::create_dir(to)?;
    for path in entries(from, is_hidden) {
        show(&path, &to.join(path.file_name().unwrap_or_default()))?;
    }
    File::open(to)?.set_modified(std::time::UNIX_EPOCH)
}

/// Mounts a directory with an overlay if the host allows that. Otherwise, and for a file, the mount is read-only.
fn show(from: &Path, to: &Path) -> io::Result<()> {
    if from.is_symlink() {
        return symlink(fs::read_link(from)?, to);
    }
    if from.is_dir() {
        fs::create_dir(to)?
    } else {
        fs::write(to, "")?
    }
    let overlay = || root::seal::overlay(from, to, &Path::new(SYSTEM).join("overlays"), MountFlags::empty());
    if from.is_dir() && overlay().is_ok() { Ok(()) } else { Ok(mount_bind_recursive(from, to)?) }
}
