//! Builds the root file system that simulated machines see.
//!
//! It contains the host's directories, read-only, so that programs can run whatever is installed. Everything that would
//! describe the host, such as `/etc`, `/proc`, `/sys` and `/dev`, is synthetic, so that a run behaves the same on other
//! hosts. The root is assembled in a staging directory, and the isolated process then switches to it.
//!
//! | module | contents |
//! |---|---|
//! | `etc` | `/etc` |
//! | `accounts` | the users and groups in `/etc` |
//! | `proc` | `/proc` |
//! | `sys` | `/sys` |
//! | `per_machine` | the directories that each machine of a cluster has to itself |
//! | `seal` | keeps programs on the real kernel away from the host's sockets, FIFOs and devices |
//! | `disk_layers` | stores the writable layers of overlays on a disk, for Linux before 6.6 |
//! | `confined` | a different root for builds and other confined commands: the host's own, behind overlays |
//!
//! The harness lives in this root too. It finds the real `/proc` at [`REAL_PROC`].

pub mod accounts;
pub mod confined;
pub mod cpus;
pub mod disk_layers;
pub mod etc;
pub mod per_machine;
pub mod proc;
pub mod seal;
mod sys;

use std::{
    fs, io,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use rustix::mount::{
    MountFlags, MountPropagationFlags, UnmountFlags, mount, mount_bind, mount_bind_recursive, mount_change, mount_move,
    unmount,
};

use self::etc::RealEtc;
use crate::{
    DISK, HERE, MACHINE_DIR, isolate,
    kernel::{EPOCH_NS, outside::REAL_PROC},
};

/// The mount point at which a new root is assembled. It hides the host's `/sys`, which the harness does not need.
const STAGING_DIR: &str = "/sys";

/// The mount point of the tmpfs that contains the synthetic `/etc`, `/proc` and `/sys`. Because it is a separate file
/// system, these files do not count as files of the run.
pub const SYNTHETIC_DIR: &str = "/machine/made";

/// The directory for the layers of the overlays that hide the host's sockets and FIFOs from programs on the real
/// kernel.
const SEAL_LAYERS_DIR: &str = "/machine/seals";

/// The hostname of a machine that is not part of a cluster.
const DEFAULT_HOSTNAME: &str = "machine";

/// The top-level directories for which a machine gets a replacement, instead of seeing the host's. It sees all of the
/// host's other top-level directories, because programs may be installed in any of them.
const REPLACED_DIRS: [&str; 10] = ["boot", "dev", "disk", "etc", "here", "machine", "proc", "run", "sys", "tmp"];

/// The files in `/etc` whose contents the harness generates from the plan, such as the names of the machines.
const PLAN_DEPENDENT_FILES: [&str; 5] =
    ["/etc/hosts", "/etc/hostname", "/etc/machine-id", "/etc/nsswitch.conf", "/etc/resolv.conf"];

/// Whether the host's files determine what programs find at `path`, which must be absolute and free of symlinks. That
/// is the case in the host's own directories, in `/here`, and in most of `/etc`.
pub fn depends_on_host(path: &Path) -> bool {
    if path.starts_with("/etc") {
        return !PLAN_DEPENDENT_FILES.iter().any(|file| path == Path::new(file));
    }
    let is_replaced = path.iter().nth(1).is_some_and(|top_dir| REPLACED_DIRS.iter().any(|dir| top_dir == *dir));
    !is_replaced || path.starts_with(HERE)
}

/// Builds the machines' file system, and makes it this process's root. The user's files and directories `here` appear
/// in `/here`. Returns a handle to the host's `/etc`, which is hidden from then on.
///
/// Unless `is_simulated`, programs will run on the real kernel. They then get the real `/proc` and the real random
/// devices, and the sockets, FIFOs and devices in the host's directories are hidden from them.
pub fn build(here: &[PathBuf], is_simulated: bool) -> io::Result<RealEtc> {
    build_with(here, is_simulated, |_| Ok(()))
}

/// Builds the machines' file system and makes it this process's root, like [`build`], but calls `add_mounts` with the
/// path of the new root just before switching to it, while all of the host's files are still reachable.
pub fn build_with(
    here: &[PathBuf],
    is_simulated: bool,
    add_mounts: impl Fn(&Path) -> io::Result<()>,
) -> io::Result<RealEtc> {
    mount_staging_root()?;
    for directory in REPLACED_DIRS.into_iter().chain(["dev/shm", SYNTHETIC_DIR, REAL_PROC]) {
        fs::create_dir(staged(directory))?;
    }
    make_world_writable(&staged("dev/shm"))?;
    make_world_writable(&staged("tmp"))?;
    let host_directories = bind_host_directories(&REPLACED_DIRS)?;
    bind_user_files(here)?;
    create_devices(is_simulated)?;
    mount_real_proc(&staged(REAL_PROC))?;

    let synthetic = staged(SYNTHETIC_DIR);
    mount("none", &synthetic, "tmpfs", MountFlags::empty(), c"mode=755,size=128m")?;
    bind_current_executable(&synthetic)?;
    let real_etc = etc::build(Path::new(STAGING_DIR))?;

    if !is_simulated {
        for tree in host_directories.iter().chain([&staged(HERE)]) {
            seal_read_only(tree, &staged(SEAL_LAYERS_DIR))?;
        }
        // `/etc` gets no overlay, because it consists of many small mounts, and this process still adds files to it.
        seal::mask_special_files(&staged("etc"))?;
        protect_kernel_settings(&staged(REAL_PROC))?;
    }

    sys::build(&synthetic.join("sys"))?;
    mount_bind(synthetic.join("sys"), staged("sys"))?;
    isolate::make_read_only(&staged("sys"))?;
    proc::build(&synthetic.join("proc"), DEFAULT_HOSTNAME)?;
    let proc_source = if is_simulated { synthetic.join("proc") } else { staged(REAL_PROC) };
    mount_bind_recursive(proc_source, staged("proc"))?;

    rustix::system::sethostname(DEFAULT_HOSTNAME.as_bytes())?;
    rustix::system::setdomainname(b"(none)")?;
    add_mounts(Path::new(STAGING_DIR))?;
    switch_to_staged_root()?;
    Ok(real_etc)
}

/// Mounts an empty tmpfs at [`STAGING_DIR`], to become the new root. It first stops mounts from propagating to the
/// host, and makes sure that this process dies with its parent.
fn mount_staging_root() -> io::Result<()> {
    isolate::die_with_parent()?;
    mount_change("/", MountPropagationFlags::REC | MountPropagationFlags::PRIVATE)?;
    Ok(mount("none", STAGING_DIR, "tmpfs", MountFlags::empty(), c"mode=755,size=75%")?)
}

/// Makes the file system at [`STAGING_DIR`] this process's root and working directory.
fn switch_to_staged_root() -> io::Result<()> {
    // A `chroot` alone would not do: a process can create a user namespace only if its root is that of its mount
    // namespace.
    std::env::set_current_dir(STAGING_DIR)?;
    mount_move(".", "/")?;
    std::os::unix::fs::chroot(".")?;
    std::env::set_current_dir("/")
}

/// Converts a path in the new root to the path that it has while that root is still being assembled.
fn staged(path: &str) -> PathBuf {
    Path::new(STAGING_DIR).join(path.trim_start_matches('/'))
}

/// Mounts a real `proc` file system for this PID namespace at `target`.
///
/// A container that masks parts of its `/proc` forbids a new mount. The existing `/proc` is then used instead, although
/// it lists processes under different PIDs.
fn mount_real_proc(target: &Path) -> io::Result<()> {
    if mount("none", target, "proc", MountFlags::empty(), None).is_err() {
        mount_bind_recursive("/proc", target)?;
    }
    Ok(())
}

/// Makes the kernel settings read-only in the real `/proc` that is mounted at `proc`. If Reenact runs as root, programs
/// could otherwise change them for the whole host, from any namespace.
fn protect_kernel_settings(proc: &Path) -> io::Result<()> {
    for name in ["bus", "fs", "irq", "sys", "sysrq-trigger"] {
        let path = proc.join(name);
        if path.exists() {
            mount_bind_recursive(&path, &path)?;
            isolate::make_read_only(&path)?;
        }
    }
    Ok(())
}

/// Hides the sockets, FIFOs and devices in `tree` with overlays whose layers go in `layers_dir`, and makes it
/// read-only.
fn seal_read_only(tree: &Path, layers_dir: &Path) -> io::Result<()> {
    seal::seal(tree, layers_dir)?;
    isolate::make_read_only(tree)
}

/// Makes the running executable visible to machines as `/machine/program`.
///
/// A build may have replaced the file since this process started, and a deleted file cannot be mounted. In that case, a
/// temporary copy in `scratch_dir` is mounted instead.
fn bind_current_executable(scratch_dir: &Path) -> io::Result<()> {
    let executable = Path::new("/proc/self/exe");
    let target = staged(MACHINE_DIR).join("program");
    let file_id = |path: &Path| path.metadata().map(|file| (file.dev(), file.ino())).ok();
    fs::write(&target, "")?;
    if mount_bind(fs::read_link(executable)?, &target).is_ok() && file_id(&target) == file_id(executable) {
        return Ok(());
    }

    let copy = scratch_dir.join("program");
    fs::copy(executable, &copy)?;
    mount_bind(&copy, &target)?;
    fs::remove_file(copy)
}

/// Mounts the host's top-level directories, read-only, in the root that is being assembled, and copies its top-level
/// symlinks. Names in `except` are skipped. Returns the new mount points.
fn bind_host_directories(except: &[&str]) -> io::Result<Vec<PathBuf>> {
    let mut mount_points = Vec::new();
    for entry in fs::read_dir("/")? {
        let entry = entry?;
        let name = entry.file_name();
        let kind = entry.file_type()?;
        if except.iter().any(|skipped| name == *skipped) {
            continue;
        }
        let target = Path::new(STAGING_DIR).join(&name);
        if kind.is_symlink() {
            symlink(fs::read_link(entry.path())?, target)?;
        } else if kind.is_dir() {
            fs::create_dir(&target)?;
            mount_bind_recursive(entry.path(), &target)?;
            isolate::make_read_only_without_devices(&target)?;
            mount_points.push(target);
        }
    }
    Ok(mount_points)
}

/// Builds the read-only `/here` in the root that is being assembled, with one entry for each of the user's `paths`.
fn bind_user_files(paths: &[PathBuf]) -> io::Result<()> {
    let here_dir = staged(HERE);
    mount("none", &here_dir, "tmpfs", MountFlags::empty(), c"mode=755")?;
    for path in paths {
        bind_user_path(path, &here_dir)?;
    }
    // Programs can see this time, so it must be the same in every run.
    fs::File::open(&here_dir)?.set_modified(SystemTime::UNIX_EPOCH + Duration::from_nanos(EPOCH_NS))?;
    isolate::make_read_only(&here_dir)
}

/// Mounts one of the user's files or directories in `here_dir`, under its own name. A path that does not exist becomes
/// an empty directory.
fn bind_user_path(path: &Path, here_dir: &Path) -> io::Result<()> {
    let resolved = fs::canonicalize(path);
    let name = path.file_name().or_else(|| resolved.as_ref().ok()?.file_name());
    let target = here_dir.join(name.unwrap_or_default());
    let Ok(resolved) = resolved else { return fs::create_dir(target) };

    // A symlink that points into its own directory stays a symlink, so that a script finds the files next to its
    // target.
    if let Some(parent) = path.parent().and_then(|parent| fs::canonicalize(parent).ok())
        && path.is_symlink()
        && let Ok(relative) = resolved.strip_prefix(parent)
    {
        return symlink(Path::new(".").join(relative), target);
    }

    if resolved.is_dir() {
        fs::create_dir(&target)?;
    } else {
        fs::write(&target, "")?;
    }
    Ok(mount_bind_recursive(&resolved, &target)?)
}

/// Fills `/dev` in the root that is being assembled with a few harmless devices of the host, and the usual links to the
/// standard streams. In a simulation, `/dev/random` and `/dev/urandom` are placeholders for the shim's seeded bytes.
fn create_devices(is_simulated: bool) -> io::Result<()> {
    let random_devices: &[_] = if is_simulated { &[] } else { &["/dev/random", "/dev/urandom"] };
    for device in ["/dev/null", "/dev/zero", "/dev/full", "/dev/tty"].iter().chain(random_devices) {
        let target = staged(device);
        fs::write(&target, "")?;
        mount_bind(*device, &target)?;
        if !is_simulated {
            // Programs can still write to the device, but root cannot change its mode on the host.
            isolate::make_read_only(&target)?;
        }
    }
    if is_simulated {
        // The shim recognises this file by its inode.
        fs::write(staged("dev/urandom"), "")?;
        fs::hard_link(staged("dev/urandom"), staged("dev/random"))?;
    }

    symlink("/proc/self/fd", staged("dev/fd"))?;
    for (descriptor, name) in ["stdin", "stdout", "stderr"].iter().enumerate() {
        symlink(format!("/proc/self/fd/{descriptor}"), staged("dev").join(name))?;
    }
    Ok(())
}

/// Writes `files`, each a relative path and its contents, below `directory`. Creates any missing parent directories.
fn write_files<T: AsRef<[u8]>>(directory: &Path, files: impl IntoIterator<Item = (&'static str, T)>) -> io::Result<()> {
    for (name, contents) in files {
        let path = directory.join(name);
        if fs::write(&path, &contents).is_err() {
            fs::create_dir_all(path.parent().unwrap_or(directory))?;
            fs::write(&path, contents)?;
        }
    }
    Ok(())
}

/// Returns the directory of process `pid` in the real `/proc`.
///
/// That `/proc` may belong to an outer PID namespace, where the process has a different PID. The `fdinfo` of a pidfd
/// gives the right one. Returns `None` if the process is gone.
pub fn real_proc_dir(pid: u32) -> Option<PathBuf> {
    let pidfd = isolate::PidFd::open(pid).ok()?;
    let fdinfo = fs::read_to_string(format!("{REAL_PROC}/self/fdinfo/{}", pidfd.as_raw_fd())).ok()?;
    let pid_in_proc = fdinfo.lines().find_map(|line| line.strip_prefix("Pid:\t"))?;
    Some(Path::new(REAL_PROC).join(pid_in_proc))
}

/// Mounts an empty tmpfs at `/disk`, replacing the previous one. Returns that path.
pub fn mount_empty_disk() -> io::Result<&'static Path> {
    // Nothing is mounted there the first time.
    let _ = unmount(DISK, UnmountFlags::DETACH);
    // Huge pages are off, because the kernel unmaps one when it splits it, and `mapped` would then miss a change.
    mount("disk", DISK, "tmpfs", MountFlags::empty(), c"mode=755,size=50%,huge=never")?;
    Ok(Path::new(DISK))
}

/// Gives a directory the permissions of `/tmp`: all users can create files in it, but can remove only their own.
pub fn make_world_writable(directory: &Path) -> io::Result<()> {
    fs::set_permissions(directory, fs::Permissions::from_mode(0o1777))
}

/// Empties the directories whose contents do not survive a power loss: `/dev/shm`, `/run` and `/tmp`.
pub fn clear_volatile_directories() -> io::Result<()> {
    for directory in ["/dev/shm", "/run", "/tmp"] {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                fs::remove_dir_all(entry.path())?;
            } else {
                fs::remove_file(entry.path())?;
            }
        }
    }
    Ok(())
}
