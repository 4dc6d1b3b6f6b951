//! Generates the plans of a Rust system whose faults are [aimed](crate::aiming), after one recording run in a worker.

use std::sync::{Arc, OnceLock};

use crate::{
    RunOptions,
    aiming::Recording,
    any::{AnyPlan, AnyPlanner, AnySystem, AnyUnplanned},
    pool::auxiliary_runs,
    verdict::Class,
};

/// If the recording run fails, one seed in this many gets its plan, so that the failure is reported like any other. The
/// number is prime, so that each shard gets some.
const FAULT_FREE_EVERY: u64 = 11;

/// The result of a recording run that has a verdict.
pub(crate) struct Recorded {
    pub recording: Recording,
    pub has_failed: bool,
}

/// The recording run of a command, which takes place when the first plan needs it.
#[derive(Clone, Default)]
pub(crate) struct RecordingRun(Arc<OnceLock<Result<Recorded, String>>>);

impl RecordingRun {
    /// The error says why the run has no verdict.
    pub(crate) fn result(&self, system: &'static AnySystem) -> &Result<Recorded, String> {
        self.0.get_or_init(|| record(&system.typed.recording_plan(system)))
    }
}

/// Returns the planner for a system, if it aims its faults.
pub(crate) fn planner(system: &'static AnySystem, run: RecordingRun) -> Option<AnyPlanner> {
    if !system.is_declared {
        return None;
    }
    let fault_free = system.typed.recording_plan(system);
    Some(Arc::new(move |scenario, seed, options| {
        let is_fault_free = scenario == system.swarm() && seed % FAULT_FREE_EVERY == fault_free.seed;
        match run.result(system) {
            Ok(Recorded { has_failed: true, .. }) if is_fault_free => Ok(AnyPlan { seed, ..fault_free.clone() }),
            Ok(Recorded { recording, .. }) => Ok(system.typed.aim(system, scenario, seed, options, recording)),
            Err(why) => {
                let recording = AnyPlan { is_recording: true, ..fault_free.clone() };
                Err(Box::new(AnyUnplanned { recording, why: why.clone() }))
            }
        }
    }))
}

fn record(plan: &AnyPlan) -> Result<Recorded, String> {
    let system = plan.system;
    let options = RunOptions { targets: true, without_hash: true, ..RunOptions::default() };
    let result = auxiliary_runs::in_worker(system, plan.to_string(), options, auxiliary_runs::requested_limit());
    let class = result.verdict.class;
    if class == Class::Harness {
        return Err(result.verdict.detail);
    }
    // A run that ends with an `exit` or an abort leaves nothing but its verdict.
    let recording = *result.targets.unwrap_or_default();
    Ok(Recorded { recording, has_failed: class.is_violation() || class == Class::Inconclusive })
}
