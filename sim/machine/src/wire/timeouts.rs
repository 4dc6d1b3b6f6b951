//! TCP: when a host gives up a connection that gets no answers.
//!
//! A keepalive probe changes nothing as long as it is answered. So the wire sends probes only on *silent*
//! connections, to which the network or the other host gives no answer, and looks for them only after a change.

use super::{
    TOGETHER_NS, Wire,
    streams::{End, Parcel},
};
use crate::{
    kernel::net::{Socket, State},
    memory::Memory,
};

const SECOND_NS: u64 = 1_000_000_000;

/// The first wait before TCP sends again, for data and for a new connection.
pub const AGAIN_NS: u64 = 200_000_000;
pub const CONNECT_AGAIN_NS: u64 = SECOND_NS;

/// The time for which TCP sends the same data again: 15 times, the default of `tcp_retries2`.
const DATA_NS: u64 = 924_600_000_000;

/// The time after which a host knows that an address of its own network is free.
const MISSING_NS: u64 = 3 * SECOND_NS;

/// Options of sockets, by level and name.
const KEEPALIVE: u32 = 1 << 16 | 9;
const KEEPALIVE_IDLE: u32 = 6 << 16 | 4;
const KEEPALIVE_INTERVAL: u32 = 6 << 16 | 5;
const KEEPALIVE_COUNT: u32 = 6 << 16 | 6;
const CONNECT_COUNT: u32 = 6 << 16 | 7;
const USER_TIMEOUT: u32 = 6 << 16 | 18;

/// The option `TCP_USER_TIMEOUT`, if the program has set it.
fn user_timeout_ns(socket: &Socket) -> Option<u64> {
    socket.option(USER_TIMEOUT).filter(|millis| *millis > 0).map(|millis| millis as u64 * 1_000_000)
}

/// The time after which TCP gives up data that is not acknowledged.
pub fn of_data_ns(socket: &Socket) -> u64 {
    // The real kernel measures from the second time that it sends again.
    user_timeout_ns(socket).map_or(DATA_NS, |timeout_ns| timeout_ns + 2 * AGAIN_NS)
}

/// The time after which TCP gives up a request for a connection.
pub fn of_connect_ns(socket: &Socket, is_missing: bool) -> u64 {
    let count = socket.option(CONNECT_COUNT).unwrap_or(6) as u32;
    let most_ns = if is_missing { MISSING_NS } else { CONNECT_AGAIN_NS * ((2 << count.min(30)) - 1) };
    user_timeout_ns(socket).map_or(most_ns, |timeout_ns| timeout_ns.clamp(CONNECT_AGAIN_NS, most_ns))
}

/// The keepalive options of a socket.
struct Keepalive {
    idle_ns: u64,
    interval_ns: u64,
    count: u32,
    user_timeout_ns: Option<u64>,
}

impl Keepalive {
    /// The options, if the program has switched them on.
    fn of(socket: &Socket) -> Option<Self> {
        socket.option(KEEPALIVE).filter(|is_on| *is_on != 0)?;
        let seconds = |option, default| socket.option(option).unwrap_or(default) as u64 * SECOND_NS;
        Some(Self {
            idle_ns: seconds(KEEPALIVE_IDLE, 7200),
            interval_ns: seconds(KEEPALIVE_INTERVAL, 75),
            count: socket.option(KEEPALIVE_COUNT).unwrap_or(9) as u32,
            user_timeout_ns: user_timeout_ns(socket),
        })
    }

    /// Whether the host gives up after so many probes without an answer.
    fn gives_up(&self, probes: u32, silence_ns: u64) -> bool {
        match self.user_timeout_ns {
            Some(timeout_ns) => probes > 0 && silence_ns >= timeout_ns,
            None => probes >= self.count,
        }
    }
}

/// The fate of a probe.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Answer {
    /// The other host confirms it.
    Alive,
    /// The other host does not know the connection.
    Reset,
    /// Nothing returns. The probe may have arrived.
    Nothing { arrives: bool },
}

impl Wire {
    /// A firewall between two hosts forgets their connections: from now on, nothing passes on them. Returns the
    /// number of their ends.
    pub fn forget(&mut self, one: u32, other: u32, memory: &mut Memory) -> usize {
        let sockets = &memory.net().sockets;
        let is_connected = |slot: u32| sockets[slot as usize].state == State::Connected;
        let mut count = 0;
        for (slot, end) in self.ends.iter_mut().enumerate() {
            let Some(end) = end.as_mut().filter(|end| end.other.is_none_or(is_connected)) else { continue };
            if sockets[slot].is_between(one, other) && !std::mem::replace(&mut end.is_forgotten, true) {
                count += usize::from(!end.is_closed);
            }
        }
        self.has_changed = true;
        count
    }

