//! [`Chain`] builds a sequence of steps in which each one starts after the previous one.
//!
//! Steps such as `work` and `check` wait for the system, so a plan does not need to know how fast the system recovers.
//! Steps can also branch off the chain, for example a fault that waits for an event while the chain continues.

use std::collections::BTreeSet;

use harness::plan::{Nanos, On, Step, When};

use super::builder::{CRASHES, HARD_CRASHES, PlanBuilder};
use crate::spec::{
    operator::{BUSIEST_TARGETS, Property},
    settings::SearchPart,
    steps::{Action, StepKind, Target},
};

/// The duration for a fault that should last until a later `heal` step ends it.
pub const UNTIL_HEALED: Nanos = Nanos::secs(3600);

/// The delay between querying the invariants on a machine and crashing it, so that the responses can arrive.
pub const INVARIANT_RESPONSE_TIME: Nanos = Nanos::millis(50);

/// Builds a sequence of plan steps in which each one starts after the previous one. Steps are numbered from 1.
pub struct Chain<'b, 'a> {
    pub builder: &'b mut PlanBuilder<'a>,
    steps: Vec<Step<Action>>,
    /// The number of the step that the next step in the sequence will follow.
    tail: u64,
    /// The delay between the `tail` step and the next step in the sequence.
    next_delay: Nanos,
    /// Whether [`Chain::crash`] added a power loss. Power losses that wait for an event do not count.
    has_power_loss: bool,
    /// The machines that run the upgraded release after the steps so far.
    pub upgraded: BTreeSet<String>,
    /// The admin procedures that the steps so far start. Each changes the system permanently, so it runs only once.
    pub started_procedures: BTreeSet<usize>,
}

impl<'b, 'a> Chain<'b, 'a> {
    /// Starts a chain with a `mark` step at time zero.
    pub fn new(builder: &'b mut PlanBuilder<'a>) -> Self {
        let steps = vec![Step { when: When::At(Nanos::ZERO), action: Action::Mark {} }];
        let (upgraded, started_procedures) = (BTreeSet::new(), BTreeSet::new());
        Self { builder, steps, tail: 1, next_delay: Nanos::ZERO, has_power_loss: false, upgraded, started_procedures }
    }

    /// Adds the chain's steps to the plan. Dropping a chain discards them.
    pub fn finish(self) {
        self.builder.add_group(Nanos::ZERO, self.steps);
    }

    /// Adds a step outside the sequence, which means that the next step does not follow it. Returns its number.
    pub fn branch(&mut self, when: When, action: Action) -> u64 {
        self.steps.push(Step { when, action });
        self.steps.len() as u64
    }

    /// Adds a step outside the sequence that runs immediately after the step numbered `step`. Returns its number.
    pub fn branch_after(&mut self, step: u64, action: Action) -> u64 {
        self.branch(When::After { step, wait: Nanos::ZERO }, action)
    }

    /// Appends a step to the sequence, and returns its number.
    pub fn then(&mut self, action: Action) -> u64 {
        let wait = std::mem::take(&mut self.next_delay);
        self.tail = self.branch(When::After { step: self.tail, wait }, action);
        self.tail
    }

    /// Makes the sequence wait until the event `on` occurs, or until its `within` time expires.
    pub fn wait_for(&mut self, on: On) {
        let start = self.then(Action::Mark {});
        self.wait_for_since(start, on);
    }

    /// Makes the sequence wait until the event `on` occurs after the step numbered `step`, or until its `within` time
    /// expires.
    pub fn wait_for_since(&mut self, step: u64, on: On) {
        self.tail = self.branch(When::On(on.after(step)), Action::Await {});
    }

    /// Whether the chain so far contains neither a fault nor a step that starts an operator task.
    pub fn is_passive(&self) -> bool {
        self.steps.iter().all(|step| step.action.step_kind().is_passive())
    }

    /// Adds `time` to the delay before the next step in the sequence.
    pub fn delay(&mut self, time: Nanos) {
        self.next_delay = Nanos(self.next_delay.0 + time.0);
    }

