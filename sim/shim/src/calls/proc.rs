//! The parts of `/proc` that change while a machine runs: its processes, its uptime and random numbers.
//!
//! The `/proc` of a machine is a plain folder; see `root` of the crate `machine`. `self` and the numbers of processes
//! are links into the real `/proc`. From there, programs get only links, descriptors, arguments and names. `texts`
//! writes the files that would tell about the real computer. All others are those of the process 1, which is made.
//!
//! A container with a masked `/proc` cannot mount a new one. The real `/proc` then has the *outer* numbers of the
//! container, and not those of the machine.

mod texts;

use core::ffi::CStr;

pub use self::texts::Text;
use crate::{
    kernel::{outside::REAL_PROC, schedule::State},
    prelude::*,
};

/// A process or a thread.
#[derive(Clone, Copy)]
pub struct Subject {
    /// The position of the process.
    process: u32,
    pid: u32,
    tid: u32,
}

/// The room for a path. Longer ones lead through a link such as `cwd`, which the real kernel follows.
type Buffer = [u8; 256];

/// Opens a file of `/proc`, unless the real kernel can do it.
#[inline(never)]
pub fn open(task: &mut Task, path: Path, text: &[u8], flags: u32) -> Option<Result<Fd>> {
    let mut buffer = [0; _];
    let (first, rest) = split(below_proc(task, path.directory, text, &mut buffer)?);
    let mut subject = match (first, rest) {
        ("uptime", "") => return Some(texts::uptime(task)),
        ("sys", "kernel/random/uuid") => return Some(texts::uuid(task)),
        _ => named(task, first)?,
    };
    let (mut name, mut more) = split(rest);
    let mut is_thread = first == "thread-self";
    if name == "task" && !more.is_empty() {
        let (thread, rest) = split(more);
        let found = thread.parse().ok().and_then(|tid| find(task, tid)).filter(|found| found.pid == subject.pid);
        let Some(found) = found else { return Some(Err(ENOENT)) };
        (subject, (name, more), is_thread) = (found, split(rest), true);
    }
    let slash = if more.is_empty() { "" } else { "/" };
    let open = |path: core::fmt::Arguments<'_>| real::open(AT_FDCWD, real::format(&mut [0; 320], path), flags, 0);
    let is_real = matches!(name, "cmdline" | "comm" | "cwd" | "environ" | "exe" | "fd" | "mem" | "root" | "..");
    Some(match name {
        _ if is_real && !is_thread => return None,
        // A descriptor with `O_PATH` gives no contents.
        _ if is_real || matches!(name, "" | "task") || flags & O_PATH != 0 => {
            outer_thread(subject).ok_or(ENOENT).and_then(|[pid, tid]| match is_thread {
                true => open(format_args!("{REAL_PROC}/{pid}/task/{tid}/{name}{slash}{more}")),
                false => open(format_args!("{REAL_PROC}/{pid}/{name}{slash}{more}")),
            })
        }
        _ => texts::of_process(task, subject, name, more)
            .unwrap_or_else(|| open(format_args!("/proc/1/{name}{slash}{more}"))),
    })
}

/// Makes a call with a file whose path the real kernel does not find, because it has the number of a thread.
#[inline(never)]
pub fn with_file<T>(task: &mut Task, path: Path, flags: u32, call: impl FnOnce(Fd) -> Result<T>) -> Result<T> {
    let mut copy = [0; PATH_MAX];
    let text = path.text.text(&mut copy)?;
    let flags = O_PATH | O_CLOEXEC | if flags & AT_SYMLINK_NOFOLLOW != 0 { O_NOFOLLOW } else { 0 };
    let fd = open(task, path, text, flags).ok_or(ENOENT)??;
    let result = call(fd);
    real::close(fd);
    result
}

/// The first part of a path, and the rest.
fn split(path: &str) -> (&str, &str) {
    path.split_once('/').unwrap_or((path, ""))
}

