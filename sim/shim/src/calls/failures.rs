//! Reports system calls that can fail to the harness, and injects a failure if a plan step asks for one.
//!
//! This happens before the call's handler runs. A call that is made to fail has no effect, and returns an error that
//! Linux could return in the same situation. Only files on the simulated disk and in `/dev/shm` are eligible, so that
//! no program fails to load its libraries.

#![allow(non_upper_case_globals, reason = "Linux calls its numbers `__NR_read`")]

use core::ffi::CStr;

use crate::{
    kernel::{
        failable::{CALL_NOTE_PREFIX, Failable, FallbackWindow},
        outside::REAL_PROC,
        record::Kind,
    },
    prelude::*,
};

/// The mount point of the simulated disk. It is stripped from the paths that are reported to the harness.
const DISK_PREFIX: &[u8] = b"/disk/";

/// The directory of POSIX shared memory. Calls on its files can be made to fail, although they are not on the disk.
const SHARED_MEMORY_PREFIX: &[u8] = b"/dev/shm/";

/// Opening this file counts as the start of a host name lookup, which a plan step can make fail.
const HOSTS_FILE: &[u8] = b"/etc/hosts";

/// A `connect` to this port is part of a name lookup, so it does not count as a connection that can be made to fail.
const DNS_PORT: u16 = 53;

/// After an injected allocation failure, further allocations within this many system calls of the same thread also
/// fail. Otherwise `malloc` would hide the failure by switching between `mmap` and `brk`.
const ALLOCATION_FALLBACK_CALLS: u32 = 12;

/// After an injected name lookup failure, further lookups and new IP sockets within this many system calls of the same
/// thread also fail. Otherwise the resolver would hide the failure by asking the name server.
const LOOKUP_FALLBACK_CALLS: u32 = 48;

/// The simulated time after an injected allocation or lookup failure during which a library's fallbacks also fail.
const FALLBACK_WINDOW_NS: u64 = 10_000_000;

/// A system call that is about to run, and that a plan step could make fail.
struct Candidate<'a> {
    kind: Failable,
    /// The object of the call as text for the harness, such as a path, an allocation size or a port.
    subject: &'a [u8],
    /// The result of the call if it is made to fail. This is an error, except that `brk` returns the old heap end.
    failure: Result,
}

/// Reports the current system call to the harness before it runs, if it is of a kind that can fail and that the harness
/// asked about. If a plan step is waiting for such a call, the harness runs at once, and may make the call fail or
/// suspend the thread.
///
/// Returns the result to inject, or `None` if the call should run normally.
#[inline(never)]
pub fn intercept(task: &mut Task) -> Option<Result> {
    if let Some(failure) = fail_fallback(task) {
        return Some(failure);
    }

    let pace = &task.kernel.pace;
    if pace.watched_hosts >> task.kernel.schedule.host() & 1 == 0 {
        return None;
    }
    let mut watched_kinds = pace.failable_calls.reported_kinds;
    // Neither the dynamic loader nor a wrapper shell survives a failed allocation. Unlike the server, they have no
    // socket yet, so only processes with a socket are eligible.
    if !task.process().uses_network {
        watched_kinds &= !Failable::Allocate.bit();
    }

    let mut buffer = [0; 2 * PATH_MAX];
    let Candidate { kind, subject, failure } = classify_call(task, watched_kinds, &mut buffer)?;
    record::push_without_mmap_check(
        task,
        Kind::Note,
        record::NO_FIELDS,
        &[CALL_NOTE_PREFIX.as_bytes(), &[b'0' + kind as u8], subject],
    );
    if task.kernel.pace.failable_calls.awaited_kinds & kind.bit() == 0 {
        return None;
    }

    // Let the harness decide what happens to the call.
    let tid = task.thread().tid;
    task.kernel.pace.failable_calls.waiting_tid = tid;
    let held_until_ns = record::yield_to_harness(task);

    let end_ns = task.now_ns() + FALLBACK_WINDOW_NS;
    let failable_calls = &mut task.kernel.pace.failable_calls;
    let must_fail = failable_calls.failing_tid == tid;
    if must_fail {
        failable_calls.failing_tid = 0;
        failable_calls.fallback_window = match kind {
            Failable::Allocate => Some(FallbackWindow { tid, kind, calls_left: ALLOCATION_FALLBACK_CALLS, end_ns }),
            Failable::Lookup => Some(FallbackWindow { tid, kind, calls_left: LOOKUP_FALLBACK_CALLS, end_ns }),
            _ => None,
        };
    }
    waits::until_hold_ends(task, held_until_ns);
    must_fail.then_some(failure)
}

