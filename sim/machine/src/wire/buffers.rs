//! TCP: how many bytes a connection holds while the receiver does not read.
//!
//! Linux lets the buffer of a sender grow to 4 MiB. A real Unix socket holds a twentieth of that, and only root may
//! change it. So the wire takes the rest out early, and keeps it. For a sender that asks for a small buffer, the shim
//! fills the real one with *padding*, which the wire throws away.

use std::{io, os::fd::AsFd};

use rustix::net::sockopt;

use super::{Wire, sockets, streams::Parcel};
use crate::{
    kernel::net::{Protocol, REAL_BUFFER_BYTES, RECEIVE_BUFFER, SEND_BUFFER},
    memory::Memory,
};

/// The last number of `tcp_wmem`.
const SEND_BYTES_MAX: usize = 4 << 20;

/// Sets the bytes that a real socket holds for its peer. The default depends on the computer.
pub fn set_size(socket: impl AsFd, bytes: usize) -> io::Result<()> {
    // Linux doubles the number.
    Ok(sockopt::set_socket_send_buffer_size(socket, bytes.min(REAL_BUFFER_BYTES) / 2)?)
}

impl Wire {
    /// Gives a socket the buffer for receiving that its program has asked for.
    pub(super) fn size_buffer(&mut self, slot: u32, memory: &mut Memory) -> io::Result<()> {
        let socket = &memory.net().sockets[slot as usize];
        let wanted = socket.option(RECEIVE_BUFFER).filter(|_| socket.protocol == Protocol::Stream);
        let bytes = wanted.map_or(REAL_BUFFER_BYTES, |bytes| bytes as usize);
        self.end(slot).map_or(Ok(()), |end| set_size(end.stream.real(), bytes))
    }

    /// Makes room in the real buffer of a sender whose receiver is full.
    pub(super) fn take_early(&mut self, slot: u32, memory: &mut Memory) {
        let Some(end) = self.ends.get_mut(slot as usize).and_then(Option::as_deref_mut) else { return };
        if !matches!(end.parcels.front(), Some((_, Parcel::Rest(_)))) {
            return;
        }
        let socket = &memory.net().sockets[slot as usize];
        let wanted = socket.option(SEND_BUFFER).map_or(SEND_BYTES_MAX - REAL_BUFFER_BYTES, |bytes| bytes as usize);
        let (room, before) = (wanted.saturating_sub(REAL_BUFFER_BYTES), end.early.len());
        while let count @ 1.. = end.unread.min(room.saturating_sub(end.early.len())).min(self.buffer.len())
            && let read @ 1.. = sockets::peek(end.stream.real(), &mut self.buffer[..count])
        {
            end.early.extend(&self.buffer[..read]);
            (end.kept, end.unread) = (end.kept + read, end.unread - read);
        }
        if end.early.len() > before {
            end.take_kept(&mut self.buffer);
            self.wake(socket);
        }
    }

    /// Lets a sender go on whose small buffer was full, if all its bytes have arrived.
    pub(super) fn drop_padding(&mut self, slot: u32, memory: &mut Memory) {
        let socket = &mut memory.net().sockets[slot as usize];
        if socket.unsent == 0
            && let padding @ 1.. = std::mem::take(&mut socket.padding) as usize
            && let Some(end) = self.ends[slot as usize].as_deref_mut()
        {
            end.kept += sockets::peek(end.stream.real(), &mut self.buffer[..padding]);
            end.take_kept(&mut self.buffer);
            self.wake(socket);
        }
    }
}