/// The path from `/proc` on, with the numbers of the machine and without empty parts. `None` if it is not there.
fn below_proc<'a>(task: &Task, directory: Fd, text: &[u8], buffer: &'a mut Buffer) -> Option<&'a str> {
    let mut link: Buffer = [0; _];
    let folder = if text.starts_with(b"/") {
        &[]
    } else {
        let device = real::stat(directory, c"", AT_EMPTY_PATH).ok()?.st_dev;
        [task.outside.proc, task.outside.made].contains(&device).then_some(())?;
        let mut name = [0; 48];
        let name = match directory {
            AT_FDCWD => real::format(&mut name, format_args!("{REAL_PROC}/self/cwd")),
            Fd(fd) => real::format(&mut name, format_args!("{REAL_PROC}/self/fd/{fd}")),
        };
        real::readlink(name, &mut link)
    };
    let parts = |path| <[u8]>::split(path, |byte| *byte == b'/').filter(|part| !matches!(*part, b"" | b"."));
    let known = if folder.is_empty() { usize::MAX } else { parts(folder).count() };
    let mut all = parts(folder).chain(parts(text)).enumerate();
    let is_real = match all.next()?.1 {
        b"proc" => false,
        b"machine" if all.next()?.1 == b"proc" => true,
        _ => return None,
    };
    let (mut length, mut follows_task) = (0, true);
    for (position, part) in all {
        let (part, mut piece) = (str::from_utf8(part).ok()?, [0; size_of::<Buffer>()]);
        let slash = if length == 0 { "" } else { "/" };
        let piece = match part.parse().ok().filter(|_| is_real && follows_task && position < known) {
            Some(outer) => real::format(&mut piece, format_args!("{slash}{}", inner(outer)?)),
            None => real::format(&mut piece, format_args!("{slash}{part}")),
        };
        buffer.get_mut(length..length + piece.count_bytes())?.copy_from_slice(piece.to_bytes());
        (length, follows_task) = (length + piece.count_bytes(), part == "task");
    }
    str::from_utf8(&buffer[..length]).ok()
}

/// The process or thread behind a name in `/proc`.
fn named(task: &mut Task, name: &str) -> Option<Subject> {
    let number = match name {
        "self" => task.process().pid,
        "thread-self" => task.thread().tid,
        _ => name.parse().ok()?,
    };
    find(task, number)
}

/// The process or thread of this machine with a number. The process may have ended.
fn find(task: &Task, number: u32) -> Option<Subject> {
    let schedule = &task.kernel.schedule;
    let process = position_of(task, number)?;
    let found = &schedule.processes[process as usize];
    (found.host == schedule.host()).then_some(Subject { process, pid: found.pid, tid: number })
}

/// The position of the process that has this number, or a thread with it.
fn position_of(task: &Task, number: u32) -> Option<u32> {
    let schedule = &task.kernel.schedule;
    let thread = threads(task).find(|(_, tid)| *tid == number).map(|(process, _)| process);
    thread.or_else(|| (0..schedule.processes_used).find(|at| schedule.processes[*at as usize].pid == number))
}

/// The threads of all machines: the position of the process, and the number.
fn threads<'a>(task: &'a Task) -> impl Iterator<Item = (u32, u32)> + 'a {
    let all = task.kernel.schedule.threads[..task.kernel.schedule.threads_used as usize].iter();
    all.filter(|thread| !matches!(thread.state, State::Free | State::Ended)).map(|thread| (thread.process, thread.tid))
}

/// Fails if a number names a process of another machine. The real kernel knows those, too.
pub fn need_own(task: &Task, number: i32) -> Result<()> {
    let schedule = &task.kernel.schedule;
    let process = (number > 0).then(|| position_of(task, number as u32)).flatten();
    if process.is_some_and(|at| schedule.processes[at as usize].host != schedule.host()) { Err(ESRCH) } else { Ok(()) }
}

/// The handler of calls whose first argument is a process, and which the real kernel answers.
pub fn forward(task: &mut Task, pid: i32) -> Result {
    need_own(task, pid)?;
    task.forward()
}

/// The last number in a line of a real file.
fn field(path: core::fmt::Arguments<'_>, name: &str) -> Option<u32> {
    let mut found = None;
    texts::lines(real::format(&mut [0; 64], path), |line| {
        if let Some(rest) = line.strip_prefix(name) {
            found = rest.split_ascii_whitespace().next_back().and_then(|number| number.parse().ok());
        }
    })
    .ok()?;
    found
}

