//! [`PlanBuilder`] holds the state of one plan while its steps are generated.
//!
//! It knows which faults, machines and admin tables the system offers, owns the random stream for the steps, and
//! collects the steps in groups. Each plan family adds its own methods to it, mostly in its own module.

use harness::{
    Stream,
    explored::Aim,
    plan::{Nanos, On, Ratio, Step, When},
    system::Setup as _,
};

use super::{NANOS_PER_MILLI, recordings::RecordingsView};
use crate::spec::{
    DEFAULT_TIME, Node, SystemFile,
    faults::applicable_faults,
    steps::{Action, Damage, Isolation, StepKind, Target},
};

/// The faults that terminate a program and later restart it. The search calls all of them crashes, even the clean stop.
pub const CRASHES: [StepKind; 3] = [StepKind::Kill, StepKind::PowerLoss, StepKind::Restart];

/// The faults that terminate a program without giving it a chance to shut down.
pub const HARD_CRASHES: [StepKind; 2] = [StepKind::Kill, StepKind::PowerLoss];

/// The faults that cannot be generated from just a machine and a time. They also need an event to wait for, a file to
/// damage, or earlier file operations to rewind to.
pub const NON_STANDALONE_FAULTS: [StepKind; 4] =
    [StepKind::Hold, StepKind::FailedCall, StepKind::Damage, StepKind::Sweep];

/// Passed instead of a machine's name to let [`PlanBuilder::admin_action`] pick a random machine.
pub const ANY_NODE: &str = "";

/// The state of one random plan while its steps are generated. Its methods only add steps; nothing runs until the plan
/// does.
pub struct PlanBuilder<'a> {
    /// The system that the plan runs, with one value picked from each list in its file.
    pub system: &'a SystemFile,
    /// The crash points, calls and functions that recording runs found, and that faults can target.
    pub recordings: RecordingsView<'a>,
    /// The source of all random decisions about the plan's steps.
    pub stream: Stream,
    /// The names of all machines that a network fault can affect: the nodes and the clients.
    pub endpoints: Vec<String>,
    /// The length of the part of the run in which faults are injected, not counting overtime.
    pub fault_phase: Nanos,
    /// The time that slow steps, such as idle periods, need on top of the plan's standard overtime. Overtime is how
    /// long the steps may outlast the system file's `time`.
    pub extra_overtime: Nanos,
    /// The kinds of faults that the system file allows, and that can affect this system.
    pub allowed_faults: Vec<StepKind>,
    /// A random subset of `allowed_faults`. Long rounds prefer these kinds when they add a further crash.
    pub preferred_faults: Vec<StepKind>,
    /// The crash points and other targets of the plan's faults, for the coverage summary. Only short rounds add any.
    /// They have a single group of steps, so the step numbers here need no offset.
    pub aims: Vec<Aim>,
    /// The steps so far, in groups with their start times. Step numbers in `after` are relative to their group.
    groups: Vec<(Nanos, Vec<Step<Action>>)>,
}

impl<'a> PlanBuilder<'a> {
    /// Returns a builder without steps. It determines which faults the plan may inject, and picks a random subset of
    /// them to prefer.
    pub fn new(system: &'a SystemFile, fault_phase: Nanos, recordings: RecordingsView<'a>, mut stream: Stream) -> Self {
        let allowed_faults = if system.has_faults { applicable_faults(system) } else { Vec::new() };

        // Plans with few kinds of faults reach states that plans with all kinds miss.
        let is_standalone = |kind: &StepKind| {
            !NON_STANDALONE_FAULTS.contains(kind) && (*kind != StepKind::Upgrade || system.has_rollback)
        };
        let standalone: Vec<StepKind> = allowed_faults.iter().copied().filter(is_standalone).collect();
        let subset: Vec<StepKind> = standalone.iter().copied().filter(|_| stream.ratio(1, 2)).collect();
        let preferred_faults = if subset.is_empty() { standalone } else { subset };

        Self {
            system,
            recordings,
            stream,
            endpoints: system.endpoints(),
            fault_phase,
            extra_overtime: Nanos::ZERO,
            allowed_faults,
            preferred_faults,
            aims: Vec::new(),
            groups: Vec::new(),
        }
    }

    /// Returns the plan's steps. It concatenates their groups in the order of the start times, and renumbers the
    /// references between steps.
    pub fn into_steps(mut self) -> Vec<Step<Action>> {
        self.groups.sort_by_key(|(start, _)| *start);

        let mut steps: Vec<Step<Action>> = Vec::new();
        for (_, group) in self.groups {
            let offset = steps.len() as u64;
            for mut step in group {
                match &mut step.when {
                    When::After { step, .. } | When::On(On { after: Some(step), .. }) => *step += offset,
                    When::At(_) | When::On(_) => {}
                }
                steps.push(step);
            }
        }
        steps
    }

