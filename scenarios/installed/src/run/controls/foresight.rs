//! Finds the state after the operation of each step `begin`, by a control.
//!
//! Runs repeat exactly. So a run of the same plan whose faults end when the operation begins has the same state before
//! it, and shows the state after it. That also holds for an operation that draws random numbers or reads the clock.

use harness::{Plan, RunOptions};

use crate::{
    run::{Finished, Job, workloads::operations::Foresight},
    spec::{Installed, steps::Kind},
};

/// Runs the controls of a plan. `job` is that of its own run.
pub fn of(plan: &Plan<Installed>, job: &Job) -> Foresight {
    let mut foresight = Foresight::default();
    for position in (0..plan.steps.len()).filter(|at| plan.steps[*at].action.sort() == Kind::Begin) {
        let control = job.control(Foresight { wanted: Some(position), ..foresight.clone() });
        // The run itself meets whatever ends a control before its operation.
        let answer: Option<Finished> = control.ask(plan, &RunOptions::default()).ok();
        foresight.results.extend(answer.and_then(|answer| answer.open.result).map(|result| (position, result)));
    }
    foresight
}
