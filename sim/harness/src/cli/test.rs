//! Runs and reports a system that is described by command-line options rather than a file. `reenact test` is built on
//! it.
//!
//! A *standalone test* is a user's test suite that runs without servers from a system file. Its result is one sentence
//! instead of a table: the test passes, is flaky, or always fails.

mod experiments;

use std::{path::PathBuf, time::Duration};

pub(super) use self::experiments::EARLY_LINES_MAX;
pub use self::experiments::{Baseline, CaseFailure, CaseStudy, Experiments, Finding};
use crate::{
    any::{AnyPlan, AnySystem},
    campaign::overwrite,
    cli::{
        output::server,
        run::{self, Jobs, PoolArgs, RunKind},
        seeds::Seeds,
        tested::{Paths, TestedSystem},
    },
    pool::interrupt,
    text::{counted, inline},
};

/// The maximum number of failing seeds that a test's summary lists.
const SEEDS_SHOWN: usize = 8;

/// If a test fails with every seed but passes outside the simulation, the simulation is blamed only after at least this
/// many seeds. Fewer seeds could all have hit a real race.
const BLAME_SIMULATION_SEEDS_MIN: usize = 10;

/// The arguments for the runs of a test.
#[derive(clap::Args)]
#[group(id = "runs")]
pub struct Args {
    /// Runs a single seed
    #[arg(long, value_name = "N", conflicts_with = "seeds")]
    seed: Option<u64>,
    /// Seeds to run, both ends included
    #[arg(long, value_name = "A..B", default_value = "1..20")]
    seeds: Seeds,
    #[command(flatten)]
    pool: PoolArgs,
    /// Stops at the first failure, ignoring known failures
    #[arg(long)]
    fail_fast: bool,
    /// Directory for the plans and reports of failures
    #[arg(long, value_name = "DIR", default_value = "target/reenact")]
    out: PathBuf,
    /// Also shows what the runs did and checked
    #[arg(short, long)]
    verbose: bool,
    /// Prints one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    server: server::Args,
}

impl Args {
    /// Whether the command prints only JSON.
    pub fn is_json(&self) -> bool {
        self.json
    }

    /// Validates the output paths, and installs the signal handler so that Ctrl-C stops the runs gracefully. Returns
    /// the wall-clock timeout for one run.
    pub fn prepare(&self, system: &'static AnySystem) -> anyhow::Result<Duration> {
        self.server.server()?;
        overwrite::out_folder("--out", &self.out)?;
        interrupt::listen()?;
        Ok(self.pool.pool(system).run_timeout)
    }
}

/// The diagnosis of a test that failed with every seed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Always {
    /// The test passes in a run without delays, so it is flaky.
    CanPass,
    /// The test fails without the simulation, too.
    Fails,
    /// The simulation lacks something that the test needs. The text names it.
    Lacks(String),
    /// The test passes without the simulation, and the reason is unknown.
    OnlySimulated,
    /// The run without the simulation gave no result. The text says why.
    Unknown(String),
}

/// Runs the plans for a type-erased `setup` with each seed, prints the results, and returns the exit status.
/// `experiments` diagnoses the failures of a user's test suite, and is `None` for a system under faults.
pub fn run_setup(setup: AnyPlan, args: Args, experiments: Option<&dyn Experiments>) -> anyhow::Result<u8> {
    let Args { seed, seeds, pool, fail_fast, out, verbose, json, server } = args;
    let args = run::Args {
        work_max: None,
        scenarios: Vec::new(),
        defect: Vec::new(),
        without_check: Vec::new(),
        paths: Paths::default(),
        focus: Default::default(),
        until: Default::default(),
        known: Default::default(),
        seed,
        seeds,
        pool,
        fail_fast,
        out,
        verbose,
        json,
        server,
    };
    let kind = experiments.map_or(RunKind::System, RunKind::StandaloneTest);
    let mut tested = TestedSystem::from_setup(setup);
    if let Some(experiments) = experiments {
        if experiments.is_undecided() {
            let jobs = Jobs::new(&tested, Vec::new(), &args, kind)?;
            if let Some(summary) = run::run_beside_baseline(&jobs, experiments)? {
                return run::report(&jobs, summary);
            }
        }
        tested = experiments.revised_setup()?.map_or(tested, TestedSystem::from_setup);
    }
    let jobs = Jobs::new(&tested, Vec::new(), &args, kind)?;
    jobs.announce();
    run::report(&jobs, run::run_scenarios(&jobs)?)
}

