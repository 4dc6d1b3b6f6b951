//! The options that make up a long round, such as its cluster condition, its activity and its fault.
//!
//! [`OptionLists`] derives the possible values of each option from the system file. The values have no weights.
//! Instead, `covering` orders their combinations so that consecutive rounds try every value, then every pair, and then
//! every triple. The order of each list therefore affects all plans with long rounds.

use harness::{Seed, shapes::covering};

use super::builder::PlanBuilder;
use crate::spec::{
    operator::BUSIEST_TARGETS,
    settings::SearchPart,
    steps::{Isolation, StepKind},
};

/// The options that define one long round: the round puts the cluster into a `condition`, starts an `activity`, injects
/// a `fault` during it, and ends with an `aftermath`.
#[derive(Clone)]
pub struct RoundOptions {
    pub condition: Condition,
    pub condition_target: ConditionTarget,
    pub condition_age: ConditionAge,
    pub activity: Activity,
    /// The kind of fault to inject during the activity, if any.
    pub fault: Option<StepKind>,
    pub fault_scope: FaultScope,
    pub fault_timing: FaultTiming,
    pub onset: Onset,
    pub aftermath: Aftermath,
}

/// The state that a long round puts the cluster into before it starts its activity.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// The round does nothing to the cluster beforehand.
    Healthy,
    /// A fault of this kind is in effect, such as a paused machine or a partition.
    Fault(StepKind),
    /// One machine is cut off from the others in this way.
    Isolated(Isolation),
    /// At least two machines are down.
    SeveralDown,
    /// Several leaders were taken out of the cluster one after another, and the last one is still out.
    LeaderChanges,
    /// Some machines run the original release, and the others run the upgraded one.
    MixedReleases,
    /// All machines run the upgraded release.
    Upgraded,
    /// All machines run the original release again, after some or all of them were upgraded.
    RolledBack,
}

/// The machine that a long round's condition affects, such as the one that is paused or isolated.
#[derive(Clone)]
pub enum ConditionTarget {
    /// A random one of these machines, which are all defined by the same `[node.NAME]` table.
    AnyOf(Vec<String>),
    /// The machine that has this role when the step runs, such as `leader` or `busiest`.
    Role(String),
}

/// How long the condition of a long round, such as a partition, is in effect before the round's activity starts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ConditionAge {
    /// The activity starts immediately.
    New,
    /// The activity starts after at most 5 % of the fault phase.
    Short,
    /// The activity starts after 5 to 40 % of the fault phase.
    Long,
}

/// The thing that the system does during a long round, and into which the round injects its fault.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Activity {
    /// The clients run their usual operations.
    Work,
    /// The clients pause, so that only the system's own timers run.
    Idle,
    /// The round's condition ends, and the affected machines return. If the condition is not a lasting fault, a program
    /// crashes and restarts instead.
    Return,
    /// One machine is upgraded, or rolled back if it already was.
    Upgrade,
    /// The admin table with this index runs.
    Admin(usize),
    /// Several random admin tables start one after another, with short gaps.
    AdminSequence,
    /// Several random admin commands start at the same time.
    ConcurrentCommands,
}

/// The machines into which a long round injects its fault.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum FaultScope {
    /// The machine on which the awaited event occurred, or the round's main machine if the fault waits for a time.
    Same,
    /// A random machine or role.
    Any,
    /// All machines.
    All,
}

/// The kind of event that the fault of a long round waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum FaultTiming {
    /// No event: the fault comes after a random delay.
    Time,
    /// A file operation such as a sync or a rename.
    FileOperation,
    /// A write to a file.
    Write,
    /// A log line, or an event or assertion that a program reports.
    LogLine,
    /// A program sends a network message.
    MessageSent,
    /// A program receives a network message.
    MessageReceived,
    /// The entry into a function.
    Function,
    /// A system call that can be made to fail.
    FailableCall,
}

/// Whether the activity of a long round starts while a thread is suspended in the middle of other work, and if so,
/// where.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Onset {
    /// The activity starts without suspending any thread.
    Anytime,
    /// The activity starts while a thread is suspended at a file operation that is part of serving clients.
    HeldInWork,
    /// The activity starts while a thread is suspended at a file operation on a machine that is restarting or returning
    /// to the cluster.
    HeldInReturn,
    /// The activity starts while a thread is suspended at a function that runs while the system serves clients.
    HeldInFunction,
}

