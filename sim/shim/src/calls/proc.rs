//! The parts of `/proc` that change while a machine runs: its processes, its uptime and its random UUIDs.
//!
//! A machine's `/proc` is an ordinary directory of synthetic files; see `root` in the `machine` crate. In it, `self`
//! and the PIDs are symlinks into the real procfs, which is mounted at [`REAL_PROC`]. A file of a process comes from
//! one of three sources:
//!
//! * Links, descriptors, arguments and names come from the real procfs.
//! * The `contents` module generates the files that would reveal details of the host, such as `stat` and `maps`.
//! * All other files are taken from `/proc/1`, which is synthetic.
//!
//! A container with a masked `/proc` cannot mount a new procfs. The real one then shows the container's *outer* PIDs,
//! and not the *inner* ones that the machine's programs know, so this module translates between them.

mod contents;

use core::{ffi::CStr, fmt};

pub use self::contents::FileWriter;
use super::directories::{last_component, listing::dirent_names};
use crate::{
    kernel::{outside::REAL_PROC, schedule::State},
    prelude::*,
};

/// The process or thread that a directory in `/proc` describes. Its ids are the ones that programs see.
#[derive(Clone, Copy)]
pub struct Target {
    /// The slot of the process in the model's process table.
    process: u32,
    pid: u32,
    /// The thread id. For a whole process, it equals `pid`.
    tid: u32,
}

/// The ids under which the real procfs lists a thread and its process. In a container, they can differ from the ids
/// that programs see.
#[derive(Clone, Copy)]
struct OuterIds {
    pid: u32,
    tid: u32,
}

/// A buffer for a path below `/proc`. A longer path leads through a link such as `cwd`, which the real kernel follows.
type PathBuffer = [u8; 256];

/// Opens a file in `/proc` that the shim must generate or redirect. `text` is a copy of the path in `path`.
///
/// Returns `None` if the path is outside `/proc`, or if the real kernel can open it as it is.
#[inline(never)]
pub fn open(task: &mut Task, path: Path, text: &[u8], flags: u32) -> Option<Result<Fd>> {
    let mut buffer = [0; _];
    let (first, mut below_target) = split_first(path_below_proc(task, path.directory, text, &mut buffer)?);
    let mut target = match (first, below_target) {
        ("uptime", "") => return Some(contents::open_uptime(task)),
        ("sys", "kernel/random/uuid") => return Some(contents::open_uuid(task)),
        _ => find_by_name(task, first)?,
    };

    // Descend into `task/TID`.
    let mut is_thread = first == "thread-self";
    if let ("task", below_task) = split_first(below_target)
        && !below_task.is_empty()
    {
        let (tid, below_thread) = split_first(below_task);
        let thread = tid.parse().ok().and_then(|tid| find_by_id(task, tid));
        let Some(thread) = thread.filter(|thread| thread.pid == target.pid) else { return Some(Err(ENOENT)) };
        target = thread;
        below_target = below_thread;
        is_thread = true;
    }

    let (name, rest) = split_first(below_target);
    let is_passed_through =
        matches!(name, "cmdline" | "comm" | "cwd" | "environ" | "exe" | "fd" | "mem" | "root" | "..");
    if is_passed_through && !is_thread {
        return None;
    }

    let slash = if rest.is_empty() { "" } else { "/" };
    let open_real = |path: fmt::Arguments<'_>| real::open(AT_FDCWD, real::format(&mut [0; 320], path), flags, 0);
    // An `O_PATH` descriptor gives no access to the contents, so it may refer to the real file.
    if is_passed_through || matches!(name, "" | "task") || flags & O_PATH != 0 {
        let Some(OuterIds { pid, tid }) = outer_ids(target) else { return Some(Err(ENOENT)) };
        return Some(if is_thread {
            open_real(format_args!("{REAL_PROC}/{pid}/task/{tid}/{name}{slash}{rest}"))
        } else {
            open_real(format_args!("{REAL_PROC}/{pid}/{name}{slash}{rest}"))
        });
    }

    let generated = contents::open_process_file(task, target, name, rest);
    Some(generated.unwrap_or_else(|| open_real(format_args!("/proc/1/{name}{slash}{rest}"))))
}

