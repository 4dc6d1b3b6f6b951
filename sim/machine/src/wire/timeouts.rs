//! TCP: the timeouts after which a machine gives up a connection, and keepalive probes.
//!
//! A keepalive probe has no effect as long as it is acknowledged. So the wire simulates probes only on *silent*
//! connections, where a probe would get a reset or no answer. It looks for those only after a fault changed the
//! network.

use super::{COALESCE_NS, Wire, sockets::option_key};
use crate::{
    kernel::net::{Socket, State},
    memory::Memory,
};

const SECOND_NS: u64 = 1_000_000_000;

/// The wait before TCP first retransmits lost data. It doubles with each further loss.
pub const FIRST_RETRANSMIT_NS: u64 = 200_000_000;

/// The wait before TCP first retransmits a lost connection request. It doubles with each further loss.
pub const FIRST_SYN_RETRANSMIT_NS: u64 = SECOND_NS;

/// The default time after which TCP gives up on unacknowledged data. It allows for 15 retransmissions, which is Linux's
/// default for `tcp_retries2`.
const DEFAULT_DATA_TIMEOUT_NS: u64 = 924_600_000_000;

/// The time after which `connect` fails with `EHOSTUNREACH` if no running machine has the address.
const UNREACHABLE_TIMEOUT_NS: u64 = 3 * SECOND_NS;

/// The kernel model's key (see [`option_key`]) for the socket option that turns on keepalive probes.
const SO_KEEPALIVE: u32 = option_key(libc::SOL_SOCKET, libc::SO_KEEPALIVE);
/// The kernel model's key for the socket option that sets the idle seconds before the first keepalive probe.
const TCP_KEEPIDLE: u32 = option_key(libc::IPPROTO_TCP, libc::TCP_KEEPIDLE);
/// The kernel model's key for the socket option that sets the seconds between two keepalive probes.
const TCP_KEEPINTVL: u32 = option_key(libc::IPPROTO_TCP, libc::TCP_KEEPINTVL);
/// The kernel model's key for the socket option that sets how many keepalive probes may go unanswered.
const TCP_KEEPCNT: u32 = option_key(libc::IPPROTO_TCP, libc::TCP_KEEPCNT);
/// The kernel model's key for the socket option that sets how often `connect` retransmits its SYN.
const TCP_SYNCNT: u32 = option_key(libc::IPPROTO_TCP, libc::TCP_SYNCNT);
/// The kernel model's key for the socket option that sets the milliseconds for which data may stay unacknowledged.
const TCP_USER_TIMEOUT: u32 = option_key(libc::IPPROTO_TCP, libc::TCP_USER_TIMEOUT);

/// Linux's default for the idle time before the first keepalive probe.
const DEFAULT_KEEPALIVE_IDLE_S: i32 = 7200;
/// Linux's default for the time between two keepalive probes.
const DEFAULT_KEEPALIVE_INTERVAL_S: i32 = 75;
/// Linux's default for the number of unanswered keepalive probes after which a connection times out.
const DEFAULT_KEEPALIVE_PROBES: i32 = 9;
/// Linux's default for the number of times that `connect` retransmits its SYN before it fails.
const DEFAULT_SYN_RETRIES: i32 = 6;

/// Returns the socket's `TCP_USER_TIMEOUT`, if the program set one.
fn user_timeout_ns(socket: &Socket) -> Option<u64> {
    socket.option(TCP_USER_TIMEOUT).filter(|millis| *millis > 0).map(|millis| millis as u64 * 1_000_000)
}

/// Returns how long a socket retransmits unacknowledged data before its connection fails with `ETIMEDOUT`.
pub fn data_timeout_ns(socket: &Socket) -> u64 {
    // Linux measures the user timeout from the second retransmission.
    user_timeout_ns(socket).map_or(DEFAULT_DATA_TIMEOUT_NS, |timeout_ns| timeout_ns + 2 * FIRST_RETRANSMIT_NS)
}

/// Returns how long a socket retransmits its SYN before `connect` fails. `is_unreachable` means that the destination
/// machine doesn't exist or has no power.
pub fn connect_timeout_ns(socket: &Socket, is_unreachable: bool) -> u64 {
    let limit_ns = if is_unreachable {
        UNREACHABLE_TIMEOUT_NS
    } else {
        // This is the sum of the doubling waits after the first SYN and after each retry.
        let retries = socket.option(TCP_SYNCNT).unwrap_or(DEFAULT_SYN_RETRIES) as u32;
        FIRST_SYN_RETRANSMIT_NS * ((2 << retries.min(30)) - 1)
    };
    user_timeout_ns(socket).map_or(limit_ns, |timeout_ns| timeout_ns.clamp(FIRST_SYN_RETRANSMIT_NS, limit_ns))
}