    /// Looks for silent connections if something has changed, and plans their next probes.
    pub(super) fn find_silent(&mut self, memory: &mut Memory) {
        if !std::mem::take(&mut self.has_changed) {
            return;
        }
        memory.net().has_silence = false;
        for slot in 0..self.ends.len() as u32 {
            self.judge_silence(slot, memory);
        }
    }

    /// Finds out whether a connection is silent, and plans its next probe.
    pub(super) fn judge_silence(&mut self, slot: u32, memory: &mut Memory) {
        let now_ns = memory.kernel().schedule.now_ns;
        let socket = memory.net().sockets[slot as usize];
        let is_silent = socket.is_stream_with_peer() && self.answer(slot, &socket) != Answer::Alive;
        let Some(end) = self.ends.get_mut(slot as usize).and_then(Option::as_deref_mut) else { return };
        let was_silent = std::mem::replace(&mut end.is_silent, is_silent);
        if !is_silent || end.is_closed {
            return;
        }
        memory.net().has_silence = true;
        if matches!(end.parcels.front(), Some((_, Parcel::Rest(_)))) {
            // The other host does not say any more that it has space.
            self.due.insert((now_ns, slot));
        }
        if let Some(Keepalive { idle_ns, .. }) = Keepalive::of(&socket).filter(|_| end.probes == 0) {
            if !was_silent {
                // All probes until now were answered.
                end.heard_ns += now_ns.saturating_sub(end.heard_ns) / idle_ns * idle_ns;
            }
            let next_ns = now_ns.max(end.heard_ns + idle_ns);
            self.plan_probe(slot, next_ns);
        }
    }

    fn plan_probe(&mut self, slot: u32, at_ns: u64) {
        let Some(end) = self.end(slot) else { return };
        let before_ns = std::mem::replace(&mut end.probe_ns, at_ns);
        self.probes.remove(&(before_ns, slot));
        self.probes.insert((at_ns, slot));
    }

    /// Sends the probes that are due. Returns the time of the next one.
    pub(super) fn send_probes(&mut self, memory: &mut Memory) -> u64 {
        let now_ns = memory.kernel().schedule.now_ns;
        while let Some(&(at_ns, slot)) = self.probes.first() {
            if at_ns > now_ns + TOGETHER_NS {
                return at_ns;
            }
            self.probes.pop_first();
            if self.end(slot).is_some_and(|end| end.probe_ns == at_ns) {
                self.send_probe(slot, at_ns, memory);
            }
        }
        u64::MAX
    }

    fn send_probe(&mut self, slot: u32, now_ns: u64, memory: &mut Memory) {
        let socket = memory.net().sockets[slot as usize];
        let answer = self.answer(slot, &socket);
        let Some(end) = self.end(slot) else { return };
        end.probe_ns = 0;
        let Some(keepalive) = Keepalive::of(&socket).filter(|_| !end.is_closed) else { return };
        let arrives = match answer {
            Answer::Alive => return end.hear(now_ns),
            Answer::Reset => return self.break_off(slot, libc::ECONNRESET, memory),
            Answer::Nothing { arrives } => arrives,
        };
        let silence_ns = now_ns.saturating_sub(end.heard_ns);
        let wait_ns = if !end.parcels.is_empty() {
            // Data on its way has a timeout of its own.
            keepalive.idle_ns
        } else if silence_ns < keepalive.idle_ns {
            keepalive.idle_ns - silence_ns
        } else if keepalive.gives_up(end.probes, silence_ns) {
            if let Some(other) = end.other.filter(|_| arrives) {
                self.break_off(other, libc::ECONNRESET, memory);
            }
            return self.break_off(slot, libc::ETIMEDOUT, memory);
        } else {
            end.probes += 1;
            keepalive.interval_ns
        };
        self.plan_probe(slot, now_ns + wait_ns);
    }

    /// How the other host answers a probe now.
    fn answer(&mut self, slot: u32, socket: &Socket) -> Answer {
        let Some(end) = self.end(slot) else { return Answer::Reset };
        let (other, is_forgotten) = (end.other, end.is_forgotten);
        let to = socket.other_host().filter(|to| !is_forgotten && *to < self.hosts && !self.down.contains(to));
        let Some(to) = to.filter(|to| !self.links.get(socket.host, *to).cut) else {
            return Answer::Nothing { arrives: false };
        };
        if self.links.get(to, socket.host).cut {
            return Answer::Nothing { arrives: true };
        }
        // A program that closes a socket without an end for the other side resets the connection.
        let is_gone = |end: &mut End| end.is_closed && end.parcels.is_empty() && !socket.is_at_end;
        let is_known = other.and_then(|other| self.end(other)).is_some_and(|end| !is_gone(end));
        if is_known { Answer::Alive } else { Answer::Reset }
    }
}
