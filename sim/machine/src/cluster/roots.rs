//! Gives a machine its own root directory, as a container has. That root is a directory on the machine's disk.
//!
//! The disk starts with those files of the image that programs may change. The large directories are mounted on it,
//! read-only. An overlay file system would make everything writable, but it gives a modified file the device and the
//! inode of the original, so the shim would miss the writes to it. Copying the whole image would take longer than most
//! runs.
//!
//! The harness doesn't see these mounts, so this module also translates the paths that programs use into the paths at
//! which the harness finds the same files.

use std::{
    collections::BTreeMap,
    fs, io,
    os::{fd::OwnedFd, unix::fs::PermissionsExt as _},
    path::{Path, PathBuf},
};

use rustix::{
    fs::CWD,
    mount::{MoveMountFlags, OpenTreeFlags, mount_bind, move_mount, open_tree},
};

use super::{Cluster, Files, HostId, ProgramId, shares::Share};
use crate::{
    DISK, ErrorContext as _, HERE, MACHINE_DIR, MachineError, Program,
    isolate::{self, MachineView},
    kernel::{outside::REAL_PROC, user::Identity},
    program::Input,
    root,
};

/// The paths that the simulator mounts into every [`Root`], each with whether it is a directory. The machine's disk
/// must contain a mount point for each of them.
pub const OF_MACHINE: [(&str, bool); 8] = [
    ("/dev", true),
    ("/proc", true),
    ("/sys", true),
    (HERE, true),
    (MACHINE_DIR, true),
    ("/etc/hosts", false),
    ("/etc/hostname", false),
    ("/etc/resolv.conf", false),
];

/// The maximum number of symlinks that Linux follows while it resolves one path.
const SYMLINKS_MAX: usize = 40;

/// The container-like environment of a machine's programs: a directory on its disk that they see as `/`, the mounts
/// below that, and their user.
#[derive(Clone, Debug, Default)]
pub struct Root {
    /// The directory on the machine's disk that programs see as `/`.
    pub top: String,
    /// The host name that programs see.
    pub name: String,
    /// The working directory in which programs start.
    pub home: String,
    /// The mounts, by mount point. Those paths must not contain symlinks.
    pub mounts: BTreeMap<String, Mount>,
    /// The user and the group that programs run as.
    pub owner: [u32; 2],
    /// The supplementary groups of programs.
    pub groups: Vec<u32>,
    /// Whether the programs' standard input is an empty pipe that stays open, instead of [`Program::input`].
    pub is_stdin_open: bool,
}

impl Root {
    /// Returns the user and the groups that programs in this root run as. Supplementary groups beyond the kernel
    /// model's limit are dropped.
    fn identity(&self) -> Identity {
        let [user, group] = self.owner;
        let mut identity = Identity { users: [user; 3], groups: [group; 3], ..Identity::default() };
        for (slot, group) in identity.more_groups.iter_mut().zip(&self.groups) {
            *slot = *group;
            identity.more += 1;
        }
        identity
    }
}

/// The source of a file or a directory that is mounted in a [`Root`].
#[derive(Clone, Debug)]
pub enum Mount {
    /// A path on the machine's own disk, and whether the mount is read-only.
    Disk(String, bool),
    /// A path at or below one that [`Cluster::show`] or [`Cluster::share`] returned, and whether the mount is
    /// read-only.
    Real(PathBuf, bool),
    /// A directory in memory, like a tmpfs. A power loss and [`Cluster::empty_memory_mounts`] empty it.
    Memory,
}

/// A handle to a file or a directory of the host, which can be mounted inside the simulation later. It must be opened
/// before the [`Cluster`] is created, because that hides the host's file system.
pub struct Outside {
    /// A detached copy of the mounts at and below the path.
    tree: OwnedFd,
    is_directory: bool,
}

impl Outside {
    /// Opens a file or a directory of the host. The calling process must be a run's isolated process, which has the
    /// role `Control`.
    pub fn open(path: &Path) -> io::Result<Self> {
        let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC | OpenTreeFlags::AT_RECURSIVE;
        Ok(Self { tree: open_tree(CWD, path, flags)?, is_directory: path.is_dir() })
    }

