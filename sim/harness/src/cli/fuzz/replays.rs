//! Replays saved plans with the current build at the start of a campaign: the failures of earlier campaigns, and the
//! plans given to `--plan`.
//!
//! A bug that still exists is then reported as ongoing, even if no new seed finds it. The result is stored in the
//! failure's `verdict.json`, so that it survives a merge.

use std::ops::ControlFlow;

use super::Campaign;
use crate::{
    any::AnyPlan,
    campaign::corpus::{
        failure::{CorpusFailure, Replay, ReplayResult},
        reader::Reader,
    },
    cli::output::progress,
    experiment::{Experiment, Rerun},
    known,
    pool::{FinishedJob, interrupt},
    questions::{
        regression_plan::RegressionPlan,
        regression_test::{
            RegressionTest, fails_in_setup,
            trial::{self, Conclusion, Trial},
        },
    },
    verdict::Class,
};

/// The position in [`CorpusFailure::plans`] of a failure's smallest plan: the shrunk one if it exists.
const SMALLEST_PLAN: usize = 0;

/// The position in [`CorpusFailure::plans`] of the original plan, for a failure that also has a shrunk one.
const ORIGINAL_OF_SHRUNK_PLAN: usize = 1;

/// Replays the violations that earlier campaigns saved and the plans given to `--plan`, and stores the results in the
/// corpus. Does nothing if a shard of this campaign already did that.
pub(super) fn replay_saved_failures(campaign: &mut Campaign) -> anyhow::Result<()> {
    let mut reader = Reader::read_only();
    if campaign.corpus.shard_states(&campaign.header, &mut reader)?.iter().any(|state| state.has_replayed) {
        return Ok(());
    }
    let mut failures = campaign.corpus.failures(&mut reader)?;
    failures.retain(|failure| {
        failure.record.class.is_violation() && failure.record.campaign != campaign.header.number && failure.has_plan()
    });

    let mut replayer = Replayer { campaign, used_files: Vec::new() };
    let results = replayer.replay_failures(&mut failures)?;
    replayer.replay_plan_files()?;
    let used_files = replayer.used_files;
    // The results are incomplete after an interruption, so leave the replays to the next process.
    if interrupt::happened() {
        return Ok(());
    }
    store_results(campaign, &failures, &results)?;

    let inconclusive = results.iter().filter(|result| **result == ReplayResult::Unknown).count();
    let still_failing: Vec<&CorpusFailure> =
        failures.iter().zip(results).filter(|(_, result)| result.still_fails()).map(|(failure, _)| failure).collect();
    if !failures.is_empty() {
        campaign.reporter.replays_finished(failures.len(), still_failing.len(), inconclusive);
    }

    let state = &mut campaign.writer.state;
    state.used_files.add(used_files, &|name| campaign.source.locate_file(name));
    state.still_fail = still_failing.into_iter().map(CorpusFailure::still_fail_key).collect();
    state.has_replayed = true;
    campaign.writer.checkpoint()
}

/// Stores in each failure's `verdict.json` whether its replay still failed, under the corpus lock. `results` is in the
/// same order as `failures`.
fn store_results(campaign: &Campaign, failures: &[CorpusFailure], results: &[ReplayResult]) -> anyhow::Result<()> {
    let Campaign { corpus, header, source, .. } = campaign;
    let _lock = corpus.lock()?;
    for (replayed, result) in failures.iter().zip(results) {
        // Read the failure again, because another shard may have replaced its plan in the meantime.
        let latest = CorpusFailure::read(corpus.systems, &replayed.dir, &mut Reader::read_only())?;
        let Some(mut latest) = latest else { continue };
        if latest.record.campaign != replayed.record.campaign {
            continue;
        }
        latest.record.replay = Some(Replay { identity_digest: header.identity.digest(), result: *result });
        latest.record.confirmed_parts.clone_from(&replayed.record.confirmed_parts);
        // Without a system file, a failure lists its step kinds only if a `when` clause needed them when it was saved.
        if known::any_has_cause(&header.identity.known) && !source.tested.system.needs_system_file {
            latest.fill_in_ingredients();
        }
        latest.save_record()?;
    }
    Ok(())
}

/// Runs saved plans with the campaign's build, and collects the names of the host files that those runs use.
struct Replayer<'a> {
    campaign: &'a Campaign,
    /// The host files that the replays used. The shard records them, like those of its own runs.
    used_files: Vec<String>,
}

