//! Simulates a busy host, by delaying a thread at the end of a system call while the other threads keep running.
//!
//! A race needs one thread to fall behind another, so only some threads are slow. Races are also mostly found at calls
//! that a thread rarely makes, such as its first ones, or one `rename` among thousands of reads. The chance of a delay
//! therefore falls with the number of times that the thread has made the same call.
//!
//! Each decision depends only on the seed, the thread, the call and that count. So if a run omits some delays, the
//! others stay where they were, and the `shrink` command can search for the delays that a failure needs. Delays and
//! stalls are assigned to *groups* by their hashes, and `shrink` removes whole groups.

use super::{call, random::Random, schedule::THREADS, sources::split, trace::mix};
use crate::calls::SYSCALL_NUMBER_LIMIT;

/// The prefix of the text with which the shim tells the harness that it delayed a thread. The call number, the delay in
/// nanoseconds and the thread's name follow, separated by spaces.
pub const DELAYED: &str = "\0delayed ";

/// The number of pseudo call numbers, which follow the real system call numbers. Mutex unlocks and timed waits are
/// hashed into this range, so that they can be counted per thread like system calls.
const PSEUDO_CALLS: usize = 512;

/// The number of groups into which delays and stalls are hashed, so that `shrink` can remove one group at a time. A
/// plan stores a set of groups as a bit mask in a knob, which has room for this many bits.
const GROUPS: u64 = 62;

/// The number of independent ways in which delays and stalls are divided into groups for `shrink`. The first grouping
/// goes by location, such as the call or the stall point. The others assign each delay or stall individually.
pub const GROUPINGS: usize = 3;

/// One in this many threads is chosen to be *slow*. Only slow threads are delayed after system calls and mutex unlocks.
const SLOW_THREAD_ONE_IN: u64 = 3;

/// The chance of a delay stops falling once a thread has made the same call this many times, so that the later tests of
/// a long suite are still delayed.
const CALL_COUNT_MAX: u32 = 256;

/// How long before a full second a test case starts, in the runs that let seconds begin inside cases.
pub const SECOND_LEAD_NS: u64 = 2_000_000;

/// The number of test cases whose start times are kept.
const CASE_STARTS_MAX: usize = 1 << 14;

/// Hashes the call site of a mutex unlock into a number beyond those of real system calls. The unlocks from that site
/// can then be counted and delayed like a system call.
pub(crate) fn unlock_call_number(return_address: usize) -> usize {
    SYSCALL_NUMBER_LIMIT + mix(0, return_address as u64) as usize % PSEUDO_CALLS
}

/// Hashes a kind of wait into a number beyond those of real system calls, so that each thread's waits of that kind can
/// be counted. Waits are of one kind if they use the same system call `call`, and have similar timeouts. `timeout_log2`
/// is the base-2 logarithm of the timeout in nanoseconds.
pub(crate) fn wait_call_number(call: usize, timeout_log2: u32) -> usize {
    SYSCALL_NUMBER_LIMIT + mix(call as u64, u64::from(timeout_log2) << 32) as usize % PSEUDO_CALLS
}

/// Returns the name of the call after which a thread was delayed, given the number that follows [`DELAYED`]. A number
/// beyond those of real system calls stands for a mutex unlock.
pub fn name(number: usize) -> &'static str {
    if number < SYSCALL_NUMBER_LIMIT { call::name(number) } else { "pthread_mutex_unlock" }
}

