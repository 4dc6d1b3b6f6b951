//! Explains a failure after a power loss. It finds the safest disk model that reproduces the failure, and the smallest
//! set of unsynced writes that must be lost.
//!
//! A random power loss drops many writes, most of which do not matter. To keep the report readable, the search reruns
//! the plan many times, and overrides what each power loss drops. It first tries disk models that are safer than the
//! plan's own, and then restores lost writes for as long as the run still fails in the same way.

use std::{collections::BTreeSet, time::Instant};

use crate::{
    any::AnyPlan,
    experiment::{Answer, Budget, Experiment, InProcess, Rerun, Variant, Why},
    plan::{Nanos, Plan},
    pool::{auxiliary_runs, worker::Job},
    run::{RunOptions, RunStats},
    survival::{DiskModel, Lost, OtherLoss, OtherLosses, PowerLoss},
    system::System,
    verdict::Class,
};

/// The maximum number of runs in one search for the lost writes that cause a failure.
const RUNS_MAX: u64 = 80;

/// The line that a report prints instead of listing the lost writes, if the search for them is too expensive to run by
/// default.
pub const LEFT_TO_SHRINK: &str = "`shrink` also checks whether lost unsynced writes are the cause";

/// The report line for a failure that follows a power loss, but also occurs if no unsynced write is lost.
pub const NOTHING_LOST: &str = "no unsynced write needs to be lost: killing the processes is enough";

/// The number of random sets of lost writes that the search tries for each disk model that is safer than the plan's.
const ATTEMPTS_PER_MODEL: u64 = 10;

/// The maximum number of lost writes that an explanation lists for one power loss.
const LISTED_WRITES_MAX: usize = 20;

/// The name under which the simulator counts a file's sync that a fault made fail.
pub const FAILED_SYNC: &str = "failed-sync";

/// Replaces [`NOTHING_LOST`] after such a fault. No override restores the data of a failed sync.
const LOST_IN_SYNC: &str = "no pending write needs to be lost, but a power loss also drops the data of a failed sync";

/// If the search for lost writes ended early, the explanation is cut to this many lines for all power losses together.
const UNFINISHED_LINES_MAX: usize = 6;

/// Returns report lines that say which lost writes cause the plan's failure. The result is empty if the run passes or
/// has no power loss.
pub fn explain<S: System>(plan: &Plan<S>) -> Vec<String> {
    explain_with(plan, DiskModel::Posix, Effort::Full)
}

/// The budget of a search for the smallest set of lost writes. A fixed limit on the number of runs always applies, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effort {
    /// No further limit, because the user is waiting for the result.
    Full,
    /// All runs after the first may take this many trace steps (system calls, for installed programs) in total. A
    /// search that is estimated to need more does not start.
    Calls(u64),
    /// No run continues past this real-time deadline.
    Until(Instant),
}

/// Returns report lines that say which lost writes cause the plan's failure, within the budget `effort`.
/// `least_safe_model` is the least safe disk model that any of the plan's power losses uses.
pub fn explain_with<S: System>(plan: &Plan<S>, least_safe_model: DiskModel, effort: Effort) -> Vec<String> {
    let erased = AnyPlan::from_typed(plan);
    let system = erased.system;
    let deadline = if let Effort::Until(deadline) = effort { Some(deadline) } else { None };
    let mut experiment = Experiment::on(InProcess(|job: &Job| {
        let limit = auxiliary_runs::limit::<S>();
        let limit = deadline.map_or(limit, |end| end.saturating_duration_since(Instant::now()).min(limit));
        if auxiliary_runs::needs_worker(system) {
            let limit = Some(Nanos(limit.as_nanos() as u64));
            return auxiliary_runs::in_worker(system, job.plan.clone(), job.options.clone(), limit);
        }
        S::run_within(plan, &job.options, limit)
    }));
    experiment.set_deadline(deadline);

    // Without overrides, this repeats the original run, and records what each of its power losses dropped.
    let Ok(Some(Rerun { done, .. })) = experiment.one(with_losses(&erased, OtherLosses::new())) else {
        return Vec::new();
    };
    let original = done.result;
    if original.losses.is_empty() || !original.verdict.class.is_violation() {
        return Vec::new();
    }
    let work = if let Effort::Calls(steps_max) = effort { steps_max } else { u64::MAX };
    // Assume that each further run takes as many steps as the original one.
    if work / original.verdict.step.max(1) < estimated_runs(&original.losses).min(RUNS_MAX - 1) {
        return vec![LEFT_TO_SHRINK.to_owned()];
    }
    let experiment = experiment.about(&original).within(Budget { runs: RUNS_MAX - 1, work });
    let is_exact = system.is_declared && original.verdict.class == Class::Safety;
    let detail = is_exact.then_some(&*original.verdict.detail);
    let mut search =
        LossSearch { plan: &erased, experiment, detail, safest_model: least_safe_model, is_cut_short: false };

    let reproduction = search.find_safest_model(least_safe_model, original.losses);
    let mut power_losses = search.minimize_lost_writes(reproduction);
    power_losses.retain(|loss| !system.is_declared || loss.time_ns <= original.verdict.time_ns);

    let mut lines = describe(search.safest_model, &power_losses, &original.stats);
    if search.is_cut_short {
        // Keep the last line, which names the disk model, and never replace just one line with a count.
        if lines.len() > UNFINISHED_LINES_MAX + 2 {
            let left_out = lines.drain(UNFINISHED_LINES_MAX..lines.len() - 1).count();
            lines.insert(UNFINISHED_LINES_MAX, format!("  and {left_out} more lines"));
        }
        let advice = match effort {
            Effort::Full => "shrink the plan first",
            Effort::Calls(_) => "shrink the plan, or replay it with --smallest-loss",
            Effort::Until(deadline) if Instant::now() >= deadline => "replay the plan with --smallest-loss",
            Effort::Until(_) => "a plan with a shorter `time` has fewer writes to search",
        };
        lines.push(format!("the search ended early, so a smaller set may be enough; {advice}"));
    }
    lines
}

