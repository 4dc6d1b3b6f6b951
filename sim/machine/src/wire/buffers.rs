//! TCP: simulates the sizes of send and receive buffers, which decide when a writer blocks.
//!
//! Linux lets a TCP send buffer grow to 4 MiB. A real Unix socket holds a twentieth of that, and only root may raise
//! the limit. So when the receiver is full, the wire *spills* the excess from the sender's socket into its own memory.
//!
//! If a program asks for a smaller send buffer than the real one, the shim fills the real buffer with *padding* once
//! the small one is full, so that `poll` reports it as not writable. The wire discards that padding later.

use std::{io, os::fd::AsFd};

use rustix::net::sockopt;

use super::{Wire, sockets};
use crate::{
    kernel::net::{Protocol, REAL_BUFFER_BYTES, RECEIVE_BUFFER, SEND_BUFFER},
    memory::Memory,
};

/// The size to which a TCP send buffer can grow if the program doesn't set `SO_SNDBUF`. It is Linux's default maximum
/// in `tcp_wmem`.
const SEND_BUFFER_BYTES_MAX: usize = 4 << 20;

/// Sets how many unread bytes a real Unix socket can hold for its peer, up to the limit for unprivileged users. The
/// default size depends on the host, so the wire never relies on it.
pub fn set_real_send_buffer(socket: impl AsFd, bytes: usize) -> io::Result<()> {
    // Linux doubles the value.
    Ok(sockopt::set_socket_send_buffer_size(socket, bytes.min(REAL_BUFFER_BYTES) / 2)?)
}

impl Wire {
    /// Applies the `SO_RCVBUF` option of the TCP socket in `slot`, or else the default size. Data that the program has
    /// not read yet counts against the send buffer on the wire's side of the real socket, so this resizes that buffer.
    pub(super) fn apply_receive_buffer_size(&mut self, slot: u32, memory: &mut Memory) -> io::Result<()> {
        let socket = &memory.net().sockets[slot as usize];
        let bytes = match socket.option(RECEIVE_BUFFER) {
            Some(requested) if socket.protocol == Protocol::Stream => requested as usize,
            _ => REAL_BUFFER_BYTES,
        };
        let Some(endpoint) = self.endpoint(slot) else { return Ok(()) };
        set_real_send_buffer(endpoint.socket.real(), bytes)
    }

    /// If the receiver is full, moves pending data from the real socket in `slot` into the wire's memory. The program
    /// can then keep writing until the simulated send buffer is full, which is larger than the real one.
    ///
    /// Nothing is moved if the data is held up by a cut link, so the buffer stays smaller during a cut. Linux also
    /// grows the buffer only while the peer responds.
    pub(super) fn spill_send_buffer(&mut self, slot: u32, memory: &mut Memory) {
        let Some(Some(endpoint)) = self.endpoints.get_mut(slot as usize) else { return };
        if !endpoint.is_blocked() {
            return;
        }
        let socket = &memory.net().sockets[slot as usize];
        let buffer_bytes =
            socket.option(SEND_BUFFER).map_or(SEND_BUFFER_BYTES_MAX - REAL_BUFFER_BYTES, |bytes| bytes as usize);
        let spill_capacity = buffer_bytes.saturating_sub(REAL_BUFFER_BYTES);

        let spilled_before = endpoint.spilled.len();
        loop {
            let room = spill_capacity.saturating_sub(endpoint.spilled.len());
            let wanted = endpoint.unpeeked_bytes.min(room).min(self.scratch.len());
            if wanted == 0 {
                break;
            }
            let count = sockets::peek(endpoint.socket.real(), &mut self.scratch[..wanted]);
            if count == 0 {
                break;
            }
            endpoint.spilled.extend(&self.scratch[..count]);
            endpoint.peeked_bytes += count;
            endpoint.unpeeked_bytes -= count;
        }

        if endpoint.spilled.len() > spilled_before {
            endpoint.discard_peeked(&mut self.scratch);
            self.wake(socket);
        }
    }

    /// Makes the socket in `slot` writable again once all of its data is delivered, by discarding the filler bytes with
    /// which the shim simulated a small, full send buffer.
    pub(super) fn drop_padding(&mut self, slot: u32, memory: &mut Memory) {
        let socket = &mut memory.net().sockets[slot as usize];
        if socket.unsent != 0 {
            return;
        }
        let padding = std::mem::take(&mut socket.padding) as usize;
        if padding > 0
            && let Some(endpoint) = &mut self.endpoints[slot as usize]
        {
            endpoint.peeked_bytes += sockets::peek(endpoint.socket.real(), &mut self.scratch[..padding]);
            endpoint.discard_peeked(&mut self.scratch);
            self.wake(socket);
        }
    }
}
