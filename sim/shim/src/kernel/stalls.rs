//! Decides at which places threads stall and for how long, and keeps the cost of that bounded.
//!
//! A *round* chooses some places, and gives each its own length of stall. These lengths differ by powers of two, so a
//! few places outweigh all others, and all threads stall at the same ones. Three rules bound the cost:
//!
//! * A round that has many hits drops half of its places, again and again. So the density follows the code that runs.
//! * The next round begins only when the programs have made enough calls to pay for the hits of the last one.
//! * Stalls get shorter as they use up an allowance of simulated time, so that they do not add up to a timeout.

use super::{
    places::{Choice, Kind, Place},
    random::Random,
    trace::mix,
};

const READS_AND_WRITES: u8 = 1 << Kind::Read as u8 | 1 << Kind::Write as u8;
const ATOMICS: u8 = 1 << Kind::Atomic as u8;
const CALLS: u8 = 1 << Kind::Call as u8;
const ALL: u8 = READS_AND_WRITES | ATOMICS | CALLS;

/// The settings of a round.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Mixture {
    kinds: u8,
    /// The halvings of the share of chosen places.
    thinning: u8,
    /// The stalls of a place are up to so many halvings shorter than the longest, and each one up to `spread` more.
    halvings: u8,
    spread: u8,
    hits_max: u8,
}

const fn mixture(kinds: u8, thinning: u8, halvings: u8, spread: u8, hits_max: u8) -> Mixture {
    Mixture { kinds, thinning, halvings, spread, hits_max }
}

/// No single mixture finds the most races, so the seed chooses the first one, and its rounds take them in turn.
const MIXTURES: [Mixture; 7] = [
    mixture(ALL, 0, 10, 0, 64),
    mixture(ALL, 2, 1, 0, 255),
    mixture(ALL, 0, 8, 0, 16),
    mixture(ALL, 1, 3, 0, 255),
    mixture(ALL, 0, 5, 3, 64),
    mixture(ALL, 1, 6, 0, 255),
    mixture(ATOMICS | CALLS, 0, 6, 1, 16),
];

/// A recording run has one round, which keeps all its places.
const OF_RECORDING: Mixture = mixture(ALL, 0, 3, 0, 16);

const OF_INTERPRETER: Mixture = mixture(ALL, 0, 0, 4, 0);

/// A round drops half of its places after each such number of hits.
const HITS_PER_HALVING: u64 = 512;

/// Each round begins with at least one in two to the power of this many places.
const CROWDING_MAX: u32 = 10;

/// The calls that pay for a round, and for each of its hits.
const ROUND_CALLS: u64 = 100;
const CALLS_PER_HIT: u64 = 4;

/// The whole allowance is so many times the longest stall.
const ALLOWANCE: u64 = 16;

/// The allowance gets back this part of the time that passes, and some time for each call, since the work between two
/// calls takes no simulated time.
const REFILL_ONE_IN: u64 = 4;
const REFILL_PER_CALL_NS: u64 = 8_000;

/// The room for entries. Later ones are left out.
const ENTRIES: usize = 1 << 12;

/// The most entries about other threads after each stall.
const MEANWHILE_MAX: u32 = 128;

/// The things that the journal notes.
#[repr(u8)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Moment {
    /// A thread is in front of a place.
    Place = 0,
    /// It is about to make its first call.
    Start,
    /// It has ended a call.
    Call,
    /// It is about to end its process.
    Exit,
    /// Its wait for a futex ends without a wake-up.
    SpuriousWakeUp,
}

/// A stall, or something that another thread does during one.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Entry {
    /// The time.
    pub at_ns: u64,
    /// The length of the stall, or zero if the thread goes on.
    pub lasting_ns: u64,
    /// The timed wait that the stall outlasts, or zero.
    pub outlasted_ns: u64,
    /// The position of the place, or the number of the call.
    pub subject: u32,
    /// The thread.
    pub tid: u32,
    /// Its host.
    pub host: u32,
    /// The kind.
    pub moment: Moment,
    /// The name of a thread that stalls, filled with zeroes.
    pub name: [u8; 16],
}

/// The stalls of a run. Zeroes mean that there are none.
#[repr(C)]
#[non_exhaustive]
pub struct Stalls {
    /// The longest stall at a place. Without it, no further stall begins.
    pub longest_ns: u64,
    /// Whether the places with private memory are left out.
    pub is_aimed: bool,
    /// The number of stalls so far.
    pub count: u64,
    /// The longest one, except for those in front of an exit.
    pub longest_so_far_ns: u64,
    /// The time in which any thread has stalled.
    pub total_ns: u64,
    pub(crate) choice: Choice,
    mixture: Mixture,
    /// The hits of this round.
    hits: u64,
    /// The further halvings with which the next round begins.
    crowding: u32,
    /// The number of calls at which the next round begins.
    due_calls: u64,
    /// The used part of the allowance, and the time and the calls at its last refill.
    spent_ns: u64,
    refilled: [u64; 2],
    /// The end of the last stall.
    pub(crate) until_ns: u64,
    meanwhile_left: u32,
    entries_used: usize,
    entries: [Entry; ENTRIES],
}

