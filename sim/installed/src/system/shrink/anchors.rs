//! Makes the faults of a shrunk plan wait for an event instead of a fixed time.
//!
//! A fault at a fixed time can miss its window after any change in timing, and the regression test then passes although
//! the bug is still there. So this module anchors the first such fault to an event on its machine, and schedules the
//! later steps relative to it.

use harness::{
    Outcome, Plan,
    plan::{Nanos, Node, On, Step, When},
};

use super::Candidate;
use crate::{
    facts::{MESSAGE_RECEIVED, MESSAGE_SENT},
    run::used::{RunNotes, StepTiming},
    spec::{Installed, steps::Action},
};

/// A fault with a fixed time can be changed to wait for a file operation on its machine only if that operation happened
/// at most this long before the fault.
const FILE_OPERATION_AGE_MAX: Nanos = Nanos::millis(100);

/// If a fault is changed to wait for an event, it gives up roughly this long after its original time.
const EVENT_WAIT_SLACK: Nanos = Nanos::secs(5);

/// Returns variants of a shrunk plan in which the first fault with a fixed time waits for an event on its machine
/// instead: a recent file operation, or a message that it receives or sends. The most robust variant comes first.
pub fn anchored_plans(plan: &Plan<Installed>, result: &Outcome) -> Vec<Candidate> {
    let notes = RunNotes::from_result(result);
    let Some((fault, node)) = first_fixed_time_fault(plan, &notes) else { return Vec::new() };

    // Each anchor is a kind of event, and the time from which the fault should look out for it.
    let mut anchors = Vec::new();
    if let Some((at_ns, fact)) = &fault.after_file
        && at_ns + FILE_OPERATION_AGE_MAX.0 >= fault.at_ns
    {
        // Start to look just before the file operation, so that the operation itself matches.
        anchors.push((fact.as_str(), at_ns.saturating_sub(1)));
    }
    anchors.push((MESSAGE_RECEIVED, fault.at_ns));
    anchors.push((MESSAGE_SENT, fault.at_ns));

    let mut candidates = Vec::new();
    for (fact, since_ns) in anchors {
        // First try the earliest such event of the run. That may be too soon if the failure depends on earlier
        // operations, so also try the first one after the original time.
        for since in [None, Some(Nanos::millis(since_ns / 1_000_000))] {
            let expected_wait = if since.is_none() { Nanos::secs(fault.at_ns / 1_000_000_000) } else { Nanos::ZERO };
            let timeout = Nanos(expected_wait.0 + EVENT_WAIT_SLACK.0);
            let on = On::new(fact, timeout).by(&Node::new(&plan.setup.nodes[node].name));
            let description = format!("step {} waits for `{fact}`", fault.position + 1);
            candidates.push((description, anchor_fault(plan, fault, on, since)));
        }
    }
    candidates
}

/// Returns the first fault or admin step of the run that was scheduled for a fixed, nonzero time and hit a node. Also
/// returns that node's index.
fn first_fixed_time_fault<'n>(plan: &Plan<Installed>, notes: &'n RunNotes) -> Option<(&'n StepTiming, usize)> {
    notes.timings.iter().find_map(|timing| {
        let step = plan.steps.get(timing.position)?;
        let has_fixed_time = matches!(step.when, When::At(at) if at > Nanos::ZERO);
        if !has_fixed_time || step.action.step_kind().is_passive() {
            return None;
        }
        Some((timing, *notes.targets.get(&timing.position)?))
    })
}

/// Returns a copy of the plan in which `fault` waits for the event `on` instead of a fixed time. Later steps with a
/// fixed time keep their distance from the fault. If `since` is set, the fault ignores events before that time.
fn anchor_fault(plan: &Plan<Installed>, fault: &StepTiming, mut on: On, since: Option<Nanos>) -> Plan<Installed> {
    let mut plan = plan.clone();
    let number = fault.position as u64 + 1;
    if since.is_some() {
        // The `mark` step that is inserted below takes over the fault's number.
        on.after = Some(number);
    }
    let old_schedule = std::mem::replace(&mut plan.steps[fault.position].when, When::On(on));
    let When::At(fault_time) = old_schedule else { return plan };

    for step in &mut plan.steps[fault.position + 1..] {
        if let When::At(at) = step.when
            && at >= fault_time
        {
            step.when = When::After { step: number, wait: Nanos(at.0 - fault_time.0) };
        }
    }

    if let Some(since) = since {
        // Insert a `mark` step, which only marks the time `since`, before the fault, and renumber the references to the
        // steps that this shifts.
        for step in &mut plan.steps[fault.position + 1..] {
            if let When::After { step: earlier, .. } | When::On(On { after: Some(earlier), .. }) = &mut step.when
                && *earlier >= number
            {
                *earlier += 1;
            }
        }
        plan.steps.insert(fault.position, Step { when: When::At(since), action: Action::Mark {} });
    }
    plan
}
