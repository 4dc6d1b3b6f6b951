//! Sends and receives on TCP sockets.
//!
//! Data normally passes through the real Unix socket that leads to the harness. The real calls never block, so a
//! blocking call waits in the model and tries again. Small writes take a shortcut through shared memory.

use super::{NetSocket, REAL_SEND_FLAGS, connect::make_unwritable, options, urgent};
use crate::{
    calls::writes::partial_result,
    kernel::{
        net::{Kind, REAL_BUFFER_BYTES, SEND_BUFFER, State},
        schedule::Key,
    },
    prelude::*,
};

/// Receives TCP data into the program's buffers, and returns the number of bytes.
pub fn receive(task: &mut Task, socket: NetSocket, buffers: Buffers, flags: u32) -> Result {
    if flags & MSG_TRUNC != 0 {
        return discard(task, socket, buffers.length(), flags & !MSG_TRUNC);
    }

    let must_fill_buffer = flags & (MSG_WAITALL | MSG_PEEK) == MSG_WAITALL;
    let mut total = 0;
    loop {
        let unfilled = if total == 0 { buffers } else { Buffers::One(buffers.part_from(total)) };
        match receive_available(task, socket, unfilled, flags) {
            Ok(count @ 1..) => total += count,
            eof_or_error => return partial_result(total, eof_or_error),
        }
        if !must_fill_buffer || total == buffers.length() {
            return Ok(total);
        }
        if wait_for_rest(task, socket, flags).is_err() || urgent::is_at_mark(socket) {
            return Ok(total);
        }
    }
}

/// Waits for more data in a read that already has some. Any signal handler ends the wait.
fn wait_for_rest(task: &mut Task, socket: NetSocket, flags: u32) -> Result<()> {
    let until_ns = receive_deadline_ns(task, socket);
    while socket.may_block(flags) && real::poll(socket.fd, POLLIN, 0) == Ok(0) {
        let key = Key::of_socket(socket.model(task).inode);
        waits::for_change_on(task, key, until_ns, OnSignal::Interrupt)?;
    }
    Ok(())
}

fn receive_deadline_ns(task: &mut Task, socket: NetSocket) -> u64 {
    match socket.model(task).timeouts_ns {
        [0, _] => NEVER,
        [timeout_ns, _] => waits::deadline_after(task, timeout_ns),
    }
}

/// Receives the TCP data that has arrived, or waits for some if the call may block. Returns 0 at the end of the stream.
fn receive_available(task: &mut Task, socket: NetSocket, buffers: Buffers, flags: u32) -> Result {
    if matches!(socket.model(task).state, State::Fresh | State::Listening) {
        return Err(ENOTCONN);
    }
    wait_for_low_water_mark(task, socket, buffers.length(), flags)?;
    loop {
        match real::receive_into(socket.fd, buffers, flags & MSG_PEEK | MSG_DONTWAIT) {
            Ok(count @ 1..) => {
                // If the harness was waiting for room in the receive buffer, it can continue now.
                if flags & MSG_PEEK == 0 && socket.model(task).is_full {
                    socket.model(task).is_full = false;
                    socket.notify_harness(task, Kind::HasSpace, 0);
                }
                return Ok(count);
            }
            Err(EAGAIN) => socket.wait_if_blocking(task, POLLIN, flags)?,
            Err(EFAULT) => return Err(EFAULT),
            // Once the peer has ended the stream, an error is reported only when the program sends.
            _ if socket.model(task).is_at_end => return Ok(0),
            _ => return socket.take_error(task).map(|()| 0),
        }
    }
}

/// Makes a blocking read of `length` bytes wait until as many bytes are queued as `SO_RCVLOWAT` asks for, or all for a
/// peek with `MSG_WAITALL`. The wait also ends if the buffer is full, or the peer has closed the connection.
///
/// `poll`, `select` and epoll ignore the mark, because readiness comes from a real Unix socket, which has no such mark.
fn wait_for_low_water_mark(task: &mut Task, socket: NetSocket, length: usize, flags: u32) -> Result<()> {
    // Linux treats a negative mark as the highest possible one.
    let mark = options::integer_option(socket.model(task), (SOL_SOCKET, SO_RCVLOWAT));
    let peeks_at_all = flags & (MSG_WAITALL | MSG_PEEK) == MSG_WAITALL | MSG_PEEK;
    let wanted = if peeks_at_all { length } else { mark.map_or(1, |mark| mark as u32 as usize).min(length) };
    if wanted <= 1 || !socket.may_block(flags) {
        return Ok(());
    }

    let until_ns = receive_deadline_ns(task, socket);
    let is_peer_sending = || real::poll(socket.fd, POLLRDHUP | POLLPRI, 0) == Ok(0);
    while queued_bytes(socket) < wanted && !socket.model(task).is_full && is_peer_sending() {
        let key = Key::of_socket(socket.model(task).inode);
        let has_part = queued_bytes(socket) > 0;
        let on_signal = if has_part { OnSignal::Interrupt } else { OnSignal::for_deadline(until_ns) };
        if let Err(error) = waits::for_change_on(task, key, until_ns, on_signal) {
            // After a timeout or a signal, the read returns whatever has arrived.
            return if queued_bytes(socket) == 0 { Err(error) } else { Ok(()) };
        }
    }
    Ok(())
}

/// Returns the number of bytes that the program can read from the socket without waiting.
fn queued_bytes(socket: NetSocket) -> usize {
    // SAFETY: the call writes one `int`.
    unsafe { real::call_with_output::<u32>(|count| sys!(__NR_ioctl, socket.fd, FIONREAD, count)) }.unwrap_or(0) as usize
}

