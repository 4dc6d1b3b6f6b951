//! Unix sockets: those between processes of one host. They are real sockets, but a real call must
//! never wait, because no other thread has the turn then.

use super::{note_isolation, overlays, rights, users::EFFECTIVE, writes::partial};
use crate::prelude::*;

/// Makes a real call that does not wait, but may end the wait of another thread.
pub fn forward(task: &mut Task) -> Result<()> {
    task.schedule().changed();
    task.forward().map(drop)
}

/// Repeats a real call that does not wait, unless the program does not want to wait either. `option` is the one that
/// limits the time: `SO_RCVTIMEO` or `SO_SNDTIMEO`.
fn retry(task: &mut Task, fd: Fd, flags: u32, option: u32, mut attempt: impl FnMut(&mut Task) -> Result) -> Result {
    let mut until_ns = None;
    loop {
        let result = attempt(task);
        if result != Err(EAGAIN) || flags & MSG_DONTWAIT != 0 || !real::blocks(fd) {
            task.schedule().changed();
            return result;
        }
        let until_ns = *until_ns.get_or_insert_with(|| {
            match real::getsockopt(fd, option).map(|time: Timeval| time.timespec().ns()) {
                Ok(ns @ 1..) => task.now_ns().saturating_add(ns),
                _ => NEVER,
            }
        });
        waits::change(task, until_ns, Signals::with_limit(until_ns))?;
    }
}

/// Repeats the real call, which has no flag against waiting.
pub fn without_blocking(task: &mut Task, fd: Fd, option: u32) -> Result {
    let status = real::status(fd).unwrap_or(O_NONBLOCK);
    if status & O_NONBLOCK != 0 {
        task.schedule().changed();
        return task.forward();
    }
    retry(task, fd, 0, option, |task| {
        real::set_status(fd, status | O_NONBLOCK);
        let result = task.forward();
        real::set_status(fd, status);
        result
    })
}

/// The file that an address names. Other addresses are names of the network namespace, or none.
fn file_of(address: Bytes) -> Option<Stat> {
    let mut name = SockaddrUn::ZERO;
    address.at.read(&mut name.bytes_mut()[..address.length.min(SockaddrUn::BYTES)]).ok()?;
    if name.sun_family != AF_UNIX || name.sun_path[0] == 0 {
        return None;
    }
    // The path may fill its field, without a zero byte.
    let mut path = [0; SockaddrUn::BYTES];
    path[..name.sun_path.len()].copy_from_slice(&name.sun_path);
    real::stat(AT_FDCWD, core::ffi::CStr::from_bytes_until_nul(&path).ok()?, 0).ok()
}

/// Refuses an address that leads out of the machine. The real kernel would connect to a socket of the real machine,
/// even if its file system is read-only.
fn stay_inside(task: &mut Task, address: Bytes) -> Result<()> {
    let own = [task.kernel.settings.disk, task.kernel.settings.system];
    let outside = file_of(address).filter(|stat| !own.contains(&stat.st_dev));
    // A socket that the run has made in an overlay is its own.
    if outside.is_none_or(|stat| overlays::modified_ns(task, &stat).is_some()) {
        return Ok(());
    }
    note_isolation(task, ECONNREFUSED);
    Err(ECONNREFUSED)
}

pub fn bind(task: &mut Task, address: Bytes) -> Result<()> {
    task.forward()?;
    if let Some(stat) = file_of(address) {
        rights::own_new(task, &stat);
        overlays::touch(task, || Ok(stat));
    }
    Ok(())
}

pub fn connect(task: &mut Task, fd: Fd, address: Bytes) -> Result<()> {
    stay_inside(task, address)?;
    without_blocking(task, fd, SO_SNDTIMEO).map(drop)
}

/// The real kernel does not know the user at the other end.
pub fn option(task: &mut Task, option: (u32, u32), out: Room) -> Result<()> {
    forward(task)?;
    if option == (SOL_SOCKET, SO_PEERCRED)
        && out.length.load()? as usize == Ucred::BYTES
        && let Ucred { pid, .. } = out.at.cast().load()?
        && let Some(process) = task.schedule().process_of(pid)
    {
        let peer = task.users.identities[process as usize];
        out.at.cast().store(Ucred { pid, uid: peer.users[EFFECTIVE], gid: peer.groups[EFFECTIVE] })?;
    }
    Ok(())
}

pub fn receive_from(task: &mut Task, fd: Fd, bytes: Bytes, flags: u32, sender: Room) -> Result {
    let (real, mut total) = (flags & !MSG_WAITALL | MSG_DONTWAIT, 0);
    loop {
        let rest = bytes.split(total).1;
        let attempt = |_: &mut Task| real::recvfrom(fd, rest.at, rest.length, real, sender.at, sender.length);
        match retry(task, fd, flags, SO_RCVTIMEO, attempt) {
            Ok(count @ 1..) => total += count,
            end => return partial(total, end),
        }
        let wants_more = flags & (MSG_WAITALL | MSG_PEEK) == MSG_WAITALL && total < bytes.length;
        if !wants_more || real::getsockopt(fd, SO_TYPE) != Ok(SOCK_STREAM) {
            return Ok(total);
        }
    }
}

pub fn receive_message(task: &mut Task, fd: Fd, message: Ptr<Msghdr>, flags: u32) -> Result {
    retry(task, fd, flags, SO_RCVTIMEO, |_| real::recvmsg_at(fd, message, flags & !MSG_WAITALL | MSG_DONTWAIT))
}

pub fn read(task: &mut Task, fd: Fd, buffers: Buffers) -> Result {
    retry(task, fd, 0, SO_RCVTIMEO, |_| real::receive_into(fd, buffers, MSG_DONTWAIT))
}

/// Sends `buffers` with the address and the descriptors of `message`. A stream takes a part of the bytes, and the rest
/// follows.
pub fn send(task: &mut Task, fd: Fd, buffers: Buffers, flags: u32, message: Msghdr) -> Result {
    stay_inside(task, Bytes { at: message.msg_name, length: message.msg_namelen as usize })?;
    if message.msg_control.length > 0 {
        // The receiver may get an epoll instance, and may be on any host.
        task.schedule().pollers.share_descriptors(u64::MAX);
    }
    let (msg_iov, msg_iovlen) = match &buffers {
        // SAFETY: the call only reads the one range.
        Buffers::One(bytes) => (unsafe { lend(bytes) }, 1),
        Buffers::Many { array, count, .. } => (*array, *count),
    };
    let (message, real) = (Msghdr { msg_iov, msg_iovlen, ..message }, flags | MSG_DONTWAIT | MSG_NOSIGNAL);
    let first = retry(task, fd, flags, SO_SNDTIMEO, |_| real::sendmsg(fd, &message, real));
    if first == Err(EPIPE) && flags & MSG_NOSIGNAL == 0 {
        delivery::break_pipe(task);
    }
    let (mut total, mut before) = (first?, 0);
    if total == buffers.length() || flags & MSG_DONTWAIT != 0 || !real::blocks(fd) {
        return first;
    }
    for part in buffers.parts() {
        while total < before + part.length {
            let rest = part.split(total - before).1;
            match retry(task, fd, flags, SO_SNDTIMEO, |_| real::send(fd, &[rest], real)) {
                Ok(count @ 1..) => total += count,
                _ => return Ok(total),
            }
        }
        before += part.length;
    }
    Ok(total)
}
