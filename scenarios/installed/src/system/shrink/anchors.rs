//! Ties the faults of a shrunk plan to an event.
//!
//! A fault at a fixed time misses its window after any change of timing, and the regression test then passes although
//! the bug is there. So the first such fault waits for an event of its machine instead, and the others follow it.

use harness::{
    Plan,
    plan::{Nanos, Node, On, Step, When},
    result::RunResult,
};

use crate::{
    facts::{MESSAGE_RECEIVED, MESSAGE_SENT},
    run::used::{Notes, Timing},
    spec::{Installed, steps::Action},
};

/// A file operation is a candidate if it came at most this long before the fault.
const RECENT: Nanos = Nanos::millis(100);

/// The time for which a fault waits for its event, beyond the time at which it came.
const SLACK: Nanos = Nanos::secs(5);

/// Returns plans in which the first fault at a fixed time waits for an event, the most robust first.
pub fn all(plan: &Plan<Installed>, result: &RunResult) -> Vec<(String, Plan<Installed>)> {
    let notes = Notes::of(result);
    let Some((fault, node)) = loose_fault(plan, &notes) else { return Vec::new() };
    let recent = fault.after_file.as_ref().filter(|(at_ns, _)| at_ns + RECENT.0 >= fault.at_ns);
    let of_file = recent.map(|(at_ns, fact)| (&fact[..], at_ns.saturating_sub(1)));
    let mut all = Vec::new();
    for (fact, since_ns) in of_file.into_iter().chain([MESSAGE_RECEIVED, MESSAGE_SENT].map(|fact| (fact, fault.at_ns)))
    {
        // The first such event of the run may not be enough, if the failure needs earlier operations.
        for since in [None, Some(Nanos::millis(since_ns / 1_000_000))] {
            let waited = since.map_or(Nanos::secs(fault.at_ns / 1_000_000_000), |_| Nanos::ZERO);
            let on = On::new(fact, Nanos(waited.0 + SLACK.0)).by(&Node::new(&plan.setup.nodes[node].name));
            all.push((format!("step {} waits for `{fact}`", fault.position + 1), anchored(plan, fault, on, since)));
        }
    }
    all
}

/// Returns the sentence for a plan whose fault still stands at a fixed time.
pub fn warning(plan: &Plan<Installed>, result: &RunResult) -> Option<String> {
    let notes = Notes::of(result);
    let number = loose_fault(plan, &notes)?.0.position + 1;
    Some(format!(
        "step {number} waits for a time and not for an event, so it may miss the bug after a change of timing"
    ))
}

/// Returns the first fault that waits for a time after the beginning, and its node.
fn loose_fault<'n>(plan: &Plan<Installed>, notes: &'n Notes) -> Option<(&'n Timing, usize)> {
    notes.timings.iter().find_map(|timing| {
        let step = plan.steps.get(timing.position)?;
        let is_loose = matches!(step.when, When::At(at) if at > Nanos::ZERO) && !step.action.sort().is_passive();
        Some((timing, *notes.targets.get(&timing.position).filter(|_| is_loose)?))
    })
}

/// Returns the plan in which a fault waits for an event, from the time `since` on if there is one.
fn anchored(plan: &Plan<Installed>, fault: &Timing, on: On, since: Option<Nanos>) -> Plan<Installed> {
    let mut plan = plan.clone();
    let number = fault.position as u64 + 1;
    let When::At(fixed) = std::mem::replace(&mut plan.steps[fault.position].when, When::On(on)) else { return plan };
    for step in &mut plan.steps[fault.position + 1..] {
        if let When::At(at) = step.when
            && at >= fixed
        {
            step.when = When::After { step: number, wait: Nanos(at.0 - fixed.0) };
        }
    }
    let Some(since) = since else { return plan };
    for step in &mut plan.steps[fault.position + 1..] {
        if let When::After { step: earlier, .. } | When::On(On { after: Some(earlier), .. }) = &mut step.when {
            *earlier += u64::from(*earlier >= number);
        }
    }
    if let When::On(on) = &mut plan.steps[fault.position].when {
        on.after = Some(number);
    }
    plan.steps.insert(fault.position, Step { when: When::At(since), action: Action::Mark {} });
    plan
}
