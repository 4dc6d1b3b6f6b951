//! `run` for a system that the command line describes, such as a team's own test.
//!
//! For a test without a system, one sentence takes the place of the table: the test passes, is flaky, or fails always.

mod experiments;

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

#[doc(hidden)]
pub use self::experiments::{Baseline, Cause, Experiments, Finding, RACE_MAX};
use crate::{
    any::{AnyPlan, AnySystem},
    cli::{
        campaign::interrupt,
        input,
        output::{counted, server, text::inline},
        run::{self, Jobs, PoolArgs, Target},
        seeds::Seeds,
        tested::{Paths, Tested},
    },
    plan::{Nanos, Plan},
    result::RunResult,
    run::Outcome,
    system::System,
};

/// The most seeds that the sentence names.
const SEEDS_SHOWN: usize = 8;

/// The fewest seeds that must fail before a test counts as failing always.
const ALWAYS_MIN: usize = 10;

/// The arguments for the runs of a test.
#[derive(clap::Args)]
#[group(id = "runs")]
#[non_exhaustive]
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
    /// Refuses wrong arguments, and lets Ctrl-C end the runs in order. Returns the real time that one run may take.
    #[doc(hidden)]
    pub fn prepare(&self, system: &'static AnySystem) -> anyhow::Result<Duration> {
        self.server.server()?;
        input::out_folder("--out", &self.out)?;
        interrupt::listen()?;
        Ok(self.pool.pool(system, false).run_timeout)
    }
}

/// The reason why a test has failed with every seed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Always {
    /// The test passes in a run without delays, so it is flaky.
    CanPass,
    /// The test fails without the simulation, too.
    Fails,
    /// The simulation lacks something, which the text names.
    Lacks(String),
    /// The test passes without the simulation, and nothing shows why.
    OnlySimulated,
    /// The run without the simulation has no result, for this reason.
    Unknown(String),
}

/// The experiments of the released function [`run`], which has no baseline.
struct Judge<S: System>(fn(&Plan<S>, &Outcome) -> Always, Baseline);

impl<S: System> Experiments for Judge<S> {
    fn baseline(&self) -> &Baseline {
        &self.1
    }

    fn always(&self, plan: &AnyPlan, result: &RunResult) -> Option<Always> {
        Some(self.0(&plan.typed(), &result.clone().into()))
    }

    fn delays(&self, _: &[&str], _: &[(&AnyPlan, &RunResult)]) -> BTreeMap<String, Nanos> {
        BTreeMap::new()
    }
}

/// Runs the plans of a setup, and prints the results. A test without a system has a function `judge`, which finds out
/// why it fails with every seed.
pub fn run<S: System>(
    setup: S::Setup,
    args: Args,
    judge: Option<fn(&Plan<S>, &Outcome) -> Always>,
) -> anyhow::Result<u8> {
    let judge = judge.map(|judge| Judge(judge, Baseline::default()));
    let setup = AnyPlan::of_setup::<S>(AnySystem::of::<S>(), setup);
    run_setup(setup, args, judge.as_ref().map(|judge| judge as &dyn Experiments))
}

/// Runs the plans of a setup, and prints the results. Only a test without a system has `experiments`.
#[doc(hidden)]
pub fn run_setup(setup: AnyPlan, args: Args, experiments: Option<&dyn Experiments>) -> anyhow::Result<u8> {
    let Args { seed, seeds, pool, fail_fast, out, verbose, json, server } = args;
    let args = run::Args {
        scenarios: Vec::new(),
        defect: Vec::new(),
        without_check: Vec::new(),
        paths: Paths::default(),
        focus: <_>::default(),
        until: <_>::default(),
        known: <_>::default(),
        seed,
        seeds,
        pool,
        fail_fast,
        out,
        verbose,
        json,
        server,
    };
    let tested = Tested::of_setup(setup);
    let jobs = Jobs::new(&tested, Vec::new(), &args, experiments.map_or(Target::System, Target::LoneTest))?;
    jobs.announce();
    run::report(&jobs, run::run_scenarios(&jobs)?)
}

