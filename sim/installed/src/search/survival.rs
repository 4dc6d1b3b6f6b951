//! Plans that check that a system's state survives faults.
//!
//! The *state* is the output of an invariant with `survives`. Each round changes it, and then disrupts the system with
//! a crash, another fault, an admin table or a release change. Afterwards, the state must be the same as before the
//! disruption. The changes come either from `[workload.operations]`, or from the system file's ordinary clients.

use harness::plan::{Nanos, On};

use super::{
    builder::{CRASHES, HARD_CRASHES, NON_STANDALONE_FAULTS, PlanBuilder},
    chain::Chain,
    situation::Situation,
    turns::turn_index,
};
use crate::{
    facts::{FILE_WRITTEN, MESSAGE_RECEIVED, MESSAGE_SENT},
    spec::{
        SystemFile,
        operations::{Line, Lines},
        operator::SAME,
        steps::{Action, StepKind, Target},
    },
};

/// The maximum number of rounds in a plan that checks a `survives` invariant. Each round changes the system's state,
/// disrupts the system, and compares the state.
const ROUNDS_MAX: u64 = 4;

/// The events at which a crash can interrupt an operation or an operator task. File writes are listed three times to
/// make them more likely, because that is where most half-finished work shows.
const INTERRUPTION_EVENTS: [&str; 6] =
    [FILE_WRITTEN, FILE_WRITTEN, FILE_WRITTEN, "file-synced", MESSAGE_RECEIVED, MESSAGE_SENT];

/// How long a crash that interrupts an operation or an admin table waits for its event. It then happens anyway.
const INTERRUPTION_TIMEOUT: Nanos = Nanos::secs(1);

/// How long a plan waits after an `upgrade` step. The old program needs a moment to stop, and the new one to read its
/// files.
const RELEASE_CHANGE_TIME: Nanos = Nanos::secs(1);

/// The delays, in milliseconds, that a round chooses from before it disrupts the system. They let deadlines pass and
/// the programs' timers expire.
const DISRUPTION_DELAYS_MS: [u64; 8] = [0, 0, 0, 0, 1500, 1500, 3500, 12_000];

/// The kind of plan that a seed gets if the system has a `survives` invariant.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum PlanKind {
    /// A plan that compares states, and changes them with the lines from `[workload.operations]`.
    Operations,
    /// A plan that compares states, and changes them through the system file's ordinary clients.
    Clients,
    /// A plan from one of the usual families, such as long rounds.
    Family,
}

/// Decides whether a seed gets a plan that compares states or one from the usual families. Also returns the number of
/// earlier plans of the same kind. Returns `None` if the system has no `survives` invariant.
pub fn plan_kind(system: &SystemFile, seed: u64) -> Option<(PlanKind, u64)> {
    use PlanKind::{Clients, Family, Operations};

    if system.operator.states.is_empty() {
        return None;
    }
    let cycle: &[PlanKind] = if system.has_only_operations() {
        &[Operations]
    } else if system.operator.operations.is_some() {
        &[Operations, Family, Clients, Operations, Family]
    } else {
        &[Family, Family, Clients, Family]
    };

    let turn = turn_index(seed);
    let repetitions = turn / cycle.len() as u64;
    let index = (turn % cycle.len() as u64) as usize;
    let kind = cycle[index];
    let count_plans = |kinds: &[PlanKind]| kinds.iter().filter(|other| **other == kind).count() as u64;
    Some((kind, repetitions * count_plans(cycle) + count_plans(&cycle[..index])))
}

/// Generates the rounds of a plan that compares the output of a `survives` invariant across disruptions. It remembers
/// what earlier rounds did to the system.
struct SurvivalRounds<'b, 'a> {
    chain: Chain<'b, 'a>,
    /// The admin table or upgrade that the scenario tests. An admin table is cleared once a round has run it, whereas
    /// the upgrade stays for all rounds.
    subject: Option<Situation>,
    /// The machines that currently run the upgraded release.
    upgraded: Vec<String>,
    /// Whether an earlier round ran an admin procedure. Later rounds then choose only among single commands.
    has_run_procedure: bool,
}

