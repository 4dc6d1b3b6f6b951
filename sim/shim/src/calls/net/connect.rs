//! `connect`, `listen`, `accept` and `shutdown` for network sockets.
//!
//! These handlers update the socket's state in the model. The harness then carries out the connection attempt, and
//! changes the state again when the simulated peer responds.

use super::{
    NetSocket, REAL_SEND_FLAGS, addresses, datagrams, deliver_close_locally, invalidate_cache, let_harness_catch_up,
    reconnect, schedule_close_check,
};
use crate::{
    kernel::net::{
        FILL_BYTES, Kind, Protocol, State,
        address::{ANY, ANY_V4, Address, LOOPBACK, LOOPBACK_V4, host_of, is_multicast, is_near, is_v4, own_ip},
    },
    prelude::*,
};

/// Writes padding to a real socket, so that the real kernel stops reporting it as writable. Returns the number of bytes
/// written. The harness discards them when the simulated socket becomes writable.
pub fn make_unwritable(fd: Fd) -> usize {
    // SAFETY: the call only reads the bytes, which are static.
    let padding = unsafe { lend_bytes(const { &[0; FILL_BYTES] }) };
    real::send(fd, &[padding], REAL_SEND_FLAGS).unwrap_or(0)
}

/// Implements `connect` on a network socket. For TCP, it starts a connection attempt, and waits for the result if the
/// socket is blocking. For UDP, it only sets the default peer.
pub fn connect(task: &mut Task, socket: NetSocket, address: Bytes) -> Result<()> {
    let model = socket.model(task);
    let is_stream = model.protocol == Protocol::Stream;
    if address.length >= u16::BYTES && address.at.cast().load() == Ok(AF_UNSPEC) {
        // `AF_UNSPEC` removes the peer of a datagram socket.
        if !is_stream {
            model.state = State::Fresh;
            model.peer = Address::default();
        }
        return if model.state == State::Fresh { Ok(()) } else { Err(EINVAL) };
    }

    let peer = wildcard_to_loopback(addresses::read_sockaddr(task, socket, address)?);
    let host = task.schedule().host();
    let listens = false;
    task.outside.test.note_port(host, peer.port, listens);
    if is_stream {
        let model = socket.model(task);
        match model.state {
            State::Connecting if !real::is_blocking(socket.fd) => return Err(EALREADY),
            State::Connecting => return await_connect_result(task, socket),
            // A repeated `connect` reports the outcome of the earlier, non-blocking one.
            State::Connected | State::Refused if !model.knows_result => return await_connect_result(task, socket),
            State::Connected | State::Broken | State::Listening => return Err(EISCONN),
            State::Refused => reconnect::replace_real_socket(task, socket)?,
            State::Fresh | State::Free => {}
        }
    }

    if socket.model(task).only_v6 && is_v4(peer.ip) {
        return Err(ENETUNREACH);
    }
    if is_stream || !is_multicast(peer.ip) {
        check_route(task, socket, peer.ip)?;
    }

    addresses::ensure_port(task, socket)?;
    let model = socket.model(task);
    if matches!(model.local.ip, ANY | ANY_V4) {
        model.local.ip = own_ip(model.host, peer.ip);
    }
    model.peer = peer;
    if !is_stream {
        model.state = State::Connected;
        return Ok(());
    }

    // Programs detect the end of a connection attempt by the socket becoming writable.
    make_unwritable(socket.fd);
    model.state = State::Connecting;
    model.knows_result = false;
    socket.notify_harness(task, Kind::Connects, 0);
    if real::is_blocking(socket.fd) { await_connect_result(task, socket) } else { Err(EINPROGRESS) }
}

/// Replaces `0.0.0.0` or `::` with the loopback address, which is what they mean as a destination.
pub fn wildcard_to_loopback(address: Address) -> Address {
    match address.ip {
        ANY => Address { ip: LOOPBACK, ..address },
        ANY_V4 => Address { ip: LOOPBACK_V4, ..address },
        _ => address,
    }
}

/// Fails with `ENETUNREACH` unless `ip` is on this machine or in the cluster's subnet. An address in the subnet passes
/// even if no machine has it. A socket that is bound to an interface reaches only the addresses behind it.
pub fn check_route(task: &mut Task, socket: NetSocket, ip: u128) -> Result<()> {
    if !socket.model(task).interface.carries(ip) {
        return Err(ENETUNREACH);
    }
    if host_of(ip, task.schedule().host()).is_some() || is_near(ip) { Ok(()) } else { Err(ENETUNREACH) }
}

