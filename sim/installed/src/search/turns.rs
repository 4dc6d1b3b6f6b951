//! Maps a seed to a plan family, and to the plan's number within that family.
//!
//! Consecutive seeds take turns among the families. Each family numbers its plans consecutively, so the seeds from 1 on
//! work through the combinations of long rounds and the targets of short rounds in order. All of this is computed from
//! the seed, so no state passes from one plan to the next.

use harness::{Seed, shapes::covering::permutation};

use super::{
    builder::PlanBuilder,
    families::{FAMILIES, Family, Slots, Turn},
    focus::Focus,
    long_rounds::Pace,
    recordings::{RecordingsView, Variant},
    short_rounds,
    situation::Situation,
};
use crate::spec::{settings::SearchPart, steps::StepKind};

/// A repeating order in which consecutive seeds go to the plan families (generation strategies). Each family lists its
/// positions in the cycle in its [`Slots`].
#[derive(Clone, Copy)]
struct Cycle {
    /// The number of slots, each of which corresponds to one seed.
    length: usize,
    /// Selects the field of a family's [`Slots`] that belongs to this cycle.
    slots: fn(&Slots) -> &'static [usize],
}

/// The order in which seeds go to the plan families in a scenario that tests one operator task or the upgrade.
const SUBJECT_CYCLE: Cycle = Cycle { length: 5, slots: |slots| slots.with_subject };
/// The order of plan families if the user passes `--focus`.
const FOCUS_CYCLE: Cycle = Cycle { length: 8, slots: |slots| slots.with_focus };
/// The order of plan families for a system with at least [`MANY_ADMINS_MIN`] `[admin.NAME]` tables.
const MANY_ADMINS_CYCLE: Cycle = Cycle { length: 12, slots: |slots| slots.with_many_admins };
/// The order of plan families for a system with a few `[admin.NAME]` tables.
const ADMINS_CYCLE: Cycle = Cycle { length: 12, slots: |slots| slots.with_admins };
/// The order of plan families for a cluster without admin tables, if faults can take a machine away from its peers.
const PEERS_CYCLE: Cycle = Cycle { length: 10, slots: |slots| slots.with_peers };
/// The order of plan families if no other cycle applies, for example for a single server without admin tables.
const DEFAULT_CYCLE: Cycle = Cycle { length: 3, slots: |slots| slots.otherwise };
/// The order in which plan families fill the slots that the other cycles leave open.
const OPEN_SLOTS_CYCLE: Cycle = Cycle { length: 24, slots: |slots| slots.open };

/// The order of the shapes, which get every third seed of a cluster. Long and short rounds have overlaps, too.
const SHAPES: [Family; 4] = [Family::Lag, Family::Lag, Family::Overlap, Family::Lag];
const SEEDS_BETWEEN_SHAPES: usize = 2;

/// Every fifth seed goes to the failpoints and dynamic addresses of a system that has any.
const SEEDS_BETWEEN_DECLARED_FAULTS: usize = 4;

/// A system with at least this many `[admin.NAME]` tables gives more of its seeds to short rounds, which work through
/// the crash points of each table. It also gets tours, because rounds would rarely reach a given pair of tables.
const MANY_ADMINS_MIN: usize = 8;

/// Keeps fallback plans distinct from regular ones. If the plan family or the list of targets that a seed selects has
/// nothing to test, another one generates the plan. It adds a multiple of this offset to the plan's number, so that it
/// does not repeat one of its own plans.
pub const SUBSTITUTE_OFFSET: u64 = 1 << 40;

/// Seeds are shuffled within blocks of this size before they are assigned to plan families, so that a shard that runs
/// every nth seed still gets all families.
const SEED_BLOCK_SIZE: u64 = 12;

/// The number of blocks of seeds, starting at seed 1, that are assigned to plan families in order, without shuffling.
const UNSHUFFLED_BLOCKS: u64 = 3;

/// The fixed-point value that stands for the length of one period of a [`WeightedRoundRobin`].
const SCALE: usize = 1 << 24;

