//! `bench`: measures how fast runs are, compared with raft-rs alone.
//!
//! An absolute figure depends on the host, but the ratio of two figures from one process does not. So each comparison
//! divides the CPU time of a full run by that of the raft-rs baseline. The two run alternately, and `bench` takes the
//! median, because the host may slow down during the measurement.
//!
//! A failing plan yields no measurement. Its figures are omitted, and the exit status reports the failure.

mod shape;

use std::time::Duration;

use anyhow::Context;
use harness::{
    Outcome, RunOptions,
    cli::{
        meter::{median, peak_memory, timed},
        output,
    },
    exit,
    verdict::Class,
};

use crate::{
    baseline::{self, Shape},
    plan::{Nanos, Plan},
    run,
};

/// The least time that a measurement of the baseline takes, in seconds. The kernel counts processor
/// time in steps of 0.01 s.
const MEASURED_SECONDS: f64 = 1.0;

/// Arguments of `bench`.
#[derive(clap::Args)]
pub struct Args {
    /// Simulated time of each run; more time gives steadier figures
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = |text: &str| text.parse::<Nanos>())]
    simulated: Nanos,
    /// Number of times that each measurement is repeated; the result is the median [default: 3; with a system file, 5]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub repeat: Option<u64>,
    /// Measures only the baseline: raft-rs on the simulated network
    #[arg(long)]
    baseline: bool,
    /// Prints a JSON array
    #[arg(long)]
    json: bool,
}

impl Args {
    fn repeat(&self) -> u64 {
        self.repeat.unwrap_or(3)
    }
}

/// One figure.
#[derive(serde::Serialize)]
struct Figure {
    name: String,
    /// `None` if a run failed.
    value: Option<f64>,
    unit: &'static str,
    /// Always empty. Readers of the JSON output may expect the field.
    target: &'static str,
}

impl Figure {
    fn new(name: impl Into<String>, value: impl Into<Option<f64>>, unit: &'static str) -> Self {
        Figure { name: name.into(), value: value.into(), unit, target: "" }
    }
}

/// Measures and prints all figures.
#[expect(clippy::print_stderr, reason = "a command")]
pub fn bench(args: Args) -> anyhow::Result<u8> {
    if args.baseline {
        let figures = baseline_figures(&args)?;
        print(&figures, args.json)?;
        return Ok(exit::PASSED);
    }
    let mut bench = Bench { args, failures: Vec::new() };
    let figures = bench.measure()?;
    print(&figures, bench.args.json)?;
    for failure in &bench.failures {
        eprintln!("not measured: {failure}");
    }
    Ok(if bench.failures.is_empty() { exit::PASSED } else { exit::VOID })
}

struct Bench {
    args: Args,
    /// Why figures are missing.
    failures: Vec<String>,
}

/// Proposals per processor second.
#[derive(Default)]
struct Comparison {
    full: Option<f64>,
    baseline: Option<f64>,
    ratio: Option<f64>,
}

impl Bench {
    fn measure(&mut self) -> anyhow::Result<Vec<Figure>> {
        let simulated = self.args.simulated;
        // Measure the peak memory of the first run, because later runs can only raise it.
        let mixed = shape::mixed(3, 10, simulated);
        let first = self.full(&mixed, &RunOptions::default())?;
        let memory = first.map(|_| peak_memory()).transpose()?;

        let base = self.compare(&shape::puts(3, 10, simulated))?;
        let (share, operations) = self.checks(&mixed)?;
        let idle = self.idle(&shape::idle(simulated))?;
        let stores = self.compare(&shape::puts(30, 10, simulated))?;
        let regions = self.compare(&shape::puts(3, 1_000, simulated))?;
        let growth = |other: &Comparison| Some(base.ratio? / other.ratio?);
        let mut figures = Vec::new();
        for (shape, comparison) in
            [("3 stores, 10 regions", &base), ("30 stores, 10 regions", &stores), ("3 stores, 1000 regions", &regions)]
        {
            let name = |what: &str| format!("{shape}: {what}");
            figures.extend([
                Figure::new(name("proposals, full run"), comparison.full, "per CPU second"),
                Figure::new(name("proposals, raft-rs baseline"), comparison.baseline, "per CPU second"),
                Figure::new(name("full run / baseline"), comparison.ratio, ""),
            ]);
        }
        figures.extend([
            Figure::new("that ratio, 3 stores / 30 stores", growth(&stores), ""),
            Figure::new("that ratio, 10 regions / 1000 regions", growth(&regions), ""),
            Figure::new("share of time for checkers", share, "%"),
            Figure::new("client operations, checked", operations, "per CPU second"),
            Figure::new("ten idle regions, hibernating", idle, "simulated s per CPU s"),
            Figure::new("peak memory of one run", memory, "MB"),
        ]);
        Ok(figures)
    }