/// Returns a failure to inject if the current call is a library's attempt to work around an allocation or a name lookup
/// that was just made to fail. Every call of the affected thread counts towards the limit on such attempts.
fn fail_fallback(task: &mut Task) -> Option<Result> {
    let tid = task.thread().tid;
    let now_ns = task.now_ns();
    let failable_calls = &mut task.kernel.pace.failable_calls;
    if failable_calls.fallback_window.is_some_and(|window| now_ns > window.end_ns) {
        failable_calls.fallback_window = None;
    }
    let window = failable_calls.fallback_window.filter(|window| window.tid == tid)?;
    let calls_left = window.calls_left - 1;
    failable_calls.fallback_window = if calls_left > 0 { Some(FallbackWindow { calls_left, ..window }) } else { None };

    let [family, ..] = task.arguments();
    match window.kind {
        // The resolver is about to query the name server.
        Failable::Lookup if task.number() == __NR_socket && is_ip_family(family as u16) => Some(Err(ENFILE)),
        kind => classify_call(task, kind.bit(), &mut [0; 2 * PATH_MAX]).map(|candidate| candidate.failure),
    }
}

/// Returns whether a socket address family is IPv4 or IPv6.
fn is_ip_family(family: u16) -> bool {
    [AF_INET, AF_INET6].contains(&family)
}

