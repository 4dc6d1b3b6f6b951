//! Unix domain sockets, which connect the processes of one machine.
//!
//! These sockets are real. But a real call must never block, because only one thread runs at a time. So the handlers
//! make non-blocking calls, and wait in the model between attempts. They also keep programs from reaching the host's
//! own sockets.

pub mod host_values;

use core::ffi::CStr;

use super::{
    directories::last_component, net::control, note_isolation_error, overlays, permissions, users::EFFECTIVE,
    writes::partial_result,
};
use crate::prelude::*;

/// Forwards a call on a Unix socket that cannot block, and wakes the machine's waiting threads, because the call may
/// have made one of their descriptors ready.
pub fn forward_and_wake(task: &mut Task) -> Result<()> {
    task.schedule().changed();
    task.forward().map(drop)
}

/// Emulates a blocking call on a Unix socket by repeating the non-blocking real call `attempt` while it fails with
/// `EAGAIN`. If the socket is non-blocking, or `flags` contains `MSG_DONTWAIT`, there is only one attempt.
///
/// `timeout_option` names the socket option that limits the wait: `SO_RCVTIMEO` or `SO_SNDTIMEO`.
fn retry_while_blocked(
    task: &mut Task,
    fd: Fd,
    flags: u32,
    timeout_option: u32,
    mut attempt: impl FnMut(&mut Task) -> Result,
) -> Result {
    // The timeout is read only if the call has to wait.
    let mut deadline_ns = None;
    loop {
        let result = attempt(task);
        if result != Err(EAGAIN) || flags & MSG_DONTWAIT != 0 || !real::is_blocking(fd) {
            task.schedule().changed();
            return result;
        }
        let until_ns = *deadline_ns.get_or_insert_with(|| socket_deadline(task, fd, timeout_option));
        waits::for_change(task, until_ns, OnSignal::for_deadline(until_ns))?;
    }
}

/// Returns the simulated time at which a wait that starts now exceeds a Unix socket's `SO_RCVTIMEO` or `SO_SNDTIMEO`,
/// or [`NEVER`] if that option is not set.
fn socket_deadline(task: &Task, fd: Fd, timeout_option: u32) -> u64 {
    match real::getsockopt(fd, timeout_option).map(|timeout: Timeval| timeout.timespec().ns()) {
        Ok(timeout_ns @ 1..) => task.now_ns().saturating_add(timeout_ns),
        _ => NEVER,
    }
}

/// Forwards `accept` or `connect` on a Unix socket, and does any waiting in the model. These calls have no flag like
/// `MSG_DONTWAIT`, so a blocking socket is switched to `O_NONBLOCK` for the duration of each attempt.
pub fn forward_without_blocking(task: &mut Task, fd: Fd, timeout_option: u32) -> Result {
    let status = real::status_flags(fd).unwrap_or(O_NONBLOCK);
    if status & O_NONBLOCK != 0 {
        task.schedule().changed();
        return task.forward();
    }
    retry_while_blocked(task, fd, 0, timeout_option, |task| {
        real::set_status_flags(fd, status | O_NONBLOCK);
        let result = task.forward();
        real::set_status_flags(fd, status);
        result
    })
}

/// Stats the file that the program's `sockaddr_un` names. Returns `None` for an abstract or empty address, for another
/// address family, and for a missing file.
fn stat_socket_path(sockaddr: Bytes) -> Option<Stat> {
    real::stat(AT_FDCWD, CStr::from_bytes_until_nul(&socket_path(sockaddr)?).ok()?, 0).ok()
}

/// Stats the directory that contains the file that the program's `sockaddr_un` names.
fn stat_socket_directory(sockaddr: Bytes) -> Option<Stat> {
    let mut path = socket_path(sockaddr)?;
    let name_start = last_component(real::until_nul(&path)).start;
    path[name_start..name_start + 2].copy_from_slice(b".\0");
    real::stat(AT_FDCWD, CStr::from_bytes_until_nul(&path).ok()?, 0).ok()
}

/// Returns the NUL-padded path in the program's `sockaddr_un`, if it has one.
fn socket_path(sockaddr: Bytes) -> Option<[u8; SockaddrUn::BYTES]> {
    let mut address = SockaddrUn::ZERO;
    sockaddr.at.read(&mut address.bytes_mut()[..sockaddr.length.min(SockaddrUn::BYTES)]).ok()?;
    if address.sun_family != AF_UNIX || address.sun_path[0] == 0 {
        return None;
    }
    // The path may fill its whole field without a NUL, so copy it to a larger buffer.
    let mut path = [0; SockaddrUn::BYTES];
    path[..address.sun_path.len()].copy_from_slice(&address.sun_path);
    Some(path)
}