/// The results so far of replaying one saved failure, which may take several runs.
#[derive(Default)]
struct ReplayProgress {
    /// The worst result so far, in the order of [`ReplayResult`], or `None` while no run has tested anything.
    result: Option<ReplayResult>,
    /// Why a run tested nothing, or why a plan could not run in this campaign. It is shown if `result` stays `None`.
    why_untested: Option<String>,
    /// Whether a step that the failure needs had no effect in a run, so that other seeds may do better.
    has_missed_step: bool,
    /// If a run reproduced the failure, the parts of a `known` entry that its control runs confirmed.
    confirmed_parts: Option<Vec<String>>,
}

/// One plan to replay, and the saved failure that it belongs to.
struct ReplayJob {
    /// The position of the failure in the list of those being replayed.
    failure_index: usize,
    regression: RegressionPlan,
}

impl Replayer<'_> {
    /// Replays each saved failure, updates its confirmed causes, and returns the results in the same order.
    ///
    /// A shrunk plan only barely fails, so it may miss the bug in another build. If it does not fail, the original plan
    /// runs too. If neither fails, the failure's regression test decides.
    fn replay_failures(&mut self, failures: &mut [CorpusFailure]) -> anyhow::Result<Vec<ReplayResult>> {
        let mut progress: Vec<ReplayProgress> = failures.iter().map(|_| ReplayProgress::default()).collect();

        let smallest_plans = self.prepare_jobs(failures, SMALLEST_PLAN, &mut progress);
        self.run_jobs(&smallest_plans, ReplayResult::Fails, &mut progress)?;
        let original_plans = self.prepare_jobs(failures, ORIGINAL_OF_SHRUNK_PLAN, &mut progress);
        self.run_jobs(&original_plans, ReplayResult::OnlyOriginalFails, &mut progress)?;
        self.run_regression_tests(failures, &mut progress)?;

        for (failure, progress) in failures.iter_mut().zip(&progress) {
            if let Some(confirmed) = &progress.confirmed_parts {
                failure.record.confirmed_parts.clone_from(confirmed);
            }
            if let (None, Some(reason)) = (progress.result, &progress.why_untested) {
                self.campaign.reporter.note(&format!("{} stays rare: {reason}", failure.name()));
            }
        }
        Ok(progress.iter().map(|progress| progress.result.unwrap_or(ReplayResult::Unknown)).collect())
    }

    /// Runs the regression test of each failure whose own seeds passed or missed a step.
    fn run_regression_tests(
        &mut self,
        failures: &[CorpusFailure],
        progress: &mut [ReplayProgress],
    ) -> anyhow::Result<()> {
        let campaign = self.campaign;
        let (mut indexes, mut trials) = (Vec::new(), Vec::new());
        for (index, (failure, progress)) in failures.iter().zip(&mut *progress).enumerate() {
            let needs_test = match progress.result {
                Some(result) => result == ReplayResult::Gone,
                None => progress.has_missed_step,
            };
            let Some(plan) = failure.smallest_plan().filter(|_| needs_test) else { continue };
            match campaign.source.adapt_saved_plan(&plan.regression_test()) {
                Ok(regression) => {
                    let mut test = RegressionTest::new(plan, regression);
                    if progress.has_missed_step {
                        test.follow_replaced_event(campaign.pool)?;
                    }
                    indexes.push(index);
                    trials.push(Trial::new(test));
                }
                Err(reason) => {
                    progress.result = None;
                    progress.why_untested = Some(format!("its test does not suit this campaign: {reason}"));
                }
            }
        }

        let mut saved = Ok(());
        let mut experiment = Experiment::for_report(&campaign.pool);
        trial::run_all(&mut experiment, &mut trials, "of earlier failures", &mut |index, trial, mut done| {
            let regression =
                RegressionPlan { plan: trial.test.regression.with_seed(done.number), ..trial.test.regression.clone() };
            self.used_files.extend(campaign.source.take_used_files(&regression.plan, &mut done.result));
            let is_excused = trial.test.has_flaky_setup() && fails_in_setup(&done.result);
            if saved.is_ok() && !is_excused {
                saved = self.add_run(&regression, &done, ReplayResult::Fails, &mut progress[indexes[index]]);
            }
        })?;

        for (trial, index) in trials.iter().zip(indexes) {
            // For a failure without a rate, the corpus has its own evidence: the passes of its campaigns.
            let is_accepted = (trial.test.accepts_weak || trial.test.measured.is_none()) && !trial.may_hide_failure();
            let progress = &mut progress[index];
            if progress.result == Some(ReplayResult::Gone)
                && trial.conclusion() == Conclusion::ProvesNothing
                && !is_accepted
            {
                progress.result = None;
                progress.why_untested = Some("too few runs of its regression test count as a pass".to_owned());
            }
        }
        saved
    }

    /// Returns a replay job for each failure that has not been reproduced yet, with its plan adapted to the current
    /// build. `plan_index` selects that plan: [`SMALLEST_PLAN`] or [`ORIGINAL_OF_SHRUNK_PLAN`]. Plans that cannot be
    /// adapted are noted in `progress`.
    fn prepare_jobs(
        &self,
        failures: &[CorpusFailure],
        plan_index: usize,
        progress: &mut [ReplayProgress],
    ) -> Vec<ReplayJob> {
        let mut jobs = Vec::new();
        for (failure_index, (failure, progress)) in failures.iter().zip(progress).enumerate() {
            if progress.result.is_some_and(ReplayResult::still_fails) {
                continue;
            }
            let Some((_, plan)) = failure.plans().nth(plan_index) else { continue };
            match self.campaign.source.adapt_saved_plan(plan) {
                Ok(regression) => jobs.push(ReplayJob { failure_index, regression }),
                Err(reason) => progress.why_untested = Some(format!("its plan does not suit this campaign: {reason}")),
            }
        }
        jobs
    }

    /// Runs replay jobs, and updates the `progress` of their failures. `if_reproduced` is the result to record for a
    /// run that ends in the saved failure. A run that ends in another violation is saved as a failure of its own.
    fn run_jobs(
        &mut self,
        jobs: &[ReplayJob],
        if_reproduced: ReplayResult,
        progress: &mut [ReplayProgress],
    ) -> anyhow::Result<()> {
        let plans: Vec<&AnyPlan> = jobs.iter().map(|job| &job.regression.plan).collect();
        for mut done in self.run_plans(&plans)? {
            let ReplayJob { failure_index, regression } = &jobs[done.number as usize];
            regression.validate_pass(&mut done.result);
            self.add_run(regression, &done, if_reproduced, &mut progress[*failure_index])?;
        }
        Ok(())
    }

    /// Records a validated run of a saved failure's plan.
    fn add_run(
        &self,
        regression: &RegressionPlan,
        done: &FinishedJob,
        if_reproduced: ReplayResult,
        progress: &mut ReplayProgress,
    ) -> anyhow::Result<()> {
        let verdict = &done.result.verdict;
        let result = match verdict.class {
            _ if regression.is_reproduced_by(verdict) => Some(if_reproduced),
            Class::Pass => Some(ReplayResult::Gone),
            Class::Unarmed => None,
            _ => Some(ReplayResult::Unknown),
        };

        progress.result = progress.result.max(result);
        if result == Some(if_reproduced) {
            progress.confirmed_parts = Some(done.result.confirmed_parts.clone());
        }
        if result.is_none() && progress.why_untested.is_none() {
            progress.why_untested = Some(verdict.detail.clone());
        }
        progress.has_missed_step |= regression.missed_needed_step(&done.result);
        if result == Some(ReplayResult::Unknown) {
            self.save_if_violation(&regression.plan, done)?;
        }
        Ok(())
    }

    /// Runs each `--plan` file that records a failure, and saves any violation. The plan keeps its original seed,
    /// because the campaign may never reach that seed.
    fn replay_plan_files(&mut self) -> anyhow::Result<()> {
        let plans = self.campaign.source.plans_with_recorded_failure();
        for done in self.run_plans(&plans)? {
            self.save_if_violation(plans[done.number as usize], &done)?;
        }
        Ok(())
    }

    /// If a replay ended in a violation, saves it as a failure of this campaign, although none of its seeds found it.
    fn save_if_violation(&self, plan: &AnyPlan, done: &FinishedJob) -> anyhow::Result<()> {
        if done.result.verdict.class.is_violation() {
            self.campaign.corpus.save_run(plan, done, &self.campaign.header)?;
        }
        Ok(())
    }

    /// Runs plans in the pool with a progress bar, and returns their results in order. Each result's `number` is the
    /// index of its plan; some results are missing after an interruption.
    fn run_plans(&mut self, plans: &[&AnyPlan]) -> std::io::Result<Vec<FinishedJob>> {
        let bar = progress::bar(plans.len() as u64);
        bar.set_message("of earlier failures");

        let mut finished = Vec::new();
        let variants = plans.iter().copied().cloned();
        Experiment::for_report(&self.campaign.pool).each(variants, |Rerun { position, plan, mut done, .. }| {
            bar.inc(1);
            done.number = position as u64;
            self.used_files.extend(self.campaign.source.take_used_files(&plan, &mut done.result));
            finished.push(done);
            ControlFlow::Continue(())
        })?;
        bar.finish_and_clear();
        Ok(finished)
    }
}
