//! Shows a test what it sees in a shell: its user, its home directory, and the directories in which it can write.
//!
//! Each of those directories gets an overlay, so no real file changes. The project and the home directory appear at the
//! paths that the plan has recorded, so a plan from another host repeats its run.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

use rustix::{fs::Access, mount::mount_bind_recursive};

use super::{
    LaidOut, TMP,
    copy::{Copier, Survey, set_time},
    layers,
};
use crate::{
    DISK, HERE,
    cluster::Outside,
    kernel::user::{GROUPS, Identity},
    root::{self, accounts, seal},
};

/// Ordinary users can write in some directories right below these, such as `/var/tmp`.
const SEARCHED: [&str; 5] = ["/", "/opt", "/srv", "/usr", "/var"];

/// The surroundings of a test.
#[derive(Default)]
#[non_exhaustive]
pub struct Shell {
    /// The project on this host, without links.
    pub project: PathBuf,
    /// The path at which the test sees it.
    pub directory: PathBuf,
    /// The path at which the test sees the home directory of the present user.
    pub home: Option<PathBuf>,
    /// The paths that its command and its variables name.
    pub named: Vec<PathBuf>,
    /// Its directory for temporary files, which another host may lack.
    pub temporary: Option<PathBuf>,
    /// The name of its user.
    pub user: String,
    /// The number of that user, that of its group, and those of its further groups.
    pub ids: Vec<u32>,
}

/// The same with the directories of the host, which a machine hides.
pub struct Opened {
    shell: Shell,
    pub survey: Survey,
    project: Outside,
    /// Each directory with its place.
    shown: Vec<(PathBuf, Outside)>,
}

/// The mounts of a test.
struct Mounts(Vec<Mount>);

struct Mount {
    /// The place at which the harness finds the directory.
    real: PathBuf,
    /// Its source for a process that sees the machine. `None` if each machine has this mount.
    source: Option<PathBuf>,
    place: PathBuf,
}

impl Shell {
    /// Returns the topmost directories of the host in which the user can write, as far as they are easy to find.
    /// An overlay cannot write below a directory of another user, so one for `/` would not do.
    pub fn writable(&self) -> BTreeSet<PathBuf> {
        let searched = SEARCHED.into_iter().flat_map(|top| fs::read_dir(top).into_iter().flatten().flatten());
        let searched = searched.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|it| it.path());
        let topmost = |path: PathBuf| {
            let is_writable = |own: &&Path| rustix::fs::access(*own, Access::WRITE_OK).is_ok() && own.is_dir();
            let above = Vec::from_iter(path.ancestors().filter(|own| own.parent().is_some()));
            above.into_iter().rev().find(is_writable).map(Path::to_owned)
        };
        let is_of_kernel = |path: &PathBuf| ["/dev", "/proc", "/sys"].iter().any(|own| path.starts_with(own));
        searched.chain(self.existing()).filter(|path| !is_of_kernel(path)).filter_map(topmost).collect()
    }

    /// The project, the home directory and the named paths that this host has, without links.
    fn existing(&self) -> impl Iterator<Item = PathBuf> {
        let all = self.named.iter().cloned().chain(std::env::home_dir()).chain([self.project.clone()]);
        all.filter_map(|path| path.canonicalize().ok())
    }

    /// The directories that this host has at another path than the test, each as its place and its real path.
    fn moved(&self) -> impl Iterator<Item = (PathBuf, PathBuf)> {
        let home = self.home.clone().zip(std::env::home_dir().and_then(|home| home.canonicalize().ok()));
        // A project may use other parts of its repository.
        let checkout = self.project.ancestors().find(|path| path.join(".git").exists()).and_then(|real| {
            let inside = self.project.strip_prefix(real).ok().filter(|inside| self.directory.ends_with(inside))?;
            let place = self.directory.ancestors().nth(inside.iter().count())?;
            (real != self.project).then(|| (place.to_owned(), real.to_owned()))
        });
        let is_moved = |(place, real): &(PathBuf, PathBuf)| place.canonicalize().ok().as_ref() != Some(real);
        home.into_iter().chain(checkout).filter(is_moved).filter(|(place, _)| place.parent().is_some())
    }

    pub(super) fn open(self, survey: Survey) -> io::Result<Opened> {
        let is_of_host = |path: &PathBuf| root::depends_on_host(path) && !path.starts_with("/etc") && path != HERE;
        let mut paths: BTreeSet<PathBuf> = self.writable().into_iter().filter(is_of_host).collect();
        // The contents of these directories change all the time, so the test sees only the parts that it names.
        paths.extend(self.existing().filter_map(|path| {
            let shared = [TMP, "/dev/shm"].into_iter().find(|own| path.starts_with(own)).map(Path::new);
            let part = match shared {
                Some(shared) => shared.join(path.strip_prefix(shared).ok()?.iter().next()?),
                None => Some(path).filter(|path| path.parent().is_some_and(|above| above.starts_with("/run")))?,
            };
            (part.is_dir() || part.is_file()).then_some(part)
        }));
        paths.remove(&self.project);
        let all = paths.into_iter().map(|path| (path.clone(), path)).chain(self.moved());
        let shown = all.filter_map(|(place, real)| Some((place, Outside::open(&real).ok()?))).collect();
        Ok(Opened { project: Outside::open(&self.project)?, shell: self, survey, shown })
    }

    fn identity(&self) -> Identity {
        let [user, group] = [0, 1].map(|at| self.ids.get(at).copied().unwrap_or(0));
        let mut identity = Identity { users: [user; 3], groups: [group; 3], ..Identity::default() };
        for (at, group) in self.ids.iter().skip(2).take(GROUPS).enumerate() {
            (identity.more_groups[at], identity.more) = (*group, at as u32 + 1);
        }
        identity
    }

    /// Returns the files `passwd` and `group` of a machine, with the user of the test.
    fn accounts(&self) -> [(&'static str, String); 2] {
        let (Identity { users: [user, ..], groups: [group, ..], .. }, name) = (self.identity(), &self.user);
        let home = self.home.as_deref().unwrap_or(Path::new("/")).display();
        let with = |text: String, id: u32, own: String| {
            let is_other =
                |line: &&str| line.split(':').step_by(2).take(2).all(|it| it != name && it != id.to_string());
            let own = if name.is_empty() { String::new() } else { own };
            text.split_inclusive('\n').filter(is_other).collect::<String>() + &own
        };
        let [(_, users), (_, groups), _] = accounts::files();
        [
            ("passwd", with(users, user, format!("{name}:x:{user}:{group}:{name}:{home}:/bin/sh\n"))),
            ("group", with(groups, group, format!("{name}:x:{group}:\n"))),
        ]
    }
}