/// Implements `MSG_TRUNC` for TCP: receives up to `length` bytes, drops them, and returns their number.
#[inline(never)]
fn discard(task: &mut Task, socket: NetSocket, length: usize, flags: u32) -> Result {
    let mut scratch = [0; 1024];
    // SAFETY: nothing else uses the buffer, and the calls get its length.
    let scratch = unsafe { lend_bytes(&raw mut scratch) };
    let mut total = 0;
    while total < length {
        // Only the first chunk may block.
        let flags = if total == 0 { flags } else { flags | MSG_DONTWAIT };
        let (chunk, _) = scratch.split(length - total);
        match receive(task, socket, Buffers::One(chunk), flags) {
            Ok(count @ 1..) => total += count,
            eof_or_error => return partial_result(total, eof_or_error),
        }
    }
    Ok(total)
}

/// Returns the error for sending on a TCP socket that cannot send: its pending error, or else `EPIPE`. `EPIPE` also
/// raises `SIGPIPE`, unless `flags` contains `MSG_NOSIGNAL`.
fn take_send_error(task: &mut Task, socket: NetSocket, flags: u32) -> Errno {
    let error = socket.take_error(task).err().unwrap_or(EPIPE);
    if error == EPIPE && flags & MSG_NOSIGNAL == 0 {
        delivery::raise_sigpipe(task);
    }
    error
}

/// Sends the program's buffers on a TCP socket, and returns the number of bytes sent. A blocking call waits until all
/// of them are accepted.
pub fn send(task: &mut Task, socket: NetSocket, buffers: Buffers, flags: u32) -> Result {
    /// The most `iovec`s that are passed to one real call.
    const BATCH_IOVECS: usize = 16;

    let state = socket.model(task).state;
    match state {
        State::Connecting if !socket.may_block(flags) => return Err(EAGAIN),
        State::Connecting => {}
        State::Connected if !socket.model(task).sends_no_more => {}
        _ => return Err(take_send_error(task, socket, flags)),
    }

    let mut parts = buffers.parts();
    let mut batch = [Bytes::ZERO; BATCH_IOVECS];
    let mut total = 0;
    while total < buffers.length() {
        let mut count = 0;
        for (slot, part) in batch.iter_mut().zip(&mut parts) {
            *slot = part;
            count += 1;
        }
        if count == 0 {
            // The program's `iovec` array ended early, for example because it was unmapped while the call waited.
            return partial_result(total, Err(EFAULT));
        }
        if let Err(error) = send_batch(task, socket, &mut batch[..count], flags, &mut total) {
            return partial_result(total, Err(error));
        }
    }
    Ok(total)
}

/// Sends all of `parts` on a TCP socket, and waits for buffer space if the call may block. Each byte that is sent is
/// added to `total`, so the caller knows the progress even after an error.
fn send_batch(
    task: &mut Task,
    socket: NetSocket,
    mut parts: &mut [Bytes],
    flags: u32,
    total: &mut usize,
) -> Result<()> {
    let mut remaining: usize = parts.iter().map(|part| part.length).sum();

    // A small write goes to the harness through shared memory, which saves a real call.
    if remaining > 0
        && !socket.model(task).wants_space
        && remaining <= send_buffer_space(task, socket)
        && let Some(mut shared_buffer) = task.net.letter(socket.slot, remaining)
    {
        for part in parts.iter() {
            part.at.read(shared_buffer.split_off_mut(..part.length).expect("it has the length"))?;
        }
        socket.notify_harness(task, Kind::Mailed, remaining);
        *total += remaining;
        return Ok(());
    }

    while remaining > 0 {
        let result = match send_buffer_space(task, socket) {
            0 => Err(EAGAIN),
            space if space < remaining => real::send(socket.fd, &[parts[0].split(space).0], REAL_SEND_FLAGS),
            _ => real::send(socket.fd, parts, REAL_SEND_FLAGS),
        };
        match result {
            Ok(mut sent) => {
                socket.notify_harness(task, Kind::Sent, sent);
                *total += sent;
                remaining -= sent;
                socket.model(task).wants_space = remaining > 0;

                // Advance `parts` past the bytes that were sent.
                while remaining > 0 && sent >= parts[0].length {
                    sent -= parts[0].length;
                    parts = &mut parts[1..];
                }
                parts[0] = parts[0].split(sent).1;
            }
            Err(EAGAIN) => {
                socket.model(task).wants_space = true;
                socket.wait_if_blocking(task, POLLOUT, flags)?;
            }
            Err(EFAULT) => return Err(EFAULT),
            Err(_) => return Err(take_send_error(task, socket, flags)),
        }
    }
    Ok(())
}

/// Returns how many more bytes fit into a TCP socket's simulated send buffer. That is `usize::MAX` unless the program
/// set `SO_SNDBUF` to less than the size of the real buffer.
///
/// When no space is left, this also fills the real buffer with padding, so that `poll` agrees.
fn send_buffer_space(task: &mut Task, socket: NetSocket) -> usize {
    let model = socket.model(task);
    if model.state != State::Connected {
        return usize::MAX;
    }
    if model.padding > 0 {
        return 0;
    }
    let requested_size = model.option(SEND_BUFFER).map(|bytes| bytes as usize);
    let Some(size) = requested_size.filter(|size| *size < REAL_BUFFER_BYTES) else { return usize::MAX };

    let space = size.saturating_sub(model.unsent as usize);
    if space == 0 {
        model.padding = make_unwritable(socket.fd) as u32;
    }
    space
}