impl PlanBuilder<'_> {
    /// Adds the steps of a plan that compares the output of a `survives` invariant before and after disruptions.
    ///
    /// The rounds apply `operations` in order, each taking a random share. If there are none, the clients change the
    /// state instead. `subject` is the admin table or upgrade that the scenario tests, if any.
    pub fn add_survival_rounds(&mut self, subject: Option<Situation>, mut operations: Vec<Line>) {
        let has_operations = !operations.is_empty();
        let has_clients = !self.system.has_only_operations();
        let rounds_min = if subject == Some(Situation::Upgrade) { 2 } else { 1 };
        let round_count = self.stream.range(rounds_min..=ROUNDS_MAX);
        let chain = Chain::new(self);
        let mut rounds = SurvivalRounds { chain, subject, upgraded: Vec::new(), has_run_procedure: false };

        for rounds_left in (1..=round_count).rev() {
            let is_first = rounds_left == round_count;
            let is_last = rounds_left == 1;
            if has_clients && (!has_operations || is_first) {
                rounds.chain.work_briefly();
            }

            if has_operations {
                // A round takes up to twice its even share of the remaining operations. The last one takes them all.
                let remaining = operations.len() as u64;
                let share_max = (2 * remaining).div_ceil(rounds_left).min(remaining);
                let share_min = share_max.min(1);
                let share = if is_last { share_max } else { rounds.chain.builder.stream.range(share_min..=share_max) };
                rounds.add_round_with_operations(operations.drain(..share as usize).collect(), is_last);
            } else {
                rounds.chain.then(Action::ReadState {});
                rounds.disrupt(is_last);
                rounds.chain.then(Action::CompareState {});
            }
        }
        rounds.chain.finish();
    }
}

impl SurvivalRounds<'_, '_> {
    /// Adds a round that applies `operations` and then disrupts the system. Unless the scenario still has to run its
    /// admin table or upgrade, a third of the rounds instead crash a machine in the middle of the last operation.
    fn add_round_with_operations(&mut self, mut operations: Vec<Line>, is_last: bool) {
        let crash_kinds = self.chain.builder.allowed_among(&HARD_CRASHES);
        let interrupts = !crash_kinds.is_empty() && self.subject.is_none() && self.chain.builder.stream.ratio(1, 3);
        let interrupted_operation = if interrupts { operations.pop() } else { None };

        if !operations.is_empty() {
            self.chain.then(Action::Apply { operations: Lines(operations) });
        }
        match interrupted_operation {
            Some(operation) => {
                let start = self.chain.then(Action::Begin { operation });
                let kind = self.chain.builder.pick(&crash_kinds);
                self.interrupt_with_crash(start, kind);
            }
            None => self.disrupt(is_last),
        }

        // The next round may have no operations, and its faults must not overlap with the ones in this round.
        if !is_last {
            self.chain.then(Action::CompareState {});
        }
    }

    /// Adds steps that wait for one of the first file writes, syncs or messages after the step numbered `start`. They
    /// then crash either the machine on which that event occurred, or all machines.
    fn interrupt_with_crash(&mut self, start: u64, kind: StepKind) {
        let builder = &mut self.chain.builder;
        let nth = builder.pick(&[1, 1, 1, 2, 2, 3, 4]);
        let fact = builder.pick(&INTERRUPTION_EVENTS);
        let down = builder.short_outage();
        let nodes = if builder.stream.ratio(1, 2) { builder.faultable_nodes() } else { vec![SAME.to_owned()] };

        self.chain.wait_for_since(start, On { nth, ..On::new(fact, INTERRUPTION_TIMEOUT) });
        for node in nodes {
            let action = self.chain.builder.fault_action(kind, Target::new(node), down);
            self.chain.then(action);
        }
    }

    /// Adds the steps that the system's state must survive: an operator task, a release change or a fault. In the last
    /// round, they always end with a crash, so that the state has to be recovered from the disks.
    fn disrupt(&mut self, is_last: bool) {
        let delay = Nanos::millis(self.chain.builder.pick(&DISRUPTION_DELAYS_MS));
        let task = self.pick_operator_task();
        let prefers_crash = is_last || self.chain.builder.stream.ratio(2, 3);

        self.chain.delay(delay);
        match task {
            Some(Situation::Admin(admin)) => self.add_admin(admin),
            Some(_) => self.change_release(),
            None if prefers_crash => self.crash(),
            None => self.inject_any_fault(),
        }
        if task.is_some() && (is_last || self.chain.builder.stream.ratio(1, 2)) {
            self.crash();
        }
    }