/// The TCP keepalive settings of a socket.
struct Keepalive {
    /// The time without traffic from the peer after which the first probe is sent.
    idle_ns: u64,
    /// The time between two probes.
    interval_ns: u64,
    /// The number of unanswered probes after which the connection times out.
    probes_max: u32,
    /// `TCP_USER_TIMEOUT`, which overrides `probes_max`.
    user_timeout_ns: Option<u64>,
}

impl Keepalive {
    /// Reads the settings from a socket's options. Returns `None` unless the program turned on `SO_KEEPALIVE`.
    fn from_socket(socket: &Socket) -> Option<Self> {
        if socket.option(SO_KEEPALIVE)? == 0 {
            return None;
        }
        let duration_ns = |option, default_s| socket.option(option).unwrap_or(default_s) as u64 * SECOND_NS;
        Some(Self {
            idle_ns: duration_ns(TCP_KEEPIDLE, DEFAULT_KEEPALIVE_IDLE_S),
            interval_ns: duration_ns(TCP_KEEPINTVL, DEFAULT_KEEPALIVE_INTERVAL_S),
            probes_max: socket.option(TCP_KEEPCNT).unwrap_or(DEFAULT_KEEPALIVE_PROBES) as u32,
            user_timeout_ns: user_timeout_ns(socket),
        })
    }

    /// Whether a connection times out after this many unanswered probes, and `silence_ns` without traffic from the
    /// peer.
    fn has_timed_out(&self, unanswered_probes: u32, silence_ns: u64) -> bool {
        match self.user_timeout_ns {
            Some(timeout_ns) => unanswered_probes > 0 && silence_ns >= timeout_ns,
            None => unanswered_probes >= self.probes_max,
        }
    }
}

/// The result of sending a TCP keepalive probe.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ProbeOutcome {
    /// The peer acknowledges the probe.
    Acknowledged,
    /// The peer's machine doesn't know the connection, and responds with a reset.
    Reset,
    /// Nothing comes back. `reaches_peer` is true if only the link back to the sender is cut.
    Unanswered { reaches_peer: bool },
}

impl Wire {
    /// Simulates a firewall that forgets the established TCP connections between two machines, and silently drops all
    /// of their packets from now on. Returns the number of open sockets that this newly affects.
    pub fn forget(&mut self, one: u32, other: u32, memory: &mut Memory) -> usize {
        let sockets = &memory.net().sockets;
        let mut affected = 0;
        for (slot, endpoint) in self.endpoints.iter_mut().enumerate() {
            let Some(endpoint) = endpoint else { continue };
            // A server's socket counts as connected while its client is still waiting for the SYN-ACK.
            let is_established = endpoint.peer.is_none_or(|peer| sockets[peer as usize].state == State::Connected);
            if is_established && sockets[slot].is_between(one, other) && !endpoint.is_forgotten {
                endpoint.is_forgotten = true;
                affected += usize::from(!endpoint.is_closed);
            }
        }
        self.needs_silence_check = true;
        affected
    }

    /// If a fault changed the network since the last call, finds the TCP connections whose peer would not acknowledge a
    /// keepalive probe, and schedules their probes.
    pub(super) fn find_silent_connections(&mut self, memory: &mut Memory) {
        if !std::mem::take(&mut self.needs_silence_check) {
            return;
        }
        memory.net().has_silence = false;
        for slot in 0..self.endpoints.len() as u32 {
            self.check_silence(slot, memory);
        }
    }

    /// Checks whether the peer of the socket in `slot` would acknowledge a keepalive probe. If not, marks the socket as
    /// silent, and schedules its first probe if it uses keepalive.
    pub(super) fn check_silence(&mut self, slot: u32, memory: &mut Memory) {
        let now_ns = memory.kernel().schedule.now_ns;
        let socket = memory.net().sockets[slot as usize];
        let is_silent = socket.is_stream_with_peer() && self.probe_outcome(slot, &socket) != ProbeOutcome::Acknowledged;
        let Some(Some(endpoint)) = self.endpoints.get_mut(slot as usize) else { return };
        let was_silent = std::mem::replace(&mut endpoint.is_silent, is_silent);
        if !is_silent || endpoint.is_closed {
            return;
        }

        // From now on, the shim reports when a program changes its timeout options.
        memory.net().has_silence = true;
        if endpoint.is_blocked() {
            // The peer can no longer announce that it has room, so retry the blocked data now.
            self.deliveries.insert((now_ns, slot));
        }
        if endpoint.unanswered_probes == 0
            && let Some(Keepalive { idle_ns, .. }) = Keepalive::from_socket(&socket)
        {
            if !was_silent {
                // Account for the probes that were not simulated: one per idle period, all of them acknowledged.
                let acknowledged_probes = now_ns.saturating_sub(endpoint.last_heard_ns) / idle_ns;
                endpoint.last_heard_ns += acknowledged_probes * idle_ns;
            }
            let probe_ns = now_ns.max(endpoint.last_heard_ns + idle_ns);
            self.schedule_probe(slot, probe_ns);
        }
    }

