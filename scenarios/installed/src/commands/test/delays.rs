//! Finds the shortest thread delay that makes each test case fail, to tell a race from a timing assumption.
//!
//! A seed delays the same system calls no matter how long its delays are. So the search reruns a failing seed with
//! lower limits on the delays. One such run can shorten the result for several cases at once.

use std::{collections::BTreeMap, time::Duration};

use harness::{
    Plan, RunOptions,
    any::AnyPlan,
    cli::{
        interrupt,
        test::{Cause, Diagnosis, RACE_DELAY_MAX},
    },
    plan::Nanos,
    result::RunResult,
};

use crate::{
    run::{self, used::RunNotes},
    spec::{Installed, knobs},
};

/// The maximum number of extra runs that the search for the shortest delay spends on one failing test case.
const RUNS_PER_CASE_MAX: usize = 5;

/// The maximum number of extra runs that the search for the shortest delays spends on all cases together.
const RUNS_MAX: usize = 20;

/// The search for the shortest delays stops once its runs have made more than this many system calls in total.
const SYSTEM_CALL_BUDGET: u64 = 3_000_000;

/// The bounds found so far on the delay that is needed to cause one test failure.
struct DelayBounds {
    /// The plan that produced the failure with the shortest delays so far.
    plan: Plan<Installed>,
    /// The upper bound: the longest delay in the run of `plan`, or its disk sync time if that is longer.
    fails_ns: u64,
    /// The lower bound: the highest delay limit with which the seed of `plan` did not produce the failure.
    passes_ns: Option<u64>,
}

impl DelayBounds {
    /// Returns the delay limit for the next run. The search first tests whether the failure is a race, which needs a
    /// delay of at most [`RACE_DELAY_MAX`]. It then bisects, using the geometric mean of the two bounds.
    fn next_limit_ns(&self) -> u64 {
        match self.passes_ns {
            None => RACE_DELAY_MAX.0,
            // The `min` keeps the product from overflowing.
            Some(passes_ns) => (passes_ns * self.fails_ns.min(u64::MAX / passes_ns)).isqrt(),
        }
    }
}

/// Finds out what the failure with this fingerprint depends on. `result` is the result of `plan`.
pub fn diagnose(plan: &Plan<Installed>, result: &RunResult, fingerprint: &str, run_timeout: Duration) -> Diagnosis {
    let runs = [(&AnyPlan::from_typed(plan), result)];
    let delay = find_shortest(&[fingerprint], &runs, &[], run_timeout).remove(fingerprint);
    let mut diagnosis = Diagnosis::new(if delay > Some(RACE_DELAY_MAX) { Cause::Timing } else { Cause::Race });
    diagnosis.delay = delay;
    diagnosis
}

/// Searches for the shortest delay that still causes each of the failures in `fingerprints`, by rerunning the failing
/// seeds in `runs` with shorter delays. Returns the delay for each fingerprint. These are upper bounds, because the
/// search has a limited budget.
///
/// The failures in `undelayed_failures` occur without any delay, so their result is zero. `run_timeout` is the
/// wall-clock limit for one run.
pub fn find_shortest(
    fingerprints: &[&str],
    runs: &[(&AnyPlan, &RunResult)],
    undelayed_failures: &[String],
    run_timeout: Duration,
) -> BTreeMap<String, Nanos> {
    let mut bounds_by_failure = BTreeMap::new();
    for (plan, result) in runs {
        update_upper_bounds(&mut bounds_by_failure, &plan.typed(), result);
    }
    bounds_by_failure.retain(|fingerprint, _| fingerprints.contains(&fingerprint.as_str()));
    for (fingerprint, bounds) in &mut bounds_by_failure {
        if undelayed_failures.contains(fingerprint) {
            bounds.fails_ns = 0;
        }
    }

    // The failures take turns, so that they share the budget.
    let mut run_count = 0;
    let mut system_calls = 0;
    'search: for round in 0..RUNS_PER_CASE_MAX {
        for &fingerprint in fingerprints {
            let Some(bounds) = bounds_by_failure.get_mut(fingerprint) else { continue };
            let is_race = bounds.fails_ns <= RACE_DELAY_MAX.0;
            if is_race {
                continue;
            }
            if run_count == RUNS_MAX || system_calls > SYSTEM_CALL_BUDGET || interrupt::happened() {
                break 'search;
            }

            // First turn off only the slow syncs. Most failures do not need them, and their duration would hide how
            // short the other delays are.
            let has_slow_syncs = bounds.plan.knobs.get(knobs::SYNC_TIME).0 > 0;
            let limit_ns = if round == 0 && has_slow_syncs { None } else { Some(bounds.next_limit_ns()) };
            let plan = with_shorter_delays(&bounds.plan, limit_ns);
            let result = run::run_plan(&plan, &RunOptions::default(), Some(run_timeout));
            run_count += 1;
            system_calls += result.stats.steps;

            if !result.failures.iter().any(|failure| failure.fingerprint == fingerprint) {
                bounds.passes_ns = bounds.passes_ns.max(limit_ns);
            }
            update_upper_bounds(&mut bounds_by_failure, &plan, &result);
        }
    }

    bounds_by_failure
        .into_iter()
        .map(|(fingerprint, bounds)| (fingerprint, round_up_to_two_digits(bounds.fails_ns)))
        .collect()
}

/// Returns a copy of the plan whose disk syncs, thread delays and stalls are capped at `limit_ns`. With `None`, syncs
/// take no time, and the delays and stalls stay as they are.
fn with_shorter_delays(plan: &Plan<Installed>, limit_ns: Option<u64>) -> Plan<Installed> {
    let sync_limit = Nanos(limit_ns.unwrap_or(0));
    let delay_limit = Nanos(limit_ns.unwrap_or(u64::MAX));
    let mut plan = plan.clone();
    plan.knobs.set(knobs::SYNC_TIME, sync_limit.min(plan.knobs.get(knobs::SYNC_TIME)));
    plan.knobs.set(knobs::DELAY, delay_limit.min(plan.knobs.get(knobs::DELAY)));
    plan.knobs.set(knobs::STALL, delay_limit.min(plan.knobs.get(knobs::STALL)));
    plan
}

/// Records the longest delay in a run as an upper bound on the delay that each of its failures needs. If an earlier run
/// produced the same failure with shorter delays, that bound stays. `bounds_by_failure` is keyed by fingerprint.
fn update_upper_bounds(
    bounds_by_failure: &mut BTreeMap<String, DelayBounds>,
    plan: &Plan<Installed>,
    result: &RunResult,
) {
    let fails_ns = RunNotes::from_result(result).longest_delay_ns.max(plan.knobs.get(knobs::SYNC_TIME).0);
    for failure in &result.failures {
        let previous = bounds_by_failure.get(&failure.fingerprint);
        if previous.is_none_or(|previous| fails_ns <= previous.fails_ns) {
            // A lower bound holds only for the seed with which it was measured.
            let same_seed = previous.filter(|previous| previous.plan.seed == plan.seed);
            let passes_ns = same_seed.and_then(|previous| previous.passes_ns);
            let bounds = DelayBounds { plan: plan.clone(), fails_ns, passes_ns };
            bounds_by_failure.insert(failure.fingerprint.clone(), bounds);
        }
    }
}

/// Rounds a duration up to two significant decimal digits, for example 1234 ns to 1300 ns.
fn round_up_to_two_digits(ns: u64) -> Nanos {
    let insignificant_digits = ns.checked_ilog10().unwrap_or(0).saturating_sub(1);
    Nanos(ns.next_multiple_of(10_u64.pow(insignificant_digits)))
}
