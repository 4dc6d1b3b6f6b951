//! Gives a test a copy of the user's project, in which it can write without changing the real files.
//!
//! This takes two stages. A [`Workspace`] first opens the host directories that the test needs, because the machine's
//! root will hide some of them. Once the machine has a disk, the workspace makes the copy there, and returns the mounts
//! that put everything at the paths that the test expects.
//!
//! | module | contents |
//! |---|---|
//! | `bytecode` | adds Python's compiled modules from an earlier copy |
//! | `copy` | copies the project, and mounts its large parts through overlays |
//! | `shell` | adds the user's account, the home directory, and all other directories in which the user can write |

mod bytecode;
mod copy;
mod shell;

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use rustix::time::{ClockId, clock_gettime};

use self::copy::{Copier, CopySelection};
pub use self::{bytecode::Bytecode, copy::Survey, shell::Shell};
use crate::{
    DISK, HERE, MACHINE_DIR,
    cluster::Outside,
    kernel::{test_host::FileTimeMapping, user::Identity},
    root::{self, disk_layers::DiskLayers},
};

/// The temporary directory. A test's machine has its own, which hides the host's.
const TMP: &str = "/tmp";

/// Everything that is needed to give a test a writable copy of the user's project, before that copy is made.
pub struct Workspace {
    /// The parts of the host that the test sees besides the project.
    environment: Environment,
    /// Copies or mounts the project's files.
    pub(crate) copier: Copier,
    /// The real Unix time at which the workspace was opened. A file that is older was not changed by the run.
    pub(crate) began_ns: u64,
    /// The directory on a real disk for the overlays' writes. `None` if the overlays keep their writes in memory.
    pub(crate) disk_layers: Option<DiskLayers>,
}

/// The part of the host that a test sees around its copy of the project.
enum Environment {
    /// The project is copied from [`HERE`], and the rest of the host is read-only.
    ReadOnlyHost {
        /// The paths at which the copy should appear.
        project_paths: Vec<PathBuf>,
        /// The directories below the host's `/tmp` that the test needs, each with its path.
        host_tmp_dirs: Vec<(PathBuf, Outside)>,
    },
    /// The test sees what it would see in the user's shell, and can write wherever the user can.
    Shell(Box<shell::OpenedShell>),
}

/// Describes a copy of the project that was made on a machine's disk, and how to make it visible to programs.
pub(crate) struct WorkspaceLayout {
    /// The paths at which programs see the copy. The first one is their working directory.
    pub project_paths: Vec<PathBuf>,
    /// The source and target of each bind mount to apply, in order, in a process that sees the disk at [`DISK`].
    pub mounts: Vec<(PathBuf, PathBuf)>,
    /// The shift that was applied to the files' modification times.
    pub dates: FileTimeMapping,
    /// The user and groups that the test runs as, if it has the environment of the user's shell.
    pub identity: Option<Identity>,
}

impl Workspace {
    /// An empty directory on the test's machine, for use as `$HOME`.
    pub const HOME: &str = "/disk/home";

    /// Prepares a copy of the files in [`HERE`], for a test that sees the rest of the host read-only.
    ///
    /// Programs will see the copy at [`HERE`], and at each of the `places` that exists or lies in `/tmp`. They also see
    /// the host's paths `in_tmp`, read-only. Files for which `is_hidden` returns true are left out of the copy. Call
    /// this before creating the machine, which hides the host's `/tmp`.
    pub fn open(places: Vec<PathBuf>, in_tmp: &[PathBuf], is_hidden: fn(&Path) -> bool) -> io::Result<Self> {
        let mut host_tmp_dirs = Vec::new();
        for path in in_tmp {
            host_tmp_dirs.push((path.clone(), Outside::open(path)?));
        }
        let environment = Environment::ReadOnlyHost { project_paths: places, host_tmp_dirs };
        let is_for_shell = false;
        Ok(Self::new(environment, Copier::new(is_hidden, is_for_shell)))
    }

    /// Prepares a copy of the project, for a test that sees what it would see in the user's shell.
    ///
    /// Files for which `is_hidden` returns true are left out of the copy. Call this before creating the machine, which
    /// hides some of the host's directories.
    pub fn for_shell(shell: Shell, is_hidden: fn(&Path) -> bool) -> io::Result<Self> {
        let is_for_shell = true;
        let mut copier = Copier::new(is_hidden, is_for_shell);
        copier.survey = shell.survey.clone();
        let selection = copier.select(&shell.project);
        let opened = shell.open(selection)?;
        Ok(Self::new(Environment::Shell(Box::new(opened)), copier))
    }

    /// Creates the workspace, notes the real time, and creates a directory for overlay writes if they cannot be kept in
    /// memory.
    fn new(environment: Environment, copier: Copier) -> Self {
        // File systems take their timestamps from this clock.
        let now = clock_gettime(ClockId::RealtimeCoarse);
        let began_ns = now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64;
        Self { environment, copier, began_ns, disk_layers: DiskLayers::create() }
    }