impl Opened {
    pub fn lay_out(
        self,
        mut copier: Copier,
        disk: &Path,
        parts: &[(PathBuf, PathBuf)],
        date_ns: Option<u64>,
    ) -> io::Result<LaidOut> {
        let Self { shell, survey, project, mut shown } = self;
        let on_disk = |name: &str, place: &Path| Mount {
            real: disk.join(name),
            source: Some(Path::new(DISK).join(name)),
            place: place.to_owned(),
        };
        let of_machine =
            parts.iter().map(|(real, place)| Mount { real: real.clone(), source: None, place: place.clone() });
        let mut mounts = Mounts(of_machine.chain([on_disk("tmp", Path::new(TMP))]).collect());
        shown.sort_by_key(|(place, _)| place.iter().count());
        let mut attached = Vec::new();
        for (place, outside) in shown {
            let real = new_place()?;
            outside.attach(&real)?;
            attached.push((place, real));
        }
        // Reading the table of mounts takes long, so all trees share one reading.
        seal::make_writable(&Vec::from_iter(attached.iter().map(|(_, real)| real.as_path())), &layers())?;
        for (place, real) in attached {
            mounts.add(Mount { real: real.clone(), source: Some(real), place });
        }
        let source = new_place()?;
        project.attach(&source)?;
        let dates = copier.copy_project(&source, &survey, &disk.join("project"), date_ns)?;
        fs::set_permissions(disk.join("project"), source.metadata()?.permissions())?;
        // Programs that were compiled on this host name the real path.
        let mut places = vec![shell.directory.clone(), shell.project.clone(), HERE.into()];
        places.dedup();
        places.retain(|place| place.parent().is_some() && mounts.add(on_disk("project", place)));
        if let Some(path) = shell.temporary.as_ref().filter(|path| !mounts.find(path).exists())
            && mounts.make_place(path, true).is_ok()
        {
            root::share(&mounts.find(path))?;
        }
        for (name, text) in shell.accounts() {
            let real = new_place()?;
            fs::write(&real, text)?;
            mounts.add(Mount { real: real.clone(), source: Some(real), place: Path::new("/etc").join(name) });
        }
        ["project", "tmp"].into_iter().try_for_each(|name| set_time(&disk.join(name), 0))?;
        mounts.0.sort_by_key(|mount| mount.place.iter().count());
        let mounts = mounts.0.into_iter().filter_map(|mount| Some((mount.source?, mount.place))).collect();
        Ok(LaidOut { places, mounts, of_host: Vec::new(), dates, identity: Some(shell.identity()) })
    }
}

impl Mounts {
    /// Adds a mount. Returns false if its place cannot be made.
    fn add(&mut self, mount: Mount) -> bool {
        let has_place = self.make_place(&mount.place, mount.real.is_dir()).is_ok();
        self.0.extend(has_place.then_some(mount));
        has_place
    }

    /// Returns the path at which the harness finds a path of the test.
    fn find(&self, path: &Path) -> PathBuf {
        let above = self.0.iter().filter_map(|mount| Some((mount, path.strip_prefix(&mount.place).ok()?)));
        let nearest = above.max_by_key(|(mount, _)| mount.place.iter().count());
        nearest.map_or(path.to_owned(), |(mount, rest)| mount.real.join(rest).components().collect())
    }

    /// Makes a directory or a file that the test lacks. If its directory is read-only, that gets an overlay.
    fn make_place(&mut self, path: &Path, is_directory: bool) -> io::Result<()> {
        let make = |real: PathBuf| match is_directory {
            true => fs::create_dir_all(real),
            false if real.exists() => Ok(()),
            false => real.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(real, "")),
        };
        let Err(error) = make(self.find(path)) else { return Ok(()) };
        let above = path.ancestors().find(|own| self.find(own).is_dir()).filter(|own| own.parent().is_some());
        let (above, real) = (above.ok_or(error)?, new_place()?);
        fs::create_dir(&real)?;
        mount_bind_recursive(self.find(above), &real)?;
        seal::make_writable(&[&real], &layers())?;
        self.0.push(Mount { real: real.clone(), source: Some(real), place: above.to_owned() });
        make(self.find(path))
    }
}

/// Returns a path that does not exist yet, in a new directory.
fn new_place() -> io::Result<PathBuf> {
    Ok(seal::new_directory(&layers())?.join("shown"))
}
