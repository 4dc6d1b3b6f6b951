//! Test programs that make raw system calls, to cover rare calls, flags and invalid arguments.

use std::{
    fs::{self, File},
    io::{self, Seek as _},
    os::{
        fd::AsRawFd as _,
        unix::{
            fs::{MetadataExt as _, symlink},
            net::UnixStream,
        },
    },
    time::Duration,
};

use super::c::{checked, show};

/// An address without memory, and a flag that no call knows.
const NOWHERE: usize = 8;
const UNKNOWN: usize = 1 << 29;

pub fn call(name: &str, number: libc::c_long, [a, b, c, d, e, f]: [usize; 6]) {
    // SAFETY: each address leads to memory of the right size, or to none.
    println!("{name}: {}", show(checked(unsafe { libc::syscall(number, a, b, c, d, e, f) })));
}

pub fn bad_arguments() -> io::Result<()> {
    let (file, (socket, _other)) = (File::create("file")?, UnixStream::pair()?);
    let (fd, socket, mut room) = (file.as_raw_fd() as usize, socket.as_raw_fd() as usize, [0u64; 32]);
    let (room, nowhere) = (room.as_mut_ptr() as usize, [NOWHERE, 1]);
    call("open", libc::SYS_open, [NOWHERE, 0, 0, 0, 0, 0]);
    call("fstat", libc::SYS_fstat, [fd, 0, 0, 0, 0, 0]);
    call("writev, array", libc::SYS_writev, [fd, NOWHERE, 2, 0, 0, 0]);
    call("writev, bytes", libc::SYS_writev, [fd, nowhere.as_ptr() as usize, 1, 0, 0, 0]);
    call("write to the output", libc::SYS_write, [1, NOWHERE, 100, 0, 0, 0]);
    call("sendmsg", libc::SYS_sendmsg, [socket, 1 << 62, 0, 0, 0, 0]);
    call("pread64 of a socket", libc::SYS_pread64, [socket, room, 1, 0, 0, 0]);
    call("nanosleep", libc::SYS_nanosleep, [NOWHERE, 0, 0, 0, 0, 0]);
    call("getrandom", libc::SYS_getrandom, [NOWHERE, 8, 0, 0, 0, 0]);
    call("getrandom, flags", libc::SYS_getrandom, [room, 8, UNKNOWN, 0, 0, 0]);
    call("msync, flags", libc::SYS_msync, [room & !4095, 1, UNKNOWN, 0, 0, 0]);
    call("sync_file_range, flags", libc::SYS_sync_file_range, [fd, 0, 0, UNKNOWN, 0, 0]);
    call("preadv2, flags", libc::SYS_preadv2, [socket, [room, 1].as_ptr() as usize, 1, usize::MAX, 0, UNKNOWN]);
    Ok(())
}

pub fn write_flags() -> io::Result<()> {
    let mut file = File::create("flags")?;
    let [dsync, sync, append] = [libc::RWF_DSYNC, libc::RWF_SYNC, libc::RWF_APPEND].map(|flag| flag as usize);
    let writes = [
        ("....", 0, 0),
        ("d", 1, dsync),
        ("s", 2, sync),
        ("a", 0, append),
        ("b", -1, append | dsync),
        ("?", 0, UNKNOWN),
    ];
    for (text, offset, flags) in writes {
        let part = [text.as_ptr() as usize, text.len()];
        call(
            text,
            libc::SYS_pwritev2,
            [file.as_raw_fd() as usize, part.as_ptr() as usize, 1, offset as usize, 0, flags],
        );
    }
    println!("{} up to {}", fs::read_to_string("flags")?, file.stream_position()?);
    Ok(())
}

pub fn utimes() -> io::Result<()> {
    let made = File::create("file")?.metadata()?.modified()?;
    symlink("file", "link")?;
    let set = |name: &str, path: &std::ffi::CStr, times: usize| {
        call(name, libc::SYS_utimes, [path.as_ptr() as usize, times, 0, 0, 0, 0]);
        fs::metadata("file")
    };
    for (path, times) in
        [(c"file", [1i64, 2, 3, 4]), (c"link", [5, 6, 7, 8]), (c"file", [0, 0, 9, 1_000_000]), (c"none", [0; 4])]
    {
        let file = set(&format!("{path:?} {times:?}"), path, times.as_ptr() as usize)?;
        println!("{} s {} ns", file.mtime(), file.mtime_nsec());
    }
    set("times without memory", c"file", NOWHERE)?;
    let since = set("the present time", c"file", 0)?.modified()?.duration_since(made);
    println!("{}", since.is_ok_and(|since| since < Duration::from_secs(86_400)));
    Ok(())
}
