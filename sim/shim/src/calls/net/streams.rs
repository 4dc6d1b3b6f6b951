//! TCP: bytes.

use super::{Inet, QUIETLY, connect::fill, options};
use crate::{
    calls::writes::partial,
    kernel::{
        net::{Kind, REAL_BUFFER_BYTES, SEND_BUFFER, State},
        schedule::Key,
    },
    prelude::*,
};

pub fn receive(task: &mut Task, socket: Inet, buffers: Buffers, flags: u32) -> Result {
    let Buffers::One(bytes) = buffers else { return receive_some(task, socket, buffers, flags) };
    if flags & MSG_TRUNC != 0 {
        return throw_away(task, socket, bytes.length, flags & !MSG_TRUNC);
    }
    let mut total = 0;
    loop {
        match receive_some(task, socket, Buffers::One(bytes.split(total).1), flags) {
            Ok(count @ 1..) => total += count,
            end => return partial(total, end),
        }
        if flags & (MSG_WAITALL | MSG_PEEK) != MSG_WAITALL || total == bytes.length {
            return Ok(total);
        }
    }
}

/// Receives the bytes that are there, as soon as there are some.
fn receive_some(task: &mut Task, socket: Inet, buffers: Buffers, flags: u32) -> Result {
    if matches!(socket.get(task).state, State::Fresh | State::Listening) {
        return Err(ENOTCONN);
    }
    wait_for_low_water(task, socket, buffers.length(), flags)?;
    loop {
        match real::receive_into(socket.fd, buffers, flags & MSG_PEEK | MSG_DONTWAIT) {
            Ok(count @ 1..) => {
                if flags & MSG_PEEK == 0 && core::mem::take(&mut socket.get(task).is_full) {
                    socket.note(task, Kind::HasSpace, 0);
                }
                return Ok(count);
            }
            Err(EAGAIN) => socket.wait_again(task, POLLIN, flags)?,
            Err(EFAULT) => return Err(EFAULT),
            // After the last byte, an error shows only when the program sends.
            _ if socket.get(task).is_at_end => return Ok(0),
            _ => return socket.take_error(task).map(|()| 0),
        }
    }
}

/// Lets a blocking read of `length` bytes wait for as many as `SO_RCVLOWAT` asks for, while more can come.
fn wait_for_low_water(task: &mut Task, socket: Inet, length: usize, flags: u32) -> Result<()> {
    // Linux takes a negative mark for the highest one.
    let mark = options::number(socket.get(task), (SOL_SOCKET, SO_RCVLOWAT)).map_or(1, |mark| mark as u32 as usize);
    let wanted = mark.min(length);
    if wanted <= 1 || !task.has(Fix::LowWaterMark) || flags & MSG_DONTWAIT != 0 || !real::blocks(socket.fd) {
        return Ok(());
    }
    let until_ns = match socket.get(task).timeouts_ns[0] {
        0 => NEVER,
        ns => waits::after(task, ns),
    };
    // SAFETY: the call writes an `int`.
    let queued = || unsafe { real::fetch::<u32>(|count| sys!(__NR_ioctl, socket.fd, FIONREAD, count)) }.unwrap_or(0);
    while (queued() as usize) < wanted && !socket.get(task).is_full && real::poll(socket.fd, POLLRDHUP, 0) == Ok(0) {
        let key = Key::of_socket(socket.get(task).inode);
        if let Err(error) = waits::change_of(task, key, until_ns, Signals::with_limit(until_ns)) {
            // After a timeout or a signal, the call returns the bytes that it has.
            return if queued() == 0 { Err(error) } else { Ok(()) };
        }
    }
    Ok(())
}

/// Receives bytes that the program does not want to see.
#[inline(never)]
fn throw_away(task: &mut Task, socket: Inet, length: usize, flags: u32) -> Result {
    let mut buffer = [0; 1024];
    let mut total = 0;
    // SAFETY: nothing else uses the buffer, and the calls get its length.
    let buffer = unsafe { lend_bytes(&raw mut buffer) };
    while total < length {
        let flags = if total == 0 { flags } else { flags | MSG_DONTWAIT };
        match receive(task, socket, Buffers::One(buffer.split(length - total).0), flags) {
            Ok(count @ 1..) => total += count,
            end => return partial(total, end),
        }
    }
    Ok(total)
}

