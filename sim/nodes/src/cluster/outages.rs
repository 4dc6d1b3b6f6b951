//! Keeps faults within what a cluster tolerates.
//!
//! The run itself enforces `at_most_out`, because the time of a node's return is not in the plan. So that limit also
//! holds for every variant of a plan. Shrinking has to respect the other limits.

use std::collections::BTreeSet;

use env::event::Facts;
use harness::{
    Plan,
    plan::{Nanos, Step, When},
};

use super::{
    hooks::Running,
    system::{Declared, installed},
};
use crate::{
    run::Steps,
    runner::{Action, DiskFault, Hooks as _, returns_error},
};

impl<F: Facts> Running<F> {
    /// Whether a node has finished its start. Without `Cluster::ready`, it must have run for as long as the first
    /// operation took to succeed, and must have reported a fact or had time for that.
    pub(super) fn has_started(&self, name: &str) -> bool {
        let runner = &self.runner;
        let is_first = runner.machine(name).process.incarnation() == 1;
        runner.is_up(name)
            && runner.run.recorder.with_state(|state| {
                let start = &state.starts[runner.id(name).number() as usize];
                let age = Nanos(runner.run.sim.true_ns() - start.time_ns).duration();
                let is_overdue = |after_ns| age >= 2 * Nanos(after_ns).duration() + runner.times.quiet;
                match start.ready_fact {
                    Some(_) => start.missing_fact.is_none(),
                    None => {
                        (is_first || age >= Nanos(state.first_success_ns.unwrap_or(0)).duration())
                            && (start.has_reported || start.first_fact_after_ns.is_none_or(is_overdue))
                    }
                }
            })
    }

    /// Returns an error if `action` would take too many nodes of a group out.
    pub(super) fn limit_outages(&self, action: &Action, steps: &Steps<Declared<F>>) -> Result<(), String> {
        let Some(out_max) = self.cluster.out_max else { return Ok(()) };
        let plan = &self.runner.run.plan;
        let nodes = plan.setup.node_names();
        let new = victims(action, &nodes);
        let faulted: BTreeSet<_> = steps.lasting_actions().iter().flat_map(|it| victims(it, &nodes)).collect();
        for (group, mut names) in self.cluster.groups.iter().zip(plan.setup.peers()) {
            names.retain(|name| !self.operator.is_unused_spare(name));
            // A forced recovery removes the lost nodes from their group.
            let is_recovered = loses_majority(plan, &names[0]);
            if names.iter().all(|name| !new.contains(name)) || (is_recovered && matches!(action, Action::Lose { .. })) {
                continue;
            }
            let is_out = |name: &&String| match self.runner.machine(name) {
                machine if machine.is_lost() => !is_recovered,
                machine => {
                    new.contains(name) || faulted.contains(*name) || machine.is_condemned() || !self.is_ready(name)
                }
            };
            if names.iter().filter(is_out).count() as u64 > out_max {
                return Err(format!(
                    "more than {out_max} of `{}` would be out, which `at_most_out` forbids",
                    group.name
                ));
            }
        }
        Ok(())
    }
}

/// Returns the nodes that a step takes out.
fn victims(action: &Action, nodes: &[String]) -> Vec<String> {
    match action {
        Action::DiskFault { kind: DiskFault::Stall, .. } => Vec::new(),
        Action::Failpoint { action, .. } if !returns_error(action.as_str()) => Vec::new(),
        Action::PowerLoss { node, .. }
        | Action::Crash { node, .. }
        | Action::Stop { node }
        | Action::Restart { node, .. }
        | Action::Wipe { node }
        | Action::Lose { node }
        | Action::Pause { node, .. }
        | Action::Isolate { node, .. }
        | Action::HangDisk { node, .. }
        | Action::DamageFile { node, .. }
        | Action::DiskFault { node, .. }
        | Action::Failpoint { node, .. } => vec![node.to_string()],
        Action::Restore {} => nodes.to_vec(),
        Action::Upgrade { every: None, nodes: count, .. } => {
            nodes.iter().take(count.map_or(usize::MAX, |count| count as usize)).cloned().collect()
        }
        Action::Partition { sides, .. } => {
            let mut placed = BTreeSet::new();
            let mut nodes_of = |side: &Vec<_>| -> Vec<String> {
                side.iter()
                    .map(ToString::to_string)
                    .filter(|it| nodes.contains(it) && placed.insert(it.clone()))
                    .collect()
            };
            let mut sides: Vec<_> = sides.0.iter().map(&mut nodes_of).collect();
            sides.sort_by_key(Vec::len);
            sides.pop();
            sides.concat()
        }
        _ => Vec::new(),
    }
}

