//! The file system of the machine: the real one, read-only, with a disk and devices of its own.

use std::{
    fs, io,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use rustix::mount::{
    MountFlags, MountPropagationFlags, UnmountFlags, mount, mount_bind, mount_bind_recursive, mount_change, unmount,
};

use crate::{DISK, accounts, isolate, kernel::EPOCH_NS};

/// The new root is built on this folder. The harness does not need what is there.
const PLACE: &str = "/sys";

/// Folders of the real file system that the machine does not see.
const OWN: [&str; 9] = ["boot", "dev", "disk", "here", "machine", "proc", "run", "sys", "tmp"];

/// Builds the file system and makes it the root of this process. `system` is the folder for the files
/// of the machine itself, and `here` are files and folders of the user. On the real kernel, random bytes are
/// random.
pub fn make(system: &Path, here: &[PathBuf], is_simulated: bool) -> io::Result<()> {
    isolate::end_with_parent()?;
    let place = Path::new(PLACE);
    let program = fs::read_link("/proc/self/exe")?;
    mount_change("/", MountPropagationFlags::REC | MountPropagationFlags::PRIVATE)?;
    mount("none", place, "tmpfs", MountFlags::empty(), c"mode=755,size=75%")?;
    let inside = |path: &str| place.join(path.trim_start_matches('/'));
    for folder in OWN.iter().copied().chain(["dev/shm"]) {
        fs::create_dir(inside(folder))?;
    }
    for folder in ["dev/shm", "tmp"] {
        share(&inside(folder))?;
    }
    let system = inside(&system.to_string_lossy());
    bind(&program, &system.join("program"))?;
    for entry in fs::read_dir("/")? {
        let entry = entry?;
        let (name, kind) = (entry.file_name(), entry.file_type()?);
        if OWN.iter().any(|own| name == *own) {
            continue;
        }
        let target = place.join(&name);
        if kind.is_symlink() {
            symlink(fs::read_link(entry.path())?, target)?;
        } else if kind.is_dir() {
            fs::create_dir(&target)?;
            mount_bind_recursive(entry.path(), &target)?;
            isolate::make_read_only(&target)?;
        }
    }
    let files = inside(super::HERE);
    mount("none", &files, "tmpfs", MountFlags::empty(), c"mode=755")?;
    for path in here {
        show(path, &files)?;
    }
    // Programs can see this time.
    fs::File::open(&files)?.set_modified(SystemTime::UNIX_EPOCH + Duration::from_nanos(EPOCH_NS))?;
    isolate::make_read_only(&files)?;
    for (path, text) in accounts::files() {
        // A link leads to the same file below this folder, or to none.
        let target = inside(path);
        if fs::symlink_metadata(&target).is_ok_and(|file| file.is_file()) {
            let own = system.join(path.replace('/', "."));
            fs::write(&own, text)?;
            mount_bind(&own, &target)?;
        }
    }
    for device in ["null", "zero", "full", "tty"] {
        bind(&PathBuf::from(format!("/dev/{device}")), &inside(&format!("dev/{device}")))?;
    }
    if is_simulated {
        // The shim knows this file by its inode, and answers with seeded bytes.
        fs::write(inside("dev/urandom"), "")?;
        fs::hard_link(inside("dev/urandom"), inside("dev/random"))?;
    } else {
        bind(Path::new("/dev/urandom"), &inside("dev/urandom"))?;
    }
    symlink("/proc/self/fd", inside("dev/fd"))?;
    for (number, name) in ["stdin", "stdout", "stderr"].iter().enumerate() {
        symlink(format!("/proc/self/fd/{number}"), inside("dev").join(name))?;
    }
    // Some containers forbid a new /proc. The old one serves, with other process numbers.
    if mount("none", inside("proc"), "proc", MountFlags::empty(), None).is_err() {
        mount_bind_recursive("/proc", inside("proc"))?;
    }
    std::os::unix::fs::chroot(place)?;
    std::env::set_current_dir("/")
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
    mount("disk", DISK, "tmpfs", MountFlags::empty(), c"mode=755,size=50%")?;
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
