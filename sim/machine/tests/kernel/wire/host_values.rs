//! Tests that values of the host's kernel do not reach programs. They cannot be compared with Linux, where they vary.

#![allow(unsafe_code, reason = "std and rustix have no safe form of these calls")]

use std::{
    fs::{self, File},
    io::{self, Read as _},
    mem,
    os::{
        fd::FromRawFd as _,
        unix::{fs::MetadataExt as _, net::UnixDatagram},
    },
    ptr,
    time::SystemTime,
};

use libc::SOL_SOCKET;
use machine::{Program as Executable, cluster::HostId};
use rustix::{
    fs::inotify,
    net::{self, SocketAddrUnix},
};

use super::{Program, Row};
use crate::{net::Stage, programs::c, raw};

pub const CHECKS: &[Row] = &[
    ("host-values", values_are_synthetic),
    ("host-advice", memory_advice_does_not_depend_on_the_host),
    ("host-inodes", late_inodes_are_synthetic),
    ("host-space", a_short_peak_exceeds_the_limit),
];
pub const PROGRAMS: &[Program] = &[
    ("values-sockets", sockets),
    ("values-renames", renames),
    ("values-children", children),
    ("values-advice", advice),
    ("values-inodes", inodes),
    ("values-peak", peak),
];

fn values_are_synthetic(stage: &mut Stage, [host, _]: [HostId; 2]) {
    // Each program's standard input takes one number too.
    let sockets = "\"5e101\" (abstract) 100000001\n\"5e102\" (abstract) 100000002\nsimulated timestamp: true\n";
    assert_eq!(stage.run(host, "values-sockets"), sockets);
    assert_eq!(stage.run(host, "values-renames"), "100000004 100000004\n");
    assert_eq!(stage.run(host, "values-children"), "0 0\n");
}

fn memory_advice_does_not_depend_on_the_host(stage: &mut Stage, [host, _]: [HostId; 2]) {
    assert_eq!(stage.run(host, "values-advice"), "0 0 0 EINVAL EINVAL EINVAL\n");
}

fn advice() -> io::Result<()> {
    const MADV_GUARD_INSTALL: i32 = 102;
    const MADV_GUARD_REMOVE: i32 = 103;
    let accepted = [libc::MADV_MERGEABLE, libc::MADV_HUGEPAGE, libc::MADV_DONTNEED_LOCKED];
    let refused = [libc::MADV_COLLAPSE, MADV_GUARD_INSTALL, MADV_GUARD_REMOVE];
    // SAFETY: the kernel chooses the place.
    let page = unsafe { libc::mmap(ptr::null_mut(), 4096, libc::PROT_READ, libc::MAP_PRIVATE | libc::MAP_ANON, -1, 0) };
    // SAFETY: nothing else uses the page.
    let advise = |advice| c::show(c::checked(unsafe { libc::madvise(page, 4096, advice) }.into()));
    println!("{}", accepted.into_iter().chain(refused).map(advise).collect::<Vec<_>>().join(" "));
    Ok(())
}

fn sockets() -> io::Result<()> {
    let (receiver, sender) = UnixDatagram::pair()?;
    net::bind(&receiver, &SocketAddrUnix::new_unnamed())?;
    raw::set(&receiver, (SOL_SOCKET, libc::SO_TIMESTAMP), 1)?;
    raw::set(&sender, (SOL_SOCKET, libc::SO_PASSCRED), 1)?;
    sender.send(b"x")?;
    let number = |bytes: &[u8]| u64::from_ne_bytes(bytes.as_chunks().0[0]);
    for socket in [&receiver, &sender] {
        println!("{:?} {}", socket.local_addr()?, number(&raw::get(socket, (SOL_SOCKET, libc::SO_COOKIE), 8)?));
    }
    let (_, timestamp) = &raw::receive(&receiver, 2, 0)?.control[0];
    println!(
        "simulated timestamp: {}",
        number(timestamp) == SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
    );
    Ok(())
}

fn renames() -> io::Result<()> {
    let watcher = inotify::init(inotify::CreateFlags::empty())?;
    inotify::add_watch(&watcher, ".", inotify::WatchFlags::MOVE)?;
    fs::write("draft", "")?;
    fs::rename("draft", "final")?;
    let mut buffer = [mem::MaybeUninit::uninit(); 256];
    let mut events = inotify::Reader::new(watcher, &mut buffer);
    let first = events.next()?.cookie();
    println!("{first} {}", events.next()?.cookie());
    Ok(())
}

/// Prints the CPU time of a busy child, as `sigwaitinfo` and a `signalfd` report it.
fn children() -> io::Result<()> {
    let run_child = || {
        let child = c::fork(|| (0..10_000).any(|_| fs::metadata(".").is_err()).into());
        c::wait(child, 0);
    };
    let signals = c::set_of(&[libc::SIGCHLD]);
    c::block(&[libc::SIGCHLD]);
    // SAFETY: the arguments outlive the calls, the descriptor is new, and any bytes are valid for both structures.
    unsafe {
        run_child();
        let mut info: libc::siginfo_t = mem::zeroed();
        libc::sigwaitinfo(&signals, &mut info);
        run_child();
        let mut bytes = [0; size_of::<libc::signalfd_siginfo>()];
        File::from_raw_fd(libc::signalfd(-1, &signals, 0)).read_exact(&mut bytes)?;
        let event: libc::signalfd_siginfo = ptr::read_unaligned(bytes.as_ptr().cast());
        println!("{} {}", info.si_utime() + info.si_stime(), event.ssi_utime + event.ssi_stime);
    }
    Ok(())
}

fn late_inodes_are_synthetic(stage: &mut Stage, [host, _]: [HostId; 2]) {
    assert_eq!(stage.run(host, "values-inodes"), "1\n");
}

/// Prints the distance between the inode numbers of a host directory and of the last of many files before it.
fn inodes() -> io::Result<()> {
    let mut last = 0;
    for number in 0..1 << 16 {
        last = rustix::fs::fstat(File::create(format!("/tmp/{number}"))?)?.st_ino;
    }
    println!("{}", fs::metadata("/usr/share")?.ino().wrapping_sub(last));
    Ok(())
}

fn a_short_peak_exceeds_the_limit(stage: &mut Stage, [host, _]: [HostId; 2]) {
    stage.cluster.limits.space = Some(64 << 20);
    stage.cluster.start(host, &Executable::own("values-peak")).expect("the program starts");
    let error = stage.cluster.go_on(u64::MAX / 2).expect_err("the peak ends the run");
    let cause = std::error::Error::source(&error).and_then(|source| source.downcast_ref());
    assert_eq!(cause.map(io::Error::kind), Some(io::ErrorKind::StorageFull));
}

fn peak() -> io::Result<()> {
    fs::write("/tmp/peak", vec![0; 65 << 20])?;
    fs::remove_file("/tmp/peak")
}
