//! Test programs that use no sockets.

use std::{io, process::Command};

use rustix::fs::{self, Timespec, Timestamps};

pub fn early_times() -> io::Result<()> {
    let is_real = machine::role() == machine::Role::Native;
    let file = tempfile::NamedTempFile::new_in(if is_real { env!("CARGO_TARGET_TMPDIR") } else { "." })?;
    for (tv_sec, tv_nsec) in [(0, 0), (0, 1), (-1, 5), (-2_000_000_000, 0), (2_000_000_000, 7)] {
        let time = Timespec { tv_sec, tv_nsec };
        fs::futimens(&file, &Timestamps { last_access: time, last_modification: time })?;
        let stat = fs::fstat(&file)?;
        println!("{} {} {} {}", stat.st_atime, stat.st_atime_nsec, stat.st_mtime, stat.st_mtime_nsec);
    }
    Ok(())
}

/// Programs start and list directories under a limit, and only an allocation above it fails.
pub fn memory_limits() -> io::Result<()> {
    for limit in ["-d 12000", "-v 30000"] {
        let allocate = |size| format!("dd if=/dev/null of=/dev/null bs={size} conv=swab; echo $?");
        let script = format!("ulimit {limit}; ls /usr >/dev/null; echo $?; {}; {}", allocate("4M"), allocate("40M"));
        println!("{limit}: {:?}", String::from_utf8(Command::new("sh").args(["-c", &script]).output()?.stdout));
    }
    Ok(())
}

pub fn chown_time() -> io::Result<()> {
    let is_real = machine::role() == machine::Role::Native;
    let file = tempfile::NamedTempFile::new_in(if is_real { env!("CARGO_TARGET_TMPDIR") } else { "." })?;
    let ctime = || fs::fstat(&file).map(|stat| (stat.st_ctime, stat.st_ctime_nsec));
    let before = ctime()?;
    // Linux stamps files with a coarse clock.
    crate::programs::c::sleep_ms(30);
    fs::fchown(&file, None, None)?;
    println!("changed: {}", ctime()? > before);
    Ok(())
}

pub fn proc_flags() -> io::Result<()> {
    for path in ["/proc/self/status", "/proc/net/tcp"] {
        for flags in [fs::OFlags::CLOEXEC, fs::OFlags::NONBLOCK] {
            let file = fs::open(path, flags, fs::Mode::empty())?;
            println!("{path}: {:?} {:?}", fs::fcntl_getfl(&file), rustix::io::fcntl_getfd(&file));
        }
    }
    Ok(())
}