/// How a long round ends, after its activity and its fault. Except for `KeepCondition`, plans that wait for the system
/// also heal all faults and check the data.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Aftermath {
    /// Nothing else happens before the check.
    Check,
    /// The clients make a few more writes before the check.
    Work,
    /// A machine crashes while the system recovers from the round's fault.
    SecondCrash,
    /// All machines lose power before the condition ends.
    PowerLoss,
    /// The system idles for up to about two minutes before the check.
    Idle,
    /// Nothing is healed or checked, so the condition lasts into the next round.
    KeepCondition,
}

/// The values that each option of a long round, such as its cluster condition or its fault, can take for one system.
/// The options whose values are the same for all systems are constants instead.
pub struct OptionLists {
    conditions: Vec<Condition>,
    condition_targets: Vec<ConditionTarget>,
    activities: Vec<Activity>,
    faults: Vec<Option<StepKind>>,
    onsets: Vec<Onset>,
    aftermaths: Vec<Aftermath>,
}

/// All values of [`ConditionAge`]: how long a long round can wait between setting up its condition and its activity.
const CONDITION_AGES: [ConditionAge; 3] = [ConditionAge::New, ConditionAge::Short, ConditionAge::Long];

/// All values of [`FaultScope`]: the machines into which a long round can inject its fault.
const FAULT_SCOPES: [FaultScope; 3] = [FaultScope::Same, FaultScope::Any, FaultScope::All];

/// All values of [`FaultTiming`]: the kinds of events that the fault of a long round can wait for.
const FAULT_TIMINGS: [FaultTiming; 8] = {
    use FaultTiming::*;
    [Time, FileOperation, Write, LogLine, MessageSent, MessageReceived, Function, FailableCall]
};

impl OptionLists {
    /// Lists the option values that the builder's system file allows.
    pub fn new(builder: &PlanBuilder<'_>) -> Self {
        Self {
            conditions: possible_conditions(builder),
            condition_targets: possible_condition_targets(builder),
            activities: possible_activities(builder),
            faults: possible_faults(builder),
            onsets: possible_onsets(builder),
            aftermaths: possible_aftermaths(builder),
        }
    }

    /// Returns the options for a long round. `number` counts the rounds across all plans of a scenario, and `seed` must
    /// be the same for all of them, so that together they cover all combinations.
    pub fn options_for_round(&self, seed: Seed, number: u64) -> RoundOptions {
        let sizes = [
            self.conditions.len(),
            self.activities.len(),
            self.faults.len(),
            self.condition_targets.len(),
            CONDITION_AGES.len(),
            FAULT_SCOPES.len(),
            FAULT_TIMINGS.len(),
            self.onsets.len(),
            self.aftermaths.len(),
        ];
        let [condition, activity, fault, target, age, scope, timing, onset, aftermath] =
            covering::row(sizes, seed, number);

        RoundOptions {
            condition: self.conditions[condition],
            condition_target: self.condition_targets[target].clone(),
            condition_age: CONDITION_AGES[age],
            activity: self.activities[activity],
            fault: self.faults[fault],
            fault_scope: FAULT_SCOPES[scope],
            fault_timing: FAULT_TIMINGS[timing],
            onset: self.onsets[onset],
            aftermath: self.aftermaths[aftermath],
        }
    }
}

/// Takes pairs of a value and whether it is possible, and returns the possible values in order.
fn keep_possible<T>(candidates: impl IntoIterator<Item = (T, bool)>) -> Vec<T> {
    candidates.into_iter().filter(|(_, is_possible)| *is_possible).map(|(value, _)| value).collect()
}

/// Returns the cluster conditions, such as a paused machine or mixed releases, that long rounds can set up in this
/// system.
fn possible_conditions(builder: &PlanBuilder<'_>) -> Vec<Condition> {
    let combines_faults = builder.system.searches_with(SearchPart::ComposedFaults);
    let node_count = builder.faultable_nodes().len();
    let can_upgrade = builder.allows(StepKind::Upgrade);

    let fixed = [
        (Condition::Healthy, true),
        (Condition::SeveralDown, combines_faults && builder.allows_crashes() && node_count > 2),
        (Condition::LeaderChanges, combines_faults && builder.can_rotate()),
        (Condition::MixedReleases, can_upgrade && builder.upgradable_nodes().len() > 1),
        (Condition::Upgraded, can_upgrade),
        (Condition::RolledBack, can_upgrade && builder.system.has_rollback),
    ];

    // A `hold` step needs an event to wait for, and each kind of isolation is a separate condition below.
    let can_be_condition =
        |kind: StepKind| combines_faults && kind.has_duration() && ![StepKind::Hold, StepKind::Isolate].contains(&kind);
    let faults = builder.allowed_faults.iter().map(|kind| (Condition::Fault(*kind), can_be_condition(*kind)));

    let isolations = builder.allowed_isolations().into_iter().map(|how| (Condition::Isolated(how), combines_faults));

    keep_possible(fixed.into_iter().chain(faults).chain(isolations))
}

