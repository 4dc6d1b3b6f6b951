//! The `explain` command: finds the point in a run after which its failure is inevitable.
//!
//! The command reruns the plan many times. Each rerun matches the original up to a *branch time*, and uses different
//! random numbers from then on. If that time is before the decisive events, few reruns fail. If it is after them, all
//! do.

use std::{ops::ControlFlow, path::PathBuf};

use crate::{
    any::{AnyPlan, Systems},
    campaign::{overwrite::OutputKind, save},
    cli::{
        input,
        output::{self, progress},
        run::PoolArgs,
    },
    exit,
    experiment::{Counts, Experiment, Variant},
    outcome::Outcome,
    pool::{Pool, interrupt},
    questions::{blame, comparison_runs},
    report::{RunHistory, page::Share},
    run::{Redraw, RunOptions},
    text::{continued, inline},
};

/// The maximum number of points in simulated time at which `explain` branches off reruns with different random numbers.
const BRANCH_TIMES_MAX: usize = 40;

/// The maximum length of an event's description in the table of failure rates, in characters.
const EVENT_WIDTH: usize = 90;

/// The text below the options in `explain --help`, which lists the exit statuses.
const AFTER_HELP: &str = "\
Exit status:
  0    the report was written
  2    usage error, or a plan that cannot be read
  3    the plan does not fail, or its run has no verdict
  130  interrupted";

/// Arguments of `explain`.
#[derive(clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct Args {
    /// A plan that fails
    #[arg(value_name = "PLAN.toml", required = true)]
    files: Vec<PathBuf>,
    /// File for the HTML report [default: PLAN.html]
    #[arg(short, long, value_name = "OUT.html")]
    out: Option<PathBuf>,
    /// Runs for each point in time
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    runs: u64,
    #[command(flatten)]
    pool: PoolArgs,
}

/// Runs the `explain` command: prints how often the plan still fails when rerun from each point in time, and writes the
/// HTML report.
pub fn explain(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let file = input::one_plan_file(&args.files)?;
    let plan = input::runnable_plan_file(systems, file)?;
    let out = args.out.clone().unwrap_or_else(|| file.with_extension("html"));
    OutputKind::Page.check_destination("--out", &out)?;
    interrupt::listen()?;

    let pool = args.pool.pool(plan.system);
    let Some((result, history)) = comparison_runs::run_with_history(&pool, &plan)? else {
        return Ok(exit::INTERRUPTED);
    };
    if !result.verdict.class.is_violation() {
        output::print(&format!(
            "{}: {}\nOnly a plan that fails can be explained.\n",
            result.verdict.class,
            file.display()
        ));
        return Ok(exit::VOID);
    }

    let curve = measure_failure_rates(&pool, &plan, &result, &history, args.runs)?;
    let mut comparisons = comparison_runs::run_all(&pool, &plan, &result, &history, None)?;
    if interrupt::happened() {
        return Ok(exit::INTERRUPTED);
    }

    output::print(&format!(
        "{}\n\n{}",
        continued(&plan.system.sentence(&result), ""),
        format_failure_rates(&curve, &history)
    ));
    comparisons.curve = curve;
    let blame = blame::run_without_faults(&pool, &plan, &result.verdict)?;
    save::write_html(&out, file, &plan, &result, &history, &comparisons, blame.as_ref())?;
    output::print(&format!("Page: {}\n", out.display()));
    Ok(exit::PASSED)
}

/// Measures how the failure becomes inevitable over time. For each of several points in simulated time, this reruns the
/// plan `runs` times with different random numbers from that point on. Returns, in time order, how many of those reruns
/// had the same fingerprint as `failing`.
fn measure_failure_rates(
    pool: &Pool,
    plan: &AnyPlan,
    failing: &Outcome,
    history: &RunHistory,
    runs: u64,
) -> anyhow::Result<Vec<Share>> {
    let times = branch_times(history);
    let bar = progress::bar(times.len() as u64 * runs);
    let variants = times.iter().flat_map(|&at_ns| (1..=runs).map(move |seed| Redraw { at_ns, seed }));
    let variant = |redraw| Variant::with_options(plan, RunOptions { redraw: Some(redraw), ..RunOptions::default() });
    let mut counts = vec![Counts::default(); times.len()];
    Experiment::new(pool).about(failing).each(variants.map(variant), |rerun| {
        counts[rerun.position / runs as usize].add(rerun.answer);
        bar.inc(1);
        ControlFlow::Continue(())
    })?;
    bar.finish_and_clear();
    let share = |(time_ns, Counts { same, different, .. })| Share { time_ns, runs: same + different, failed: same };
    Ok(times.into_iter().zip(counts).map(share).filter(|share| share.runs > 0).collect())
}

/// Chooses the simulated times at which reruns switch to different random numbers: the start of the plan's steps, and
/// the instant after each event that is relevant to the failure. The result is sorted.
fn branch_times(history: &RunHistory) -> Vec<u64> {
    let relevant = history.moments.iter().filter(|event| event.matters);
    let mut times: Vec<u64> = relevant.map(|event| event.time_ns + 1).collect();
    times.retain(|time| *time > history.began_ns && *time <= history.ended_ns);
    times.push(history.began_ns);
    times.sort_unstable();
    times.dedup();

    // If there are too many, keep the start and the last events, which are the most interesting ones.
    let extra = times.len().saturating_sub(BRANCH_TIMES_MAX);
    times.drain(1..=extra);
    times
}

/// Formats the failure rates for the terminal: one line for each time at which reruns switched to different random
/// numbers. It shows the percentage of those reruns that failed, and the last relevant event before that time. The last
/// line says from when on every rerun failed.
fn format_failure_rates(curve: &[Share], history: &RunHistory) -> String {
    let seconds = |time_ns: u64| {
        let millis = time_ns.saturating_sub(history.began_ns) / 1_000_000;
        format!("{:>4}.{:03}s", millis / 1_000, millis % 1_000)
    };
    let mut text = "How often the run still fails if chance decides anew after an event:\n".to_owned();
    for Share { time_ns, runs, failed } in curve {
        let before = history.moments.iter().rfind(|moment| moment.matters && moment.time_ns < *time_ns);
        let lane = before.and_then(|moment| history.lanes.get(usize::from(moment.lane?)));
        let event = match (before, lane) {
            _ if *time_ns <= history.began_ns => "the steps begin".to_owned(),
            (Some(moment), Some(lane)) => format!("{}: {}", lane.name, moment.text),
            (Some(moment), None) => moment.text.clone(),
            (None, _) => String::new(),
        };
        let event: String = inline(&event).chars().take(EVENT_WIDTH).collect();
        text.push_str(&format!("  {:>3}%  {}  {event}\n", failed * 100 / runs, seconds(*time_ns)));
    }

    let always_failing = curve.iter().rev().take_while(|share| share.failed == share.runs).count();
    let first_certain = curve.len() - always_failing;
    match curve.get(first_certain) {
        Some(share) if first_certain > 0 => {
            text.push_str(&format!("From {} on, every run failed.\n", seconds(share.time_ns).trim()));
        }
        Some(_) => text.push_str("Every run failed: the plan alone decides, and chance has no part in it.\n"),
        None => text.push_str("Even at the end, chance decides whether the run fails.\n"),
    }
    text
}
