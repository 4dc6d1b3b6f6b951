//! Replays kept plans with the present build: the failures of earlier campaigns, and the plans of `--plan`.
//!
//! A failure that still exists is thus ongoing, even if no seed finds it again. The result goes into the failure's
//! record, so a merge keeps it.

use std::ops::ControlFlow;

use super::Campaign;
use crate::{
    any::AnyPlan,
    cli::{
        campaign::{
            interrupt, known,
            pool::{Done, Pool},
        },
        corpus::{
            failure::{Failure, Replay, Replayed},
            reader::Reader,
        },
        kept::{FURTHER_SEEDS, Kept},
        output::progress,
        worker::Job,
    },
    verdict::Class,
};

/// Replays the failures of earlier campaigns and the plans of `--plan`, unless a shard of this campaign has done so.
pub(super) fn replay(campaign: &mut Campaign) -> anyhow::Result<()> {
    let folder = &campaign.folder;
    let header = &campaign.header;
    let reader = &mut Reader::read_only();
    if folder.shards(header, reader)?.iter().any(|shard| shard.has_replayed) {
        return Ok(());
    }
    let mut all = folder.failures(reader)?;
    all.retain(|it| it.record.class.is_violation() && it.record.campaign != header.number && it.plans().count() > 0);
    let mut replays = Replays { campaign, used: Vec::new() };
    let results = replays.of_failures(&all)?;
    replays.of_named_plans()?;
    let used = replays.used;
    if interrupt::happened() {
        return Ok(());
    }
    let lock = folder.lock()?;
    for (failure, result) in all.iter().zip(&results) {
        // Another shard may have replaced the plan meanwhile.
        let now = Failure::read(folder.systems, &failure.folder, reader)?;
        if let Some(mut now) = now.filter(|now| now.record.campaign == failure.record.campaign) {
            now.record.replay = Some(Replay { with: header.identity.digest(), result: *result });
            if known::have_causes(&header.identity.known) && !campaign.source.tested.system.needs_file {
                now.complete_ingredients();
            }
            now.save()?;
        }
    }
    drop(lock);
    let unknown = results.iter().filter(|result| **result == Replayed::Unknown).count();
    let failing: Vec<&Failure> = all.iter().zip(results).filter(|(_, it)| it.fails()).map(|(it, _)| it).collect();
    if !all.is_empty() {
        campaign.reporter.replayed(all.len(), failing.len(), unknown);
    }
    campaign.writer.state.used.add(used, &|name| campaign.source.place(name));
    campaign.writer.state.still_fail = failing.into_iter().map(Failure::key).collect();
    campaign.writer.state.has_replayed = true;
    campaign.writer.checkpoint()
}

struct Replays<'a> {
    campaign: &'a Campaign,
    /// The files that the replays have used.
    used: Vec<String>,
}

/// The results of the plans of one failure so far.
#[derive(Default)]
struct Results {
    /// The most important result so far. `None` as long as no run has counted.
    best: Option<Replayed>,
    /// The reason why a run was unarmed, or why a plan could not run in this campaign.
    lack: Option<String>,
    /// A plan in whose run a needed step did nothing. It gets further seeds.
    unlucky: Option<Kept>,
}

