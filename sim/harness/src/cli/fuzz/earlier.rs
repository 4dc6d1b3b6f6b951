//! Replays the failures of earlier campaigns with the present build.
//!
//! A failure that still exists is thus ongoing, even if no seed finds it again. The result goes into the failure's
//! record, so a merge keeps it.

use std::ops::ControlFlow;

use super::Campaign;
use crate::{
    any::AnyPlan,
    cli::{
        campaign::{interrupt, pool::Pool},
        corpus::{
            failure::{Failure, Replay, Replayed},
            reader::Reader,
        },
        output::progress,
        worker::Job,
    },
    verdict::{Class, Verdict},
};

/// Replays them, unless a shard in this corpus has done so.
pub(super) fn replay(campaign: &mut Campaign) -> anyhow::Result<()> {
    let (folder, header, reader) = (&campaign.folder, &campaign.header, &mut Reader::read_only());
    if folder.shards(header, reader)?.iter().any(|shard| shard.has_replayed) {
        return Ok(());
    }
    let mut all = folder.failures(reader)?;
    all.retain(|it| it.record.class.is_violation() && it.record.campaign != header.number && it.plans().count() > 0);
    let results = run(campaign, &all)?;
    if interrupt::happened() {
        return Ok(());
    }
    let lock = folder.lock()?;
    for (failure, result) in all.iter().zip(&results) {
        // Another shard may have replaced the plan meanwhile.
        let now = Failure::read(folder.systems, &failure.folder, reader)?;
        if let Some(mut now) = now.filter(|now| now.record.campaign == failure.record.campaign) {
            now.record.replay = Some(Replay { with: header.identity.digest(), result: *result });
            now.save()?;
        }
    }
    drop(lock);
    let failing: Vec<&Failure> = all.iter().zip(results).filter(|(_, it)| it.fails()).map(|(it, _)| it).collect();
    if !all.is_empty() {
        campaign.reporter.replayed(all.len(), failing.len());
    }
    campaign.writer.state.still_fail = failing.into_iter().map(Failure::key).collect();
    campaign.writer.state.has_replayed = true;
    campaign.writer.checkpoint()
}

/// The result for each failure. A shrunk plan only just fails, so another build may move it past the bug. The original
/// plan then gets a turn.
fn run(campaign: &Campaign, all: &[Failure]) -> std::io::Result<Vec<Replayed>> {
    let mut results = vec![Replayed::Gone; all.len()];
    for (turn, fails) in [Replayed::Fails, Replayed::OnlyOriginalFails].into_iter().enumerate() {
        let open = all.iter().enumerate().filter(|(at, _)| !results[*at].fails() && !interrupt::happened());
        let plans: Vec<_> = open.filter_map(|(at, failure)| Some((at, failure.plans().nth(turn)?.1))).collect();
        let jobs = (0..).zip(&plans).map(|(number, (_, plan))| Job::new(number, &campaign.source.present(plan)));
        let (jobs, bar) = (jobs.collect::<Vec<_>>().into_iter(), progress::bar(plans.len() as u64));
        bar.set_message("of earlier failures");
        Pool { repeat_one_of: 0, ..campaign.pool }.run(jobs, |done| {
            bar.inc(1);
            let (at, plan) = plans[done.number as usize];
            results[at] = results[at].max(result(plan, &done.outcome.verdict, fails));
            ControlFlow::Continue(())
        })?;
        bar.finish_and_clear();
    }
    Ok(results)
}

fn result(plan: &AnyPlan, verdict: &Verdict, fails: Replayed) -> Replayed {
    match verdict.class {
        _ if plan.recorded.as_ref().is_some_and(|recorded| recorded.is_failure_of(verdict)) => fails,
        // A fix can remove the event for which a step waits.
        Class::Pass | Class::Unarmed => Replayed::Gone,
        _ => Replayed::Unknown,
    }
}
