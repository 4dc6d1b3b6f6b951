//! Decides whether a failure needs the steps that wait for the failure's own log line.
//!
//! A recording run can hit a bug, and plans then aim faults at the line that the bug logs. A fix removes that line. If
//! such a step counted as a condition of the failure, a pass of the saved plan would prove nothing after the fix.
//!
//! However, the failure may also quote a harmless line, and a step that really is needed may wait for that one. To tell
//! the two cases apart, a control run repeats the plan with these steps waiting for a line that never comes. It is
//! also needed for a known failure, because `run` saves that plan, too.

use harness::{
    Outcome, Plan,
    evidence::Row,
    plan::{FactValue, Step, When},
};

use crate::spec::{Installed, steps::Action};

/// The field in which a step that waits for a `log` event gives the pattern for the line.
const LINE_FIELD: &str = "line";

/// A pattern that no log line matches, because events never contain control characters. A control run gives it to a
/// waiting step to disable that step.
const UNMATCHABLE_PATTERN: &str = "\u{1}";

/// Marks steps in `result` as unnecessary for its failure if they only react to the failure's own log line, which a fix
/// would remove.
///
/// It reruns the plan with every step disabled that waits for a log line that the failure quotes. If that control run
/// fails with the same fingerprint, its list of unnecessary steps replaces the one in `result`.
pub fn mark_needless_steps(
    plan: &Plan<Installed>,
    result: &mut Outcome,
    run_control: impl FnOnce(&Plan<Installed>) -> Outcome,
) {
    let Some(control) = control_plan(plan, result) else { return };
    let control_result = run_control(&control);
    if control_result.verdict.fingerprint != result.verdict.fingerprint {
        return;
    }
    for row in (1..=plan.steps.len()).map(Row::Needless) {
        result.evidence.set(row.clone(), control_result.evidence.count(&row));
    }
}

/// Returns a copy of `plan` in which the steps that wait for a log line quoted by the failure never fire. Returns
/// `None` if `result` is not a violation, or if none of these steps took effect.
fn control_plan(plan: &Plan<Installed>, result: &Outcome) -> Option<Plan<Installed>> {
    if !result.verdict.class.is_violation() {
        return None;
    }
    // Unlike `wildcard::find`, this test accepts the pattern's parts in any order, and ignores the spaces around them.
    let is_quoted = |pattern: &str| pattern.split('*').all(|part| result.quoted_output().contains(part.trim()));

    let mut control = plan.clone();
    let mut any_took_effect = false;
    for (number, step) in (1..).zip(&mut control.steps) {
        if let Some(pattern) = awaited_line_pattern(step)
            && is_quoted(pattern)
        {
            UNMATCHABLE_PATTERN.clone_into(pattern);
            any_took_effect |= result.evidence.count(&Row::Needless(number)) == 0;
        }
    }
    any_took_effect.then_some(control)
}

/// Returns the pattern of the log line that `step` waits for, if it waits for one.
fn awaited_line_pattern(step: &mut Step<Action>) -> Option<&mut String> {
    let When::On(on) = &mut step.when else { return None };
    match on.fields.get_mut(LINE_FIELD) {
        Some(FactValue::Text(pattern)) => Some(pattern),
        _ => None,
    }
}