/// Runs `call` on an `O_PATH` descriptor for a path in `/proc` that the real kernel did not find, because the real
/// procfs lists the thread under a different id than programs see. The `stat` calls use this as a fallback. Fails with
/// `ENOENT` for any path that [`open`] does not handle.
#[inline(never)]
pub fn with_proc_file<T>(task: &mut Task, path: Path, at_flags: u32, call: impl FnOnce(Fd) -> Result<T>) -> Result<T> {
    let mut path_buffer = [0; PATH_MAX];
    let text = path.text.read_c_str(&mut path_buffer)?;
    let no_follow = if at_flags & AT_SYMLINK_NOFOLLOW != 0 { O_NOFOLLOW } else { 0 };
    let fd = open(task, path, text, O_PATH | O_CLOEXEC | no_follow).ok_or(ENOENT)??;
    let result = call(fd);
    real::close(fd);
    result
}

/// Splits a path into its first component and the rest, which is empty if there is no slash.
fn split_first(path: &str) -> (&str, &str) {
    path.split_once('/').unwrap_or((path, ""))
}

/// Resolves `text` against `directory`, and returns the part below `/proc`, such as `12/task/13/stat`. Returns `None`
/// if the path is neither in the machine's `/proc` nor in the real procfs, or if it does not fit into `buffer`.
///
/// The result has no empty or `.` components, and PIDs from the real procfs are translated into the ones that programs
/// see.
fn path_below_proc<'a>(task: &Task, directory: Fd, text: &[u8], buffer: &'a mut PathBuffer) -> Option<&'a str> {
    let mut base_buffer: PathBuffer = [0; _];
    let base = if text.starts_with(b"/") {
        &[]
    } else {
        let device = real::stat(directory, c"", AT_EMPTY_PATH).ok()?.st_dev;
        if device != task.outside.proc && device != task.outside.made {
            return None;
        }
        let mut link = [0; 48];
        let link = match directory {
            AT_FDCWD => real::format(&mut link, format_args!("{REAL_PROC}/self/cwd")),
            Fd(fd) => real::format(&mut link, format_args!("{REAL_PROC}/self/fd/{fd}")),
        };
        real::readlink(link, &mut base_buffer)
    };

    let split = |path| <[u8]>::split(path, |byte| *byte == b'/').filter(|component| !matches!(*component, b"" | b"."));
    // In a relative path, only the base comes from the real kernel. The program wrote the rest, with inner ids.
    let outer_components = if base.is_empty() { usize::MAX } else { split(base).count() };
    let mut components = split(base).chain(split(text)).enumerate();
    let is_in_real_proc = match components.next()?.1 {
        b"proc" => false,
        b"machine" if components.next()?.1 == b"proc" => true,
        _ => return None,
    };

    let mut length = 0;
    // Only the first component and the one after `task` can be ids.
    let mut may_be_id = true;
    for (index, component) in components {
        let component = str::from_utf8(component).ok()?;
        let is_outer_id = is_in_real_proc && may_be_id && index < outer_components;
        let slash = if length == 0 { "" } else { "/" };
        let mut piece = [0; size_of::<PathBuffer>()];
        let piece = match component.parse() {
            Ok(outer) if is_outer_id => real::format(&mut piece, format_args!("{slash}{}", inner_id(outer)?)),
            _ => real::format(&mut piece, format_args!("{slash}{component}")),
        };
        buffer.get_mut(length..length + piece.count_bytes())?.copy_from_slice(piece.to_bytes());
        length += piece.count_bytes();
        may_be_id = component == "task";
    }
    str::from_utf8(&buffer[..length]).ok()
}

/// Finds the process or thread on this machine for a top-level name in `/proc`: `self`, `thread-self` or an id.
fn find_by_name(task: &mut Task, name: &str) -> Option<Target> {
    let id = match name {
        "self" => task.process().pid,
        "thread-self" => task.thread().tid,
        _ => name.parse().ok()?,
    };
    find_by_id(task, id)
}

/// Finds the process or thread with this id, if it is on the caller's machine. The process may have exited.
fn find_by_id(task: &Task, id: u32) -> Option<Target> {
    let schedule = &task.kernel.schedule;
    let slot = process_slot(task, id)?;
    let process = &schedule.processes[slot as usize];
    (process.host == schedule.host()).then_some(Target { process: slot, pid: process.pid, tid: id })
}

