//! The `shrink` command: finds a smaller plan that fails in the same way. `fuzz` uses the same search.
//!
//! [`Search`](crate::shrink::Search) proposes candidate plans, and workers run them. If several fail in the same way,
//! the first in the search's order wins. The result therefore does not depend on the number of workers, unless time
//! runs out. The command writes every improvement immediately, so an interrupted search keeps its best plan.

mod failure_rate;

use std::{
    collections::BTreeSet,
    ops::ControlFlow,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

use indicatif::ProgressBar;

use crate::{
    any::{AnyPlan, AnySystem, Depth, Search, StrongerPlan, Systems},
    cli::{
        called,
        campaign::{
            self, interrupt, known,
            pool::{self, FinishedJob, Pool},
            save,
        },
        exit, input,
        output::{self, any_failure, counted, progress, text},
        overwrite::OutputKind,
        regression_test::measure,
        report,
        run::PoolArgs,
        worker::Job,
    },
    plan::{Nanos, measured::MeasuredTest, to_toml_comment},
    report::{RunHistory, blame::Blame, cause},
    result::RunResult,
    verdict::Class,
};

/// The text below the options in `shrink --help`, which lists the exit statuses.
const AFTER_HELP: &str = "\
Exit status:
  0    the smallest plan that was found is written, or the plan passes
  2    usage error, a plan that cannot be read, or a result that cannot be written
  3    the plan does not fail in the same way twice, or does not fail because of the system
  130  interrupted; the smallest plan so far is written";

/// The minimum time for running the variations of a shrunk plan that its HTML report shows. These runs get half of the
/// shrink budget if that is more, but never continue past the pool's deadline.
const REPORT_TIME_MIN: Duration = Duration::from_secs(20);

/// Shrinking reserves one part in this many of its remaining time for its last phase. That phase makes faults wait for
/// an event instead of a fixed time, so that the plan survives changes in timing.
const ANCHORING_TIME_DIVISOR: u32 = 5;

/// With a system file, the search for lost writes gets one part in this many of the budget, and the page half as much.
const EXTRAS_TIME_DIVISOR: u32 = 6;

/// The share of its remaining time that `shrink` keeps for the regression test, unless removing steps needs it.
const MEASURING_TIME_SHARE: f64 = 0.4;

/// The checker name in the placeholder verdict of a run that an interruption or the end of the budget stopped.
const INTERRUPTED_CHECK: &str = "interrupted";

/// The `Accept:` line after an unfinished search, whose remaining steps need not be the failure's cause.
const UNFINISHED_ADVICE: &str = "Accept:    shrink the smaller plan to the end to get an entry for `known`\n";

/// Arguments of `shrink`.
#[derive(clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct Args {
    /// A plan that fails
    #[arg(value_name = "FILE.toml", required = true)]
    files: Vec<PathBuf>,
    /// File for the smaller plan [default: FILE.shrunk.toml]
    #[arg(short, long, value_name = "OUT.toml")]
    out: Option<PathBuf>,
    /// Wall-clock time limit for the whole command
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = |text: &str| text.parse::<Nanos>())]
    budget: Nanos,
    #[command(flatten)]
    pool: PoolArgs,
}