/// Describes the current system call if it can be made to fail, and if its kind is in the bit set `kinds`. `buffer`
/// holds the text that names the call's object, such as its path.
fn classify_call<'a>(task: &Task, kinds: u16, buffer: &'a mut [u8]) -> Option<Candidate<'a>> {
    use Failable::*;

    let arguments = task.arguments();
    // SAFETY: the addresses come from the program's registers.
    let pointer = |index: usize| unsafe { Ptr::from_address(arguments[index]) };
    let fd = |index: usize| Fd(arguments[index] as i32);
    let cwd_path = |index: usize| Path::cwd(pointer(index));
    let at_path = |index: usize| Path { directory: fd(index), text: pointer(index + 1) };
    let wants = |kind: Failable| kinds & kind.bit() != 0;
    let mmap_flags = arguments[3] as u32;

    let candidate = match task.number() {
        __NR_write | __NR_writev if wants(Write) => Candidate::for_write(task, fd(0), None, buffer),
        __NR_pwrite64 | __NR_pwritev | __NR_pwritev2 if wants(Write) => {
            Candidate::for_write(task, fd(0), Some(arguments[3]), buffer)
        }
        __NR_fallocate if wants(Write) && arguments[1] as u32 & FALLOC_FL_PUNCH_HOLE == 0 => {
            Candidate::for_fd(task, fd(0), Write, ENOSPC, buffer)
        }
        __NR_ftruncate if wants(Write) => Candidate::for_fd(task, fd(0), Write, EIO, buffer),
        __NR_fsync | __NR_fdatasync if wants(Sync) => Candidate::for_fd(task, fd(0), Sync, EIO, buffer),
        __NR_read | __NR_readv | __NR_pread64 | __NR_preadv | __NR_preadv2 if wants(Read) => {
            Candidate::for_fd(task, fd(0), Read, EIO, buffer)
        }

        __NR_open if wants(Open) || wants(Lookup) => {
            Candidate::for_open(task, cwd_path(0), arguments[1] as u32, buffer)
        }
        __NR_openat if wants(Open) || wants(Lookup) => {
            Candidate::for_open(task, at_path(0), arguments[2] as u32, buffer)
        }
        __NR_creat if wants(Open) => Candidate::for_open(task, cwd_path(0), O_CREAT, buffer),
        // The subject of a rename is the new name.
        __NR_rename if wants(Rename) => Candidate::for_path(task, cwd_path(1), Rename, ENOSPC, buffer),
        __NR_renameat | __NR_renameat2 if wants(Rename) => {
            Candidate::for_path(task, at_path(2), Rename, ENOSPC, buffer)
        }

        __NR_mmap if wants(Map) && mmap_flags & MAP_ANONYMOUS == 0 => {
            Candidate::for_fd(task, fd(4), Map, ENOMEM, buffer)
        }
        __NR_shmat if wants(Map) => Some(Candidate { kind: Map, subject: b"shm", failure: Err(ENOMEM) }),
        // A fixed mapping is no allocation, because it only replaces memory that the program has already reserved.
        __NR_mmap if wants(Allocate) && mmap_flags & MAP_ANONYMOUS != 0 && mmap_flags & MAP_FIXED == 0 => {
            let is_writable = arguments[2] as u32 & PROT_WRITE != 0;
            if is_writable { Candidate::for_allocation(arguments[1], Err(ENOMEM), buffer) } else { None }
        }
        __NR_mremap if wants(Allocate) => {
            let growth = arguments[2].saturating_sub(arguments[1]);
            Candidate::for_allocation(growth, Err(ENOMEM), buffer)
        }
        __NR_brk if wants(Allocate) => {
            // SAFETY: with a null address, the call only returns the end of the heap.
            let heap_end = unsafe { sys!(__NR_brk, 0_usize) }.ok()?;
            // A failed `brk` returns the unchanged end instead of an error.
            Candidate::for_allocation(arguments[0].saturating_sub(heap_end), Ok(heap_end), buffer)
        }

        __NR_connect if wants(Connect) => Candidate::for_connect(pointer(1), buffer),
        _ => None,
    };
    // `for_open` can return either of two kinds, and only one of them may be wanted.
    candidate.filter(|candidate| wants(candidate.kind))
}

impl<'a> Candidate<'a> {
    /// Describes how a write to a regular file would fail: with `ENOSPC` if it starts at or beyond the end of the file,
    /// and with `EIO` otherwise. An `offset` of `None` or -1 means the descriptor's own offset.
    fn for_write(task: &Task, fd: Fd, offset: Option<usize>, buffer: &'a mut [u8]) -> Option<Self> {
        let stat = real::fstat(fd).ok().filter(|stat| stat.is(S_IFREG))?;
        let offset = match offset {
            None | Some(usize::MAX) => real::file_offset(fd).ok()?,
            Some(offset) => offset,
        };
        let appends = offset as u64 >= stat.st_size || real::status_flags(fd).is_ok_and(|flags| flags & O_APPEND != 0);
        Self::for_fd(task, fd, Failable::Write, if appends { ENOSPC } else { EIO }, buffer)
    }

    /// Describes how an `open` would fail: with `ENOSPC` if it creates the file, and with `ENFILE` if the file exists.
    /// Opening `/etc/hosts` counts as a name lookup instead.
    fn for_open(task: &Task, path: Path, flags: u32, buffer: &'a mut [u8]) -> Option<Self> {
        if path.text.read_c_str(&mut [0; PATH_MAX]).is_ok_and(|text| text == HOSTS_FILE) {
            return Some(Self { kind: Failable::Lookup, subject: b"name", failure: Err(ENFILE) });
        }
        match path.stat(0) {
            Ok(_) => Self::for_path(task, path, Failable::Open, ENFILE, buffer),
            Err(_) if flags & O_CREAT != 0 => Self::for_path(task, path, Failable::Open, ENOSPC, buffer),
            Err(_) => None,
        }
    }