/// Returns the table slot of the process, on any machine, whose PID is `id` or that has a live thread with that id.
fn process_slot(task: &Task, id: u32) -> Option<u32> {
    if let Some((slot, _)) = live_threads(task).find(|(_, tid)| *tid == id) {
        return Some(slot);
    }
    let schedule = &task.kernel.schedule;
    (0..schedule.processes_used).find(|slot| schedule.processes[*slot as usize].pid == id)
}

/// Iterates over the live threads of all machines. Each item is the slot of the thread's process, and the thread id.
fn live_threads<'a>(task: &'a Task) -> impl Iterator<Item = (u32, u32)> + 'a {
    let schedule = &task.kernel.schedule;
    schedule.threads[..schedule.threads_used as usize]
        .iter()
        .filter(|thread| !matches!(thread.state, State::Free | State::Ended))
        .map(|thread| (thread.process, thread.tid))
}

/// Iterates over the ids of the live threads of the process in the slot `process`.
pub fn thread_ids<'a>(task: &'a Task, process: u32) -> impl Iterator<Item = u32> + 'a {
    live_threads(task).filter(move |(slot, _)| *slot == process).map(|(_, tid)| tid)
}

/// Fails with `ESRCH` if `id` is that of a process or thread on another simulated machine. The real kernel knows the
/// processes of all machines, so it would accept the id.
pub fn check_same_machine(task: &Task, id: i32) -> Result<()> {
    let schedule = &task.kernel.schedule;
    if id > 0
        && let Some(slot) = process_slot(task, id as u32)
        && schedule.processes[slot as usize].host != schedule.host()
    {
        return Err(ESRCH);
    }
    Ok(())
}

/// The handler for calls that take a PID as their first argument, and that the real kernel can execute unchanged. It
/// fails with `ESRCH` if the process is on another machine.
pub fn forward(task: &mut Task, pid: i32) -> Result {
    check_same_machine(task, pid)?;
    task.forward()
}

/// Reads a file in the real procfs, and returns the last number on the line that starts with `prefix`.
fn read_numeric_field(path: fmt::Arguments<'_>, prefix: &str) -> Option<u32> {
    let mut value = None;
    contents::for_each_line(real::format(&mut [0; 64], path), |line| {
        if let Some(numbers) = line.strip_prefix(prefix) {
            value = numbers.split_ascii_whitespace().next_back().and_then(|number| number.parse().ok());
        }
    })
    .ok()?;
    value
}

/// Translates a process or thread id from the real procfs into the id that the simulated programs see.
fn inner_id(outer: u32) -> Option<u32> {
    read_numeric_field(format_args!("{REAL_PROC}/{outer}/status"), "NSpid:")
}

/// Returns the PID under which the real procfs lists the process that a pidfd refers to.
fn outer_pid_for_pidfd(Fd(fd): Fd) -> Option<u32> {
    read_numeric_field(format_args!("{REAL_PROC}/self/fdinfo/{fd}"), "Pid:")
}

/// Translates a PID that programs see into the one in the real procfs. Returns `None` once the process has been reaped.
fn outer_pid(pid: u32) -> Option<u32> {
    let pidfd = real::pidfd_open(pid, 0).map(real::to_fd).ok()?;
    let outer = outer_pid_for_pidfd(pidfd);
    real::close(pidfd);
    outer
}

/// Returns the ids under which the real procfs lists a thread and its process, or `None` if the thread is gone.
fn outer_ids(target: Target) -> Option<OuterIds> {
    let pid = outer_pid(target.pid)?;
    let is_target = |tid: u32| {
        read_numeric_field(format_args!("{REAL_PROC}/{pid}/task/{tid}/status"), "NSpid:") == Some(target.tid)
    };

    // Guess that the thread id is as far from the PID as it is inside the machine. That saves a search if it is right.
    let guess = pid.wrapping_add(target.tid).wrapping_sub(target.pid);
    if target.tid == target.pid || is_target(guess) {
        return Some(OuterIds { pid, tid: guess });
    }

    let mut found = None;
    for_each_numeric_entry(real::format(&mut [0; 48], format_args!("{REAL_PROC}/{pid}/task")), |tid| {
        if found.is_none() && is_target(tid) {
            found = Some(OuterIds { pid, tid });
        }
    });
    found
}

