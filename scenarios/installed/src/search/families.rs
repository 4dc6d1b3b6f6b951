//! The table of the families of plans. A row has the share of a family, its precondition, and its functions.

use harness::{Plan, Seed};

use super::{
    draw::{Draw, ENDS},
    focus::Focus,
    recordings::Variant,
    rounds::Pace,
    short::{self, Batch},
    situation::Situation,
};
use crate::spec::{Installed, settings::SearchPart, steps::Kind};

/// A family of plans.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    /// The long rounds of the grammar. `Blind` has those that need no recording run.
    Rounds,
    Blind,
    /// Its short rounds.
    Short,
    Rotation,
    Sweep,
    Damage,
    Fill,
}

pub struct Row {
    pub family: Family,
    pub share: Share,
    /// Whether the system file allows the family, in the scenario with this subject.
    pub is_allowed: fn(&Draw<'_>, Option<Situation>) -> bool,
    pub choices: for<'a> fn(&Turn<'a>) -> Choices<'a>,
    /// Draws the steps of a plan.
    pub draw: fn(&mut Draw<'_>, &mut Plan<Installed>, &Turn<'_>),
}

/// The positions that a family has in each cycle of turns. A system follows the first of the six cycles that applies.
///
/// A position that no family has is open, and goes to the next family of the cycle `open`.
pub struct Share {
    /// Of 8, if the user has given a focus.
    pub focus: &'static [usize],
    /// Of 5, in the scenario of an admin table or of the upgrade.
    pub subject: &'static [usize],
    /// Of 12, for a system with many admin tables. Each table adds its own places, but a long round has room for any.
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

const NONE: Share =
    Share { focus: &[], subject: &[], many_tables: &[], tables: &[], peers: &[], single: &[], open: &[] };

/// The place of one plan in its family.
pub struct Turn<'a> {
    pub family: Family,
    /// The number of the plan among those of its family.
    pub number: u64,
    /// The subject of the scenario.
    pub subject: Option<Situation>,
    pub focus: &'a Focus,
    pub pace: Pace,
    /// The rounds of a plan of the family `Short`.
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

pub const TABLE: [Row; 7] = [
    Row {
        family: Family::Rounds,
        share: Share {
            focus: &[3],
            subject: &[2],
            tables: &[2],
            peers: &[3, 6],
            open: &[1, 4, 6, 9, 12, 13, 14, 17, 20, 21, 22],
            ..NONE
        },
        is_allowed: |draw, subject| can_aim(draw, subject) && searches_with(draw, SearchPart::Rounds),
        choices: |_| Choices::Any,
        draw: grammar,
    },
    Row {
        family: Family::Blind,
        share: Share { open: &[0, 8, 16], ..NONE },
        is_allowed: |_, _| true,
        choices: |_| Choices::Any,
        draw: grammar,
    },
    Row {
        family: Family::Short,
        share: Share {
            focus: &[0, 1, 2, 4, 5, 6, 7],
            subject: &[1, 3],
            many_tables: &[1, 2, 3, 5, 7, 9, 10],
            tables: &[1, 3, 8, 10],
            peers: &[2],
            single: &[1],
            open: &[3, 7, 11, 15, 19],
        },
        is_allowed: |draw, subject| {
            draw.system.has_faults
                && can_aim(draw, subject)
                && !short::themes(draw.system, &Focus::default()).is_empty()
        },
        choices: |turn| Choices::Recorded { variant: batch(turn).variant, varies: batch(turn).may_vary },
        draw: |draw, plan, turn| draw.short_rounds(plan, batch(turn), turn.focus),
    },
    Row {
        family: Family::Rotation,
        share: Share { many_tables: &[6], tables: &[6], peers: &[1, 5], ..NONE },
        is_allowed: |draw, _| draw.can_rotate() && searches_with(draw, SearchPart::Rotations),
        choices: |_| Choices::MostMachines,
        draw: |draw, plan, turn| draw.rotation(plan, turn.number),
    },
    Row {
        family: Family::Sweep,
        share: Share { open: &[2, 10, 18], ..NONE },
        is_allowed: |draw, subject| {
            subject.is_none() && draw.allows(Kind::Sweep) && searches_with(draw, SearchPart::Sweeps)
        },
        // Replicas hide bugs, and each machine adds to the cost of a state.
        choices: |turn| if turn.number % 3 == 2 { Choices::MostMachines } else { Choices::FewestMachines },
        draw: |draw, plan, turn| draw.sweep(plan, turn.number),
    },
    Row {
        family: Family::Damage,
        share: Share { open: &[5], ..NONE },
        is_allowed: |draw, subject| subject.is_none() && draw.allows(Kind::Damage),
        choices: |_| Choices::MostMachines,
        draw: |draw, _, _| draw.damage(),
    },
    Row {
        family: Family::Fill,
        share: Share { open: &[23], ..NONE },
        is_allowed: |draw, subject| {
            let has_keys = draw.system.client.has_program();
            subject.is_none() && can_end(draw) && has_keys && searches_with(draw, SearchPart::HotLoads)
        },
        choices: |_| Choices::FewestMachines,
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
    draw.long_rounds(turn, Seed::new(0).split(&*plan.scenario));
}

fn batch<'t, 'a>(turn: &'t Turn<'a>) -> &'t Batch<'a> {
    turn.batch.as_ref().expect("without aims, the long rounds get the turn")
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