/// Fails with `ECONNREFUSED` if `sockaddr` names a Unix socket that belongs to the host. The real kernel would connect
/// to it even through a read-only mount.
fn refuse_host_socket(task: &mut Task, sockaddr: Bytes) -> Result<()> {
    let Some(stat) = stat_socket_path(sockaddr) else { return Ok(()) };
    let is_on_machine = [task.kernel.settings.disk, task.kernel.settings.system].contains(&stat.st_dev);
    // A socket in an overlay has a simulated mtime if this run created it.
    if is_on_machine || overlays::modified_ns(task, &stat).is_some() {
        return Ok(());
    }
    note_isolation_error(task, ECONNREFUSED);
    Err(ECONNREFUSED)
}

/// Forwards `bind` on a Unix socket. If that creates a socket file, the file gets a simulated owner and mtime.
pub fn bind(task: &mut Task, fd: Fd, sockaddr: Bytes) -> Result<()> {
    if sockaddr.length == u16::BYTES && sockaddr.at.cast().load() == Ok(AF_UNIX) {
        return host_values::autobind(task, fd);
    }
    task.forward()?;
    if let Some(stat) = stat_socket_path(sockaddr) {
        permissions::take_ownership(task, &stat);
        overlays::touch(task, || Ok(stat));
        if let Some(directory) = stat_socket_directory(sockaddr) {
            overlays::touch(task, || Ok(directory));
            if record::is_on_disk(task, &stat) {
                record::touch(task, stat.st_ino, Changed::Contents);
                record::touch(task, directory.st_ino, Changed::Contents);
            }
        }
    }
    Ok(())
}

/// Implements `connect` on a Unix socket. Connections to the host's sockets are refused.
pub fn connect(task: &mut Task, fd: Fd, sockaddr: Bytes) -> Result<()> {
    refuse_host_socket(task, sockaddr)?;
    if host_values::passes_credentials(task, fd) {
        host_values::autobind(task, fd)?;
    }
    forward_without_blocking(task, fd, SO_SNDTIMEO).map(drop)
}

/// Forwards `setsockopt` on a Unix socket.
pub fn setsockopt(task: &mut Task, fd: Fd, level: u32, option: u32) -> Result<()> {
    host_values::check_option(fd, (level, option))?;
    if (level, option) == (SOL_SOCKET, SO_PASSCRED) {
        task.outside.passes_credentials = true;
    }
    forward_and_wake(task)
}

/// Forwards `getsockopt` on a Unix socket. For `SO_PEERCRED`, it substitutes the peer's simulated user and group, which
/// the real kernel does not know.
pub fn getsockopt(task: &mut Task, fd: Fd, level: u32, option: u32, out: OutBuffer) -> Result<()> {
    host_values::check_option(fd, (level, option))?;
    forward_and_wake(task)?;
    host_values::rewrite_option(task, fd, (level, option), out)?;
    if level == SOL_SOCKET && option == SO_PEERCRED && out.length.load()? as usize == Ucred::BYTES {
        let Ucred { pid, .. } = out.at.cast().load()?;
        if let Some(process) = task.schedule().process_of(pid) {
            let peer = task.users.identities[process as usize];
            out.at.cast().store(Ucred { pid, uid: peer.users[EFFECTIVE], gid: peer.groups[EFFECTIVE] })?;
        }
    }
    Ok(())
}

/// Implements `recvfrom` on a Unix socket. On a stream socket, it emulates `MSG_WAITALL` by receiving repeatedly.
pub fn recvfrom(task: &mut Task, fd: Fd, buffer: Bytes, flags: u32, sender: OutBuffer) -> Result {
    let real_flags = flags & !MSG_WAITALL | MSG_DONTWAIT;
    let mut total = 0;
    loop {
        let (_, unfilled) = buffer.split(total);
        let attempt =
            |_: &mut Task| real::recvfrom(fd, unfilled.at, unfilled.length, real_flags, sender.at, sender.length);
        match retry_while_blocked(task, fd, flags, SO_RCVTIMEO, attempt) {
            Ok(count @ 1..) => total += count,
            eof_or_error => return partial_result(total, eof_or_error),
        }
        let wants_more = flags & (MSG_WAITALL | MSG_PEEK) == MSG_WAITALL && total < buffer.length;
        let is_stream = || real::getsockopt(fd, SO_TYPE) == Ok(SOCK_STREAM);
        if !wants_more || !is_stream() || wait_for_rest(task, fd, flags).is_err() {
            return Ok(total);
        }
    }
}

/// Waits for more data in a read that already has some. Any signal handler ends the wait.
fn wait_for_rest(task: &mut Task, fd: Fd, flags: u32) -> Result<()> {
    if flags & MSG_DONTWAIT != 0 || !real::is_blocking(fd) {
        return Ok(());
    }
    let until_ns = socket_deadline(task, fd, SO_RCVTIMEO);
    while real::poll(fd, POLLIN, 0) == Ok(0) {
        waits::for_change(task, until_ns, OnSignal::Interrupt)?;
    }
    Ok(())
}