    /// Creates a mount point at `path`, and mounts the host's file or directory there, read-only.
    pub(crate) fn mount_read_only(self, path: &Path) -> io::Result<()> {
        create_mount_point(path, self.is_directory)?;
        move_mount(&self.tree, "", CWD, path, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?;
        isolate::make_read_only(path)
    }
}

/// The file system setup of a cluster's container-like machines: their roots, initial files and shared volumes.
#[derive(Default)]
pub(super) struct Roots {
    /// The files that [`Cluster::fill`] put on each machine's disk.
    pub(super) initial_files: BTreeMap<HostId, Files>,
    /// The root of each machine that has one.
    by_host: BTreeMap<HostId, Root>,
    /// The number of paths that [`Cluster::show`] and [`Cluster::share`] created. It makes their names unique.
    mount_source_count: usize,
    /// The volumes that [`Cluster::share`] created.
    pub(super) shares: Vec<Share>,
}

/// A bind mount for [`MachineView::with_root`]: the path at which the harness finds its source, its mount point, and
/// whether it is read-only.
type BindMount<'a> = (PathBuf, &'a str, bool);

impl Cluster {
    /// Mounts a file or a directory of the host inside the simulation, read-only. Returns the new path, which the
    /// harness can read or use in a [`Mount::Real`].
    pub fn show(&mut self, outside: Outside) -> Result<PathBuf, MachineError> {
        self.roots.mount_source_count += 1;
        let path = Path::new(MACHINE_DIR).join(format!("outside.{}", self.roots.mount_source_count));
        outside.mount_read_only(&path).context("show a folder of this computer")?;
        Ok(path)
    }

    /// Creates a volume with these files that several machines can mount, and returns its path for a [`Mount::Real`].
    /// The volume has its own disk model, and loses unsynced writes only when the last machine that uses it loses
    /// power.
    pub fn share(&mut self, files: Files) -> Result<PathBuf, MachineError> {
        self.roots.mount_source_count += 1;
        let path = Path::new(DISK).join(format!(".shared.{}", self.roots.mount_source_count));
        let files = files.into_synced();
        let share = self
            .install_share(&path, files.disk, files.owners, &disks::Salvaged::default())
            .context("make a shared folder")?;
        self.roots.shares.push(share);
        Ok(path)
    }

    /// Makes all programs that start on a machine from now on run in this root, and as its user.
    pub fn set_root(&mut self, host: HostId, root: Root) {
        self.roots.by_host.insert(host, root);
    }

    /// Empties each [`Mount::Memory`] of a machine, as the end of a container does. No program may be running on it.
    pub fn empty_memory_mounts(&self, host: HostId) {
        let mounts = self.roots.by_host.get(&host).into_iter().flat_map(|root| &root.mounts);
        for (mount_point, mount) in mounts.filter(|(_, mount)| matches!(mount, Mount::Memory)) {
            // The directory is missing until the next program starts.
            let _ = fs::remove_dir_all(self.mount_source(host, mount_point, mount));
        }
    }

    /// Returns the first mount point at which a machine mounts the shared volume at `share_path`, or any part of it.
    /// Returns `None` if the machine doesn't use that volume.
    pub(super) fn share_mount_point(&self, host: HostId, share_path: &Path) -> Option<&str> {
        let root = self.roots.by_host.get(&host)?;
        let is_from_share = |mount: &Mount| matches!(mount, Mount::Real(source, _) if source.starts_with(share_path));
        let (mount_point, _) = root.mounts.iter().find(|(_, mount)| is_from_share(mount))?;
        Some(mount_point)
    }

    /// Returns the path at which the harness finds a file on a machine's disk. `path` starts at the top of the disk,
    /// even if the machine has a [`Root`].
    pub fn disk_path(&self, host: HostId, path: &str) -> PathBuf {
        join_below(&self.private_path(host, "disk"), path)
    }

    /// Translates a path inside a machine's [`Root`] into the path at which the harness finds that file, without
    /// following symlinks. A relative path starts at the root's working directory. Returns `None` if there is no root.
    pub(super) fn path_in_root(&self, host: HostId, path: &Path) -> Option<PathBuf> {
        let root = self.roots.by_host.get(&host)?;
        Some(self.translate_path(host, root, &Path::new(&root.home).join(path), 0))
    }

    /// Resolves the symlinks in an absolute path as a program in the machine's [`Root`] would, and returns the path at
    /// which the harness finds the result. Returns `None` if the machine has no root, or if the symlinks form a loop.
    pub fn follow_links(&self, host: HostId, path: &Path) -> Option<PathBuf> {
        let harness_path = |path: &Path| {
            let translated = self.path_in_root(host, path)?;
            Some(if path.starts_with(HERE) { path.to_owned() } else { translated })
        };
        let reversed_components = |path: &Path| path.iter().rev().map(PathBuf::from).collect::<Vec<_>>();

        let mut resolved = PathBuf::from("/");
        let mut pending = reversed_components(path);
        let mut symlinks = 0;
        while let Some(component) = pending.pop() {
            if component == Path::new("..") {
                resolved.pop();
                continue;
            }
            // If a symlink's target is absolute, its first component is `/`, which replaces the path so far.
            resolved = resolved.join(component).components().collect();
            if let Ok(target) = fs::read_link(harness_path(&resolved)?) {
                symlinks += 1;
                if symlinks > SYMLINKS_MAX {
                    return None;
                }
                resolved.pop();
                pending.extend(reversed_components(&target));
            }
        }
        harness_path(&resolved)
    }

