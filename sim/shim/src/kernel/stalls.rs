//! Decides at which stall points threads stall and for how long, and keeps the cost of that bounded.
//!
//! A run is divided into *rounds*. Each round selects some stall points, and assigns each its own stall length. The
//! lengths differ by powers of two, so a few points outweigh all the others, and all threads stall at the same ones.
//!
//! A *hit* is a thread reaching the breakpoint of a selected point. Hits cost real time, and stalls cost simulated
//! time. Three rules bound these costs:
//!
//! * A round with many hits repeatedly drops half of its points, so their density adapts to the code that is running.
//! * The next round starts only when the programs have made enough system calls to amortise the hits of the last one.
//! * Stalls get shorter as they use up an allowance of simulated time, so that they do not add up to a timeout.
//!
//! The module also keeps a journal of the first stalls, and of what other threads did meanwhile, for failure reports.

use super::{
    random::Random,
    stall_points::{Kind, Selection, StallPoint},
    trace::mix,
};

/// A bit mask of the stall point kinds for atomic instructions and function calls.
const ATOMICS_AND_CALLS: u8 = 1 << Kind::Atomic as u8 | 1 << Kind::Call as u8;

/// A bit mask of all stall point kinds in compiled code: plain reads and writes, atomic instructions and calls.
const ALL_KINDS: u8 = 1 << Kind::Read as u8 | 1 << Kind::Write as u8 | ATOMICS_AND_CALLS;

/// The parameters of one round of stalls, that is, one period of the run: before which instructions threads stall, and
/// how much the stall lengths vary.
#[repr(C)]
#[derive(Clone, Copy)]
struct Strategy {
    /// A bit mask of the [`Kind`]s of stall points that can be selected.
    kinds: u8,
    /// The round starts with at most one in `2^thinning` of these stall points.
    thinning: u8,
    /// The stall length of each point is the longest stall, halved a random number of times. This is the most halvings.
    point_halvings: u8,
    /// At each hit, the point's stall length is halved again, a random number of times. This is the most halvings.
    hit_halvings: u8,
    /// A stall point loses its breakpoint after this many hits in the round.
    hits_max: u8,
}

/// The strategies that rounds of stalls cycle through, starting at one that the seed chooses. There are several,
/// because no single one is best at finding races.
const STRATEGIES: [Strategy; 7] = [
    Strategy { kinds: ALL_KINDS, thinning: 0, point_halvings: 10, hit_halvings: 0, hits_max: 64 },
    Strategy { kinds: ALL_KINDS, thinning: 2, point_halvings: 1, hit_halvings: 0, hits_max: 255 },
    Strategy { kinds: ALL_KINDS, thinning: 0, point_halvings: 8, hit_halvings: 0, hits_max: 16 },
    Strategy { kinds: ALL_KINDS, thinning: 1, point_halvings: 3, hit_halvings: 0, hits_max: 255 },
    Strategy { kinds: ALL_KINDS, thinning: 0, point_halvings: 5, hit_halvings: 3, hits_max: 64 },
    Strategy { kinds: ALL_KINDS, thinning: 1, point_halvings: 6, hit_halvings: 0, hits_max: 255 },
    Strategy { kinds: ATOMICS_AND_CALLS, thinning: 0, point_halvings: 6, hit_halvings: 1, hits_max: 16 },
];

/// The stall strategy of the run that records which stall points access shared memory. That run has a single round,
/// which selects every stall point and never thins them out.
const RECORDING_STRATEGY: Strategy =
    Strategy { kinds: ALL_KINDS, thinning: 0, point_halvings: 3, hit_halvings: 0, hits_max: 16 };

/// Determines the stall lengths in CPython's interpreter loop, in every round; only the two `halvings` fields are used.
///
/// Those stall points do not correspond to lines of the Python program, so none should outweigh the others. The length
/// varies from hit to hit instead.
const INTERPRETER_STRATEGY: Strategy =
    Strategy { kinds: ALL_KINDS, thinning: 0, point_halvings: 0, hit_halvings: 4, hits_max: 0 };

