//! Lets Python compile a project's modules once for all runs of a command.
//!
//! A test cannot use the project's own `__pycache__`, because its runs would then depend on what ran there before.
//! Instead, a recording run with a fixed seed goes as far as the first case, and all other runs get the files that it
//! wrote. A replay repeats that recording, so it gets the same files.

use std::time::{Duration, Instant};

use harness::{Plan, RunOptions};
use machine::Bytecode;

use super::sharing::{RecordingError, record_once};
use crate::{
    run::{Job, Purpose, RunError, phases, workloads},
    spec::{Installed, SystemFile, knobs, test},
};

/// Returns the compiled modules with which a run of `plan` starts. After an error, that run must end without a verdict,
/// because it would not be repeatable.
pub(in crate::run) fn for_plan(
    plan: &Plan<Installed>,
    as_ordinary_user: bool,
    limit: Option<Duration>,
) -> Result<Bytecode, RecordingError> {
    if plan.setup.standalone_test().is_none() || !plan.setup.shell().is_some_and(|shell| shell.compiles_python_once) {
        return Ok(Bytecode::default());
    }
    let directory = &plan.setup.directory;
    let text = test::without_result_tables(&plan.setup.text);
    let setup = SystemFile::parse(text, directory).unwrap_or_else(|_| plan.setup.clone());
    let mut recording = Plan { knobs: plan.default_knobs(), ..Plan::new(&plan.scenario, 0, setup) };
    recording.knobs.reset(knobs::COUNT_JUMPS.name());
    let (mut bytecode, bytes): (Bytecode, _) =
        record_once(&recording, Purpose::RecordingBytecode, as_ordinary_user, limit)?;
    bytecode.bytes = bytes.to_vec().map_err(|error| RunError::IsolatedProcess(error.to_string()))?.into();
    Ok(bytecode)
}

/// Starts the test in this isolated process, responds with the modules that Python compiled, and exits. The response is
/// `None` if the run reached its real-time limit.
pub fn record_inside(plan: &Plan<Installed>, job: &Job) -> ! {
    let options = RunOptions::default();
    let mut response = Some(Bytecode::default());
    // If the machine cannot be created, or the test fails, the plan's own run reports the reason.
    if let Ok(mut world) = job.create_world(plan, &options) {
        let _ = phases::run_all_phases(&mut world, job.script_inputs(&options));
        let is_in_time = world.cluster().limits.deadline.is_none_or(|deadline| Instant::now() < deadline);
        response = is_in_time.then(|| workloads::test::bytecode(&mut world));
    }
    let json = serde_json::to_string(&response).expect("paths and numbers are plain data");
    machine::answer_with(&json, &response.unwrap_or_default().bytes)
}
