//! The steps that act when their awaited event does not occur: `await`, `expect` and `forbid`.

use harness::{
    check::Violation,
    plan::{Action as _, FactValue, When},
    verdict::Class,
};

use crate::{
    run::state::{RunState, Task},
    spec::steps::Action,
};

const CHECK: &str = "expectations-met";

/// Handles a step whose event did not occur in time.
pub fn time_out(run: &mut RunState<'_>, position: usize) {
    let step = &run.plan.steps[position];
    let When::On(on) = &step.when else { return };
    match step.action {
        Action::Expect {} => report(run, position, "did not occur"),
        Action::Forbid {} => {
            run.recorder.step_confirmed_absence(position);
            run.end_step(position, Ok(None));
        }
        // Later steps run anyway. A regression test can tell that this one had no effect.
        _ => {
            run.recorder.step_did_nothing(position, format!("`{}` did not come within {}", on.fact, on.within));
            run.recorder.step_is_due(position);
        }
    }
}

/// Handles an `expect` or a `forbid` step whose event occurred.
pub fn decide(run: &mut RunState<'_>, position: usize) {
    run.cancel_tasks(|task| task == Task::AwaitTimeout(position));
    if matches!(run.plan.steps[position].action, Action::Forbid {}) {
        report(run, position, "occurred");
    }
}

fn report(run: &mut RunState<'_>, position: usize, what: &str) {
    let step = &run.plan.steps[position];
    let When::On(on) = &step.when else { return };
    let event = if let Some(FactValue::Text(name)) = on.fields.get("name") { name } else { &on.fact };
    let detail = format!("step {}: `{event}` {what} within {}", position + 1, on.within);
    let violation = *Violation::new("missed", detail).at(step.action.kind());
    let now = run.stamp();
    run.recorder.report_violation(Violation { check: CHECK.to_owned(), class: Class::Liveness, ..violation }, now);
}
