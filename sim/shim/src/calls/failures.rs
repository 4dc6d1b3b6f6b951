//! Reports the calls that can fail, and lets one fail if a step asks for it.
//!
//! A failed call does nothing, and returns an error that Linux can return at that place. Only the files on the disk and
//! in `/dev/shm` count, so no program fails to load its libraries.

#![allow(non_upper_case_globals, reason = "Linux calls its numbers `__NR_read`")]

use core::ffi::CStr;

use crate::{
    kernel::{
        failable::{CALL, Failable, Streak},
        outside::REAL_PROC,
        record::Kind,
    },
    prelude::*,
};

const DISK: &[u8] = b"/disk/";
const SHARED_MEMORY: &[u8] = b"/dev/shm/";
const HOSTS_FILE: &[u8] = b"/etc/hosts";
const DNS_PORT: u16 = 53;

/// The number of calls after a failure in which a library tries its fallbacks.
const ALLOCATION_CALLS: u32 = 12;
const LOOKUP_CALLS: u32 = 48;

/// The time in which it does so.
const FALLBACK_NS: u64 = 10_000_000;

/// A call that can fail.
struct Candidate<'a> {
    kind: Failable,
    /// A path, a size or a port.
    subject: &'a [u8],
    failure: Result,
}

/// Reports the running call if the harness watches its kind. Returns its result if it has to fail.
#[inline(never)]
pub fn intercept(task: &mut Task) -> Option<Result> {
    if let Some(failure) = fallback(task) {
        return Some(failure);
    }
    let pace = &task.kernel.pace;
    if pace.watched_hosts >> task.kernel.schedule.host() & 1 == 0 {
        return None;
    }
    let mut watched = pace.failing.reported;
    // Neither the loader nor a shell around the server survives a failed allocation, and they have no socket yet.
    if !task.process().uses_network {
        watched &= !Failable::Allocate.bit();
    }
    let mut buffer = [0; 2 * PATH_MAX];
    let Candidate { kind, subject, failure } = candidate(task, watched, &mut buffer)?;
    record::push_as_is(task, Kind::Note, [0; 3], &[CALL.as_bytes(), &[b'0' + kind as u8], subject]);
    if task.kernel.pace.failing.awaited & kind.bit() == 0 {
        return None;
    }
    let thread = task.thread().tid;
    task.kernel.pace.failing.waiting = thread;
    let until_ns = record::ask_for_hold(task);
    let end_ns = task.now_ns() + FALLBACK_NS;
    let failing = &mut task.kernel.pace.failing;
    let fails = failing.doomed == thread;
    if fails {
        failing.doomed = 0;
        failing.streak = match kind {
            Failable::Allocate => Some(Streak { thread, kind, calls_left: ALLOCATION_CALLS, end_ns }),
            Failable::Lookup => Some(Streak { thread, kind, calls_left: LOOKUP_CALLS, end_ns }),
            _ => None,
        };
    }
    waits::in_hold(task, until_ns);
    fails.then_some(failure)
}

/// Returns the failure of a call with which a library tries to get around a failed one.
fn fallback(task: &mut Task) -> Option<Result> {
    let thread = task.thread().tid;
    let now_ns = task.now_ns();
    task.kernel.pace.failing.streak.take_if(|streak| now_ns > streak.end_ns);
    let streak = task.kernel.pace.failing.streak.filter(|streak| streak.thread == thread)?;
    let rest = Streak { calls_left: streak.calls_left - 1, ..streak };
    task.kernel.pace.failing.streak = Some(rest).filter(|rest| rest.calls_left > 0);
    let [family, ..] = task.arguments();
    match streak.kind {
        Failable::Lookup if task.number() == __NR_socket && is_of_internet(family as u16) => Some(Err(ENFILE)),
        kind => candidate(task, kind.bit(), &mut [0; 2 * PATH_MAX]).map(|candidate| candidate.failure),
    }
}

fn is_of_internet(family: u16) -> bool {
    [AF_INET, AF_INET6].contains(&family)
}