/// Each time that threads have hit the breakpoints for stalls this many times in one round, half of the remaining
/// breakpoints are dropped. This bounds the real time that hot code spends on them.
const HITS_PER_HALVING: u64 = 512;

/// The limit for [`Stalls::extra_thinning`]. However many hits earlier rounds had, a round starts with at least one in
/// `2^10` of the stall points that its strategy would select.
const EXTRA_THINNING_MAX: u32 = 10;

/// The minimum number of system calls in a round of stalls, the period after which a new set of instructions is
/// selected for stalls.
const ROUND_CALLS_MIN: u64 = 100;

/// Each hit of a breakpoint for stalls postpones the next selection of breakpoints by this many system calls, which
/// amortises the hit's cost.
const CALLS_PER_HIT: u64 = 4;

/// The allowance of simulated time that stalls can use up, as a multiple of the longest stall. Stalls get shorter as it
/// runs out, so that they do not add up to a timeout.
const ALLOWANCE_IN_LONGEST_STALLS: u64 = 16;

/// The allowance of simulated time that stalls can use up refills by the elapsed simulated time divided by this number.
const REFILL_TIME_DIVISOR: u64 = 4;

/// The allowance of simulated time that stalls can use up refills by this much for each system call, because the
/// computation between calls takes no simulated time.
const REFILL_PER_CALL_NS: u64 = 8_000;

/// The capacity of the journal from which failure reports describe the stalls. Later entries are dropped.
const JOURNAL_ENTRIES_MAX: usize = 1 << 12;

/// The maximum number of journal entries about the progress of other threads after each stall begins.
const PROGRESS_ENTRIES_MAX: u32 = 128;

/// Where a thread was in its execution when an entry of the stall journal was written.
#[repr(u8)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// The thread was about to execute the instruction at a stall point.
    StallPoint = 0,
    /// The thread was new, and about to make its first system call.
    Start,
    /// The thread had just finished a system call.
    Call,
    /// The thread was about to make its process exit.
    Exit,
    /// The thread's futex wait returned without a wake-up.
    SpuriousWakeUp,
    /// The jump counter stopped a Python thread, which then released the interpreter lock.
    Bytecode,
    /// The jump counter stopped a thread that runs generated code.
    GeneratedCode,
}

/// An entry of the stall journal, which failure reports use: a stall, a spurious wake-up, or a point that another
/// thread passed during a stall.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct JournalEntry {
    /// The simulated time at which the stall began, or at which the thread passed the point.
    pub at_ns: u64,
    /// The length of the stall, or zero if the thread did not stall.
    pub duration_ns: u64,
    /// If the thread stalls until another thread's timed wait expires, the length of that wait. Otherwise zero.
    pub outlasted_wait_ns: u64,
    /// Depending on `kind`, the index of the stall point, the number of the system call, or zero.
    pub subject: u32,
    /// The thread's ID.
    pub tid: u32,
    /// The simulated machine on which the thread runs.
    pub host: u32,
    /// Where the thread was in its execution.
    pub kind: EntryKind,
    /// The thread's name, padded with zeroes. The shim fills it in only for the first stalls of a run.
    pub thread_name: [u8; 16],
}

