//! The `shrink` command: finds a smaller plan that fails in the same way. `fuzz` uses the same search.
//!
//! [`Search`](crate::shrink::Search) proposes candidate plans, and workers run them. If several fail in the same way,
//! the first in the search's order wins. The result therefore does not depend on the number of workers, unless time
//! runs out. The command writes every improvement immediately, so an interrupted search keeps its best plan.

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use crate::{
    any::{AnyPlan, AnySystem, Depth, Search, Systems},
    called,
    campaign::{failure_text, overwrite::OutputKind, save},
    cli::{
        input,
        output::{self, progress},
        run::PoolArgs,
    },
    error::Refused,
    exit, known,
    outcome::Outcome,
    plan::Nanos,
    pool::{self, Pool, interrupt},
    questions::{
        comparison_runs, diagnosis, explanation, known_entry,
        regression_test::measure,
        shrinker::{INTERRUPTED_CHECK, Shrinker},
        shrunk::ShrunkPlan,
    },
    text::{self, counted},
    verdict::Class,
};

/// The text below the options in `shrink --help`, which lists the exit statuses.
const AFTER_HELP: &str = "\
Exit status:
  0    the smallest plan that was found is written
  2    usage error, a plan that cannot be read, or a result that cannot be written
  3    the plan passes, does not fail twice in the same way or because of the system, or --budget ends its first run
  130  interrupted; the smallest plan so far is written";

/// The minimum time for running the variations of a shrunk plan that its HTML report shows. These runs get half of the
/// shrink budget if that is more, but never continue past the pool's deadline.
const REPORT_TIME_MIN: Duration = Duration::from_secs(20);

/// The search for lost writes gets one part in this many of the budget, and the page half as much.
const EXTRAS_TIME_DIVISOR: u32 = 6;

/// The share of its remaining time that `shrink` keeps for the regression test, unless the plan is long or slow.
const MEASURING_TIME_SHARE: f64 = 0.4;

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
    let plan = input::runnable_plan_file(systems, path)?;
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
        return Ok(exit::VOID);
    }

    // Reserve time to verify the result in a fresh process. Verifying takes at most as long as the runs so far. So
    // reserve their duration plus a quarter, but no more than half of the remaining time.
    shrinker.deadline -= (began.elapsed() * 5 / 4).min(deadline.saturating_duration_since(Instant::now()) / 2);
    if !first.verdict.class.is_violation() {
        output::print(&format!("{}: {file}\n{}", first.verdict.class, why_not_shrinkable(plan.system, &first)));
        return Ok(exit::VOID);
    }

    let save = |best: &ShrunkPlan| save::write_atomically(&out, &best.file_text()).map_err(input::save_error);
    let share = if explanation::skips_experiments() { 0.0 } else { MEASURING_TIME_SHARE };
    let measuring_time = shrinker.deadline.saturating_duration_since(Instant::now()).mul_f64(share);
    shrinker.deadline -= measuring_time;
    shrinker.spare_time = measuring_time;
    let uncut = save::uncut_plan_path(path).and_then(|path| input::any_plan_file(systems, &path).ok());
    let unshrunk = measure::unshrunk_variants(&plan, &first, uncut.as_ref());
    // A cut drops the plan's triggers, which a hand-written plan must keep.
    let may_cut = uncut.is_none() && first.triggers.is_empty();
    let cut = if may_cut { diagnosis::confirmed_cut(&shrinker.candidate_pool(), &plan, &first)? } else { None };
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
    shrunk.prove_cause(&shrinker.pool)?;
    save(&shrunk)?;
    let advice = accept_advice(&shrinker.pool, &plan, &first_symptom, &shrunk)?;
    // The plan and its test are complete, so the rest must not use up a large budget.
    let extras_budget = args.budget.duration() / EXTRAS_TIME_DIVISOR;
    let extras_deadline = deadline.min(Instant::now() + extras_budget.max(REPORT_TIME_MIN));
    let experiments = explanation::experiments(&shrunk.plan, &shrunk.result, Depth::Until(extras_deadline));
    if let Some(story) = &mut shrunk.result.story {
        story.experiments.extend_from_slice(&experiments);
        save(&shrunk)?;
    }
    let page =
        progress::during("writing the HTML report", || write_page(&shrunk, &shrinker.pool, &out, extras_budget))?;

    let ShrunkPlan { plan: smallest, result, .. } = &shrunk;
    let progress = progress_line(&shrunk, plan.body.steps.len());
    let mut explanation =
        failure_text::tested_cause_lines(result) + &failure_text::format_explanation(smallest, result, &experiments);
    if result.verdict.fingerprint != first_symptom {
        explanation +=
            &format!("  in the original plan, this cause has another symptom: {}\n", text::inline(&first_symptom));
    }
    output::print_guarded(&format!(
        "{smallest}\n{}. {}\n{explanation}{progress}\n{rate}Reproduce: {} replay {}\n{page}",
        failure_text::outcome_label(result.verdict.class, &result.verdict.check),
        text::continued(&plan.system.sentence(result), ""),
        plan.system.command,
        called::word(&out)
    ));
    output::print(&advice);
    Ok(if interrupt::happened() { exit::INTERRUPTED } else { exit::PASSED })
}

