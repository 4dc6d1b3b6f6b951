//! Tests injected failures of single calls. The expected results are those of ext4, which a test cannot make fail.

use std::{
    fs::{self, File},
    io::{self, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    os::unix::fs::FileExt as _,
};

use machine::{
    cluster::{Happened, HostId, Watched},
    disk::DiskModel,
    kernel::failable::Failable,
};
use rustix::{
    fs::{FallocateFlags, fallocate},
    mm::{self, MapFlags, ProtFlags},
};

use super::{Program, Row, files::map_and_sync};
use crate::net::Stage;

pub const CHECKS: &[Row] = &[
    ("failed-syncs", a_retry_does_not_rescue_the_data),
    ("failed-writes", a_write_stops_at_a_block),
    ("failed-others", only_calls_that_need_a_resource_fail),
];
pub const PROGRAMS: &[Program] = &[
    ("failing-sync", sync),
    ("failing-write", write),
    ("failing-prepare", || fs::write("source", "data")),
    ("failing-others", others),
];

/// Runs a program, and makes the first call of a `kind` fail. Returns the call's subject and the program's output.
fn fail_first(stage: &mut Stage, host: HostId, name: &str, kind: Failable) -> String {
    stage.cluster.watch(Watched::default(), 2);
    stage.cluster.watch_calls(0, kind.bit());
    stage.start(host, name);
    let mut subject = String::new();
    let mut output = String::new();
    loop {
        stage.cluster.go_on(u64::MAX / 2).expect("the run continues");
        if let Some(attempt) = stage.cluster.take_call_attempts().pop() {
            assert!(stage.cluster.fail_call(host));
            stage.cluster.watch_calls(0, 0);
            subject = attempt.subject;
        }
        for event in stage.cluster.take_events() {
            match event.what {
                Happened::Printed(text) | Happened::Complained(text) => output += &text,
                _ => return format!("{subject}: {}", output.trim()),
            }
        }
    }
}

fn errno<T>(result: io::Result<T>) -> Result<T, i32> {
    result.map_err(|error| error.raw_os_error().unwrap_or(0))
}

fn a_retry_does_not_rescue_the_data(stage: &mut Stage, [host, _]: [HostId; 2]) {
    assert_eq!(fail_first(stage, host, "failing-sync", Failable::Sync), "log: [Err(5), Ok(()), Err(5)] new");
    assert_eq!(stage.cluster.disk_error_ns(host), None);
    stage.cluster.lose_power(host, DiskModel::Posix, 0).expect("the disk can be laid out");
    let path = stage.cluster.real_path(host, "log".as_ref()).expect("it is on the disk");
    assert_eq!(fs::read_to_string(path).expect("the file survives"), "old");
}

fn sync() -> io::Result<()> {
    let mut log = File::create("log")?;
    let other = File::open("log")?;
    log.write_all(b"old")?;
    rustix::fs::sync();
    log.write_all_at(b"new", 0)?;
    println!("{:?} {}", [&log, &log, &other].map(|file| errno(file.sync_all())), fs::read_to_string("log")?);
    Ok(())
}

fn a_write_stops_at_a_block(stage: &mut Stage, [host, _]: [HostId; 2]) {
    let mut append = || fail_first(stage, host, "failing-write", Failable::Write);
    assert_eq!(append(), "log: [Err(28), Ok(3000), Ok(3000)]");
    assert_eq!(append(), "log: [Ok(2192), Err(28), Ok(3000)]");
    // Now the file has reserved blocks.
    assert_eq!(append(), "log: [Err(5), Ok(3000), Ok(3000)]");
}

fn write() -> io::Result<()> {
    let mut log = File::options().create(true).append(true).open("log")?;
    let is_new = log.metadata()?.len() == 0;
    println!("{:?}", [(); 3].map(|()| errno(log.write(&[1; 3000]))));
    if !is_new {
        fallocate(log, FallocateFlags::KEEP_SIZE, 0, 1 << 16)?;
    }
    Ok(())
}

fn only_calls_that_need_a_resource_fail(stage: &mut Stage, [host, _]: [HostId; 2]) {
    for (kind, expected) in [
        (Failable::Open, "directory: mkdir 28"),
        (Failable::Write, "copy: copy 28"),
        (Failable::Read, "source: read 5"),
        (Failable::Rename, "moved: rename 28"),
        (Failable::Remove, "moved: unlink 5"),
        (Failable::Sync, "source: msync 5"),
        (Failable::Connect, "port 7: connect 99"),
        (Failable::Accept, "port 7: accept 23"),
        (Failable::Allocate, "64KiB: commit 12"),
    ] {
        stage.cluster.wipe(host).expect("the disk can be replaced");
        assert_eq!(stage.run(host, "failing-prepare"), "");
        assert_eq!(fail_first(stage, host, "failing-others", kind), expected);
    }
}

/// Prints the first call that fails. Most come after a similar call that Linux ends early.
fn others() -> io::Result<()> {
    fn step<T>(name: &str, result: io::Result<T>) -> T {
        errno(result).unwrap_or_else(|error| {
            println!("{name} {error}");
            std::process::exit(0)
        })
    }

    assert_eq!(errno(fs::create_dir("source")), Err(libc::EEXIST));
    step("mkdir", fs::create_dir("directory"));
    assert_eq!(errno(File::open("source")?.write(b"x")), Err(libc::EBADF));
    step("copy", fs::copy("source", "copy"));
    assert_eq!(errno(File::open("directory")?.read(&mut [0])), Err(libc::EISDIR));
    step("read", fs::read("source"));
    assert_eq!(errno(fs::rename("missing", "moved")), Err(libc::ENOENT));
    assert_eq!(errno(fs::rename("copy", "directory")), Err(libc::EISDIR));
    step("rename", fs::rename("copy", "moved"));
    assert_eq!(errno(fs::remove_file("copy")), Err(libc::ENOENT));
    step("unlink", fs::remove_file("moved"));
    step("msync", map_and_sync(&["source"]));

    let listener = TcpListener::bind("127.0.0.1:7")?;
    assert_eq!(rustix::net::connect(&listener, &listener.local_addr()?), Err(rustix::io::Errno::ISCONN));
    let _client = step("connect", TcpStream::connect(listener.local_addr()?));
    step("accept", listener.accept());
    step("commit", commit_memory());
    Ok(())
}

/// Reserves memory and then makes it usable, as Go does to grow its heap.
#[allow(unsafe_code, reason = "mapping memory is unsafe")]
fn commit_memory() -> io::Result<()> {
    const BYTES: usize = 1 << 16;
    // SAFETY: the second mapping replaces only the first.
    unsafe {
        let reserved = mm::mmap_anonymous(std::ptr::null_mut(), BYTES, ProtFlags::empty(), MapFlags::PRIVATE)?;
        mm::mmap_anonymous(reserved, BYTES, ProtFlags::WRITE, MapFlags::PRIVATE | MapFlags::FIXED)?;
    }
    Ok(())
}