/// The overall result of a user's test suite, from which `test` reports whether it passes, is flaky or always fails.
pub(super) struct TestConclusion {
    /// The seeds with which the test had a failure that is not known.
    pub failed_seeds: Vec<u64>,
    /// The number of seeds with which the test passed.
    pub passed: u64,
    /// The diagnosis if the test failed with every seed, or if the runs before the seeds showed that running seeds is
    /// pointless.
    pub always: Option<Always>,
    /// Whether the user stopped the command with Ctrl-C or SIGTERM.
    pub is_interrupted: bool,
    /// The number of test cases that the seeds cannot check, because the simulation or its isolation from the host
    /// breaks them.
    pub unchecked_cases: u64,
    /// Whether a test case failed only in the run without the simulation.
    pub fails_in_baseline: bool,
    /// Whether a test case failed in some, but not all, of the simulated baseline runs that precede the seeds.
    pub fails_before_seeds: bool,
    /// Whether the runner reported its cases. Otherwise a skipped case looks like a pass.
    pub has_cases: bool,
    /// Whether the test has doctests, which never run in the simulation.
    pub has_doctests: bool,
}

impl TestConclusion {
    /// Whether the simulation caused the failures, so that they say nothing about the test. Passing outside the
    /// simulation shows that only if many seeds failed, because a few may all have hit one real race.
    pub fn blames_simulation(&self) -> bool {
        match self.always {
            Some(Always::Lacks(_)) => true,
            Some(Always::OnlySimulated) => {
                self.failed_seeds.is_empty() || self.failed_seeds.len() >= BLAME_SIMULATION_SEEDS_MIN
            }
            _ => false,
        }
    }

    /// Whether the result is inconclusive: the simulation caused the failures, or nothing failed but some test cases
    /// could not be checked.
    pub fn has_no_verdict(&self) -> bool {
        self.blames_simulation()
            || (self.failed_seeds.is_empty() && self.unchecked_cases > 0 && !self.fails_before_seeds)
    }

    /// Returns the value of `test_verdict` in `--json`, such as `passes` or `flaky`.
    pub fn verdict(&self) -> &'static str {
        match self.always {
            _ if self.failed_seeds.is_empty() && self.is_interrupted => "interrupted",
            _ if self.failed_seeds.is_empty() && self.fails_in_baseline => "fails-only-without-simulation",
            None if self.fails_before_seeds => "flaky",
            None if self.failed_seeds.is_empty() && self.unchecked_cases > 0 => "passes-in-part",
            None if self.failed_seeds.is_empty() => "passes",
            None | Some(Always::CanPass) => "flaky",
            Some(Always::Fails) => "fails",
            Some(Always::OnlySimulated) => "fails-only-simulated",
            Some(Always::Lacks(_)) => "simulation-lacks",
            Some(Always::Unknown(_)) => "fails-for-unknown-reason",
        }
    }

    /// Returns the result as one sentence for the terminal, such as "the test passes with 20 seeds".
    pub fn sentence(&self) -> String {
        let Self { failed_seeds, always, unchecked_cases, .. } = self;
        let count = failed_seeds.len() as u64;
        let passed = counted(self.passed, "seed");
        let every_seed = if count == 1 { format!("seed {}", failed_seeds[0]) } else { format!("all {count} seeds") };
        match always {
            _ if count == 0 && self.is_interrupted => format!("no verdict yet: {passed} passed so far"),
            _ if count == 0 && self.fails_in_baseline => "the test fails without the simulation".to_owned(),
            None if count == 0 && self.fails_before_seeds => {
                format!("the test is flaky: it passes with {passed}, but failed in a simulated run before them")
            }
            None if count == 0 && *unchecked_cases > 0 => {
                format!("no verdict for {}; the rest passes with {passed}", counted(*unchecked_cases, "case"))
            }
            None if count == 0 && !self.has_cases => {
                format!("the test passes with {passed}, but Reenact cannot tell whether it skipped cases")
            }
            None if count == 0 && self.has_doctests => {
                format!("the test passes with {passed}, but its doctests were not simulated")
            }
            None if count == 0 => format!("the test passes with {passed}"),
            None => {
                let total = counted(count + self.passed, "seed");
                format!("the test is flaky: it fails with {count} of {total} ({})", list_seeds(failed_seeds))
            }
            Some(Always::CanPass) => {
                format!("the test is flaky: it fails with {every_seed}, but passes in a run without delays")
            }
            Some(Always::Fails) => {
                format!("the test fails with {every_seed}, without delays, and without the simulation")
            }
            Some(Always::OnlySimulated) if !self.blames_simulation() => {
                format!(
                    "the test fails with {every_seed}, and passes without the simulation; more seeds show whether it is flaky"
                )
            }
            Some(Always::OnlySimulated) => {
                "no verdict: the test fails in the simulation even without delays, but passes without it".to_owned()
            }
            Some(Always::Lacks(cause)) => format!("no verdict: {}", inline(cause)),
            Some(Always::Unknown(why)) => {
                format!(
                    "the test fails with {every_seed}; the run without the simulation has no result: {}",
                    inline(why)
                )
            }
        }
    }
}

/// Joins the first [`SEEDS_SHOWN`] seeds with commas, followed by "…" if there are more.
pub(super) fn list_seeds(seeds: &[u64]) -> String {
    let mut shown: Vec<String> = seeds.iter().take(SEEDS_SHOWN).map(u64::to_string).collect();
    if seeds.len() > SEEDS_SHOWN {
        shown.push("…".to_owned());
    }
    shown.join(", ")
}
