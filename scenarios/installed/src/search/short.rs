//! The short rounds of the grammar: dozens in a plan, each with one fault at one recorded place.
//!
//! The number of a plan selects a theme, a group of situations and a variant of the system, so that only one recording
//! run is needed. It also selects a stretch of that list of aims, so no state passes between runs. After its last aim,
//! each list begins again, with other seeds and other draws for all that an aim leaves open.
//!
//! | module | contents |
//! |---|---|
//! | `aims` | the lists of aims, and their shares |
//! | `steps` | the steps around the fault of a round, and those of crashes and failed calls |
//! | `holds` | the steps of a hold, and of what happens during it |
//! | `counts` | the rows from which the summary learns what was hit |

mod aims;
mod counts;
mod holds;
mod steps;

use harness::{Plan, evidence::Row, plan::Nanos};

pub use self::counts::unknown_words;
use self::{
    aims::{Aim, Lists},
    steps::Rounds,
};
use super::{
    chain::Chain,
    draw::{Draw, ENDS},
    focus::Focus,
    recordings::{Reader, Variant},
    situation::{Group, Situation},
    turns::{FAR, in_turn},
};
use crate::spec::{Installed, SystemFile, faults::suitable, knobs, settings::SearchPart, steps::Kind};

/// A plan has a round for each `ROUND` of `time`, within these bounds. One machine is cheap enough for the most.
const ROUND: Nanos = Nanos::millis(500);
const ROUNDS_MIN: u64 = 4;
const ROUNDS_MAX: u64 = 20;
const ROUNDS_MAX_ALONE: u64 = 32;

/// The return of a member costs as much as this many other rounds.
const COST_OF_RETURN: u64 = 4;

/// The time that a round may take on average. Without checks, the rounds get no overtime, and must fit into `time`.
const ROUND_TIME: Nanos = Nanos::secs(4);

/// The share of the checks that ask the invariants.
const INVARIANTS_EVERY: u64 = 12;

/// The operations of each client around a fault.
const LOAD: u64 = 3;

/// A list that has been used up so often keeps only one of this many turns.
const LAPS: u64 = 3;

/// The factor by which a word of the focus raises a share.
const FAVOUR: usize = 4;

/// The most lists that a plan looks at until it finds one that is not empty.
const ATTEMPTS: u64 = 12;

/// The kind of fault that all rounds of a plan aim.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Theme {
    Crashes,
    Holds,
    FailedCalls,
}

impl Theme {
    const fn faults(self) -> &'static [Kind] {
        match self {
            Self::Crashes => &ENDS,
            Self::Holds => &[Kind::Hold],
            Self::FailedCalls => &[Kind::FailedCall],
        }
    }
}

/// The rounds of one plan.
pub struct Batch<'a> {
    pub theme: Theme,
    pub variant: &'a Variant,
    /// Whether the plan may draw other choices than its recording run had.
    pub may_vary: bool,
    aims: Vec<Aim<'a>>,
    /// The rows that tell the summary how many places exist.
    pub totals: Vec<Row>,
    /// Names the combinations, if the user has given a focus.
    lists: Lists<'a>,
}

/// The themes that a system file allows, each with its share.
pub fn themes(system: &SystemFile, focus: &Focus) -> Vec<(Theme, usize)> {
    let allowed = suitable(system);
    let all = [
        (Theme::Crashes, 3, SearchPart::CrashPoints),
        (Theme::Holds, 3, SearchPart::Holds),
        // Each call that can fail is a kind of crash point.
        (Theme::FailedCalls, 2, SearchPart::CrashPoints),
    ];
    let weighted = |(theme, weight, part): (Theme, usize, SearchPart)| {
        let kinds = theme.faults();
        // Two places without a fault are mostly those of a race.
        let is_race = theme == Theme::Holds && focus.of_places().count_ones() > 1 && focus.faults(&allowed).is_empty();
        let favour = if focus.faults(kinds).is_empty() && !is_race { 1 } else { FAVOUR };
        (system.searches_with(part) && kinds.iter().any(|kind| allowed.contains(kind)))
            .then_some((theme, weight * favour))
    };
    all.into_iter().filter_map(weighted).collect()
}

/// The rounds of the plan with this number. Returns `None` if the recording runs have nothing to aim at.
pub fn batch<'a>(recordings: &Reader<'a>, focus: &Focus, number: u64) -> Option<Batch<'a>> {
    let mut worn = None;
    for attempt in 0..ATTEMPTS {
        let Some((theme, group, variant, turn)) = list_of(recordings, focus, number.wrapping_add(attempt)) else {
            continue;
        };
        let lists = Lists::new(recordings, focus, variant, (theme, group));
        let size = lists.size();
        if size == 0 {
            continue;
        }
        let count = rounds(recordings, variant, group).min(LAPS * size);
        let laps = turn.saturating_mul(count) / size;
        // The plan whose turn it really is has the beginning of the list.
        let aims = lists.stretch(turn.wrapping_add(attempt * FAR).wrapping_mul(count), count);
        let totals = counts::totals(recordings, variant, &lists, focus);
        // Other choices might start other programs, which lack the functions.
        let batch = Batch { theme, variant, may_vary: theme != Theme::Holds && laps > 0, aims, totals, lists };
        if laps < LAPS || turn.is_multiple_of(LAPS) {
            return Some(batch);
        }
        worn.get_or_insert(batch);
    }
    worn
}