/// The error of a call that cannot send any more.
fn fail_to_send(task: &mut Task, socket: Inet, flags: u32) -> Result<()> {
    let error = socket.take_error(task).err().unwrap_or(EPIPE);
    if error == EPIPE && flags & MSG_NOSIGNAL == 0 {
        delivery::break_pipe(task);
    }
    Err(error)
}

pub fn send(task: &mut Task, socket: Inet, buffers: Buffers, flags: u32) -> Result {
    /// The most parts that one real call sends.
    const PARTS: usize = 16;
    match (socket.get(task).state, socket.get(task).sends_no_more) {
        (State::Connecting, _) if flags & MSG_DONTWAIT != 0 || !real::blocks(socket.fd) => return Err(EAGAIN),
        (State::Connected, false) | (State::Connecting, _) => {}
        _ => fail_to_send(task, socket, flags)?,
    }
    let mut parts = buffers.parts();
    let mut next = [Bytes::ZERO; PARTS];
    let mut total = 0;
    while total < buffers.length() {
        let count = next.iter_mut().zip(&mut parts).map(|(place, part)| *place = part).count();
        let sent =
            if count == 0 { Err(EFAULT) } else { send_parts(task, socket, &mut next[..count], flags, &mut total) };
        if let Err(error) = sent {
            return partial(total, Err(error));
        }
    }
    Ok(total)
}

/// Sends all of some parts, and adds the bytes to `total`.
fn send_parts(task: &mut Task, socket: Inet, mut parts: &mut [Bytes], flags: u32, total: &mut usize) -> Result<()> {
    let mut left: usize = parts.iter().map(|part| part.length).sum();
    // A few bytes go through the memory of the machine, which costs no real call.
    if left > 0
        && !socket.get(task).wants_space
        && left <= room(task, socket)
        && let Some(mut letter) = task.net.letter(socket.slot, left)
    {
        parts
            .iter()
            .try_for_each(|part| part.at.read(letter.split_off_mut(..part.length).expect("it has the length")))?;
        socket.note(task, Kind::Mailed, left);
        *total += left;
        return Ok(());
    }
    while left > 0 {
        let sent = match room(task, socket) {
            0 => Err(EAGAIN),
            room if room < left => real::send(socket.fd, &[parts[0].split(room).0], QUIETLY),
            _ => real::send(socket.fd, parts, QUIETLY),
        };
        match sent {
            Ok(mut sent) => {
                socket.note(task, Kind::Sent, sent);
                (*total, left) = (*total + sent, left - sent);
                socket.get(task).wants_space = left > 0;
                while left > 0 && sent >= parts[0].length {
                    (sent, parts) = (sent - parts[0].length, &mut parts[1..]);
                }
                parts[0] = parts[0].split(sent).1;
            }
            Err(EAGAIN) => {
                socket.get(task).wants_space = true;
                socket.wait_again(task, POLLOUT, flags)?;
            }
            Err(EFAULT) => return Err(EFAULT),
            Err(_) => fail_to_send(task, socket, flags)?,
        }
    }
    Ok(())
}

/// The bytes that a socket may send now, if its program has asked for a smaller buffer than the real one. Without any,
/// padding fills the real buffer, so that `poll` agrees.
fn room(task: &mut Task, socket: Inet) -> usize {
    let own = socket.get(task);
    let size = own.option(SEND_BUFFER).map(|bytes| bytes as usize).filter(|bytes| *bytes < REAL_BUFFER_BYTES);
    let room = match size {
        _ if own.state != State::Connected => usize::MAX,
        _ if own.padding > 0 => return 0,
        Some(size) => size.saturating_sub(own.unsent as usize),
        None => usize::MAX,
    };
    if room == 0 {
        own.padding = fill(socket.fd) as u32;
    }
    room
}
