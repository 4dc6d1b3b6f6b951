//! The table of the families of plans. A row has the share of a family, its precondition, and its functions.

use harness::{Plan, Seed};

use super::{
    crashes::Batch,
    draw::{Draw, ENDS},
    recordings::{Reader, Variant},
    rounds::Pace,
    situation::Situation,
};
use crate::spec::{Installed, knobs, settings::SearchPart, steps::Kind};

/// A family of plans.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

pub struct Row {
    pub family: Family,
    pub share: Share,
    /// Whether the system file allows the family, in the scenario with this subject.
    pub is_allowed: fn(&Draw<'_>, Option<Situation>) -> bool,
    pub choices: for<'a> fn(&Turn<'a>, &Reader<'a>) -> Choices<'a>,
    /// Draws the steps of a plan.
    pub draw: fn(&mut Draw<'_>, &mut Plan<Installed>, &Turn<'_>),
}

/// The positions that a family has in each cycle of turns. A system follows the first of the five cycles that applies.
///
/// A position that no family has is open, and goes to the next family of the cycle `open`.
pub struct Share {
    /// Of 5, in the scenario of an admin table or of the upgrade.
    pub subject: &'static [usize],
    /// Of 12, for a system with many admin tables. Each table adds its own list of crash points, but a round has room
    /// for any table. A plan with rounds costs as much as three with crash points, so these still get less than half of
    /// the CPU time.
    pub many_tables: &'static [usize],
    /// Of 12, for a system with admin tables.
    pub tables: &'static [usize],
    /// Of 7, for a system whose machines can be taken from their peers.
    pub peers: &'static [usize],
    /// Of 3, for all other systems.
    pub single: &'static [usize],
    /// Of 24 open turns.
    pub open: &'static [usize],
}

const NONE: Share = Share { subject: &[], many_tables: &[], tables: &[], peers: &[], single: &[], open: &[] };

/// The place of one plan in its family.
pub struct Turn<'a> {
    pub family: Family,
    /// The number of the plan among those of its family.
    pub number: u64,
    /// The subject of the scenario.
    pub subject: Option<Situation>,
    pub pace: Pace,
    /// The crashes of a plan of the family `Crashes`.
    pub batch: Option<Batch<'a>>,
}

/// The way in which a plan draws the choices of the system file.
pub enum Choices<'a> {
    /// Any values, with enough machines for the subject.
    Any,
    MostMachines,
    FewestMachines,
    /// The values of a recording run. With `varies`, the plan draws some of them again.
    Recorded {
        variant: &'a Variant,
        varies: bool,
    },
}

pub const TABLE: [Row; 8] = [
    Row {
        family: Family::Rounds,
        share: Share {
            subject: &[2],
            tables: &[2],
            peers: &[3, 6],
            open: &[1, 4, 6, 9, 12, 13, 14, 17, 20, 21, 22],
            ..NONE
        },
        is_allowed: |draw, subject| can_aim(draw, subject) && searches_with(draw, SearchPart::Rounds),
        choices: |_, _| Choices::Any,
        draw: grammar,
    },
    Row {
        family: Family::Blind,
        share: Share { open: &[0, 8, 16], ..NONE },
        is_allowed: |_, _| true,
        choices: |_, _| Choices::Any,
        draw: grammar,
    },
    Row {
        family: Family::Crashes,
        share: Share {
            subject: &[1, 3],
            many_tables: &[1, 2, 3, 5, 7, 9, 10],
            tables: &[1, 3, 8, 10],
            peers: &[2],
            single: &[1],
            open: &[],
        },
        is_allowed: |draw, subject| {
            can_aim(draw, subject) && can_end(draw) && searches_with(draw, SearchPart::CrashPoints)
        },
        choices: |turn, _| Choices::Recorded { variant: batch(turn).variant, varies: batch(turn).is_repeated },
        draw: |draw, plan, turn| draw.crashes(batch(turn), plan.knobs.get(knobs::SYNC_TIME)),
    },
    Row {
        family: Family::Rotation,
        share: Share { many_tables: &[6], tables: &[6], peers: &[1, 5], ..NONE },
        is_allowed: |draw, _| draw.can_rotate() && searches_with(draw, SearchPart::Rotations),
        choices: |_, _| Choices::MostMachines,
        draw: |draw, plan, turn| draw.rotation(plan, turn.number),
    },
    Row {
        family: Family::Holds,
        share: Share { open: &[3, 7, 11, 15, 19], ..NONE },
        is_allowed: |draw, subject| {
            can_aim(draw, subject) && draw.allows(Kind::Hold) && searches_with(draw, SearchPart::Holds)
        },
        // Other choices might start other programs, which lack the functions.
        choices: |_, recordings| Choices::Recorded { variant: &recordings.variants()[0], varies: false },
        draw: |draw, _, turn| draw.holds(turn.subject, turn.number),
    },
    Row {
        family: Family::Sweep,
        share: Share { open: &[2, 10, 18], ..NONE },
        is_allowed: |draw, subject| {
            subject.is_none() && draw.allows(Kind::Sweep) && searches_with(draw, SearchPart::Sweeps)
        },
        // Replicas hide bugs, and each machine adds to the cost of a state.
        choices: |turn, _| if turn.number % 3 == 2 { Choices::MostMachines } else { Choices::FewestMachines },
        draw: |draw, plan, turn| draw.sweep(plan, turn.number),
    },
    Row {
        family: Family::Damage,
        share: Share { open: &[5], ..NONE },
        is_allowed: |draw, subject| subject.is_none() && draw.allows(Kind::Damage),
        choices: |_, _| Choices::MostMachines,
        draw: |draw, _, _| draw.damage(),
    },
    Row {
        family: Family::Fill,
        share: Share { open: &[23], ..NONE },
        is_allowed: |draw, subject| {
            let has_keys = draw.system.client.has_program();
            subject.is_none() && can_end(draw) && has_keys && searches_with(draw, SearchPart::HotLoads)
        },
        choices: |_, _| Choices::FewestMachines,
        draw: |draw, plan, _| draw.fill(plan),
    },
];

impl Family {
    pub fn row(self) -> &'static Row {
        TABLE.iter().find(|row| row.family == self).expect("each family has a row")
    }

    pub fn is_of_grammar(self) -> bool {
        matches!(self, Self::Rounds | Self::Blind)
    }
}

fn grammar(draw: &mut Draw<'_>, plan: &mut Plan<Installed>, turn: &Turn<'_>) {
    draw.rounds_of_grammar(turn.subject, turn.pace, Seed::new(0).split(&*plan.scenario), turn.number);
}

fn batch<'t, 'a>(turn: &'t Turn<'a>) -> &'t Batch<'a> {
    turn.batch.as_ref().expect("without crash points, the grammar gets the turn")
}

fn searches_with(draw: &Draw<'_>, part: SearchPart) -> bool {
    draw.system.has_faults && draw.system.searches_with(part)
}

/// Whether a recording run can show the subject.
fn can_aim(draw: &Draw<'_>, subject: Option<Situation>) -> bool {
    !draw.recordings.variants().is_empty() && subject.is_none_or(|subject| draw.situations().contains(&subject))
}

fn can_end(draw: &Draw<'_>) -> bool {
    !draw.allowed_of(&ENDS).is_empty()
}
