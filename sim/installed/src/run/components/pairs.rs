//! Records which activities, such as a restart, happened under which cluster conditions, such as a partition.
//!
//! A campaign adds these pairs up over its runs, to show how many of the possible combinations it has covered.

use std::collections::BTreeSet;

use harness::{evidence::Row, explored::Aim};

use super::{faults::Faults, servers::Servers};
use crate::{
    run::state::{Phase, RunState},
    spec::{SystemFile, faults, settings::SearchPart, steps::StepKind},
};

/// The combinations of a cluster condition and an activity that occurred during a run's fault phase, such as a restart
/// during a partition.
#[derive(Default)]
pub struct PairCoverage {
    seen: BTreeSet<(Condition, Activity)>,
    /// The number of operations that the clients had begun at the previous call of `note_client_work`.
    operations_begun: u64,
    /// The admin tables that succeeded while a machine was away.
    finished_in_absence: BTreeSet<usize>,
}

/// A state that the cluster is in while some activity happens. Several can apply at once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    /// None of the other conditions applies.
    Healthy,
    /// A fault of this kind, such as a partition, is active.
    Fault(StepKind),
    /// Exactly one of the system's servers is down.
    OneDown,
    /// More than one of the system's servers is down.
    SeveralDown,
    /// Some of the nodes that can be upgraded run the new release, and the others do not.
    MixedReleases,
    /// All nodes that can be upgraded run the new release.
    Upgraded,
}

/// Something that the system does during the fault phase. Coverage pairs it with the cluster's condition at that time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Activity {
    /// A client begins an operation.
    Work,
    /// An `idle` step leaves the system without load.
    Idle,
    /// A server that was down starts again.
    Return,
    /// An `upgrade` step switches a node to the other release.
    Upgrade,
    /// The `[admin.NAME]` task with this index in the system file begins.
    Admin(usize),
}

/// The kinds of faults that take a server down. For coverage they count as the conditions `OneDown` and `SeveralDown`,
/// and not by their own kind.
const SERVER_DOWN_FAULTS: [StepKind; 3] = [StepKind::Kill, StepKind::PowerLoss, StepKind::Restart];

/// The kinds of faults that take a running machine from its peers.
const ABSENCE_FAULTS: [StepKind; 3] = [StepKind::Isolate, StepKind::Partition, StepKind::Pause];

impl PairCoverage {
    /// Records [`Activity::Work`] if the clients have begun any operation since the last call. `operations_begun` is
    /// their total so far.
    pub fn note_client_work(&mut self, run: &RunState<'_>, faults: &Faults, servers: &Servers, operations_begun: u64) {
        let has_new_operations = operations_begun > self.operations_begun;
        self.operations_begun = operations_begun;
        if has_new_operations {
            self.note(run, faults, servers, Activity::Work);
        }
    }

    /// Records, for coverage reports, that `activity` happens under each of the cluster's current conditions, such as a
    /// partition. This does nothing outside the fault phase.
    pub fn note(&mut self, run: &RunState<'_>, faults: &Faults, servers: &Servers, activity: Activity) {
        if run.phase() != Phase::Work {
            return;
        }
        let mut down = 0;
        let mut upgradable = 0;
        let mut upgraded = 0;
        for node in run.machines.members() {
            down += usize::from(!servers.is_running(node) && !servers.is_finished_job(node));
            upgradable += usize::from(run.system.nodes[node].upgrade.is_some());
            upgraded += usize::from(run.is_upgraded(node));
        }

        let mut is_healthy = true;
        let mut note_condition = |condition| {
            self.seen.insert((condition, activity));
            is_healthy = false;
        };
        match down {
            0 => {}
            1 => note_condition(Condition::OneDown),
            _ => note_condition(Condition::SeveralDown),
        }
        if upgraded > 0 && upgraded < upgradable {
            note_condition(Condition::MixedReleases);
        }
        if upgraded > 0 && upgraded == upgradable {
            note_condition(Condition::Upgraded);
        }
        for position in faults.active_steps() {
            note_condition(Condition::Fault(run.plan.steps[position].action.step_kind()));
        }
        if is_healthy {
            self.seen.insert((Condition::Healthy, activity));
        }
    }

