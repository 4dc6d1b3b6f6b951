//! The table of plan families.
//!
//! A family is one strategy for generating a plan, such as long rounds or a sweep. Its row in [`FAMILIES`] defines
//! which seeds it gets, which systems it applies to, and how it generates a plan. `turns` uses the table to map a seed
//! to a family.

use harness::{Plan, Seed};

use super::{
    builder::PlanBuilder,
    focus::Focus,
    long_rounds::Pace,
    recordings::Variant,
    short_rounds::{self, Batch},
    situation::Situation,
};
use crate::spec::{Installed, knobs, settings::SearchPart, steps::StepKind};

/// A strategy for generating the steps of a plan. Consecutive seeds take turns among these families.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    /// A few rounds that each combine a cluster condition (such as a partition), an activity (such as a compaction) and
    /// a fault. The faults can target events that a recording run observed.
    LongRounds,
    /// Long rounds that need no recording run. Their faults wait for a time or for a generic event, such as any write.
    UnaimedRounds,
    /// A handful of rounds that each inject one fault at one recorded crash point, system call or function.
    ShortRounds,
    /// Takes one machine after another, usually the leader, out of the cluster.
    Rotation,
    /// Runs the clients and admin commands, and then tests a power loss at many of their file operations.
    Sweep,
    /// Runs all admin tables, one after another.
    Tour,
    /// Corrupts a file on one machine.
    Damage,
    /// Writes enough data to make the system's logs roll over, and then crashes it.
    FullLogs,
    /// A machine lags, operations finish without it, and it returns.
    Lag,
    /// An admin table stays open while others run, and a fault hits one of them.
    Overlap,
    /// Turns on the failpoints that nodes list, and moves those with dynamic addresses.
    DeclaredFaults,
    /// Aims at one declaration of the system file.
    Declaration,
}

/// One row of [`FAMILIES`]: when a plan family (a strategy for generating plans) is used, and how it generates a plan.
pub struct FamilyDefinition {
    pub family: Family,
    /// The family's share of the seeds.
    pub slots: Slots,
    /// Whether the family can generate plans for this system. The second argument is the operator task or upgrade that
    /// the scenario tests, if any.
    pub is_available: fn(&PlanBuilder<'_>, Option<Situation>) -> bool,
    /// Decides how a plan picks values from the lists in the system file, such as the number of machines.
    pub choices: for<'a> fn(&Turn<'a>) -> ChoicePolicy<'a>,
    /// Adds a plan's steps to the builder. It may also set knobs in the plan.
    pub add_steps: fn(&mut PlanBuilder<'_>, &mut Plan<Installed>, &Turn<'_>),
}

/// A plan family's share of the seeds, given as the slots that it occupies in each cycle.
///
/// Consecutive seeds step through the slots of a cycle. A system uses the first of the six cycles below that applies to
/// it. A slot that no family occupies is *open*, and goes to the next family in the `open` cycle.
pub struct Slots {
    /// The family's slots in the cycle of 8 seeds that is used with `--focus`.
    pub with_focus: &'static [usize],
    /// The family's slots in the cycle of 5 seeds for the scenario of an admin table or of the upgrade.
    pub with_subject: &'static [usize],
    /// The family's slots in the cycle of 12 seeds for a system with many admin tables. This cycle has more short
    /// rounds, because each table adds its own crash points, whereas a long round can include any table.
    pub with_many_admins: &'static [usize],
    /// The family's slots in the cycle of 12 seeds for a system with a few admin tables.
    pub with_admins: &'static [usize],
    /// The family's slots in the cycle of 10 seeds for a cluster in which faults can take a machine from its peers.
    pub with_peers: &'static [usize],
    /// The family's slots in the cycle of 3 seeds for all other systems, such as a single server.
    pub otherwise: &'static [usize],
    /// The family's slots in the cycle of 24 that fills the open slots of the other cycles.
    pub open: &'static [usize],
}

/// A plan family's slots if it gets no seeds at all. The rows of [`FAMILIES`] use this for the cycles that they do not
/// mention.
const NO_SLOTS: Slots = Slots {
    with_focus: &[],
    with_subject: &[],
    with_many_admins: &[],
    with_admins: &[],
    with_peers: &[],
    otherwise: &[],
    open: &[],
};

/// The plan family (generation strategy) that a seed selected, and everything that the family needs to generate that
/// seed's plan.
pub struct Turn<'a> {
    pub family: Family,
    /// The plan's number within its family. It selects which combinations or crash points the plan tries.
    pub number: u64,
    /// The admin table or upgrade that the scenario tests. `None` for the `faults` scenario.
    pub subject: Option<Situation>,
    /// The `--focus` words, or else an implicit focus on `subject`.
    pub focus: &'a Focus,
    /// Whether the plan's steps wait for the system, or use fixed delays.
    pub pace: Pace,
    /// The faults that the plan injects, if its family is [`Family::ShortRounds`].
    pub batch: Option<Batch<'a>>,
}

