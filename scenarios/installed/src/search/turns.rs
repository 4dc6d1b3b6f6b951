//! The families of plans, and the turns that they take.
//!
//! A seed selects a family, and the number of its plan in that family. Any twelve seeds in a row have all families but
//! `Fill`, and the seeds from 1 on go through the lists of crash points and pairs in order.

use super::{
    groups::{Draw, ENDS},
    situation::Situation,
};
use crate::spec::{settings::SearchPart, steps::Kind};

/// One in so many random plans fills the logs. It costs as much as several others.
const FILLS: u64 = 24;

/// One in so many of the others holds threads at functions.
const HOLDS: u64 = 4;

/// A family of plans.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Family {
    Random,
    Crashes,
    Pairs,
    Rotation,
    Fill,
    Holds,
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
        use Family::*;
        let cycle: &[Family] = match subject {
            Some(_) => &[Random, Crashes, Pairs, Crashes, Random],
            None if self.admins().is_empty() => &[Random, Rotation, Crashes, Rotation, Random],
            None => {
                &[Random, Crashes, Pairs, Crashes, Random, Random, Rotation, Random, Crashes, Random, Pairs, Random]
            }
        };
        let cycle: Vec<Family> = cycle.iter().copied().filter(|family| self.has(*family, subject)).collect();
        let (round, at) =
            (seed.wrapping_sub(1) / cycle.len() as u64, (seed.wrapping_sub(1) % cycle.len() as u64) as usize);
        let alike = |part: &[Family]| part.iter().filter(|other| **other == cycle[at]).count() as u64;
        let number = round * alike(&cycle) + alike(&cycle[..at]);
        match cycle[at] {
            Random if number % FILLS == FILLS - 1 && self.has(Fill, subject) => (Fill, number),
            Random if number % HOLDS == HOLDS - 1 && self.has(Holds, subject) => (Holds, number / HOLDS),
            family => (family, number),
        }
    }

    /// Whether the system file allows a family.
    fn has(&self, family: Family, subject: Option<Situation>) -> bool {
        let (settings, can_end) = (self.settings, !self.allowed_of(&ENDS).is_empty());
        let can_aim =
            !self.recordings.variants().is_empty() && subject.is_none_or(|it| self.situations().contains(&it));
        match family {
            Family::Random => true,
            _ if !settings.has_faults => false,
            Family::Crashes => can_aim && can_end && settings.searches_with(SearchPart::CrashPoints),
            // Without overtime, a plan might end before its subject.
            Family::Pairs if subject.is_some() && !self.recordings.can_check() => false,
            Family::Pairs => can_aim && !self.admins().is_empty() && settings.searches_with(SearchPart::Pairs),
            Family::Rotation => {
                let can_leave = !self.allowed_of(&[Kind::Isolate, Kind::Kill, Kind::PowerLoss, Kind::Pause]).is_empty();
                can_leave && self.members().len() > 1 && settings.searches_with(SearchPart::Rotations)
            }
            Family::Holds => can_aim && self.allows(Kind::Hold) && settings.searches_with(SearchPart::Holds),
            Family::Fill => {
                let has_keys = self.system.client.has_program();
                subject.is_none() && can_end && has_keys && settings.searches_with(SearchPart::HotLoads)
            }
        }
    }
}
