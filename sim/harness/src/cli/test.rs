//! `run` for a system that the command line describes, such as a team's own test.
//!
//! For a test without a system, one sentence takes the place of the table: the test passes, is flaky, or fails always.

use std::path::PathBuf;

use crate::{
    any::{AnyPlan, AnySystem},
    cli::{
        output::{counted, server, text::inline},
        run::{self, Jobs, PoolArgs, Target},
        seeds::Seeds,
        tested::{Paths, Tested},
    },
    plan::Plan,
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
    /// Stops at the first failure that is not known
    #[arg(long)]
    fail_fast: bool,
    /// Directory for the plans and reports of failures
    #[arg(long, value_name = "DIR", default_value = "target/reenact")]
    out: PathBuf,
    /// Also shows what the runs have done and checked
    #[arg(short, long)]
    verbose: bool,
    /// Prints one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    server: server::Args,
}

/// The reason why a test has failed with every seed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Always {
    /// The test passes in a run without delays, so it is flaky.
    CanPass,
    /// The test fails on the real kernel, too.
    Fails,
    /// The simulation lacks something, which the text names.
    Lacks(String),
    /// The test passes on the real kernel, and nothing shows why.
    OnlySimulated,
    /// The run on the real kernel has no result, for this reason.
    Unknown(String),
}

/// A function that finds out, from the first failing run, why a test has failed with every seed.
#[doc(hidden)]
pub type Diagnosis<'a> = &'a (dyn Fn(&AnyPlan, &RunResult) -> Always + Sync);

/// Runs the plans of a setup, and prints the results. A test without a system has a function `judge`, which finds out
/// why it fails with every seed.
pub fn run<S: System>(
    setup: S::Setup,
    args: Args,
    judge: Option<fn(&Plan<S>, &Outcome) -> Always>,
) -> anyhow::Result<u8> {
    let judge = judge.map(|it| move |plan: &AnyPlan, result: &RunResult| it(&plan.typed(), &result.clone().into()));
    let setup = AnyPlan::of_setup::<S>(AnySystem::of::<S>(), setup);
    run_setup(setup, args, judge.as_ref().map(|judge| judge as Diagnosis<'_>))
}

/// Runs the plans of a setup, and prints the results. Only a test without a system has a `diagnosis`.
#[doc(hidden)]
pub fn run_setup(setup: AnyPlan, args: Args, diagnosis: Option<Diagnosis<'_>>) -> anyhow::Result<u8> {
    let Args { seed, seeds, pool, fail_fast, out, verbose, json, server } = args;
    let args = run::Args {
        scenarios: Vec::new(),
        defect: Vec::new(),
        without_check: Vec::new(),
        paths: Paths::default(),
        focus: <_>::default(),
        until: <_>::default(),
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
    let jobs = Jobs::new(&tested, Vec::new(), &args, diagnosis.map_or(Target::System, Target::LoneTest))?;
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
}

impl Conclusion {
    /// Whether the failures say nothing about the test, because the simulation caused them. If only a few seeds ran,
    /// they may all have met one real race.
    pub fn blames_simulation(&self) -> bool {
        match self.always {
            Some(Always::Lacks(_)) => true,
            Some(Always::OnlySimulated) => self.failed.len() >= ALWAYS_MIN,
            _ => false,
        }
    }

    /// The conclusion as a word for `--json`.
    pub fn verdict(&self) -> &'static str {
        match self.always {
            _ if self.failed.is_empty() && self.is_interrupted => "interrupted",
            _ if self.failed.is_empty() => "passes",
            None | Some(Always::CanPass) => "flaky",
            Some(Always::Fails) => "fails",
            Some(Always::OnlySimulated) => "fails-only-simulated",
            Some(Always::Lacks(_)) => "simulation-lacks",
            Some(Always::Unknown(_)) => "fails-for-unknown-reason",
        }
    }

    /// The conclusion for people.
    pub fn sentence(&self) -> String {
        if self.failed.is_empty() && self.is_interrupted {
            return format!("no verdict yet: {} passed so far", counted(self.passed, "seed"));
        }
        sentence(&self.failed, self.passed, self.always.as_ref())
    }
}

fn sentence(failed: &[u64], passed: u64, always: Option<&Always>) -> String {
    let count = failed.len() as u64;
    let all = count + passed;
    let mut seeds: Vec<String> = failed.iter().take(SEEDS_SHOWN).map(u64::to_string).collect();
    seeds.extend((failed.len() > SEEDS_SHOWN).then(|| "…".to_owned()));
    let each = if count == 1 { format!("seed {}", failed[0]) } else { format!("all {count} seeds") };
    match always {
        _ if count == 0 => format!("the test passes with {}", counted(passed, "seed")),
        None => format!("the test is flaky: it fails with {count} of {} ({})", counted(all, "seed"), seeds.join(", ")),
        Some(Always::CanPass) => format!("the test is flaky: it fails with {each}, but passes in a run without delays"),
        Some(Always::Fails) if failed.len() < ALWAYS_MIN => {
            format!("the test fails with {each}, without delays, and on the real kernel")
        }
        Some(Always::Fails) => format!("the test fails always: with {each}, without delays, and on the real kernel"),
        Some(Always::OnlySimulated) if failed.len() < ALWAYS_MIN => {
            format!("the test fails with {each}, and passes on the real kernel; more seeds show whether it is flaky")
        }
        Some(Always::OnlySimulated) => {
            "no verdict: the test fails in every simulated run, but passes on the real kernel; \
             computing takes no simulated time, and docs/kernel.md lists the other differences"
                .to_owned()
        }
        Some(Always::Lacks(cause)) => format!("no verdict: the test fails in every simulated run; {}", inline(cause)),
        Some(Always::Unknown(why)) => {
            format!("the test fails with {each}; the run on the real kernel has no result: {}", inline(why))
        }
    }
}
