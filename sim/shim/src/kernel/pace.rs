//! The time that disks take, and the calls after which the harness gets the turn at once.
//!
//! A sync that takes time leaves a window in which other threads go on, although nothing is durable yet. A fault can
//! strike at a call only if nothing runs between the call and the harness.

use super::{
    Kernel,
    failable::Failing,
    net::HOSTS,
    record::Kind,
    schedule::{Key, State, Wait, WaitKind},
};

/// The beginning of the note about a message. `<` or `>`, and the number of the other host follow.
pub const MESSAGE: &str = "\0message ";

/// The most threads that stay in a call at one time.
const HOLDS: usize = 8;

/// The wait of a held thread. Only its bits tell it from any other wait for a time.
pub(crate) const HELD: Wait = Wait { kind: WaitKind::Time, bits: 1, key: Key::NONE };

/// The pace of all disks. At first, no call takes time, and none is watched.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Pace {
    /// The mean time of a sync.
    pub sync_ns: u64,
    /// The time before which no sync of each host ends.
    pub stalled_until_ns: [u64; HOSTS],
    /// The kinds of entries that give the harness the turn, with one bit for each [`Kind`].
    pub watched_kinds: u32,
    /// The hosts on which they do so, with one bit for each.
    pub watched_hosts: u64,
    /// Whether the messages of these hosts do so, too.
    pub watches_messages: bool,
    /// Whether the running call has made such an entry.
    pub has_news: bool,
    /// The id of the thread that has made the last one.
    pub reporter: u32,
    /// Threads that stay in such a call, by id, each until a time.
    holds: [(u32, u64); HOLDS],
    /// The number of times that the holds of each host have been ended early.
    releases: [u32; HOSTS],
    /// The calls that can fail, as far as the harness watches them.
    #[doc(hidden)]
    pub failing: Failing,
}

impl Pace {
    pub(super) const NONE: Self = Self {
        sync_ns: 0,
        stalled_until_ns: [0; HOSTS],
        watched_kinds: 0,
        watched_hosts: 0,
        watches_messages: false,
        has_news: false,
        reporter: 0,
        holds: [(0, 0); HOLDS],
        releases: [0; HOSTS],
        failing: Failing::NONE,
    };

    /// The last reporter stays in its call until a time. It takes the place of the hold that ends first.
    pub fn hold(&mut self, until_ns: u64) {
        if let Some(hold) = self.holds.iter_mut().min_by_key(|hold| hold.1) {
            *hold = (self.reporter, until_ns);
        }
    }

    /// Takes away the hold of a thread, which may go on with another goroutine. Returns its end, or zero.
    pub(crate) fn take_hold(&mut self, thread: u32) -> u64 {
        let until_ns = self.held_until_ns(thread);
        self.holds.iter_mut().filter(|hold| hold.0 == thread).for_each(|hold| *hold = (0, 0));
        until_ns
    }

    /// The time until which a thread stays in its call.
    pub fn held_until_ns(&self, thread: u32) -> u64 {
        self.holds.iter().filter(|hold| hold.0 == thread).map(|hold| hold.1).max().unwrap_or(0)
    }
}

impl Kernel {
    /// The running call makes an entry of the record.
    pub fn notice_entry(&mut self, kind: Kind) {
        let pace = &mut self.pace;
        pace.has_news |=
            pace.watched_kinds >> kind as u32 & 1 != 0 && pace.watched_hosts >> self.schedule.host() & 1 != 0;
    }

    /// Ends the holds of all threads and goroutines of a host.
    #[doc(hidden)]
    pub fn end_holds(&mut self, host: u32) {
        self.pace.releases[host as usize] += 1;
        for slot in 0..self.schedule.threads_used {
            let thread = self.schedule.threads[slot as usize];
            if thread.state == State::Free || self.schedule.processes[thread.process as usize].host != host {
                continue;
            }
            self.pace.take_hold(thread.tid);
            if thread.state == State::Waiting && thread.wait == HELD {
                self.schedule.set_state(slot, State::Ready);
            }
        }
    }

    /// A number that changes when the holds of the running thread's host end early.
    pub(crate) fn releases(&self) -> u32 {
        self.pace.releases[self.schedule.host() as usize]
    }

    /// The time at which a sync ends that begins now. It takes between half and one and a half times the mean.
    pub fn sync_end_ns(&mut self, has_work: bool) -> u64 {
        let (mean_ns, now_ns) = (if has_work { self.pace.sync_ns } else { 0 }, self.schedule.now_ns);
        let stalled_ns = self.pace.stalled_until_ns.get(self.schedule.host() as usize).copied().unwrap_or(0);
        let spread = now_ns.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 24;
        stalled_ns.max(now_ns + mean_ns / 2 + spread % mean_ns.max(1))
    }
}
