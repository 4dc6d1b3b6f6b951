//! Chooses the failures that get experiments, and groups all failures by the causes that those confirm.
//!
//! Experiments on every failing seed would cost more than the search. So the first run with each [`Symptom`] stands
//! for the others.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
};

use super::{
    Args,
    summary::{FailedRun, Results},
};
use crate::{
    any::{AnyPlan, Search},
    campaign::save,
    cli::output::progress,
    outcome::{Outcome, cause::Cause},
    pool::{FinishedJob, Pool, worker::Job},
    questions::{blame, cause_proof, diagnosis, explanation, round},
    report::RunHistory,
    version,
};

/// The number of distinct failures that get all experiments, and a full report in the terminal. Later ones get a short
/// entry, but all are saved.
pub(super) const FAILURES_IN_FULL: usize = 3;

/// The number of different guesses that are tested for one fingerprint.
const GUESSES_PER_FINGERPRINT_MAX: usize = 4;

/// The fingerprint and the guessed cause of a failing run.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Symptom {
    pub fingerprint: String,
    guess: Option<Cause>,
}

/// The lowest-numbered job so far that failed with a given [`Symptom`].
pub(super) struct FirstFailure {
    pub number: u64,
    /// The data for its HTML report. It is dropped for the other failures with this symptom.
    pub history: Option<Box<RunHistory>>,
    pub is_large_suite: bool,
}

/// The property that the failures in one entry of the report share.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum GroupKey {
    Cause(Cause),
    Fingerprint(String),
}

impl Symptom {
    pub fn from_result(result: &Outcome) -> Self {
        let guess = result.guessed_cause().filter(|_| !explanation::skips_experiments()).cloned();
        Self { fingerprint: result.verdict.fingerprint.clone(), guess }
    }
}

impl GroupKey {
    fn from_result(result: &Outcome) -> Self {
        match result.confirmed_cause() {
            Some(cause) => Self::Cause(cause.clone()),
            None => Self::Fingerprint(result.verdict.fingerprint.clone()),
        }
    }
}

/// Runs the experiments for the first failure of each symptom, and saves its reports again.
pub(super) fn examine(
    pool: &Pool,
    args: &Args,
    mut firsts: Vec<FirstFailure>,
    results: &mut Results,
) -> std::io::Result<()> {
    let build = LazyCell::new(version::build_id);
    let mut guesses = BTreeMap::<String, usize>::new();
    let mut groups = BTreeSet::new();
    let mut large_suites = 0;
    firsts.sort_by_key(|first| first.number);
    for FirstFailure { number, history, is_large_suite } in firsts {
        let FailedRun { plan, done, files, .. } = results.failures.get_mut(&number).expect("it is one of the failures");
        let tested = guesses.entry(done.result.verdict.fingerprint.clone()).or_default();
        *tested += 1;
        if *tested > GUESSES_PER_FINGERPRINT_MAX || !done.result.verdict.class.is_violation() {
            continue;
        }
        done.history = history;

        if is_large_suite {
            large_suites += 1;
            if large_suites <= FAILURES_IN_FULL {
                progress::during("repeating the suite", || repeat_suite(pool, plan, done))?;
                *files = save::save_failure(&args.out, plan, done, &build);
            }
            continue;
        }

        // Without a damaged file, the best guess is the whole round in which the run failed.
        if (done.result.likeliest_damage().is_none() || explanation::skips_experiments())
            && let Some(single_round) = round::run_failing_round(pool, plan, done)?
        {
            let whole_plan = plan.to_saved_text(&done.result, &build);
            (*plan, *done) = single_round;
            done.whole_plan = Some(whole_plan);
        }
        let search = if *tested == 1 && groups.len() < FAILURES_IN_FULL { Search::Thorough } else { Search::Guess };
        diagnosis::diagnose(pool, plan, done, search)?;
        if done.result.guilty_step().is_some() && groups.len() < FAILURES_IN_FULL {
            cause_proof::prove(pool, plan, done, cause_proof::SEARCH_WORK)?;
        }
        groups.insert(GroupKey::from_result(&done.result));
        if done.blame.is_some() || done.result.story.is_some() {
            *files = save::save_failure(&args.out, plan, done, &build);
        }
    }
    Ok(())
}

/// Gives the failure of a large suite its second run, unless it had one, and its run without faults.
fn repeat_suite(pool: &Pool, plan: &AnyPlan, done: &mut FinishedJob) -> std::io::Result<()> {
    if done.is_second_run_skipped {
        pool.add_report(Job::new(done.number, plan), done)?;
    }
    done.blame = blame::run_without_faults(pool, plan, &done.result.verdict)?;
    Ok(())
}

/// Groups failures by their confirmed cause, or else by fingerprint. Violations come first, and no group is empty.
pub(super) fn group(mut failures: Vec<&FailedRun>) -> Vec<Vec<&FailedRun>> {
    failures.sort_by_key(|failure| !failure.done.result.verdict.class.is_violation());
    let mut keys = BTreeMap::new();
    let mut groups: Vec<(GroupKey, Vec<&FailedRun>)> = Vec::new();
    for failure in failures {
        let key = keys.entry(&failure.symptom).or_insert_with(|| GroupKey::from_result(&failure.done.result));
        match groups.iter_mut().find(|(other, _)| other == key) {
            Some((_, members)) => members.push(failure),
            None => groups.push((key.clone(), vec![failure])),
        }
    }
    groups.into_iter().map(|(_, members)| members).collect()
}