/// Returns the machines that a long round can pause, isolate or otherwise put into its initial condition: any machine
/// of each `[node.NAME]` table, each role, and `busiest` if there are several machines.
pub fn possible_condition_targets(builder: &PlanBuilder<'_>) -> Vec<ConditionTarget> {
    let faultable = builder.faultable_nodes();
    let mut names_by_kind = Vec::<(&str, Vec<String>)>::new();
    for node in builder.system.nodes.iter().filter(|node| faultable.contains(&node.name)) {
        match names_by_kind.iter_mut().find(|(kind, _)| *kind == node.kind) {
            Some((_, names)) => names.push(node.name.clone()),
            None => names_by_kind.push((&node.kind, vec![node.name.clone()])),
        }
    }

    let mut targets: Vec<_> = names_by_kind.into_iter().map(|(_, names)| ConditionTarget::AnyOf(names)).collect();
    targets.extend(builder.system.operator.roles.iter().map(|(name, _)| ConditionTarget::Role(name.clone())));
    if faultable.len() > 1 {
        let [busiest, _] = BUSIEST_TARGETS;
        targets.push(ConditionTarget::Role(busiest.to_owned()));
    }
    targets
}

/// Returns the activities during which long rounds can inject a fault in this system, including one for each
/// `[admin.NAME]` table.
fn possible_activities(builder: &PlanBuilder<'_>) -> Vec<Activity> {
    let system = builder.system;
    let admins = builder.runnable_admins();
    let mut activities = keep_possible([
        (Activity::Work, true),
        (Activity::Idle, system.has_faults && system.searches_with(SearchPart::Idling)),
        (Activity::Return, builder.allows_crashes()),
        (Activity::Upgrade, builder.allows(StepKind::Upgrade)),
        (Activity::AdminSequence, !admins.is_empty()),
        (Activity::ConcurrentCommands, !builder.runnable_commands().is_empty()),
    ]);
    activities.extend(admins.into_iter().map(Activity::Admin));
    activities
}

/// Returns the faults that a long round can inject, starting with `None` for no fault. The `damage` and `sweep` steps
/// are left to their own plan families.
fn possible_faults(builder: &PlanBuilder<'_>) -> Vec<Option<StepKind>> {
    let kinds =
        builder.allowed_faults.iter().copied().filter(|kind| ![StepKind::Damage, StepKind::Sweep].contains(kind));
    [None].into_iter().chain(kinds.map(Some)).collect()
}

/// Returns the ways in which the activity of a long round can start in this system: at any time, or while a thread is
/// suspended.
fn possible_onsets(builder: &PlanBuilder<'_>) -> Vec<Onset> {
    let overlaps_work = builder.system.searches_with(SearchPart::Pairs);
    let has_long_holds = builder.allows(StepKind::Hold) && builder.system.searches_with(SearchPart::LongHolds);
    keep_possible([
        (Onset::Anytime, true),
        (Onset::HeldInWork, overlaps_work),
        (Onset::HeldInReturn, overlaps_work && builder.allows_crashes()),
        (Onset::HeldInFunction, overlaps_work && has_long_holds),
    ])
}

/// Returns the ways in which a long round can end in this system, such as a check, a second crash or an idle period.
fn possible_aftermaths(builder: &PlanBuilder<'_>) -> Vec<Aftermath> {
    let combines_faults = builder.system.searches_with(SearchPart::ComposedFaults);
    keep_possible([
        (Aftermath::Check, true),
        (Aftermath::Work, true),
        (Aftermath::SecondCrash, combines_faults && builder.allows_crashes()),
        (Aftermath::PowerLoss, combines_faults && builder.allows_crashes()),
        (Aftermath::Idle, builder.system.searches_with(SearchPart::Idling)),
        (Aftermath::KeepCondition, combines_faults),
    ])
}

impl Condition {
    /// Whether the condition is an ongoing fault that a `heal` step ends, as opposed to a healthy cluster or a change
    /// of releases.
    pub const fn is_lasting_fault(self) -> bool {
        matches!(self, Self::Fault(_) | Self::Isolated(_) | Self::SeveralDown | Self::LeaderChanges)
    }
}
