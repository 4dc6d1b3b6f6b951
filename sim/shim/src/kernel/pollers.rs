//! Finds the threads in `poll`, `select` and `epoll_wait` that were woken in vain.
//!
//! A closed file or a packet wakes all threads of the host that wait for a change. Most find no ready descriptor, and
//! wait again. If the schedule knows that beforehand, it lets such a thread wait again without a switch. The thread
//! still takes part in the draw, so the run is the same.
//!
//! A thread is *idle* from a real call that has found nothing, until one of these events:
//!
//! * Any thread of its process runs, or the process gets a signal.
//! * A pipe, a Unix socket, a timer or a process changes. Hosts can share some of these, so all hosts count.
//! * The wire uses its end of a socket that the process has ever polled.
//!
//! That requires that no other process changes which descriptors the thread polls. If one could, no thread of the host
//! counts as idle any more.

use super::{
    process::PROCESSES,
    schedule::{Schedule, State},
    signal::FREE,
};

/// Sockets whose slots are equal modulo this number count as one.
const SOCKET_BITS: u32 = u64::BITS;

/// The idle threads, and the events that could make their descriptors ready. Events are numbered from 1.
#[repr(C)]
pub(crate) struct Pollers {
    events: u64,
    /// The last event that concerns all threads, and the last one of each socket.
    last_change: u64,
    last_of_sockets: [u64; SOCKET_BITS as usize],
    /// The hosts on which processes may share a set of descriptors, as bits.
    sharing_hosts: u64,
    processes: [Poller; PROCESSES],
    /// Whether `epoll_ctl` wakes the threads that wait for its set. An old plan can have this fix without its version.
    pub(crate) control_wakes: bool,
}

#[repr(C)]
#[derive(Clone, Copy)]
struct Poller {
    /// The sockets that the process or its ancestors have polled, as bits.
    sockets: u64,
    /// The last event before its idle thread found nothing.
    seen: u64,
    /// The slot of that thread, or [`FREE`].
    idle: u32,
}

impl Poller {
    const NEW: Self = Self { sockets: 0, seen: 0, idle: FREE };
}

impl Pollers {
    pub(super) const NONE: Self = Self {
        events: 0,
        last_change: 0,
        last_of_sockets: [0; _],
        sharing_hosts: 0,
        processes: [Poller::NEW; PROCESSES],
        control_wakes: false,
    };

    /// A new process inherits the epoll instances of its parent, if it has one.
    pub(super) fn add_process(&mut self, process: u32, parent: u32) {
        let sockets = self.processes.get(parent as usize).map_or(0, |parent| parent.sockets);
        self.processes[process as usize] = Poller { sockets, ..Poller::NEW };
    }

    /// Any descriptor may have become ready.
    pub(super) fn note_change(&mut self) {
        self.events += 1;
        self.last_change = self.events;
    }

    /// The idle thread of a process, if there is one, must look at its descriptors again.
    pub(crate) fn end_idleness(&mut self, process: u32) {
        self.processes[process as usize].idle = FREE;
    }

    /// Processes of the hosts that are the bits of a number may change the descriptors that others poll.
    pub(crate) fn share_descriptors(&mut self, hosts: u64) {
        self.sharing_hosts |= hosts;
    }
}

/// The positions of the bits of a number.
fn positions(bits: u64) -> impl Iterator<Item = usize> {
    super::queues::slots(0, bits).map(|position| position as usize)
}

impl Schedule {
    /// From now on, a descriptor that is ready when it joins an epoll set wakes the threads that wait for the set.
    pub fn wake_at_epoll_ctl(&mut self) {
        self.pollers.control_wakes = true;
    }

    /// The running process polls the socket in a slot.
    pub(crate) fn poll_socket(&mut self, slot: u32) {
        self.pollers.processes[self.process() as usize].sockets |= 1 << (slot % SOCKET_BITS);
    }

    /// The wire has used its ends of some sockets. Each sets the bit of its slot modulo 64.
    pub fn wire_used(&mut self, sockets: u64) {
        let pollers = &mut self.pollers;
        pollers.events += 1;
        positions(sockets).for_each(|socket| pollers.last_of_sockets[socket] = pollers.events);
    }

    /// The running thread has found no ready descriptor.
    pub(crate) fn begin_idleness(&mut self) {
        let poller = &mut self.pollers.processes[self.process() as usize];
        (poller.idle, poller.seen) = (self.holder, self.pollers.events);
    }

    /// Lets a chosen thread wait again if it would find nothing. Returns false if it needs the turn.
    pub(super) fn keep_waiting(&mut self, slot: u32) -> bool {
        let thread = &self.threads[slot as usize];
        let pollers = &self.pollers;
        let (process, Poller { sockets, seen, idle }) = (thread.process, pollers.processes[thread.process as usize]);
        let is_in_vain = idle == slot
            && !(thread.timed_out || thread.interrupted)
            && pollers.last_change <= seen
            && pollers.sharing_hosts >> self.processes[process as usize].host & 1 == 0
            && positions(sockets).all(|socket| pollers.last_of_sockets[socket] <= seen)
            // The next thread that really runs frees the slot of one that has ended.
            && self.leaving_thread == u32::MAX;
        if is_in_vain {
            self.set_state(slot, State::Waiting);
        } else {
            self.pollers.end_idleness(process);
        }
        is_in_vain
    }
}