impl Replays<'_> {
    /// Replays each failure, and returns the results. A shrunk plan only just fails, so it may miss the bug with
    /// another build. If it does not fail, the original plan runs, too.
    fn of_failures(&mut self, all: &[Failure]) -> anyhow::Result<Vec<Replayed>> {
        let mut results: Vec<Results> = all.iter().map(|_| Results::default()).collect();
        for (turn, fails) in [Replayed::Fails, Replayed::OnlyOriginalFails].into_iter().enumerate() {
            let mut plans = Vec::new();
            for (at, (failure, own)) in all.iter().zip(&mut results).enumerate() {
                let plan = failure.plans().nth(turn).filter(|_| !own.best.is_some_and(Replayed::fails));
                match plan.map(|(_, plan)| self.campaign.source.present(plan)) {
                    Some(Ok(kept)) => plans.push((at, kept)),
                    Some(Err(why)) => own.lack = Some(format!("its plan does not suit this campaign: {why}")),
                    None => {}
                }
            }
            self.add(&plans, fails, &mut results)?;
        }
        for turn in 0..FURTHER_SEEDS {
            let open = results.iter().enumerate().filter(|(_, own)| own.best.is_none());
            let with_seed =
                |kept: &Kept| Some(Kept { plan: kept.with_seed(kept.other_seeds().nth(turn)?), ..kept.clone() });
            let plans: Vec<_> = open.filter_map(|(at, own)| Some((at, with_seed(own.unlucky.as_ref()?)?))).collect();
            self.add(&plans, Replayed::Fails, &mut results)?;
        }
        for (failure, own) in all.iter().zip(&results).filter(|(_, own)| own.best.is_none()) {
            own.lack
                .iter()
                .for_each(|lack| self.campaign.reporter.note(&format!("{} stays rare: {lack}", failure.name())));
        }
        Ok(results.iter().map(|own| own.best.unwrap_or(Replayed::Unknown)).collect())
    }

    /// Runs plans, and adds their results to `results`. Each plan comes with the position of its failure there. `fails`
    /// is the result of a run that repeats the recorded failure.
    fn add(&mut self, plans: &[(usize, Kept)], fails: Replayed, results: &mut [Results]) -> anyhow::Result<()> {
        for done in self.run(plans.iter().map(|(_, kept)| &kept.plan))? {
            let (at, kept) = &plans[done.number as usize];
            let own = &mut results[*at];
            let mut done = done;
            kept.weigh(&mut done.result);
            let verdict = &done.result.verdict;
            let result = match verdict.class {
                _ if kept.is_repeated_by(verdict) => Some(fails),
                Class::Pass => Some(Replayed::Gone),
                Class::Unarmed => None,
                _ => Some(Replayed::Unknown),
            };
            own.best = own.best.max(result);
            own.lack = own.lack.take().or(result.is_none().then(|| verdict.detail.clone()));
            own.unlucky = own.unlucky.take().or(kept.has_missed_a_step(&done.result).then(|| kept.clone()));
            if result == Some(Replayed::Unknown) {
                self.keep(&kept.plan, &done)?;
            }
        }
        Ok(())
    }

    /// Runs the plans of `--plan` that record a failure with their own seeds, which the campaign may never reach.
    fn of_named_plans(&mut self) -> anyhow::Result<()> {
        let plans = self.campaign.source.plans_of_failures();
        for done in self.run(plans.iter())? {
            self.keep(&plans[done.number as usize], &done)?;
        }
        Ok(())
    }

    /// Keeps the violation of a replay as a failure of this campaign, although none of the campaign's seeds has found
    /// it.
    fn keep(&self, plan: &AnyPlan, done: &Done) -> anyhow::Result<()> {
        if done.result.verdict.class.is_violation() {
            self.campaign.folder.keep(plan, done, &self.campaign.header)?;
        }
        Ok(())
    }

    /// Runs plans. The number of each result is the position of its plan.
    fn run<'p>(&mut self, plans: impl Iterator<Item = &'p AnyPlan>) -> std::io::Result<Vec<Done>> {
        let plans: Vec<&AnyPlan> = plans.collect();
        let jobs: Vec<Job> = (0..).zip(&plans).map(|(number, plan)| Job::new(number, plan)).collect();
        let bar = progress::bar(jobs.len() as u64);
        let mut all = Vec::new();
        bar.set_message("of earlier failures");
        Pool { repeat_one_of: 0, ..self.campaign.pool }.run(jobs.into_iter(), |mut done| {
            bar.inc(1);
            self.used.extend(self.campaign.source.take_used_files(plans[done.number as usize], &mut done.result));
            all.push(done);
            ControlFlow::Continue(())
        })?;
        bar.finish_and_clear();
        all.sort_by_key(|done| done.number);
        Ok(all)
    }
}
