//! Shrinks the failures of a campaign, one after the other.
//!
//! Every improvement is written at once, so an interrupted search resumes from there. After a
//! complete search, the failure is shrunk again only if another build finds it.

use std::{
    cmp::Reverse,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use super::{Campaign, cause};
use crate::{
    any::AnyPlan,
    cli::{
        campaign::{interrupt, keep},
        corpus::{
            failure::{Failure, Record, Replayed, SHRUNK, Shrunk},
            reader::Reader,
        },
        input,
        shrink::{self, Runner},
    },
    plan::Recorded,
    result::RunResult,
};

/// The most plans that a campaign shrinks among those that have all ingredients of one cause.
const SHRUNK_PER_CAUSE: usize = 2;

/// Shrinks at most `most` failures of this shard, and returns whether there are more.
pub(super) fn shrink(campaign: &Campaign, budget: Duration, most: usize) -> anyhow::Result<bool> {
    let mut tried = Vec::new();
    while let Some(mut failure) = next(campaign, budget, &tried)?.filter(|_| !interrupt::happened()) {
        if tried.len() >= most {
            return Ok(true);
        }
        tried.push(failure.folder.clone());
        campaign.reporter.shrinks(&failure);
        let began = Instant::now();
        let result = shrink_one(campaign, &failure, budget)?;
        if interrupt::happened() {
            break;
        }
        let spent_s = began.elapsed().as_secs_f64().ceil() as u64;
        let build = campaign.header.identity.build.clone();
        let setup = campaign.source.setup();
        let ends = Instant::now() + budget / 2;
        let find = |shrunk| cause::find(campaign.pool, shrunk, setup, &campaign.header.identity.known, ends);
        let cause = result.as_ref().ok().map(find).transpose()?;
        failure.record.shrunk = Some(match result {
            Ok(shrunk) => Shrunk {
                plan_steps: shrunk.plan.body.steps.len(),
                attempts: shrunk.attempts,
                is_done: shrunk.is_done,
                spent_s,
                build,
                trouble: None,
            },
            Err(trouble) => Shrunk {
                plan_steps: failure.record.plan_steps,
                attempts: 0,
                is_done: false,
                spent_s: budget.as_secs(),
                build,
                trouble: Some(trouble),
            },
        });
        let lock = campaign.folder.lock()?;
        // Another shard may have replaced the original plan meanwhile.
        if let Some(now) = Failure::read(campaign.folder.systems, &failure.folder, &mut Reader::read_only())? {
            failure.record = Record { shrunk: failure.record.shrunk, ..now.record };
        }
        let record = &mut failure.record;
        if let Some(cause) = cause {
            record.cause = cause.filter(|_| record.ingredients.is_some());
            record.replay.take_if(|replay| replay.result == Replayed::OnlyOriginalFails);
        }
        record.date_back(&campaign.folder.kin(&record.fingerprint, &mut Reader::read_only())?);
        failure.save()?;
        drop(lock);
        campaign.reporter.shrunk(&failure);
    }
    Ok(false)
}

/// The next failure to shrink. New ones come first, because the time may run out, and then those that no cause
/// explains.
fn next(campaign: &Campaign, budget: Duration, tried: &[PathBuf]) -> anyhow::Result<Option<Failure>> {
    let all = campaign.folder.failures(&mut Reader::read_only())?;
    let header = &campaign.header;
    let is_recent = |record: &Record| record.ingredients.is_none() || [0, header.number].contains(&record.campaign);
    let explained = |failure: &Failure| {
        let others = all.iter().filter(|other| other.folder != failure.folder && is_recent(&other.record));
        others.filter(|other| other.record.shrunk.is_some() && other.record.explains(&failure.record)).count()
    };
    let is_due = |failure @ Failure { record, .. }: &&Failure| {
        record.class.is_violation()
            && !record.is_accepted(&header.identity.known)
            && failure.plans().next().is_some()
            && campaign.writer.state.failures.contains_key(&record.fingerprint)
            && has_time_left(record, &header.identity.build, budget)
            && is_recent(record)
            && explained(failure) < SHRUNK_PER_CAUSE
            && !tried.contains(&failure.folder)
    };
    Ok(all.iter().filter(is_due).min_by_key(|it| (Reverse(it.record.first_campaign), explained(it))).cloned())
}

/// Whether earlier searches with this build have left some of the budget.
fn has_time_left(record: &Record, build: &str, budget: Duration) -> bool {
    match &record.shrunk {
        Some(shrunk) if shrunk.build == build => !shrunk.is_done && shrunk.spent_s < budget.as_secs(),
        _ => true,
    }
}

/// Shrinks one failure. The inner error says why that is not possible.
fn shrink_one(
    campaign: &Campaign,
    failure: &Failure,
    budget: Duration,
) -> anyhow::Result<Result<shrink::Shrunk, String>> {
    let runner = Runner { pool: campaign.pool, ends: Instant::now() + budget };
    let Some((plan, first)) = starting_point(&runner, failure)? else {
        return Ok(Err("not shrunk, because the plan no longer fails in this way".to_owned()));
    };
    let out = failure.folder.join(SHRUNK);
    let mut cannot_write = false;
    let found = runner.search(&plan, first, |best| write(campaign, &out, best).inspect_err(|_| cannot_write = true));
    match found {
        Ok(shrunk) if interrupt::happened() => Ok(Ok(shrunk)),
        Ok(shrunk) => {
            write(campaign, &out, &shrunk)?;
            shrunk.write_page(&runner.pool, &out, budget)?;
            Ok(Ok(shrunk))
        }
        // A corpus that cannot be written ends the campaign. Other errors concern this failure
        // only.
        Err(error) if cannot_write => Err(error),
        Err(error) => Ok(Err(error.to_string().lines().next().unwrap_or_default().to_owned())),
    }
}

/// Writes a shrunk plan, unless another shard has written a smaller one.
fn write(campaign: &Campaign, out: &Path, shrunk: &shrink::Shrunk) -> anyhow::Result<()> {
    let lock = campaign.folder.lock()?;
    let known = input::any_plan_file(campaign.folder.systems, out).ok();
    let is_smaller = known.is_some_and(|known| {
        let is_same = |recorded: &Recorded| {
            recorded.build == campaign.header.identity.build
                && recorded.fingerprint == shrunk.result.verdict.fingerprint
        };
        known.recorded.as_ref().is_some_and(is_same) && known.body.steps.len() < shrunk.plan.body.steps.len()
    });
    if !is_smaller {
        keep::write(out, &shrunk.text())?;
    }
    drop(lock);
    Ok(())
}

/// The smallest kept plan that still fails in this way, with its outcome.
fn starting_point(runner: &Runner, failure: &Failure) -> anyhow::Result<Option<(AnyPlan, RunResult)>> {
    for (_, plan) in failure.plans() {
        let (result, _) = runner.run_confirmed(plan)?;
        let verdict = &result.verdict;
        let record = &failure.record;
        if (verdict.class, &verdict.fingerprint) == (record.class, &record.fingerprint) {
            return Ok(Some((plan.clone(), result)));
        }
    }
    Ok(None)
}