/// The number that the machine has for a process or a thread.
pub fn inner(outer: u32) -> Option<u32> {
    field(format_args!("{REAL_PROC}/{outer}/status"), "NSpid:")
}

/// The outer number of the process behind a descriptor of `pidfd_open`.
fn outer_behind(Fd(fd): Fd) -> Option<u32> {
    field(format_args!("{REAL_PROC}/self/fdinfo/{fd}"), "Pid:")
}

/// The outer number of a process, unless its parent has waited for its end.
fn outer(pid: u32) -> Option<u32> {
    let fd = real::pidfd_open(pid, 0).map(real::descriptor).ok()?;
    let found = outer_behind(fd);
    real::close(fd);
    found
}

/// The outer numbers of a process and its thread.
fn outer_thread(Subject { pid, tid, .. }: Subject) -> Option<[u32; 2]> {
    let process = outer(pid)?;
    let is_it = |outer| field(format_args!("{REAL_PROC}/{process}/task/{outer}/status"), "NSpid:") == Some(tid);
    let guess = process.wrapping_add(tid).wrapping_sub(pid);
    if tid == pid || is_it(guess) {
        return Some([process, guess]);
    }
    let mut found = None;
    numbers(real::format(&mut [0; 48], format_args!("{REAL_PROC}/{process}/task")), |outer| {
        found = found.or_else(|| is_it(outer).then_some([process, outer]));
    });
    found
}

/// Goes through the names in a folder that are numbers.
fn numbers(folder: &CStr, mut each: impl FnMut(u32)) {
    let Ok(fd) = real::open(AT_FDCWD, folder, O_DIRECTORY | O_CLOEXEC, 0) else { return };
    let mut entries = [0; 1024];
    while let Ok(length @ 1..) = real::getdents(fd, &mut entries) {
        super::folders::names(&entries[..length]).filter_map(|(_, name)| number(name)).for_each(&mut each);
    }
    real::close(fd);
}

pub fn number(name: &[u8]) -> Option<u32> {
    str::from_utf8(name).ok()?.parse().ok()
}

/// The number of the process behind a descriptor of `pidfd_open`, or of its folder in `/proc`.
pub fn process_behind(task: &Task, fd: Fd) -> Option<u32> {
    match below_proc(task, fd, b"", &mut [0; _]) {
        Some(folder) => folder.parse().ok(),
        None => inner(outer_behind(fd)?),
    }
}

/// A call is about to look up a path. If it leads to a process, the link to its folder must be up to date.
#[inline(never)]
pub fn prepare(task: &mut Task, path: Path) {
    let mut copy = [0; PATH_MAX];
    let Ok(text) = path.text.text(&mut copy) else { return };
    let may_lead_there = text.strip_prefix(b"/proc/").unwrap_or(text).first().is_some_and(u8::is_ascii_digit);
    if may_lead_there
        && let Some(Ok(number)) = below_proc(task, path.directory, text, &mut [0; _]).map(|path| split(path).0.parse())
    {
        link(number, find(task, number));
    }
}

/// Makes the link to the folder of a process, or removes it. The folder of the process 1 is no link, and stays.
fn link(number: u32, subject: Option<Subject>) {
    let mut name = [0; 24];
    let name = real::format(&mut name, format_args!("/proc/{number}"));
    let _ = real::unlink(name);
    if let Some([_, outer]) = subject.and_then(outer_thread) {
        let _ = real::symlink(real::format(&mut [0; 32], format_args!("{REAL_PROC}/{outer}")), name);
    }
}

/// The entries of a folder in `/proc`.
pub enum Listing {
    /// Its own. Numbers are folders, and keep their order.
    Processes,
    /// Those of the process 1.
    Process,
    /// The threads of the process at this position.
    Threads(u32),
    /// Those of the real kernel, as they are.
    Real,
}