    /// Adds the last fault to a plan whose steps run at fixed times instead of waiting for the system. This crashes all
    /// machines if the system file allows it, and otherwise injects one other fault.
    pub fn add_final_fault(&mut self) {
        let end = crate::run::closing_steps_start(self.fault_phase);

        // Replicas hide what a single machine lost, so only a power loss on all machines reveals unsynced writes.
        if self.allows(StepKind::PowerLoss) {
            // At the end of the run, the power loss does not interfere with the other steps.
            let at = if self.stream.ratio(1, 3) { self.random_time() } else { end };
            self.crash_all_at(StepKind::PowerLoss, at);
            return;
        }

        // After any crash, the final read has to get the data from the disks.
        let crash_kinds = self.allowed_among(&CRASHES);
        if let Some(kind) = self.stream.pick(&crash_kinds).copied() {
            self.crash_all_at(kind, end);
            return;
        }

        // No crash is allowed, so pick another fault. Skip those that need a connection or an event, because they may
        // have no effect.
        let unreliable = [&NON_STANDALONE_FAULTS[..], &[StepKind::Reset, StepKind::Forget, StepKind::Upgrade]].concat();
        let mut kinds = self.allowed_faults.clone();
        kinds.retain(|kind| !unreliable.contains(kind));
        if let Some(kind) = self.stream.pick(&kinds).copied() {
            let node = self.pick_target();
            let at = self.random_time();
            let lasting = self.short_outage();
            let action = self.fault_action(kind, node, lasting);
            self.add_group(at, vec![Step { when: When::At(at), action }]);
        }
    }

    /// Adds steps that crash every machine without `keep-up` at the time `at`, and restart it half a second later.
    fn crash_all_at(&mut self, kind: StepKind, at: Nanos) {
        let mut steps = Vec::new();
        for node in self.faultable_nodes() {
            let action = self.fault_action(kind, Target::new(node), Nanos::millis(500));
            steps.push(Step { when: When::At(at), action });
        }
        self.add_group(at, steps);
    }

    /// Returns an action that starts an operator task, the `[admin.NAME]` table with the index `admin`, on
    /// `preferred_node`. If the task cannot act on that machine, or the name is [`ANY_NODE`], this picks a random
    /// machine on which it can.
    pub fn admin_action(&mut self, admin: usize, preferred_node: &str) -> Action {
        let candidates = self.admin_nodes(admin);
        let node = candidates.iter().find(|name| *name == preferred_node).or_else(|| self.stream.pick(&candidates));
        Action::admin(&self.system.operator.admins[admin].name, node.map(Target::new))
    }

    /// Returns the machines on which a plan can start an operator task, the `[admin.NAME]` table with the index
    /// `admin`. The list is empty if the table itself names a role or a single machine.
    pub fn admin_nodes(&self, admin: usize) -> Vec<String> {
        let admin = &self.system.operator.admins[admin];
        let data_nodes = self.system.data_nodes();
        let is_eligible = |(index, node): &(usize, &Node)| match &admin.node {
            Some(kind) => node.kind == *kind,
            None if data_nodes.is_empty() => !node.is_spare,
            None => data_nodes.contains(index),
        };
        self.system.nodes.iter().enumerate().filter(is_eligible).map(|(_, node)| node.name.clone()).collect()
    }

    /// Adds the steps of a plan in the `Damage` family: it corrupts a file on one machine, and crashes a random machine
    /// at a random time. More faults could take out the remaining replicas.
    pub fn add_damage_steps(&mut self) {
        let has_damageable_files = |node: &usize| !self.system.nodes[*node].damage.is_empty();
        let candidates: Vec<usize> = self.system.members().filter(has_damageable_files).collect();
        let Some(index) = self.stream.pick(&candidates).copied() else { return };

        let damaged = &self.system.nodes[index];
        let path = self.pick(&damaged.damage);
        let kind = self.pick(Damage::ALL);
        let place = Ratio::percent(self.stream.range(0..=100) as u32);
        let at = self.random_time();
        let action = Action::Damage { node: Target::new(&damaged.name), path, place, kind };
        self.add_group(at, vec![Step { when: When::At(at), action }]);

        let crash_kinds = self.allowed_among(&CRASHES);
        if let Some(kind) = self.stream.pick(&crash_kinds).copied() {
            let node = self.pick_target();
            let at = self.random_time();
            let lasting = self.long_outage();
            let action = self.fault_action(kind, node, lasting);
            self.add_group(at, vec![Step { when: When::At(at), action }]);
        }
    }

    /// Adds steps that refer to each other by their numbers within `steps`. `start` only determines where the group
    /// appears in the plan.
    pub fn add_group(&mut self, start: Nanos, steps: Vec<Step<Action>>) {
        self.groups.push((start, steps));
    }

    /// Lets the plan's steps run for this much longer, to make room for a slow step.
    pub fn add_overtime(&mut self, time: Nanos) {
        self.extra_overtime.0 += time.0;
    }

    /// Shortens a wait for the programs' timers if the user has lowered `time`, and so asked for cheaper runs.
    pub fn limit_wait(&self, wait: Nanos) -> Nanos {
        let time = self.system.limits.time;
        if time < DEFAULT_TIME { wait.min(Nanos(2 * time.0)) } else { wait }
    }

