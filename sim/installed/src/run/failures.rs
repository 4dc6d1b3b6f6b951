//! Adds two fields to a run's failures that checkers cannot fill in, because they see only events: the kind of the
//! failing machine, and the step that the failure most likely relates to.

use harness::{
    failure::{FailureDetails, SubjectKind},
    recorder::RecordedRun,
};

use super::state::RunState;
use crate::spec::steps::Action;

/// Sets the machine kind and the number of the related step in each failure of `record`, which holds what the event
/// recorder collected during the run. It does nothing if the run had no violation.
pub fn add_machine_kind_and_step(run: &RunState<'_>, record: &mut RecordedRun) {
    let Some(violation) = &record.violation else { return };
    // A crash may be reported only at the end of the run. Its violation still has the time of the crash, so the steps
    // after the crash are left out.
    let effective_steps: Vec<usize> = run.effective_steps_until(violation.time_ns).collect();

    for failure in &mut record.failures {
        let details = &mut failure.details;
        let node = run.system.nodes.iter().position(|node| details.machine.as_ref() == Some(&node.name));
        details.machine_kind = node.map(|node| run.system.nodes[node].kind.clone());
        details.step = related_step(run, &effective_steps, details, node).map(|position| position + 1);
    }
}

/// Returns the position of the step that a failure most likely relates to: the last one that started the failing admin
/// command, or else the last one that targeted the failing `node`, or else the last fault or command of any kind.
///
/// `effective_steps` lists the positions of the steps that took effect before the failure, in that order.
fn related_step(
    run: &RunState<'_>,
    effective_steps: &[usize],
    details: &FailureDetails,
    node: Option<usize>,
) -> Option<usize> {
    let action = |position: usize| &run.plan.steps[position].action;
    let latest_first =
        || effective_steps.iter().rev().copied().filter(|position| !action(*position).step_kind().is_passive());

    let admin_subject = details.subject.as_ref().filter(|subject| subject.kind == SubjectKind::Admin);
    let failing_admin = admin_subject.map(|subject| &subject.name);
    let starts_failing_admin =
        |position: &usize| matches!(action(*position), Action::Admin { name, .. } if Some(name) == failing_admin);
    let targets_failing_node = |position: &usize| node.is_some() && run.target_node(*position) == node;

    latest_first()
        .find(starts_failing_admin)
        .or_else(|| latest_first().find(targets_failing_node))
        .or_else(|| latest_first().next())
}
