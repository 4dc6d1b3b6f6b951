//! Chooses which of a campaign's failures to shrink, shrinks them one at a time, and stores the results in the corpus.
//!
//! Every smaller plan is written immediately, so interrupted shrinking resumes from that plan. Once shrinking
//! completes, the failure is shrunk again only if another build finds it.

use std::{
    cmp::Reverse,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use super::Campaign;
use crate::{
    any::{AnyPlan, Search},
    campaign::{
        corpus::{
            failure::{CorpusFailure, FailureRecord, ReplayResult, SHRUNK_PLAN_FILE, Shrunk, UNKNOWN_CAMPAIGN},
            reader::Reader,
        },
        save,
    },
    cli::{input, shrink},
    known,
    outcome::Outcome,
    pool::{Pool, interrupt},
    questions::{choices, known_entry, regression_test::measure, shrinker::Shrinker, shrunk::ShrunkPlan},
};

/// A campaign skips shrinking a failure once it has shrunk this many others that look like the same bug. Such a failure
/// has the same fingerprint, and needs only steps and choices that the skipped failure's plan also has.
const SHRUNK_PER_CAUSE_MAX: usize = 2;

/// Shrinks up to `failures_max` of this shard's failures that still need it, for at most `budget` each. Returns whether
/// more are waiting.
pub(super) fn shrink_pending(campaign: &Campaign, budget: Duration, failures_max: usize) -> anyhow::Result<bool> {
    let mut tried = Vec::new();
    while let Some(mut failure) = next_to_shrink(campaign, budget, &tried)? {
        if interrupt::happened() {
            break;
        }
        if tried.len() >= failures_max {
            return Ok(true);
        }
        tried.push(failure.dir.clone());

        campaign.reporter.shrinking_started(&failure);
        let started = Instant::now();
        let result = shrink_failure(campaign, &failure, budget)?;
        if interrupt::happened() {
            break;
        }
        store_result(campaign, &mut failure, result, started.elapsed(), budget)?;
        campaign.reporter.shrinking_finished(&failure);
    }
    Ok(false)
}

/// Stores the outcome of shrinking a failure in its `verdict.json`. `elapsed` is the time that shrinking took. If
/// shrinking succeeded, this first spends up to half the `budget` on finding out which steps and choices cause the
/// failure.
fn store_result(
    campaign: &Campaign,
    failure: &mut CorpusFailure,
    result: Result<ShrunkPlan, String>,
    elapsed: Duration,
    budget: Duration,
) -> anyhow::Result<()> {
    let Campaign { corpus, header, .. } = campaign;
    let build = header.identity.build.clone();
    let deadline = Instant::now() + budget / 2;
    let is_shrunk = result.is_ok();
    let mut cause = None;
    let confirmed_cause = result.as_ref().ok().and_then(|shrunk| shrunk.result.confirmed_cause().cloned());
    let statistics = match result {
        Ok(shrunk) => {
            cause = choices::find(campaign.pool, &shrunk, campaign.source.setup(), &header.identity.known, deadline)?;
            let mut suggested_cause = cause.as_ref().map(|needed| choices::suggest(&shrunk, needed));
            let mut is_entry_rejected = false;
            let fingerprint = &failure.record.fingerprint;
            if let (Some(parts), Some(original)) = (&suggested_cause, &failure.original)
                && original.system.needs_system_file
                && shrunk.is_done
                && !parts.is_empty()
                && !known::is_too_broad(fingerprint, parts)
            {
                let accepts = known_entry::accepts(&campaign.pool, original, fingerprint, parts)?;
                is_entry_rejected = accepts == Some(false);
                suggested_cause = suggested_cause.filter(|_| accepts == Some(true));
            }
            Shrunk {
                plan_steps: shrunk.plan.body.steps.len(),
                attempts: shrunk.attempts,
                is_done: shrunk.is_done,
                spent_s: elapsed.as_secs_f64().ceil() as u64,
                build,
                suggested_cause,
                is_entry_rejected,
                error: None,
            }
        }
        Err(error) => Shrunk {
            plan_steps: failure.record.plan_steps,
            attempts: 0,
            is_done: false,
            spent_s: budget.as_secs(),
            build,
            suggested_cause: None,
            is_entry_rejected: false,
            error: Some(error),
        },
    };

    let _lock = corpus.lock()?;
    // Read the record again, because another shard may have replaced the original plan in the meantime.
    if let Some(latest) = CorpusFailure::read(corpus.systems, &failure.dir, &mut Reader::read_only())? {
        failure.record = latest.record;
    }
    let record = &mut failure.record;
    record.shrunk = Some(statistics);
    if is_shrunk {
        record.confirmed_cause = record.confirmed_cause.take().or(confirmed_cause);
        record.cause = if record.ingredients.is_some() { cause } else { None };
        // The new shrunk plan does fail, so a replay that found otherwise is out of date.
        if record.replay.as_ref().is_some_and(|replay| replay.result == ReplayResult::OnlyOriginalFails) {
            record.replay = None;
        }
    }
    record.inherit_first_campaign(&corpus.predecessors(record)?);
    failure.save_record()
}

/// Picks the next saved violation to shrink, among those whose fingerprint this shard hit. It skips known failures, the
/// directories in `tried`, and failures that are already shrunk or look like duplicates of shrunk ones.
///
/// Time may run out, so failures from the newest campaign come first. Among those, it prefers the failure with the
/// fewest already shrunk duplicates.
fn next_to_shrink(campaign: &Campaign, budget: Duration, tried: &[PathBuf]) -> anyhow::Result<Option<CorpusFailure>> {
    let failures = campaign.corpus.failures(&mut Reader::read_only())?;
    let header = &campaign.header;
    // If a fingerprint can stand for several bugs, hitting it says nothing about the plans of earlier campaigns.
    let is_current = |record: &FailureRecord| {
        record.ingredients.is_none() || record.campaign == UNKNOWN_CAMPAIGN || record.campaign == header.number
    };
    let count_shrunk_duplicates = |failure: &CorpusFailure| {
        let others = failures.iter().filter(|other| other.dir != failure.dir && is_current(&other.record));
        others
            .filter(|other| {
                other.record.shrunk.is_some()
                    && other.record.explains(&failure.record)
                    && !failure.record.has_other_guess_than(&other.record)
            })
            .count()
    };
    let needs_shrinking = |failure: &&CorpusFailure| {
        let record = &failure.record;
        record.class.is_violation()
            && !record.is_known(&header.identity.known)
            && failure.has_plan()
            && campaign.writer.state.failures.contains_key(&record.fingerprint)
            && has_budget_left(record, &header.identity.build, budget)
            && is_current(record)
            && count_shrunk_duplicates(failure) < SHRUNK_PER_CAUSE_MAX
            && !tried.contains(&failure.dir)
    };
    let priority =
        |failure: &&CorpusFailure| (Reverse(failure.record.first_campaign), count_shrunk_duplicates(failure));
    Ok(failures.iter().filter(needs_shrinking).min_by_key(priority).cloned())
}

/// Whether a failure deserves another attempt at shrinking. A failure that this `build` has not tried yet always does.
/// Otherwise, the last attempt must be incomplete, and must have taken less than `budget`.
fn has_budget_left(record: &FailureRecord, build: &str, budget: Duration) -> bool {
    match &record.shrunk {
        Some(shrunk) if shrunk.build == build => !shrunk.is_done && shrunk.spent_s < budget.as_secs(),
        _ => true,
    }
}

/// Shrinks one saved failure for at most `budget`, and writes the shrunk plan and its HTML report to its directory.
///
/// The inner error says why this failure cannot be shrunk. The outer error, such as an unwritable corpus, ends the
/// campaign.
fn shrink_failure(
    campaign: &Campaign,
    failure: &CorpusFailure,
    budget: Duration,
) -> anyhow::Result<Result<ShrunkPlan, String>> {
    let shrinker = Shrinker { pool: campaign.pool, deadline: Instant::now() + budget, spare_time: Duration::ZERO };
    let cut = input::any_plan_file(campaign.corpus.systems, &failure.dir.join(save::CUT_PLAN_FILE)).ok();
    let Some((plan, first_result)) = find_starting_plan(&shrinker, failure, cut.as_ref())? else {
        return Ok(Err("not shrunk, because the plan no longer fails in this way".to_owned()));
    };

    let path = failure.dir.join(SHRUNK_PLAN_FILE);
    let unshrunk = measure::unshrunk_variants(&plan, &first_result, failure.plans().last().map(|(_, plan)| plan));
    let mut write_failed = false;
    let searched = shrinker.search(&plan, first_result, |best| {
        let written = write_shrunk_plan(campaign, &path, best);
        write_failed |= written.is_err();
        written
    });
    match searched {
        Ok(mut shrunk) => {
            if !interrupt::happened() {
                shrunk
                    .diagnose(&Pool { deadline: Some(Instant::now() + budget), ..shrinker.pool }, Search::Thorough)?;
                shrunk.measure(Pool { deadline: Some(Instant::now() + budget / 2), ..shrinker.pool }, unshrunk)?;
                shrunk.prove_cause(&Pool { deadline: Some(Instant::now() + budget / 2), ..shrinker.pool })?;
                write_shrunk_plan(campaign, &path, &shrunk)?;
                shrink::write_page(&shrunk, &shrinker.pool, &path, budget)?;
            }
            Ok(Ok(shrunk))
        }
        Err(error) if write_failed => Err(error),
        Err(error) => Ok(Err(error.to_string().lines().next().unwrap_or_default().to_owned())),
    }
}

/// Writes a shrunk plan to `path` under the corpus lock. Does nothing if another process already wrote a plan with
/// fewer steps there, for the same build and fingerprint.
fn write_shrunk_plan(campaign: &Campaign, path: &Path, shrunk: &ShrunkPlan) -> anyhow::Result<()> {
    let _lock = campaign.corpus.lock()?;
    if let Ok(existing) = input::any_plan_file(campaign.corpus.systems, path)
        && let Some(recorded) = &existing.recorded
        && recorded.build == campaign.header.identity.build
        && recorded.fingerprint == shrunk.result.verdict.fingerprint
        && existing.body.steps.len() < shrunk.plan.body.steps.len()
    {
        return Ok(());
    }
    save::write_atomically(path, &shrunk.file_text())
}

/// Reruns a failure's shrunk, `cut` and original plans, and returns the first that still fails with the same class and
/// fingerprint, together with its result. Shrinking starts from that plan.
fn find_starting_plan(
    shrinker: &Shrinker,
    failure: &CorpusFailure,
    cut: Option<&AnyPlan>,
) -> anyhow::Result<Option<(AnyPlan, Outcome)>> {
    let record = &failure.record;
    for plan in failure.shrunk.iter().chain(cut).chain(&failure.original) {
        let (result, _) = shrinker.run_confirmed(plan)?;
        if result.verdict.class == record.class && result.verdict.fingerprint == record.fingerprint {
            return Ok(Some((plan.clone(), result)));
        }
    }
    Ok(None)
}
