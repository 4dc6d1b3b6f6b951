//! The `coverage` command, which reports the functions of a system's programs that no run reaches.
//!
//! It executes the same plans as `run`, with a breakpoint at the entry of every function. Breakpoints do not affect a
//! run, so the report also applies to any campaign with these seeds.
//!
//! `totals` adds up the runs and builds the report. `text` formats it for the terminal and as LCOV, and `page` as HTML.

mod page;
mod text;
mod totals;

use std::{
    fs,
    path::PathBuf,
    sync::{Mutex, MutexGuard, PoisonError},
    thread,
    time::Instant,
};

use anyhow::Context as _;
use harness::{
    GenerateOptions,
    campaign::overwrite::{self, OutputKind},
    cli::{
        self, Paths, Seeds,
        output::{self, progress},
    },
    error::Refused,
    exit,
    plan::Nanos,
    pool::interrupt,
    system::Setup as _,
};

use self::totals::Totals;
use crate::{
    run::counts::{self, CoverageRequest},
    search::{FAULTS, Planner},
    spec::{SystemFile, file},
};

/// The number of seeds to run if neither `--seeds` nor `--budget` is given.
const DEFAULT_SEED_COUNT: u64 = 20;

/// The text that `coverage --help` prints below the options.
const AFTER_HELP: &str = "\
Exit status:
  0    the report was written, and no run had a failure that is not known
  1    the report was written, and a run failed
  2    usage error
  3    there is no report: no run has a verdict, or the nodes run no compiled program with names
  130  interrupted; the report has the runs so far";

/// Arguments of `coverage`.
#[derive(clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct Args {
    /// The system file
    #[arg(value_name = "SYSTEM.toml")]
    system: PathBuf,
    /// Scenarios to run [default: all of the system file]
    #[arg(value_name = "SCENARIO")]
    scenarios: Vec<String>,
    /// Seeds to run, both ends included [default: 1..20, or as many as fit into --budget]
    #[arg(long, value_name = "A..B")]
    seeds: Option<Seeds>,
    /// Starts no new runs after this much wall-clock time
    #[arg(long, value_name = "TIME")]
    budget: Option<Nanos>,
    /// Also covers the shared libraries whose file names match this pattern, such as `librocksdb*`; repeatable
    #[arg(long, value_name = "PATTERN")]
    library: Vec<String>,
    /// Prints the functions that were never reached, if their name or package matches this pattern
    #[arg(long, value_name = "PATTERN")]
    matching: Option<String>,
    #[command(flatten)]
    paths: Paths,
    /// Number of parallel runs [default: number of CPUs]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    jobs: Option<u16>,
    /// Directory for the HTML report and the LCOV file [default: target/reenact/coverage/SYSTEM]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Prints one JSON object
    #[arg(long)]
    json: bool,
}

impl Args {
    /// Runs the `coverage` command: executes the plans, writes the HTML and LCOV reports, and prints a summary. Returns
    /// the exit status.
    pub fn report(self) -> anyhow::Result<u8> {
        let system = self.paths.apply(file::read(&self.system)?)?;
        let system_name = self.system.file_stem().unwrap_or_default();
        let out = self.out.clone().unwrap_or_else(|| PathBuf::from("target/reenact/coverage").join(system_name));
        overwrite::out_folder("--out", &out)?;
        let page_path = out.join("index.html");
        let lcov_path = out.join("coverage.info");
        OutputKind::Page.check_replaceable("--out", &page_path)?;
        OutputKind::Lcov.check_replaceable("--out", &lcov_path)?;
        let scenarios = self.selected_scenarios(&system)?;

        interrupt::listen()?;
        let totals = self.run_plans(&system, &scenarios);
        let status = if totals.has_new_failure { exit::VIOLATION } else { exit::PASSED };
        let report = match totals.into_report(&self.library) {
            Err(_) if interrupt::happened() => return Ok(exit::INTERRUPTED),
            report => report?,
        };

        let lcov = text::lcov(&report);
        let write_error = || format!("cannot write to {}", out.display());
        fs::create_dir_all(&out).with_context(write_error)?;
        fs::write(&page_path, page::render(&system_name.to_string_lossy(), &report)).with_context(write_error)?;
        // Without source locations, the LCOV text is empty. Write it anyway, to replace the file of an earlier report.
        fs::write(&lcov_path, &lcov).with_context(write_error)?;

        if self.json {
            output::print(&format!("{}\n", serde_json::to_string(&report)?));
        } else {
            output::print(&text::summary(&report, self.matching.as_deref()));
            output::print(&format!("Page: {}\n", page_path.display()));
            output::print(&if lcov.is_empty() { String::new() } else { format!("LCOV: {}\n", lcov_path.display()) });
        }
        Ok(if interrupt::happened() { exit::INTERRUPTED } else { status })
    }

    /// Returns the scenarios (plan generators, such as `faults`) that the command line names, or all of the system's
    /// scenarios if it names none. Fails if a name is unknown.
    fn selected_scenarios(&self, system: &SystemFile) -> Result<Vec<String>, Refused> {
        let available: Vec<String> = [FAULTS.name.to_owned()].into_iter().chain(system.scenarios()).collect();
        if let Some(name) = self.scenarios.iter().find(|name| !available.contains(name)) {
            return Err(Refused(format!("there is no scenario `{name}`; there are: {}", available.join(", "))));
        }
        Ok(if self.scenarios.is_empty() { available } else { self.scenarios.clone() })
    }

    /// Runs each scenario with each seed, on parallel threads, and adds up the functions that the runs reach.
    ///
    /// All scenarios run with one seed before any runs with the next, so that they share the `--budget` evenly.
    fn run_plans(&self, system: &SystemFile, scenarios: &[String]) -> Totals {
        let planner = Planner::new(system);
        let started = Instant::now();
        let seed_count = match (self.seeds, self.budget) {
            (Some(seeds), _) => Some(seeds.count()),
            (None, None) => Some(DEFAULT_SEED_COUNT),
            // Only the budget limits the number of seeds.
            (None, Some(_)) => None,
        };
        let seeds = self.seeds.map_or(1..=seed_count.unwrap_or(u64::MAX), Seeds::iter);
        let queue = Mutex::new(seeds.flat_map(|seed| scenarios.iter().map(move |scenario| (scenario, seed))));
        let totals = Mutex::new(Totals::default());
        let run_count = seed_count.map(|count| count.saturating_mul(scenarios.len() as u64));
        let bar = run_count.map_or_else(progress::spinner, progress::bar);

        let should_stop = || {
            // The budget applies only after the first run finishes.
            let is_over_budget =
                bar.position() > 0 && self.budget.is_some_and(|budget| started.elapsed() >= budget.duration());
            is_over_budget || interrupt::happened() || lock(&totals).should_give_up()
        };
        let worker = || {
            while !should_stop() {
                let Some((scenario, seed)) = lock(&queue).next() else { break };
                let request = CoverageRequest {
                    extra_file_patterns: self.library.clone(),
                    already_described: lock(&totals).described_files(),
                    ..CoverageRequest::default()
                };
                let plan = planner.try_plan(scenario, seed, &GenerateOptions::default());
                let covered = plan.map(|plan| counts::run_coverage(&plan, &request));
                if !interrupt::happened() {
                    lock(&totals).add_run(&format!("{scenario} seed {seed}"), covered);
                }
                bar.inc(1);
            }
        };
        thread::scope(|scope| {
            for _ in 0..cli::jobs(self.jobs) {
                scope.spawn(worker);
            }
        });

        bar.finish_and_clear();
        totals.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Locks a mutex, even if another thread panicked while holding it.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
