//! Decides whether a system call can be made to fail, and how.
//!
//! Only files on the simulated disk and in `/dev/shm` are eligible, so that no program fails to load its libraries.
//!
//! `close` and `rmdir` never get an injected error.

use core::ffi::CStr;

use super::{
    Failure,
    arguments::{Arguments, Transfer},
    preconditions,
};
use crate::{
    calls::{maps, net, space},
    kernel::{
        failable::{Failable, INODE_SUBJECT_PREFIX},
        net::State,
        outside::REAL_PROC,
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

/// A system call that is about to run, and that a plan step could make fail.
pub struct Candidate<'a> {
    pub kind: Failable,
    /// The object of the call as text for the harness, such as a path, an allocation size or a port.
    pub subject: &'a [u8],
    pub failure: Failure,
}

/// Returns whether a socket address family is IPv4 or IPv6.
pub fn is_ip_family(family: u16) -> bool {
    [AF_INET, AF_INET6].contains(&family)
}

/// Describes the current system call if it can be made to fail, and if its kind is in the bit set `kinds`. `buffer`
/// holds the text that names the call's object, such as its path.
pub fn classify_call<'a>(task: &mut Task, kinds: u16, buffer: &'a mut [u8]) -> Option<Candidate<'a>> {
    use Failable::*;

    let arguments = Arguments::of(task);
    let wants = |kind: Failable| kinds & kind.bit() != 0;
    let mmap_flags = arguments.flags(3);

    let candidate = match task.number() {
        __NR_write | __NR_writev | __NR_pwrite64 | __NR_pwritev | __NR_pwritev2 | __NR_sendfile
        | __NR_copy_file_range
            if wants(Write) =>
        {
            Candidate::for_write(task, Transfer::of(task)?, buffer)
        }
        __NR_fallocate if wants(Write) && arguments.flags(1) & FALLOC_FL_PUNCH_HOLE == 0 => {
            Candidate::for_fd(task, arguments.fd(0), Write, ENOSPC, buffer)
        }
        __NR_ftruncate if wants(Write) => Candidate::for_fd(task, arguments.fd(0), Write, EIO, buffer),
        __NR_fsync | __NR_fdatasync if wants(Sync) => Candidate::for_sync(task, arguments.fd(0), buffer),
        __NR_msync if wants(Sync) && arguments.flags(2) & !MS_INVALIDATE == MS_SYNC => {
            Candidate::for_msync(task, arguments.bytes(0), buffer)
        }
        __NR_read | __NR_readv | __NR_pread64 | __NR_preadv | __NR_preadv2 if wants(Read) => {
            Candidate::for_fd(task, arguments.fd(0), Read, EIO, buffer)
        }

        __NR_open if wants(Open) || wants(Lookup) => {
            Candidate::for_open(task, arguments.cwd_path(0), arguments.flags(1), buffer)
        }
        __NR_openat if wants(Open) || wants(Lookup) => {
            Candidate::for_open(task, arguments.at_path(0), arguments.flags(2), buffer)
        }
        __NR_creat if wants(Open) => Candidate::for_open(task, arguments.cwd_path(0), O_CREAT, buffer),
        __NR_mkdir if wants(Open) => Candidate::for_path(task, arguments.cwd_path(0), Open, ENOSPC, buffer),
        __NR_mkdirat if wants(Open) => Candidate::for_path(task, arguments.at_path(0), Open, ENOSPC, buffer),
        __NR_unlink if wants(Remove) => Candidate::for_path(task, arguments.cwd_path(0), Remove, EIO, buffer),
        __NR_unlinkat if wants(Remove) => Candidate::for_path(task, arguments.at_path(0), Remove, EIO, buffer),
        // The subject of a rename is the new name.
        __NR_rename if wants(Rename) => Candidate::for_path(task, arguments.cwd_path(1), Rename, ENOSPC, buffer),
        __NR_renameat | __NR_renameat2 if wants(Rename) => {
            Candidate::for_path(task, arguments.at_path(2), Rename, ENOSPC, buffer)
        }

        __NR_mmap if wants(Map) && mmap_flags & MAP_ANONYMOUS == 0 => {
            Candidate::for_fd(task, arguments.fd(4), Map, ENOMEM, buffer)
        }
        __NR_shmat if wants(Map) => {
            Some(Candidate { kind: Map, subject: b"shm", failure: Failure::Returns(Err(ENOMEM)) })
        }
        __NR_mmap if wants(Allocate) && mmap_flags & MAP_ANONYMOUS != 0 => {
            let is_writable = arguments.flags(2) & PROT_WRITE != 0;
            // A fixed mapping allocates if it replaces an inaccessible reservation, which is how Go grows its heap.
            let is_new = mmap_flags & MAP_FIXED == 0 || arguments.pointer::<u8>(0).load().is_err();
            if is_writable && is_new { Candidate::for_allocation(arguments.word(1), Err(ENOMEM), buffer) } else { None }
        }
        __NR_mremap if wants(Allocate) => {
            let growth = arguments.word(2).saturating_sub(arguments.word(1));
            Candidate::for_allocation(growth, Err(ENOMEM), buffer)
        }
        __NR_brk if wants(Allocate) => {
            // SAFETY: with a null address, the call only returns the end of the heap.
            let heap_end = unsafe { sys!(__NR_brk, 0_usize) }.ok()?;
            // A failed `brk` returns the unchanged end instead of an error.
            Candidate::for_allocation(arguments.word(0).saturating_sub(heap_end), Ok(heap_end), buffer)
        }

        __NR_connect if wants(Connect) => Candidate::for_connect(arguments.pointer(1), buffer),
        __NR_accept | __NR_accept4 if wants(Accept) => Candidate::for_accept(task, arguments.fd(0), buffer),
        _ => None,
    };
    // `for_open` can return either of two kinds, and only one of them may be wanted.
    candidate.filter(|candidate| wants(candidate.kind) && preconditions::are_met(task, candidate.kind))
}

