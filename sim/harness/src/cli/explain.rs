//! `explain`: finds the time after which a run always fails.
//!
//! The command runs the plan again many times. Each run is the same up to some time, and draws other random numbers
//! from then on. If that time is before the decisive events, few of these runs fail. If it is after them, all do.

use std::{collections::BTreeMap, ops::ControlFlow, path::PathBuf};

use crate::{
    any::{AnyPlan, Systems},
    cli::{
        campaign::{blame, interrupt, pool::Pool},
        exit, input,
        output::{
            self, progress,
            text::{continued, inline},
        },
        report::{self, others},
        run::PoolArgs,
        worker::Job,
    },
    report::{RunHistory, page::Share},
    result::RunResult,
    run::{Redraw, RunOptions},
};

/// The most points in time from which the command tries other random numbers.
const MOMENTS_MAX: usize = 40;

const HELP: &str = "\
Exit status:
  0    the report was written
  2    usage error, or a plan that cannot be read
  3    the plan does not fail, or its run has no verdict
  130  interrupted";

/// Arguments of `explain`.
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub struct Args {
    /// A plan that fails
    #[arg(value_name = "PLAN.toml")]
    file: PathBuf,
    /// File for the HTML report [default: PLAN.html]
    #[arg(short, long, value_name = "OUT.html")]
    out: Option<PathBuf>,
    /// Runs for each point in time
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    runs: u64,
    #[command(flatten)]
    pool: PoolArgs,
}

/// Runs the plan many times, prints how often it still fails, and writes the page.
pub fn explain(systems: Systems, args: Args) -> anyhow::Result<u8> {
    let plan = input::any_plan_file(systems, &args.file)?;
    let out = args.out.clone().unwrap_or_else(|| args.file.with_extension("html"));
    input::out_file("--out", &out)?;
    interrupt::listen()?;
    let pool = args.pool.pool(plan.system, false);
    let Some((result, history)) = others::run(&pool, &plan)? else { return Ok(exit::INTERRUPTED) };
    if !result.verdict.class.is_violation() {
        output::print(&format!(
            "{}: {}\nOnly a plan that fails can be explained.\n",
            result.verdict.class,
            args.file.display()
        ));
        return Ok(exit::VOID);
    }
    let curve = curve(&pool, &plan, &result, &history, args.runs)?;
    let mut others = others::others(&pool, &plan, &result, &history, None)?;
    if interrupt::happened() {
        return Ok(exit::INTERRUPTED);
    }
    output::print(&format!("{}\n\n{}", continued(&plan.system.sentence(&result), ""), text(&curve, &history)));
    others.curve = curve;
    let blame = blame::find(&pool, &plan, &result.verdict, &[])?;
    report::write(&out, &args.file, &plan, &result, &history, &others, blame.as_ref())?;
    output::print(&format!("Page: {}\n", out.display()));
    Ok(exit::PASSED)
}

/// Counts, for each event that matters, how often the plan still fails in the same way if the run draws other random
/// numbers after that event.
fn curve(
    pool: &Pool,
    plan: &AnyPlan,
    failing: &RunResult,
    history: &RunHistory,
    runs: u64,
) -> anyhow::Result<Vec<Share>> {
    let times = moments(history);
    let bar = progress::bar(times.len() as u64 * runs);
    let jobs = (0..times.len() as u64 * runs).map(|number| {
        let redraw = Some(Redraw { at_ns: times[(number / runs) as usize], seed: number % runs + 1 });
        Job { options: RunOptions { redraw, ..RunOptions::default() }, ..Job::new(number, plan) }
    });
    let mut shares: BTreeMap<u64, Share> =
        times.iter().map(|time_ns| (*time_ns, Share { time_ns: *time_ns, runs: 0, failed: 0 })).collect();
    pool.run(jobs, |done| {
        let share = shares.get_mut(&times[(done.number / runs) as usize]).expect("every time has a share");
        share.runs += 1;
        share.failed += u64::from(done.result.verdict.fingerprint == failing.verdict.fingerprint);
        bar.inc(1);
        ControlFlow::Continue(())
    })?;
    bar.finish_and_clear();
    Ok(shares.into_values().filter(|share| share.runs > 0).collect())
}

/// Returns the time at which the steps begin, and the times right after the events that matter.
fn moments(history: &RunHistory) -> Vec<u64> {
    let mut times: Vec<u64> = history.moments.iter().filter(|moment| moment.matters).map(|m| m.time_ns + 1).collect();
    times.retain(|time| *time > history.began_ns && *time <= history.ended_ns);
    times.push(history.began_ns);
    times.sort_unstable();
    times.dedup();
    // The last events are the most interesting ones.
    let extra = times.len().saturating_sub(MOMENTS_MAX);
    times.drain(1..=extra);
    times
}

/// Returns the curve as text: for each point in time, the share of runs that fail, and the last event that matters
/// before it.
fn text(curve: &[Share], history: &RunHistory) -> String {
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
        let event: String = inline(&event).chars().take(90).collect();
        text.push_str(&format!("  {:>3}%  {}  {event}\n", failed * 100 / runs, seconds(*time_ns)));
    }
    let is_certain = |share: &Share| share.failed == share.runs;
    let certain = curve.len() - curve.iter().rev().take_while(|share| is_certain(share)).count();
    match curve.get(certain) {
        Some(share) if certain > 0 => {
            text.push_str(&format!("From {} on, every run failed.\n", seconds(share.time_ns).trim()));
        }
        Some(_) => text.push_str("Every run failed: the plan alone decides, and chance has no part in it.\n"),
        None => text.push_str("Even at the end, chance decides whether the run fails.\n"),
    }
    text
}