/// The delay settings of a run, and the call counts of each thread. When zeroed, it causes no delays.
#[repr(C)]
pub struct Delays {
    /// The upper bound on the length of a delay, or zero for no delays. The lower bound is a quarter of this value.
    pub longest_ns: u64,
    /// The chance of a delay, in percent, when a slow thread makes a particular call for the first time.
    pub percent: u64,
    /// Selects a subset of the delays: part 1 is all of them, and parts `2 * n` and `2 * n + 1` are the halves of part
    /// `n`. `shrink` removes groups instead, but saved plans may set this.
    pub part: u64,
    /// A bit mask of the simulated machines that get no delays, stalls or extra thread switches.
    pub spared_hosts: u64,
    /// Whether threads may also switch at each futex wake-up and mutex unlock, and may be delayed at an unlock.
    pub switches: bool,
    /// For each grouping, a bit mask of the groups that `shrink` removed. Their delays and stalls are skipped.
    pub removed_groups: [u64; GROUPINGS],
    /// For each grouping, a bit mask of the groups in which a delay or stall occurred. `shrink` tries to remove these.
    pub occurred_groups: [u64; GROUPINGS],
    /// The timed wait that the other threads of its machine may currently stall past.
    pub(crate) deadline: Deadline,
    /// The call counts of the thread in each slot.
    call_counts: [CallCounts; THREADS],
    /// The progress of a standalone test.
    pub cases: Cases,
}

/// The state with which the shim's `cases` module follows the cases of a standalone test.
#[repr(C)]
pub struct Cases {
    /// Whether the shim looks for the starts of cases.
    pub are_followed: bool,
    /// Whether a TAP result that any process writes ends a case.
    pub has_tap_writes: bool,
    /// Chooses the clock reads after which a new second begins. With zero, cases start at any time.
    pub turn_seed: u64,
    /// The simulated time at which the latest case started, or zero.
    pub last_start_ns: u64,
    /// The simulated time until which the runner sleeps before its latest case, or zero.
    pub delayed_start_ns: u64,
    /// The number of cases so far.
    pub(crate) started: u64,
    /// The number of wall clock reads in the current case.
    pub(crate) clock_reads: u64,
    /// The sum of the wall clock's steps between cases.
    pub(crate) stepped_ns: u64,
    /// The start times of the first cases. Only the first `recorded` are valid.
    starts_ns: [u64; CASE_STARTS_MAX],
    recorded: usize,
}

impl Cases {
    /// Returns the simulated times at which the first cases started.
    pub fn starts_ns(&self) -> &[u64] {
        &self.starts_ns[..self.recorded]
    }

    /// Notes that a case started or ended at `at_ns`, unless a later boundary is known.
    pub fn add_boundary(&mut self, at_ns: u64) {
        if at_ns > self.last_start_ns {
            self.started += 1;
            self.record_start(at_ns);
        }
    }

    /// Notes that a case starts now.
    pub(crate) fn record_start(&mut self, now_ns: u64) {
        self.last_start_ns = now_ns;
        if let Some(free) = self.starts_ns.get_mut(self.recorded) {
            *free = now_ns;
            self.recorded += 1;
        }
    }

    /// Derives the seed for the delays of the current case from that of the run.
    fn seed(&self, run_seed: u64) -> u64 {
        if self.started == 0 { run_seed } else { split(run_seed, self.started) }
    }
}

/// The latest timed wait, such as a sleep, that was chosen to expire while the machine's other threads stall. This
/// exposes code that assumes the other threads are done when the wait ends. The shim's `deadlines` module applies it.
#[repr(C)]
#[derive(Clone, Copy)]
pub(crate) struct Deadline {
    /// Determines which of the other threads stall, and where.
    pub seed: u64,
    /// The simulated time at which the wait expires.
    pub at_ns: u64,
    /// The simulated time at which the stalled threads resume, shortly after the wait expires.
    pub until_ns: u64,
    /// The length of the wait.
    pub wait_ns: u64,
    /// The ID of the waiting thread.
    pub tid: u32,
    /// The simulated machine of the waiting thread.
    pub host: u32,
    /// Whether any thread has stalled for this wait. If so, no other wait is chosen before `until_ns`.
    pub has_stalled: bool,
}

/// How often one thread has made each call. The chance of a delay falls as these counts grow.
#[repr(C)]
struct CallCounts {
    /// The `Schedule::thread_key` of the thread that the counts belong to. They are reset when that changes.
    thread_key: u32,
    /// The number of the test case that the counts belong to. They are reset when that changes, too.
    case: u64,
    /// The count for each system call number and pseudo call number.
    by_call: [u32; SYSCALL_NUMBER_LIMIT + PSEUDO_CALLS],
}

