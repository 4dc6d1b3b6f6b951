//! Searches for defects within the current process, which is a child of the `defects` command.
//!
//! Each seed's random plan runs once for every defect that is still being searched for. If it fails, the plan runs
//! again without any defect, to check that the defect is really to blame. These reruns are called *control runs*.

use serde::{Deserialize, Serialize};

use crate::{
    any::AnyPlan,
    cli::{meter, tested::TestedSystem},
    outcome::Outcome,
    pool::auxiliary_runs,
    run::{Redraw, RunOptions},
    scenario::GenerateOptions,
    system::Tried,
};

/// Says where a search for a historic bug starts, when it gives up, and which failures count as finding the bug.
#[derive(PartialEq, Eq)]
pub struct SearchLimits {
    /// The seed of the first random plan. The search continues with consecutive seeds.
    pub first_seed: u64,
    /// The search gives up once it has used this much CPU time.
    pub cpu_seconds_max: u64,
    /// If set, the search also gives up after this many seeds.
    pub runs_max: Option<u64>,
    /// If set, only a violation that this checker reports counts as finding the bug.
    pub only_check: Option<String>,
}

/// The result of running random plans with one historic bug enabled, until one caught it or a limit was reached.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Search {
    /// The seed at which the search started.
    #[serde(rename = "first")]
    pub first_seed: u64,
    /// The number of seeds that ran.
    pub runs: u64,
    /// The CPU time that the search would have needed on its own, including the reruns with the bug disabled.
    pub cpu_seconds: f64,
    /// The run that caught the bug, if any did.
    pub found: Option<Finding>,
    /// The seeds whose plans also failed with the bug disabled, in a rerun with the same or with different random
    /// numbers.
    #[serde(rename = "fails_sound", default, skip_serializing_if = "Vec::is_empty")]
    pub fails_without_defect: Vec<u64>,
}

impl Search {
    /// Whether the search has found its bug, or has used up its CPU time or its seeds.
    fn is_finished(&self, limits: &SearchLimits) -> bool {
        self.found.is_some()
            || self.cpu_seconds >= limits.cpu_seconds_max as f64
            || limits.runs_max.is_some_and(|runs_max| self.runs >= runs_max)
    }
}

/// A run that failed with a historic bug enabled, and whose plan passes without it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The seed of the plan.
    pub seed: u64,
    /// The checker that reported the failure.
    pub check: String,
    /// The fingerprint of the failure.
    pub fingerprint: String,
}

/// How often a failing plan is rerun with its defect disabled and with different random numbers. The failure is blamed
/// on the defect only if the plan passes in all of these control runs, and in one more with its own random numbers.
pub const CONTROLS: u64 = 3;

/// Returns the options for a control run, which repeats a failing plan with its defect disabled. `control` goes from 0
/// to [`CONTROLS`]. Control 0 keeps the plan's random numbers, and each of the others uses different ones from the
/// start of the run.
pub fn with_other_details(control: u64) -> RunOptions {
    let redraw = (control > 0).then_some(Redraw { at_ns: 0, seed: control });
    RunOptions { redraw, ..RunOptions::default() }
}

/// Runs random plans with consecutive seeds, enabling one of `defects` at a time, until each defect is found or reaches
/// the limits. Returns one result per defect, in the same order.
pub(super) fn search_for_defects(
    tested: &TestedSystem,
    defects: &[String],
    limits: &SearchLimits,
) -> anyhow::Result<Vec<Search>> {
    let first_seed = limits.first_seed;
    let empty = Search { first_seed, runs: 0, cpu_seconds: 0.0, found: None, fails_without_defect: Vec::new() };
    let mut searches = vec![empty; defects.len()];
    for seed in first_seed.. {
        let (active_defects, active_searches): (Vec<String>, Vec<&mut Search>) =
            defects.iter().cloned().zip(&mut searches).filter(|(_, search)| !search.is_finished(limits)).unzip();
        if active_searches.is_empty() {
            break;
        }

        let plan = tested.plan(tested.system.swarm(), seed, &GenerateOptions::default())?;
        let runs = run_with_each_defect(&plan, &active_defects)?;
        // The control runs are the same for all defects, so they happen at most once, but every search pays for them.
        let mut cached_controls = None;
        for (search, Tried { verdict, cpu_seconds }) in active_searches.into_iter().zip(runs) {
            search.runs += 1;
            search.cpu_seconds += cpu_seconds;
            if !verdict.class.is_violation() {
                continue;
            }

            let (controls_failed, control_seconds) = match cached_controls {
                Some(controls) => controls,
                None => *cached_controls.insert(with_cpu_seconds(|| any_control_fails(&plan))?),
            };
            search.cpu_seconds += control_seconds;
            if controls_failed {
                search.fails_without_defect.push(seed);
            } else if limits.only_check.as_ref().is_none_or(|check| *check == verdict.check) {
                search.found = Some(Finding { seed, check: verdict.check, fingerprint: verdict.fingerprint });
            }
        }
    }
    Ok(searches)
}

/// Runs a plan once for each defect, with only that defect enabled, and returns the results in the same order.
///
/// Some systems can share work between the runs for several defects, which is faster. A single defect has nothing to
/// share, so it always gets an ordinary run. So does one whose shared run fails, because a finding must replay, and the
/// store disables some checkers only if the plan itself names a defect.
fn run_with_each_defect(plan: &AnyPlan, defects: &[String]) -> anyhow::Result<Vec<Tried>> {
    let shared = if defects.len() > 1 { plan.system.typed.try_defects(plan, defects) } else { None };
    let mut shared = shared.into_iter().flatten();

    let mut runs = Vec::new();
    for defect in defects {
        if let Some(run) = shared.next().filter(|run| !run.verdict.class.is_violation()) {
            runs.push(run);
            continue;
        }
        let plan = AnyPlan { defects: vec![defect.clone()], ..plan.clone() };
        let (result, cpu_seconds) = with_cpu_seconds(|| run(&plan, RunOptions::default()))?;
        runs.push(Tried { verdict: result.verdict, cpu_seconds });
    }
    Ok(runs)
}

/// Whether a plan that enables no defect still ends in a violation, so that a defect cannot be blamed for its failure.
/// The plan runs with its own random numbers, and then up to [`CONTROLS`] times with different ones.
fn any_control_fails(plan: &AnyPlan) -> bool {
    (0..=CONTROLS).any(|control| run(plan, with_other_details(control)).verdict.class.is_violation())
}

fn run(plan: &AnyPlan, options: RunOptions) -> Outcome {
    if auxiliary_runs::needs_worker(plan.system) {
        return auxiliary_runs::in_worker(plan.system, plan.to_string(), options, None);
    }
    plan.system.backend.run(plan, &options, None)
}

/// Calls a function, and returns its result together with the CPU seconds that it took. Unlike [`meter::timed`], this
/// does not round up, so the times of many short runs can be added.
fn with_cpu_seconds<T>(run: impl FnOnce() -> T) -> anyhow::Result<(T, f64)> {
    let seconds = || anyhow::Ok(meter::cpu_seconds()? + meter::cpu_seconds_of_children()?);
    let before = seconds()?;
    let result = run();
    Ok((result, seconds()? - before))
}