/// How a plan picks a value from each list in the system file: the `[choices]`, the machine counts and the disk model.
pub enum ChoicePolicy<'a> {
    /// Random values, with enough machines for the scenario's admin table if possible.
    Any,
    /// The largest machine counts, and random values otherwise.
    MostMachines,
    /// The smallest machine counts, and random values otherwise.
    FewestMachines,
    /// The values that the recording run of `variant` used, except for a random disk model. With `may_vary`, some of
    /// the `[choices]` may be random too.
    AsRecorded { variant: &'a Variant, may_vary: bool },
}

/// The strategies for generating random plans, each with its share of the seeds, its requirements and its generator.
pub const FAMILIES: [FamilyDefinition; 12] = [
    FamilyDefinition {
        family: Family::LongRounds,
        slots: Slots {
            with_focus: &[3],
            with_subject: &[3],
            with_admins: &[2],
            with_peers: &[3, 6, 9],
            open: &[1, 4, 6, 9, 12, 13, 14, 17, 20, 21, 22],
            ..NO_SLOTS
        },
        is_available: |builder, subject| can_record(builder, subject) && is_enabled(builder, SearchPart::Rounds),
        choices: |_| ChoicePolicy::Any,
        add_steps: add_long_round_steps,
    },
    FamilyDefinition {
        family: Family::UnaimedRounds,
        slots: Slots { open: &[0, 8, 16], ..NO_SLOTS },
        is_available: |_, _| true,
        choices: |_| ChoicePolicy::Any,
        add_steps: add_long_round_steps,
    },
    FamilyDefinition {
        family: Family::ShortRounds,
        slots: Slots {
            with_focus: &[0, 1, 2, 4, 5, 6, 7],
            with_subject: &[1, 2],
            with_many_admins: &[1, 2, 3, 5, 9, 10],
            with_admins: &[1, 3, 8, 10],
            with_peers: &[2, 4],
            otherwise: &[1],
            open: &[3, 7, 11, 15, 19],
        },
        is_available: |builder, subject| {
            builder.system.has_faults
                && can_record(builder, subject)
                && !short_rounds::weighted_themes(builder.system, &Focus::default()).is_empty()
        },
        choices: |turn| {
            let batch = expect_batch(turn);
            ChoicePolicy::AsRecorded { variant: batch.variant, may_vary: batch.may_vary }
        },
        add_steps: |builder, plan, turn| builder.add_short_rounds(plan, expect_batch(turn), turn.focus),
    },
    FamilyDefinition {
        family: Family::Rotation,
        slots: Slots { with_many_admins: &[6], with_admins: &[6], with_peers: &[1, 5, 8], ..NO_SLOTS },
        is_available: |builder, _| builder.can_rotate() && is_enabled(builder, SearchPart::Rotations),
        choices: |_| ChoicePolicy::MostMachines,
        add_steps: |builder, plan, turn| builder.add_rotation_steps(plan, turn.number),
    },
    FamilyDefinition {
        family: Family::Sweep,
        slots: Slots { open: &[2, 10, 18], ..NO_SLOTS },
        is_available: |builder, subject| {
            subject.is_none() && builder.allows(StepKind::Sweep) && is_enabled(builder, SearchPart::Sweeps)
        },
        // Replicas hide bugs, and each machine makes every tested power loss more expensive.
        choices: |turn| if turn.number % 3 == 2 { ChoicePolicy::MostMachines } else { ChoicePolicy::FewestMachines },
        add_steps: |builder, plan, turn| builder.add_sweep_steps(plan, turn.number),
    },
    FamilyDefinition {
        family: Family::Tour,
        slots: Slots { with_many_admins: &[7], ..NO_SLOTS },
        is_available: |builder, subject| can_record(builder, subject) && is_enabled(builder, SearchPart::Rounds),
        // Some tables need several machines.
        choices: |_| ChoicePolicy::MostMachines,
        add_steps: |builder, plan, turn| builder.add_tour_steps(plan, turn.number, turn.pace),
    },
    FamilyDefinition {
        family: Family::Damage,
        slots: Slots { open: &[5], ..NO_SLOTS },
        is_available: |builder, subject| subject.is_none() && builder.allows(StepKind::Damage),
        choices: |_| ChoicePolicy::MostMachines,
        add_steps: |builder, _, _| builder.add_damage_steps(),
    },
    FamilyDefinition {
        family: Family::FullLogs,
        slots: Slots { open: &[23], ..NO_SLOTS },
        is_available: |builder, subject| {
            let has_key_operations = builder.system.client.has_program();
            subject.is_none()
                && builder.allows_crashes()
                && has_key_operations
                && is_enabled(builder, SearchPart::HotLoads)
        },
        choices: |_| ChoicePolicy::FewestMachines,
        add_steps: |builder, plan, _| builder.add_full_log_steps(plan),
    },
    // The remaining families have no slots, because `turns` inserts their seeds between the others.
    FamilyDefinition {
        family: Family::Lag,
        slots: NO_SLOTS,
        is_available: |builder, subject| {
            has_shapes(builder, subject) && is_enabled(builder, SearchPart::LagsAndOverlaps)
        },
        choices: |_| ChoicePolicy::MostMachines,
        add_steps: |builder, plan, turn| builder.add_shape_steps(plan, harness::shapes::lag, turn),
    },
    FamilyDefinition {
        family: Family::Overlap,
        slots: NO_SLOTS,
        is_available: |builder, subject| has_shapes(builder, subject) && !builder.runnable_commands().is_empty(),
        choices: |_| ChoicePolicy::MostMachines,
        add_steps: |builder, plan, turn| builder.add_shape_steps(plan, harness::shapes::overlap, turn),
    },
    FamilyDefinition {
        family: Family::DeclaredFaults,
        slots: NO_SLOTS,
        is_available: |builder, subject| {
            subject.is_none() && (builder.allows(StepKind::Failpoint) || builder.allows(StepKind::NewAddress))
        },
        choices: |_| ChoicePolicy::MostMachines,
        add_steps: |builder, _, turn| builder.add_declared_fault_steps(turn.number),
    },
    FamilyDefinition {
        family: Family::Declaration,
        slots: NO_SLOTS,
        is_available: |_, subject| subject.is_none(),
        choices: |_| ChoicePolicy::MostMachines,
        add_steps: |builder, _, turn| builder.add_declaration_steps(turn.number),
    },
];

