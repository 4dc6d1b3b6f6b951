//! Decides by experiment whether a failure needs the steps that wait for its own message.
//!
//! A recording run can meet a bug, and plans then aim faults at the bug's log line. A fix takes that line away. If such
//! a step counted as needed, the plan would prove nothing after the fix. But the report may also quote a harmless line
//! that a needed step waits for. So a control runs in which the line never comes.

use harness::{
    Plan,
    evidence::Row,
    plan::{FactValue, Step, When},
    result::RunResult,
};

use crate::spec::{Installed, steps::Action};

/// The field of the fact `log`.
const LINE: &str = "line";

/// No line matches this pattern, because facts have no control characters.
const NEVER: &str = "\u{1}";

/// Runs a control if steps wait for a log line that the failure quotes. If the control fails in the same way, `result`
/// names as needless the steps that have done nothing in the control.
pub fn discount(plan: &Plan<Installed>, result: &mut RunResult, run: impl FnOnce(&Plan<Installed>) -> RunResult) {
    let Some(control) = control(plan, result).map(|control| run(&control)) else { return };
    if control.verdict.fingerprint != result.verdict.fingerprint {
        return;
    }
    for row in (1..=plan.steps.len()).map(Row::Needless) {
        result.evidence.set(row.clone(), control.evidence.count(&row));
    }
}

/// Returns the plan whose steps never see the lines that the failure quotes, if such a step has taken effect.
fn control(plan: &Plan<Installed>, result: &RunResult) -> Option<Plan<Installed>> {
    if !result.verdict.class.is_violation() {
        return None;
    }
    // Unlike `wildcard::find`, this accepts the parts in any order, and ignores the spaces around them.
    let is_quoted = |pattern: &str| pattern.split('*').all(|part| result.quoted().contains(part.trim()));
    let mut control = plan.clone();
    let mut has_effect = false;
    for (number, step) in (1..).zip(&mut control.steps) {
        if let Some(pattern) = awaited_line(step).filter(|pattern| is_quoted(pattern)) {
            NEVER.clone_into(pattern);
            has_effect |= result.evidence.count(&Row::Needless(number)) == 0;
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