impl<'a> Candidate<'a> {
    /// Describes how a write to a regular file would fail. If it needs new blocks, the disk has room for half of them,
    /// rounded down. Otherwise it fails with `EIO`.
    fn for_write(task: &Task, Transfer { fd, offset, length, flags }: Transfer, buffer: &'a mut [u8]) -> Option<Self> {
        let stat = real::fstat(fd).ok().filter(|stat| stat.is(S_IFREG))?;
        let start = space::write_offset(fd, &stat, offset, flags).ok()?;
        let wanted_end = start + length as u64;
        let Some(first_new) = space::first_new_block(task, fd, &stat, start..wanted_end) else {
            return Self::for_fd(task, fd, Failable::Write, EIO, buffer);
        };

        let mut candidate = Self::for_fd(task, fd, Failable::Write, ENOSPC, buffer)?;
        let new_blocks = (wanted_end - first_new).div_ceil(space::BLOCK_BYTES);
        let end = first_new + new_blocks / 2 * space::BLOCK_BYTES;
        if end > start && record::is_on_disk(task, &stat) {
            candidate.failure = Failure::FillsDisk { inode: stat.st_ino, end };
        }
        Some(candidate)
    }

    /// Describes an `fsync` or `fdatasync`.
    fn for_sync(task: &Task, fd: Fd, buffer: &'a mut [u8]) -> Option<Self> {
        let failure = Failure::DropsWrites { inode: real::fstat(fd).ok()?.st_ino, fd };
        Some(Self { failure, ..Self::for_fd(task, fd, Failable::Sync, EIO, buffer)? })
    }

    /// Describes an `msync`, which would fail at the first file in its range. Only the harness knows that file's path.
    /// It drops no data, because the shim cannot see whether the program stores the same bytes again.
    fn for_msync(task: &Task, range: Bytes, buffer: &'a mut [u8]) -> Option<Self> {
        let inode = maps::first_synced_inode(task, range)?;
        let subject = real::format(&mut buffer[..32], format_args!("{INODE_SUBJECT_PREFIX}{inode}")).to_bytes();
        Some(Self { kind: Failable::Sync, subject, failure: Failure::Returns(Err(EIO)) })
    }

    /// Describes an `accept` on a TCP socket, which would fail as if the machine had too many open files.
    fn for_accept(task: &mut Task, fd: Fd, buffer: &'a mut [u8]) -> Option<Self> {
        let listener = net::find(task, fd)?.model(task);
        let subject = real::format(&mut buffer[..32], format_args!("port {}", listener.local.port)).to_bytes();
        let failure = Failure::Returns(Err(ENFILE));
        (listener.state == State::Listening).then_some(Self { kind: Failable::Accept, subject, failure })
    }

    /// Describes how an `open` would fail: with `ENOSPC` if it creates the file, and with `ENFILE` if the file exists.
    /// Opening `/etc/hosts` counts as a name lookup instead.
    fn for_open(task: &Task, path: Path, flags: u32, buffer: &'a mut [u8]) -> Option<Self> {
        if path.text.read_c_str(&mut [0; PATH_MAX]).is_ok_and(|text| text == HOSTS_FILE) {
            return Some(Self { kind: Failable::Lookup, subject: b"name", failure: Failure::Returns(Err(ENFILE)) });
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
        Some(Self { kind: Failable::Allocate, subject, failure: Failure::Returns(failure) })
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
        Some(Self { kind: Failable::Connect, subject, failure: Failure::Returns(Err(EADDRNOTAVAIL)) })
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
        can_fail.then(|| Self {
            kind,
            subject: path.strip_prefix(DISK_PREFIX).unwrap_or(path),
            failure: Failure::Returns(Err(error)),
        })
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
