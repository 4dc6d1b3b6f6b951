//! The files that a test sees: a copy of the user's project, in which it can write without changing the real files.
//!
//! | module | contents |
//! |---|---|
//! | `copy` | copies the project, or shows its large parts through overlays |
//! | `shell` | adds the user, the home directory, and all other directories in which the user can write |

mod copy;
mod shell;

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use rustix::time::{ClockId, clock_gettime};

use self::copy::{Copier, Survey};
pub use self::shell::Shell;
use crate::{
    DISK, HERE, SYSTEM,
    cluster::Outside,
    kernel::{test_host::Dates, user::Identity},
    root::{self, disk_layers::DiskLayers},
};

/// The machine hides this directory of the host behind its own.
const TMP: &str = "/tmp";

/// The copy that a test asks for.
pub struct Workspace {
    surroundings: Surroundings,
    pub(crate) copier: Copier,
    /// The real time before which the run has made no file.
    pub(crate) began_ns: u64,
    /// `None` if the overlays keep their writes in memory.
    pub(crate) disk_layers: Option<DiskLayers>,
}

enum Surroundings {
    /// The source of the copy is [`HERE`]. The rest of the host is read-only.
    Isolated {
        places: Vec<PathBuf>,
        in_tmp: Vec<(PathBuf, Outside)>,
    },
    Shell(Box<shell::Opened>),
}

/// A copy on a disk.
pub(crate) struct LaidOut {
    /// The paths at which programs see the copy. The first one is their working directory.
    pub places: Vec<PathBuf>,
    /// The sources and the targets of the mounts, for a process that sees the disk at [`DISK`].
    pub mounts: Vec<(PathBuf, PathBuf)>,
    /// The directories on the disk at which those of the host's `/tmp` are mounted.
    pub of_host: Vec<PathBuf>,
    pub dates: Dates,
    /// The user of a shell.
    pub identity: Option<Identity>,
}

impl Workspace {
    /// An empty directory for `$HOME`.
    pub const HOME: &str = "/disk/home";

    /// Programs will see the copy at those of the `places` that exist, and the paths `in_tmp` of the host, read-only.
    /// The machine hides these paths, so this comes first.
    pub fn open(places: Vec<PathBuf>, in_tmp: &[PathBuf], is_hidden: fn(&Path) -> bool) -> io::Result<Self> {
        let opened = in_tmp.iter().map(|path| Ok((path.clone(), Outside::open(path)?)));
        let in_tmp = opened.collect::<io::Result<_>>()?;
        Ok(Self::new(Surroundings::Isolated { places, in_tmp }, Copier::new(is_hidden, false)))
    }

    /// Programs will see what they see in a shell. The machine hides some of that, so this comes first.
    pub fn of_shell(shell: Shell, is_hidden: fn(&Path) -> bool) -> io::Result<Self> {
        let copier = Copier::new(is_hidden, true);
        let survey = copier.survey(&shell.project);
        Ok(Self::new(Surroundings::Shell(Box::new(shell.open(survey)?)), copier))
    }

    fn new(surroundings: Surroundings, copier: Copier) -> Self {
        // File systems take their times from this clock.
        let now = clock_gettime(ClockId::RealtimeCoarse);
        let began_ns = now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64;
        Self { surroundings, copier, began_ns, disk_layers: DiskLayers::create() }
    }

    /// Returns the names in [`HERE`] whose contents a test gets as a copy.
    pub fn copied(is_hidden: fn(&Path) -> bool) -> Vec<PathBuf> {
        let survey = Copier::new(is_hidden, false).survey(Path::new(HERE));
        survey.copied().map(|(name, _)| Path::new(HERE).join(name)).collect()
    }

    /// Returns the names at the top of the project that this workspace will copy, and whether each is a directory.
    pub fn names(&self) -> Vec<(PathBuf, bool)> {
        let names = |survey: &Survey| survey.copied().map(|(name, is_directory)| (name.into(), is_directory)).collect();
        match &self.surroundings {
            Surroundings::Isolated { .. } => names(&self.copier.survey(Path::new(HERE))),
            Surroundings::Shell(opened) => names(&opened.survey),
        }
    }

    /// Makes the copy and `/tmp` on the disk that the harness finds at `disk`. `parts` has the other directories of
    /// the machine, each with the place at which programs see it. With `date_ns`, all files are older than that.
    pub(crate) fn lay_out(
        self,
        disk: &Path,
        parts: &[(PathBuf, PathBuf)],
        date_ns: Option<u64>,
    ) -> io::Result<LaidOut> {
        let Self { surroundings, mut copier, disk_layers, .. } = self;
        if let Some(disk_layers) = disk_layers {
            disk_layers.attach(&layers())?;
        }
        let [project, tmp] = ["project", "tmp"].map(|name| disk.join(name));
        [&project, &tmp, &disk.join("home")].into_iter().try_for_each(fs::create_dir)?;
        root::share(&tmp)?;
        let (places, in_tmp) = match surroundings {
            Surroundings::Shell(opened) => return opened.lay_out(copier, disk, parts, date_ns),
            Surroundings::Isolated { places, in_tmp } => (places, in_tmp),
        };
        let dates = copier.copy_project(Path::new(HERE), &copier.survey(Path::new(HERE)), &project, date_ns)?;
        let on_disk = |path: &Path| path.strip_prefix(TMP).ok().map(|rest| tmp.join(rest));
        let of_host = in_tmp.iter().filter_map(|(path, _)| on_disk(path)).collect();
        for (path, outside) in in_tmp {
            on_disk(&path).map_or(Ok(()), |place| outside.attach(&place))?;
        }
        let exists = |place: &PathBuf| match on_disk(place) {
            Some(place) => fs::create_dir_all(place).is_ok(),
            None => root::depends_on_host(place) && place.parent().is_some() && place.is_dir(),
        };
        let mut places: Vec<PathBuf> = places.into_iter().filter(exists).chain([HERE.into()]).collect();
        places.dedup();
        // An earlier copy of the project may lie within its directory, which the first mount hides.
        for rest in places.iter().filter_map(|place| place.strip_prefix(&places[0]).ok()) {
            fs::create_dir_all(project.join(rest))?;
        }
        let of_project = places.iter().map(|place| (Path::new(DISK).join("project"), place.clone()));
        let mounts = [(Path::new(DISK).join("tmp"), TMP.into())].into_iter().chain(of_project).collect();
        Ok(LaidOut { places, mounts, of_host, dates, identity: None })
    }
}

/// The directory with the layers of all overlays of a test.
fn layers() -> PathBuf {
    Path::new(SYSTEM).join("overlays")
}