    /// Decides whether a round runs an `[admin.NAME]` table or changes releases, and returns [`Situation::Admin`] or
    /// [`Situation::Upgrade`] accordingly. The scenario's own table or upgrade takes priority. `None` means that the
    /// round injects only a fault.
    fn pick_operator_task(&mut self) -> Option<Situation> {
        let builder = &mut self.chain.builder;
        let mut admins = if builder.system.has_faults { builder.runnable_admins() } else { Vec::new() };
        admins.retain(|admin| !self.has_run_procedure || builder.is_command(*admin));
        let can_change_release = builder.system.has_rollback || self.upgraded.is_empty();

        let roll = builder.stream.below(6);
        match (self.subject, roll) {
            (Some(Situation::Admin(_)), _) => self.subject.take(),
            (Some(Situation::Upgrade), _) if can_change_release => self.subject,
            (_, 0 | 1) => builder.stream.pick(&admins).copied().map(Situation::Admin),
            (_, 2 | 3) if builder.allows(StepKind::Upgrade) && can_change_release => Some(Situation::Upgrade),
            _ => None,
        }
    }

    /// Adds steps that run the `[admin.NAME]` table with the index `admin` until it finishes. One time in three, a
    /// crash interrupts it. If the table is meant to change the system's state, a further step reads the new state.
    fn add_admin(&mut self, admin: usize) {
        let builder = &mut self.chain.builder;
        let node = builder.pick(&builder.faultable_nodes());
        self.has_run_procedure |= !builder.is_command(admin);
        let action = builder.admin_action(admin, &node);
        let start = self.chain.then(action);

        let crash_kinds = self.chain.builder.allowed_among(&CRASHES);
        if let Some(kind) = self.chain.builder.stream.pick(&crash_kinds).copied()
            && self.chain.builder.stream.ratio(1, 3)
        {
            self.interrupt_with_crash(start, kind);
        }

        self.chain.work(0);
        if self.chain.builder.system.operator.admins[admin].changes_state {
            self.chain.then(Action::ReadState {});
        }
    }

    /// Adds steps that upgrade the machines that still run the original release, or roll them all back if there are
    /// none. If the system supports rollbacks, they sometimes change only one machine, so that the releases stay mixed
    /// for a round.
    fn change_release(&mut self) {
        let builder = &mut self.chain.builder;
        let may_mix = builder.system.has_rollback;
        let mut nodes = builder.upgradable_nodes();
        let is_rollback = nodes.iter().all(|node| self.upgraded.contains(node));
        nodes.retain(|node| self.upgraded.contains(node) == is_rollback);
        builder.stream.shuffle(&mut nodes);
        if may_mix && self.subject.is_none() && builder.stream.ratio(1, 3) {
            nodes.truncate(1);
        }

        for node in &nodes {
            self.chain.then(Action::Upgrade { node: Target::new(node), back: is_rollback });
            if may_mix {
                self.chain.delay(RELEASE_CHANGE_TIME);
            }
        }
        self.chain.delay(RELEASE_CHANGE_TIME);
        self.chain.then(Action::Mark {});

        self.upgraded.retain(|node| !nodes.contains(node));
        if !is_rollback {
            self.upgraded.extend(nodes);
        }
    }

    /// Adds steps that crash one machine, or half of the time all of them, because replicas may repair a single one. If
    /// the system file allows no crashes, this adds another fault instead.
    fn crash(&mut self) {
        let builder = &mut self.chain.builder;
        let crash_kinds = builder.allowed_among(&CRASHES);
        let Some(kind) = builder.stream.pick(&crash_kinds).copied() else {
            self.inject_any_fault();
            return;
        };

        let all_nodes = builder.faultable_nodes();
        let nodes = if builder.stream.ratio(1, 2) { all_nodes } else { vec![builder.pick(&all_nodes)] };
        self.chain.crash(kind, &nodes);
    }

    /// Adds a random fault that needs no event to wait for, if the system file allows one. Half of these faults last
    /// long enough to cause a failover.
    fn inject_any_fault(&mut self) {
        let builder = &mut self.chain.builder;
        let mut kinds = builder.allowed_faults.clone();
        kinds.retain(|kind| !NON_STANDALONE_FAULTS.contains(kind) && *kind != StepKind::Upgrade);
        let Some(kind) = builder.stream.pick(&kinds).copied() else { return };

        let node = builder.pick_target();
        let lasting = if builder.stream.ratio(1, 2) { builder.short_outage() } else { builder.long_outage() };
        let action = builder.fault_action(kind, node, lasting);
        self.chain.then(action);
    }
}