/// Selects the list of a plan. The last field is the number of earlier plans with this list.
fn list_of<'a>(recordings: &Reader<'a>, focus: &Focus, number: u64) -> Option<(Theme, Group, &'a Variant, u64)> {
    let largest = recordings.variants().first()?;
    let (theme, number) = in_turn(&themes(&largest.system, focus), number)?;
    let (group, number) = in_turn(&groups(largest, focus, theme), number)?;
    let (variant, number) = in_turn(&variants(recordings, focus, theme, group), number)?;
    Some((theme, group, variant, number))
}

/// The groups of situations in which a theme looks, each with its share.
fn groups(largest: &Variant, focus: &Focus, theme: Theme) -> Vec<(Group, usize)> {
    let system = &largest.system;
    let mut all: Vec<Group> = largest.situations().iter().map(|situation| situation.group(system)).collect();
    all.sort();
    all.dedup();
    // A plan has only one round in a final situation, and each needs a recording run. So all share a few turns.
    let finals = all.iter().filter(|group| matches!(group, Group::Final(_))).count();
    let has_commands = largest.situations_of(Group::Main).iter().any(|it| matches!(it, Situation::Admin(_)));
    let has_fault = !focus.faults(theme.faults()).is_empty();
    let weighted = |group: Group| {
        let weight = match group {
            Group::Main => finals.max(2) * if has_commands { 6 } else { 3 },
            Group::Returns => finals.max(2),
            Group::Final(_) => 2,
        };
        let is_named = !focus.situations(system, &largest.situations_of(group)).is_empty();
        // A thread of any situation can be held during one of the focus.
        let is_involved =
            focus.has_names() || (theme == Theme::Holds || has_fault) && !matches!(group, Group::Final(_));
        match () {
            () if focus.of_places() == 0 => Some((group, weight)),
            () if is_named => Some((group, finals.max(2) * 6 * FAVOUR)),
            () => is_involved.then_some((group, weight)),
        }
    };
    all.into_iter().filter_map(weighted).collect()
}

/// The variants of the system that have a group, each with its share. Replicas cost time and hide bugs, so the smallest
/// one comes first.
fn variants<'a>(recordings: &Reader<'a>, focus: &Focus, theme: Theme, group: Group) -> Vec<(&'a Variant, usize)> {
    let all = recordings.variants();
    let named = focus.situations(&all[0].system, all[0].situations());
    let has_all = |variant: &Variant| named.iter().all(|situation| variant.situations().contains(situation));
    let fewest = all.iter().map(|variant| variant.system.nodes.len()).min().unwrap_or(0);
    let weight = |variant: &'a Variant| match (variant.position, variant.system.nodes.len() == fewest) {
        _ if variant.situations_of(group).is_empty() || !has_all(variant) => None,
        (0, true) => Some((variant, 4)),
        (0, false) => Some((variant, 2)),
        // The functions would need a further recording run for each value of a choice.
        _ => (theme != Theme::Holds).then_some((variant, 2)),
    };
    all.iter().filter_map(weight).collect()
}

/// The number of rounds in a plan.
fn rounds<'a>(recordings: &Reader<'a>, variant: &'a Variant, group: Group) -> u64 {
    let time = variant.system.limits.time;
    let most = if variant.system.members().count() == 1 { ROUNDS_MAX_ALONE } else { ROUNDS_MAX };
    recordings.settle_on(variant);
    let count = match recordings.can_check() {
        true => (time.0 / ROUND.0).clamp(ROUNDS_MIN, most),
        false => (time.0 / ROUND_TIME.0).clamp(1, most),
    };
    match group {
        Group::Main => count,
        Group::Returns => count.div_ceil(COST_OF_RETURN),
        Group::Final(_) => 1,
    }
}

impl Draw<'_> {
    /// The steps of a batch.
    pub fn short_rounds(&mut self, plan: &mut Plan<Installed>, batch: &Batch<'_>, focus: &Focus) {
        if !self.system.operator.invariants.is_empty() {
            plan.knobs.set(knobs::INVARIANTS_EVERY, INVARIANTS_EVERY);
        }
        let clients = self.system.client.count.max(1) * plan.knobs.get(knobs::CROWD);
        plan.knobs.set(knobs::LOAD, LOAD * clients);
        let mut rounds = Rounds::new(Chain::new(self), focus, plan.knobs.get(knobs::SYNC_TIME));
        for aim in &batch.aims {
            for steps in rounds.round(aim) {
                rounds.chain.draw.aims.extend(batch.lists.counted(aim, steps, focus));
            }
        }
        rounds.end();
    }
}