impl Delays {
    /// Decides whether to delay a thread after a call, and counts the call if the thread is a slow one. Returns the
    /// delay in nanoseconds, or zero for none.
    pub(crate) fn choose_delay_ns(&mut self, seed: u64, (slot, key): (u32, u32), call: usize) -> u64 {
        let thread_hash = mix(self.cases.seed(seed), key.into());
        if !Random::new(thread_hash).one_in(SLOW_THREAD_ONE_IN) {
            return 0;
        }
        let Some(mut random) = self.sample_call(seed, (slot, key), call, self.percent) else { return 0 };

        let location_hash = mix(thread_hash, call as u64);
        let delay_hash = random.draw();
        if !is_in_part(delay_hash, self.part) || !self.admit(location_hash, delay_hash) {
            return 0;
        }
        let shortest_ns = self.longest_ns / 4;
        shortest_ns + random.below(self.longest_ns - shortest_ns)
    }

    /// Counts a thread's call, and randomly decides whether to disturb it. The chance is `percent` divided by the
    /// number of times that the thread has made this call. Returns a random stream for the details of the disturbance,
    /// such as its length, or `None` to leave the call alone.
    pub(crate) fn sample_call(
        &mut self,
        seed: u64,
        (slot, key): (u32, u32),
        call: usize,
        percent: u64,
    ) -> Option<Random> {
        let counts = &mut self.call_counts[slot as usize];
        if counts.thread_key != key || counts.case != self.cases.started {
            counts.case = self.cases.started;
            counts.thread_key = key;
            counts.by_call.fill(0);
        }
        let count = &mut counts.by_call[call % (SYSCALL_NUMBER_LIMIT + PSEUDO_CALLS)];
        *count = count.saturating_add(1);
        let count = *count;

        let call_hash = [key.into(), call as u64, count.into()].into_iter().fold(self.cases.seed(seed), mix);
        let mut random = Random::new(call_hash);
        let is_chosen = random.below(100 * u64::from(count.min(CALL_COUNT_MAX))) < percent;
        is_chosen.then_some(random)
    }

    /// Returns whether a delay or stall that was chosen may really occur.
    ///
    /// Each delay or stall is hashed into one group per grouping. It is suppressed if `shrink` removed any of those
    /// groups. Otherwise, the groups are marked in [`Self::occurred_groups`], as candidates for `shrink` to remove.
    ///
    /// `location_hash` is the same for all delays at one call or stall point, and `delay_hash` identifies this one.
    pub(crate) fn admit(&mut self, location_hash: u64, delay_hash: u64) -> bool {
        let mut location_random = Random::new(location_hash);
        let mut delay_random = Random::new(!delay_hash);
        let groups = [location_random.below(GROUPS), delay_random.below(GROUPS), delay_random.below(GROUPS)];

        let is_removed = groups.iter().zip(self.removed_groups).any(|(group, removed)| removed >> group & 1 != 0);
        if is_removed {
            return false;
        }
        for (occurred, group) in self.occurred_groups.iter_mut().zip(groups) {
            *occurred |= 1 << group;
        }
        true
    }
}

/// Returns whether the delay with this hash belongs to the subset that [`Delays::part`] selects. It does if the top
/// bits of the hash equal the bits of `part` after its leading 1.
fn is_in_part(hash: u64, part: u64) -> bool {
    let depth = part.checked_ilog2().unwrap_or(0);
    depth == 0 || hash >> (u64::BITS - depth) == part - (1 << depth)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_in_a_part_is_in_exactly_one_of_its_halves() {
        let mut random = Random::new(1);
        for (hash, part) in (0..1000).map(|number| (random.draw(), 1 + number % 8)) {
            let halves = [2 * part, 2 * part + 1].map(|half| u8::from(is_in_part(hash, half)));
            assert_eq!(halves[0] + halves[1], u8::from(is_in_part(hash, part)));
        }
    }
}