/// Implements `recvmsg` on a Unix socket. On a stream socket, it emulates `MSG_WAITALL` by receiving repeatedly.
pub fn recvmsg(task: &mut Task, fd: Fd, message: Ptr<Msghdr>, flags: u32) -> Result {
    let real_flags = flags & !MSG_WAITALL | MSG_DONTWAIT;
    let request = message.load();
    let mut total = retry_while_blocked(task, fd, flags, SO_RCVTIMEO, |_| real::recvmsg_at(fd, message, real_flags))?;

    let waits_for_all = flags & (MSG_WAITALL | MSG_PEEK | MSG_OOB) == MSG_WAITALL;
    if waits_for_all && total > 0 && real::getsockopt(fd, SO_TYPE) == Ok(SOCK_STREAM) {
        let request = request?;
        let buffers = Buffers::new(request.msg_iov, request.msg_iovlen)?;
        while total < buffers.length()
            && !carried_descriptors(message.load()?)
            && wait_for_rest(task, fd, flags).is_ok()
        {
            let unfilled = buffers.part_from(total);
            // SAFETY: the call only reads this one `iovec`, which outlives it.
            let mut next = Msghdr { msg_iov: unsafe { lend(&unfilled) }, msg_iovlen: 1, ..request };
            let attempt = |_: &mut Task| real::recvmsg(fd, &mut next, real_flags);
            let Ok(count @ 1..) = retry_while_blocked(task, fd, flags, SO_RCVTIMEO, attempt) else { break };
            total += count;
            message.store(Msghdr { msg_iov: request.msg_iov, msg_iovlen: request.msg_iovlen, ..next })?;
        }
    }
    host_values::rewrite_control_messages(task, message.load()?.msg_control)?;
    Ok(total)
}

/// Returns whether a received message came with descriptors, or may have. Linux ends even a `MSG_WAITALL` read there.
fn carried_descriptors(message: Msghdr) -> bool {
    let mut has_rights = false;
    let _ = control::for_each_message(message.msg_control, |name, _| {
        has_rights |= name == (SOL_SOCKET, SCM_RIGHTS);
        Ok(())
    });
    has_rights || message.msg_flags & MSG_CTRUNC != 0
}

/// Implements `read` and `readv` on a Unix socket.
pub fn read(task: &mut Task, fd: Fd, buffers: Buffers) -> Result {
    retry_while_blocked(task, fd, 0, SO_RCVTIMEO, |_| real::receive_into(fd, buffers, MSG_DONTWAIT))
}

/// Sends `buffers` on a Unix socket, with the destination address and the control messages from `header`. Returns the
/// number of bytes sent.
///
/// A stream socket may accept only part of the data at first. A blocking call then sends the rest without the header.
pub fn send(task: &mut Task, fd: Fd, buffers: Buffers, flags: u32, header: Msghdr) -> Result {
    refuse_host_socket(task, Bytes { at: header.msg_name, length: header.msg_namelen as usize })?;
    if host_values::passes_credentials(task, fd) && real::getsockopt(fd, SO_TYPE) != Ok(SOCK_STREAM) {
        host_values::autobind(task, fd)?;
    }
    if header.msg_control.length > 0 {
        // The message may pass an epoll instance to a process on any machine. The scheduler can then no longer tell
        // which descriptors a thread polls.
        task.schedule().pollers.note_shared_descriptors(u64::MAX);
    }

    let (msg_iov, msg_iovlen) = match &buffers {
        // SAFETY: the call only reads this one `iovec`, which outlives it.
        Buffers::One(bytes) => (unsafe { lend(bytes) }, 1),
        Buffers::Many { array, count, .. } => (*array, *count),
    };
    let header = Msghdr { msg_iov, msg_iovlen, ..header };
    let real_flags = flags | MSG_DONTWAIT | MSG_NOSIGNAL;
    let result = retry_while_blocked(task, fd, flags, SO_SNDTIMEO, |_| real::sendmsg(fd, &header, real_flags));
    if result == Err(EPIPE) && flags & MSG_NOSIGNAL == 0 {
        delivery::raise_sigpipe(task);
    }
    let mut total = result?;
    if total == buffers.length() || flags & MSG_DONTWAIT != 0 || !real::is_blocking(fd) {
        return Ok(total);
    }

    // `part_start` is the offset of the current part within all of the data.
    let mut part_start = 0;
    for part in buffers.parts() {
        while total < part_start + part.length {
            let (_, unsent) = part.split(total - part_start);
            match retry_while_blocked(task, fd, flags, SO_SNDTIMEO, |_| real::send(fd, &[unsent], real_flags)) {
                Ok(count @ 1..) => total += count,
                _ => return Ok(total),
            }
        }
        part_start += part.length;
    }
    Ok(total)
}