/// The share of a group that a plan loses for good.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Loss {
    Minority,
    Majority,
    All,
}

/// Whether the plan loses the majority of this node's group, and the cluster can recover from that.
pub(super) fn loses_majority<F: Facts>(plan: &Plan<Declared<F>>, node: &str) -> bool {
    let is_lost = |group: &Vec<String>| group.iter().any(|name| name == node) && loss(plan, group) == Loss::Majority;
    installed::<F>().cluster.recovery().is_some() && plan.setup.groups().iter().any(is_lost)
}

/// A role may stand for a node of any group.
fn loss<F: Facts>(plan: &Plan<Declared<F>>, group: &[String]) -> Loss {
    let (nodes, mut named, mut roles) = (plan.setup.node_names(), BTreeSet::new(), 0);
    for step in &plan.steps {
        match &step.action {
            Action::Lose { node } if group.contains(&node.to_string()) => drop(named.insert(node.as_str())),
            Action::Lose { node } if !nodes.contains(&node.to_string()) => roles += 1,
            _ => {}
        }
    }
    match named.len() + roles {
        lost if lost >= group.len() => Loss::All,
        lost if 2 * lost >= group.len() => Loss::Majority,
        _ => Loss::Minority,
    }
}

/// Whether a system that survives `original` has to survive `smaller` too.
pub(super) fn is_as_tolerable<F: Facts>(original: &Plan<Declared<F>>, smaller: &Plan<Declared<F>>) -> bool {
    let losses = |plan: &Plan<Declared<F>>| Vec::from_iter(plan.setup.groups().iter().map(|group| loss(plan, group)));
    let (before, after) = (losses(original), losses(smaller));
    let is_abrupt = |step: &&Step<Action>| matches!(step.action, Action::Upgrade { every: None, .. });
    before.iter().zip(&after).all(|(before, after)| after <= before)
        && smaller.steps.iter().filter(is_abrupt).count() <= original.steps.iter().filter(is_abrupt).count()
        && (!after.contains(&Loss::Majority) || keeps_recovery(original, smaller))
}

/// Whether `smaller` prepares and recovers the loss of a majority as `original` does, and has no new fault before that.
fn keeps_recovery<F: Facts>(original: &Plan<Declared<F>>, smaller: &Plan<Declared<F>>) -> bool {
    let Some(operation) = installed::<F>().cluster.recovery() else { return true };
    let (before, after) = (Recovery::find(&original.steps, operation), Recovery::find(&smaller.steps, operation));
    before
        .is_none_or(|before| after.is_some_and(|it| it.steps == before.steps && it.other_faults <= before.other_faults))
}

/// The steps that prepare a loss by ending the faults and pausing the clients, up to the operation that recovers.
struct Recovery<'a> {
    /// Each comes with its delay after the step before.
    steps: Vec<(Option<Nanos>, &'a Action)>,
    /// The number of other faults that do not follow the operation.
    other_faults: usize,
}

impl<'a> Recovery<'a> {
    fn find(steps: &'a [Step<Action>], recovery: &str) -> Option<Self> {
        let first_loss = steps.iter().position(|step| matches!(step.action, Action::Lose { .. }))?;
        let is_pause = |step: &Step<Action>| matches!(step.action, Action::PauseClients { .. });
        let is_heal = |step: &Step<Action>| step.action == Action::Heal {};
        let before = || steps[..first_loss].iter();
        let first = before().rposition(is_heal).or(before().rposition(is_pause)).unwrap_or(first_loss);
        let is_recovery = |step: &Step<Action>| matches!(&step.action, Action::Admin { operation, .. } if operation.as_str() == recovery);
        let last = first_loss + steps[first_loss..].iter().position(is_recovery)?;

        let predecessor = |position: &usize| match &steps[*position].when {
            When::At(_) => None,
            When::After { step, .. } => Some(*step as usize - 1),
            When::On(on) => on.after.map(|step| step as usize - 1),
        };
        let follows = |position| std::iter::successors(Some(position), predecessor).any(|it| it == last);
        let delay = |position: usize| match steps[position].when {
            When::After { wait, .. } if position > first && predecessor(&position) == Some(position - 1) => Some(wait),
            _ => None,
        };
        let others = (0..first).chain(last + 1..steps.len());
        Some(Self {
            steps: (first..=last).map(|position| (delay(position), &steps[position].action)).collect(),
            other_faults: others.filter(|position| steps[*position].action.is_fault() && !follows(*position)).count(),
        })
    }
}