impl Family {
    /// Returns this family's row in [`FAMILIES`].
    pub fn definition(self) -> &'static FamilyDefinition {
        FAMILIES.iter().find(|definition| definition.family == self).expect("each family has a row")
    }

    /// Whether this family's plans consist of long rounds, each of which combines a cluster condition, an activity and
    /// a fault.
    pub fn has_long_rounds(self) -> bool {
        matches!(self, Self::LongRounds | Self::UnaimedRounds)
    }
}

/// Adds the steps of a plan with long rounds, each of which combines a cluster condition, an activity and a fault. All
/// plans of a scenario share one seed for the order of these combinations, so that together they cover them all.
fn add_long_round_steps(builder: &mut PlanBuilder<'_>, plan: &mut Plan<Installed>, turn: &Turn<'_>) {
    /// The number of operations that each client runs while a long round only waits. The clients then pause.
    const OPERATIONS_PER_CLIENT: u64 = 12;

    if turn.pace == Pace::Waiting {
        let client_count = builder.system.client.count.max(1) * plan.knobs.get(knobs::CROWD);
        plan.knobs.set(knobs::LOAD, OPERATIONS_PER_CLIENT * client_count);
    }
    builder.add_long_rounds(turn, Seed::new(0).split(&*plan.scenario));
}

/// Returns the faults that were selected for a plan with short rounds, which injects one fault per round at a recorded
/// point. Panics if `turn` belongs to any other family.
fn expect_batch<'t, 'a>(turn: &'t Turn<'a>) -> &'t Batch<'a> {
    turn.batch.as_ref().expect("without aims, the long rounds get the turn")
}

/// Whether the system file allows faults at all, and its `without` key does not turn off the search feature `part`.
fn is_enabled(builder: &PlanBuilder<'_>, part: SearchPart) -> bool {
    builder.system.has_faults && builder.system.searches_with(part)
}

/// Whether the scenario can have lags and overlaps. A server without peers has neither: its short rounds hold a thread
/// at each function of one table while another table runs.
fn has_shapes(builder: &PlanBuilder<'_>, subject: Option<Situation>) -> bool {
    let parts = [SearchPart::Rounds, SearchPart::ComposedFaults];
    let kinds: Vec<&str> = builder.system.members().map(|node| builder.system.nodes[node].kind.as_str()).collect();
    let has_peers = builder.system.data_nodes().len() > 1 || kinds.windows(2).any(|pair| pair[0] == pair[1]);
    subject.is_none()
        && has_peers
        && builder.can_rotate()
        && can_record(builder, subject)
        && parts.into_iter().all(|part| is_enabled(builder, part))
}

/// Whether plans may use recording runs to find targets for their faults. If the scenario tests an operator task or the
/// upgrade (`subject`), those runs must also be able to include it.
fn can_record(builder: &PlanBuilder<'_>, subject: Option<Situation>) -> bool {
    !builder.recordings.variants().is_empty() && subject.is_none_or(|subject| builder.situations().contains(&subject))
}
