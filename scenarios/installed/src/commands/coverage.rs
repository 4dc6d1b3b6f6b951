//! `coverage`: runs the plans of `run` with a breakpoint at each function, and says which ones no plan has reached.
//!
//! The breakpoints change no run, so the answer holds for every campaign with these seeds.

mod page;
mod sums;
mod texts;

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
    cli::{
        self, Paths, Seeds, exit,
        input::{self, Refused},
        interrupt,
        output::{self, progress},
    },
    plan::Nanos,
    system::Setup as _,
};

use self::sums::Sums;
use crate::{
    run::counts::{self, Wish},
    search::{FAULTS, Planner},
    spec::{SystemFile, file},
};

/// The number of seeds if the command has neither `--seeds` nor `--budget`.
const SEEDS: u64 = 20;

const HELP: &str = "\
Exit status:
  0    the report was written, even if runs failed
  2    usage error
  3    there is no report: no run has a verdict, or the nodes run no compiled program with names
  130  interrupted; the report has the runs so far";

/// Arguments of `coverage`.
#[derive(clap::Args)]
#[command(after_help = HELP)]
#[non_exhaustive]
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
    /// Runs the plans, and writes the report.
    pub fn report(self) -> anyhow::Result<u8> {
        let system = self.paths.apply(file::read(&self.system)?)?;
        let stem = self.system.file_stem().unwrap_or_default();
        let out = self.out.clone().unwrap_or_else(|| PathBuf::from("target/reenact/coverage").join(stem));
        input::out_folder("--out", &out)?;
        let scenarios = self.scenarios(&system)?;
        interrupt::listen()?;
        let report = self.run(&system, &scenarios).report(&self.library);
        let report = match report {
            Err(_) if interrupt::happened() => return Ok(exit::INTERRUPTED),
            report => report?,
        };
        let (page, lcov, lines) = (out.join("index.html"), out.join("coverage.info"), texts::lcov(&report));
        let written =
            fs::create_dir_all(&out).and_then(|()| fs::write(&page, page::page(&stem.to_string_lossy(), &report)));
        // Without sources, the empty file replaces that of an earlier report.
        written
            .and_then(|()| fs::write(&lcov, &lines))
            .with_context(|| format!("cannot write to {}", out.display()))?;
        if self.json {
            output::print(&format!("{}\n", serde_json::to_string(&report)?));
        } else {
            output::print(&texts::summary(&report, self.matching.as_deref()));
            output::print(&format!("Page: {}\n", page.display()));
            output::print(&if lines.is_empty() { String::new() } else { format!("LCOV: {}\n", lcov.display()) });
        }
        Ok(if interrupt::happened() { exit::INTERRUPTED } else { exit::PASSED })
    }

    fn scenarios(&self, system: &SystemFile) -> Result<Vec<String>, Refused> {
        let all: Vec<String> = [FAULTS.name.to_owned()].into_iter().chain(system.scenarios()).collect();
        match self.scenarios.iter().find(|name| !all.contains(name)) {
            Some(name) => Err(Refused(format!("there is no scenario `{name}`; there are: {}", all.join(", ")))),
            None => Ok(if self.scenarios.is_empty() { all } else { self.scenarios.clone() }),
        }
    }

    /// Runs the plans, and adds up the functions that they reach. Each scenario gets a seed before any gets the next,
    /// so that a budget leaves none out.
    fn run(&self, system: &SystemFile, scenarios: &[String]) -> Sums {
        let planner = Planner::new(system);
        let began = Instant::now();
        let count = self.seeds.map(Seeds::count).or(self.budget.is_none().then_some(SEEDS));
        let seeds = self.seeds.map_or(1..=count.unwrap_or(u64::MAX), Seeds::iter);
        let plans = Mutex::new(seeds.flat_map(|seed| scenarios.iter().map(move |name| (name, seed))));
        let runs = count.map(|count| count.saturating_mul(scenarios.len() as u64));
        let sums = Mutex::new(Sums::default());
        let bar = runs.map_or_else(progress::spinner, progress::bar);
        let is_over = || {
            let is_late = bar.position() > 0 && self.budget.is_some_and(|budget| began.elapsed() >= budget.duration());
            is_late || interrupt::happened() || locked(&sums).is_hopeless()
        };
        let work = || {
            while let Some((scenario, seed)) = (!is_over()).then(|| locked(&plans).next()).flatten() {
                let wish = Wish { further: self.library.clone(), known: locked(&sums).known(), ..Wish::default() };
                let plan = planner.try_plan(scenario, seed, &GenerateOptions::default());
                let covered = plan.map(|plan| counts::cover(&plan, &wish));
                if !interrupt::happened() {
                    locked(&sums).add(&format!("{scenario} seed {seed}"), covered);
                }
                bar.inc(1);
            }
        };
        thread::scope(|scope| (0..cli::jobs(self.jobs)).for_each(|_| drop(scope.spawn(work))));
        bar.finish_and_clear();
        sums.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

fn locked<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
