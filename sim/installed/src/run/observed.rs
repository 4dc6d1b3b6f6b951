//! Executes runs that reach no verdict, in their isolated process: recording runs, which pass their events to an
//! [`Observer`] so that the search can aim faults at them, and the runs that `bench` measures.

use std::time::Instant;

use harness::{
    Plan, RunOptions,
    plan::Nanos,
    run::{DISK_SPACE, Failure, RUN_TIMEOUT},
};
use serde::{Deserialize, Serialize};

use super::{
    Job, Observer, Purpose, RunError, cache,
    job::STANDSTILL_DIVISOR,
    phases,
    state::{Phase, Stop},
    users,
    world::World,
};
use crate::spec::Installed;

/// The codes of the errors that the host's load or memory can cause. The same run may succeed the next time, so a
/// recording run that ends with one of them is not cached.
const HOST_DEPENDENT_CHECKS: [&str; 4] = [RUN_TIMEOUT, "machine", DISK_SPACE, "files"];

/// The simulated time for which a recording run continues after its steps have ended.
const RECORDING_TAIL: Nanos = Nanos::secs(1);

/// How a recording run ended. Such a run collects the events at which later plans inject faults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecordingOutcome {
    /// The run ended without a failure.
    #[default]
    Ended,
    /// A checker reported a violation with this fingerprint.
    Violated(String),
    /// The run ended without a verdict after its setup succeeded. The text is the reason, which depends only on the
    /// plan.
    Stopped(String),
    /// The programs seem to refuse root, so the run should be repeated as an ordinary user.
    NeedsUser,
    /// The run's setup failed, or it ran out of real time. The text is the error message.
    Broken(String),
}

/// The CPU time that a run used, and how much testing it did in that time. `bench` reports these numbers.
#[derive(Default, Serialize, Deserialize)]
pub struct Measurement {
    /// The CPU time of the harness and of all programs.
    pub seconds: f64,
    /// The number of client operations that succeeded.
    pub operations: u64,
    /// The number of faults that took effect.
    pub faults: u64,
}

/// Executes a recording run in this isolated process, and passes its events to `observer`, so that later plans can
/// inject faults at them. The run ends one simulated second after its steps, without the recovery and the final checks.
pub fn record_events_inside(plan: &Plan<Installed>, job: &Job, observer: Observer<'_>) -> RecordingOutcome {
    let options = RunOptions::default();
    let mut world = match job.create_world(plan, &options) {
        Ok(world) => world,
        Err(stop) => return RecordingOutcome::Broken(stop.to_string()),
    };
    match play_with_observer(&mut world, job, observer) {
        Some(failure) if failure.check == users::NEEDS_USER => RecordingOutcome::NeedsUser,
        Some(failure) if failure.check == RUN_TIMEOUT || world.phase() < Phase::Work => {
            RecordingOutcome::Broken(failure.detail)
        }
        failure => outcome_after_setup(&mut world, failure),
    }
}

/// Classifies how a recording run ended, given that its setup succeeded. `failure` is the error that stopped it, if
/// any. A violation takes precedence over that error.
pub(super) fn outcome_after_setup(world: &mut World<'_>, failure: Option<Failure>) -> RecordingOutcome {
    match (world.recorder().recorded().violation, failure) {
        (Some(record), _) => RecordingOutcome::Violated(record.violation.fingerprint()),
        (None, Some(failure)) => RecordingOutcome::Stopped(failure.detail),
        (None, None) => RecordingOutcome::Ended,
    }
}

/// Executes a recording run's steps in `world`, and passes the events to `observer`. If the run may be cached, the
/// observer also receives the host files that it depends on.
///
/// Returns the error that stopped the run without a verdict, if there was one.
pub(super) fn play_with_observer<'a>(world: &mut World<'a>, job: &Job, observer: Observer<'a>) -> Option<Failure> {
    world.attach_observer(observer);
    world.cluster().limits.deadline = Instant::now().checked_add(job.auxiliary_limit);
    world.cluster().limits.standstill = Some(job.auxiliary_limit / STANDSTILL_DIVISOR);
    cache::track_inputs(world.cluster());

    let played = phases::run_through_fault_phase(world, job.script_inputs(&RunOptions::default()));
    let failure = match played.and_then(|()| world.run_for(RECORDING_TAIL)) {
        Err(Stop::Failed(failure)) => Some(users::flag_root_refusal(world, failure)),
        _ => None,
    };

    let is_repeatable = failure.as_ref().is_none_or(|failure| !HOST_DEPENDENT_CHECKS.contains(&failure.check));
    if is_repeatable && let (Some(observer), Some(inputs)) = (world.detach_observer(), world.cluster().inputs()) {
        (observer.on_inputs)(inputs);
    }
    failure
}

/// Runs a plan on simulated machines in this isolated process, and returns its CPU time and how much it did.
pub fn measure(plan: &Plan<Installed>, job: &Job) -> Result<Measurement, RunError> {
    let options = RunOptions::default();
    let mut world = job.create_world(plan, &options)?;
    let played = phases::run_all_phases(&mut world, job.script_inputs(&options));
    // In a real search, a run that its faults end early costs CPU time too. So such a run is not an error when
    // measuring random plans.
    let may_end_early = matches!(job.purpose, Purpose::Count) && world.phase() >= Phase::Work;
    if !may_end_early {
        played?;
    }

    let cpu_seconds = world.cluster().stop();
    let recorded = world.recorder().recorded();
    Ok(Measurement {
        seconds: cpu_seconds.iter().sum(),
        operations: recorded.operations + world.unrecorded_operations(),
        faults: recorded.faults.values().sum(),
    })
}
