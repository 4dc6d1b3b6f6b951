//! A short recording run of a test, which shows the places that use only private memory. Threads need not stall there.
//!
//! That run has a fixed seed. So a plan still depends only on the test and its own seed, and a changed test is aimed
//! at as well as the old one. Each process makes it once.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    time::{Duration, Instant},
};

use harness::{Plan, RunOptions, plan::Nanos};
use machine::cluster::PrivatePlaces;
use serde::{Deserialize, Serialize};

use crate::{
    run::{Job, Purpose, RunError, script},
    spec::{Installed, knobs},
};

/// The recording run sees only some schedules. So one in so many seeds stalls at all places, as its own seed 0 does.
const UNAIMED_ONE_IN: u64 = 5;

/// The knobs of the recording run.
const STALL: Nanos = Nanos::millis(1);
const THREADS: u64 = 4;

/// The reason why the recording run of a test has no result.
#[derive(Clone, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum RecordingError {
    #[error(transparent)]
    Run(#[from] RunError),
    #[error("it took too long; raise `--run-timeout`")]
    TimedOut,
}

thread_local! {
    /// The results by the directory and the text of the system file.
    static RECORDED: RefCell<BTreeMap<(String, String), PrivatePlaces>> = RefCell::default();
}

/// Returns the places that a run of this plan leaves out. If real time has decided about them, the run must have no
/// verdict, because it would not repeat. The error says why.
pub(in crate::run) fn private(
    plan: &Plan<Installed>,
    has_user: bool,
    limit: Option<Duration>,
) -> Result<PrivatePlaces, RecordingError> {
    let is_aimed = plan.knobs.get(knobs::STALL) > Nanos::ZERO && !plan.seed.is_multiple_of(UNAIMED_ONE_IN);
    if !is_aimed || plan.setup.lone_test().is_none() {
        return Ok(PrivatePlaces::default());
    }
    let key = (plan.setup.folder.clone(), plan.setup.text.clone());
    if let Some(known) = RECORDED.with_borrow(|all| all.get(&key).cloned()) {
        return Ok(known);
    }
    let mut recording = Plan { knobs: plan.default_knobs(), ..Plan::new(&plan.scenario, 0, plan.setup.clone()) };
    recording.knobs.set(knobs::STALL, STALL);
    recording.knobs.set(knobs::TEST_THREADS, THREADS);
    let job = Job::new(&recording, Purpose::RecordingPlaces, has_user, limit);
    let answer = job.ask::<Option<PrivatePlaces>>(&recording, &RunOptions::default());
    let places = answer?.ok_or(RecordingError::TimedOut)?;
    RECORDED.with_borrow_mut(|all| all.insert(key, places.clone()));
    Ok(places)
}

/// Answers for [`private`] in the isolated process. `None` if the real time was over first.
pub fn inside(plan: &Plan<Installed>, job: &Job) -> Option<PrivatePlaces> {
    let options = RunOptions::default();
    // The run of the plan cannot make its machine either, and says why.
    let Ok(mut world) = job.world(plan, &options) else { return Some(PrivatePlaces::default()) };
    world.cluster().record_sharing();
    // The test may fail, and a long one is ended early.
    let _ = script::play(&mut world, job.props(&options));
    let is_late = world.cluster().limits.deadline.is_some_and(|deadline| Instant::now() >= deadline);
    (!is_late).then(|| world.cluster().private_places())
}
