//! TCP's urgent data: `MSG_OOB` and `SO_OOBINLINE`.
//!
//! The sender only marks the position of the urgent byte. The harness passes that byte to the receiver's real Unix
//! socket with `MSG_OOB`, so the real kernel provides `POLLPRI` and `SIOCATMARK`, and ends reads at the mark.

use super::{NetSocket, Received, options, streams};
use crate::{kernel::net::State, prelude::*};

/// Sends the program's buffers, and makes the last byte that was sent urgent. Fails with `EOPNOTSUPP` if the host's
/// Unix sockets lack `MSG_OOB`, and notes that for the summary.
pub fn send(task: &mut Task, socket: NetSocket, buffers: Buffers, flags: u32) -> Result {
    if real::receive_into(socket.fd, Buffers::One(Bytes::ZERO), MSG_OOB | MSG_PEEK | MSG_DONTWAIT) == Err(EOPNOTSUPP) {
        task.schedule().refusals.has_urgent_data = true;
        return Err(EOPNOTSUPP);
    }
    let sent = streams::send(task, socket, buffers, flags)?;
    if sent > 0 {
        let model = socket.model(task);
        model.urgent_position = model.unsent;
    }
    Ok(sent)
}

/// Receives the urgent byte. This never blocks, and fails with `EINVAL` if there is none.
pub fn receive(task: &mut Task, socket: NetSocket, buffers: Buffers, flags: u32) -> Result<Received> {
    let model = socket.model(task);
    if model.state == State::Listening {
        return Err(ENOTCONN);
    }
    if options::is_enabled(model, (SOL_SOCKET, SO_OOBINLINE)) {
        return Err(EINVAL);
    }

    let mut byte = [0];
    // SAFETY: the call gets the length of the array, and returns before the array is read.
    let real_buffer = Buffers::One(unsafe { lend_bytes(&raw mut byte) });
    real::receive_into(socket.fd, real_buffer, flags & MSG_PEEK | MSG_OOB | MSG_DONTWAIT).map_err(|_| EINVAL)?;
    let Some(buffer) = buffers.parts().find(|part| part.length > 0) else {
        return Ok(Received { flags: MSG_OOB | MSG_TRUNC, ..Received::without_addresses(0) });
    };
    if flags & MSG_TRUNC == 0 {
        buffer.at.write(&byte)?;
    }
    Ok(Received { flags: MSG_OOB, ..Received::without_addresses(1) })
}

/// Passes `SO_OOBINLINE` on to the real socket. Call this before a read, because the option may have been set on the
/// listener, or on an earlier real socket.
pub fn prepare_read(task: &mut Task, socket: NetSocket) -> Result<()> {
    match socket.model(task).option(options::storage_key((SOL_SOCKET, SO_OOBINLINE))) {
        Some(value) => real::setsockopt(socket.fd, SO_OOBINLINE, value),
        None => Ok(()),
    }
}

/// Whether the next byte of the stream is the urgent one.
pub fn is_at_mark(socket: NetSocket) -> bool {
    // SAFETY: the call writes one `int`.
    let answer = unsafe { real::call_with_output::<i32>(|out| sys!(__NR_ioctl, socket.fd, SIOCATMARK, out)) };
    answer == Ok(1)
}

/// If `fd` is a TCP socket with urgent data out of band, returns the number of bytes before that.
#[inline(never)]
pub fn bytes_before_mark(task: &mut Task, fd: Fd) -> Option<usize> {
    let socket = super::find(task, fd)?;
    if real::poll(fd, POLLPRI, 0) != Ok(1) || options::is_enabled(socket.model(task), (SOL_SOCKET, SO_OOBINLINE)) {
        return None;
    }
    if is_at_mark(socket) {
        return Some(0);
    }
    // A peek stops at the mark. Its bytes are not needed, so all parts share one buffer.
    let mut scratch = [0; 2048];
    // SAFETY: nothing else uses the buffer, and the call gets its length.
    let parts = [unsafe { lend_bytes(&raw mut scratch) }; 256];
    real::receive(fd, &parts, Bytes::ZERO, MSG_PEEK | MSG_DONTWAIT).ok().map(|(count, _)| count)
}