    /// Appends a `work` step, and returns its number. That step runs the clients until all pending steps and admin
    /// commands are done, and then until `writes` more writes succeed. `work(0)` therefore only waits.
    pub fn work(&mut self, writes: u64) -> u64 {
        self.then(Action::Work { writes, lasting: Nanos::secs(15) })
    }

    /// Appends a `work` step that waits for all pending steps, and then for 1, 2, 4, 8 or 16 client writes.
    pub fn work_briefly(&mut self) {
        let writes = 1 << self.builder.stream.below(5);
        self.work(writes);
    }

    /// Appends a `check` step, which pauses the clients and verifies the data. Does nothing unless such a step passed
    /// without faults in the recording run, because in some systems an invariant holds only after the clients have
    /// finished.
    pub fn check(&mut self) {
        if self.builder.recordings.can_check() {
            self.then(Action::Check { lasting: None });
        }
    }

    /// Appends steps that crash all `nodes` at the same time, and returns the number of the last one. `kind` is a kill,
    /// a power loss or a clean stop. If none of the `nodes` may be crashed, the first machine that may takes their
    /// place.
    pub fn crash(&mut self, kind: StepKind, nodes: &[String]) -> u64 {
        // Machines with `keep-up` must not crash, and a spare machine may not have started.
        let mut targets = self.builder.faultable_nodes();
        targets.retain(|node| nodes.contains(node));
        if targets.is_empty() {
            targets.push(self.builder.faultable_nodes().swap_remove(0));
        }

        if self.builder.queries_invariants_before(kind) {
            for node in &targets {
                self.then(Action::Ask { node: Target::new(node) });
            }
            self.delay(INVARIANT_RESPONSE_TIME);
        }

        self.has_power_loss |= kind == StepKind::PowerLoss;
        let down = self.builder.short_outage();
        for node in &targets {
            let action = self.builder.fault_action(kind, Target::new(node), down);
            self.then(action);
        }
        self.tail
    }

    /// Appends steps that kill `nodes` or cut their power, all at the same time. Returns the number of the last step.
    ///
    /// A clean stop repairs too much, so it is used only if the system file allows neither. If the file allows no
    /// crashes at all, this appends a `mark` step instead.
    pub fn crash_with_any_kind(&mut self, nodes: &[String]) -> u64 {
        let mut kinds = self.builder.allowed_among(&HARD_CRASHES);
        if kinds.is_empty() {
            kinds = self.builder.allowed_among(&CRASHES);
        }
        match self.builder.stream.pick(&kinds).copied() {
            Some(kind) => self.crash(kind, nodes),
            None => self.then(Action::Mark {}),
        }
    }

    /// Appends steps that start an operator task and wait until it finishes. The task is the `[admin.NAME]` table with
    /// the index `admin`, and acts on `preferred_node` if possible.
    pub fn add_admin(&mut self, admin: usize, preferred_node: &str) {
        let action = self.builder.admin_action(admin, preferred_node);
        self.then(action);
        self.work(0);
    }

    /// Appends steps that run up to `count_max` different admin commands, one after another in random order. `except`
    /// is the index of an `[admin.NAME]` table to leave out.
    pub fn add_commands(&mut self, preferred_node: &str, except: Option<usize>, count_max: usize) {
        let mut commands = self.builder.runnable_commands();
        commands.retain(|admin| Some(*admin) != except);
        self.builder.stream.shuffle(&mut commands);
        for admin in commands.into_iter().take(count_max) {
            self.add_admin(admin, preferred_node);
        }
    }

    /// Returns the action that starts the `[admin.NAME]` table with the index `admin`. A procedure (a table with
    /// several steps) may run only once per plan, so if the plan already started it, this returns a `mark`, which does
    /// nothing.
    pub fn admin_action_unless_repeated(&mut self, admin: usize, preferred_node: &str) -> Action {
        if !self.builder.is_command(admin) {
            let is_first_start = self.started_procedures.insert(admin);
            if !is_first_start {
                return Action::Mark {};
            }
        }
        self.builder.admin_action(admin, preferred_node)
    }

