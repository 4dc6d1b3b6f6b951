//! Makes mounts read-only, and gives each program its machine's view of the file system.

use std::{
    ffi::{CStr, CString},
    io,
    os::unix::{ffi::OsStrExt as _, process::CommandExt as _},
    path::{Path, PathBuf},
    process::Command,
};

use rustix::{
    mount::{mount_bind, mount_bind_recursive},
    process,
    thread::{self, UnshareFlags},
};

use super::check_errno;

/// The hostname, bind mounts and root directory that the programs of one simulated machine see.
///
/// All machines of a cluster live in the same file system. A program gets its own mount namespace when it starts, in
/// which its machine's directories are mounted at `/disk`, `/tmp` and so on. The paths are stored as C strings, because
/// nothing may be allocated after `fork`.
pub struct MachineView {
    mounts: Vec<BindMount>,
    hostname: String,
    /// The directory to `chroot` into, for a machine that runs a container image.
    root: Option<CString>,
    /// The directory in which programs start.
    working_directory: CString,
    /// Whether the bind mounts also include the mounts below their sources.
    is_recursive: bool,
}

/// A file or directory that a [`MachineView`] makes visible at another path.
struct BindMount {
    source: CString,
    target: CString,
    is_read_only: bool,
}

impl MachineView {
    /// Creates a view in which programs keep the harness's root and start in `/disk`. Each of the `mounts` is a source
    /// and a target.
    pub fn new(hostname: &str, mounts: &[(PathBuf, &str)]) -> Self {
        let mounts = mounts.iter().map(|(source, target)| BindMount::new(source, Path::new(target), false)).collect();
        Self {
            mounts,
            hostname: hostname.to_owned(),
            root: None,
            working_directory: c"/disk".into(),
            is_recursive: false,
        }
    }

    /// Creates a view in which programs have `root` as their root directory. Each of the `mounts` is a source, a target
    /// within that root, and whether it is read-only. The mounts are recursive.
    pub fn with_root(hostname: &str, root: &Path, mounts: &[(PathBuf, &str, bool)], working_directory: &str) -> Self {
        let below_root = |(source, target, is_read_only): &(PathBuf, &str, bool)| {
            BindMount::new(source, &root.join(target.trim_start_matches('/')), *is_read_only)
        };
        Self {
            mounts: mounts.iter().map(below_root).collect(),
            hostname: hostname.to_owned(),
            root: Some(to_c_string(root)),
            working_directory: to_c_string(Path::new(working_directory)),
            is_recursive: true,
        }
    }

    /// Appends `mounts`, each a source and a target, and makes all of the view's mounts recursive. The sources are
    /// resolved after the earlier mounts are in place.
    pub fn with_recursive_mounts(mut self, mounts: &[(PathBuf, PathBuf)]) -> Self {
        self.mounts.extend(mounts.iter().map(|(source, target)| BindMount::new(source, target, false)));
        Self { is_recursive: true, ..self }
    }

    /// Whether programs get a root directory of their own, as in a container.
    pub fn has_root(&self) -> bool {
        self.root.is_some()
    }

    /// Makes `command` enter this view before it executes its program.
    pub fn apply(self, command: &mut Command) {
        // SAFETY: `enter` only makes system calls and does not allocate, so it can run after `fork`.
        unsafe { command.pre_exec(move || self.enter()) };
    }

    /// Moves this process into new mount, UTS and IPC namespaces, and sets up the view there. Does not allocate.
    fn enter(&self) -> io::Result<()> {
        // SAFETY: the flags do not include `CLONE_FILES`, so all file descriptors stay valid.
        unsafe { thread::unshare_unsafe(UnshareFlags::NEWNS | UnshareFlags::NEWUTS | UnshareFlags::NEWIPC) }?;
        rustix::system::sethostname(self.hostname.as_bytes())?;

        let bind = if self.is_recursive { mount_bind_recursive::<&CStr, &CStr> } else { mount_bind };
        for mount in &self.mounts {
            bind(&mount.source, &mount.target)?;
            if mount.is_read_only {
                make_read_only_cstr(&mount.target)?;
            }
        }

        if let Some(root) = self.root.as_deref() {
            process::chroot(root)?;
        }
        Ok(process::chdir(&*self.working_directory)?)
    }
}

impl BindMount {
    fn new(source: &Path, target: &Path, is_read_only: bool) -> Self {
        Self { source: to_c_string(source), target: to_c_string(target), is_read_only }
    }
}

/// Makes the mount at `target` and all mounts below it read-only.
pub fn make_read_only(target: &Path) -> io::Result<()> {
    make_read_only_cstr(&to_c_string(target))
}

/// Makes the mount at `target` and all mounts below it read-only. Unlike [`make_read_only`], it does not allocate, so
/// it can run between `fork` and `execve`.
pub fn make_read_only_cstr(target: &CStr) -> io::Result<()> {
    set_mount_attributes(target, libc::MOUNT_ATTR_RDONLY)
}

/// Makes the mount at `target` and all mounts below it read-only, and forbids opening the device files in them.
pub fn make_read_only_without_devices(target: &Path) -> io::Result<()> {
    set_mount_attributes(&to_c_string(target), libc::MOUNT_ATTR_RDONLY | libc::MOUNT_ATTR_NODEV)
}

/// Sets the `MOUNT_ATTR_*` flags in `attr_set` on the mount at `target` and on all mounts below it.
fn set_mount_attributes(target: &CStr, attr_set: u64) -> io::Result<()> {
    let attributes = libc::mount_attr { attr_set, attr_clr: 0, propagation: 0, userns_fd: 0 };
    let size = size_of_val(&attributes);
    // SAFETY: the call only reads the path and the attributes, which outlive it.
    let result = unsafe {
        libc::syscall(libc::SYS_mount_setattr, libc::AT_FDCWD, target.as_ptr(), libc::AT_RECURSIVE, &attributes, size)
    };
    check_errno(result as libc::c_int)
}

fn to_c_string(path: &Path) -> CString {
    CString::new(path.as_os_str().as_bytes()).expect("a path has no zero byte")
}