/// Prepares the listing of a folder, if it is a special one.
#[inline(never)]
pub fn listing(task: &mut Task, fd: Fd) -> Option<Listing> {
    let mut buffer = [0; _];
    let (first, rest) = split(below_proc(task, fd, b"", &mut buffer)?);
    if first.is_empty() {
        numbers(c"/proc", |number| link(number, None));
        for process in 0..task.schedule().processes_used {
            let found = task.schedule().processes[process as usize];
            if found.host == task.schedule().host() && found.pid != 0 {
                link(found.pid, Some(Subject { process, pid: found.pid, tid: found.pid }));
            }
        }
        return Some(Listing::Processes);
    }
    let subject = named(task, first)?;
    Some(match split(rest) {
        ("task", "") => Listing::Threads(subject.process),
        ("", _) => Listing::Process,
        ("task", thread) if !thread.contains('/') => Listing::Process,
        _ => Listing::Real,
    })
}

/// The numbers of the threads of a process.
pub fn threads_of<'a>(task: &'a Task, process: u32) -> impl Iterator<Item = u32> + 'a {
    threads(task).filter(move |(owner, _)| *owner == process).map(|(_, tid)| tid)
}

/// Whether a file is the link to the folder of a process. Programs take it for the folder itself.
pub fn is_link_of_process(task: &Task, path: Path, stat: &Stat) -> bool {
    let is_number = |text: &mut [u8]| {
        let (begin, end) = super::folders::last_part(text);
        number(&text[begin..end]).is_some()
    };
    stat.st_dev == task.outside.made && stat.is(S_IFLNK) && path.text.text(&mut [0; _]).is_ok_and(is_number)
}

/// Reads a link. A target in the real `/proc` gets the form that it has on Linux.
pub fn read_link(task: &mut Task, path: Path, out: Bytes) -> Result {
    let length = task.forward()?;
    let (mut target, mut text, mut buffer) = ([0; 64], [0; 80], [0; _]);
    let Some(target) = target.get_mut(..length) else { return Ok(length) };
    out.at.read(target)?;
    let (pid, tid) = (task.process().pid, task.thread().tid);
    let text = match target.strip_prefix(REAL_PROC.as_bytes()) {
        None => {
            let kind = match target.split(|byte| *byte == b'[').next() {
                Some(b"socket:") => "socket",
                Some(b"pipe:") => "pipe",
                _ => return Ok(length),
            };
            let Ok(file) = path.stat(0) else { return Ok(length) };
            real::format(
                &mut text,
                format_args!("{kind}:[{}]", task.nameless.inode(file.st_ino, file.st_mode & S_IFMT)),
            )
        }
        Some(b"/self") => real::format(&mut text, format_args!("{pid}")),
        Some(b"/thread-self") => real::format(&mut text, format_args!("{pid}/task/{tid}")),
        _ if path.stat(AT_SYMLINK_NOFOLLOW).is_ok_and(|stat| is_link_of_process(task, path, &stat)) => {
            return Err(EINVAL);
        }
        _ => real::format(
            &mut text,
            format_args!("/proc/{}", below_proc(task, AT_FDCWD, target, &mut buffer).unwrap_or("")),
        ),
    };
    let text = &text.to_bytes()[..text.count_bytes().min(out.length)];
    out.at.write(text).map(|()| text.len())
}

/// The current folder may be that of a process.
pub fn getcwd(task: &mut Task, out: Bytes) -> Result {
    let (mut buffer, mut text) = ([0; _], [0; 80]);
    let Some(path) = below_proc(task, AT_FDCWD, b"", &mut buffer).filter(|path| !path.is_empty()) else {
        return task.forward();
    };
    let text = real::format(&mut text, format_args!("/proc/{path}")).to_bytes_with_nul();
    if text.len() > out.length { Err(ERANGE) } else { out.at.write(text).map(|()| text.len()) }
}

/// Opens a file with a text.
pub fn text_file(write: impl FnOnce(&mut Text) -> Result<()>) -> Result<Fd> {
    let mut text = Text::new()?;
    let written = write(&mut text);
    let file = text.finish();
    written.inspect_err(|_| real::close(file)).map(|()| file)
}
