//! Lists the host paths that programs look up, so that the harness knows which files a cached run depends on.
//!
//! This is active only if the harness asks for it, and does not change the run. The shim resolves each path as the
//! kernel does, one component at a time. The harness could not do that itself, because only the program's view has the
//! working directory, the mounts, and the symlinks on the simulated disk that lead to the host's files.

#![allow(non_upper_case_globals, reason = "Linux calls its numbers `__NR_read`")]

use core::ffi::CStr;

use super::stat::is_installed_python_module;
use crate::{
    kernel::{lookups::Lookup, outside::REAL_PROC},
    prelude::*,
};

/// The most symlinks that Linux follows while it resolves one path.
const SYMLINKS_MAX: usize = 40;

/// The longest chain of `#!` scripts, each the interpreter of the previous one, that Linux executes.
const SCRIPT_DEPTH_MAX: usize = 5;

/// The number of bytes that Linux reads from the start of an executable to find its `#!` line.
const BINPRM_BUF_SIZE: usize = 256;

/// The `parts` argument for a path lookup in which the program learns nothing but the file's mode and length.
const METADATA_ONLY: u8 = 0;

/// The paths that the kernel resolved to start this process's program. They are null once they have been added to the
/// list of host paths on which a cached run depends.
///
/// The shim lists them only at the first system call. At startup, the shim runs on the program's own stack, where it
/// must not leave the host's inodes and timestamps behind.
pub struct StartupPaths {
    /// The path that was passed to `execve`.
    pub program: Ptr<u8>,
    /// The path of the dynamic loader, or null for a static program.
    pub loader: Ptr<u8>,
}

impl StartupPaths {
    /// The state in which no path is left to list.
    pub const NONE: Self = Self { program: Ptr::NULL, loader: Ptr::NULL };
}

/// Adds the paths that the current system call is about to look up to the list of the run's inputs. The harness reuses
/// a cached run only while those paths stay the same.
#[inline(never)]
pub fn note_call(task: &mut Task) {
    note_startup_files(task);

    let arguments = task.arguments();
    // SAFETY: the addresses come from the program's registers.
    let pointer = |index: usize| unsafe { Ptr::from_address(arguments[index]) };
    let fd = |index: usize| Fd(arguments[index] as i32);
    let cwd_path = |index: usize| Path::cwd(pointer(index));
    let at_path = |index: usize| Path { directory: fd(index), text: pointer(index + 1) };

    match task.number() {
        __NR_open | __NR_creat | __NR_execve => note_path_argument(task, cwd_path(0), Lookup::CONTENTS),
        __NR_openat => note_path_argument(task, at_path(0), Lookup::CONTENTS),
        __NR_stat | __NR_lstat => note_stat(task, cwd_path(0)),
        __NR_newfstatat => note_stat(task, at_path(0)),
        __NR_getdents64 => note_path(task, fd(0), b".", Lookup::NAMES),
        __NR_access | __NR_readlink | __NR_chdir | __NR_chroot | __NR_statfs | __NR_truncate | __NR_mkdir
        | __NR_rmdir | __NR_unlink | __NR_mknod | __NR_chmod | __NR_chown | __NR_lchown | __NR_utimes
        | __NR_getxattr | __NR_lgetxattr | __NR_listxattr | __NR_llistxattr | __NR_setxattr | __NR_lsetxattr
        | __NR_removexattr | __NR_lremovexattr => note_path_argument(task, cwd_path(0), METADATA_ONLY),
        __NR_statx | __NR_faccessat | __NR_faccessat2 | __NR_readlinkat | __NR_mkdirat | __NR_mknodat
        | __NR_unlinkat | __NR_fchmodat | __NR_fchownat | __NR_utimensat => {
            note_path_argument(task, at_path(0), METADATA_ONLY)
        }
        __NR_symlink | __NR_inotify_add_watch => note_path_argument(task, cwd_path(1), METADATA_ONLY),
        __NR_symlinkat => note_path_argument(task, at_path(1), METADATA_ONLY),
        __NR_rename | __NR_link => {
            note_path_argument(task, cwd_path(0), METADATA_ONLY);
            note_path_argument(task, cwd_path(1), METADATA_ONLY);
        }
        __NR_renameat | __NR_renameat2 | __NR_linkat => {
            note_path_argument(task, at_path(0), METADATA_ONLY);
            note_path_argument(task, at_path(2), METADATA_ONLY);
        }
        _ => {}
    }
}

