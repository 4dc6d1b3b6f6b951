//! Plans for the faults that a node declares: its failpoints, and a dynamic address.
//!
//! Other families inject these too, but as two kinds among many. Here each listed action gets its turn in the first
//! plans, on enough machines to include the leader.

use harness::plan::Nanos;

use super::{
    builder::{ANY_NODE, PlanBuilder},
    chain::{Chain, UNTIL_HEALED},
    log_uniform,
};
use crate::spec::{
    Node,
    failpoints::Failpoint,
    faults::has_opted_in,
    steps::{Action, StepKind, Target},
};

const ROUNDS: u64 = 4;

/// A failpoint that fires once lets at most this many hits pass first.
const SKIPPED_HITS_MAX: u64 = 12;

/// The time limit for the writes of one phase. A failpoint may make all of them fail.
const WORK_TIME: Nanos = Nanos::secs(3);

/// How long a machine is away while failpoints are on. It must then catch up, or may have lost its leadership.
const OUTAGE_TIME: Nanos = Nanos::secs(2);

/// The subject of one round, on the machines of one `[node.NAME]` table.
enum Subject<'a> {
    Failpoint(&'a Failpoint),
    Address,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Moves {
    Rolling,
    Simultaneous,
}

impl<'a> PlanBuilder<'a> {
    /// Adds the steps of plan `number` of the family. Consecutive plans continue in the list of subjects.
    pub fn add_declared_fault_steps(&mut self, number: u64) {
        let mut subjects = Vec::new();
        for kind in [StepKind::Failpoint, StepKind::NewAddress] {
            for table in self.opted_in_nodes(kind).chunk_by(|one, next| one.kind == next.kind) {
                let names: Vec<String> = table.iter().map(|node| node.name.clone()).collect();
                if kind == StepKind::NewAddress {
                    subjects.push((Subject::Address, names));
                } else {
                    subjects.extend(table[0].failpoints.iter().map(|point| (Subject::Failpoint(point), names.clone())));
                }
            }
        }

        let nodes = self.faultable_nodes();
        let mut chain = Chain::new(self);
        for round in 0..ROUNDS {
            let (subject, machines) =
                &subjects[(number.wrapping_mul(ROUNDS).wrapping_add(round) % subjects.len() as u64) as usize];
            let mut machines = machines.clone();
            chain.builder.stream.shuffle(&mut machines);
            if chain.builder.stream.ratio(1, 4) {
                machines.truncate(1);
            }

            chain.work_briefly();
            match subject {
                Subject::Failpoint(point) => chain.add_failpoint_round(point, &machines),
                Subject::Address => {
                    let moves = if chain.builder.stream.ratio(2, 3) { Moves::Rolling } else { Moves::Simultaneous };
                    chain.add_address_round(&machines, moves);
                }
            }
            chain.then(Action::Heal { node: None });
            chain.work(1);
            chain.check();
        }
        chain.add_last_crash(&nodes[..1]);

        // A restart makes a program resolve its peers again, so no crash follows the last moves.
        for (_, machines) in subjects.iter().filter(|(subject, _)| matches!(subject, Subject::Address)) {
            chain.work_for(2);
            chain.add_address_round(machines, Moves::Rolling);
        }
        chain.finish();
    }

    fn opted_in_nodes(&self, kind: StepKind) -> Vec<&'a Node> {
        let members = self.system.members().map(|node| &self.system.nodes[node]);
        members.filter(|node| has_opted_in(node, kind)).collect()
    }

    /// Returns `target` if a fault of this kind applies to it, and otherwise a machine to which it does. The second
    /// value is a machine of the same table.
    pub(super) fn opted_in_target(&mut self, kind: StepKind, target: Target) -> (Target, &'a Node) {
        let candidates = self.opted_in_nodes(kind);
        let named = candidates.iter().find(|node| node.name == target.as_str()).copied();
        let node = named.unwrap_or_else(|| self.pick(&candidates));
        // A role or a keyword may stand for any machine.
        let has_one_table = self.system.nodes.iter().all(|other| other.kind == node.kind);
        (if has_one_table { target } else { Target::new(&node.name) }, node)
    }

    /// Returns a step that turns on one of the failpoints of `target`.
    pub(super) fn random_failpoint_action(&mut self, target: Target, lasting: Nanos) -> Action {
        let (target, node) = self.opted_in_target(StepKind::Failpoint, target);
        let point = self.pick(&node.failpoints);
        self.failpoint_action(target, &point, lasting)
    }

    /// Returns a step that makes the point fire at one hit, at random hits or at all, unless its action says when.
    fn failpoint_action(&mut self, node: Target, point: &Failpoint, lasting: Nanos) -> Action {
        let Failpoint { name, action } = point.clone();
        let action = match self.stream.below(6) {
            _ if !point.is_plain() => action,
            0 if !point.ends_thread() => action,
            1 | 2 if !point.ends_thread() => format!("{}%{action}", self.pick(&[10, 30, 60])),
            _ => match log_uniform(&mut self.stream, 1..=SKIPPED_HITS_MAX + 1) - 1 {
                0 => format!("1*{action}"),
                skipped => format!("{skipped}*off->1*{action}"),
            },
        };
        Action::Failpoint { node, name, action, lasting }
    }
}

impl Chain<'_, '_> {
    /// Appends steps that turn a point on, and then lead the system through writes, admin commands and an outage.
    fn add_failpoint_round(&mut self, point: &Failpoint, machines: &[String]) {
        self.work_with_failpoint(point, machines);
        let count_max = 3;
        self.add_commands(ANY_NODE, None, count_max);

        let is_leader = self.builder.stream.ratio(1, 2);
        let target = if is_leader { self.builder.pick_leader() } else { self.builder.pick_target() };
        if let Some(outage) = self.builder.pick_outage(target, OUTAGE_TIME)
            && self.builder.stream.ratio(1, 2)
        {
            self.then(outage);
            self.work_for(4);
            self.delay(OUTAGE_TIME);
        }
        self.work_for(2);
    }

    /// Appends steps that turn a point on, and wait for enough writes to make it fire.
    pub(super) fn work_with_failpoint(&mut self, point: &Failpoint, machines: &[String]) {
        for machine in machines {
            let action = self.builder.failpoint_action(Target::new(machine), point, UNTIL_HEALED);
            self.then(action);
        }
        self.work_for(SKIPPED_HITS_MAX + 2);
    }

    /// Appends steps that move the machines one after another, as a rolling update does, or all at once.
    fn add_address_round(&mut self, machines: &[String], moves: Moves) {
        let reuses = self.builder.stream.ratio(1, 2);
        for machine in machines {
            let down = self.builder.short_outage();
            self.then(Action::NewAddress { node: Target::new(machine), down, reuses });
            if moves == Moves::Rolling {
                self.delay(down);
                self.work_for(4);
            }
        }
        self.work_for(4);
    }

    /// Appends a `work` step that ends soon, even if no write succeeds.
    pub(super) fn work_for(&mut self, writes: u64) {
        self.builder.add_overtime(WORK_TIME);
        self.then(Action::Work { writes, lasting: WORK_TIME });
    }
}