    /// Whether the plan may inject this kind of fault.
    pub fn allows(&self, kind: StepKind) -> bool {
        self.allowed_faults.contains(&kind)
    }

    /// Whether the plan may kill a program, stop it cleanly, or cut a machine's power.
    pub fn allows_crashes(&self) -> bool {
        CRASHES.into_iter().any(|kind| self.allows(kind))
    }

    /// Returns the kinds of isolation that the plan may inject.
    pub fn allowed_isolations(&self) -> Vec<Isolation> {
        let required_fault = |isolation: Isolation| match isolation {
            Isolation::Alone | Isolation::Fully => StepKind::Isolate,
            Isolation::WithClients | Isolation::OneLink => StepKind::Partition,
            Isolation::Deaf | Isolation::Mute => StepKind::Cut,
        };
        let is_allowed = |how: &Isolation| self.allows(StepKind::Isolate) && self.allows(required_fault(*how));
        // A client that cannot reach the machine learns nothing from it, so only scenarios isolate it fully.
        Isolation::ALL.iter().copied().filter(|how| *how != Isolation::Fully).filter(is_allowed).collect()
    }

    /// Returns those of `kinds` that the plan may inject. It keeps their order and any duplicates.
    pub fn allowed_among(&self, kinds: &[StepKind]) -> Vec<StepKind> {
        kinds.iter().copied().filter(|kind| self.allows(*kind)).collect()
    }

    /// Returns the indices of the operator tasks (`[admin.NAME]` tables) that the plan may start. This excludes tasks
    /// that only other tasks use, and those that need more machines than the system has.
    pub fn runnable_admins(&self) -> Vec<usize> {
        let admins = &self.system.operator.admins;
        let machines = self.system.members().count() as u64;
        (0..admins.len())
            .filter(|admin| admins[*admin].is_in_random_plans && admins[*admin].machines_min <= machines)
            .collect()
    }

    /// Returns the indices of the operator tasks (`[admin.NAME]` tables) that the plan may start and that consist of a
    /// single command, not of several steps.
    pub fn runnable_commands(&self) -> Vec<usize> {
        self.runnable_admins().into_iter().filter(|admin| self.is_command(*admin)).collect()
    }

    /// Whether the `[admin.NAME]` table with this index is a single command, as opposed to a procedure with several
    /// steps.
    pub fn is_command(&self, admin: usize) -> bool {
        self.system.operator.admins[admin].is_command
    }

    /// Returns the names of the machines that the plan may crash, pause or otherwise inject faults into: all nodes
    /// except spares and those with `keep-up`.
    pub fn faultable_nodes(&self) -> Vec<String> {
        let members = self.system.members().map(|node| &self.system.nodes[node]);
        members.filter(|node| !node.is_kept_up).map(|node| node.name.clone()).collect()
    }

    /// Returns the names of the machines that `upgrade` steps may target. Spare machines are included only if no other
    /// machine has a second release.
    pub fn upgradable_nodes(&self) -> Vec<String> {
        let mut nodes: Vec<&Node> = self.system.nodes.iter().filter(|node| node.upgrade.is_some()).collect();
        if nodes.iter().any(|node| !node.is_spare) {
            nodes.retain(|node| !node.is_spare);
        }
        // With `rolling = false`, the step for one machine upgrades them all.
        if !self.system.is_rolling {
            nodes.truncate(1);
        }
        nodes.into_iter().map(|node| node.name.clone()).collect()
    }

    /// Picks the target of a fault: a random machine, or one time in four a role, such as `leader`, if there are any.
    pub fn pick_target(&mut self) -> Target {
        let roles: Vec<String> = self.system.operator.roles.iter().map(|(name, _)| name.clone()).collect();
        let names = if !roles.is_empty() && self.stream.ratio(1, 4) { roles } else { self.faultable_nodes() };
        Target::new(self.pick(&names))
    }

    /// Returns a copy of a random item. Panics if there are none.
    pub fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        self.stream.pick(items).expect("the list is not empty").clone()
    }

    /// Picks a time within the fault phase, in whole milliseconds.
    pub fn random_time(&mut self) -> Nanos {
        self.random_time_below(self.fault_phase)
    }

    /// Picks a time between zero and `limit` uniformly, in whole milliseconds.
    pub fn random_time_below(&mut self, limit: Nanos) -> Nanos {
        Nanos::millis(self.stream.below((limit.0 / NANOS_PER_MILLI).max(1)))
    }

    /// Picks the length of an outage that few systems notice: 100 to 400 ms.
    pub fn short_outage(&mut self) -> Nanos {
        Nanos::millis(self.stream.range(1..=4) * 100)
    }

    /// Picks the length of an outage that is long enough for a failover: 25 to 70 % of the fault phase.
    pub fn long_outage(&mut self) -> Nanos {
        let percent = self.stream.range(25..=70);
        Nanos::millis((self.fault_phase.0 / NANOS_PER_MILLI * percent / 100).max(1))
    }
}
