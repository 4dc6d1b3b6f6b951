//! The file system of the machines: the installed programs of the computer, read-only, and parts that are made.
//!
//! | module | contents |
//! |---|---|
//! | `etc` | `/etc` |
//! | `accounts` | its users and groups |
//! | `proc` | `/proc` |
//! | `sys` | `/sys` |
//! | `own` | the parts that each machine of a cluster has for itself |
//! | `seal` | keeps programs on the real kernel from the sockets, FIFOs and devices of the host |
//! | `disk_layers` | keeps the writes to overlays on a disk, for Linux before 6.6 |
//! | `host` | another root, for compilers: that of the host, sealed |
//!
//! The harness lives in this root, too. It finds the real `/proc` at [`REAL_PROC`].

pub mod accounts;
pub mod disk_layers;
pub mod etc;
pub mod host;
pub mod own;
pub mod proc;
pub mod seal;
mod sys;

use std::{
    fs, io,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use rustix::mount::{
    MountFlags, MountPropagationFlags, UnmountFlags, mount, mount_bind, mount_bind_recursive, mount_change, mount_move,
    unmount,
};

use self::etc::RealEtc;
use crate::{
    DISK, HERE, SYSTEM, isolate,
    kernel::{EPOCH_NS, outside::REAL_PROC},
};

/// The new root is built on this folder. The harness does not need what is there.
const PLACE: &str = "/sys";

/// The file system with the contents of `/etc`, `/proc` and `/sys`. They do not count as files of a run.
pub const MADE: &str = "/machine/made";

/// The directory with the layers of the overlays that seal directories of the host.
const SEALS: &str = "/machine/seals";

/// The name of a machine that is not part of a cluster.
pub const NAME: &str = "machine";

/// Folders of the real file system that the machines do not see. Programs may be installed in all others.
const OWN: [&str; 10] = ["boot", "dev", "disk", "etc", "here", "machine", "proc", "run", "sys", "tmp"];

/// The files of `/etc` whose contents depend on the plan.
const OF_PLAN: [&str; 5] = ["/etc/hosts", "/etc/hostname", "/etc/machine-id", "/etc/nsswitch.conf", "/etc/resolv.conf"];

/// Whether the host decides what programs find at a path without links.
pub fn depends_on_host(path: &Path) -> bool {
    let is_own = path.iter().nth(1).is_some_and(|top| OWN.iter().any(|own| top == *own));
    let is_of_machine = OF_PLAN.iter().any(|own| path == Path::new(own));
    !is_own || path.starts_with(HERE) || path.starts_with("/etc") && !is_of_machine
}

/// Builds the file system and makes it the root of this process. `here` are files and folders of the user. On the real
/// kernel, random bytes are random, and `/proc` is the real one.
pub fn make(here: &[PathBuf], is_simulated: bool) -> io::Result<RealEtc> {
    make_with(here, is_simulated, |_| Ok(()))
}

/// The same. `add` gets the folder of the new root while the real files are still within reach.
pub fn make_with(here: &[PathBuf], is_simulated: bool, add: impl Fn(&Path) -> io::Result<()>) -> io::Result<RealEtc> {
    begin()?;
    for folder in OWN.into_iter().chain(["dev/shm", MADE, REAL_PROC]) {
        fs::create_dir(inside(folder))?;
    }
    ["dev/shm", "tmp"].into_iter().try_for_each(|folder| share(&inside(folder)))?;
    let of_host = show_directories(&OWN)?;
    show_files_of_user(here)?;
    make_devices(is_simulated)?;
    mount_real_proc(&inside(REAL_PROC))?;
    let made = inside(MADE);
    mount("none", &made, "tmpfs", MountFlags::empty(), c"mode=755,size=128m")?;
    show_own_program(&made)?;
    let real_etc = etc::make(Path::new(PLACE))?;
    if !is_simulated {
        of_host.iter().chain([&inside(HERE)]).try_for_each(|tree| seal_into(tree, &inside(SEALS)))?;
        // It has many small mounts, and this process still adds files to it.
        seal::mask_all(&inside("etc"))?;
        protect_kernel(&inside(REAL_PROC))?;
    }
    sys::make(&made.join("sys"))?;
    mount_bind(made.join("sys"), inside("sys"))?;
    isolate::make_read_only(&inside("sys"))?;
    proc::make(&made.join("proc"), NAME)?;
    mount_bind_recursive(if is_simulated { made.join("proc") } else { inside(REAL_PROC) }, inside("proc"))?;
    rustix::system::sethostname(NAME.as_bytes())?;
    rustix::system::setdomainname(b"(none)")?;
    add(Path::new(PLACE))?;
    enter().map(|()| real_etc)
}

/// Mounts the empty new root.
fn begin() -> io::Result<()> {
    isolate::end_with_parent()?;
    mount_change("/", MountPropagationFlags::REC | MountPropagationFlags::PRIVATE)?;
    Ok(mount("none", PLACE, "tmpfs", MountFlags::empty(), c"mode=755,size=75%")?)
}

/// Makes the new root that of this process.
fn enter() -> io::Result<()> {
    // A process can make a namespace for users only if its root is that of all mounts.
    std::env::set_current_dir(PLACE)?;
    mount_move(".", "/")?;
    std::os::unix::fs::chroot(".")?;
    std::env::set_current_dir("/")
}

fn mount_real_proc(place: &Path) -> io::Result<()> {
    // A container with a masked `/proc` forbids a new one. The old one serves, with other numbers of processes.
    Ok(mount("none", place, "proc", MountFlags::empty(), None).or_else(|_| mount_bind_recursive("/proc", place))?)
}

/// Makes the settings of the host's kernel in a real `/proc` read-only. Root could change them from any namespace.
fn protect_kernel(proc: &Path) -> io::Result<()> {
    let parts = ["bus", "fs", "irq", "sys", "sysrq-trigger"].map(|name| proc.join(name));
    for part in parts.iter().filter(|part| part.exists()) {
        mount_bind_recursive(part, part)?;
        isolate::make_read_only(part)?;
    }
    Ok(())
}

/// Seals a directory of the host that was mounted after [`make`], and leaves it read-only.
pub fn seal_read_only(tree: &Path) -> io::Result<()> {
    seal_into(tree, Path::new(SEALS))
}

fn seal_into(tree: &Path, layers: &Path) -> io::Result<()> {
    seal::seal(tree, layers)?;
    isolate::make_read_only(tree)
}

/// Lets machines see this program. A build may have replaced its file, and a file without a name cannot be mounted.
fn show_own_program(made: &Path) -> io::Result<()> {
    use std::os::unix::fs::MetadataExt as _;
    let own = Path::new("/proc/self/exe");
    let place = inside(SYSTEM).join("program");
    let copy = made.join("program");
    let identity = |path: &Path| path.metadata().map(|file| (file.dev(), file.ino())).ok();
    fs::write(&place, "")?;
    if mount_bind(fs::read_link(own)?, &place).is_ok() && identity(&place) == identity(own) {
        return Ok(());
    }
    fs::copy(own, &copy)?;
    mount_bind(&copy, &place)?;
    fs::remove_file(copy)
}

/// The place of a path of the new root, while it is built.
fn inside(path: &str) -> PathBuf {
    Path::new(PLACE).join(path.trim_start_matches('/'))
}

/// Mounts the top directories of the host, read-only. Returns their places in the new root.
fn show_directories(except: &[&str]) -> io::Result<Vec<PathBuf>> {
    let mut shown = Vec::new();
    for entry in fs::read_dir("/")? {
        let entry = entry?;
        let name = entry.file_name();
        let kind = entry.file_type()?;
        if except.iter().any(|own| name == *own) {
            continue;
        }
        let target = Path::new(PLACE).join(&name);
        if kind.is_symlink() {
            symlink(fs::read_link(entry.path())?, target)?;
        } else if kind.is_dir() {
            fs::create_dir(&target)?;
            mount_bind_recursive(entry.path(), &target)?;
            isolate::make_read_only_without_devices(&target)?;
            shown.push(target);
        }
    }
    Ok(shown)
}

fn show_files_of_user(here: &[PathBuf]) -> io::Result<()> {
    let files = inside(HERE);
    mount("none", &files, "tmpfs", MountFlags::empty(), c"mode=755")?;
    here.iter().try_for_each(|path| show(path, &files))?;
    // Programs can see this time.
    fs::File::open(&files)?.set_modified(SystemTime::UNIX_EPOCH + Duration::from_nanos(EPOCH_NS))?;
    isolate::make_read_only(&files)
}

fn make_devices(is_simulated: bool) -> io::Result<()> {
    let random: &[_] = if is_simulated { &[] } else { &["/dev/random", "/dev/urandom"] };
    for device in ["/dev/null", "/dev/zero", "/dev/full", "/dev/tty"].iter().chain(random) {
        bind(Path::new(device), &inside(device))?;
        if !is_simulated {
            // Programs can still write to it, but root cannot change its mode on the host.
            isolate::make_read_only(&inside(device))?;
        }
    }
    if is_simulated {
        // The shim knows this file by its inode, and answers with seeded bytes.
        fs::write(inside("dev/urandom"), "")?;
        fs::hard_link(inside("dev/urandom"), inside("dev/random"))?;
    }
    symlink("/proc/self/fd", inside("dev/fd"))?;
    for (number, name) in ["stdin", "stdout", "stderr"].iter().enumerate() {
        symlink(format!("/proc/self/fd/{number}"), inside("dev").join(name))?;
    }
    Ok(())
}

/// Writes files below a folder, and makes the folders on their way.
fn write_all<T: AsRef<[u8]>>(folder: &Path, files: impl IntoIterator<Item = (&'static str, T)>) -> io::Result<()> {
    for (name, text) in files {
        let path = folder.join(name);
        if fs::write(&path, &text).is_err() {
            fs::create_dir_all(path.parent().unwrap_or(folder))?;
            fs::write(&path, text)?;
        }
    }
    Ok(())
}

/// The folder of a process in the real `/proc`, which may have other numbers.
pub fn real_folder(pid: u32) -> Option<PathBuf> {
    let process = isolate::Watched::new(pid).ok()?;
    let about = fs::read_to_string(format!("{REAL_PROC}/self/fdinfo/{}", process.descriptor())).ok()?;
    Some(Path::new(REAL_PROC).join(about.lines().find_map(|line| line.strip_prefix("Pid:\t"))?))
}

/// Makes a file or a folder of the user visible in `files`, under its name. A missing one is an empty folder.
fn show(path: &Path, files: &Path) -> io::Result<()> {
    let real = fs::canonicalize(path);
    let name = path.file_name().or_else(|| real.as_ref().ok()?.file_name());
    let target = files.join(name.unwrap_or_default());
    let Ok(real) = real else { return fs::create_dir(target) };
    // A link within the folder stays one, so that a script finds the files beside its target.
    let folder = path.parent().and_then(|folder| fs::canonicalize(folder).ok()).filter(|_| path.is_symlink());
    if let Some(inside) = folder.and_then(|folder| real.strip_prefix(folder).ok()) {
        return symlink(Path::new(".").join(inside), target);
    }
    if real.is_dir() {
        fs::create_dir(&target)?
    } else {
        fs::write(&target, "")?
    }
    Ok(mount_bind_recursive(&real, &target)?)
}

/// Mounts an empty disk in place of the one before. Returns its folder.
pub fn new_disk() -> io::Result<&'static Path> {
    // There is none the first time.
    let _ = unmount(DISK, UnmountFlags::DETACH);
    // The kernel unmaps a huge page when it splits it, and `mapped` would then miss a change.
    mount("disk", DISK, "tmpfs", MountFlags::empty(), c"mode=755,size=50%,huge=never")?;
    Ok(Path::new(DISK))
}

/// All users can make files in the folder, but each removes only those of its own.
pub fn share(folder: &Path) -> io::Result<()> {
    fs::set_permissions(folder, fs::Permissions::from_mode(0o1777))
}

/// Empties the folders that do not survive a power loss.
pub fn clear() -> io::Result<()> {
    for folder in ["/dev/shm", "/run", "/tmp"] {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() { fs::remove_dir_all(entry.path())? } else { fs::remove_file(entry.path())? }
        }
    }
    Ok(())
}

/// Makes a single file visible at another place.
fn bind(file: &Path, target: &Path) -> io::Result<()> {
    fs::write(target, "")?;
    Ok(mount_bind(file, target)?)
}
