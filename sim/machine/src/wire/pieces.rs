//! TCP: splits a long write into pieces that arrive separately, and sometimes resets the connection between them.
//!
//! A real network carries a long write in segments, so a reader may get only some of them at first. Simulating an event
//! for every segment would be too slow. So the wire splits a write at a random segment boundary, and splits the rest
//! again when that arrives.
//!
//! Pieces arrive about 0.3 ms apart. Unless the plan sets `tcp-segment`, a write that fits in the buffers arrives in
//! one piece.

use super::{
    COALESCE_NS, Wire,
    endpoint::{Packet, Timing},
};

/// The minimum time between two pieces of a write. With less, the wire could coalesce them into one arrival.
const GAP_NS_MIN: u64 = 2 * COALESCE_NS;

/// The upper limit for the random extra time between two pieces of a write.
const GAP_JITTER_NS: u64 = 200_000;

impl Wire {
    /// Sets the TCP segment size. A longer write between two machines then arrives in several pieces, each of which
    /// consists of whole segments. Zero turns this off.
    pub fn set_segment_bytes(&mut self, bytes: u64) {
        self.segment_bytes = bytes;
    }

    /// Splits a data packet from the socket in `slot` at a random segment boundary. Returns the first piece, to be
    /// delivered now, and puts the rest back at the front of the socket's queue. A packet that fits into one segment,
    /// or that stays within a machine, is returned whole.
    pub(super) fn split_off_first_piece(
        &mut self,
        slot: u32,
        from: u32,
        to: u32,
        timing: Timing,
        packet: Packet,
    ) -> Packet {
        // The number of segment boundaries inside the packet. It is zero if splitting is turned off.
        let boundaries = packet.data_bytes().saturating_sub(1).checked_div(self.segment_bytes).unwrap_or(0);
        if boundaries == 0 || from == to {
            return packet;
        }
        let first_bytes = (1 + self.random.link(from, to).below(boundaries)) * self.segment_bytes;
        let (first, rest) = match packet {
            Packet::Buffered { bytes, writes } => (
                Packet::Buffered { bytes: first_bytes, writes },
                Packet::Buffered { bytes: bytes - first_bytes, writes: 0 },
            ),
            Packet::Inline(mut data) => {
                let rest = data.split_off(first_bytes as usize);
                (Packet::Inline(data), Packet::Inline(rest))
            }
            other => return other,
        };

        // The gap counts from the scheduled arrival instead of from now, so that the gaps of many writes don't add up.
        let arrival_ns = timing.arrival_ns + GAP_NS_MIN + self.random.link(from, to).below(GAP_JITTER_NS);
        let later = Timing { arrival_ns, ..timing };
        let breaks_connection = self.links.get(from, to).breaks_connection(self.random.link(from, to));
        if let Some(endpoint) = self.endpoint(slot) {
            endpoint.in_flight.push_front((later, rest));
            if breaks_connection {
                // This resets the receiver. The sender finds out when the rest reaches a connection that is gone.
                endpoint.in_flight.push_front((later, Packet::Reset));
            }
        }
        first
    }
}
