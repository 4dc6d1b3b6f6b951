//! Test programs for users other than root, and their permissions.

use std::{
    fs::{self, File, OpenOptions},
    io,
    os::{
        fd::{AsRawFd, FromRawFd as _, OwnedFd},
        unix::{
            fs::{MetadataExt as _, PermissionsExt as _, chown, fchown},
            net::{UnixListener, UnixStream},
        },
    },
};

use super::c::{self, fork, kill, wait};

const USER: u32 = 1000;

fn show<T>(what: &str, result: io::Result<T>) {
    println!("{what}: {}", result.map_or_else(|error| c::name_of(&error), |_| "done"));
}

/// Only root can change its user, so the test fails if another user runs it.
pub fn users() -> io::Result<()> {
    // SAFETY: the calls take numbers.
    if unsafe { libc::geteuid() } != 0 {
        return Err(io::Error::other(super::NEEDS_ROOT));
    }
    fs::set_permissions(".", fs::Permissions::from_mode(0o755))?;
    for (name, mode) in [("secret", 0o600), ("open", 0o644), ("given", 0o600), ("read-only", 0o400)] {
        fs::write(name, "text")?;
        fs::set_permissions(name, fs::Permissions::from_mode(mode))?;
    }
    fs::create_dir("shared")?;
    fs::set_permissions("shared", fs::Permissions::from_mode(0o1777))?;
    fs::write("shared/root's", "")?;
    fs::create_dir("own")?;
    for name in ["given", "read-only", "own"] {
        chown(name, Some(USER), Some(USER))?;
    }
    println!("given to {}", fs::metadata("given")?.uid());
    let parent = std::process::id() as i32;
    let (of_root, given) = (io::pipe()?, io::pipe()?);
    fchown(&given.0, Some(USER), Some(USER))?;
    let child = fork(|| {
        as_user(parent).expect("the user can do the rest");
        show("open a pipe of root", File::open(path_of(&of_root.0)));
        show("open a pipe that root has given away", File::open(path_of(&given.0)));
        files_without_a_name().expect("the user can make them");
        0
    });
    println!("{}", wait(child, 0));
    println!("made by {} with mode {:o}", fs::metadata("own/new")?.uid(), fs::metadata("own/new")?.mode());
    Ok(())
}

fn as_user(parent: i32) -> io::Result<()> {
    let changed = |result: libc::c_int| c::show(c::checked(result.into()));
    // SAFETY: the calls take numbers.
    unsafe {
        println!("groups: {}", changed(libc::setgroups(0, std::ptr::null())));
        println!("group: {}, user: {}", changed(libc::setgid(USER)), changed(libc::setuid(USER)));
        println!("now {} {}", libc::getuid(), libc::getegid());
        println!("back: {} {}", changed(libc::setuid(0)), changed(libc::seteuid(0)));
    }
    let append = |name: &str| OpenOptions::new().append(true).open(name);
    show("read a secret", File::open("secret"));
    show("read an open file", File::open("open"));
    show("write an open file", append("open"));
    show("write a file of one's own", append("given"));
    show("write a read-only file", append("read-only"));
    show("make a file in a folder of root", File::create("new"));
    show("make a file in a folder of one's own", File::create("own/new"));
    show("remove a file of root", fs::remove_file("open"));
    show("remove a file of root from a shared folder", fs::remove_file("shared/root's"));
    show("give a file away", chown("given", Some(0), None));
    show("change the mode of a file of root", fs::set_permissions("open", fs::Permissions::from_mode(0o666)));
    show("look into a folder of root", fs::read_dir("/root"));
    show("signal root", kill(parent, 0));
    Ok(())
}

fn path_of(descriptor: &impl AsRawFd) -> String {
    format!("/dev/fd/{}", descriptor.as_raw_fd())
}

/// Pipes, sockets and files in memory belong to the user who makes them.
fn files_without_a_name() -> io::Result<()> {
    let ((reader, writer), (left, right)) = (io::pipe()?, UnixStream::pair()?);
    show("open a pipe of one's own", File::open(path_of(&reader)));
    let listener = UnixListener::bind("own/socket")?;
    let (client, (server, _)) = (UnixStream::connect("own/socket")?, listener.accept()?);
    // SAFETY: the name ends with a zero, and nothing else owns the new descriptor.
    let memory = unsafe { OwnedFd::from_raw_fd(libc::memfd_create(c"memory".as_ptr(), 0)) };
    for descriptor in [writer.into(), left.into(), right.into(), listener.into(), client.into(), server.into(), memory]
    {
        let file = File::from(descriptor);
        println!("belongs to {}:{}", file.metadata()?.uid(), file.metadata()?.gid());
        show("change its mode", file.set_permissions(fs::Permissions::from_mode(0o600)));
        show("give it away", fchown(&file, Some(0), None));
    }
    Ok(())
}