/// Calls `visit` for each entry of a real directory whose name is a decimal number, such as a PID.
fn for_each_numeric_entry(directory: &CStr, mut visit: impl FnMut(u32)) {
    let Ok(fd) = real::open(AT_FDCWD, directory, O_DIRECTORY | O_CLOEXEC, 0) else { return };
    let mut dirents = [0; 1024];
    while let Ok(length @ 1..) = real::getdents(fd, &mut dirents) {
        for number in dirent_names(&dirents[..length]).filter_map(|(_, name)| parse_number(name)) {
            visit(number);
        }
    }
    real::close(fd);
}

/// Parses a file name as a decimal number, such as a PID or a descriptor in `/proc`.
pub fn parse_number(name: &[u8]) -> Option<u32> {
    str::from_utf8(name).ok()?.parse().ok()
}

/// Returns the PID, as programs see it, of the process that `fd` refers to. `fd` is a pidfd or an open `/proc/PID`.
pub fn pid_for_fd(task: &Task, fd: Fd) -> Option<u32> {
    match path_below_proc(task, fd, b"", &mut [0; _]) {
        Some(directory) => directory.parse().ok(),
        None => inner_id(outer_pid_for_pidfd(fd)?),
    }
}

/// Creates or removes the symlink `/proc/PID` if `path` leads through it, so that the real kernel resolves the path
/// correctly. These links are updated only on demand, so call this before a real lookup.
#[inline(never)]
pub fn refresh_process_link(task: &mut Task, path: Path) {
    let mut path_buffer = [0; PATH_MAX];
    let Ok(text) = path.text.read_c_str(&mut path_buffer) else { return };
    // This cheap test rules out almost all paths.
    let may_start_with_pid = text.strip_prefix(b"/proc/").unwrap_or(text).first().is_some_and(u8::is_ascii_digit);
    if may_start_with_pid
        && let Some(below_proc) = path_below_proc(task, path.directory, text, &mut [0; _])
        && let Ok(id) = split_first(below_proc).0.parse()
    {
        set_process_link(id, find_by_id(task, id));
    }
}

/// Points the symlink `/proc/ID` at the directory of `target` in the real procfs, or removes the link if there is no
/// such process. `/proc/1` is a directory and not a link, so it stays.
fn set_process_link(id: u32, target: Option<Target>) {
    let mut link = [0; 24];
    let link = real::format(&mut link, format_args!("/proc/{id}"));
    let _ = real::unlink(link);
    if let Some(OuterIds { tid, .. }) = target.and_then(outer_ids) {
        let _ = real::symlink(real::format(&mut [0; 32], format_args!("{REAL_PROC}/{tid}")), link);
    }
}

/// The source from which `getdents64` takes the entries of a directory in `/proc`.
pub enum Listing {
    /// `/proc` itself is listed, with the process symlinks shown as directories, in numeric order.
    ProcRoot,
    /// The directory of a process or a thread is listed with the entries of the synthetic `/proc/1`.
    Process,
    /// `/proc/PID/task` is listed from the model, for the process in this slot.
    Threads(u32),
    /// Any other directory of a process, such as `fd`, is listed by the real kernel, in the real order.
    Real,
}

/// Decides how to list the directory `fd`, if it is `/proc` or belongs to a process there. Returns `None` for any other
/// directory. For `/proc` itself, this first recreates the symlinks for the machine's processes.
#[inline(never)]
pub fn prepare_listing(task: &mut Task, fd: Fd) -> Option<Listing> {
    let mut buffer = [0; _];
    let (first, rest) = split_first(path_below_proc(task, fd, b"", &mut buffer)?);
    if first.is_empty() {
        for_each_numeric_entry(c"/proc", |id| set_process_link(id, None));
        for slot in 0..task.schedule().processes_used {
            let process = task.schedule().processes[slot as usize];
            if process.host == task.schedule().host() && process.pid != 0 {
                set_process_link(process.pid, Some(Target { process: slot, pid: process.pid, tid: process.pid }));
            }
        }
        return Some(Listing::ProcRoot);
    }

    let target = find_by_name(task, first)?;
    Some(match split_first(rest) {
        ("task", "") => Listing::Threads(target.process),
        ("", _) => Listing::Process,
        ("task", thread) if !thread.contains('/') => Listing::Process,
        _ => Listing::Real,
    })
}

