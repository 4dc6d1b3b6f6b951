//! Connections begin and end.

use super::{Inet, QUIETLY, catch_up, closed, closes, datagrams, forget, names, renewal::renew};
use crate::{
    kernel::net::{
        FILL_BYTES, Kind, Protocol, State,
        address::{ANY, ANY_V4, Address, LOOPBACK, LOOPBACK_V4, host_of, is_multicast, is_near, is_v4, own_ip},
    },
    prelude::*,
};

/// Fills the buffer of a socket, so that the real kernel does not call it writable. Returns the bytes.
pub fn fill(fd: Fd) -> usize {
    // SAFETY: the call only reads the bytes.
    real::send(fd, &[unsafe { lend_bytes(const { &[0; FILL_BYTES] }) }], QUIETLY).unwrap_or(0)
}

pub fn connect(task: &mut Task, socket: Inet, address: Bytes) -> Result<()> {
    let own = socket.get(task);
    let is_stream = own.protocol == Protocol::Stream;
    if address.length >= u16::BYTES && address.at.cast().load() == Ok(AF_UNSPEC) {
        // The program wants no peer any more.
        if !is_stream {
            (own.state, own.peer) = (State::Fresh, Address::default());
        }
        return if own.state == State::Fresh { Ok(()) } else { Err(EINVAL) };
    }
    let peer = reachable(names::read(task, socket, address)?);
    let host = task.schedule().host();
    task.outside.test.note_port(host, peer.port, false);
    let own = socket.get(task);
    match own.state {
        _ if !is_stream => {}
        State::Connecting if !real::blocks(socket.fd) => return Err(EALREADY),
        State::Connecting => return finish(task, socket),
        State::Connected | State::Refused if !own.knows_result => return finish(task, socket),
        State::Connected | State::Broken | State::Listening => return Err(EISCONN),
        State::Refused => renew(task, socket)?,
        State::Fresh | State::Free => {}
    }
    if socket.get(task).only_v6 && is_v4(peer.ip) {
        return Err(ENETUNREACH);
    }
    if is_stream || !is_multicast(peer.ip) {
        find_route(task, peer.ip)?;
    }
    names::ensure_port(task, socket)?;
    let own = socket.get(task);
    if matches!(own.local.ip, ANY | ANY_V4) {
        own.local.ip = own_ip(own.host, peer.ip);
    }
    own.peer = peer;
    if !is_stream {
        own.state = State::Connected;
        return Ok(());
    }
    fill(socket.fd);
    (own.state, own.knows_result) = (State::Connecting, false);
    socket.note(task, Kind::Connects, 0);
    if real::blocks(socket.fd) { finish(task, socket) } else { Err(EINPROGRESS) }
}

/// All addresses of a host stand for its loopback address if something goes there.
pub fn reachable(address: Address) -> Address {
    match address.ip {
        ANY => Address { ip: LOOPBACK, ..address },
        ANY_V4 => Address { ip: LOOPBACK_V4, ..address },
        _ => address,
    }
}

/// Whether there is a way to an address, although there may be no host.
pub fn find_route(task: &mut Task, ip: u128) -> Result<()> {
    if host_of(ip, task.schedule().host()).is_some() || is_near(ip) { Ok(()) } else { Err(ENETUNREACH) }
}

/// Waits for the end of an attempt, and tells the program about it once.
fn finish(task: &mut Task, socket: Inet) -> Result<()> {
    while socket.get(task).state == State::Connecting {
        socket.wait(task, POLLOUT).map_err(|error| if error == EAGAIN { EINPROGRESS } else { error })?;
    }
    socket.get(task).knows_result = true;
    if socket.get(task).state == State::Connected { Ok(()) } else { socket.take_error(task).and(Err(ECONNABORTED)) }
}

pub fn listen(task: &mut Task, socket: Inet, backlog: u32) -> Result<()> {
    let state = match (socket.get(task).protocol, socket.get(task).state) {
        (Protocol::Stream, state @ (State::Fresh | State::Listening)) => state,
        (Protocol::Stream, _) => return Err(EINVAL),
        _ => return Err(EOPNOTSUPP),
    };
    names::ensure_port(task, socket)?;
    let (host, port) = (task.schedule().host(), socket.get(task).local.port);
    task.outside.test.note_port(host, port, true);
    if state == State::Fresh {
        catch_up(task);
        if !task.net.may_listen(socket.slot) {
            return Err(EADDRINUSE);
        }
        // A socket that listens is never writable.
        fill(socket.fd);
    }
    (socket.get(task).state, socket.get(task).backlog) = (State::Listening, backlog.min(SOMAXCONN));
    Ok(())
}

/// The harness has sent the descriptor of the connection, with its slot.
pub fn accept(task: &mut Task, socket: Inet, peer: Room, flags: u32) -> Result {
    if socket.get(task).protocol != Protocol::Stream {
        return Err(EOPNOTSUPP);
    }
    // Without a free descriptor, the connection has to stay in the queue.
    real::close(real::descriptor(real::dup(socket.fd)?));
    let mut slot = 0;
    let mut rights = Rights::ZERO;
    let real = MSG_DONTWAIT | if flags & O_CLOEXEC != 0 { MSG_CMSG_CLOEXEC } else { 0 };
    loop {
        if socket.get(task).state != State::Listening {
            return Err(EINVAL);
        }
        // SAFETY: the call gets both lengths.
        let (data, control) =
            unsafe { (lend_bytes(&raw mut *slot.bytes_mut()), lend_bytes(&raw mut *rights.bytes_mut())) };
        match real::receive(socket.fd, &[data], control, real) {
            Err(EAGAIN) => socket.wait_again(task, POLLIN, 0)?,
            Ok((0, _)) => return Err(EINVAL),
            other => break other.map(drop)?,
        }
    }
    let accepted = Inet { fd: Fd(rights.fd), slot };
    forget(task, accepted.fd);
    if flags & O_NONBLOCK != 0 {
        real::set_status(accepted.fd, O_NONBLOCK);
    }
    socket.get(task).queued -= 1;
    let new = accepted.get(task);
    new.is_accepted = true;
    let address = new.peer;
    names::write(task, accepted, Some(address), peer).map(|()| accepted.fd.index())
}

pub fn shut_down(task: &mut Task, socket: Inet, how: u32) -> Result<()> {
    if how <= SHUT_RDWR && socket.get(task).protocol == Protocol::Datagram && task.has(Fix::UdpShutdown) {
        return datagrams::shut_down(task, socket, how);
    }
    let own = socket.get(task);
    match own.state {
        _ if how > SHUT_RDWR => return Err(EINVAL),
        State::Connected if own.protocol != Protocol::Stream => return Ok(()),
        State::Connected => own.sends_no_more |= how != SHUT_RD,
        State::Listening if how == SHUT_WR => return Ok(()),
        // Nothing can connect any more, and threads that wait for connections go on.
        State::Listening => {
            own.state = State::Broken;
            task.net.release_port(socket.slot);
        }
        _ => return Err(ENOTCONN),
    }
    closed(task);
    closes(task, socket.fd);
    let inode = socket.get(task).inode;
    task.schedule().socket_changed(inode);
    task.schedule().changed();
    task.forward().map(drop)
}
