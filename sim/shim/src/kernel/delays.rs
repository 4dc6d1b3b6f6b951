//! The delays of a busy host: a thread stays in a call that has ended, while the others go on.
//!
//! A race needs one thread to fall behind another, so only some threads are slow. It mostly lies at calls that a thread
//! makes rarely, such as its first ones, or a `rename` among thousands of reads. So the chance of a delay falls with
//! each call of the same kind that the thread has made.
//!
//! The draw depends only on the seed, the thread, the call and that count. So a run that leaves out some delays still
//! has the others at the same places, and `shrink` can search for the one that a failure needs.

use super::{call, random::Random, schedule::THREADS, trace::mix};
use crate::calls::NUMBERS;

/// The beginning of the note about a delay. The number of the call, the nanoseconds and the thread's name follow.
pub const DELAYED: &str = "\0delayed ";

/// Places at which a thread unlocks a mutex count as calls, with the numbers from [`NUMBERS`] on. So many differ. Kinds
/// of timed waits have these numbers, too.
const PLACES: usize = 512;

/// The number that stands for the unlock which returns to an address.
pub(crate) fn number_of_unlock(address: usize) -> usize {
    NUMBERS + mix(0, address as u64) as usize % PLACES
}

/// The number that stands for the waits in a call that are about as long.
pub(crate) fn number_of_wait(call: usize, length: u32) -> usize {
    NUMBERS + mix(call as u64, u64::from(length) << 32) as usize % PLACES
}

/// Each delay and each stall is in one of so many groups, in each of [`GROUPINGS`] independent ways.
const GROUPS: u64 = 62;

/// The first grouping is by the place or the call, and the others are by the single delay.
#[doc(hidden)]
pub const GROUPINGS: usize = 3;

/// The name of a call with a delay.
pub fn name(number: usize) -> &'static str {
    if number < NUMBERS { call::name(number) } else { "pthread_mutex_unlock" }
}

/// One in so many threads is slow.
const SLOW_ONE_IN: u64 = 3;

/// From this count on, the chance stays the same, so that the late tests of a long suite get delays, too.
const COUNT_MAX: u32 = 256;

/// The settings, and the counts of calls. Zeroes mean that there are no delays.
#[repr(C)]
#[non_exhaustive]
pub struct Delays {
    /// The longest delay. The shortest is a quarter of it.
    pub longest_ns: u64,
    /// The chance of a delay at a slow thread's first call of a kind, in percent.
    pub percent: u64,
    /// The delays that happen: 1 stands for all, and `2 * n` and `2 * n + 1` for the halves of part `n`.
    pub part: u64,
    /// The hosts without delays and switches, with one bit for each.
    pub spared_hosts: u64,
    /// Whether threads may also switch at each wake-up and each unlock of a mutex, and get delays at the latter.
    pub switches: bool,
    /// For each grouping, the groups that `shrink` has left out, as bits.
    #[doc(hidden)]
    pub left_out: [u64; GROUPINGS],
    /// The same for the groups of the delays that have happened.
    #[doc(hidden)]
    pub happened: [u64; GROUPINGS],
    pub(crate) deadline: Deadline,
    threads: [Counts; THREADS],
}

/// The last timed wait that other threads outlast.
#[repr(C)]
#[derive(Clone, Copy)]
pub(crate) struct Deadline {
    pub seed: u64,
    /// The end of the wait, that of the stalls, and the length of the wait.
    pub at_ns: u64,
    pub until_ns: u64,
    pub wait_ns: u64,
    /// The thread that waits, and its host.
    pub tid: u32,
    pub host: u32,
    /// Whether a thread has stalled for it.
    pub has_stalled: bool,
}

/// The calls of one thread.
#[repr(C)]
struct Counts {
    tid: u32,
    calls: [u32; NUMBERS + PLACES],
}

impl Delays {
    /// Counts a call of the thread in a slot. Returns its delay, or zero.
    pub(crate) fn draw(&mut self, seed: u64, (slot, tid): (u32, u32), call: usize) -> u64 {
        if !Random::new(mix(seed, tid.into())).one_in(SLOW_ONE_IN) {
            return 0;
        }
        let Some(mut random) = self.choose(seed, (slot, tid), call, self.percent) else { return 0 };
        let hash = random.draw();
        if !is_in_part(hash, self.part) || !self.keeps(mix(mix(seed, tid.into()), call as u64), hash) {
            return 0;
        }
        let shortest_ns = self.longest_ns / 4;
        shortest_ns + random.below(self.longest_ns - shortest_ns)
    }

    /// Counts a call. If it is chosen, with a chance that falls from `percent`, returns its further numbers.
    pub(crate) fn choose(&mut self, seed: u64, (slot, tid): (u32, u32), call: usize, percent: u64) -> Option<Random> {
        let counts = &mut self.threads[slot as usize];
        if core::mem::replace(&mut counts.tid, tid) != tid {
            counts.calls.fill(0);
        }
        let count = &mut counts.calls[call % (NUMBERS + PLACES)];
        *count = count.saturating_add(1);
        let mut random = Random::new([tid.into(), call as u64, (*count).into()].into_iter().fold(seed, mix));
        (random.below(100 * u64::from((*count).min(COUNT_MAX))) < percent).then_some(random)
    }

    /// Whether a delay happens, by a hash of its place and one of itself. If so, its groups are noted.
    pub(crate) fn keeps(&mut self, of_place: u64, of_delay: u64) -> bool {
        let mut own = Random::new(!of_delay);
        let groups = [Random::new(of_place).below(GROUPS), own.below(GROUPS), own.below(GROUPS)].map(|it| 1 << it);
        let is_kept = groups.iter().zip(self.left_out).all(|(group, left_out)| group & left_out == 0);
        if is_kept {
            self.happened.iter_mut().zip(groups).for_each(|(happened, group)| *happened |= group);
        }
        is_kept
    }
}

/// Whether the highest bits of a hash are those that follow the leading 1 of the part.
fn is_in_part(hash: u64, part: u64) -> bool {
    let depth = part.checked_ilog2().unwrap_or(0);
    depth == 0 || hash >> (u64::BITS - depth) == part - (1 << depth)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_of_a_part_is_in_exactly_one_of_its_halves() {
        let mut random = Random::new(1);
        for (hash, part) in (0..1000).map(|number| (random.draw(), 1 + number % 8)) {
            let halves = [2 * part, 2 * part + 1].map(|half| u8::from(is_in_part(hash, half)));
            assert_eq!(halves[0] + halves[1], u8::from(is_in_part(hash, part)));
        }
    }
}