/// The results of the runs of a test without a system.
pub(super) struct Conclusion {
    /// The seeds with which the test failed.
    pub failed: Vec<u64>,
    /// The number of seeds with which it passed.
    pub passed: u64,
    /// Why it failed with every seed, if it did.
    pub always: Option<Always>,
    pub is_interrupted: bool,
    /// The number of cases that the runs cannot check.
    pub open_cases: u64,
    /// Whether a case has failed only without the simulation.
    pub fails_in_baseline: bool,
    /// Whether a case has failed in some of the simulated runs before the seeds.
    pub fails_before_seeds: bool,
}

impl Conclusion {
    /// Whether the failures say nothing about the test, because the simulation caused them. If only a few seeds ran,
    /// they may all have met one real race.
    pub fn blames_simulation(&self) -> bool {
        match self.always {
            Some(Always::Lacks(_)) => true,
            Some(Always::OnlySimulated) => self.failed.is_empty() || self.failed.len() >= ALWAYS_MIN,
            _ => false,
        }
    }

    /// Whether no failure is known, but the passes do not cover the whole test.
    pub fn has_no_verdict(&self) -> bool {
        self.blames_simulation() || self.failed.is_empty() && self.open_cases > 0 && !self.fails_before_seeds
    }

    /// The conclusion as a word for `--json`.
    pub fn verdict(&self) -> &'static str {
        match self.always {
            _ if self.failed.is_empty() && self.is_interrupted => "interrupted",
            _ if self.failed.is_empty() && self.fails_in_baseline => "fails-only-without-simulation",
            None if self.fails_before_seeds => "flaky",
            None if self.failed.is_empty() && self.open_cases > 0 => "passes-in-part",
            None if self.failed.is_empty() => "passes",
            None | Some(Always::CanPass) => "flaky",
            Some(Always::Fails) => "fails",
            Some(Always::OnlySimulated) => "fails-only-simulated",
            Some(Always::Lacks(_)) => "simulation-lacks",
            Some(Always::Unknown(_)) => "fails-for-unknown-reason",
        }
    }

    /// The conclusion for people.
    pub fn sentence(&self) -> String {
        let Self { failed, always, open_cases, .. } = self;
        let (count, passed) = (failed.len() as u64, counted(self.passed, "seed"));
        let each = if count == 1 { format!("seed {}", failed[0]) } else { format!("all {count} seeds") };
        match always {
            _ if count == 0 && self.is_interrupted => format!("no verdict yet: {passed} passed so far"),
            _ if count == 0 && self.fails_in_baseline => "the test fails without the simulation".to_owned(),
            None if count == 0 && self.fails_before_seeds => {
                format!("the test is flaky: it passes with {passed}, but failed in a simulated run before them")
            }
            None if count == 0 && *open_cases > 0 => {
                format!("no verdict for {}; the rest passes with {passed}", counted(*open_cases, "case"))
            }
            None if count == 0 => format!("the test passes with {passed}"),
            None => {
                let all = counted(count + self.passed, "seed");
                format!("the test is flaky: it fails with {count} of {all} ({})", listed(failed))
            }
            Some(Always::CanPass) => {
                format!("the test is flaky: it fails with {each}, but passes in a run without delays")
            }
            Some(Always::Fails) => format!("the test fails with {each}, without delays, and without the simulation"),
            Some(Always::OnlySimulated) if !self.blames_simulation() => {
                format!(
                    "the test fails with {each}, and passes without the simulation; more seeds show whether it is flaky"
                )
            }
            Some(Always::OnlySimulated) => {
                "no verdict: the test fails in the simulation even without delays, but passes without it".to_owned()
            }
            Some(Always::Lacks(cause)) => format!("no verdict: {}", inline(cause)),
            Some(Always::Unknown(why)) => {
                format!("the test fails with {each}; the run without the simulation has no result: {}", inline(why))
            }
        }
    }
}

/// The first of some seeds, with commas between them.
pub(super) fn listed(seeds: &[u64]) -> String {
    let first = seeds.iter().take(SEEDS_SHOWN).map(u64::to_string);
    Vec::from_iter(first.chain((seeds.len() > SEEDS_SHOWN).then(|| "…".to_owned()))).join(", ")
}