/// Describes the running call, if it can fail and its kind is among the bits of `kinds`.
fn candidate<'a>(task: &Task, kinds: u16, buffer: &'a mut [u8]) -> Option<Candidate<'a>> {
    use Failable::*;
    let arguments = task.arguments();
    // SAFETY: the addresses come from registers of the program.
    let cwd = |position: usize| Path::cwd(unsafe { Ptr::at(arguments[position]) });
    let fd = |position: usize| Fd(arguments[position] as i32);
    let at = |position: usize| Path { directory: fd(position), ..cwd(position + 1) };
    let wants = |kind: Failable| kinds & kind.bit() != 0;
    let is_anonymous = arguments[3] as u32 & MAP_ANONYMOUS != 0;
    let found = match task.number() {
        __NR_write | __NR_writev if wants(Write) => write(task, fd(0), None, buffer),
        __NR_pwrite64 | __NR_pwritev | __NR_pwritev2 if wants(Write) => write(task, fd(0), Some(arguments[3]), buffer),
        __NR_fallocate if wants(Write) && arguments[1] as u32 & FALLOC_FL_PUNCH_HOLE == 0 => {
            of_descriptor(task, fd(0), Write, ENOSPC, buffer)
        }
        __NR_ftruncate if wants(Write) => of_descriptor(task, fd(0), Write, EIO, buffer),
        __NR_fsync | __NR_fdatasync if wants(Sync) => of_descriptor(task, fd(0), Sync, EIO, buffer),
        __NR_read | __NR_readv | __NR_pread64 | __NR_preadv | __NR_preadv2 if wants(Read) => {
            of_descriptor(task, fd(0), Read, EIO, buffer)
        }
        __NR_open if wants(Open) || wants(Lookup) => open(task, cwd(0), arguments[1] as u32, buffer),
        __NR_openat if wants(Open) || wants(Lookup) => open(task, at(0), arguments[2] as u32, buffer),
        __NR_creat if wants(Open) => open(task, cwd(0), O_CREAT, buffer),
        __NR_rename if wants(Rename) => of_path(task, cwd(1), Rename, ENOSPC, buffer),
        __NR_renameat | __NR_renameat2 if wants(Rename) => of_path(task, at(2), Rename, ENOSPC, buffer),
        __NR_mmap if wants(Map) && !is_anonymous => of_descriptor(task, fd(4), Map, ENOMEM, buffer),
        __NR_shmat if wants(Map) => Some(Candidate { kind: Map, subject: b"shm", failure: Err(ENOMEM) }),
        // A fixed mapping only replaces memory that the program has reserved.
        __NR_mmap if wants(Allocate) && is_anonymous && arguments[3] as u32 & MAP_FIXED == 0 => {
            allocation(arguments[1], Err(ENOMEM), buffer).filter(|_| arguments[2] as u32 & PROT_WRITE != 0)
        }
        __NR_mremap if wants(Allocate) => allocation(arguments[2].saturating_sub(arguments[1]), Err(ENOMEM), buffer),
        __NR_brk if wants(Allocate) => {
            // SAFETY: with a null address, the call only returns the end of the heap. A failed call does the same.
            let end = unsafe { sys!(__NR_brk, 0_usize) }.ok()?;
            allocation(arguments[0].saturating_sub(end), Ok(end), buffer)
        }
        __NR_connect if wants(Connect) => connection(cwd(1).text, buffer),
        _ => None,
    };
    found.filter(|found| wants(found.kind))
}

/// A write that makes its file longer finds no space, and any other one fails with `EIO`.
fn write<'a>(task: &Task, fd: Fd, offset: Option<usize>, buffer: &'a mut [u8]) -> Option<Candidate<'a>> {
    let stat = real::fstat(fd).ok().filter(|stat| stat.is(S_IFREG))?;
    let offset = offset.filter(|offset| *offset != usize::MAX).or_else(|| real::position(fd).ok())?;
    let grows = offset as u64 >= stat.st_size || real::status(fd).is_ok_and(|flags| flags & O_APPEND != 0);
    of_descriptor(task, fd, Failable::Write, if grows { ENOSPC } else { EIO }, buffer)
}