/// Runs the `shrink` command: reproduces the failure, searches for a smaller plan, and writes that plan and its HTML
/// report.
pub fn shrink(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let path = input::one_plan_file(&args.files)?;
    let file = path.display();
    let plan = input::any_plan_file(systems, path)?;
    let out = args.out.clone().unwrap_or_else(|| path.with_extension("shrunk.toml"));
    check_destination(&args.files, &out)?;
    interrupt::listen()?;

    let began = Instant::now();
    let deadline = began + args.budget.duration();
    let mut shrinker = Shrinker {
        pool: Pool { deadline: Some(deadline), ..args.pool.pool(plan.system).with_directory_listing(&plan) },
        deadline,
        spare_time: Duration::ZERO,
    };
    let (first, _) = progress::during("reproducing the failure", || shrinker.reproduce(&plan))?;
    if interrupt::happened() {
        output::print(&format!("interrupted before the search began: {file}\n"));
        return Ok(exit::INTERRUPTED);
    }
    if first.verdict.check == INTERRUPTED_CHECK {
        save::write_atomically(&out, &plan.to_string()).map_err(input::save_error)?;
        output::print("the time ran out after 0 attempts, and no step was removed; --budget gives more time\n");
        return Ok(exit::PASSED);
    }

    // Reserve time to verify the result in a fresh process. Verifying takes at most as long as the runs so far. So
    // reserve their duration plus a quarter, but no more than half of the remaining time.
    shrinker.deadline -= (began.elapsed() * 5 / 4).min(deadline.saturating_duration_since(Instant::now()) / 2);
    if !first.verdict.class.is_violation() {
        output::print(&format!("{}: {file}\n{}", first.verdict.class, why_not_shrinkable(plan.system, &first)));
        return Ok(if first.verdict.class == Class::Pass { exit::PASSED } else { exit::VOID });
    }

    let save = |best: &ShrunkPlan| save::write_atomically(&out, &best.file_text()).map_err(input::save_error);
    let share = if measure::applies_to(&plan) { MEASURING_TIME_SHARE } else { 0.0 };
    let measuring_time = shrinker.deadline.saturating_duration_since(Instant::now()).mul_f64(share);
    shrinker.deadline -= measuring_time;
    shrinker.spare_time = measuring_time;
    let uncut = save::uncut_plan_path(path).and_then(|path| input::any_plan_file(systems, &path).ok());
    let unshrunk = measure::unshrunk_variants(&plan, &first, uncut.as_ref());
    // A cut drops the plan's triggers, which a hand-written plan must keep.
    let may_cut = uncut.is_none() && first.triggers.is_empty();
    let cut =
        if may_cut { campaign::diagnosis::confirmed_cut(&shrinker.candidate_pool(), &plan, &first)? } else { None };
    let first_symptom = first.verdict.fingerprint.clone();
    let mut shrunk = match cut {
        Some(cut) => shrinker.search(&cut.plan, cut.result, save)?,
        None => shrinker.search(&plan, first, save)?,
    };
    save(&shrunk)?;
    let measuring_time = measuring_time.min(deadline.saturating_duration_since(Instant::now()));
    // The cause helps to aim the regression test, so it may take a quarter of that time.
    shrunk.diagnose(&Pool { deadline: Some(deadline - measuring_time * 3 / 4), ..shrinker.pool }, Search::Guess)?;
    let rate = shrunk.measure(
        Pool { deadline: Some(deadline.min(Instant::now() + measuring_time * 2)), ..shrinker.pool },
        unshrunk,
    )?;
    save(&shrunk)?;
    // The plan and its test are complete, so the rest must not use up a large budget.
    let extras_budget = args.budget.duration() / if plan.system.needs_system_file { EXTRAS_TIME_DIVISOR } else { 1 };
    let extras_deadline = deadline.min(Instant::now() + extras_budget.max(REPORT_TIME_MIN));
    let experiments = any_failure::experiments(&shrunk.plan, &shrunk.result, Depth::Until(extras_deadline));
    if let Some(story) = &mut shrunk.result.story {
        story.experiments.extend_from_slice(&experiments);
        save(&shrunk)?;
    }
    let page = progress::during("writing the HTML report", || shrunk.write_page(&shrinker.pool, &out, extras_budget))?;

    let ShrunkPlan { plan: smallest, result, .. } = &shrunk;
    let progress = progress_line(&shrunk, plan.body.steps.len());
    let mut explanation =
        any_failure::confirmed_cause_lines(result) + &any_failure::format_explanation(smallest, result, &experiments);
    if result.verdict.fingerprint != first_symptom {
        explanation +=
            &format!("  in the original plan, this cause has another symptom: {}\n", text::inline(&first_symptom));
    }
    output::print_guarded(&format!(
        "{smallest}\n{}. {}\n{explanation}{progress}\n{rate}Reproduce: {} replay {}\n{page}",
        any_failure::outcome_label(result.verdict.class, &result.verdict.check),
        text::continued(&plan.system.sentence(result), ""),
        plan.system.command,
        called::word(&out)
    ));
    if plan.system.needs_system_file {
        let cause = plan.system.backend.suggested_cause(smallest, result);
        if shrunk.is_done || cause.is_empty() {
            output::print(&known::accept_advice(&result.verdict.fingerprint, &cause));
        } else {
            output::print(UNFINISHED_ADVICE);
        }
    }
    Ok(if interrupt::happened() { exit::INTERRUPTED } else { exit::PASSED })
}