/// Estimates how many runs it takes to find the smallest set of lost writes that reproduces a failure: the attempts for
/// one safer disk model, and two runs for each halving of a power loss's lost writes.
fn estimated_runs(power_losses: &[PowerLoss]) -> u64 {
    let halvings = power_losses.iter().map(|loss| u64::from((loss.lost.len() + 1).ilog2()));
    ATTEMPTS_PER_MODEL + 2 * halvings.sum::<u64>()
}

fn with_losses(plan: &AnyPlan, overrides: OtherLosses) -> Variant {
    Variant::with_options(plan, RunOptions { losses: Some(overrides), ..RunOptions::default() })
}

/// Reruns a failing plan with different outcomes for its power losses.
struct LossSearch<'a> {
    plan: &'a AnyPlan,
    experiment: Experiment<'a>,
    /// The message that a rerun must repeat, if it is the same in all reruns. A fingerprint does not name the key, so
    /// another lost write can cause another violation with the same one.
    detail: Option<&'a str>,
    /// The safest disk model with which a run had the failure's fingerprint.
    safest_model: DiskModel,
    /// Whether some attempt got no answer, so that the result may not be minimal.
    is_cut_short: bool,
}

/// A way to reproduce a failure by controlling which unsynced writes its power losses drop.
struct Reproduction {
    model: DiskModel,
    /// The replacements for the plan's own random choices, by the index of the power loss.
    overrides: OtherLosses,
    /// The power losses of the failing run with these overrides, and the writes that each one dropped.
    power_losses: Vec<PowerLoss>,
}

