//! Test programs for the file calls that databases use: space reservation, copying, asynchronous I/O and attributes.

use std::{
    ffi::CStr,
    fs::{self, File},
    io::{self, Read as _, Seek as _},
    os::{
        fd::AsRawFd as _,
        unix::fs::{FileExt as _, MetadataExt as _, symlink},
    },
};

use super::{arguments::call, c::sleep_ms};

fn open(name: &str) -> io::Result<(File, usize)> {
    let file = File::options().read(true).write(true).create(true).truncate(false).open(name)?;
    let fd = file.as_raw_fd() as usize;
    Ok((file, fd))
}

pub fn reservations() -> io::Result<()> {
    let ((file, fd), keep) = (open("file")?, libc::FALLOC_FL_KEEP_SIZE);
    let reserve = |name: &str, mode: i32, offset: usize, length: usize| -> io::Result<()> {
        call(name, libc::SYS_fallocate, [fd, mode as usize, offset, length, 0, 0]);
        let mut first = [0; 8];
        file.read_exact_at(&mut first, 0)?;
        println!("{first:?} of {} bytes, position {}", file.metadata()?.len(), (&file).stream_position()?);
        Ok(())
    };
    file.write_all_at(&[1; 8], 0)?;
    reserve("behind the end", keep, 0, 1 << 20)?;
    reserve("longer", 0, 4, 1 << 21)?;
    reserve("a hole", keep | libc::FALLOC_FL_PUNCH_HOLE, 2, 3)?;
    reserve("a hole must keep the size", libc::FALLOC_FL_PUNCH_HOLE, 0, 1)?;
    reserve("nothing", 0, 0, 0)?;
    reserve("before the beginning", 0, usize::MAX, 1)?;
    call("only to read", libc::SYS_fallocate, [File::open("file")?.as_raw_fd() as usize, 0, 0, 1, 0, 0]);
    file.set_len(8)?;
    println!("less than a MiB: {}", file.metadata()?.blocks() < 2048);
    Ok(())
}

pub fn copies() -> io::Result<()> {
    fs::write("from", (0..50_000).map(|number| (number % 251) as u8).collect::<Vec<_>>())?;
    let ((mut from, from_fd), (mut to, to_fd), mut offsets) = (open("from")?, open("to")?, [10usize, 7]);
    let [from_at, to_at] = offsets.each_mut().map(|offset| std::ptr::from_mut(offset) as usize);
    call("sendfile", libc::SYS_sendfile, [to_fd, from_fd, 0, 20_000, 0, 0]);
    call("sendfile, offset", libc::SYS_sendfile, [to_fd, from_fd, from_at, 5, 0, 0]);
    call("to the end", libc::SYS_copy_file_range, [from_fd, 0, to_fd, 0, 1 << 30, 0]);
    call("offsets", libc::SYS_copy_file_range, [from_fd, from_at, to_fd, to_at, 3, 0]);
    call("onto itself", libc::SYS_copy_file_range, [from_fd, from_at, from_fd, to_at, 100, 0]);
    let (mut reader, writer) = io::pipe()?;
    call("sendfile to a pipe", libc::SYS_sendfile, [writer.as_raw_fd() as usize, from_fd, from_at, 2, 0, 0]);
    call("to a pipe", libc::SYS_copy_file_range, [from_fd, 0, writer.as_raw_fd() as usize, 0, 2, 0]);
    let (mut piped, copy) = ([0; 2], fs::read("to")?);
    reader.read_exact(&mut piped)?;
    let sum: usize = copy.iter().enumerate().map(|(at, byte)| at * usize::from(*byte)).sum();
    println!("{offsets:?} {} {} {piped:?} {sum}", from.stream_position()?, to.stream_position()?);
    Ok(())
}