/// Checks that the smaller plan and its HTML report replace neither the `inputs`, each other nor an unrelated file.
fn check_destination(inputs: &[PathBuf], out: &Path) -> Result<(), input::Refused> {
    let refused = |problem: &str| input::Refused(format!("--out: {} {problem}; name another file", out.display()));
    OutputKind::Plan.check_destination("--out", out)?;
    if inputs.iter().any(|file| input::is_same(file, out)) {
        return Err(refused("is the plan to shrink"));
    }
    let page = out.with_extension("html");
    if page == out {
        return Err(refused("is the name of the plan's HTML report"));
    }
    OutputKind::Page.check_replaceable("--out", &page)
}

/// Returns the line that says how many of the plan's `original_steps` are left, and whether the search stopped early.
fn progress_line(shrunk: &ShrunkPlan, original_steps: usize) -> String {
    let steps = shrunk.plan.body.steps.len();
    let attempts = counted(shrunk.attempts, "attempt");
    // Aiming a fault at an event can add a step.
    let left = if steps > original_steps {
        format!("{steps} steps after {attempts}")
    } else {
        format!("{steps} of {} left after {attempts}", counted(original_steps as u64, "step"))
    };
    if interrupt::happened() {
        format!("{left}; interrupted, so a smaller plan may exist")
    } else if shrunk.is_done {
        left
    } else if steps == original_steps {
        format!("the time ran out after {attempts}, and no step was removed; --budget gives more time")
    } else {
        format!("{left}; the time ran out, so a smaller plan may exist")
    }
}

/// Explains why a plan whose run gave no violation cannot be shrunk: it is nondeterministic, reached no verdict, or
/// does not fail.
fn why_not_shrinkable(system: &AnySystem, result: &RunResult) -> String {
    let verdict = &result.verdict;
    match verdict.class {
        Class::Harness if verdict.check == pool::NOT_REPEATABLE => format!(
            "The plan gives different outcomes, so it cannot be shrunk. `{} determinism` finds the cause.\n{}\n",
            system.command,
            text::continued(&verdict.detail, "")
        ),
        Class::Harness => {
            format!("The run has no verdict, so the plan cannot be shrunk.\n{}", any_failure::message(system, result))
        }
        _ => "Only a plan that fails can be shrunk.\n".to_owned(),
    }
}

/// The smallest failing plan that shrinking has found so far, with its result.
pub struct ShrunkPlan {
    /// The plan, without `[recorded]`.
    pub plan: AnyPlan,
    /// The result of the plan's run.
    pub result: RunResult,
    /// The data for the plan's HTML report. It is set only after the final plan was verified in a fresh process.
    pub history: Option<Box<RunHistory>>,
    /// The number of candidate plans that the search tried.
    pub attempts: u64,
    /// Whether the search tried every simplification, rather than being interrupted or running out of time.
    pub is_done: bool,
    /// The result of running the plan without faults, once it is diagnosed.
    blame: Option<Blame>,
    /// The regression test, once it is measured.
    test: Option<MeasuredTest>,
}

impl ShrunkPlan {
    /// Chooses and measures the regression test until the pool's deadline. Returns a line with the result, or an empty
    /// string if this plan needs no such test.
    pub fn measure(&mut self, pool: Pool, unshrunk: Vec<StrongerPlan>) -> std::io::Result<String> {
        if !measure::applies_to(&self.plan) || interrupt::happened() {
            return Ok(String::new());
        }
        self.test = measure::measure(pool, &self.plan_as_saved(), &self.result, unshrunk, measure::MEASURED_SEEDS_MAX)?;
        Ok(measure::summary_line(self.test.as_ref()))
    }