/// Keeps the run from being cached, by marking its list of looked-up paths as incomplete, if `execve` failed with
/// `ENOENT` or `EACCES` on an executable file. The kernel may then have failed to find an interpreter, whose path is
/// not in the list.
pub fn note_failed_execve(task: &mut Task, path: Ptr<u8>, error: Result) {
    let is_executable = |stat: Stat| stat.is(S_IFREG) && stat.st_mode & 0o111 != 0;
    if task.lookups.began_ns != 0 && matches!(error, Err(ENOENT | EACCES)) {
        task.lookups.is_incomplete |= Path::cwd(path).stat(0).is_ok_and(is_executable);
    }
}

/// Lists the files that the kernel opened to start this program as inputs of a cached run: the loader, the executable,
/// and the interpreters of `#!` scripts. Only the first call after `execve` finds anything to list.
fn note_startup_files(task: &mut Task) {
    let StartupPaths { program, loader } = core::mem::replace(&mut task.local.startup_paths, StartupPaths::NONE);
    note_path_argument(task, Path::cwd(loader), Lookup::CONTENTS);
    if program.is_null() {
        return;
    }
    note_path_argument(task, Path::cwd(program), Lookup::CONTENTS);

    let mut executable = real::open(AT_FDCWD, program, O_RDONLY | O_CLOEXEC, 0);
    for _ in 0..=SCRIPT_DEPTH_MAX {
        let Ok(fd) = executable else { break };
        let mut header = [0; BINPRM_BUF_SIZE + 1];
        let _ = real::pread(fd, &mut header[..BINPRM_BUF_SIZE], 0);
        real::close(fd);

        let Some(line) = header.strip_prefix(b"#!") else { return };
        let interpreter = line.trim_ascii_start().split(|byte| b" \t\n\0".contains(byte)).next().unwrap_or_default();
        note_path(task, AT_FDCWD, interpreter, Lookup::CONTENTS);

        let mut path_buffer = [0; BINPRM_BUF_SIZE];
        path_buffer[..interpreter.len()].copy_from_slice(interpreter);
        executable = real::open(AT_FDCWD, terminate_at(&mut path_buffer, interpreter.len()), O_RDONLY | O_CLOEXEC, 0);
    }
    // A file in the chain was unreadable, or the chain is too long.
    task.lookups.is_incomplete = true;
}

/// Lists the path of a `stat` call as an input on which a cached run depends. For an installed Python module, `stat`
/// reveals the real mtime, so that is an input too.
fn note_stat(task: &mut Task, path: Path) {
    let reveals_mtime = !path.text.is_null() && is_installed_python_module(path);
    note_path_argument(task, path, if reveals_mtime { Lookup::MODIFIED } else { METADATA_ONLY });
}

/// Copies a path from the program's memory, and lists it with [`note_path`] as an input on which a cached run depends.
/// Null, empty and unreadable paths are skipped.
fn note_path_argument(task: &mut Task, path: Path, parts: u8) {
    if !path.text.is_null()
        && let Ok(text @ [_, ..]) = path.text.read_c_str(&mut [0; PATH_MAX])
    {
        note_path(task, path.directory, text, parts);
    }
}

/// Lists each component of `path`, relative to `directory`, as an input on which a cached run depends. `parts` holds
/// bits such as [`Lookup::CONTENTS`] for whatever else the program learns about the file itself.
///
/// If the path is too long to resolve, the list is marked as incomplete.
fn note_path(task: &mut Task, directory: Fd, path: &[u8], parts: u8) {
    if resolve_and_note(task, directory, path, parts).is_none() {
        task.lookups.is_incomplete = true;
    }
}

