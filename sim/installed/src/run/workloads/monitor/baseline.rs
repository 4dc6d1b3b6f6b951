//! Finds out which results of the monitor go on in a run without faults. Only their silence is a failure.

use std::{collections::BTreeSet, time::Duration};

use harness::{Plan, RunOptions, plan::Nanos};
use serde::{Deserialize, Serialize};

use super::{Running, catch_up, properties};
use crate::{
    run::{
        Job, Purpose, phases,
        test::sharing::{RecordingError, record_once},
        workloads::programs,
    },
    spec::{Installed, knobs, monitor::PropertyKind},
};

/// The length of the run. A result goes on if one comes in the second half.
const LENGTH: Nanos = Nanos::secs(32);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Baseline {
    /// The names of the properties whose results go on.
    pub(super) properties: BTreeSet<String>,
    /// The positions of the client's `programs` that finish, or whose events an invariant keeps checking.
    pub(super) programs: BTreeSet<usize>,
}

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
    recording.knobs.set(knobs::OVERTIME, LENGTH);
    recording.steps.push(harness::plan::Step {
        when: harness::plan::When::At(LENGTH),
        action: crate::spec::steps::Action::Finish {},
    });
    Ok(record_once(&recording, Purpose::RecordingBaseline, as_ordinary_user, limit)?.0)
}

/// Performs the run in this isolated process. A failure shows in the plan's own run too, so it is ignored here.
pub fn record_inside(plan: &Plan<Installed>, job: &Job) -> Option<Baseline> {
    let options = RunOptions::default();
    let Ok(mut world) = job.create_world(plan, &options) else { return Some(Baseline::default()) };
    let played =
        phases::run_through_fault_phase(&mut world, job.script_inputs(&options)).and_then(|()| catch_up(&mut world));
    if matches!(played, Err(crate::run::state::Stop::Failed(failure)) if failure.check == harness::run::RUN_TIMEOUT) {
        return None;
    }
    let Some(running) = world.find_state::<Running>() else { return Some(Baseline::default()) };

    let goes_on = |at_ns: u64| at_ns >= world.run().faults_began_ns() + LENGTH.0 / 2;
    let mut baseline = Baseline::default();
    for ((name, _), results) in properties(&world).iter().zip(&running.results) {
        if results.active_ns.is_some_and(goes_on) {
            baseline.properties.insert(name.clone());
        }
    }
    for (position, (host, is_running)) in programs::states(&world).into_iter().enumerate() {
        if !is_running || running.checked_ns.get(&host).is_some_and(|at_ns| goes_on(*at_ns)) {
            baseline.programs.insert(position);
        }
    }
    Some(baseline)
}