    fn plan_as_saved(&self) -> AnyPlan {
        self.plan.system.backend.plan_as_run(&self.plan, &self.result)
    }

    /// Runs the experiments that name the guilty step, for the plan's comment and its HTML report.
    pub fn diagnose(&mut self, pool: &Pool, search: Search) -> std::io::Result<()> {
        let mut done = FinishedJob::new(0, self.result.clone(), String::new());
        campaign::diagnosis::diagnose(pool, &self.plan, &mut done, campaign::blame::NO_DISABLED_CHECKS, search)?;
        self.result = done.result;
        self.blame = done.blame;
        Ok(())
    }

    /// Writes the HTML report beside the shrunk plan's file, and returns the "Report:" line that names it. `budget` is
    /// the time limit that shrinking had. Returns an empty string, and writes nothing, if the plan was not verified in
    /// a fresh process.
    pub fn write_page(&self, pool: &Pool, plan_file: &Path, budget: Duration) -> anyhow::Result<String> {
        // A device such as `/dev/stdout` has no directory of its own for the report.
        let Some(history) = self.history.as_ref().filter(|_| plan_file.is_file()) else { return Ok(String::new()) };
        let deadline = Instant::now() + REPORT_TIME_MIN.max(budget / 2);
        let deadline = pool.deadline.map_or(deadline, |pool_deadline| deadline.min(pool_deadline));
        let comparisons = report::comparison_runs::run_all(pool, &self.plan, &self.result, history, Some(deadline))?;
        let timeout_note = if Instant::now() < deadline {
            ""
        } else {
            "\n           The time ran out before the page had all runs that show what matters. `report` adds them."
        };

        let page = plan_file.with_extension("html");
        report::write_html(&page, plan_file, &self.plan, &self.result, history, &comparisons, self.blame.as_ref())?;
        Ok(format!("Report:    {}{timeout_note}\n", page.display()))
    }

    /// Returns the contents of the shrunk plan's file: a comment that describes the failure, the plan, and the recorded
    /// outcome.
    pub fn file_text(&self) -> String {
        let mut plan = self.plan.to_saved_text(&self.result, &campaign::build_id());
        if let Some(test) = &self.test {
            self.plan_as_saved().write_test(test, &mut plan);
        }
        format!("{}\n{plan}", to_toml_comment(&self.description()))
    }

    /// Returns the text of the comment at the top of a shrunk plan: the checker and its property, the violation, the
    /// enabled defects, and the timeline.
    ///
    /// The plan reader recognizes a shrunk plan by this first line, `CLASS: CHECKER`.
    fn description(&self) -> String {
        let verdict = &self.result.verdict;
        let mut text = format!("{}: {}\n", verdict.class, verdict.check);
        if let Some(spec) = self.plan.system.checker(&verdict.check) {
            text.push_str(&format!("property: {} ({})\n", spec.property, spec.source));
        }
        text.push_str(&format!("{}\n", verdict.detail));
        for defect in &self.plan.system.defects {
            if self.plan.defects.iter().any(|id| id == defect.id()) {
                text.push_str(&format!("defect {}: {}\n", defect.id(), defect.doc().trim()));
            }
        }
        if self.result.guilty_step().is_some() {
            text.push_str(&format!("\n{}\n", cause::lines(&self.result).join("\n")));
        }
        if !self.result.timeline.is_empty() {
            text.push_str(&format!("\nTimeline since the first step:\n{}\n", self.result.timeline.join("\n")));
        }
        text
    }
}

/// Shrinks a failing plan by running candidate plans on a worker pool, until a wall-clock deadline.
pub struct Shrinker {
    /// The pool that runs the candidates. It need not confirm each failure, because the search verifies its final
    /// result in a fresh process.
    pub pool: Pool,
    /// The wall-clock time after which the search starts no more candidates.
    pub deadline: Instant,
    /// The time after the deadline that the search may use to finish removing steps.
    pub spare_time: Duration,
}

/// A description of one simplification, for the progress bar, and the smaller plan to try.
type Candidate = (String, AnyPlan);