/// A new file finds no space, and the host has no descriptor left for another one.
fn open<'a>(task: &Task, path: Path, flags: u32, buffer: &'a mut [u8]) -> Option<Candidate<'a>> {
    if path.text.text(&mut [0; PATH_MAX]).is_ok_and(|text| text == HOSTS_FILE) {
        return Some(Candidate { kind: Failable::Lookup, subject: b"name", failure: Err(ENFILE) });
    }
    match path.stat(0) {
        Ok(_) => of_path(task, path, Failable::Open, ENFILE, buffer),
        Err(_) if flags & O_CREAT != 0 => of_path(task, path, Failable::Open, ENOSPC, buffer),
        Err(_) => None,
    }
}

/// The subject of an allocation is its size, rounded up to a power of two.
fn allocation(bytes: usize, failure: Result, buffer: &mut [u8]) -> Option<Candidate<'_>> {
    let kib = Some(bytes).filter(|bytes| *bytes > 0)?.div_ceil(1024).next_power_of_two();
    let subject = real::format(&mut buffer[..32], format_args!("{kib}KiB")).to_bytes();
    Some(Candidate { kind: Failable::Allocate, subject, failure })
}

/// The host has no local port left for a connection.
fn connection(address: Ptr<u8>, buffer: &mut [u8]) -> Option<Candidate<'_>> {
    let [family, port] = address.cast::<[u16; 2]>().load().ok()?;
    let port = Some(u16::from_be(port)).filter(|port| is_of_internet(family) && ![0, DNS_PORT].contains(port))?;
    let subject = real::format(&mut buffer[..32], format_args!("port {port}")).to_bytes();
    Some(Candidate { kind: Failable::Connect, subject, failure: Err(EADDRNOTAVAIL) })
}

fn of_descriptor<'a>(task: &Task, fd: Fd, kind: Failable, error: Errno, buffer: &'a mut [u8]) -> Option<Candidate<'a>> {
    let stat = real::fstat(fd).ok().filter(|stat| fd != AT_FDCWD && (stat.is(S_IFREG) || stat.is(S_IFDIR)))?;
    let length = path_of(fd, buffer);
    of_file(&buffer[..length], record::is_on_disk(task, &stat), kind, error)
}

fn of_path<'a>(task: &Task, path: Path, kind: Failable, error: Errno, buffer: &'a mut [u8]) -> Option<Candidate<'a>> {
    let mut copy = [0; PATH_MAX];
    let text = &*path.text.text(&mut copy).ok()?;
    let mut length = 0;
    if !text.starts_with(b"/") {
        length = path_of(path.directory, &mut buffer[..PATH_MAX - 1]) + 1;
        buffer[length - 1] = b'/';
    }
    let text = text.strip_prefix(b"./").unwrap_or(text);
    buffer[length..length + text.len()].copy_from_slice(text);
    length += text.len();
    let slash = buffer[..length].iter().rposition(|byte| *byte == b'/')?;
    buffer[slash] = 0;
    let directory = real::stat(AT_FDCWD, CStr::from_bytes_until_nul(buffer).ok()?, 0);
    buffer[slash] = b'/';
    of_file(&buffer[..length], record::on_disk(task, directory).is_some(), kind, error)
}

/// Shared memory can be full, but it has no device that could fail.
fn of_file(path: &[u8], is_on_disk: bool, kind: Failable, error: Errno) -> Option<Candidate<'_>> {
    let can_fail = is_on_disk || path.starts_with(SHARED_MEMORY) && error != EIO;
    can_fail.then(|| Candidate { kind, subject: path.strip_prefix(DISK).unwrap_or(path), failure: Err(error) })
}

/// Writes the path of a descriptor or of the working directory into a buffer. Returns its length.
fn path_of(fd: Fd, buffer: &mut [u8]) -> usize {
    let mut link = [0; 48];
    let link = match fd {
        AT_FDCWD => real::format(&mut link, format_args!("{REAL_PROC}/thread-self/cwd")),
        Fd(number) => real::format(&mut link, format_args!("{REAL_PROC}/thread-self/fd/{number}")),
    };
    real::readlink(link, buffer).len()
}
