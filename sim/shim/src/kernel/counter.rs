//! The jump counter's part of the model: which processes count, and how their computation shares a machine's CPU.
//!
//! Counting makes a program slower, so a process counts only if it is likely to poll. If another process turns out to
//! need it, the harness starts the run again with [`Counter::counts_all`].

use super::{
    Kernel,
    net::HOSTS,
    queues::Queue,
    schedule::{NEVER, Schedule, THREADS},
};

/// The simulated time for one *tick*, which is a jump that the counter counts. Typical code runs about this fast.
pub const TICK_NS: u64 = 2;

/// A thread is in an endless loop after this many ticks without a system call, a clock read or an idle wait. That is
/// more than a fast CPU executes before the harness gives up on a thread that does not count.
pub const ENDLESS_TICKS: u64 = 1 << 34;

/// Takes the place of a system call's number for a thread that is waiting between two instructions.
pub const NO_CALL: usize = usize::MAX;

/// The settings and the shared state of the jump counter.
#[repr(C)]
pub struct Counter {
    /// A bit mask of the machines on which a process counts once it has something to poll, such as a second thread.
    pub hosts: u64,
    /// Whether all processes count, from their first system call on.
    pub counts_all: bool,
    /// Set if a loop ended the run. The first of the kernel's `end_details` is then an address in that loop.
    pub end: Option<CounterEnd>,
    /// The number of system calls with which processes that do not count have managed their heaps. A polling loop can
    /// make these too, so the harness does not take them for progress.
    pub allocation_calls: u64,
    /// Whether the last thread that the harness interrupted belongs to a test, and has no other thread or timer that it
    /// could be waiting for. This depends on real time.
    pub is_interrupted_thread_alone: bool,
    /// For each machine, the simulated time at which the time slices that have been computed so far are over.
    cpu_free_at_ns: [u64; HOSTS],
    /// For each thread slot, the ticks that count towards [`ENDLESS_TICKS`].
    silent_ticks: [u64; THREADS],
    /// The sum of the `silent_ticks` of the dead threads whose slots were reused.
    reused_slots_ticks: u64,
}

/// The reason why a loop ended a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum CounterEnd {
    /// A process that does not count is waiting in a loop, which it can never leave.
    NeedsCounter,
    /// A thread has reached [`ENDLESS_TICKS`].
    EndlessLoop,
}

impl Counter {
    /// The state in which no process counts.
    pub(super) const OFF: Self = Self {
        hosts: 0,
        counts_all: false,
        end: None,
        allocation_calls: 0,
        is_interrupted_thread_alone: false,
        cpu_free_at_ns: [0; HOSTS],
        silent_ticks: [0; THREADS],
        reused_slots_ticks: 0,
    };

    /// Prepares a slot for a new thread.
    pub(super) fn reuse_slot(&mut self, slot: u32) {
        self.reused_slots_ticks += core::mem::take(&mut self.silent_ticks[slot as usize]);
    }
}

impl Kernel {
    /// Returns a number that grows whenever a thread on the running thread's machine computes or makes a system call.
    pub(crate) fn work_on_machine(&self) -> u64 {
        let host = self.schedule.host() as usize;
        self.schedule.counter.cpu_free_at_ns[host] + self.costs[host].calls
    }
}

impl Schedule {
    /// Returns the ID of each live thread, and the simulated time that it has spent in what may be an endless loop.
    pub fn computations_ns(&self) -> impl Iterator<Item = (u32, u64)> {
        let live_slots = (0..self.threads_used as usize).filter(|slot| self.threads[*slot].is_alive());
        live_slots.map(|slot| (self.threads[slot].tid, self.counter.silent_ticks[slot] * TICK_NS))
    }

    /// Returns the total simulated time of the computations that were cut short, because their threads were killed.
    pub fn killed_computations_ns(&self) -> u64 {
        let dead_slots = (0..self.threads_used as usize).filter(|slot| !self.threads[*slot].is_alive());
        let ticks: u64 = dead_slots.map(|slot| self.counter.silent_ticks[slot]).sum();
        (ticks + self.counter.reused_slots_ticks) * TICK_NS
    }

    /// Updates [`Counter::is_interrupted_thread_alone`] for the running thread.
    pub(crate) fn note_whether_alone(&mut self) {
        let is_test = self.counter.hosts >> self.host() & 1 != 0;
        let has_timer = self.earliest_timeout_ns().min(self.alarm_ns) != NEVER;
        let runnable_count = self.queue(Queue::Ready).chain(self.queue(Queue::Yielded)).count();
        self.counter.is_interrupted_thread_alone = is_test && !has_timer && runnable_count == 1;
    }

    /// Returns the running thread's ticks that count towards [`ENDLESS_TICKS`].
    pub(crate) fn silent_ticks(&mut self) -> &mut u64 {
        &mut self.counter.silent_ticks[self.holder as usize]
    }

    /// Whether another thread's time slice occupies the CPU of the running thread's machine.
    pub(crate) fn is_cpu_taken(&self) -> bool {
        self.counter.cpu_free_at_ns[self.host() as usize] > self.now_ns
    }

    /// Queues `ns` of the running thread's computation on its machine's CPU, and returns the time at which it is done.
    /// Threads share one CPU, so the real cost of a simulated second does not grow with their number.
    pub(crate) fn take_cpu(&mut self, ns: u64) -> u64 {
        self.charge_cpu(ns);
        let free_at_ns = &mut self.counter.cpu_free_at_ns[self.host() as usize];
        *free_at_ns = self.now_ns.max(*free_at_ns) + ns;
        *free_at_ns
    }
}