/// The outcome of running a batch of candidate plans during shrinking.
struct BatchResult {
    /// The index and the result of the first candidate that reproduced the failure.
    reproduced: Option<(usize, RunResult)>,
    /// The number of candidates up to and including that one, or the number that ran if there is none. Later candidates
    /// may have run too, but counting them would depend on the number of workers.
    attempts: u64,
}

impl Shrinker {
    /// Runs a plan, and repeats a failure in a second process. Returns the result, and the data for its HTML report. If
    /// the two runs differ, or the run is interrupted, the class is `harness`.
    pub fn run_confirmed(&self, plan: &AnyPlan) -> anyhow::Result<(RunResult, Option<Box<RunHistory>>)> {
        let confirm = true;
        self.run_for_report(plan, confirm)
    }

    /// Reproduces the failure of the plan to shrink, and checks that it is deterministic. Returns the result, and the
    /// data for its HTML report. One run is enough if its trace hash matches the one recorded in the plan, because
    /// another process computed that.
    fn reproduce(&self, plan: &AnyPlan) -> anyhow::Result<(RunResult, Option<Box<RunHistory>>)> {
        let Some(recorded) = &plan.recorded else { return self.run_confirmed(plan) };
        let confirm = false;
        let (result, history) = self.run_for_report(plan, confirm)?;
        let needs_no_second_run = result.verdict.trace == recorded.trace || !result.verdict.class.is_violation();
        if needs_no_second_run { Ok((result, history)) } else { self.run_confirmed(plan) }
    }

    /// Runs a plan in a fresh process, and returns the result and the data for its HTML report. With `confirm`, a
    /// failure is repeated in a second process.
    fn run_for_report(&self, plan: &AnyPlan, confirm: bool) -> anyhow::Result<(RunResult, Option<Box<RunHistory>>)> {
        let mut finished = None;
        let pool = Pool { confirm_failures: confirm, collect_report: true, workers: 1, ..self.pool };
        // A result may contain its plan. Drop the recorded outcome, as the candidates do, so that results stay
        // comparable.
        let plan = AnyPlan { recorded: None, ..plan.clone() };
        let mut job = Job::single(&plan);
        // With `confirm`, the pool collects the report's data in the second run.
        job.options.report = !confirm;
        pool.run(std::iter::once(job), |done| {
            finished = Some((done.result, done.history));
            ControlFlow::Continue(())
        })?;
        Ok(finished.unwrap_or_else(|| (RunResult::harness(INTERRUPTED_CHECK, "the run was interrupted"), None)))
    }

    /// Shrinks `plan`, and returns the smallest plan found. `first` is the result of the failing run of `plan`. Calls
    /// `on_better` with each improvement, so that the caller can save it.
    ///
    /// The search first tries the shorter plans that the system suggests, and then general simplifications. Last, it
    /// makes faults wait for events instead of fixed times. It returns an error if the final plan gives a different
    /// trace in a fresh process.
    pub fn search(
        &self,
        plan: &AnyPlan,
        first: RunResult,
        mut on_better: impl FnMut(&ShrunkPlan) -> anyhow::Result<()>,
    ) -> anyhow::Result<ShrunkPlan> {
        let mut best = ShrunkPlan {
            plan: AnyPlan { recorded: None, ..plan.clone() },
            result: first,
            history: None,
            attempts: 0,
            is_done: false,
            blame: None,
            test: None,
        };
        let bar = progress::spinner();
        bar.set_message(format!("{} steps", plan.body.steps.len()));
        let backend = plan.system.backend;

        let mut rejected = BTreeSet::new();
        let extended = self.with_spare_time();
        while extended.adopt_first(
            backend.shrink_shortcuts(&best.plan, &best.result),
            &mut best,
            &mut rejected,
            &bar,
        )? {
            on_better(&best)?;
        }

        // Reserve time for tying the faults to events, because simplifying could use up all of it.
        let left = self.deadline.saturating_duration_since(Instant::now());
        let reserve = if plan.system.needs_system_file { left / ANCHORING_TIME_DIVISOR } else { Duration::ZERO };
        let spare_reserve = self.spare_time / ANCHORING_TIME_DIVISOR;
        let simplifier =
            Self { pool: self.pool, deadline: self.deadline - reserve, spare_time: self.spare_time - spare_reserve };
        simplifier.simplify(&mut best, &mut on_better, &bar)?;

        let deadline = (Instant::now() + spare_reserve).clamp(self.deadline, extended.deadline);
        let anchorer = Self { deadline, ..extended };
        anchorer.adopt_first(backend.event_anchored_plans(&best.plan, &best.result), &mut best, &mut rejected, &bar)?;
        bar.finish_and_clear();
        if interrupt::happened() {
            best.is_done = false;
            return Ok(best);
        }

        // Each candidate ran only once, in a worker that had run others before. The result must also reproduce in a
        // fresh process.
        let confirm = false;
        match progress::during("verifying the smallest plan", || self.run_for_report(&best.plan, confirm))? {
            (result, history) if best.result.is_repeated_by(&result) => Ok(ShrunkPlan { result, history, ..best }),
            _ if self.pool.is_over() => Ok(ShrunkPlan { is_done: false, ..best }),
            _ => anyhow::bail!("the shrunk plan gives another trace in a fresh process:\n{}", best.plan),
        }
    }