/// Waits until a TCP connection attempt has succeeded or failed, and returns its result. It marks the result as seen,
/// so that a later `connect` does not report it again. If the send timeout expires first, it fails with `EINPROGRESS`.
fn await_connect_result(task: &mut Task, socket: NetSocket) -> Result<()> {
    while socket.model(task).state == State::Connecting {
        socket.wait_until_ready(task, POLLOUT).map_err(|error| if error == EAGAIN { EINPROGRESS } else { error })?;
    }
    socket.model(task).knows_result = true;
    if socket.model(task).state == State::Connected {
        return Ok(());
    }
    socket.take_error(task)?;
    // The program has already fetched the actual error.
    Err(ECONNABORTED)
}

/// Implements `listen` on a network socket. A socket that is already listening only changes its backlog.
pub fn listen(task: &mut Task, socket: NetSocket, backlog: u32) -> Result<()> {
    if socket.model(task).protocol != Protocol::Stream {
        return Err(EOPNOTSUPP);
    }
    let state = socket.model(task).state;
    if !matches!(state, State::Fresh | State::Listening) {
        return Err(EINVAL);
    }

    addresses::ensure_port(task, socket)?;
    let host = task.schedule().host();
    let port = socket.model(task).local.port;
    let listens = true;
    task.outside.test.note_port(host, port, listens);
    if state == State::Fresh {
        let_harness_catch_up(task);
        if !task.net.may_listen(socket.slot) {
            return Err(EADDRINUSE);
        }
        // A listening socket is never writable.
        make_unwritable(socket.fd);
    }

    let model = socket.model(task);
    model.state = State::Listening;
    model.backlog = backlog.min(SOMAXCONN);
    Ok(())
}

/// Implements `accept4` on a network socket, and returns the new connection's descriptor.
///
/// For each new connection, the harness sends a message to the listener's real socket. It carries the connection's
/// descriptor as `SCM_RIGHTS`, and its slot in the model as data.
pub fn accept(task: &mut Task, listener: NetSocket, peer_out: OutBuffer, flags: u32) -> Result {
    if listener.model(task).protocol != Protocol::Stream {
        return Err(EOPNOTSUPP);
    }
    // Fail now if no descriptor is free, so that the connection stays in the queue.
    real::close(real::to_fd(real::dup(listener.fd)?));

    let mut slot = 0;
    let mut rights = ScmRights::ZERO;
    let real_flags = MSG_DONTWAIT | if flags & O_CLOEXEC != 0 { MSG_CMSG_CLOEXEC } else { 0 };
    loop {
        if listener.model(task).state != State::Listening {
            return Err(EINVAL);
        }
        // SAFETY: the call gets the lengths of both variables, and any bytes are valid for them.
        let (data, control) =
            unsafe { (lend_bytes(&raw mut *slot.bytes_mut()), lend_bytes(&raw mut *rights.bytes_mut())) };
        match real::receive(listener.fd, &[data], control, real_flags) {
            Ok((0, _)) => return Err(EINVAL),
            Ok(_) => break,
            Err(EAGAIN) => listener.wait_if_blocking(task, POLLIN, 0)?,
            Err(error) => return Err(error),
        }
    }

    let accepted = NetSocket { fd: Fd(rights.fd), slot };
    invalidate_cache(task, accepted.fd);
    if flags & O_NONBLOCK != 0 {
        real::set_status_flags(accepted.fd, O_NONBLOCK);
    }
    listener.model(task).queued -= 1;
    let model = accepted.model(task);
    model.is_accepted = true;
    let peer = model.peer;
    addresses::write_sockaddr(task, accepted, Some(peer), peer_out)?;
    Ok(accepted.fd.index())
}

/// Implements `shutdown` on a network socket. For TCP, it also shuts down the real socket, which the harness notices.
pub fn shutdown(task: &mut Task, socket: NetSocket, how: u32) -> Result<()> {
    if how > SHUT_RDWR {
        return Err(EINVAL);
    }
    if socket.model(task).protocol == Protocol::Datagram {
        return datagrams::shutdown(task, socket, how);
    }

    let model = socket.model(task);
    match model.state {
        State::Connected if model.protocol != Protocol::Stream => return Ok(()),
        State::Connected => model.sends_no_more |= how != SHUT_RD,
        State::Listening if how == SHUT_WR => return Ok(()),
        // The socket takes no more connections, and threads that wait in `accept` return.
        State::Listening => {
            model.state = State::Broken;
            task.net.release_port(socket.slot);
        }
        _ => return Err(ENOTCONN),
    }

    schedule_close_check(task);
    deliver_close_locally(task, socket.fd);
    let inode = socket.model(task).inode;
    task.schedule().socket_changed(inode);
    task.schedule().changed();
    task.forward().map(drop)
}