impl Stalls {
    /// The first stalls, and what other threads did meanwhile.
    pub fn entries(&self) -> &[Entry] {
        &self.entries[..self.entries_used]
    }

    /// Begins the next round if it is due.
    pub(crate) fn renew(&mut self, seed: u64, calls: u64, records: bool) {
        if calls < self.due_calls || records && self.choice.round > 0 {
            return;
        }
        let round = self.choice.round + 1;
        self.mixture = MIXTURES[(seed.wrapping_add(round.into()) % MIXTURES.len() as u64) as usize];
        if records {
            self.mixture = OF_RECORDING;
        }
        self.crowding = (self.crowding + (self.hits / HITS_PER_HALVING) as u32).saturating_sub(1).min(CROWDING_MAX);
        let Mixture { kinds, thinning, hits_max, .. } = self.mixture;
        let halvings = u32::from(thinning) + self.crowding;
        self.choice = Choice { seed: Random::new(mix(seed, round.into())).draw(), round, halvings, kinds, hits_max };
        (self.hits, self.due_calls) = (0, calls + ROUND_CALLS);
    }

    /// Setting breakpoints has cost as much as so many calls.
    pub(crate) fn pay(&mut self, calls: u64) {
        self.due_calls += calls;
    }

    /// Counts a hit of a chosen place. Returns the length of its stall before the allowance shortens it.
    pub(crate) fn hit(&mut self, place: &mut Place, records: bool) -> u64 {
        let is_same_round = core::mem::replace(&mut place.round, self.choice.round) == self.choice.round;
        place.count = if is_same_round { place.count + 1 } else { 1 };
        place.hits = place.hits.wrapping_add(1);
        let mut of_place = self.choice.draws(place);
        let mut of_hit = Random::new(mix(of_place.draw(), place.hits.into()));
        // The places of an interpreter stand for no line of the program, so none should outweigh the others.
        let Mixture { halvings, spread, .. } =
            if place.kind == Kind::Interpreter { OF_INTERPRETER } else { self.mixture };
        let halvings = of_place.below(u64::from(halvings) + 1) + of_hit.below(u64::from(spread) + 1);
        self.charge(1, records);
        let most_ns = self.longest_ns >> halvings;
        most_ns - of_place.below(most_ns / 2)
    }

    /// The stalls of this round have cost as much as so many hits.
    pub(crate) fn charge(&mut self, hits: u64, records: bool) {
        let halvings = (self.hits + hits) / HITS_PER_HALVING - self.hits / HITS_PER_HALVING;
        (self.hits, self.due_calls) = (self.hits + hits, self.due_calls + hits * CALLS_PER_HIT);
        self.choice.halvings += if records { 0 } else { halvings as u32 };
    }

    /// Whether a thread stalls at this time.
    pub(crate) fn is_stalling(&self, now_ns: u64) -> bool {
        now_ns < self.until_ns
    }

    /// Shortens a stall by the share of the allowance that is used up.
    pub(crate) fn shorten(&mut self, stall_ns: u64, now_ns: u64, calls: u64) -> u64 {
        let [then_ns, calls_then] = core::mem::replace(&mut self.refilled, [now_ns, calls]);
        let refill_ns = (now_ns - then_ns) / REFILL_ONE_IN + (calls - calls_then) * REFILL_PER_CALL_NS;
        self.spent_ns = self.spent_ns.saturating_sub(refill_ns);
        let whole_ns = ALLOWANCE * self.longest_ns;
        let left = u128::from(stall_ns) * u128::from(whole_ns.saturating_sub(self.spent_ns)) / u128::from(whole_ns);
        (left as u64).max(1)
    }

    /// Notes a stall. Stalls that overlap use the allowance only once.
    pub(crate) fn begin(&mut self, entry: Entry) {
        let until_ns = entry.at_ns + entry.lasting_ns;
        let further_ns = until_ns.saturating_sub(self.until_ns.max(entry.at_ns));
        self.spent_ns += if entry.outlasted_ns == 0 { further_ns } else { 0 };
        (self.count, self.total_ns) = (self.count + 1, self.total_ns + further_ns);
        if entry.moment != Moment::Exit {
            self.longest_so_far_ns = self.longest_so_far_ns.max(entry.lasting_ns);
        }
        (self.until_ns, self.meanwhile_left) = (self.until_ns.max(until_ns), MEANWHILE_MAX);
        self.add(entry);
    }

    /// Notes what a thread does, if another one stalls.
    pub(crate) fn pass(&mut self, entry: Entry) {
        if self.is_stalling(entry.at_ns) && self.meanwhile_left > 0 {
            self.meanwhile_left -= 1;
            self.add(entry);
        }
    }

    fn add(&mut self, entry: Entry) {
        if let Some(free) = self.entries.get_mut(self.entries_used) {
            (*free, self.entries_used) = (entry, self.entries_used + 1);
        }
    }
}
