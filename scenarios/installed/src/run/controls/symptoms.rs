//! Decides by experiment whether a failure needs the steps that wait for its own message.
//!
//! A recording run can meet a bug, and plans then aim faults at the bug's log line. A fix takes that line away. If such
//! a step counted as needed, the plan would prove nothing after the fix. But the report may also quote a harmless line
//! that a needed step waits for. So a control runs in which the line never comes.

use harness::{
    Outcome, Plan,
    evidence::{Evidence, Row},
    plan::{FactValue, Step, When},
};

use crate::spec::{Installed, steps::Action};

/// The field of the fact `log`.
const LINE: &str = "line";

/// No line matches this pattern, because facts have no control characters.
const NEVER: &str = "\u{1}";

/// Runs a control if steps wait for a log line that the failure quotes. If the control fails in the same way, `outcome`
/// names as needless the steps that have done nothing in the control.
pub fn discount(plan: &Plan<Installed>, outcome: &mut Outcome, run: impl FnOnce(&Plan<Installed>) -> Outcome) {
    let Some(control) = control(plan, outcome).map(|control| run(&control)) else { return };
    if control.verdict.fingerprint != outcome.verdict.fingerprint {
        return;
    }
    let of_control = Evidence::of(&control.stats.coverage.points_reached);
    let counts = &mut outcome.stats.coverage.points_reached;
    for row in (1..=plan.steps.len()).map(Row::Needless) {
        match of_control.count(&row) {
            0 => counts.remove(&row.key()),
            count => counts.insert(row.key(), count),
        };
    }
}

/// Returns the plan whose steps never see the lines that the failure quotes, if such a step has taken effect.
fn control(plan: &Plan<Installed>, outcome: &Outcome) -> Option<Plan<Installed>> {
    if !outcome.verdict.class.is_violation() {
        return None;
    }
    let evidence = Evidence::of(&outcome.stats.coverage.points_reached);
    let is_quoted = |pattern: &str| pattern.split('*').all(|part| outcome.verdict.detail.contains(part.trim()));
    let (mut control, mut has_effect) = (plan.clone(), false);
    for (number, step) in (1..).zip(&mut control.steps) {
        if let Some(pattern) = awaited_line(step).filter(|pattern| is_quoted(pattern)) {
            NEVER.clone_into(pattern);
            has_effect |= evidence.count(&Row::Needless(number)) == 0;
        }
    }
    has_effect.then_some(control)
}

fn awaited_line(step: &mut Step<Action>) -> Option<&mut String> {
    let When::On(on) = &mut step.when else { return None };
    match on.fields.get_mut(LINE) {
        Some(FactValue::Text(pattern)) => Some(pattern),
        _ => None,
    }
}