/// Returns the `Accept:` line for a system file, with an entry that accepts the failure of the `original` plan.
fn accept_advice(pool: &Pool, original: &AnyPlan, symptom: &str, shrunk: &ShrunkPlan) -> std::io::Result<String> {
    if !original.system.needs_system_file {
        return Ok(String::new());
    }
    let cause = original.system.backend.suggested_cause(&shrunk.plan, &shrunk.result);
    if !shrunk.is_done && !cause.is_empty() {
        return Ok(UNFINISHED_ADVICE.to_owned());
    }
    if cause.is_empty() || known::is_too_broad(symptom, &cause) {
        return Ok(known::accept_advice(symptom, &cause));
    }
    Ok(match known_entry::accepts(pool, original, symptom, &cause)? {
        Some(true) => known::accept_advice(symptom, &cause),
        Some(false) => known::REJECTED_ADVICE.to_owned(),
        None => UNFINISHED_ADVICE.to_owned(),
    })
}

/// Checks that the smaller plan and its HTML report replace neither the `inputs`, each other nor an unrelated file.
fn check_destination(inputs: &[PathBuf], out: &Path) -> Result<(), Refused> {
    let refused = |problem: &str| Refused(format!("--out: {} {problem}; name another file", out.display()));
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
fn why_not_shrinkable(system: &AnySystem, result: &Outcome) -> String {
    let verdict = &result.verdict;
    match verdict.class {
        Class::Harness if verdict.check == pool::NOT_REPEATABLE => format!(
            "The plan gives different outcomes, so it cannot be shrunk. `{} determinism` finds the cause.\n{}\n",
            system.command,
            text::continued(&verdict.detail, "")
        ),
        Class::Harness => {
            format!("The run has no verdict, so the plan cannot be shrunk.\n{}", failure_text::message(system, result))
        }
        _ => "Only a plan that fails can be shrunk.\n".to_owned(),
    }
}

/// Writes the HTML report beside the shrunk plan's file, and returns the "Report:" line that names it. `budget` is
/// the time limit that shrinking had. Returns an empty string, and writes nothing, if the plan was not verified in
/// a fresh process.
pub(super) fn write_page(
    shrunk: &ShrunkPlan,
    pool: &Pool,
    plan_file: &Path,
    budget: Duration,
) -> anyhow::Result<String> {
    // A device such as `/dev/stdout` has no directory of its own for the report.
    let Some(history) = shrunk.history.as_ref().filter(|_| plan_file.is_file()) else { return Ok(String::new()) };
    let deadline = Instant::now() + REPORT_TIME_MIN.max(budget / 2);
    let deadline = pool.deadline.map_or(deadline, |pool_deadline| deadline.min(pool_deadline));
    let comparisons = comparison_runs::run_all(pool, &shrunk.plan, &shrunk.result, history, Some(deadline))?;
    let timeout_note = if Instant::now() < deadline {
        ""
    } else {
        "\n           The time ran out before the page had all runs that show what matters. `report` adds them."
    };

    let page = plan_file.with_extension("html");
    save::write_html(&page, plan_file, &shrunk.plan, &shrunk.result, history, &comparisons, shrunk.blame.as_ref())?;
    Ok(format!("Report:    {}{timeout_note}\n", page.display()))
}