    /// Translates a path that a program looked up into the path at which the harness finds that file, so that the cache
    /// can hash it. Returns `None` if the file cannot be one of the host's. On a machine with a [`Root`], only the
    /// files that come from `/here` are the host's, but not those of the container image or of other mounts.
    pub(super) fn path_outside_image(&self, host: HostId, path: PathBuf) -> Option<PathBuf> {
        if path.starts_with(HERE) {
            return Some(path);
        }
        match self.path_in_root(host, &path) {
            Some(source) => source.starts_with(HERE).then_some(source),
            None => Some(path),
        }
    }

    /// Translates an absolute path inside `root` into the harness's path, through the innermost mount that contains it.
    /// Mounts on the last `skipped` components of `path` are ignored. So with 0 the result is the file that programs
    /// see, and with 1 it is the file that a mount at `path` hides.
    fn translate_path(&self, host: HostId, root: &Root, path: &Path, skipped: usize) -> PathBuf {
        let innermost =
            path.ancestors().skip(skipped).find_map(|ancestor| root.mounts.get_key_value(ancestor.to_str()?));
        let (mount_point, mut translated) = match innermost {
            Some((mount_point, mount)) => (mount_point.as_str(), self.mount_source(host, mount_point, mount)),
            None => ("/", self.disk_path(host, &root.top)),
        };
        translated.extend(path.strip_prefix(mount_point).unwrap_or(path));
        translated
    }

    /// Returns the path at which the harness finds the file or the directory that a machine mounts at `mount_point`.
    fn mount_source(&self, host: HostId, mount_point: &str, mount: &Mount) -> PathBuf {
        match mount {
            Mount::Disk(path, _) => self.disk_path(host, path),
            Mount::Real(path, _) => path.clone(),
            Mount::Memory => self.private_path(host, "run").join(mount_point.replace('/', "-")),
        }
    }

    /// Starts a program in its machine's [`Root`], as that root's user. Returns `None`, and does nothing, if the
    /// machine has no root.
    pub(super) fn start_in_root(&mut self, host: HostId, program: &Program) -> Option<Result<ProgramId, MachineError>> {
        let root = self.roots.by_host.get(&host)?;
        let identity = root.identity();
        let input = if root.is_stdin_open { Input::OpenPipe } else { Input::Text };
        let view = self.prepare_root_view(host, root).context("mount the folders of a machine");
        Some(view.and_then(|view| self.spawn(host, &with_host_libraries(program), input, identity, view)))
    }

    /// Creates the files and the mount points that a program in `root` needs, and returns the description from which
    /// its process sets up its mounts.
    fn prepare_root_view(&self, host: HostId, root: &Root) -> io::Result<MachineView> {
        self.write_system_files(host, root)?;
        let mut mounts = self.simulator_mounts(host);
        for (mount_point, mount) in &root.mounts {
            mounts.push(self.prepare_mount(host, root, mount_point, mount)?);
        }
        Ok(MachineView::with_root(&root.name, &self.disk_path(host, &root.top), &mounts, &root.home))
    }

    /// Writes the files in `/etc` and `/proc` that describe a machine with a [`Root`] to its programs.
    fn write_system_files(&self, host: HostId, root: &Root) -> io::Result<()> {
        fs::write(self.private_path(host, "hostname"), format!("{}\n", root.name))?;
        // As in Docker, programs can change these files, so each machine gets its own copy.
        for name in ["hosts", "resolv.conf"] {
            let copy = self.private_path(host, name);
            if !copy.exists() {
                fs::write(copy, fs::read(Path::new("/etc").join(name))?)?;
            }
        }

        // On Linux, every user may write to this device. The mode changes only for machines with a root, so that plans
        // without container images still replay exactly.
        if Path::new("/dev/urandom").is_file() {
            fs::set_permissions("/dev/urandom", fs::Permissions::from_mode(0o666))?;
        }

        // The read-only directories of the image itself don't appear as mounts to programs.
        let visible = root.mounts.iter().filter(|(_, mount)| !matches!(mount, Mount::Real(_, true)));
        let listing = visible.map(|(mount_point, mount)| {
            let is_in_memory = matches!(mount, Mount::Memory);
            let is_read_only = matches!(mount, Mount::Disk(_, true));
            (mount_point.as_str(), is_in_memory, is_read_only)
        });
        root::proc::write_mount_tables(&self.private_path(host, "proc"), listing)
    }

