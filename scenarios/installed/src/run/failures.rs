//! Completes the failures of a run with what no checker sees: the kind of their machine, and the step concerned.

use harness::{
    failure::{About, SubjectKind},
    recorder::Record,
};

use super::core::Core;
use crate::spec::steps::Action;

/// Adds the kind of machine and the step to each failure of a record.
pub fn complete(core: &Core<'_>, record: &mut Record) {
    let Some(violation) = &record.run.violation else { return };
    // A crash that is reported at the end of the run has its earlier time.
    let positions = Vec::from_iter(core.effective_until(violation.time_ns));
    for about in record.failures.iter_mut().map(|failure| &mut failure.about) {
        let node = core.system.nodes.iter().position(|node| about.machine.as_ref() == Some(&node.name));
        about.machine_kind = node.map(|node| core.system.nodes[node].kind.clone());
        about.step = concerned_step(core, &positions, about, node).map(|position| position + 1);
    }
}

/// Returns the last of these steps that began the failed admin command, or else that hit the node, or else that was a
/// fault or a command at all.
fn concerned_step(core: &Core<'_>, positions: &[usize], about: &About, node: Option<usize>) -> Option<usize> {
    let action = |position: usize| &core.plan.steps[position].action;
    let mut latest_first = positions.iter().rev().copied().filter(|position| !action(*position).sort().is_passive());
    let admin = about.subject.as_ref().filter(|subject| subject.kind == SubjectKind::Admin).map(|it| &it.name);
    let is_of_admin = |position: &usize| matches!(action(*position), Action::Admin { name, .. } if Some(name) == admin);
    let is_on_node = |position: &usize| node.is_some() && core.target(*position) == node;
    let of_admin = latest_first.clone().find(is_of_admin);
    of_admin.or_else(|| latest_first.clone().find(is_on_node)).or_else(|| latest_first.next())
}