/// Resolves `path` one component at a time, following symlinks, and lists each lookup as an input on which a cached run
/// depends. It stops at the first missing component. Returns `None` if the path grows too long for the buffers.
fn resolve_and_note(task: &mut Task, directory: Fd, path: &[u8], parts: u8) -> Option<()> {
    let mut remaining = RemainingPath { bytes: [0; _], start: PATH_MAX };
    let mut target_buffer = [0; PATH_MAX];
    remaining.prepend(path)?;
    if !path.starts_with(b"/") {
        let mut link = [0; 48];
        let link = match directory {
            AT_FDCWD => real::format(&mut link, format_args!("{REAL_PROC}/thread-self/cwd")),
            Fd(number) => real::format(&mut link, format_args!("{REAL_PROC}/thread-self/fd/{number}")),
        };
        remaining.prepend(real::readlink(link, &mut target_buffer))?;
    }

    // `resolved[..length]` is the path so far, which contains no symlinks and is empty at the root. It is on `device`.
    let mut resolved = [0; PATH_MAX];
    let mut length = 0;
    let mut device = task.kernel.settings.system;
    let mut symlinks_followed = 0;
    while let Some(name) = remaining.pop_component() {
        if name == b".." {
            length = resolved[..length].iter().rposition(|byte| *byte == b'/').unwrap_or(0);
            device = real::stat(AT_FDCWD, terminate_at(&mut resolved, length), 0).map_or(0, |stat| stat.st_dev);
            continue;
        }

        let end = length + 1 + name.len();
        if end >= PATH_MAX {
            return None;
        }
        resolved[length] = b'/';
        resolved[length + 1..end].copy_from_slice(name);
        let stat = real::stat(AT_FDCWD, terminate_at(&mut resolved, end), AT_SYMLINK_NOFOLLOW).ok();
        add_lookup(task, &resolved[..end], stat.map_or(device, |stat| stat.st_dev), stat, METADATA_ONLY);

        // The kernel also gives up at a missing file, or after too many symlinks.
        let Some(stat) = stat else { return Some(()) };
        if symlinks_followed > SYMLINKS_MAX {
            return Some(());
        }
        if stat.is(S_IFLNK) {
            let target = real::readlink(terminate_at(&mut resolved, end), &mut target_buffer);
            remaining.prepend(target)?;
            symlinks_followed += 1;
            if target.starts_with(b"/") {
                length = 0;
                device = task.kernel.settings.system;
            }
        } else {
            length = end;
            device = stat.st_dev;
        }
    }

    if parts != METADATA_ONLY {
        let path = if length == 0 { c"/" } else { terminate_at(&mut resolved, length) };
        add_lookup(task, path.to_bytes(), device, real::stat(AT_FDCWD, path, 0).ok(), parts);
    }
    Some(())
}

/// Adds one path lookup and its result to the inputs on which a cached run depends. A lookup is skipped if its result
/// depends only on the run itself, as on the simulated disk. If the file is missing, `stat` is `None`, and `device` is
/// that of its directory.
fn add_lookup(task: &mut Task, path: &[u8], device: u64, stat: Option<Stat>, parts: u8) {
    let is_on_machine_root = device == task.kernel.settings.system;
    // Top-level names are on the same file system as `/tmp`, but they come from the host.
    let is_temporary = is_on_machine_root && path[1..].contains(&b'/');
    let is_in_proc = device == task.outside.proc || path.starts_with(b"/proc/");
    if device == task.kernel.settings.disk || is_temporary || is_in_proc {
        return;
    }

    let mode = stat.map_or(0, |stat| stat.st_mode);
    let mut lookup = Lookup { host: task.schedule().host(), parts, mode, inode: 0, changed_ns: 0 };
    let is_host_file = !is_on_machine_root && device != task.outside.made;
    if is_host_file && let Some(stat) = stat {
        lookup.inode = stat.st_ino;
        // Every new name changes a directory's ctime, which matters only to a program that lists the directory.
        lookup.changed_ns = if stat.is(S_IFDIR) && parts != Lookup::NAMES { 0 } else { stat.st_ctime.ns() };
    }
    task.lookups.add(lookup, path);
}

/// Writes a NUL at `buffer[length]`, and returns the bytes before it as a C string.
fn terminate_at(buffer: &mut [u8], length: usize) -> &CStr {
    buffer[length] = 0;
    CStr::from_bytes_until_nul(buffer).unwrap_or_default()
}

/// The part of a path that still has to be resolved, with a slash after each component. It is stored at the end of its
/// buffer, so that a symlink's target can be put in front of it.
struct RemainingPath {
    bytes: [u8; PATH_MAX],
    /// The index in `bytes` at which the remaining path begins.
    start: usize,
}

impl RemainingPath {
    /// Inserts `path` and a slash at the front. Returns `None` if they do not fit.
    fn prepend(&mut self, path: &[u8]) -> Option<()> {
        self.start = self.start.checked_sub(path.len() + 1)?;
        self.bytes[self.start..][..path.len()].copy_from_slice(path);
        self.bytes[self.start + path.len()] = b'/';
        Some(())
    }

    /// Removes and returns the first component, skipping `.` and empty components.
    fn pop_component(&mut self) -> Option<&[u8]> {
        loop {
            let start = self.start;
            let end = start + self.bytes[start..].iter().position(|byte| *byte == b'/')?;
            self.start = end + 1;
            if !matches!(self.bytes[start..end], [] | [b'.']) {
                return Some(&self.bytes[start..end]);
            }
        }
    }
}
