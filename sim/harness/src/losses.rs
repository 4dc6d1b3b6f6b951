//! Finds the safest disk model that shows a failure, and the smallest set of unsynced writes whose loss reproduces it.
//!
//! The search runs the plan again and again with other choices for the power losses. This makes a report
//! readable: most of what a random power loss loses does not matter.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use crate::{
    cli::campaign::interrupt,
    plan::Plan,
    run::{Outcome, RunOptions},
    survival::{DiskModel, Lost, OtherLoss, OtherLosses, PowerLoss},
    system::System,
};

/// The most runs of one search.
const RUNS: u64 = 80;

/// The line in place of an explanation that would cost more than the user has asked for.
#[doc(hidden)]
pub const LEFT_TO_SHRINK: &str = "`shrink` also checks whether lost unsynced writes are the cause";

/// The advice for a search that has ended early because it was not allowed more runs.
const MORE: &str = "shrink the plan, or replay it with --smallest-loss";

/// The number of random power losses that the search tries with each milder disk model.
const DRAWS: u64 = 10;

/// The most lost file operations that an explanation lists for one power loss.
const LISTED: usize = 20;

/// The most lines that an explanation lists for all power losses together, if the search has ended early.
const LISTED_UNFINISHED: usize = 6;

/// Explains the failure of a plan by its power losses. Without any, there is nothing to say.
pub fn explain<S: System>(plan: &Plan<S>) -> Vec<String> {
    explain_within(plan, DiskModel::Posix, u64::MAX)
}

/// Explains the failure of a plan by its power losses, for a system whose runs are expensive. No power loss of the plan
/// follows a rougher model than `roughest`. Apart from the first one, all runs together have at most `steps_max` steps.
pub fn explain_within<S: System>(plan: &Plan<S>, roughest: DiskModel, steps_max: u64) -> Vec<String> {
    explain_with(plan, roughest, if steps_max == u64::MAX { Effort::Full } else { Effort::Calls(steps_max) })
}

/// The line for a failure after a power loss that does not depend on lost writes.
#[doc(hidden)]
pub const NOTHING_LOST: &str = "no unsynced write needs to be lost: killing the processes is enough";

/// The limit of a search for the smallest set of lost writes, in addition to the fixed limit on its number of runs.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Effort {
    /// There is no further limit, because the user waits for the result.
    Full,
    /// All runs but the first have at most this number of steps together. A search that would need more does not begin.
    Calls(u64),
    /// No run goes on past this time.
    Until(Instant),
}

/// Explains the failure of a plan by its power losses, none of which follows a rougher model than `roughest`.
#[doc(hidden)]
pub fn explain_with<S: System>(plan: &Plan<S>, roughest: DiskModel, effort: Effort) -> Vec<String> {
    let mut search = Search { plan, effort, fingerprint: None, runs_left: RUNS, is_cut_short: false };
    let first = search.run(OtherLosses::new());
    if first.losses.is_empty() || !first.verdict.class.is_violation() {
        return Vec::new();
    }
    if let Effort::Calls(steps_max) = effort {
        search.runs_left = search.runs_left.min(steps_max / first.verdict.step.max(1));
        if search.runs_left < runs_needed(&first.losses).min(RUNS - 1) {
            return vec![LEFT_TO_SHRINK.to_owned()];
        }
    }
    search.fingerprint = Some(first.verdict.fingerprint);
    let (model, losses, happened) = search.safest(roughest, first.losses);
    let happened = search.least(model, losses, happened);
    let mut lines = lines(model, &happened, first.stats.began_ns);
    if search.is_cut_short {
        if lines.len() > LISTED_UNFINISHED + 2 {
            let left_out = lines.drain(LISTED_UNFINISHED..lines.len() - 1).count();
            lines.insert(LISTED_UNFINISHED, format!("  and {left_out} more lines"));
        }
        let more = match effort {
            Effort::Full => "shrink the plan first",
            Effort::Calls(_) => MORE,
            Effort::Until(_) if search.time_left().is_zero() => "replay the plan with --smallest-loss",
            Effort::Until(_) => "a plan with a shorter `time` has fewer writes to search",
        };
        lines.push(format!("the search ended early, so a smaller set may be enough; {more}"));
    }
    lines
}

/// Estimates the runs of a search: the draws of one milder model, and two runs for each halving of the lost writes.
fn runs_needed(happened: &[PowerLoss]) -> u64 {
    let halvings = happened.iter().map(|loss| u64::from((loss.lost.len() + 1).ilog2()));
    DRAWS + 2 * halvings.sum::<u64>()
}

