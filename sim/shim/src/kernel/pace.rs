//! Sync latency, and the calls at which the harness can inject a fault or suspend a thread.
//!
//! While a slow sync is in progress, other threads keep running although nothing is durable yet.
//!
//! To inject a fault right after a call, the harness must run before any other thread does. So the harness lists the
//! calls that it *watches* here. At such a call, it can also start a *hold*, which keeps the calling thread suspended
//! in the call while the other threads run.

use super::{
    Kernel,
    failable::FailableCalls,
    net::HOSTS,
    record::Kind,
    schedule::{Key, State, Wait, WaitKind},
};

/// The prefix of the text with which the shim tells the harness about a network message, for plan steps that wait for
/// one. `>` follows for a sent message or `<` for a received one, and then the index of the other machine.
pub const MESSAGE: &str = "\0message ";

/// The maximum number of threads that the harness has asked to suspend, and that have not yet picked up the request.
const PENDING_HOLDS_MAX: usize = 8;

/// The wait of a thread that a `hold` step has suspended. Its `bits` distinguish it from an ordinary sleep, so that
/// [`Kernel::end_holds`] can wake it early.
pub(crate) const HOLD_WAIT: Wait = Wait { kind: WaitKind::Time, bits: 1, key: Key::NONE };

/// The wait of a sync on a stalled disk, which [`Kernel::shorten_stall`] wakes early.
pub(crate) const STALLED_SYNC_WAIT: Wait = Wait { kind: WaitKind::Time, bits: 2, key: Key::NONE };

/// The harness's request to suspend a thread in its current call. The thread picks up the request when it next runs.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
struct PendingHold {
    tid: u32,
    /// The simulated time at which the thread may continue.
    until_ns: u64,
}

impl PendingHold {
    /// An unused entry in the table of holds.
    const NONE: Self = Self { tid: 0, until_ns: 0 };
}

/// The sync latency of the disks, and the calls that the harness *watches*: those at which it runs at once, so that it
/// can inject a fault. Initially, syncs take no time, and no call is watched.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// The mean duration of a sync.
    pub sync_ns: u64,
    /// For each machine, the simulated time before which none of its syncs completes.
    pub stalled_until_ns: [u64; HOSTS],
    /// A bit mask of the [`Kind`]s of file operations and output that the harness watches. A call that logs one of them
    /// lets the harness run before it returns.
    pub watched_kinds: u32,
    /// A bit mask of the simulated machines whose calls are watched.
    pub watched_hosts: u64,
    /// Whether calls that send or receive network messages are watched too.
    pub watches_messages: bool,
    /// Whether the current call did something that the harness watches, so that the harness must run before the call
    /// returns.
    pub has_news: bool,
    /// The ID of the thread that last stopped for the harness at a watched call or function.
    pub reporter: u32,
    pending_holds: [PendingHold; PENDING_HOLDS_MAX],
    /// For each machine, how many times [`Kernel::end_holds`] has released its suspended threads.
    hold_release_counts: [u32; HOSTS],
    /// The calls that the harness watches before they run, so that it can make them fail.
    pub failable_calls: FailableCalls,
}

impl Pace {
    /// The initial state, in which syncs take no time, and no call is watched.
    pub(super) const NONE: Self = Self {
        sync_ns: 0,
        stalled_until_ns: [0; HOSTS],
        watched_kinds: 0,
        watched_hosts: 0,
        watches_messages: false,
        has_news: false,
        reporter: 0,
        pending_holds: [PendingHold::NONE; PENDING_HOLDS_MAX],
        hold_release_counts: [0; HOSTS],
        failable_calls: FailableCalls::NONE,
    };

    /// Suspends the thread [`Pace::reporter`] in its call until the simulated time `until_ns`. If the table of such
    /// requests is full, this replaces the request that ends first.
    pub fn hold(&mut self, until_ns: u64) {
        if let Some(hold) = self.pending_holds.iter_mut().min_by_key(|hold| hold.until_ns) {
            *hold = PendingHold { tid: self.reporter, until_ns };
        }
    }