    fn with_spare_time(&self) -> Self {
        Self { pool: self.pool, deadline: self.deadline + self.spare_time, spare_time: Duration::ZERO }
    }

    /// Applies the general simplifications to `best` until none is left or time runs out: fewer steps, shorter times
    /// and default settings. Calls `on_better` with each improvement.
    ///
    /// Shorter times and default settings can make the failure rarer. For a system file, this therefore compares the
    /// final plan with the first one that had as few steps, and goes back to that plan if it fails clearly more often.
    fn simplify(
        &self,
        best: &mut ShrunkPlan,
        on_better: &mut dyn FnMut(&ShrunkPlan) -> anyhow::Result<()>,
        bar: &ProgressBar,
    ) -> anyhow::Result<()> {
        let system = best.plan.system;
        let mut search = system.typed.start_shrinking(&best.plan);
        // The first plan that had as few steps as the best one, before its times and settings were tidied up.
        let mut untidy_plan = best.plan.clone();
        let mut untidy_result = best.result.clone();
        let mut has_skipped_candidates = false;
        loop {
            let candidates = search.attempts();
            if candidates.is_empty() {
                best.is_done = !has_skipped_candidates;
                break;
            }
            // The last round is long and rarely removes a step, so it would only use up the spare time.
            let may_use_spare_time = !self.spare_time.is_zero() && !search.is_in_last_round();
            let batch = if may_use_spare_time {
                self.run_batch_with_spare_time(&candidates, best, bar)?
            } else {
                self.run_batch(&candidates, &best.result, bar)?
            };
            best.attempts += batch.attempts;
            match batch.reproduced {
                Some((position, result)) => {
                    let (change, plan) =
                        candidates.into_iter().nth(position).expect("the position is below the length");
                    bar.set_message(format!("{} steps: {change}", plan.body.steps.len()));
                    search.report_result(Some(position));
                    if plan.body.steps.len() < best.plan.body.steps.len() {
                        untidy_plan = plan.clone();
                        untidy_result = result.clone();
                    }
                    best.plan = plan;
                    best.result = result;
                    on_better(best)?;
                }
                None if interrupt::happened() => break,
                None if Instant::now() < self.deadline => search.report_result(None),
                None if may_use_spare_time && Instant::now() < self.deadline + self.spare_time => {
                    has_skipped_candidates = true;
                    search.report_result(None);
                }
                None => break,
            }
        }

        bar.set_message("comparing failure rates");
        // Without a system file, `confirm` can run many seeds cheaply, so the failure rate does not matter.
        let should_compare_rates = system.needs_system_file && untidy_plan.to_string() != best.plan.to_string();
        if should_compare_rates && self.fails_more_often(&untidy_plan, &best.plan, &best.result)? {
            best.plan = untidy_plan;
            best.result = untidy_result;
        }
        Ok(())
    }

