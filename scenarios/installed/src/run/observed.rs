//! Runs without a verdict, inside their isolated process: those for an observer, and those that measure costs.

use std::time::Instant;

use harness::{
    Plan, RunOptions, System as _,
    plan::Nanos,
    run::{DISK_SPACE, Failure, RUN_TIMEOUT},
};
use serde::{Deserialize, Serialize};

use super::{
    Job, Observer, Purpose, RunError, STANDSTILL_SHARE, cache,
    core::{Phase, Stop},
    script, users,
    world::World,
};
use crate::spec::Installed;

/// The checks that can fail because of the host's load or memory, so that the same run may pass the next time.
const OF_THE_HOST: [&str; 4] = [RUN_TIMEOUT, "machine", DISK_SPACE, "files"];

/// How the run of an observer has ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Observed {
    /// The run has ended without a failure.
    #[default]
    Ended,
    /// The run has ended with the violation that has this fingerprint.
    Violated(String),
    /// The run has ended without a verdict, for this reason, which depends only on the plan.
    Stopped(String),
    /// The system has refused to start as root.
    NeedsUser,
    /// The set-up of the run has failed, or the host has ended the run.
    Broken(String),
}

/// The costs and the work of a run.
#[derive(Default, Serialize, Deserialize)]
pub struct Measured {
    /// The CPU time of the harness and of all programs.
    pub seconds: f64,
    /// The operations that have succeeded, and the faults that have taken effect.
    pub operations: u64,
    pub faults: u64,
}

/// Runs a plan for an observer, until a second after its faults, in this isolated process.
pub fn observe(plan: &Plan<Installed>, job: &Job, observer: Observer<'_>) -> Observed {
    let options = RunOptions::default();
    let mut world = match job.world(plan, &options) {
        Ok(world) => world,
        Err(stop) => return Observed::Broken(stop.to_string()),
    };
    match play_for(&mut world, job, observer) {
        Some(failure) if failure.check == users::NEEDS_USER => Observed::NeedsUser,
        Some(failure) if failure.check == RUN_TIMEOUT || world.phase() < Phase::Work => {
            Observed::Broken(failure.detail)
        }
        failure => ending(&mut world, failure),
    }
}

/// Returns how the run of an observer has ended. Its set-up must have worked.
pub(super) fn ending(world: &mut World<'_>, failure: Option<Failure>) -> Observed {
    match (world.recorder().recorded().violation, failure) {
        (Some(record), _) => Observed::Violated(record.violation.fingerprint()),
        (None, Some(failure)) => Observed::Stopped(failure.detail),
        (None, None) => Observed::Ended,
    }
}

/// Runs a plan for an observer on these machines. Returns the failure that ends the run without a verdict.
pub(super) fn play_for<'a>(world: &mut World<'a>, job: &Job, observer: Observer<'a>) -> Option<Failure> {
    world.attach_observer(observer);
    world.cluster().limits.deadline = Instant::now().checked_add(Installed::RUN_TIMEOUT);
    world.cluster().limits.standstill = Some(Installed::RUN_TIMEOUT / STANDSTILL_SHARE);
    cache::note_inputs(world.cluster());
    let played = script::play_faults(world, job.props(&RunOptions::default()));
    let failure = match played.and_then(|()| world.pause(Nanos::secs(1))) {
        Err(Stop::Failed(failure)) => Some(users::blame_root(world, failure)),
        _ => None,
    };
    if failure.as_ref().is_none_or(|failure| !OF_THE_HOST.contains(&failure.check))
        && let (Some(observer), Some(inputs)) = (world.detach_observer(), world.cluster().inputs())
    {
        (observer.on_inputs)(inputs);
    }
    failure
}

/// Measures a plan in this isolated process, and gives no verdict.
pub fn measure(plan: &Plan<Installed>, job: &Job) -> Result<Measured, RunError> {
    let options = RunOptions::default();
    let mut world = job.world(plan, &options)?;
    let played = script::play(&mut world, job.props(&options));
    // A campaign also pays for the runs that its faults end early.
    if !(matches!(job.purpose, Purpose::Count) && world.phase() >= Phase::Work) {
        played?;
    }
    let seconds = world.cluster().stop().0.iter().sum();
    let recorded = world.recorder().recorded();
    Ok(Measured {
        seconds,
        operations: recorded.operations + world.unrecorded_operations(),
        faults: recorded.faults.values().sum(),
    })
}