    /// Takes the harness's request to suspend the thread `tid`. Returns the simulated time until which the caller must
    /// suspend the thread, or zero if there is no such request.
    ///
    /// The request is removed because the shim may suspend only a goroutine, while the thread goes on to run others.
    pub(crate) fn take_hold(&mut self, tid: u32) -> u64 {
        let until_ns = self.held_until_ns(tid);
        for hold in &mut self.pending_holds {
            if hold.tid == tid {
                *hold = PendingHold::NONE;
            }
        }
        until_ns
    }

    /// Returns the simulated time until which the harness has asked to suspend the thread `tid`, or zero if no such
    /// request is pending.
    pub fn held_until_ns(&self, tid: u32) -> u64 {
        self.pending_holds.iter().filter(|hold| hold.tid == tid).map(|hold| hold.until_ns).max().unwrap_or(0)
    }
}

impl Kernel {
    /// Sets [`Pace::has_news`] if the harness watches this kind of file operation or output on the running thread's
    /// machine. The harness then runs before the current call returns.
    pub fn notice_entry(&mut self, kind: Kind) {
        let is_watched_kind = self.pace.watched_kinds >> kind as u32 & 1 != 0;
        if is_watched_kind && self.pace.watched_hosts >> self.schedule.host() & 1 != 0 {
            self.pace.has_news = true;
        }
    }

    /// Releases all threads and goroutines that `hold` steps have suspended on the machine `host`.
    pub fn end_holds(&mut self, host: u32) {
        self.pace.hold_release_counts[host as usize] += 1;
        for slot in 0..self.schedule.threads_used {
            let thread = self.schedule.threads[slot as usize];
            if thread.state == State::Free || self.schedule.processes[thread.process as usize].host != host {
                continue;
            }
            self.pace.take_hold(thread.tid);
            if thread.state == State::Waiting && thread.wait == HOLD_WAIT {
                self.schedule.set_state(slot, State::Ready);
            }
        }
    }

    /// Returns how many times [`Kernel::end_holds`] was called for the running thread's machine. A suspended thread or
    /// goroutine knows that it was released early when this number changes.
    pub(crate) fn hold_release_count(&self) -> u32 {
        self.pace.hold_release_counts[self.schedule.host() as usize]
    }

    /// Returns the simulated time at which a sync that starts now completes.
    ///
    /// A sync with something to write (`has_work`) takes between 0.5 and 1.5 times [`Pace::sync_ns`], and any other
    /// sync takes no time. A stalled disk delays both further.
    pub fn sync_end_ns(&mut self, has_work: bool) -> u64 {
        let now_ns = self.schedule.now_ns;
        let mean_ns = if has_work { self.pace.sync_ns } else { 0 };
        let jitter_ns = if mean_ns == 0 { 0 } else { self.schedule.sync_stream().below(mean_ns) };
        now_ns + mean_ns / 2 + jitter_ns
    }

    /// Returns the time at which the stall of the running thread's disk ends.
    pub(crate) fn stall_end_ns(&self) -> u64 {
        self.pace.stalled_until_ns.get(self.schedule.host() as usize).copied().unwrap_or(0)
    }

    /// Lets the stall of a machine's disk end at `until_ns`, also for the syncs that are waiting already.
    pub fn shorten_stall(&mut self, host: u32, until_ns: u64) {
        self.pace.stalled_until_ns[host as usize] = until_ns;
        for slot in 0..self.schedule.threads_used {
            let thread = self.schedule.threads[slot as usize];
            let is_stalled = thread.state == State::Waiting && thread.wait == STALLED_SYNC_WAIT;
            if is_stalled && self.schedule.processes[thread.process as usize].host == host {
                self.schedule.set_state(slot, State::Ready);
            }
        }
    }
}
