//! Avoids switching to a thread in `poll`, `select` or `epoll_wait` that would find no descriptor ready.
//!
//! Closing a file or receiving a packet wakes all threads on the machine that wait for a change. Most of them find
//! nothing ready, and go back to waiting. If the scheduler knows that in advance, it puts the thread back to sleep
//! without a context switch. The thread still takes part in the random choice of the next thread, so the run is the
//! same as without this optimisation.
//!
//! A thread is *idle* from the moment that its real poll call finds nothing, until one of these events:
//!
//! * Any thread of its process runs, or the process receives a signal.
//! * A pipe, a Unix socket, a timer or a process changes. Machines can share some of these, so this affects them all.
//! * The harness uses its end of a network socket that the process has ever polled.
//!
//! This assumes that no other process changes the set of descriptors that the thread polls. Once that becomes possible
//! on a machine, none of its threads counts as idle again.

use super::{
    bits::set_bits,
    process::PROCESSES,
    schedule::{Schedule, State},
    signal::FREE,
};

/// The number of bits in a mask of sockets. Each socket uses the bit of its slot modulo this number. Sockets that share
/// a bit only cause needless thread switches.
const SOCKET_BITS: u32 = u64::BITS;

/// Tracks which polling threads found nothing ready, and the events that could have made a descriptor ready since.
#[repr(C)]
pub(crate) struct Pollers {
    /// The number of events so far that may have made a descriptor ready. It serves as their sequence number.
    event_count: u64,
    /// The sequence number of the last event that may have made any descriptor ready.
    last_global_event: u64,
    /// For each bit in a mask of sockets, the sequence number of the last event on one of its sockets.
    last_socket_events: [u64; SOCKET_BITS as usize],
    /// A bit mask of the simulated machines on which one process may change the descriptors that another one polls.
    /// Polling threads on these machines are never skipped.
    hosts_sharing_descriptors: u64,
    /// The polling state of the process in each slot.
    processes: [PollState; PROCESSES],
}

/// The sockets that one process polls, and which of its threads, if any, is known to have nothing ready.
#[repr(C)]
#[derive(Clone, Copy)]
struct PollState {
    /// A bit mask of the sockets that the process or its ancestors have ever polled; see [`SOCKET_BITS`].
    polled_sockets: u64,
    /// The value of [`Pollers::event_count`] when `idle_thread` polled. Later events may have made it ready.
    last_seen_event: u64,
    /// The slot of the thread whose last poll found nothing ready, or [`FREE`].
    idle_thread: u32,
}

impl PollState {
    /// The state of a process that has not polled anything.
    const NEW: Self = Self { polled_sockets: 0, last_seen_event: 0, idle_thread: FREE };
}

impl Pollers {
    /// The initial state, in which no thread has polled.
    pub(super) const NONE: Self = Self {
        event_count: 0,
        last_global_event: 0,
        last_socket_events: [0; _],
        hosts_sharing_descriptors: 0,
        processes: [PollState::NEW; PROCESSES],
    };

    /// Resets the polling state for a new process. It inherits the epoll instances of its parent, if it has one, and
    /// so counts as polling the same sockets.
    pub(super) fn add_process(&mut self, process: u32, parent: u32) {
        let polled_sockets = self.processes.get(parent as usize).map_or(0, |parent| parent.polled_sockets);
        self.processes[process as usize] = PollState { polled_sockets, ..PollState::NEW };
    }

    /// Records that any descriptor may have become ready, so that every polling thread must really check again.
    pub(super) fn note_change(&mut self) {
        self.event_count += 1;
        self.last_global_event = self.event_count;
    }

    /// Forgets that a thread of `process` found no descriptor ready, so that it really polls again when it is woken.
    pub(crate) fn clear_idle_thread(&mut self, process: u32) {
        self.processes[process as usize].idle_thread = FREE;
    }

    /// Permanently stops skipping polling threads on the machines in the bit mask `hosts`, because a process there may
    /// be able to change the descriptors that another one polls.
    pub(crate) fn note_shared_descriptors(&mut self, hosts: u64) {
        self.hosts_sharing_descriptors |= hosts;
    }

    /// Returns whether the thread in `slot` found nothing ready when it last polled, and nothing has happened since
    /// that could change that. `process` and `host` are its process and machine.
    fn is_still_idle(&self, slot: u32, process: u32, host: u32) -> bool {
        let PollState { polled_sockets, last_seen_event, idle_thread } = self.processes[process as usize];
        idle_thread == slot
            && self.last_global_event <= last_seen_event
            && self.hosts_sharing_descriptors >> host & 1 == 0
            && set_bits(polled_sockets).all(|bit| self.last_socket_events[bit] <= last_seen_event)
    }
}

impl Schedule {
    /// Records that the running process polls the socket in `slot`, so that activity on that socket makes the polling
    /// thread run again.
    pub(crate) fn note_polled_socket(&mut self, slot: u32) {
        self.pollers.processes[self.process() as usize].polled_sockets |= 1 << (slot % SOCKET_BITS);
    }

    /// Records that the harness used its ends of some sockets, which may have made the sockets ready, so that the
    /// threads that poll them run again. In the mask `sockets`, a socket's bit is its slot modulo 64.
    pub fn wire_used(&mut self, sockets: u64) {
        let pollers = &mut self.pollers;
        pollers.event_count += 1;
        for bit in set_bits(sockets) {
            pollers.last_socket_events[bit] = pollers.event_count;
        }
    }

    /// Marks the running thread as having no descriptor ready, so that needless wake-ups skip it. The shim calls this
    /// just before each real poll, and clears the mark when the program's call returns.
    pub(crate) fn mark_poller_idle(&mut self) {
        let state = &mut self.pollers.processes[self.process() as usize];
        state.idle_thread = self.holder;
        state.last_seen_event = self.pollers.event_count;
    }

    /// Puts the thread that was chosen to run back to sleep if it is polling and is certain to find nothing ready.
    /// Returns true if it did so, and false if the thread has to run.
    pub(super) fn skip_idle_poller(&mut self, slot: u32) -> bool {
        let thread = &self.threads[slot as usize];
        let process = thread.process;
        let can_skip = self.pollers.is_still_idle(slot, process, self.processes[process as usize].host)
            && !thread.timed_out
            && !thread.interrupted
            // The slot of a thread that exited is freed by the next thread that really runs.
            && self.leaving_thread == FREE;
        if can_skip {
            self.set_state(slot, State::Waiting);
        } else {
            self.pollers.clear_idle_thread(process);
        }
        can_skip
    }
}