    /// Returns the action that upgrades `preferred_node`, or rolls it back if it already runs the upgraded release, and
    /// notes that change. If that machine has no second release, this picks another one.
    ///
    /// If the system does not support the rollback, this returns a `mark`, which does nothing.
    pub fn release_change_action(&mut self, preferred_node: &str) -> Action {
        let candidates = self.builder.upgradable_nodes();
        let is_upgradable = candidates.iter().any(|node| node == preferred_node);
        let node = if is_upgradable { preferred_node.to_owned() } else { self.builder.pick(&candidates) };

        let is_rollback = self.upgraded.contains(&node);
        if is_rollback && !self.builder.system.has_rollback {
            return Action::Mark {};
        }
        if is_rollback {
            self.upgraded.remove(&node);
        } else {
            self.upgraded.insert(node.clone());
        }
        Action::Upgrade { node: Target::new(node), back: is_rollback }
    }

    /// Appends a last crash, of `nodes` or of all machines, and adds the chain's steps to the plan.
    ///
    /// The final checks then have to get the data from the disks. This also ensures that the plan contains a power loss
    /// if the system file allows one.
    pub fn finish_with_crash(mut self, nodes: &[String]) {
        self.add_last_crash(nodes);
        self.finish();
    }

    /// Appends the crash of [`Chain::finish_with_crash`].
    pub fn add_last_crash(&mut self, nodes: &[String]) {
        let allows_power_loss = self.builder.allows(StepKind::PowerLoss);
        if allows_power_loss && self.builder.stream.ratio(1, 3) {
            self.work_briefly();
            self.crash(StepKind::PowerLoss, &self.builder.faultable_nodes());
        } else if allows_power_loss && !self.has_power_loss {
            self.crash(StepKind::PowerLoss, nodes);
        } else {
            self.crash_with_any_kind(nodes);
        }
    }

    /// Appends an `idle` step, during which no client runs, and lets the plan's steps outlast `time` by that much more.
    pub fn idle_in_overtime(&mut self, lasting: Nanos) {
        let lasting = self.builder.limit_wait(lasting);
        self.builder.add_overtime(lasting);
        self.then(Action::Idle { lasting });
    }
}

impl PlanBuilder<'_> {
    /// Whether plans query the invariants just before a fault of this kind. They do so before a kill or a power loss,
    /// so that a `never-falls` invariant notices if its number is lower afterwards.
    pub fn queries_invariants_before(&self, kind: StepKind) -> bool {
        let invariants = &self.system.operator.invariants;
        let has_never_falls = invariants.iter().any(|invariant| invariant.properties.contains(&Property::NeverFalls));
        has_never_falls && HARD_CRASHES.contains(&kind) && self.system.searches_with(SearchPart::Checks)
    }

    /// Picks a target that is likely to be the cluster's leader: one of the system file's roles, or `busiest`.
    pub fn pick_leader(&mut self) -> Target {
        let [busiest, _] = BUSIEST_TARGETS;
        let roles = self.system.operator.roles.iter().map(|(name, _)| name.as_str());
        let names: Vec<&str> = roles.chain([busiest]).collect();
        Target::new(self.pick(&names))
    }

    /// Returns a random fault that makes `node` unavailable to its peers: usually an isolation, and otherwise a kill, a
    /// power loss or a pause. Returns `None` if the system file allows none of them.
    pub fn pick_outage(&mut self, node: Target, lasting: Nanos) -> Option<Action> {
        let weighted =
            [[StepKind::Isolate; 9].as_slice(), &[StepKind::Kill, StepKind::PowerLoss, StepKind::Pause]].concat();
        let kinds = self.allowed_among(&weighted);
        let kind = *self.stream.pick(&kinds)?;
        Some(self.fault_action(kind, node, lasting))
    }
}
