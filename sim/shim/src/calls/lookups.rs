//! Notes each name that a call looks up, if the harness asks for that. This does not change the run.
//!
//! The shim follows a path as the kernel does, one name at a time, because only the program's own view has its working
//! directory, its mounts, and the links on its disk that lead to files of the host.

#![allow(non_upper_case_globals, reason = "Linux calls its numbers `__NR_read`")]

use core::ffi::CStr;

use super::stat::is_installed_module;
use crate::{
    kernel::{lookups::Lookup, outside::REAL_PROC},
    prelude::*,
};

/// Linux follows at most so many links in one path.
const LINKS_MAX: usize = 40;

/// It runs at most so many scripts as interpreters of each other, and reads so many bytes of each.
const SCRIPTS_MAX: usize = 5;
const BINPRM_BUF_SIZE: usize = 256;

/// The paths by which the kernel has found the program of a process and its loader. They wait for the first call,
/// because a program begins on its own stack, where the shim must not leave the inodes and times of the host.
pub struct Started {
    pub program: Ptr<u8>,
    pub loader: Ptr<u8>,
}

impl Started {
    pub const NONE: Self = Self { program: Ptr::NULL, loader: Ptr::NULL };
}

/// Notes the paths of a call that is about to be answered.
#[inline(never)]
pub fn note_call(task: &mut Task) {
    note_start(task);
    let arguments = task.arguments();
    // SAFETY: the addresses come from registers of the program.
    let cwd = |position: usize| Path::cwd(unsafe { Ptr::at(arguments[position]) });
    let at = |position: usize| Path { directory: Fd(arguments[position] as i32), ..cwd(position + 1) };
    let of_stat = |path: Path| if !path.text.is_null() && is_installed_module(path) { Lookup::MODIFIED } else { 0 };
    match task.number() {
        __NR_open | __NR_creat | __NR_execve => note(task, cwd(0), Lookup::CONTENTS),
        __NR_openat => note(task, at(0), Lookup::CONTENTS),
        __NR_stat | __NR_lstat => note(task, cwd(0), of_stat(cwd(0))),
        __NR_newfstatat => note(task, at(0), of_stat(at(0))),
        __NR_getdents64 => follow(task, at(0).directory, b".", Lookup::NAMES),
        __NR_access | __NR_readlink | __NR_chdir | __NR_chroot | __NR_statfs | __NR_truncate | __NR_mkdir
        | __NR_rmdir | __NR_unlink | __NR_mknod | __NR_chmod | __NR_chown | __NR_lchown | __NR_utimes
        | __NR_getxattr | __NR_lgetxattr | __NR_listxattr | __NR_llistxattr | __NR_setxattr | __NR_lsetxattr
        | __NR_removexattr | __NR_lremovexattr => note(task, cwd(0), 0),
        __NR_statx | __NR_faccessat | __NR_faccessat2 | __NR_readlinkat | __NR_mkdirat | __NR_mknodat
        | __NR_unlinkat | __NR_fchmodat | __NR_fchownat | __NR_utimensat => note(task, at(0), 0),
        __NR_symlink | __NR_inotify_add_watch => note(task, cwd(1), 0),
        __NR_symlinkat => note(task, at(1), 0),
        __NR_rename | __NR_link => [cwd(0), cwd(1)].into_iter().for_each(|path| note(task, path, 0)),
        __NR_renameat | __NR_renameat2 | __NR_linkat => [at(0), at(2)].into_iter().for_each(|path| note(task, path, 0)),
        _ => {}
    }
}

/// `execve` has failed. If the file is executable, the kernel may have missed an interpreter that the list lacks.
pub fn note_failed_start(task: &mut Task, path: Ptr<u8>, error: Result) {
    let is_program = |stat: Stat| stat.is(S_IFREG) && stat.st_mode & 0o111 != 0;
    if task.lookups.began_ns != 0 && [Err(ENOENT), Err(EACCES)].contains(&error) {
        task.lookups.is_incomplete |= Path::cwd(path).stat(0).is_ok_and(is_program);
    }
}

/// Notes the files that the kernel has opened to start this program: scripts, their interpreters, and the loader.
fn note_start(task: &mut Task) {
    let Started { program, loader } = core::mem::replace(&mut task.local.started, Started::NONE);
    note(task, Path::cwd(loader), Lookup::CONTENTS);
    if program.is_null() {
        return;
    }
    note(task, Path::cwd(program), Lookup::CONTENTS);
    let mut file = real::open(AT_FDCWD, program, O_RDONLY | O_CLOEXEC, 0);
    for _ in 0..=SCRIPTS_MAX {
        let (Ok(fd), mut head) = (file, [0; BINPRM_BUF_SIZE + 1]) else { break };
        let _ = real::pread(fd, &mut head[..BINPRM_BUF_SIZE], 0);
        real::close(fd);
        let Some(line) = head.strip_prefix(b"#!") else { return };
        let name = line.trim_ascii_start().split(|byte| b" \t\n\0".contains(byte)).next().unwrap_or_default();
        follow(task, AT_FDCWD, name, Lookup::CONTENTS);
        let mut copy = [0; BINPRM_BUF_SIZE];
        copy[..name.len()].copy_from_slice(name);
        file = real::open(AT_FDCWD, ended(&mut copy, name.len()), O_RDONLY | O_CLOEXEC, 0);
    }
    task.lookups.is_incomplete = true;
}

