//! The turns that the families of plans take.
//!
//! A seed selects a family, and the number of its plan in that family. The seeds from 1 on go through the rows of the
//! grammar and the lists of aims in order.

use harness::Seed;

use super::{
    covering::shuffled,
    draw::Draw,
    families::{Family, Share, TABLE, Turn},
    focus::Focus,
    recordings::Reader,
    rounds::Pace,
    short,
    situation::Situation,
};
use crate::spec::{settings::SearchPart, steps::Kind};

/// A cycle of turns: its length, and its column in the shares of the families.
#[derive(Clone, Copy)]
struct Cycle {
    length: usize,
    positions: fn(&Share) -> &'static [usize],
}

const SUBJECT: Cycle = Cycle { length: 5, positions: |share| share.subject };
const FOCUS: Cycle = Cycle { length: 8, positions: |share| share.focus };
const MANY_TABLES: Cycle = Cycle { length: 12, positions: |share| share.many_tables };
const TABLES: Cycle = Cycle { length: 12, positions: |share| share.tables };
const PEERS: Cycle = Cycle { length: 7, positions: |share| share.peers };
const SINGLE: Cycle = Cycle { length: 3, positions: |share| share.single };
const OPEN: Cycle = Cycle { length: 24, positions: |share| share.open };

/// The fewest admin tables that count as many.
const MANY_TABLES_MIN: usize = 8;

/// The grammar takes the turn of a family that has nothing to aim at. It adds a multiple of this to the number of that
/// turn, so that the plan differs from those of its own seeds.
pub const FAR: u64 = 1 << 40;

/// Seeds change places within blocks of this size, except for the first ones.
const BLOCK: u64 = 12;
const BLOCKS_IN_ORDER: u64 = 3;

/// The place of a seed among all turns. A shard has every nth seed, so in order it might get only some families.
pub fn place(seed: u64) -> u64 {
    let block = seed.wrapping_sub(1) / BLOCK;
    let at = seed.wrapping_sub(1) % BLOCK;
    let at = if block < BLOCKS_IN_ORDER { at } else { shuffled(BLOCK, Seed::new(block).split("turns"))[at as usize] };
    (block * BLOCK).wrapping_add(at)
}

/// The item whose turn has this number, and the number of its earlier turns.
pub fn in_turn<T: Copy>(items: &[(T, usize)], number: u64) -> Option<(T, u64)> {
    let (position, turn) = Turns::new(items.iter().map(|(_, weight)| *weight)).of(number)?;
    Some((items[position].0, turn))
}

/// The turns of some items. Each has as many turns in a round as its weight says, and the heavier ones come first.
pub struct Turns {
    weights: Vec<usize>,
    /// The position of each turn's item, and the number of that item's earlier turns in the round.
    round: Vec<(usize, usize)>,
}

impl Turns {
    pub fn new(weights: impl Iterator<Item = usize>) -> Self {
        const SCALE: usize = 1 << 24;
        let weights: Vec<usize> = weights.collect();
        let of_item = |(at, weight): (usize, &usize)| (0..*weight).map(move |turn| (at, turn));
        let mut round: Vec<(usize, usize)> = weights.iter().enumerate().flat_map(of_item).collect();
        // The turns of an item are spread evenly over the round. Among many items, each begins at a place of its own.
        let start = |at: usize| if weights.len() > 8 { (at * 0x9e_3779 + SCALE / 2) % SCALE } else { SCALE / 2 };
        round.sort_by_cached_key(|(at, turn)| (turn * SCALE + start(*at)) / weights[*at]);
        Self { weights, round }
    }

    /// The position of the item whose turn has this number, and the number of its earlier turns.
    pub fn of(&self, number: u64) -> Option<(usize, u64)> {
        let length = self.round.len() as u64;
        let (at, turn) = self.round[number.checked_rem(length)? as usize];
        Some((at, number / length * self.weights[at] as u64 + turn as u64))
    }
}

impl Cycle {
    /// The family at each position, or `None` if the position is open.
    fn families(self) -> Vec<Option<Family>> {
        let owner = |at| TABLE.iter().find(|row| (self.positions)(&row.share).contains(&at)).map(|row| row.family);
        (0..self.length).map(owner).collect()
    }

    /// The families of the turns until they repeat, for a system that allows them all.
    fn period(self) -> Vec<Family> {
        let mut open = OPEN.families().into_iter().flatten().cycle();
        let turns = self.families().into_iter().cycle().take(self.length * OPEN.length);
        turns.filter_map(|family| family.or_else(|| open.next())).collect()
    }
}