impl LossSearch<'_> {
    /// Runs the plan with `overrides` for what its power losses drop. Returns the run's power losses if it reproduces
    /// the original failure.
    fn try_reproduce(&mut self, overrides: &OtherLosses) -> Option<Vec<PowerLoss>> {
        match self.experiment.one(with_losses(self.plan, overrides.clone())).ok().flatten() {
            Some(Rerun { answer: Answer::Same, done, .. }) => {
                let models = (0..done.result.losses.len() as u32).map(|loss| overrides.get(&loss).map(|it| it.model));
                if let Some(least_safe) = models.collect::<Option<Vec<_>>>().and_then(|all| all.into_iter().max()) {
                    self.safest_model = self.safest_model.min(least_safe);
                }
                let is_same = self.detail.is_none_or(|detail| detail == done.result.verdict.detail);
                return is_same.then_some(done.result.losses);
            }
            None | Some(Rerun { answer: Answer::Unknown(Why::Host | Why::NoVerdict), .. }) => self.is_cut_short = true,
            Some(_) => {}
        }
        None
    }

    /// Returns a reproduction of the failure under the safest possible disk model. It tries random sets of lost writes
    /// under each model that is safer than `least_safe_model`, safest first. If none of them reproduces the failure, it
    /// returns the original run, whose power losses are `original_losses`.
    fn find_safest_model(&mut self, least_safe_model: DiskModel, original_losses: Vec<PowerLoss>) -> Reproduction {
        for model in DiskModel::ALL.iter().copied().take_while(|model| *model < least_safe_model) {
            // A kill loses nothing, so there is only one outcome to try.
            let attempts = if model == DiskModel::Kill { 1 } else { ATTEMPTS_PER_MODEL };
            for attempt in 0..attempts {
                let random_loss = |position| (position as u32, OtherLoss { model, lost: Lost::Drawn(attempt) });

                // A run that survives one power loss can reach more of them than the original did. Those must follow
                // the model as well, so repeat the run until the overrides cover all of its power losses.
                let mut count = original_losses.len();
                loop {
                    let overrides: OtherLosses = (0..count).map(random_loss).collect();
                    let Some(power_losses) = self.try_reproduce(&overrides) else { break };
                    if power_losses.len() <= count {
                        return Reproduction { model, overrides, power_losses };
                    }
                    count = power_losses.len();
                }
            }
        }
        Reproduction { model: least_safe_model, overrides: OtherLosses::new(), power_losses: original_losses }
    }

    /// Returns the power losses of a failing run that loses as few unsynced writes as the search could find.
    ///
    /// For each power loss, it tries to keep all of the lost writes, then each half, each quarter and so on. The
    /// earliest power loss is minimized first, because all later ones depend on it.
    fn minimize_lost_writes(&mut self, reproduction: Reproduction) -> Vec<PowerLoss> {
        let Reproduction { model, mut overrides, mut power_losses } = reproduction;

        // Power losses after the failure cannot matter. They go first, in case the runs do not suffice for all.
        for position in (1..power_losses.len()).rev().filter(|_| self.detail.is_some()).collect::<Vec<_>>() {
            let mut new_overrides = overrides.clone();
            new_overrides.insert(position as u32, OtherLoss { model, lost: Lost::These(BTreeSet::new()) });
            let Some(new_losses) = self.try_reproduce(&new_overrides) else { break };
            (overrides, power_losses) = (new_overrides, new_losses);
        }

        let mut position = 0;
        while position < power_losses.len() {
            let mut lost = lost_writes(&power_losses[position]);
            let mut chunk_size = lost.len();
            while chunk_size > 0 {
                let candidates: Vec<u32> = lost.iter().copied().collect();
                for chunk in candidates.chunks(chunk_size) {
                    let still_lost = lost.iter().copied().filter(|write| !chunk.contains(write)).collect();
                    let mut new_overrides = overrides.clone();
                    new_overrides.insert(position as u32, OtherLoss { model, lost: Lost::These(still_lost) });
                    let Some(new_losses) = self.try_reproduce(&new_overrides) else { continue };

                    // The new run must still reach this power loss. It must not have more power losses than before,
                    // because the overrides would not cover them.
                    if (position + 1..=power_losses.len()).contains(&new_losses.len()) {
                        lost = lost_writes(&new_losses[position]);
                        overrides = new_overrides;
                        power_losses = new_losses;
                    }
                }
                chunk_size /= 2;
            }
            position += 1;
        }
        power_losses
    }
}

/// Returns the writes that a power loss dropped, as indices among those that were unsynced at the time.
fn lost_writes(power_loss: &PowerLoss) -> BTreeSet<u32> {
    power_loss.lost.iter().map(|(index, _)| *index).collect()
}

/// Returns the report lines that list the lost writes of each power loss, followed by the disk model. As in the rest of
/// a report, times count from the start of the plan's steps.
fn describe(model: DiskModel, power_losses: &[PowerLoss], stats: &RunStats) -> Vec<String> {
    let mut lines = Vec::new();
    for loss in power_losses.iter().filter(|loss| !loss.lost.is_empty()) {
        lines.push(format!(
            "smallest set of unsynced writes on {} whose loss at {:.3}s reproduces this ({} of {}):",
            loss.process,
            loss.time_ns.saturating_sub(stats.began_ns) as f64 / 1e9,
            loss.lost.len(),
            loss.pending
        ));
        lines.extend(loss.lost.iter().take(LISTED_WRITES_MAX).map(|(_, write)| format!("  {write}")));
        if loss.lost.len() > LISTED_WRITES_MAX {
            lines.push(format!("  and {} more", loss.lost.len() - LISTED_WRITES_MAX));
        }
    }

    if lines.is_empty() {
        lines.push(if stats.faults_fired.contains_key(FAILED_SYNC) { LOST_IN_SYNC } else { NOTHING_LOST }.to_owned());
    }
    lines.push(format!("the safest disk model that reproduces the failure: {model}"));
    lines
}