/// Returns the zero-based position of a seed in the order in which plan families take turns.
///
/// This is `seed - 1` for the first seeds. Later ones are shuffled within small blocks, because a shard runs every nth
/// seed, and might otherwise get only some of the families.
pub fn turn_index(seed: u64) -> u64 {
    let block = seed.wrapping_sub(1) / SEED_BLOCK_SIZE;
    let mut offset = seed.wrapping_sub(1) % SEED_BLOCK_SIZE;
    if block >= UNSHUFFLED_BLOCKS {
        offset = permutation(SEED_BLOCK_SIZE, Seed::new(block).split("turns"))[offset as usize];
    }
    (block * SEED_BLOCK_SIZE).wrapping_add(offset)
}

/// Lets `(item, weight)` pairs take turns in a weighted round robin. Returns the item that gets turn `number`, and how
/// many turns it had before. Returns `None` if no item has a positive weight.
pub fn select_weighted<T: Copy>(items: &[(T, usize)], number: u64) -> Option<(T, u64)> {
    let round_robin = WeightedRoundRobin::in_order(items.iter().map(|(_, weight)| *weight));
    let (index, earlier_turns) = round_robin.turn(number)?;
    Some((items[index].0, earlier_turns))
}

/// A repeating schedule in which each item gets as many turns as its weight. An item's turns are spread evenly over the
/// schedule, so heavier items tend to come first.
pub struct WeightedRoundRobin {
    weights: Vec<usize>,
    /// One period of the schedule. Each entry is an item's index, and the number of its earlier turns in the period.
    schedule: Vec<(usize, usize)>,
}

impl WeightedRoundRobin {
    /// Builds the schedule for items with these weights. An item is identified by its index in `weights`.
    pub fn new(weights: impl Iterator<Item = usize>) -> Self {
        /// `SCALE` divided by the golden ratio. Its multiples are spread evenly, so each item gets a different phase.
        const GOLDEN_STEP: usize = 0x9e_3779;
        /// With more items than this, the schedule staggers their first turns.
        const UNSTAGGERED_ITEMS_MAX: usize = 8;

        let weights: Vec<usize> = weights.collect();
        if weights.len() <= UNSTAGGERED_ITEMS_MAX {
            return Self::in_order(weights.into_iter());
        }
        Self::with_phases(weights, |item| (item * GOLDEN_STEP + SCALE / 2) % SCALE)
    }

    /// Builds a schedule in which the items get their first turns in the order of their weights, however many they are.
    pub fn in_order(weights: impl Iterator<Item = usize>) -> Self {
        Self::with_phases(weights.collect(), |_| SCALE / 2)
    }

    /// Builds a schedule in which an item divides the period into `weight` equal intervals. Its `phase`, a fraction of
    /// [`SCALE`], says where in each one it has its turn.
    fn with_phases(weights: Vec<usize>, phase: fn(usize) -> usize) -> Self {
        let mut schedule = Vec::new();
        for (item, weight) in weights.iter().enumerate() {
            schedule.extend((0..*weight).map(|turn| (item, turn)));
        }
        schedule.sort_by_cached_key(|(item, turn)| (turn * SCALE + phase(*item)) / weights[*item]);
        Self { weights, schedule }
    }

    /// Returns the index of the item that gets turn `number`, and how many turns that item had before. Returns `None`
    /// if the schedule is empty.
    pub fn turn(&self, number: u64) -> Option<(usize, u64)> {
        let length = self.schedule.len() as u64;
        let (item, turns_in_this_period) = self.schedule[number.checked_rem(length)? as usize];
        let turns_in_earlier_periods = number / length * self.weights[item] as u64;
        Some((item, turns_in_earlier_periods + turns_in_this_period as u64))
    }
}

impl Cycle {
    /// Returns the plan family that occupies each slot of the cycle, or `None` for a slot that is open.
    fn families(self) -> Vec<Option<Family>> {
        let occupant = |slot| FAMILIES.iter().find(|definition| (self.slots)(&definition.slots).contains(&slot));
        (0..self.length).map(|slot| occupant(slot).map(|definition| definition.family)).collect()
    }

    /// Returns the plan families for consecutive seeds, with the open slots filled, up to where the sequence repeats.
    /// This assumes that the system supports all families.
    fn full_sequence(self) -> Vec<Family> {
        let mut fillers = OPEN_SLOTS_CYCLE.families().into_iter().flatten().cycle();
        let slots = self.families().into_iter().cycle().take(self.length * OPEN_SLOTS_CYCLE.length);
        slots.filter_map(|family| family.or_else(|| fillers.next())).collect()
    }
}

