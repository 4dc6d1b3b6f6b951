//! TCP: a write that arrives in pieces, and a connection that breaks between two of them.
//!
//! A real network carries a long write in segments, and a reader may get some of them before the others. One event for
//! each segment would cost too much. So the wire cuts a write at the end of a random segment, and then cuts the rest
//! again.

use super::{TOGETHER_NS, Wire, streams::Parcel};

/// The shortest time between two pieces. With less, they could arrive together.
const GAP_NS_MIN: u64 = 2 * TOGETHER_NS;

/// The most that chance adds to it.
const GAP_JITTER_NS: u64 = 200_000;

impl Wire {
    /// From now on, a write between two hosts that has more than so many bytes arrives in pieces. With zero, none does.
    pub fn set_segment_bytes(&mut self, bytes: u64) {
        self.segment_bytes = bytes;
    }

    /// Returns the first piece of a parcel that arrives now. The rest becomes the next parcel of the socket.
    pub(super) fn first_piece(&mut self, slot: u32, [from, to]: [u32; 2], times: [u64; 2], parcel: Parcel) -> Parcel {
        let cuts = parcel.bytes().saturating_sub(1).checked_div(self.segment_bytes).unwrap_or(0);
        if cuts == 0 || from == to {
            return parcel;
        }
        let length = (1 + self.random.below(cuts)) * self.segment_bytes;
        let (first, rest) = match parcel {
            Parcel::Bytes([bytes, writes]) => (Parcel::Bytes([length, writes]), Parcel::Bytes([bytes - length, 0])),
            Parcel::Letter(mut bytes) => {
                let rest = bytes.split_off(length as usize);
                (Parcel::Letter(bytes), Parcel::Letter(rest))
            }
            other => return other,
        };
        // The gap begins at the planned arrival, so that the gaps of many writes do not add up.
        let later = [times[0], times[1] + GAP_NS_MIN + self.random.below(GAP_JITTER_NS)];
        let breaks = self.links.get(from, to).breaks(&mut self.random);
        if let Some(end) = self.end(slot) {
            end.parcels.push_front((later, rest));
            // The sender learns of it when the rest arrives at a host that does not know the connection.
            if breaks {
                end.parcels.push_front((later, Parcel::Reset));
            }
        }
        first
    }
}