fn note(task: &mut Task, path: Path, parts: u8) {
    if !path.text.is_null()
        && let Ok(text @ [_, ..]) = path.text.text(&mut [0; PATH_MAX])
    {
        follow(task, path.directory, text, parts);
    }
}

/// Notes each name on the way to a file, and these parts of the file itself.
fn follow(task: &mut Task, directory: Fd, path: &[u8], parts: u8) {
    task.lookups.is_incomplete |= walk(task, directory, path, parts).is_none();
}

/// Returns `None` if the path gets too long.
fn walk(task: &mut Task, directory: Fd, path: &[u8], parts: u8) -> Option<()> {
    let (mut rest, mut buffer) = (Rest { bytes: [0; _], begin: PATH_MAX }, [0; PATH_MAX]);
    rest.prepend(path)?;
    if !path.starts_with(b"/") {
        let mut link = [0; 48];
        let link = match directory {
            AT_FDCWD => real::format(&mut link, format_args!("{REAL_PROC}/thread-self/cwd")),
            Fd(number) => real::format(&mut link, format_args!("{REAL_PROC}/thread-self/fd/{number}")),
        };
        rest.prepend(real::readlink(link, &mut buffer))?;
    }
    // The path so far has no links. It is empty at the root.
    let (mut done, mut length, mut links, mut device) = ([0; PATH_MAX], 0, 0, task.kernel.settings.system);
    while let Some(name) = rest.take_name() {
        if name == b".." {
            length = done[..length].iter().rposition(|byte| *byte == b'/').unwrap_or(0);
            device = real::stat(AT_FDCWD, ended(&mut done, length), 0).map_or(0, |stat| stat.st_dev);
            continue;
        }
        let end = Some(length + 1 + name.len()).filter(|end| *end < PATH_MAX)?;
        done[length] = b'/';
        done[length + 1..end].copy_from_slice(name);
        let stat = real::stat(AT_FDCWD, ended(&mut done, end), AT_SYMLINK_NOFOLLOW).ok();
        add(task, &done[..end], stat.map_or(device, |stat| stat.st_dev), stat, 0);
        let Some(stat) = stat.filter(|_| links <= LINKS_MAX) else { return Some(()) };
        if stat.is(S_IFLNK) {
            let target = real::readlink(ended(&mut done, end), &mut buffer);
            rest.prepend(target)?;
            links += 1;
            if target.starts_with(b"/") {
                (length, device) = (0, task.kernel.settings.system);
            }
        } else {
            (length, device) = (end, stat.st_dev);
        }
    }
    if parts != 0 {
        let path = if length == 0 { c"/" } else { ended(&mut done, length) };
        add(task, path.to_bytes(), device, real::stat(AT_FDCWD, path, 0).ok(), parts);
    }
    Some(())
}

/// Adds a lookup, unless only the run decides its result. `device` is that of the directory if the file is missing.
fn add(task: &mut Task, path: &[u8], device: u64, stat: Option<Stat>, parts: u8) {
    let (disk, system) = (task.kernel.settings.disk, task.kernel.settings.system);
    // The names at the top are on the same file system as `/tmp`, but come from the host.
    let is_temporary = device == system && path[1..].contains(&b'/');
    if device == disk || device == task.outside.proc || is_temporary || path.starts_with(b"/proc/") {
        return;
    }
    let mode = stat.map_or(0, |stat| stat.st_mode);
    let mut lookup = Lookup { host: task.schedule().host(), parts, mode, inode: 0, changed_ns: 0 };
    if let Some(stat) = stat.filter(|_| device != system && device != task.outside.made) {
        lookup.inode = stat.st_ino;
        lookup.changed_ns = if stat.is(S_IFDIR) && parts != Lookup::NAMES { 0 } else { stat.st_ctime.ns() };
    }
    task.lookups.add(lookup, path);
}

/// The first bytes of a buffer as a path.
fn ended(buffer: &mut [u8], length: usize) -> &CStr {
    buffer[length] = 0;
    CStr::from_bytes_until_nul(buffer).unwrap_or_default()
}

/// The part of a path that is still to be followed. It lies at the end of its buffer, so links can go before it.
struct Rest {
    bytes: [u8; PATH_MAX],
    begin: usize,
}

impl Rest {
    fn prepend(&mut self, path: &[u8]) -> Option<()> {
        self.begin = self.begin.checked_sub(path.len() + 1)?;
        self.bytes[self.begin..][..path.len()].copy_from_slice(path);
        self.bytes[self.begin + path.len()] = b'/';
        Some(())
    }

    /// Takes the next name other than `.`.
    fn take_name(&mut self) -> Option<&[u8]> {
        loop {
            let begin = self.begin;
            let end = begin + self.bytes[begin..].iter().position(|byte| *byte == b'/')?;
            self.begin = end + 1;
            if !matches!(self.bytes[begin..end], [] | [b'.']) {
                return Some(&self.bytes[begin..end]);
            }
        }
    }
}
