//! Finds the state after the operation of each step `begin`, by a control.
//!
//! Runs repeat exactly. So a run of the same plan whose faults end when the operation begins has the same state before
//! it, and shows the state after it. That also holds for an operation that draws random numbers or reads the clock.

use std::collections::BTreeMap;

use harness::{Plan, RunOptions, Seed, result::RunResult};

use crate::{
    check::SURVIVES,
    facts::Change,
    run::{
        Finished, Job,
        workloads::operations::{Foresight, Reading},
    },
    spec::{Installed, steps::Kind},
};

/// Runs the controls of a plan. `job` is that of its own run.
pub fn of(plan: &Plan<Installed>, job: &Job) -> Foresight {
    controls(plan, job, Foresight::default())
}

/// Runs the controls again with other random numbers, if a state is wrong after an operation that a fault may have
/// interrupted. Returns their results. `job` makes the job of a plan.
pub fn with_other_draws(
    plan: &Plan<Installed>,
    result: &RunResult,
    job: &dyn Fn(&Plan<Installed>) -> Job,
) -> Option<BTreeMap<usize, Reading>> {
    let has_begin = begins(plan).next().is_some();
    // Other values give a line that is changed, or one that is added beside the lines of the operation.
    let is_of_values = result.about().and_then(|about| about.rule.as_deref()) != Some(Change::Lost.as_str());
    if !has_begin || result.verdict.check != SURVIVES || !is_of_values {
        return None;
    }
    let other = Plan { seed: Seed::new(plan.seed).split("other draws").value(), ..plan.clone() };
    let job = job(&Plan { steps: Vec::new(), ..other.clone() });
    // These controls know no result of an earlier operation, so other values in it do not end them.
    let late = |position| {
        Some((
            position,
            result_of(&other, &job, Foresight { wanted: Some(position), is_late: true, ..Foresight::default() })?,
        ))
    };
    Some(begins(plan).filter_map(late).collect())
}

/// Returns the job of a plan whose run and controls know the results with other random numbers.
pub fn with_others(
    plan: &Plan<Installed>,
    others: &BTreeMap<usize, Reading>,
    job: &dyn Fn(&Plan<Installed>) -> Job,
) -> Job {
    let job = job(&Plan { steps: Vec::new(), ..plan.clone() });
    Job { foresight: controls(plan, &job, Foresight { others: others.clone(), ..Foresight::default() }), ..job }
}

fn controls(plan: &Plan<Installed>, job: &Job, mut foresight: Foresight) -> Foresight {
    for position in begins(plan) {
        let result = result_of(plan, job, Foresight { wanted: Some(position), ..foresight.clone() });
        foresight.results.extend(result.map(|result| (position, result)));
    }
    foresight
}

fn begins(plan: &Plan<Installed>) -> impl Iterator<Item = usize> {
    (0..plan.steps.len()).filter(|at| plan.steps[*at].action.sort() == Kind::Begin)
}

/// Runs one control. The run itself meets whatever ends a control before its operation.
fn result_of(plan: &Plan<Installed>, job: &Job, foresight: Foresight) -> Option<Reading> {
    let answer: Finished = job.control(foresight).ask(plan, &RunOptions::default()).ok()?;
    answer.open.result
}
