//! Finds the stall points of a test that access only private memory, using a short recording run.
//!
//! A stall point is an instruction before which a thread can be stalled. A race needs shared memory, so most seeds skip
//! the private ones, and spend their stalls where they matter.
//!
//! The recording run has a fixed seed. So a plan still depends only on the test and on its own seed, and stalls are
//! aimed just as well after the test changes. The result is kept in memory for later plans.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    time::{Duration, Instant},
};

use harness::{Plan, RunOptions, plan::Nanos};
use machine::cluster::PrivateStallPoints;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::compile::invocation_id;
use crate::{
    run::{Job, Purpose, RunError, cache, phases},
    spec::{Installed, knobs},
};

/// Seeds that are multiples of this number may stall threads even at instructions that seemed to access only private
/// memory. They are a safeguard, because the recording run that classifies the instructions sees only some thread
/// schedules. That run's own seed, 0, is such a multiple.
const UNFILTERED_SEED_INTERVAL: u64 = 5;

/// The longest thread stall in the recording run that finds which instructions share memory.
const RECORDING_STALL: Nanos = Nanos::millis(1);

/// The number of threads that Go, tokio and Rust tests use in the recording run that finds which instructions share
/// memory.
const RECORDING_TEST_THREADS: u64 = 4;

/// The reason why a recording run of a test has no result.
#[derive(Clone, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum RecordingError {
    #[error(transparent)]
    Run(#[from] RunError),
    /// The run reached its real-time limit, so its result would differ from one attempt to the next.
    #[error("it took too long; raise `--run-timeout`")]
    TimedOut,
}

thread_local! {
    /// For each test that this thread has recorded, the instructions that access only private memory. The key is the
    /// system file's directory and text.
    static RECORDED: RefCell<BTreeMap<(String, String), PrivateStallPoints>> = RefCell::default();
}

/// Returns the instructions at which a run of `plan` stalls no thread, because they access only private memory. The
/// first call for a test finds them with a recording run. The set is empty unless the plan stalls the threads of a test
/// that runs without servers.
///
/// If this returns an error, the plan's run must end without a verdict, because it would not be repeatable.
pub(in crate::run) fn private_stall_points(
    plan: &Plan<Installed>,
    as_ordinary_user: bool,
    limit: Option<Duration>,
) -> Result<PrivateStallPoints, RecordingError> {
    let skips_private_points =
        plan.knobs.get(knobs::STALL) > Nanos::ZERO && !plan.seed.is_multiple_of(UNFILTERED_SEED_INTERVAL);
    if !skips_private_points || plan.setup.standalone_test().is_none() {
        return Ok(PrivateStallPoints::default());
    }
    let key = (plan.setup.directory.clone(), plan.setup.text.clone());
    if let Some(points) = RECORDED.with_borrow(|recorded| recorded.get(&key).cloned()) {
        return Ok(points);
    }

    let mut recording = Plan { knobs: plan.default_knobs(), ..Plan::new(&plan.scenario, 0, plan.setup.clone()) };
    // All plans of the test share this recording, so it must not depend on the first one's choice.
    recording.knobs.reset(knobs::COUNT_JUMPS.name());
    recording.knobs.set(knobs::STALL, RECORDING_STALL);
    recording.knobs.set(knobs::TEST_THREADS, RECORDING_TEST_THREADS);
    let (points, _): (PrivateStallPoints, _) =
        record_once(&recording, Purpose::RecordingPlaces, as_ordinary_user, limit)?;

    RECORDED.with_borrow_mut(|recorded| recorded.insert(key, points.clone()));
    Ok(points)
}

/// Returns the response and the raw bytes of a test's recording run. The processes of a command share one such run.
pub(in crate::run) fn record_once<T: Serialize + DeserializeOwned>(
    recording: &Plan<Installed>,
    purpose: Purpose,
    as_ordinary_user: bool,
    limit: Option<Duration>,
) -> Result<(T, machine::Attachment), RecordingError> {
    let record = || {
        let job = Job::new(recording, purpose, as_ordinary_user, limit);
        let (response, bytes) = job.run_with_bytes::<Option<T>>(recording, &RunOptions::default())?;
        Ok((response.ok_or(RecordingError::TimedOut)?, bytes))
    };
    let Ok(command) = invocation_id() else { return record() };
    let directory = format!("{:?}", std::fs::canonicalize(&recording.setup.directory).ok());
    cache::share(&(command, purpose, as_ordinary_user, directory, recording.to_string()), record)
}

/// Runs the test in this isolated process, and returns the instructions that accessed only private memory, so that
/// later runs need not stall threads there. Returns `None` if the run reached its real-time limit.
pub fn record_inside(plan: &Plan<Installed>, job: &Job) -> Option<PrivateStallPoints> {
    let options = RunOptions::default();
    // If the machine cannot be created, the plan's own run fails in the same way, and reports the reason.
    let Ok(mut world) = job.create_world(plan, &options) else { return Some(PrivateStallPoints::default()) };
    world.cluster().record_memory_sharing();
    // The outcome does not matter: the test may fail, and a long one is stopped once enough has been recorded.
    let _ = phases::run_all_phases(&mut world, job.script_inputs(&options));

    let has_timed_out = world.cluster().limits.deadline.is_some_and(|deadline| Instant::now() >= deadline);
    if has_timed_out { None } else { Some(world.cluster().private_stall_points()) }
}
