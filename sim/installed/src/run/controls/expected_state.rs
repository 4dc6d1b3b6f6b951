//! Finds the state that the operation of each `begin` step produces if no fault interrupts it.
//!
//! After a crash in the middle of an operation, the system must be in the state before it or in the state after it.
//! Reenact has no model of the user's operations, so it gets the second state from a control run: the same plan, whose
//! faults end when the operation begins. Runs are deterministic, so the control has the same state before the
//! operation. This works even if the operation uses random numbers or reads the clock.
//!
//! If the system executes the operation again after the crash, it can pick other random values. So before a wrong state
//! is reported, *reseeded* controls run with another seed and a later start. The words that differ between the two
//! controls are allowed to vary.

use std::collections::BTreeMap;

use harness::{Outcome, Plan, RunOptions, Seed};

use crate::{
    check::SURVIVES,
    facts::LineChange,
    run::{
        CheckedRun, Job,
        workloads::operations::{ExpectedState, StateOutputs},
    },
    spec::{Installed, steps::StepKind},
};

/// Returns the state that the operation of each `begin` step in `plan` produces if no fault interrupts it. Each state
/// comes from a control run: the same plan, without faults once the operation begins. The controls reuse the prepared
/// inputs of `job`, which is the job of the plan's own run.
pub fn find(plan: &Plan<Installed>, job: &Job) -> ExpectedState {
    run_controls(plan, job, ExpectedState::default())
}

/// Runs the operation of each `begin` step again without interruption, with another seed and a later start, and returns
/// the resulting states by step position. Comparing them with the states from [`find`] shows which words of a state,
/// such as IDs and timestamps, depend on chance or time.
///
/// Returns `None`, and runs nothing, unless `result` reports a wrong state that such words could explain. `new_job`
/// creates the job for a plan.
pub fn find_reseeded(
    plan: &Plan<Installed>,
    result: &Outcome,
    new_job: &dyn Fn(&Plan<Installed>) -> Job,
) -> Option<BTreeMap<usize, StateOutputs>> {
    let has_begin_step = begin_positions(plan).next().is_some();
    // Different random values show up as a changed line, or as an additional one. They do not explain a lost line.
    let is_line_lost =
        result.failure_details().and_then(|about| about.rule.as_deref()) == Some(LineChange::Lost.as_str());
    if !has_begin_step || result.verdict.check != SURVIVES || is_line_lost {
        return None;
    }

    let reseeded_plan = Plan { seed: Seed::new(plan.seed).split("other draws").value(), ..plan.clone() };
    let job = job_without_controls(&reseeded_plan, new_job);
    let mut states = BTreeMap::new();
    for position in begin_positions(plan) {
        // The control expects no state after the earlier operations, so different values in those cannot make it fail.
        let request =
            ExpectedState { control_step: Some(position), delays_operation: true, ..ExpectedState::default() };
        if let Some(state) = run_control(&reseeded_plan, &job, request) {
            states.insert(position, state);
        }
    }
    Some(states)
}

/// Returns a job for `plan` that tolerates different random values, such as IDs, in the state after an interrupted
/// operation. A word may vary if it differs between the ordinary control run and the `reseeded` state from
/// [`find_reseeded`]. This repeats the ordinary control runs, so that they too tolerate such words in earlier
/// operations.
pub fn job_with_reseeded(
    plan: &Plan<Installed>,
    reseeded: &BTreeMap<usize, StateOutputs>,
    new_job: &dyn Fn(&Plan<Installed>) -> Job,
) -> Job {
    let job = job_without_controls(plan, new_job);
    let known = ExpectedState { after_reseeded_operation: reseeded.clone(), ..ExpectedState::default() };
    Job { expected_state: run_controls(plan, &job, known), ..job }
}

/// Creates the job for `plan`, but skips the control runs that find the state after each `begin` step's operation. To
/// do so, it hides the plan's steps from [`Job::new`].
fn job_without_controls(plan: &Plan<Installed>, new_job: &dyn Fn(&Plan<Installed>) -> Job) -> Job {
    new_job(&Plan { steps: Vec::new(), ..plan.clone() })
}

/// Performs one control run for each `begin` step, in order, and returns `known` plus the state that each step's
/// operation produces if no fault interrupts it. Each control is given the states of the earlier ones, so that it
/// behaves like the plan's own run up to its operation.
fn run_controls(plan: &Plan<Installed>, job: &Job, mut known: ExpectedState) -> ExpectedState {
    for position in begin_positions(plan) {
        let request = ExpectedState { control_step: Some(position), ..known.clone() };
        if let Some(state) = run_control(plan, job, request) {
            known.after_operation.insert(position, state);
        }
    }
    known
}

/// Returns the positions of the plan's `begin` steps. Such a step starts an operation that a fault may interrupt.
fn begin_positions(plan: &Plan<Installed>) -> impl Iterator<Item = usize> {
    (0..plan.steps.len()).filter(|position| plan.steps[*position].action.step_kind() == StepKind::Begin)
}

/// Runs `plan` up to the end of the operation that `request` names, and returns the state after it.
///
/// Returns `None` if the control ends earlier. There is no need to report why, because the plan's own run will hit the
/// same problem.
fn run_control(plan: &Plan<Installed>, job: &Job, request: ExpectedState) -> Option<StateOutputs> {
    let control: CheckedRun = job.for_state_control(request).run_isolated(plan, &RunOptions::default()).ok()?;
    control.questions.state_after_operation
}