pub fn asynchronous() -> io::Result<()> {
    let ((_file, fd), mut context, mut bytes) = (open("file")?, 0usize, [0u8; 8]);
    call("no events", libc::SYS_io_setup, [0, &raw mut context as usize, 0, 0, 0, 0]);
    call("io_setup", libc::SYS_io_setup, [4, &raw mut context as usize, 0, 0, 0, 0]);
    let signal = rustix::event::eventfd(0, rustix::event::EventfdFlags::empty())?;
    let submit = |operation: usize, fd: usize, [at, length]: [usize; 2], offset: usize| {
        let request =
            [operation + 100, 0, operation | fd << 32, at, length, offset, 0, 1 | (signal.as_raw_fd() as usize) << 32];
        let list = [request.as_ptr()];
        call("io_submit", libc::SYS_io_submit, [context, 1, list.as_ptr() as usize, 0, 0, 0]);
    };
    let take = |timeout: usize| {
        let mut event = [0i64; 4];
        call("io_getevents", libc::SYS_io_getevents, [context, 1, 1, event.as_mut_ptr() as usize, timeout, 0]);
        println!("operation {}: {}", event[0], event[2]);
    };
    let parts = [b"ab".as_ptr() as usize, 2, b"c".as_ptr() as usize, 1];
    let write = (1, [b"hello".as_ptr() as usize, 5], 0);
    for (operation, buffer, offset) in
        [write, (8, [parts.as_ptr() as usize, 2], 4), (3, [0; 2], 0), (0, [bytes.as_mut_ptr() as usize, 8], 1)]
    {
        submit(operation, fd, buffer, offset);
        take(0);
    }
    let (short, mut count) = ([0usize, 1_000_000], [0; 8]);
    take(short.as_ptr() as usize);
    submit(0, 999, [0; 2], 0);
    submit(99, fd, [0; 2], 0);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            sleep_ms(5);
            let request = [7, 0, 2 | fd << 32, 0, 0, 0, 0, 0];
            // SAFETY: the request outlives the call.
            unsafe { libc::syscall(libc::SYS_io_submit, context, 1, &request.as_ptr()) };
        });
        take(0);
    });
    call("io_destroy", libc::SYS_io_destroy, [context, 0, 0, 0, 0, 0]);
    call("again", libc::SYS_io_destroy, [context, 0, 0, 0, 0, 0]);
    rustix::io::read(&signal, &mut count)?;
    println!("{bytes:?} after {} signals", count[0]);
    Ok(())
}

pub fn attributes() -> io::Result<()> {
    let folder =
        tempfile::tempdir_in(if machine::role() == machine::Role::Native { env!("CARGO_TARGET_TMPDIR") } else { "." })?;
    std::env::set_current_dir(&folder)?;
    let ((_file, fd), text) = (open("file")?, |text: &CStr| text.as_ptr() as usize);
    symlink("file", "link")?;
    let set = |number, file, name: &CStr, value: &str, flags: i32| {
        call(
            &format!("set {name:?}"),
            number,
            [file, text(name), value.as_ptr() as usize, value.len(), flags as usize, 0],
        );
    };
    let get = |name: &CStr, room: usize| {
        let mut value = [0u8; 4];
        call("get", libc::SYS_getxattr, [text(c"link"), text(name), value.as_mut_ptr() as usize, room, 0, 0]);
        println!("{value:?}");
    };
    get(c"user.a", 4);
    set(libc::SYS_fsetxattr, fd, c"user.a", "one", libc::XATTR_REPLACE);
    set(libc::SYS_fsetxattr, fd, c"user.a", "one", libc::XATTR_CREATE);
    set(libc::SYS_fsetxattr, fd, c"user.a", "two", libc::XATTR_CREATE);
    set(libc::SYS_setxattr, text(c"link"), c"user.empty", "", 0);
    set(libc::SYS_setxattr, text(c"file"), c"user.a", "four", 0);
    set(libc::SYS_lsetxattr, text(c"link"), c"user.a", "link", 0);
    set(libc::SYS_fsetxattr, fd, c"unknown.a", "", 0);
    [(c"user.a", 0), (c"user.a", 3), (c"user.a", 4), (c"user.empty", 4)]
        .into_iter()
        .for_each(|(name, room)| get(name, room));
    for _ in 0..2 {
        call("remove", libc::SYS_fremovexattr, [fd, text(c"user.a"), 0, 0, 0, 0]);
    }
    let mut names = [0; 999];
    let length = rustix::fs::listxattr("file", &mut names)?;
    let names = String::from_utf8_lossy(&names[..length]);
    // Some computers give each file a label.
    println!("{:?}", names.split('\0').filter(|name| name.starts_with("user.")).collect::<Vec<_>>());
    Ok(())
}
