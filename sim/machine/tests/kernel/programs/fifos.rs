//! A test program for named pipes.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::{FileTypeExt as _, OpenOptionsExt as _},
    process::Command,
    thread,
};

pub fn named_pipes() -> io::Result<()> {
    println!("{}", Command::new("mkfifo").arg("pipe").status()?);
    println!("is a pipe: {}", fs::symlink_metadata("pipe")?.file_type().is_fifo());
    let without_waiting = || OpenOptions::new().custom_flags(libc::O_NONBLOCK).clone();
    let error = without_waiting().write(true).open("pipe").err().and_then(|error| error.raw_os_error());
    println!("without a reader: {}", error == Some(libc::ENXIO));
    drop(without_waiting().read(true).open("pipe")?);

    // Each end waits for the other one, whichever comes first.
    let reader = thread::spawn(|| fs::read_to_string("pipe"));
    File::options().write(true).open("pipe")?.write_all(b"one")?;
    println!("{:?}", reader.join().expect("no thread panics")?);
    let writer = thread::spawn(|| File::options().write(true).open("pipe").map(drop));
    println!("{:?}", fs::read_to_string("pipe")?);
    writer.join().expect("no thread panics")?;

    let script = "cat pipe & echo two >pipe; wait; rm pipe; ls";
    print!("{}", String::from_utf8_lossy(&Command::new("sh").args(["-c", script]).output()?.stdout));
    println!("{}", Command::new("mkfifo").arg("left").status()?);
    Ok(())
}
