//! Runs a system without faults, to learn which results of its monitor go on.

use std::time::Duration;

use harness::{
    Plan, RunOptions,
    plan::{Step, When},
    run::RUN_TIMEOUT,
};

use crate::{
    run::{
        Job, Purpose, phases,
        state::Stop,
        test::sharing::{RecordingError, record_once},
        workloads::monitor::{Baseline, catch_up},
    },
    spec::{Installed, knobs, monitor::PropertyKind, steps::Action},
};

/// Returns the baseline of a plan's system. The processes of a command share one run.
pub fn for_plan(
    plan: &Plan<Installed>,
    as_ordinary_user: bool,
    limit: Option<Duration>,
) -> Result<Baseline, RecordingError> {
    let system = &plan.setup;
    let Some(monitor) = &system.operator.monitor else { return Ok(Baseline::default()) };
    let has_goals = monitor.properties.iter().any(|(_, kind)| *kind == PropertyKind::Eventually);
    if !has_goals && system.client.has_program() && system.client.programs.is_empty() {
        return Ok(Baseline::default());
    }
    let mut recording = Plan::new("faults", 1, system.clone());
    recording.knobs.set(knobs::OVERTIME, Baseline::LENGTH);
    recording.steps.push(Step { when: When::At(Baseline::LENGTH), action: Action::Finish {} });
    Ok(record_once(&recording, Purpose::RecordingBaseline, as_ordinary_user, limit)?.0)
}

/// Performs the run in this isolated process. A failure shows in the plan's own run too, so it is ignored here.
pub fn record_inside(plan: &Plan<Installed>, job: &Job) -> Option<Baseline> {
    let options = RunOptions::default();
    let Ok(mut world) = job.create_world(plan, &options) else { return Some(Baseline::default()) };
    let played =
        phases::run_through_fault_phase(&mut world, job.script_inputs(&options)).and_then(|()| catch_up(&mut world));
    if matches!(played, Err(Stop::Failed(failure)) if failure.check == RUN_TIMEOUT) {
        return None;
    }
    Some(Baseline::observed_in(&world))
}