impl<'a> Turn<'a> {
    /// Prepares plan `number` of `family`: it decides how the steps are timed, and selects the faults for short rounds.
    /// This may perform recording runs. If they show that the family cannot test anything in this system, the plan uses
    /// long rounds instead.
    pub fn new(
        family: Family,
        number: u64,
        subject: Option<Situation>,
        focus: &'a Focus,
        recordings: &RecordingsView<'a>,
    ) -> Self {
        let substitute =
            |offset| Self::new(Family::LongRounds, number.wrapping_add(offset), subject, focus, recordings);
        let turn = Self { family, number, subject, focus, pace: Pace::Waiting, batch: None };
        match family {
            Family::UnaimedRounds | Family::Damage => Self { pace: Pace::Unaimed, ..turn },
            Family::LongRounds | Family::Tour | Family::Lag | Family::Overlap if !recordings.can_check() => {
                Self { pace: Pace::Timed, ..turn }
            }
            // A sweep needs clients that pause for a check. Other clients' data may be wrong until they finish.
            Family::Sweep if !recordings.can_check() => substitute(SUBSTITUTE_OFFSET),
            Family::ShortRounds => match short_rounds::select_batch(recordings, subject, focus, number) {
                Some(batch) => Self { batch: Some(batch), ..turn },
                None => substitute(2 * SUBSTITUTE_OFFSET),
            },
            _ => turn,
        }
    }

    /// Returns the configuration of the system whose recording runs this plan uses. Short rounds select their own, and
    /// all other plans use the one with the most machines. Returns `None` if recording runs are turned off.
    pub fn variant(&self, recordings: &RecordingsView<'a>) -> Option<&'a Variant> {
        match &self.batch {
            Some(batch) => Some(batch.variant),
            None => recordings.variants().first(),
        }
    }
}

impl PlanBuilder<'_> {
    /// Returns the plan family (generation strategy) for a seed, and the number of earlier plans in that family.
    /// `subject` is the operator task or upgrade that the scenario tests, if any.
    pub fn select_family(&self, subject: Option<Situation>, focus: &Focus, seed: u64) -> (Family, u64) {
        let sequence = self.family_sequence(subject, focus);
        let turn = turn_index(seed);
        let repetitions = turn / sequence.len() as u64;
        let index = (turn % sequence.len() as u64) as usize;
        let family = sequence[index];

        // Both families of long rounds work through the same combinations, so their plans are numbered together.
        let shares_numbers = |other: Family| other == family || other.has_long_rounds() && family.has_long_rounds();
        let count_plans = |families: &[Family]| families.iter().filter(|other| shares_numbers(**other)).count() as u64;
        (family, repetitions * count_plans(&sequence) + count_plans(&sequence[..index]))
    }

    /// Returns the plan families for consecutive seeds of this system, up to where the sequence repeats. Long rounds
    /// replace the families that the system does not support.
    fn family_sequence(&self, subject: Option<Situation>, focus: &Focus) -> Vec<Family> {
        let cycle = match subject {
            _ if focus.is_from_user => FOCUS_CYCLE,
            Some(_) => SUBJECT_CYCLE,
            None if self.runnable_admins().len() >= MANY_ADMINS_MIN => MANY_ADMINS_CYCLE,
            None if !self.runnable_admins().is_empty() => ADMINS_CYCLE,
            None if self.can_rotate() => PEERS_CYCLE,
            None => DEFAULT_CYCLE,
        };

        let definitions = FAMILIES.iter().filter(|definition| (definition.is_available)(self, subject));
        let available: Vec<Family> = definitions.map(|definition| definition.family).collect();
        let is_available = |family| available.contains(&family);
        let allows_only_damage = self.allowed_faults == [StepKind::Damage] && subject.is_none();
        let resolve = |family| match family {
            _ if allows_only_damage => Family::Damage,
            // Rounds never damage files or sweep, so a focus on those faults needs their own families.
            Family::LongRounds if focus.names_fault(StepKind::Damage) && is_available(Family::Damage) => Family::Damage,
            Family::LongRounds if focus.names_fault(StepKind::Sweep) && is_available(Family::Sweep) => Family::Sweep,
            _ if is_available(family) => family,
            _ if is_available(Family::LongRounds) => Family::LongRounds,
            _ => Family::UnaimedRounds,
        };
        let mut sequence: Vec<Family> = cycle.full_sequence().into_iter().map(resolve).collect();

        // If the system file turns off long rounds, their seeds go to the other families, unless there are none.
        let has_other_family = sequence.iter().any(|family| *family != Family::UnaimedRounds);
        if !self.system.searches_with(SearchPart::Rounds) && has_other_family {
            sequence.retain(|family| *family != Family::UnaimedRounds);
        }
        if focus.is_from_user {
            return sequence;
        }
        if is_available(Family::Lag) {
            let shapes = SHAPES.map(|family| if is_available(family) { family } else { Family::Lag });
            sequence = with_inserted(&sequence, SEEDS_BETWEEN_SHAPES, &shapes);
        }
        if is_available(Family::DeclaredFaults) {
            sequence = with_inserted(&sequence, SEEDS_BETWEEN_DECLARED_FAULTS, &[Family::DeclaredFaults]);
        }
        sequence
    }