/// The settings, current round, totals and journal of a run's stalls. When zeroed, no thread stalls.
#[repr(C)]
pub struct Stalls {
    /// The upper bound on the length of a stall at a stall point. While this is zero, no new stall begins.
    pub longest_ns: u64,
    /// Whether the harness removed the stall points that accessed only private memory in a recording run.
    pub skips_private_points: bool,
    /// The number of stalls so far, including spurious wake-ups.
    pub count: u64,
    /// The longest stall so far, not counting those just before a process exits.
    pub longest_so_far_ns: u64,
    /// The total simulated time during which at least one thread was stalled.
    pub total_ns: u64,
    /// The stall points that have a breakpoint in the current round.
    pub(crate) selection: Selection,
    /// The parameters of the current round.
    strategy: Strategy,
    /// The number of breakpoint hits in the current round, plus other costs that were charged as hits.
    round_hits: u64,
    /// The number of halvings that a new round applies to its share of stall points, on top of [`Strategy::thinning`].
    /// This grows after rounds with many hits, and otherwise decays by one per round.
    extra_thinning: u32,
    /// The next round starts when the run's total number of system calls reaches this value.
    next_round_at_calls: u64,
    /// The part of the allowance of simulated time that stalls have used up, and that has not been refilled.
    allowance_used_ns: u64,
    /// The simulated time at which the allowance was last refilled.
    last_refill_ns: u64,
    /// The run's total number of system calls when the allowance was last refilled.
    last_refill_calls: u64,
    /// The simulated time at which all stalls that have begun are over.
    pub(crate) until_ns: u64,
    /// How many more journal entries about the progress of other threads may follow the latest stall.
    progress_entries_left: u32,
    journal_length: usize,
    journal: [JournalEntry; JOURNAL_ENTRIES_MAX],
}

impl Stalls {
    /// Returns the journal: the first stalls of the run, and what other threads did meanwhile, in order.
    pub fn journal(&self) -> &[JournalEntry] {
        &self.journal[..self.journal_length]
    }

    /// Starts a new round, with the next strategy and a new selection of stall points, once the run has made enough
    /// system calls. `calls` is their number so far. A run that records memory sharing has only one round.
    pub(crate) fn start_round_if_due(&mut self, seed: u64, calls: u64, is_recording: bool) {
        if calls < self.next_round_at_calls || (is_recording && self.selection.round > 0) {
            return;
        }
        let round = self.selection.round + 1;
        self.strategy = if is_recording {
            RECORDING_STRATEGY
        } else {
            STRATEGIES[(seed.wrapping_add(round.into()) % STRATEGIES.len() as u64) as usize]
        };

        let last_round_halvings = (self.round_hits / HITS_PER_HALVING) as u32;
        self.extra_thinning = (self.extra_thinning + last_round_halvings).saturating_sub(1).min(EXTRA_THINNING_MAX);

        let Strategy { kinds, thinning, hits_max, .. } = self.strategy;
        let round_seed = Random::new(mix(seed, round.into())).draw();
        let halvings = u32::from(thinning) + self.extra_thinning;
        self.selection = Selection { seed: round_seed, round, halvings, kinds, hits_max };
        self.round_hits = 0;
        self.next_round_at_calls = calls + ROUND_CALLS_MIN;
    }

    /// Extends the current round of stalls by `calls` system calls, to amortise the cost of setting its breakpoints.
    pub(crate) fn extend_round(&mut self, calls: u64) {
        self.next_round_at_calls += calls;
    }

    /// Counts a thread reaching a selected stall point, and returns a random length for its stall, in nanoseconds. The
    /// caller must still pass that length through [`Self::shorten`].
    pub(crate) fn record_hit(&mut self, point: &mut StallPoint, is_recording: bool) -> u64 {
        if point.last_hit_round != self.selection.round {
            point.last_hit_round = self.selection.round;
            point.hits_in_round = 0;
        }
        point.hits_in_round += 1;
        point.total_hits = point.total_hits.wrapping_add(1);

        // The first stream is the same for all hits of this point in this round, and the second differs for each hit.
        let mut point_random = self.selection.random_for(point);
        let mut hit_random = Random::new(mix(point_random.draw(), point.total_hits.into()));
        let strategy = if point.kind == Kind::Interpreter { INTERPRETER_STRATEGY } else { self.strategy };
        let point_halvings = point_random.below(u64::from(strategy.point_halvings) + 1);
        let hit_halvings = hit_random.below(u64::from(strategy.hit_halvings) + 1);

        self.charge_hits(1, is_recording);
        let upper_bound_ns = self.longest_ns >> (point_halvings + hit_halvings);
        upper_bound_ns - point_random.below(upper_bound_ns / 2)
    }