impl<'a> Turn<'a> {
    /// Looks for the aims of a family in the recording runs. Without any, the turn goes to the grammar.
    pub fn aimed(
        family: Family,
        number: u64,
        subject: Option<Situation>,
        focus: &'a Focus,
        recordings: &Reader<'a>,
    ) -> Self {
        let grammar = |distance| Self::aimed(Family::Rounds, number.wrapping_add(distance), subject, focus, recordings);
        let waiting = Self { family, number, subject, focus, pace: Pace::Waiting, batch: None };
        match family {
            Family::Blind | Family::Damage => Self { pace: Pace::Blind, ..waiting },
            Family::Rounds if !recordings.can_check() => Self { pace: Pace::Timed, ..waiting },
            // Other clients do not wait for the sweep, and their data may be wrong until they have ended.
            Family::Sweep if !recordings.can_check() => grammar(FAR),
            Family::Short => match short::batch(recordings, focus, number) {
                None => grammar(2 * FAR),
                batch => Self { batch, ..waiting },
            },
            _ => waiting,
        }
    }
}

impl Draw<'_> {
    /// The family of a seed, and the number of its plan. `subject` is that of the scenario.
    pub fn turn(&self, subject: Option<Situation>, focus: &Focus, seed: u64) -> (Family, u64) {
        let period = self.period(subject, focus);
        let round = place(seed) / period.len() as u64;
        let at = (place(seed) % period.len() as u64) as usize;
        // Blind plans go on with the rows of the other plans of the grammar.
        let is_alike = |other: &&Family| **other == period[at] || other.is_of_grammar() && period[at].is_of_grammar();
        let count = |part: &[Family]| part.iter().filter(is_alike).count() as u64;
        (period[at], round * count(&period) + count(&period[..at]))
    }

    /// The families of the turns until they repeat. The grammar gets the turns of those that the system lacks.
    fn period(&self, subject: Option<Situation>, focus: &Focus) -> Vec<Family> {
        let cycle = match subject {
            _ if focus.is_asked => FOCUS,
            Some(_) => SUBJECT,
            None if self.admins().len() >= MANY_TABLES_MIN => MANY_TABLES,
            None if !self.admins().is_empty() => TABLES,
            None if self.can_rotate() => PEERS,
            None => SINGLE,
        };
        let allowed = Vec::from_iter(TABLE.iter().filter(|row| (row.is_allowed)(self, subject)).map(|row| row.family));
        let only_damages = self.allowed == [Kind::Damage] && subject.is_none();
        let possible = |family| match family {
            _ if only_damages => Family::Damage,
            Family::Rounds if focus.of_fault(Kind::Damage) != 0 && allowed.contains(&Family::Damage) => Family::Damage,
            Family::Rounds if focus.of_fault(Kind::Sweep) != 0 && allowed.contains(&Family::Sweep) => Family::Sweep,
            family if allowed.contains(&family) => family,
            _ if allowed.contains(&Family::Rounds) => Family::Rounds,
            _ => Family::Blind,
        };
        let all: Vec<Family> = cycle.period().into_iter().map(possible).collect();
        // Without the grammar, the other families get its time.
        let others: Vec<Family> = all.iter().copied().filter(|family| *family != Family::Blind).collect();
        if self.system.searches_with(SearchPart::Rounds) || others.is_empty() { all } else { others }
    }

    /// Whether faults can take one machine after the other away from its peers.
    pub fn can_rotate(&self) -> bool {
        let can_leave = !self.allowed_of(&[Kind::Isolate, Kind::Kill, Kind::PowerLoss, Kind::Pause]).is_empty();
        can_leave && self.members().len() > 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One letter for each family, and a dot for an open turn. `L` is a rotation, and `A` has short rounds.
    fn letters(families: impl IntoIterator<Item = Option<Family>>) -> String {
        let letter = |family| match family {
            None => '.',
            Some(Family::Rotation) => 'L',
            Some(Family::Short) => 'A',
            Some(family) => char::from(format!("{family:?}").as_bytes()[0]),
        };
        families.into_iter().map(letter).collect()
    }

    /// A change of this order changes the plan of almost every seed, so it needs the benchmark.
    #[test]
    fn the_shares_give_this_order_of_turns() {
        for (cycle, expected) in [
            (SUBJECT, ".ARA."),
            (FOCUS, "AAARAAAA"),
            (MANY_TABLES, ".AAA.ALA.AA."),
            (TABLES, ".ARA..L.A.A."),
            (PEERS, ".LAR.LR"),
            (SINGLE, ".A."),
            (OPEN, "BRSARDRABRSARRRABRSARRRF"),
        ] {
            assert_eq!(letters(cycle.families()), expected);
            let claimed: usize = TABLE.iter().map(|row| (cycle.positions)(&row.share).len()).sum();
            assert_eq!(claimed, expected.replace('.', "").len(), "a position of {expected} has two families");
        }
        assert_eq!(letters(SINGLE.period().into_iter().take(9).map(Some)), "BARSAARAD");
    }
}
