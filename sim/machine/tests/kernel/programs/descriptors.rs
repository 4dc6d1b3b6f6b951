//! Test programs for calls that Linux refuses because of their descriptor.

use std::{
    fs::{self, File},
    io,
    os::{fd::AsRawFd as _, unix::net::UnixListener},
};

use rustix::fs::{Mode, OFlags};

use super::arguments::call;

/// An `O_PATH` descriptor only names a file, whatever its type.
pub fn path_only() -> io::Result<()> {
    fs::write("file", "kept")?;
    UnixListener::bind("socket")?;
    let open = File::options().read(true).write(true).open("file")?;
    let (open, mut room) = (open.as_raw_fd() as usize, [0u64; 32]);
    let (room, name) = (room.as_mut_ptr() as usize, c"user.a".as_ptr() as usize);
    let (part, none) = ([room, 1], usize::MAX);
    let part = part.as_ptr() as usize;
    for path in ["file", ".", "socket", "/dev/urandom", "/dev/null"] {
        let descriptor = rustix::fs::open(path, OFlags::PATH, Mode::empty())?;
        let fd = descriptor.as_raw_fd() as usize;
        for (what, number, arguments) in [
            ("fsync", libc::SYS_fsync, [fd, 0, 0, 0, 0, 0]),
            ("fdatasync", libc::SYS_fdatasync, [fd, 0, 0, 0, 0, 0]),
            ("syncfs", libc::SYS_syncfs, [fd, 0, 0, 0, 0, 0]),
            ("sync_file_range", libc::SYS_sync_file_range, [fd, 0, 0, 0, 0, 0]),
            ("read", libc::SYS_read, [fd, room, 1, 0, 0, 0]),
            ("readv", libc::SYS_readv, [fd, part, 1, 0, 0, 0]),
            ("pread64", libc::SYS_pread64, [fd, room, 1, 0, 0, 0]),
            ("write", libc::SYS_write, [fd, room, 1, 0, 0, 0]),
            ("pwritev", libc::SYS_pwritev, [fd, part, 1, 0, 0, 0]),
            ("ftruncate", libc::SYS_ftruncate, [fd, 0, 0, 0, 0, 0]),
            ("fallocate", libc::SYS_fallocate, [fd, 0, 0, 0, 0, 0]),
            ("sendfile from it", libc::SYS_sendfile, [open, fd, 0, 0, 0, 0]),
            ("sendfile to it", libc::SYS_sendfile, [fd, open, 0, 0, 0, 0]),
            ("copy_file_range from it", libc::SYS_copy_file_range, [fd, 0, open, 0, 0, 0]),
            ("copy_file_range to it", libc::SYS_copy_file_range, [open, 0, fd, 0, 0, 0]),
            ("getdents64", libc::SYS_getdents64, [fd, room, 256, 0, 0, 0]),
            ("fchown", libc::SYS_fchown, [fd, none, none, 0, 0, 0]),
            ("fgetxattr", libc::SYS_fgetxattr, [fd, name, room, 1, 0, 0]),
            ("flistxattr", libc::SYS_flistxattr, [fd, room, 256, 0, 0, 0]),
            ("fsetxattr", libc::SYS_fsetxattr, [fd, name, room, 1, 0, 0]),
            ("fremovexattr", libc::SYS_fremovexattr, [fd, name, 0, 0, 0, 0]),
            ("flock", libc::SYS_flock, [fd, libc::LOCK_SH as usize, 0, 0, 0, 0]),
            ("ioctl", libc::SYS_ioctl, [fd, libc::TCGETS as usize, room, 0, 0, 0]),
            ("F_SETOWN", libc::SYS_fcntl, [fd, libc::F_SETOWN as usize, 0, 0, 0, 0]),
            ("F_GETFD", libc::SYS_fcntl, [fd, libc::F_GETFD as usize, 0, 0, 0, 0]),
            ("fstat", libc::SYS_fstat, [fd, room, 0, 0, 0, 0]),
        ] {
            call(&format!("{path}, {what}"), number, arguments);
        }
    }
    // Linux ignores most other flags.
    for path in ["file", "new"] {
        let flags = OFlags::PATH | OFlags::RDWR | OFlags::CREATE | OFlags::TRUNC;
        println!("{path}: {:?}", rustix::fs::open(path, flags, Mode::RWXU).map(drop));
    }
    println!("{}", fs::read_to_string("file")?);
    Ok(())
}

pub fn sync_ranges() -> io::Result<()> {
    fs::write("file", "data")?;
    let (file, directory, (pipe, _writer)) = (File::open("file")?, File::open(".")?, io::pipe()?);
    let wait = (libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER) as usize;
    let descriptors =
        [("file", file.as_raw_fd()), ("directory", directory.as_raw_fd()), ("pipe", pipe.as_raw_fd()), ("closed", 999)];
    for (what, fd) in descriptors {
        for (offset, length, flags) in [(0, 0, 0), (1, 2, wait), (-1, 2, wait), (2, -1, 0), (i64::MAX, 1, 0), (0, 0, 8)]
        {
            let arguments = [fd as usize, offset as usize, length as usize, flags, 0, 0];
            call(&format!("{what}, {length} from {offset}, flags {flags}"), libc::SYS_sync_file_range, arguments);
        }
    }
    call("syncfs of a pipe", libc::SYS_syncfs, [pipe.as_raw_fd() as usize, 0, 0, 0, 0, 0]);
    Ok(())
}
