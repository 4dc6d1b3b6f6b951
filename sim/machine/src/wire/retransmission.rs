//! TCP: decides whether a packet is lost, and retransmits it with exponential backoff until the connection times out.
//!
//! Acknowledgements are not simulated as packets. A delivered packet counts as acknowledged at once, unless the link in
//! the opposite direction is cut. In that case the sender can still deliver one window of data, and then stalls.

use super::{
    COALESCE_NS, Wire,
    endpoint::{Packet, Timing},
    timeouts::{self, FIRST_RETRANSMIT_NS, FIRST_SYN_RETRANSMIT_NS},
};
use crate::memory::Memory;

/// The upper limit for the wait between two retransmissions, like Linux's `TCP_RTO_MAX`.
const RETRANSMIT_TIMEOUT_NS_MAX: u64 = 120_000_000_000;

/// The number of bytes that TCP sends without getting an acknowledgement. It matters only if a link is cut in one
/// direction.
const WINDOW_BYTES: u64 = 14_480;

impl Wire {
    /// Decides whether a TCP packet from the socket in `slot` gets through, and updates the sender's acknowledgement
    /// state. Returns false if the packet must be treated as lost. `from` and `to` are the sending and the receiving
    /// machine, and `to` is `None` if that machine doesn't exist or has no power.
    pub(super) fn cross_link(&mut self, slot: u32, from: u32, to: Option<u32>, packet: &Packet, now_ns: u64) -> bool {
        let Some(to) = to else { return false };
        let Some(Some(endpoint)) = self.endpoints.get_mut(slot as usize) else { return true };
        if endpoint.is_forgotten || self.links.get(from, to).drops_packet(self.random.link(from, to)) {
            return false;
        }

        let is_acknowledged = !self.links.get(to, from).cut;
        if is_acknowledged {
            endpoint.unacked_bytes = 0;
            endpoint.heard_from_peer(now_ns);
            // A SYN keeps its backoff until it is accepted, because the listener's queue may be full.
            if !matches!(packet, Packet::Syn) {
                endpoint.retransmit_timeout_ns = 0;
            }
            return true;
        }

        match packet {
            Packet::Buffered { .. } | Packet::Inline(_) if endpoint.unacked_bytes < WINDOW_BYTES => {
                // The data arrives, but the sender doesn't know that, and so starts its retransmission timer.
                if endpoint.unacked_bytes == 0 {
                    let arrival_ns = now_ns + FIRST_RETRANSMIT_NS;
                    self.deliveries.insert((arrival_ns, slot));
                    endpoint.in_flight.push_back((Timing { sent_ns: now_ns, arrival_ns }, Packet::Duplicate));
                }
                endpoint.unacked_bytes += packet.data_bytes();
                true
            }
            // A reset needs no acknowledgement.
            Packet::Reset => true,
            _ => false,
        }
    }

    /// Puts a lost TCP packet back at the front of the queue of the socket in `slot`, and doubles the wait for the next
    /// retransmission. If the sender has tried for too long, aborts its connection instead. `is_unreachable` means that
    /// the destination machine doesn't exist or has no power.
    pub(super) fn retransmit_later(
        &mut self,
        slot: u32,
        sent_ns: u64,
        packet: Packet,
        is_unreachable: bool,
        memory: &mut Memory,
    ) {
        let now_ns = memory.kernel().schedule.now_ns;
        let is_syn = matches!(packet, Packet::Syn);
        let socket = &memory.net().sockets[slot as usize];
        let give_up_after_ns = if is_syn {
            timeouts::connect_timeout_ns(socket, is_unreachable)
        } else {
            timeouts::data_timeout_ns(socket)
        };

        let Some(endpoint) = self.endpoint(slot) else { return };
        if endpoint.retransmit_timeout_ns == 0 {
            endpoint.retransmit_timeout_ns = if is_syn { FIRST_SYN_RETRANSMIT_NS } else { FIRST_RETRANSMIT_NS };
            // A duplicate is already a retransmission, so the failure began when the original data was sent.
            endpoint.failing_since_ns = if matches!(packet, Packet::Duplicate) { sent_ns } else { now_ns };
        }

        // Like an arrival, a timeout fires now if it is due within the coalescing window.
        if now_ns + COALESCE_NS - endpoint.failing_since_ns >= give_up_after_ns {
            let error = if is_syn && is_unreachable { libc::EHOSTUNREACH } else { libc::ETIMEDOUT };
            self.abort(slot, error, memory);
            return;
        }

        let time_left_ns = endpoint.failing_since_ns + give_up_after_ns - now_ns;
        let arrival_ns = now_ns + endpoint.retransmit_timeout_ns.min(time_left_ns);
        endpoint.retransmit_timeout_ns = (endpoint.retransmit_timeout_ns * 2).min(RETRANSMIT_TIMEOUT_NS_MAX);
        endpoint.in_flight.push_front((Timing { sent_ns, arrival_ns }, packet));
        self.deliveries.insert((arrival_ns, slot));
    }
}