    /// Describes a call that allocates `bytes` of memory, unless that is zero. The subject is the size in KiB, rounded
    /// up to a power of two.
    fn for_allocation(bytes: usize, failure: Result, buffer: &'a mut [u8]) -> Option<Self> {
        if bytes == 0 {
            return None;
        }
        let kib = bytes.div_ceil(1024).next_power_of_two();
        let subject = real::format(&mut buffer[..32], format_args!("{kib}KiB")).to_bytes();
        Some(Self { kind: Failable::Allocate, subject, failure })
    }

    /// Describes a `connect` to an IP address, which would fail as if the machine had run out of local ports.
    /// Connections to port 0 and to the name server are not eligible.
    fn for_connect(address: Ptr<u8>, buffer: &'a mut [u8]) -> Option<Self> {
        let [family, port] = address.cast::<[u16; 2]>().load().ok()?;
        let port = u16::from_be(port);
        if !is_ip_family(family) || port == 0 || port == DNS_PORT {
            return None;
        }
        let subject = real::format(&mut buffer[..32], format_args!("port {port}")).to_bytes();
        Some(Self { kind: Failable::Connect, subject, failure: Err(EADDRNOTAVAIL) })
    }

    /// Describes a call on an open regular file or directory that would fail with `error`. The subject is its path.
    fn for_fd(task: &Task, fd: Fd, kind: Failable, error: Errno, buffer: &'a mut [u8]) -> Option<Self> {
        let stat = real::fstat(fd).ok().filter(|stat| fd != AT_FDCWD && (stat.is(S_IFREG) || stat.is(S_IFDIR)))?;
        let length = read_fd_path(fd, buffer);
        Self::for_file(&buffer[..length], record::is_on_disk(task, &stat), kind, error)
    }

    /// Describes a call on a path that would fail with `error`. The file need not exist yet, so its parent directory
    /// decides whether it is on the simulated disk.
    fn for_path(task: &Task, path: Path, kind: Failable, error: Errno, buffer: &'a mut [u8]) -> Option<Self> {
        let mut path_buffer = [0; PATH_MAX];
        let text = &*path.text.read_c_str(&mut path_buffer).ok()?;

        // Build the absolute path in `buffer`.
        let mut length = 0;
        if !text.starts_with(b"/") {
            length = read_fd_path(path.directory, &mut buffer[..PATH_MAX - 1]) + 1;
            buffer[length - 1] = b'/';
        }
        let text = text.strip_prefix(b"./").unwrap_or(text);
        buffer[length..length + text.len()].copy_from_slice(text);
        length += text.len();

        // Cut the path at its last slash for a moment, to stat the parent.
        let last_slash = buffer[..length].iter().rposition(|byte| *byte == b'/')?;
        buffer[last_slash] = 0;
        let parent = real::stat(AT_FDCWD, CStr::from_bytes_until_nul(buffer).ok()?, 0);
        buffer[last_slash] = b'/';

        Self::for_file(&buffer[..length], record::on_disk(task, parent).is_some(), kind, error)
    }

    /// Describes a call on the file at an absolute path, if that file is on the simulated disk or in `/dev/shm`. Shared
    /// memory can be full, but it has no device that could cause `EIO`.
    fn for_file(path: &'a [u8], is_on_disk: bool, kind: Failable, error: Errno) -> Option<Self> {
        let can_fail = is_on_disk || (path.starts_with(SHARED_MEMORY_PREFIX) && error != EIO);
        can_fail.then(|| Self { kind, subject: path.strip_prefix(DISK_PREFIX).unwrap_or(path), failure: Err(error) })
    }
}

/// Writes the path of a descriptor, or of the working directory for `AT_FDCWD`, to `buffer`, and returns its length.
fn read_fd_path(fd: Fd, buffer: &mut [u8]) -> usize {
    let mut link = [0; 48];
    let link = match fd {
        AT_FDCWD => real::format(&mut link, format_args!("{REAL_PROC}/thread-self/cwd")),
        Fd(number) => real::format(&mut link, format_args!("{REAL_PROC}/thread-self/fd/{number}")),
    };
    real::readlink(link, buffer).len()
}