    /// Whether plans can take one machine after another out of the cluster. That requires several machines, and a fault
    /// that makes one unavailable.
    pub fn can_rotate(&self) -> bool {
        let has_outages =
            !self.allowed_among(&[StepKind::Isolate, StepKind::Kill, StepKind::PowerLoss, StepKind::Pause]).is_empty();
        has_outages && self.faultable_nodes().len() > 1
    }
}

/// Inserts the next of `inserted` after every `distance` families. The result ends where both sequences repeat.
fn with_inserted(sequence: &[Family], distance: usize, inserted: &[Family]) -> Vec<Family> {
    let repeated = sequence.repeat(distance * inserted.len());
    let groups = repeated.chunks(distance).zip(inserted.iter().cycle());
    groups.flat_map(|(others, family)| others.iter().chain([family]).copied()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Abbreviates a sequence of plan families with one letter each, as the test below expects them. A slot that no
    /// family occupies becomes a dot.
    fn abbreviate(families: impl IntoIterator<Item = Option<Family>>) -> String {
        let letter = |family| match family {
            None => '.',
            Some(Family::LongRounds) => 'R',
            Some(Family::UnaimedRounds) => 'B',
            Some(Family::ShortRounds) => 'A',
            Some(Family::Rotation) => 'L',
            Some(Family::Sweep) => 'S',
            Some(Family::Tour) => 'T',
            Some(Family::DeclaredFaults) => 'X',
            Some(Family::Damage) => 'D',
            Some(Family::FullLogs) => 'F',
            Some(Family::Lag) => 'G',
            Some(Family::Overlap) => 'O',
            Some(Family::Declaration) => unreachable!("it has no slots"),
        };
        families.into_iter().map(letter).collect()
    }

    /// Changing this order changes the plan of almost every seed, so run the benchmark if you do.
    #[test]
    fn families_take_turns_in_the_expected_order() {
        for (cycle, expected) in [
            (SUBJECT_CYCLE, ".AAR."),
            (FOCUS_CYCLE, "AAARAAAA"),
            (MANY_ADMINS_CYCLE, ".AAA.ALT.AA."),
            (ADMINS_CYCLE, ".ARA..L.A.A."),
            (PEERS_CYCLE, ".LARALR.LR"),
            (DEFAULT_CYCLE, ".A."),
            (OPEN_SLOTS_CYCLE, "BRSARDRABRSARRRABRSARRRF"),
        ] {
            assert_eq!(abbreviate(cycle.families()), expected);
            let claimed: usize = FAMILIES.iter().map(|definition| (cycle.slots)(&definition.slots).len()).sum();
            assert_eq!(claimed, expected.replace('.', "").len(), "a position of {expected} has two families");
        }
        assert_eq!(abbreviate(DEFAULT_CYCLE.full_sequence().into_iter().take(9).map(Some)), "BARSAARAD");
        let cluster = with_inserted(&ADMINS_CYCLE.full_sequence(), SEEDS_BETWEEN_SHAPES, &SHAPES);
        assert_eq!(abbreviate(cluster.into_iter().take(12).map(Some)), "BAGRAGRSOLAG");
    }
}
