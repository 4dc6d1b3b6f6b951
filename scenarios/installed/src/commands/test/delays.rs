//! Finds the smallest delay that breaks each failing case, to tell a race from a timing assumption.
//!
//! A seed delays the same calls whatever the length of its delays is. So the search runs a failing seed again with
//! shorter ones. Each run may lower the result of several cases.

use std::{collections::BTreeMap, time::Duration};

use harness::{
    Plan, RunOptions,
    any::AnyPlan,
    cli::{interrupt, test::RACE_MAX},
    plan::Nanos,
    result::RunResult,
};

use crate::{
    run::{self, used::Notes},
    spec::{Installed, knobs},
};

/// The most further runs for one case, and for all together. The calls of these runs have a limit, too.
const RUNS_PER_CASE: usize = 5;
const RUNS_MAX: usize = 20;
const CALLS_MAX: u64 = 3_000_000;

/// The knowledge about one failure.
struct Bounds {
    /// The run that has it with the shortest delays, and the longest of these.
    plan: Plan<Installed>,
    fails_ns: u64,
    /// The longest limit with which that seed has passed.
    passes_ns: Option<u64>,
}

/// Returns the smallest delay for each of the fingerprints. `calm` has those that occurred in runs without delays.
pub fn smallest(
    fingerprints: &[&str],
    runs: &[(&AnyPlan, &RunResult)],
    calm: &[String],
    limit: Duration,
) -> BTreeMap<String, Nanos> {
    let mut all = BTreeMap::new();
    runs.iter().for_each(|(plan, result)| learn(&mut all, &plan.typed(), result));
    all.retain(|fingerprint, _| fingerprints.contains(&fingerprint.as_str()));
    all.iter_mut().filter(|(fingerprint, _)| calm.contains(fingerprint)).for_each(|(_, bounds)| bounds.fails_ns = 0);
    let (mut count, mut calls) = (0, 0);
    for (round, fingerprint) in (0..RUNS_PER_CASE).flat_map(|round| fingerprints.iter().map(move |it| (round, *it))) {
        let Some(bounds) = all.get_mut(fingerprint).filter(|bounds| bounds.fails_ns > RACE_MAX.0) else { continue };
        if count == RUNS_MAX || calls > CALLS_MAX || interrupt::happened() {
            break;
        }
        let mut plan = bounds.plan.clone();
        let limit_ns = match bounds.passes_ns {
            // Most failures need no slow disk, and the time of a sync would hide how short the other delays are.
            _ if round == 0 && plan.knobs.get(knobs::SYNC_TIME).0 > 0 => None,
            None => Some(RACE_MAX.0),
            Some(passes_ns) => Some((passes_ns * bounds.fails_ns.min(u64::MAX / passes_ns)).isqrt()),
        };
        plan.knobs.set(knobs::SYNC_TIME, Nanos(limit_ns.unwrap_or(0)).min(plan.knobs.get(knobs::SYNC_TIME)));
        plan.knobs.set(knobs::DELAY, Nanos(limit_ns.unwrap_or(u64::MAX)).min(plan.knobs.get(knobs::DELAY)));
        plan.knobs.set(knobs::STALL, Nanos(limit_ns.unwrap_or(u64::MAX)).min(plan.knobs.get(knobs::STALL)));
        let result = run::outside(&plan, &RunOptions::default(), Some(limit));
        (count, calls) = (count + 1, calls + result.stats.steps);
        if !result.failures.iter().any(|failure| failure.fingerprint == fingerprint) {
            bounds.passes_ns = bounds.passes_ns.max(limit_ns);
        }
        learn(&mut all, &plan, &result);
    }
    all.into_iter().map(|(fingerprint, bounds)| (fingerprint, rounded_up(bounds.fails_ns))).collect()
}

/// Notes the failures of a run.
fn learn(all: &mut BTreeMap<String, Bounds>, plan: &Plan<Installed>, result: &RunResult) {
    let fails_ns = Notes::of(result).longest_delay_ns.max(plan.knobs.get(knobs::SYNC_TIME).0);
    for failure in &result.failures {
        let known = all.get(&failure.fingerprint);
        if known.is_none_or(|known| fails_ns <= known.fails_ns) {
            let passes_ns = known.filter(|known| known.plan.seed == plan.seed).and_then(|known| known.passes_ns);
            all.insert(failure.fingerprint.clone(), Bounds { plan: plan.clone(), fails_ns, passes_ns });
        }
    }
}

/// Rounds to two digits.
fn rounded_up(ns: u64) -> Nanos {
    Nanos(ns.next_multiple_of(10_u64.pow(ns.checked_ilog10().unwrap_or(0).saturating_sub(1))))
}