    /// Records that an admin table has succeeded, if a member is down, paused or cut off.
    pub fn note_finished(&mut self, run: &RunState<'_>, faults: &Faults, servers: &Servers, admin: usize) {
        let is_down = |node: &usize| !servers.is_running(*node) && !servers.is_finished_job(*node);
        let mut kinds = faults.active_steps().map(|position| run.plan.steps[position].action.step_kind());
        if run.machines.members().iter().any(is_down) || kinds.any(|kind| ABSENCE_FAULTS.contains(&kind)) {
            self.finished_in_absence.insert(admin);
        }
    }

    /// Returns one counter for the coverage report for each pair of a cluster condition and an activity that occurred,
    /// such as a restart during a partition. Pairs that generated plans cannot produce for this system are left out.
    pub fn rows(&self, system: &SystemFile) -> Vec<(Row, u64)> {
        let conditions = possible_conditions(system);
        let activities = possible_activities(system);
        let mut rows = Vec::new();
        for (condition, activity) in &self.seen {
            if !conditions.contains(condition) || !activities.contains(activity) {
                continue;
            }
            let aim = Aim {
                is_pair: true,
                is_hit: true,
                situation: condition.name().to_owned(),
                situations: conditions.len() as u64,
                subject: activity.name(system),
                subjects: activities.len() as u64,
                ..Aim::default()
            };
            rows.push((Row::Aim(aim), 1));
        }
        for activity in activities.into_iter().filter(|_| system.members().count() > 1) {
            if let Activity::Admin(admin) = activity {
                let name = system.operator.admins[admin].name.clone();
                rows.push((Row::FinishedInAbsence(name, self.finished_in_absence.contains(&admin)), 1));
            }
        }
        rows
    }
}

/// Returns the cluster conditions, such as a partition or a server that is down, that generated plans can bring about
/// in this system. Coverage is measured against this list.
fn possible_conditions(system: &SystemFile) -> Vec<Condition> {
    let fault_kinds = faults::applicable_faults(system);
    let upgradable = system.members().filter(|node| system.nodes[*node].upgrade.is_some()).count();

    let mut conditions = vec![Condition::Healthy];
    if SERVER_DOWN_FAULTS.iter().any(|kind| fault_kinds.contains(kind)) {
        conditions.push(Condition::OneDown);
        if system.members().count() > 1 {
            conditions.push(Condition::SeveralDown);
        }
    }
    if fault_kinds.contains(&StepKind::Upgrade) {
        if upgradable > 1 && system.is_rolling {
            conditions.push(Condition::MixedReleases);
        }
        conditions.push(Condition::Upgraded);
    }
    let lasting_kinds = fault_kinds.iter().filter(|kind| kind.has_duration() && !SERVER_DOWN_FAULTS.contains(kind));
    conditions.extend(lasting_kinds.copied().map(Condition::Fault));
    conditions
}

/// Returns the activities, such as client work or an admin task, that generated plans can bring about in this system.
/// Coverage is measured against this list.
fn possible_activities(system: &SystemFile) -> Vec<Activity> {
    let fault_kinds = faults::applicable_faults(system);

    let mut activities = Vec::new();
    if system.workloads.iter().any(|workload| workload.has_clients()) {
        activities.push(Activity::Work);
    }
    if system.searches_with(SearchPart::Idling) {
        activities.push(Activity::Idle);
    }
    if SERVER_DOWN_FAULTS.iter().any(|kind| fault_kinds.contains(kind)) {
        activities.push(Activity::Return);
    }
    if fault_kinds.contains(&StepKind::Upgrade) {
        activities.push(Activity::Upgrade);
    }
    let admins = system.operator.admins.iter().enumerate().filter(|(_, admin)| admin.is_in_random_plans);
    activities.extend(admins.map(|(index, _)| Activity::Admin(index)));
    activities
}

impl Condition {
    /// Returns the name of this condition in coverage reports.
    const fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Fault(kind) => kind.as_str(),
            Self::OneDown => "down",
            Self::SeveralDown => "several down",
            Self::MixedReleases => "mixed releases",
            Self::Upgraded => "upgraded",
        }
    }
}

impl Activity {
    /// Returns the name of this activity in coverage reports.
    fn name(self, system: &SystemFile) -> String {
        match self {
            Self::Work => "work".to_owned(),
            Self::Idle => "idle".to_owned(),
            Self::Return => "return".to_owned(),
            Self::Upgrade => "upgrade".to_owned(),
            Self::Admin(index) => format!("admin {}", system.operator.admins[index].name),
        }
    }
}