    /// Runs a plan and the baseline alternately, with the same shape and the same number of
    /// proposals.
    fn compare(&mut self, plan: &Plan) -> anyhow::Result<Comparison> {
        let mut shape = Shape::of(plan);
        let (mut full, mut baseline, mut ratios) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..self.args.repeat() {
            let taken = self.full(plan, &RunOptions::default())?;
            if let Some((outcome, seconds)) = &taken {
                // The run reads every key once at the end, and a read is not a proposal.
                shape.proposals = outcome.stats.operations_committed.saturating_sub(plan.setup.workload.keys);
                full.push(shape.proposals as f64 / seconds);
            }
            baseline.push(Baseline::measure(&shape)?.proposals_per_second());
            if taken.is_some() {
                ratios.push(full[full.len() - 1] / baseline[baseline.len() - 1]);
            }
        }
        Ok(Comparison { full: median(full), baseline: median(baseline), ratio: median(ratios) })
    }

    /// The share of time that checkers take, in percent, and checked operations per processor
    /// second.
    fn checks(&mut self, plan: &Plan) -> anyhow::Result<(Option<f64>, Option<f64>)> {
        let unchecked = RunOptions { without_any_check: true, ..RunOptions::default() };
        let (mut shares, mut operations) = (Vec::new(), Vec::new());
        for _ in 0..self.args.repeat() {
            let with = self.full(plan, &RunOptions::default())?;
            let without = self.full(plan, &unchecked)?;
            if let (Some((with, with_seconds)), Some((_, without_seconds))) = (with, without) {
                shares.push(100.0 * (1.0 - without_seconds / with_seconds));
                operations.push(with.stats.operations_committed as f64 / with_seconds);
            }
        }
        Ok((median(shares), median(operations)))
    }

    /// Simulated seconds per processor second.
    fn idle(&mut self, plan: &Plan) -> anyhow::Result<Option<f64>> {
        let mut rates = Vec::new();
        for _ in 0..self.args.repeat() {
            if let Some((outcome, seconds)) = self.full(plan, &RunOptions::default())? {
                rates.push(outcome.stats.simulated_ns as f64 / 1e9 / seconds);
            }
        }
        Ok(median(rates))
    }

    /// Runs a plan, and returns the outcome with the processor seconds. `None` if the run fails.
    fn full(&mut self, plan: &Plan, options: &RunOptions) -> anyhow::Result<Option<(Outcome, f64)>> {
        let (outcome, seconds) = timed(|| run::run(plan, options))?;
        if outcome.verdict.class == Class::Pass {
            return Ok(Some((outcome, seconds)));
        }
        let (cluster, verdict) = (&plan.setup.cluster, &outcome.verdict);
        let failure = format!(
            "{} stores, {} regions: {}: {}: {}",
            cluster.stores, cluster.regions, verdict.class, verdict.check, verdict.detail
        );
        if !self.failures.contains(&failure) {
            self.failures.push(failure);
        }
        Ok(None)
    }
}

/// Runs of the baseline, added up.
struct Baseline {
    committed: u64,
    messages: u64,
    simulated: Duration,
    seconds: f64,
}

impl Baseline {
    /// Runs the baseline until the processor time is long enough to measure.
    fn measure(shape: &Shape) -> anyhow::Result<Self> {
        let mut sum = Baseline { committed: 0, messages: 0, simulated: Duration::ZERO, seconds: 0.0 };
        let mut runs = 1;
        while sum.seconds < MEASURED_SECONDS {
            let (done, seconds) = timed(|| (0..runs).map(|_| baseline::run(shape)).collect::<Result<Vec<_>, _>>())?;
            for done in done.context("the raft-rs baseline failed")? {
                sum.committed += done.committed;
                sum.messages += done.messages;
                sum.simulated += done.simulated;
            }
            sum.seconds += seconds;
            runs *= 2;
        }
        Ok(sum)
    }

    fn proposals_per_second(&self) -> f64 {
        self.committed as f64 / self.seconds
    }
}

/// The figures of the baseline in several shapes.
fn baseline_figures(args: &Args) -> anyhow::Result<Vec<Figure>> {
    let mut turns = shape::BASELINES.map(|_| Vec::new());
    for _ in 0..args.repeat() {
        for (turns, &shape) in turns.iter_mut().zip(&shape::BASELINES) {
            turns.push(Baseline::measure(&shape::baseline(shape, args.simulated.duration()))?);
        }
    }
    let mut figures = Vec::new();
    for (turns, (stores, regions, writes)) in turns.iter().zip(shape::BASELINES) {
        let name = format!("{stores} stores, {regions} regions, {writes} writes/s each");
        let middle = |rate: fn(&Baseline) -> f64| median(turns.iter().map(rate).collect());
        let messages = middle(|baseline| baseline.messages as f64 / baseline.seconds);
        let simulated = middle(|baseline| baseline.simulated.as_secs_f64() / baseline.seconds);
        figures.push(Figure::new(&name, messages, "messages per CPU second"));
        figures.push(Figure::new(&name, middle(Baseline::proposals_per_second), "proposals per CPU second"));
        figures.push(Figure::new(&name, simulated, "simulated s per CPU s"));
    }
    Ok(figures)
}

fn print(figures: &[Figure], json: bool) -> anyhow::Result<()> {
    if json {
        output::print(&format!("{}\n", serde_json::to_string_pretty(figures)?));
        return Ok(());
    }
    for Figure { name, value, unit, .. } in figures {
        let value = value.map_or_else(|| "-".to_owned(), |value| format!("{value:.2}"));
        output::print(format!("{name:<48} {value:>12} {unit}").trim_end());
        output::print("\n");
    }
    Ok(())
}