    /// Runs the candidates, and replaces `best` with the first that reproduces its failure. Returns whether one did.
    ///
    /// `rejected` holds the texts of plans that are known not to reproduce the failure. These are skipped, as are
    /// duplicates. On success, the candidates before the adopted one are added to `rejected`.
    fn adopt_first(
        &self,
        mut candidates: Vec<Candidate>,
        best: &mut ShrunkPlan,
        rejected: &mut BTreeSet<String>,
        bar: &ProgressBar,
    ) -> anyhow::Result<bool> {
        let mut seen = BTreeSet::new();
        candidates.retain(|(_, plan)| {
            let text = plan.to_string();
            !rejected.contains(&text) && seen.insert(text)
        });

        let batch = self.run_batch(&candidates, &best.result, bar)?;
        best.attempts += batch.attempts;
        let Some((position, result)) = batch.reproduced else { return Ok(false) };

        rejected.extend(candidates[..position].iter().map(|(_, plan)| plan.to_string()));
        let (change, plan) = candidates.swap_remove(position);
        bar.set_message(format!("{} steps: {change}", plan.body.steps.len()));
        best.plan = plan;
        best.result = result;
        Ok(true)
    }

    /// Like [`Self::run_batch`], but the leading candidates that remove steps from `best` may use the spare time.
    fn run_batch_with_spare_time(
        &self,
        candidates: &[Candidate],
        best: &ShrunkPlan,
        bar: &ProgressBar,
    ) -> anyhow::Result<BatchResult> {
        let steps = best.plan.body.steps.len();
        let count = candidates.iter().take_while(|(_, plan)| plan.body.steps.len() < steps).count();
        let removals = self.with_spare_time().run_batch(&candidates[..count], &best.result, bar)?;
        if removals.reproduced.is_some() {
            return Ok(removals);
        }
        let others = self.run_batch(&candidates[count..], &best.result, bar)?;
        Ok(BatchResult {
            reproduced: others.reproduced.map(|(position, result)| (count + position, result)),
            attempts: removals.attempts + others.attempts,
        })
    }

    /// Runs the candidates in parallel until the deadline, and finds the first in list order that fails in the same way
    /// as `wanted`.
    fn run_batch(
        &self,
        candidates: &[Candidate],
        wanted: &RunResult,
        bar: &ProgressBar,
    ) -> anyhow::Result<BatchResult> {
        // Once a candidate reproduces the failure, only those before it can still win.
        let limit = AtomicU64::new(candidates.len() as u64);
        let jobs = (0..)
            .zip(candidates)
            .take_while(|(number, _)| *number < limit.load(Ordering::Relaxed) && Instant::now() < self.deadline)
            .map(|(number, (_, plan))| Job::new(number, plan));

        let mut reproduced = None;
        let mut finished = 0;
        self.candidate_pool().run(jobs, |done| {
            finished += 1;
            bar.inc(1);
            if is_same_failure(&done.result, wanted) && done.number < limit.load(Ordering::Relaxed) {
                limit.store(done.number, Ordering::Relaxed);
                reproduced = Some((done.number as usize, done.result));
            }
            ControlFlow::Continue(())
        })?;
        let attempts = reproduced.as_ref().map_or(finished, |(position, _)| *position as u64 + 1);
        Ok(BatchResult { reproduced, attempts })
    }

    /// Returns the pool for running candidates. A pool that has a deadline aborts candidates at the search's deadline
    /// instead. A pool without a deadline lets runs in progress finish.
    fn candidate_pool(&self) -> Pool {
        let deadline = if self.pool.deadline.is_some() { Some(self.deadline) } else { None };
        Pool { deadline, ..self.pool }
    }
}

/// Whether a candidate's run has the same verdict class and fingerprint as `wanted`. If `wanted` reached all its
/// triggers (the events that a pass must reach), the candidate must reach them too. Otherwise it would prove nothing as
/// a regression test after the fix. A new bug must not turn into a known one with the same fingerprint, or vice versa.
fn is_same_failure(result: &RunResult, wanted: &RunResult) -> bool {
    result.verdict.class == wanted.verdict.class
        && result.verdict.fingerprint == wanted.verdict.fingerprint
        && result.confirmed_parts == wanted.confirmed_parts
        && (result.is_armed() || !wanted.is_armed())
}