    /// Returns the entries of [`HERE`] that a workspace from [`Workspace::open`] copies to the machine's disk, rather
    /// than mounts. A plan lists them as the host files that the test depends on.
    pub fn copied(is_hidden: fn(&Path) -> bool) -> Vec<PathBuf> {
        let is_for_shell = false;
        let selection = Copier::new(is_hidden, is_for_shell).select(Path::new(HERE));
        selection.copied().map(|(name, _)| Path::new(HERE).join(name)).collect()
    }

    /// Returns the names of the project's top-level entries that this workspace copies to the machine's disk, rather
    /// than mounts, and whether each is a directory. Before the test has run, they serve as the list of files that it
    /// depends on.
    pub fn copied_names(&self) -> Vec<(PathBuf, bool)> {
        let copied_names = |selection: &CopySelection| {
            selection.copied().map(|(name, is_directory)| (name.into(), is_directory)).collect()
        };
        match &self.environment {
            Environment::ReadOnlyHost { .. } => copied_names(&self.copier.select(Path::new(HERE))),
            Environment::Shell(opened) => copied_names(&opened.selection),
        }
    }

    /// Creates the copy of the project, a `/tmp` and a home directory, on the disk that the harness finds at `disk`.
    /// Returns the mounts that make them visible to programs.
    ///
    /// `machine_dirs` lists the machine's own writable directories, each as its path for the harness and its path for
    /// programs. The files' modification times are shifted to lie before the Unix time `date_ns`.
    pub(crate) fn lay_out(
        self,
        disk: &Path,
        machine_dirs: &[(PathBuf, PathBuf)],
        date_ns: u64,
    ) -> io::Result<WorkspaceLayout> {
        let Self { environment, copier, disk_layers, .. } = self;
        if let Some(disk_layers) = disk_layers {
            disk_layers.attach(&layers_dir())?;
        }
        for name in ["project", "tmp", "home"] {
            fs::create_dir(disk.join(name))?;
        }
        root::make_world_writable(&disk.join("tmp"))?;

        match environment {
            Environment::Shell(opened) => opened.lay_out(copier, disk, machine_dirs, date_ns),
            Environment::ReadOnlyHost { project_paths, host_tmp_dirs } => {
                lay_out_on_read_only_host(copier, disk, project_paths, host_tmp_dirs, date_ns)
            }
        }
    }
}

/// Finishes [`Workspace::lay_out`] for an [`Environment::ReadOnlyHost`]. It copies [`HERE`] to the disk, mounts the
/// `host_tmp_dirs` in the test's `/tmp`, and lists a mount of the copy for each of the `wanted_paths` that is usable.
fn lay_out_on_read_only_host(
    mut copier: Copier,
    disk: &Path,
    wanted_paths: Vec<PathBuf>,
    host_tmp_dirs: Vec<(PathBuf, Outside)>,
    date_ns: u64,
) -> io::Result<WorkspaceLayout> {
    let project_copy = disk.join("project");
    let selection = copier.select(Path::new(HERE));
    let dates = copier.copy_project(Path::new(HERE), &selection, &project_copy, date_ns)?;

    // Converts a path in the test's `/tmp` to its path on the disk. Other paths give `None`.
    let tmp_path_on_disk = |path: &Path| path.strip_prefix(TMP).ok().map(|relative| disk.join("tmp").join(relative));
    for (path, directory) in host_tmp_dirs {
        if let Some(mount_point) = tmp_path_on_disk(&path) {
            directory.mount_read_only(&mount_point)?;
        }
    }

    // A mount point can be created in the test's own `/tmp`. Anywhere else, it must already exist.
    let mut project_paths = Vec::new();
    for path in wanted_paths {
        let has_mount_point = match tmp_path_on_disk(&path) {
            Some(mount_point) => fs::create_dir_all(mount_point).is_ok(),
            None => root::depends_on_host(&path) && path.parent().is_some() && path.is_dir(),
        };
        if has_mount_point {
            project_paths.push(path);
        }
    }
    project_paths.push(HERE.into());
    project_paths.dedup();
    // A later path may lie inside the first one, as for an earlier copy of the project. The first mount would hide that
    // path's mount point, so the mount point is created in the copy too.
    for relative in project_paths.iter().filter_map(|path| path.strip_prefix(&project_paths[0]).ok()) {
        fs::create_dir_all(project_copy.join(relative))?;
    }

    let mut mounts = vec![(Path::new(DISK).join("tmp"), TMP.into())];
    mounts.extend(project_paths.iter().map(|path| (Path::new(DISK).join("project"), path.clone())));
    Ok(WorkspaceLayout { project_paths, mounts, dates, identity: None })
}

/// The directory that contains the layers of all of a test's overlays.
fn layers_dir() -> PathBuf {
    Path::new(MACHINE_DIR).join("overlays")
}
