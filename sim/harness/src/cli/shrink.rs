//! `shrink`: finds a smaller plan that fails in the same way.
//!
//! [`Search`](crate::shrink::Search) proposes plans, and worker processes run them. If several of them fail in the same
//! way, the first in the order of the search counts. The result thus does not depend on the number
//! of workers, unless the time runs out. The command writes every improvement at once, so an
//! interrupted search keeps its best plan.

mod frequent;

use std::{
    collections::BTreeSet,
    ops::ControlFlow,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

use indicatif::ProgressBar;

use crate::{
    any::{AnyPlan, AnySystem, Depth, Systems},
    cli::{
        called,
        campaign::{
            self, interrupt, keep, known,
            pool::{self, Pool},
        },
        exit, input,
        output::{self, any_failure, counted, progress, text},
        report,
        run::PoolArgs,
        worker::Job,
    },
    plan::{Nanos, comment},
    report::RunHistory,
    result::RunResult,
    verdict::Class,
};

const HELP: &str = "\
Exit status:
  0    the smallest plan that was found is written, or the plan passes
  2    usage error, a plan that cannot be read, or a result that cannot be written
  3    the plan does not fail in the same way twice, or does not fail because of the system
  130  interrupted; the smallest plan so far is written";

/// The runs that a page compares with the failing one get half of the budget of the search, but at least this time.
const PAGE_TIME_MIN: Duration = Duration::from_secs(20);

/// The attempts that tie faults to events get the time that is left after the short cuts, divided by this number.
const ANCHORS_SHARE: u32 = 5;

/// The name in place of a checker if an interruption or the end of the budget has stopped a run.
const STOPPED: &str = "interrupted";

/// Arguments of `shrink`.
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub struct Args {
    /// A plan that fails
    #[arg(value_name = "FILE.toml")]
    file: PathBuf,
    /// File for the smaller plan [default: FILE.shrunk.toml]
    #[arg(short, long, value_name = "OUT.toml")]
    out: Option<PathBuf>,
    /// Wall-clock time limit for the whole command
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = |text: &str| text.parse::<Nanos>())]
    budget: Nanos,
    #[command(flatten)]
    pool: PoolArgs,
}

/// Shrinks the plan, and prints the result.
pub fn shrink(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let file = args.file.display();
    let plan = input::any_plan_file(systems, &args.file)?;
    let out = args.out.clone().unwrap_or_else(|| args.file.with_extension("shrunk.toml"));
    input::out_file("--out", &out)?;
    if input::is_same(&args.file, &out) {
        let refused = format!("--out: {} is the plan to shrink; name another file", out.display());
        return Err(input::Refused(refused).into());
    }
    interrupt::listen()?;
    let began = Instant::now();
    let ends = began + args.budget.duration();
    let mut runner =
        Runner { pool: Pool { ends: Some(ends), ..args.pool.pool(plan.system, false).around(&plan) }, ends };
    let (first, _) = progress::during("reproducing the failure", || runner.repeat(&plan))?;
    if interrupt::happened() {
        output::print(&format!("interrupted before the search began: {file}\n"));
        return Ok(exit::INTERRUPTED);
    }
    if first.verdict.check == STOPPED {
        keep::write(&out, &plan.to_string()).map_err(input::not_kept)?;
        output::print("the time ran out after 0 attempts, and no step was removed; --budget gives more time\n");
        return Ok(exit::PASSED);
    }
    // The result must repeat in a fresh process, which takes at most as long as the runs so far.
    runner.ends -= (began.elapsed() * 5 / 4).min(ends.saturating_duration_since(Instant::now()) / 2);
    if !first.verdict.class.is_violation() {
        output::print(&format!("{}: {file}\n{}", first.verdict.class, why_not(plan.system, &first)));
        return Ok(if first.verdict.class == Class::Pass { exit::PASSED } else { exit::VOID });
    }
    let shrunk = runner.search(&plan, first, |best| keep::write(&out, &best.text()).map_err(input::not_kept))?;
    keep::write(&out, &shrunk.text()).map_err(input::not_kept)?;
    let page =
        progress::during("writing the HTML report", || shrunk.write_page(&runner.pool, &out, args.budget.duration()))?;
    let Shrunk { plan: small, result, attempts, is_done, .. } = &shrunk;
    let before = plan.body.steps.len();
    let after = small.body.steps.len();
    let attempts = counted(*attempts, "attempt");
    let left = format!("{after} of {} left after {attempts}", counted(before as u64, "step"));
    let progress = match (interrupt::happened(), *is_done) {
        (true, _) => format!("{left}; interrupted, so a smaller plan may exist"),
        (false, false) if after == before => {
            format!("the time ran out after {attempts}, and no step was removed; --budget gives more time")
        }
        (false, false) => format!("{left}; the time ran out, so a smaller plan may exist"),
        (false, true) => left,
    };
    let losses = any_failure::explained(small, result, Depth::Until(ends));
    output::print_guarded(&format!(
        "{small}\n{}. {}\n{losses}{progress}\nReproduce: {} replay {}\n{page}",
        any_failure::outcome(result.verdict.class, &result.verdict.check),
        text::continued(&plan.system.sentence(result), ""),
        plan.system.command,
        called::word(&out)
    ));
    if plan.system.needs_file {
        output::print(&known::advice(&result.verdict.fingerprint, &small.ingredients(result).unwrap_or_default()));
    }
    Ok(if interrupt::happened() { exit::INTERRUPTED } else { exit::PASSED })
}