struct Search<'a, S: System> {
    plan: &'a Plan<S>,
    effort: Effort,
    /// The fingerprint of the failure.
    fingerprint: Option<String>,
    runs_left: u64,
    /// Whether a choice was not tried for lack of runs.
    is_cut_short: bool,
}

impl<S: System> Search<'_, S> {
    fn run(&mut self, losses: OtherLosses) -> Outcome {
        self.runs_left -= 1;
        S::run_within(self.plan, &RunOptions { losses: Some(losses), ..RunOptions::default() }, self.time_left())
    }

    /// The real time that the next run may take.
    fn time_left(&self) -> Duration {
        match self.effort {
            Effort::Until(ends) => ends.saturating_duration_since(Instant::now()).min(S::RUN_TIMEOUT),
            Effort::Full | Effort::Calls(_) => S::RUN_TIMEOUT,
        }
    }

    /// The power losses of the run with these choices, if it fails in the same way.
    fn fails(&mut self, losses: &OtherLosses) -> Option<Vec<PowerLoss>> {
        if interrupt::happened() || self.time_left().is_zero() {
            self.runs_left = 0;
        }
        self.is_cut_short |= self.runs_left == 0;
        let outcome = (self.runs_left > 0).then(|| self.run(losses.clone()))?;
        self.is_cut_short |= self.time_left().is_zero();
        (Some(outcome.verdict.fingerprint) == self.fingerprint).then_some(outcome.losses)
    }

    /// The safest model that shows the failure, with choices that do.
    fn safest(&mut self, roughest: DiskModel, happened: Vec<PowerLoss>) -> (DiskModel, OtherLosses, Vec<PowerLoss>) {
        for model in DiskModel::ALL.iter().copied().take_while(|model| *model < roughest) {
            let draws = if model == DiskModel::Kill { 1 } else { DRAWS };
            for draw in 0..draws {
                let other = |position| (position as u32, OtherLoss { model, lost: Lost::Drawn(draw) });
                // A run that survives a power loss can meet further ones. The model has to hold for them, too.
                let mut count = happened.len();
                loop {
                    let losses: OtherLosses = (0..count).map(other).collect();
                    match self.fails(&losses) {
                        Some(happened) if happened.len() <= count => return (model, losses, happened),
                        Some(happened) => count = happened.len(),
                        None => break,
                    }
                }
            }
        }
        (roughest, OtherLosses::new(), happened)
    }

    /// Finds the smallest set of file operations that each power loss must lose for the run to fail. The earliest power
    /// loss comes first, because all later ones depend on it.
    fn least(&mut self, model: DiskModel, mut losses: OtherLosses, mut happened: Vec<PowerLoss>) -> Vec<PowerLoss> {
        let mut position = 0;
        while position < happened.len() {
            let mut lost: BTreeSet<u32> = happened[position].lost.iter().map(|(change, _)| *change).collect();
            let mut size = lost.len();
            while size > 0 {
                let parts: Vec<Vec<u32>> =
                    lost.iter().copied().collect::<Vec<_>>().chunks(size).map(<[u32]>::to_vec).collect();
                for part in parts {
                    let fewer = lost.iter().copied().filter(|change| !part.contains(change)).collect();
                    let mut others = losses.clone();
                    others.insert(position as u32, OtherLoss { model, lost: Lost::These(fewer) });
                    // The choices do not hold for further power losses.
                    let has_choices = |now: &Vec<PowerLoss>| (position + 1..=happened.len()).contains(&now.len());
                    if let Some(now) = self.fails(&others).filter(has_choices) {
                        lost = now[position].lost.iter().map(|(change, _)| *change).collect();
                        (losses, happened) = (others, now);
                    }
                }
                size /= 2;
            }
            position += 1;
        }
        happened
    }
}

/// The explanation. Times count from the first step, as in the rest of a report.
fn lines(model: DiskModel, happened: &[PowerLoss], began_ns: u64) -> Vec<String> {
    let mut lines = Vec::new();
    for loss in happened.iter().filter(|loss| !loss.lost.is_empty()) {
        lines.push(format!(
            "smallest set of unsynced writes on {} whose loss at {:.3}s reproduces this ({} of {}):",
            loss.process,
            loss.time_ns.saturating_sub(began_ns) as f64 / 1e9,
            loss.lost.len(),
            loss.pending
        ));
        lines.extend(loss.lost.iter().take(LISTED).map(|(_, change)| format!("  {change}")));
        if loss.lost.len() > LISTED {
            lines.push(format!("  and {} more", loss.lost.len() - LISTED));
        }
    }
    if lines.is_empty() {
        lines.push(NOTHING_LOST.to_owned());
    }
    lines.push(format!("the safest disk model that reproduces the failure: {model}"));
    lines
}