    /// Schedules the next keepalive probe of the socket in `slot`, replacing any that was already scheduled.
    fn schedule_probe(&mut self, slot: u32, at_ns: u64) {
        let Some(endpoint) = self.endpoint(slot) else { return };
        let previous_ns = std::mem::replace(&mut endpoint.next_probe_ns, at_ns);
        self.keepalive_probes.remove(&(previous_ns, slot));
        self.keepalive_probes.insert((at_ns, slot));
    }

    /// Sends the keepalive probes that are due. Returns the time of the next one, or `u64::MAX` if there is none.
    pub(super) fn send_due_probes(&mut self, memory: &mut Memory) -> u64 {
        let now_ns = memory.kernel().schedule.now_ns;
        while let Some(&(at_ns, slot)) = self.keepalive_probes.first() {
            if at_ns > now_ns + COALESCE_NS {
                return at_ns;
            }
            self.keepalive_probes.pop_first();
            // The socket may be gone by now, and another one may have its slot.
            if self.endpoint(slot).is_some_and(|endpoint| endpoint.next_probe_ns == at_ns) {
                self.send_probe(slot, at_ns, memory);
            }
        }
        u64::MAX
    }

    /// Handles the keepalive timer of the socket in `slot`. If the probe goes unanswered, schedules the next one, or
    /// aborts the connection once it has timed out.
    fn send_probe(&mut self, slot: u32, now_ns: u64, memory: &mut Memory) {
        let socket = memory.net().sockets[slot as usize];
        let outcome = self.probe_outcome(slot, &socket);
        let Some(endpoint) = self.endpoint(slot) else { return };
        endpoint.next_probe_ns = 0;
        if endpoint.is_closed {
            return;
        }
        let Some(keepalive) = Keepalive::from_socket(&socket) else { return };
        let reaches_peer = match outcome {
            ProbeOutcome::Acknowledged => return endpoint.heard_from_peer(now_ns),
            ProbeOutcome::Reset => return self.abort(slot, libc::ECONNRESET, memory),
            ProbeOutcome::Unanswered { reaches_peer } => reaches_peer,
        };

        let silence_ns = now_ns.saturating_sub(endpoint.last_heard_ns);
        let wait_ns = if !endpoint.in_flight.is_empty() {
            // The retransmission timeout applies while data is in flight.
            keepalive.idle_ns
        } else if silence_ns < keepalive.idle_ns {
            keepalive.idle_ns - silence_ns
        } else if keepalive.has_timed_out(endpoint.unanswered_probes, silence_ns) {
            // A machine that gives up sends a reset.
            if reaches_peer && let Some(peer) = endpoint.peer {
                self.abort(peer, libc::ECONNRESET, memory);
            }
            self.abort(slot, libc::ETIMEDOUT, memory);
            return;
        } else {
            endpoint.unanswered_probes += 1;
            keepalive.interval_ns
        };
        self.schedule_probe(slot, now_ns + wait_ns);
    }

    /// Works out what would happen to a keepalive probe that the socket in `slot` sent now. It changes nothing, and
    /// ignores random packet loss.
    fn probe_outcome(&mut self, slot: u32, socket: &Socket) -> ProbeOutcome {
        let Some(endpoint) = self.endpoint(slot) else { return ProbeOutcome::Reset };
        let peer = endpoint.peer;
        let is_forgotten = endpoint.is_forgotten;
        let Some(to) = socket.other_host().filter(|to| *to < self.hosts && !self.down.contains(to)) else {
            return ProbeOutcome::Unanswered { reaches_peer: false };
        };
        if is_forgotten || self.links.get(socket.host, to).cut {
            return ProbeOutcome::Unanswered { reaches_peer: false };
        }
        if self.links.get(to, socket.host).cut {
            return ProbeOutcome::Unanswered { reaches_peer: true };
        }
        match peer.and_then(|peer| self.endpoint(peer)) {
            None => ProbeOutcome::Reset,
            // The peer is closed, but sent no FIN, so it must have aborted the connection.
            Some(peer) if peer.is_finished() && !socket.is_at_end => ProbeOutcome::Reset,
            Some(_) => ProbeOutcome::Acknowledged,
        }
    }
}