/// Why a plan with this outcome cannot be shrunk.
fn why_not(system: &AnySystem, result: &RunResult) -> String {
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

/// The smallest plan so far, with its outcome.
pub struct Shrunk {
    /// The plan, without `[recorded]`.
    pub plan: AnyPlan,
    /// The outcome of its run.
    pub result: RunResult,
    /// The data of its report, once the search has ended.
    pub history: Option<Box<RunHistory>>,
    /// The number of plans that the search ran.
    pub attempts: u64,
    /// Whether the search tried every simplification. It stops early if the time runs out.
    pub is_done: bool,
}

impl Shrunk {
    /// Writes the page that explains the plan beside it, and returns the line that names the page.
    pub fn write_page(&self, pool: &Pool, plan: &Path, budget: Duration) -> anyhow::Result<String> {
        let Some(history) = &self.history else { return Ok(String::new()) };
        let ends = Instant::now() + PAGE_TIME_MIN.max(budget / 2);
        let ends = pool.ends.map_or(ends, |most| ends.min(most));
        let others = report::others::others(pool, &self.plan, &self.result, history, Some(ends))?;
        let lack = match Instant::now() < ends {
            true => "",
            false => {
                "\n           The time ran out before the page had all runs that show what matters. `report` adds them."
            }
        };
        let page = plan.with_extension("html");
        let blame = campaign::blame::find(pool, &self.plan, &self.result.verdict, &[])?;
        report::write(&page, plan, &self.plan, &self.result, history, &others, blame.as_ref())?;
        Ok(format!("Report:    {}{lack}\n", page.display()))
    }

    /// The text of the file: a comment that describes the failure, the plan, and the recorded
    /// outcome.
    pub fn text(&self) -> String {
        let plan = self.plan.kept(&self.result, &campaign::build());
        format!("{}\n{plan}", comment(&self.description()))
    }

    /// The property, the violation, the defects, and the timeline.
    fn description(&self) -> String {
        let verdict = &self.result.verdict;
        let mut text = format!("{}: {}\n", verdict.class, verdict.check);
        if let Some(spec) = self.plan.system.checker(&verdict.check) {
            text.push_str(&format!("property: {} ({})\n", spec.property, spec.source));
        }
        text.push_str(&format!("{}\n", verdict.detail));
        for defect in
            self.plan.system.defects.iter().filter(|defect| self.plan.defects.iter().any(|id| id == defect.id()))
        {
            text.push_str(&format!("defect {}: {}\n", defect.id(), defect.doc().trim()));
        }
        if !self.result.timeline.is_empty() {
            text.push_str(&format!("\nTimeline since the first step:\n{}\n", self.result.timeline.join("\n")));
        }
        text
    }
}

/// Runs plans until a point in real time.
pub struct Runner {
    /// The pool that runs the attempts. It need not repeat each failure, because the search repeats its result in a
    /// fresh process.
    pub pool: Pool,
    /// When the search stops.
    pub ends: Instant,
}

impl Runner {
    /// Runs a plan in two processes. If the outcomes differ, or if an interruption prevents the
    /// run, the class is `harness`.
    pub fn run_confirmed(&self, plan: &AnyPlan) -> anyhow::Result<(RunResult, Option<Box<RunHistory>>)> {
        self.run_for_report(plan, true)
    }

    /// Runs the plan to shrink. One run is enough if it has the recorded trace, which another process has computed.
    fn repeat(&self, plan: &AnyPlan) -> anyhow::Result<(RunResult, Option<Box<RunHistory>>)> {
        let Some(recorded) = &plan.recorded else { return self.run_confirmed(plan) };
        let (result, history) = self.run_for_report(plan, false)?;
        let is_sure = result.verdict.trace == recorded.trace || !result.verdict.class.is_violation();
        if is_sure { Ok((result, history)) } else { self.run_confirmed(plan) }
    }

    /// Runs a plan in a fresh process, and with `confirm` a failing one in two. Also returns the data of its report.
    fn run_for_report(&self, plan: &AnyPlan, confirm: bool) -> anyhow::Result<(RunResult, Option<Box<RunHistory>>)> {
        let mut confirmed = None;
        let pool = Pool { confirm, report: true, jobs: 1, ..self.pool };
        // An outcome may contain its plan, and the plans of the search have no record.
        let plan = AnyPlan { recorded: None, ..plan.clone() };
        let mut job = Job::new(0, &plan);
        job.options.report = !confirm;
        pool.run(std::iter::once(job), |done| {
            confirmed = Some((done.result, done.history));
            ControlFlow::Continue(())
        })?;
        Ok(confirmed.unwrap_or_else(|| (RunResult::harness(STOPPED, "the run was interrupted"), None)))
    }

    /// Searches from a plan whose outcome is `first`. `on_better` receives each improvement.
    pub fn search(
        &self,
        plan: &AnyPlan,
        first: RunResult,
        mut on_better: impl FnMut(&Shrunk) -> anyhow::Result<()>,
    ) -> anyhow::Result<Shrunk> {
        let mut best = Shrunk {
            plan: AnyPlan { recorded: None, ..plan.clone() },
            result: first,
            history: None,
            attempts: 0,
            is_done: false,
        };
        let bar = progress::spinner();
        bar.set_message(format!("{} steps", plan.body.steps.len()));
        let backend = plan.system.backend;
        let mut rejected = BTreeSet::new();
        while self.adopt_first(backend.shortcuts(&best.plan, &best.result), &mut best, &mut rejected, &bar)? {
            on_better(&best)?;
        }
        // The last attempts tie the faults to events, and must not lose their time to the tidying.
        let left = self.ends.saturating_duration_since(Instant::now());
        let reserve = if plan.system.needs_file { left / ANCHORS_SHARE } else { Duration::ZERO };
        let tidying = Self { pool: self.pool, ends: self.ends - reserve };
        let mut search = plan.system.typed.search(&best.plan);
        // The first plan that had as few steps as the best one.
        let mut untidy = (best.plan.clone(), best.result.clone());
        loop {
            let attempts = search.attempts();
            if attempts.is_empty() {
                best.is_done = true;
                break;
            }
            let (found, tried) = tidying.first_that_fails(&attempts, &best.result, &bar)?;
            best.attempts += tried;
            match found {
                Some((position, result)) => {
                    let (what, plan) = attempts.into_iter().nth(position).expect("the position is below the length");
                    bar.set_message(format!("{} steps: {what}", plan.body.steps.len()));
                    search.answer(Some(position));
                    if plan.body.steps.len() < best.plan.body.steps.len() {
                        untidy = (plan.clone(), result.clone());
                    }
                    (best.plan, best.result) = (plan, result);
                    on_better(&best)?;
                }
                None if Instant::now() >= tidying.ends || interrupt::happened() => break,
                None => search.answer(None),
            }
        }
        bar.set_message("comparing failure rates");
        // Without a system file, seeds are cheap for `confirm`, so the rate of failure does not matter.
        let has_choice = plan.system.needs_file && untidy.0.to_string() != best.plan.to_string();
        if has_choice && tidying.fails_more_often(&untidy.0, &best.plan, &best.result)? {
            (best.plan, best.result) = untidy;
        }
        self.adopt_first(backend.anchored(&best.plan, &best.result), &mut best, &mut rejected, &bar)?;
        bar.finish_and_clear();
        if interrupt::happened() {
            best.is_done = false;
            return Ok(best);
        }
        // Every attempt ran once, in a worker that had run others before. The result must repeat in
        // a fresh process.
        match progress::during("verifying the smallest plan", || self.run_for_report(&best.plan, false))? {
            (result, history) if best.result.is_repeated_by(&result) => Ok(Shrunk { result, history, ..best }),
            _ if self.pool.is_over() => Ok(Shrunk { is_done: false, ..best }),
            _ => anyhow::bail!("the shrunk plan gives another trace in a fresh process:\n{}", best.plan),
        }
    }

    /// Makes the first of these plans that fails in the same way the best one, and returns whether there is one.
    /// `rejected` has the texts of the plans that have passed, which do not run again.
    fn adopt_first(
        &self,
        mut plans: Vec<(String, AnyPlan)>,
        best: &mut Shrunk,
        rejected: &mut BTreeSet<String>,
        bar: &ProgressBar,
    ) -> anyhow::Result<bool> {
        let mut texts = BTreeSet::new();
        plans.retain(|(_, plan)| {
            let text = plan.to_string();
            !rejected.contains(&text) && texts.insert(text)
        });
        let (found, tried) = self.first_that_fails(&plans, &best.result, bar)?;
        best.attempts += tried;
        let Some((position, result)) = found else { return Ok(false) };
        rejected.extend(plans[..position].iter().map(|(_, plan)| plan.to_string()));
        let (what, plan) = plans.swap_remove(position);
        bar.set_message(format!("{} steps: {what}", plan.body.steps.len()));
        (best.plan, best.result) = (plan, result);
        Ok(true)
    }

    /// The first attempt that fails like `wanted`, and the number of attempts up to it. Later ones may have run, too,
    /// but that depends on the workers.
    fn first_that_fails(
        &self,
        attempts: &[(String, AnyPlan)],
        wanted: &RunResult,
        bar: &ProgressBar,
    ) -> anyhow::Result<(Option<(usize, RunResult)>, u64)> {
        // After one attempt has failed, only those before it are of interest.
        let limit = AtomicU64::new(attempts.len() as u64);
        let jobs = (0..).zip(attempts).map_while(|(number, (_, plan))| {
            let is_wanted = number < limit.load(Ordering::Relaxed) && Instant::now() < self.ends;
            is_wanted.then(|| Job::new(number, plan))
        });
        let mut found = None;
        let mut tried = 0;
        Pool { ends: self.pool.ends.map(|_| self.ends), ..self.pool }.run(jobs, |done| {
            tried += 1;
            bar.inc(1);
            if is_same_failure(&done.result, wanted) && done.number < limit.load(Ordering::Relaxed) {
                limit.store(done.number, Ordering::Relaxed);
                found = Some((done.number as usize, done.result));
            }
            ControlFlow::Continue(())
        })?;
        let tried = found.as_ref().map_or(tried, |(position, _)| *position as u64 + 1);
        Ok((found, tried))
    }
}

/// Whether a run fails like the wanted one. It must also reach every trigger if the wanted one
/// does, because otherwise a regression test would prove nothing after the bug is fixed.
fn is_same_failure(result: &RunResult, wanted: &RunResult) -> bool {
    (result.verdict.class, &result.verdict.fingerprint) == (wanted.verdict.class, &wanted.verdict.fingerprint)
        && (result.is_armed() || !wanted.is_armed())
}