    /// Accounts for work that took as much real time as `hits` breakpoint hits, to keep the cost of stalls bounded.
    /// This postpones the next round of stalls. It also halves the selection of stall points at every
    /// [`HITS_PER_HALVING`] hits, unless the run records memory sharing.
    pub(crate) fn charge_hits(&mut self, hits: u64, is_recording: bool) {
        let halvings_before = self.round_hits / HITS_PER_HALVING;
        self.round_hits += hits;
        self.next_round_at_calls += hits * CALLS_PER_HIT;
        if !is_recording {
            self.selection.halvings += (self.round_hits / HITS_PER_HALVING - halvings_before) as u32;
        }
    }

    /// Returns whether any thread, on any machine, is stalled at the simulated time `now_ns`.
    pub(crate) fn is_stalling(&self, now_ns: u64) -> bool {
        now_ns < self.until_ns
    }

    /// Scales a stall's length by the fraction of the time allowance that is left, so that many stalls in a row do not
    /// add up to a timeout. Returns at least 1 ns. `calls` is the number of system calls so far.
    pub(crate) fn shorten(&mut self, stall_ns: u64, now_ns: u64, calls: u64) -> u64 {
        self.refill_allowance(now_ns, calls);
        let allowance_ns = ALLOWANCE_IN_LONGEST_STALLS * self.longest_ns;
        let left_ns = allowance_ns.saturating_sub(self.allowance_used_ns);
        let scaled_ns = u128::from(stall_ns) * u128::from(left_ns) / u128::from(allowance_ns);
        (scaled_ns as u64).max(1)
    }

    /// Credits the time allowance for stalls with the simulated time and the system calls since the last refill.
    fn refill_allowance(&mut self, now_ns: u64, calls: u64) {
        let for_time_ns = (now_ns - self.last_refill_ns) / REFILL_TIME_DIVISOR;
        let for_calls_ns = (calls - self.last_refill_calls) * REFILL_PER_CALL_NS;
        self.allowance_used_ns = self.allowance_used_ns.saturating_sub(for_time_ns + for_calls_ns);
        self.last_refill_ns = now_ns;
        self.last_refill_calls = calls;
    }

    /// Adds a stall that is beginning to the journal and the totals, and charges it to the time allowance.
    ///
    /// Time in which stalls overlap is charged only once. A stall that outlasts another thread's timed wait is free.
    pub(crate) fn record_stall(&mut self, entry: JournalEntry) {
        let end_ns = entry.at_ns + entry.duration_ns;
        let added_ns = end_ns.saturating_sub(self.until_ns.max(entry.at_ns));
        self.until_ns = self.until_ns.max(end_ns);
        if entry.outlasted_wait_ns == 0 {
            self.allowance_used_ns += added_ns;
        }

        self.count += 1;
        self.total_ns += added_ns;
        if entry.kind != EntryKind::Exit {
            self.longest_so_far_ns = self.longest_so_far_ns.max(entry.duration_ns);
        }

        self.progress_entries_left = PROGRESS_ENTRIES_MAX;
        self.append_to_journal(entry);
    }

    /// Notes in the journal that a thread passed a stall point or finished a call while another thread is stalled. Does
    /// nothing if no thread is stalled, or if the latest stall already has its share of such entries.
    pub(crate) fn record_progress(&mut self, entry: JournalEntry) {
        if self.is_stalling(entry.at_ns) && self.progress_entries_left > 0 {
            self.progress_entries_left -= 1;
            self.append_to_journal(entry);
        }
    }

    /// Appends an entry to the stall journal, unless it is full.
    fn append_to_journal(&mut self, entry: JournalEntry) {
        if let Some(free) = self.journal.get_mut(self.journal_length) {
            *free = entry;
            self.journal_length += 1;
        }
    }
}