    /// Returns the mounts that every [`Root`] gets: [`OF_MACHINE`] and `/dev/shm`. Some come from the machine's private
    /// files, and the rest are the same for all machines.
    fn simulator_mounts(&self, host: HostId) -> Vec<BindMount<'static>> {
        let mut mounts = Vec::new();
        for path in OF_MACHINE.into_iter().map(|(path, _)| path).chain(["/dev/shm"]) {
            let is_private = matches!(path, "/proc" | "/etc/hostname" | "/etc/hosts" | "/etc/resolv.conf" | "/dev/shm");
            let file_name = path.rsplit('/').next().unwrap_or(path);
            let source = if is_private { self.private_path(host, file_name) } else { path.into() };
            mounts.push((source, path, false));
        }
        mounts
    }

    /// Creates the source directory and the mount point for one of a root's mounts, if they are missing. Returns the
    /// bind mount that a program's process must then apply.
    fn prepare_mount<'a>(
        &self,
        host: HostId,
        root: &Root,
        mount_point: &'a str,
        mount: &Mount,
    ) -> io::Result<BindMount<'a>> {
        let path = Path::new(mount_point);
        let source = self.translate_path(host, root, path, 0);
        if matches!(mount, Mount::Memory) && fs::create_dir(&source).is_ok() {
            root::make_world_writable(&source)?;
        }

        // The disk has its mount points from the start, but directories in memory and shared volumes don't.
        let covered = self.translate_path(host, root, path, 1);
        if !covered.starts_with(self.private_path(host, "disk")) && !covered.exists() {
            create_mount_point(&covered, source.is_dir()).map_err(|error| {
                io::Error::other(format!("{mount_point} does not exist in the folder around it: {error}"))
            })?;
        }

        let is_read_only = matches!(mount, Mount::Disk(_, true) | Mount::Real(_, true));
        Ok((source, mount_point, is_read_only))
    }
}

/// If `program` is Reenact's own executable, returns a command that runs it with the host's dynamic loader and
/// libraries, which an image doesn't have. Returns any other program unchanged.
fn with_host_libraries(program: &Program) -> Program {
    let mut program = program.clone();
    if program.path != Path::new(MACHINE_DIR).join("program") {
        return program;
    }

    let directory = Path::new(MACHINE_DIR).join("libraries");
    let is_first_use = fs::create_dir(&directory).is_ok();
    if is_first_use {
        mount_loaded_libraries(&directory);
    }

    let loader = directory.join("ld-linux-x86-64.so.2");
    if loader.exists() {
        let executable = std::mem::replace(&mut program.path, loader);
        let loader_arguments = [Path::new("--library-path"), &directory, &executable];
        program.arguments.splice(..0, loader_arguments.map(|argument| argument.display().to_string()));
    }
    program
}

/// Mounts each shared library that this process has loaded into `directory`, under the name that the loader looks for.
fn mount_loaded_libraries(directory: &Path) {
    let maps = fs::read_to_string(format!("{REAL_PROC}/self/maps")).unwrap_or_default();
    for line in maps.lines() {
        let Some(path_start) = line.find('/') else { continue };
        let library = Path::new(&line[path_start..]);
        // The file's name may contain the full version, but the loader uses only the major one, as in `libc.so.6`.
        let name = library.file_name().unwrap_or_default().to_string_lossy();
        let Some((stem, version)) = name.split_once(".so.") else { continue };
        let major_version = version.split('.').next().unwrap_or_default();
        let mount_point = directory.join(format!("{stem}.so.{major_version}"));
        // Errors can be ignored, because the loader reports which library it lacks.
        if !mount_point.exists() && create_mount_point(&mount_point, false).is_ok() {
            let _ = mount_bind(library, &mount_point);
        }
    }
}

/// Appends `path` to `directory`, even if it starts with `/`. The empty path stands for `directory` itself.
pub(super) fn join_below(directory: &Path, path: &str) -> PathBuf {
    if path.is_empty() { directory.to_owned() } else { directory.join(path.trim_start_matches('/')) }
}

/// Creates an empty directory or file to mount something on, along with any missing parent directories.
fn create_mount_point(path: &Path, is_directory: bool) -> io::Result<()> {
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
    }
    if is_directory { fs::create_dir(path) } else { fs::write(path, "") }
}
