//! The families of plans, and the turns that they take.
//!
//! A seed selects a family, and the number of its plan in that family. The seeds from 1 on go through the rows of the
//! grammar and the list of crash points in order.

use harness::Seed;

use super::{
    covering::shuffled,
    draw::{Draw, ENDS},
    situation::Situation,
};
use crate::spec::{settings::SearchPart, steps::Kind};

/// A family of plans.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Family {
    /// The plans of the grammar. `Blind` has those that need no recording run.
    Rounds,
    Blind,
    Crashes,
    Rotation,
    Holds,
    Sweep,
    Damage,
    Fill,
}

/// The families that share the open turns of a cycle. If one is not possible, the grammar gets its turn.
const SHARING: [Family; 24] = {
    use Family::*;
    [
        Blind, Rounds, Sweep, Holds, Rounds, Damage, Rounds, Holds, Blind, Rounds, Sweep, Holds, //
        Rounds, Rounds, Rounds, Holds, Blind, Rounds, Sweep, Holds, Rounds, Rounds, Rounds, Fill,
    ]
};

/// From this number of admin tables on, crash points get more turns. Each table adds its own list of points, but a
/// round has room for any table. A plan with rounds costs as much as three with crash points, so these still get less
/// than half of the CPU time.
const MANY_TABLES: usize = 8;

/// Seeds change places within blocks of this size, except for the first ones.
const BLOCK: u64 = 12;
const BLOCKS_IN_ORDER: u64 = 3;

/// The place of a seed among all turns. A shard has every nth seed, so in order it might get only some families.
pub fn place(seed: u64) -> u64 {
    let (block, at) = (seed.wrapping_sub(1) / BLOCK, seed.wrapping_sub(1) % BLOCK);
    let at = if block < BLOCKS_IN_ORDER { at } else { shuffled(BLOCK, Seed::new(block).split("turns"))[at as usize] };
    (block * BLOCK).wrapping_add(at)
}

/// The item whose turn has this number, and the number of its earlier turns. Each has as many turns in a round as its
/// weight says, and those with more weight come first.
pub fn in_turn<T: Copy>(items: &[(T, usize)], number: u64) -> Option<(T, u64)> {
    // The turns of an item are spread evenly over the round.
    let mut round: Vec<(usize, usize)> =
        items.iter().enumerate().flat_map(|(at, (_, weight))| (0..*weight).map(move |turn| (at, turn))).collect();
    round.sort_by_key(|(at, turn)| (2 * turn + 1) * 1000 / items[*at].1);
    let (at, turn) = round[number.checked_rem(round.len() as u64)? as usize];
    Some((items[at].0, number / round.len() as u64 * items[at].1 as u64 + turn as u64))
}

impl Draw<'_> {
    /// The family of a seed, and the number of its plan. `subject` is that of the scenario.
    pub fn turn(&self, subject: Option<Situation>, seed: u64) -> (Family, u64) {
        let (period, place) = (self.period(subject), place(seed));
        let (round, at) = (place / period.len() as u64, (place % period.len() as u64) as usize);
        // Blind plans go on with the rows of the other plans of the grammar.
        let class = |family: Family| if family == Family::Blind { Family::Rounds } else { family };
        let alike = |part: &[Family]| part.iter().filter(|other| class(**other) == class(period[at])).count() as u64;
        (period[at], round * alike(&period) + alike(&period[..at]))
    }

    /// The families of the turns until they repeat.
    fn period(&self, subject: Option<Situation>) -> Vec<Family> {
        use Family::*;
        const OPEN: Option<Family> = None;
        let [crashes, rounds, rotation] = [Crashes, Rounds, Rotation].map(Some);
        let cycle = match subject {
            Some(_) => vec![OPEN, crashes, rounds, crashes, OPEN],
            None if self.admins().len() >= MANY_TABLES => {
                vec![OPEN, crashes, crashes, crashes, OPEN, crashes, rotation, crashes, OPEN, crashes, crashes, OPEN]
            }
            None if !self.admins().is_empty() => {
                vec![OPEN, crashes, rounds, crashes, OPEN, OPEN, rotation, OPEN, crashes, OPEN, crashes, OPEN]
            }
            None if self.can_rotate() => vec![OPEN, rotation, crashes, rounds, OPEN, rotation, rounds],
            None => vec![OPEN, crashes, OPEN],
        };
        let (mut sharing, count) = (SHARING.into_iter().cycle(), cycle.len() * SHARING.len());
        let mut all: Vec<Family> =
            cycle.into_iter().cycle().take(count).filter_map(|it| it.or_else(|| sharing.next())).collect();
        let only_damages = self.allowed == [Kind::Damage] && subject.is_none();
        for family in &mut all {
            *family = match *family {
                _ if only_damages => Damage,
                family if self.has(family, subject) => family,
                _ if self.has(Rounds, subject) => Rounds,
                _ => Blind,
            };
        }
        // Without the grammar, the other families get its time.
        let others: Vec<Family> = all.iter().copied().filter(|family| *family != Blind).collect();
        if self.system.searches_with(SearchPart::Rounds) || others.is_empty() { all } else { others }
    }

    /// Whether faults can take one machine after the other away from its peers.
    pub fn can_rotate(&self) -> bool {
        let can_leave = !self.allowed_of(&[Kind::Isolate, Kind::Kill, Kind::PowerLoss, Kind::Pause]).is_empty();
        can_leave && self.members().len() > 1
    }

    /// Whether the system file allows a family.
    fn has(&self, family: Family, subject: Option<Situation>) -> bool {
        let system = self.system;
        let can_end = !self.allowed_of(&ENDS).is_empty();
        let can_aim =
            !self.recordings.variants().is_empty() && subject.is_none_or(|it| self.situations().contains(&it));
        match family {
            Family::Blind => true,
            _ if !system.has_faults => false,
            Family::Crashes => can_aim && can_end && system.searches_with(SearchPart::CrashPoints),
            Family::Rounds => can_aim && system.searches_with(SearchPart::Rounds),
            Family::Rotation => self.can_rotate() && system.searches_with(SearchPart::Rotations),
            Family::Damage => subject.is_none() && self.allows(Kind::Damage),
            Family::Sweep => subject.is_none() && self.allows(Kind::Sweep) && system.searches_with(SearchPart::Sweeps),
            Family::Holds => can_aim && self.allows(Kind::Hold) && system.searches_with(SearchPart::Holds),
            Family::Fill => {
                let has_keys = self.system.client.has_program();
                subject.is_none() && can_end && has_keys && system.searches_with(SearchPart::HotLoads)
            }
        }
    }
}
