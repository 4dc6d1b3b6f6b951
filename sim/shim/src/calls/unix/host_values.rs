//! Replaces the values of Unix sockets that the real kernel chooses: automatic names, cookies, timestamps, users and
//! buffer sizes.

use crate::{
    calls::{
        net::{control, options::OptionName},
        users::REAL,
    },
    kernel::net::REAL_BUFFER_BYTES,
    prelude::*,
};

/// The number of automatic names, which consist of five hexadecimal digits.
const AUTOMATIC_NAMES: u64 = 1 << 20;

/// The length of a `sockaddr_un` with an automatic name: the family, a NUL and the digits.
const AUTOMATIC_ADDRESS_BYTES: usize = 8;

/// Gives a new socket Linux's usual buffer sizes, whatever the host's defaults are.
pub fn set_default_buffers(fd: Fd) {
    for option in [SO_SNDBUF, SO_RCVBUF] {
        // Linux doubles the value.
        let _ = real::setsockopt(fd, option, REAL_BUFFER_BYTES as i32 / 2);
    }
}

/// Returns a number that identifies a socket, and that is the same in every run.
fn cookie(task: &mut Task, fd: Fd) -> Result<u64> {
    Ok(task.nameless.inode(real::fstat(fd)?.st_ino, S_IFSOCK))
}

/// Binds a socket to an automatic name, unless it has a name. The real kernel would choose a random one.
pub fn autobind(task: &mut Task, fd: Fd) -> Result<()> {
    let first = cookie(task, fd)?;
    for number in first..first + AUTOMATIC_NAMES {
        let mut address = SockaddrUn { sun_family: AF_UNIX, ..Plain::ZERO };
        real::format(&mut address.sun_path[1..], format_args!("{:05x}", number % AUTOMATIC_NAMES));
        // SAFETY: the call only reads the address.
        match unsafe { sys!(__NR_bind, fd, lend(&address), AUTOMATIC_ADDRESS_BYTES) } {
            Err(EADDRINUSE) => {}
            // `EINVAL` means that the socket has a name.
            Ok(_) | Err(EINVAL) => return Ok(()),
            Err(error) => return Err(error),
        }
    }
    Err(ENOSPC)
}

/// Returns whether a socket has `SO_PASSCRED`. It then gets an automatic name when it connects or sends a datagram.
pub fn passes_credentials(task: &Task, fd: Fd) -> bool {
    task.outside.passes_credentials && real::getsockopt(fd, SO_PASSCRED) == Ok(1_i32)
}

/// Fails with `ENOPROTOOPT` for an option that describes the host, or that is newer than Linux 6.1.
pub fn check_option(fd: Fd, (level, option): OptionName) -> Result<()> {
    let describes_host =
        matches!(option, SO_PEERSEC | SO_PASSSEC | SO_PEERGROUPS | SO_MEMINFO | SO_TIMESTAMPING | SO_TIMESTAMPING_NEW);
    if level == SOL_SOCKET && (describes_host || option > SO_RCVMARK) {
        // A descriptor that is no socket has its own error.
        real::getsockopt::<u32>(fd, SO_TYPE)?;
        return Err(ENOPROTOOPT);
    }
    Ok(())
}

/// Replaces the value that a real `getsockopt` wrote to `out`, if it is a cookie.
pub fn rewrite_option(task: &mut Task, fd: Fd, name: OptionName, out: OutBuffer) -> Result<()> {
    match name {
        (SOL_SOCKET, SO_COOKIE) => out.at.cast().store(cookie(task, fd)?),
        (SOL_SOCKET, SO_NETNS_COOKIE) => out.at.cast().store(u64::from(task.schedule().host()) + 1),
        _ => Ok(()),
    }
}

/// Replaces the real times and users in the control messages that `recvmsg` wrote. A timestamp becomes the time of the
/// read.
pub fn rewrite_control_messages(task: &mut Task, messages: Bytes) -> Result<()> {
    let now_ns = task.clock().wall_ns(task.now_ns());
    control::for_each_message(messages, |name, data| {
        let overwrite = |bytes: &[u8]| data.at.write(&bytes[..bytes.len().min(data.length)]);
        match name {
            (SOL_SOCKET, SO_TIMESTAMP | SO_TIMESTAMP_NEW) => overwrite(Timeval::from_ns(now_ns).bytes()),
            (SOL_SOCKET, SO_TIMESTAMPNS | SO_TIMESTAMPNS_NEW) => overwrite(Timespec::from_ns(now_ns).bytes()),
            (SOL_SOCKET, SCM_CREDENTIALS) => {
                let Ucred { pid, .. } = data.at.cast().load_prefix(data.length)?;
                let Some(process) = task.schedule().process_of(pid).filter(|_| pid != 0) else { return Ok(()) };
                let sender = task.users.identities[process as usize];
                overwrite(Ucred { pid, uid: sender.users[REAL], gid: sender.groups[REAL] }.bytes())
            }
            _ => Ok(()),
        }
    })
}