/// Returns whether the file `stat` at `path` is one of the symlinks that stand for `/proc/PID`. Programs must see such
/// a link as the directory itself.
pub fn is_process_link(task: &Task, path: Path, stat: &Stat) -> bool {
    let ends_in_number = |text: &mut [u8]| parse_number(&text[last_component(text)]).is_some();
    stat.st_dev == task.outside.made && stat.is(S_IFLNK) && path.text.read_c_str(&mut [0; _]).is_ok_and(ends_in_number)
}

/// Forwards `readlink` or `readlinkat`, and rewrites targets that would reveal the simulation.
///
/// A target in the real procfs gets the form that it has on Linux, and `socket:[N]` and `pipe:[N]` get the simulated
/// inode number.
pub fn read_link(task: &mut Task, path: Path, out: Bytes) -> Result {
    let length = task.forward()?;
    let mut target_buffer = [0; 64];
    // Only short targets are candidates for rewriting.
    let Some(target) = target_buffer.get_mut(..length) else { return Ok(length) };
    out.at.read(target)?;

    let pid = task.process().pid;
    let tid = task.thread().tid;
    let mut rewritten = [0; 80];
    let rewritten = match target.strip_prefix(REAL_PROC.as_bytes()) {
        None => {
            let kind = match target.split(|byte| *byte == b'[').next() {
                Some(b"socket:") => "socket",
                Some(b"pipe:") => "pipe",
                _ => return Ok(length),
            };
            let Ok(file) = path.stat(0) else { return Ok(length) };
            let inode = task.nameless.inode(file.st_ino, file.st_mode & S_IFMT);
            real::format(&mut rewritten, format_args!("{kind}:[{inode}]"))
        }
        Some(b"/self") => real::format(&mut rewritten, format_args!("{pid}")),
        Some(b"/thread-self") => real::format(&mut rewritten, format_args!("{pid}/task/{tid}")),
        // On Linux, `/proc/PID` is not a symlink.
        _ if path.stat(AT_SYMLINK_NOFOLLOW).is_ok_and(|stat| is_process_link(task, path, &stat)) => return Err(EINVAL),
        _ => {
            let mut buffer = [0; _];
            let below_proc = path_below_proc(task, AT_FDCWD, target, &mut buffer).unwrap_or("");
            real::format(&mut rewritten, format_args!("/proc/{below_proc}"))
        }
    };

    let truncated = &rewritten.to_bytes()[..rewritten.count_bytes().min(out.length)];
    out.at.write(truncated)?;
    Ok(truncated.len())
}

/// Forwards `getcwd`, unless the working directory is below `/proc`. The real path would then lead into the real
/// procfs, so the program gets the equivalent path in its own `/proc`.
pub fn getcwd(task: &mut Task, out: Bytes) -> Result {
    let mut buffer = [0; _];
    let Some(below_proc) = path_below_proc(task, AT_FDCWD, b"", &mut buffer).filter(|path| !path.is_empty()) else {
        return task.forward();
    };

    let mut path = [0; 80];
    let path = real::format(&mut path, format_args!("/proc/{below_proc}")).to_bytes_with_nul();
    if path.len() > out.length {
        return Err(ERANGE);
    }
    out.at.write(path)?;
    Ok(path.len())
}

/// Creates an in-memory file that stands in for a file in `/proc`, and lets `write` fill it. Returns a descriptor that
/// is positioned at its start.
pub fn open_generated(write: impl FnOnce(&mut FileWriter) -> Result<()>) -> Result<Fd> {
    let mut writer = FileWriter::new()?;
    let result = write(&mut writer);
    let fd = writer.finish();
    if let Err(error) = result {
        real::close(fd);
        return Err(error);
    }
    Ok(fd)
}

/// Reopens a generated file with the program's `flags` if they ask only for reading, because an in-memory file starts
/// out writable. Chromium checks the access mode before it passes a descriptor to a child.
pub fn apply_open_flags(fd: Fd, flags: u32) {
    let is_writable = || real::status_flags(fd).is_ok_and(|status| status & O_ACCMODE == O_RDWR);
    if flags & O_ACCMODE != O_RDONLY || !is_writable() {
        return;
    }
    let mut link = [0; 48];
    let link = real::format(&mut link, format_args!("{REAL_PROC}/thread-self/fd/{}", fd.0));
    // Without a free descriptor, the program keeps the writable file.
    if let Ok(read_only) = real::open(AT_FDCWD, link, flags & O_NONBLOCK, 0) {
        let _ = real::dup3(read_only, fd, flags & O_CLOEXEC);
        real::close(read_only);
    }
}
