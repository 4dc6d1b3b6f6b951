//! The one interface through which commands run the plans of a system, and ask about its system file.
//!
//! `installed` implements it directly. Every other system gets the adapter in `released`, which calls the released
//! traits [`System`](crate::System) and [`External`](crate::system::External). So a new hook is one method here, and no
//! released trait grows.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use super::{AnyPlan, AnySystem, Planned};
use crate::{
    cli::input::Refused,
    evidence::{Evidence, Term},
    plan::{Needs, RecordedFailure},
    registry::Entry,
    result::RunResult,
    run::{Coverage, LeftOut, RunOptions},
    scenario::GenerateOptions,
    system::PlansFor,
    verdict::Verdict,
};

/// The interface of a system for the commands, on untyped plans. A parameter `setup` is a plan that stands only for
/// its setup.
pub trait Backend: Sync {
    /// Runs one plan. With a `limit`, the run should end after that real time, and say what was busy.
    fn run(&self, plan: &AnyPlan, options: &RunOptions, limit: Option<Duration>) -> RunResult;

    /// Reads a system file, and returns a plan without steps. Returns `None` if `name` is not that of such a file.
    fn read(&self, system: &'static AnySystem, name: &Path) -> Option<Result<AnyPlan, Refused>>;

    /// Returns the function that makes the plans of a system file. One command has one planner, so it can keep what it
    /// learns about the system. A plan must not depend on the plans before it.
    fn planner(&self, setup: &AnyPlan, plans: PlansFor) -> Option<AnyPlanner>;

    /// Returns a planner that concentrates on the things that these words name, or `None` if the system has none.
    fn focused_planner(&self, _setup: &AnyPlan, _words: &[String]) -> Option<AnyPlanner> {
        None
    }

    /// Returns the round in which a plan with many rounds has failed, as a plan of its own.
    fn failing_round(&self, _plan: &AnyPlan, _result: &RunResult) -> Option<AnyPlan> {
        None
    }

    /// Returns the position of the first of these scenarios and seeds whose plan needs no recording run. `run` begins
    /// with that one, so that its user soon has a verdict.
    fn first_at_hand(&self, setup: &AnyPlan, wanted: &[(&str, u64)], options: &GenerateOptions) -> Option<usize>;

    /// Makes the recording runs, and returns the plan of the first one with a violation that is not known.
    fn failed_recording(&self, setup: &AnyPlan) -> Option<AnyPlan>;

    /// Returns the steps, knobs and faults that the random plans of a system file leave out on purpose.
    fn left_out(&self, setup: &AnyPlan) -> Vec<LeftOut>;

    /// Returns the parts of a system file that decide which plans the seeds give, as text. The rate of a failure says
    /// nothing about a file for which this text differs.
    fn draws(&self, setup: &AnyPlan) -> String;

    /// Returns the rows of a list that depend on the system file, and whose names match the pattern.
    fn list(&self, setup: &AnyPlan, list: &str, pattern: Option<&str>) -> Option<Result<Vec<Entry>, String>>;

    /// Returns the text that commands print for a term of this system's evidence.
    fn words(&self, term: &Term) -> Option<String>;

    /// Returns the text for a term in the released keys of `--json`, which a rewording does not change.
    fn released_words(&self, term: &Term) -> Option<String> {
        self.words(term)
    }

    /// Returns lines that say what some runs checked, and what they did not. The arguments are the sums of these runs.
    fn summary(&self, setup: &AnyPlan, coverage: &Coverage, evidence: &Evidence) -> Vec<String>;

    /// Returns the names of the files that a failing run used. Its plan keeps their hashes.
    fn used_files(&self, result: &RunResult) -> Vec<String>;

    /// Returns the names of the files that the runs of a system file use, as far as that is known before the first one.
    fn programs(&self, setup: &AnyPlan) -> Vec<String>;

    /// Returns the path on this host of a file that `used_files` or `programs` named.
    fn place_of_file(&self, setup: &AnyPlan, name: &str) -> PathBuf;

    /// Returns the names that programs can see beside the system file: in the run with this result, or else now.
    fn listing(&self, setup: &AnyPlan, result: Option<&RunResult>) -> Vec<String>;

    /// Returns the directories that `--path` and `--upgrade-path` name, or the system file in their place.
    fn releases(&self, setup: &AnyPlan) -> [Option<PathBuf>; 2];

    /// Moves a saved plan to another system file. Returns a sentence for each difference, too.
    fn moved(&self, plan: &AnyPlan, setup: &AnyPlan) -> (AnyPlan, Vec<String>);

    /// Returns a term for each setting that differs between a saved plan and the moved one, and that may hide its
    /// failure.
    fn changed_settings(&self, _plan: &AnyPlan, _moved: &AnyPlan, _failure: &RecordedFailure) -> Vec<Term> {
        Vec::new()
    }

    /// Adds what a failure needed, beside its steps and its checker.
    fn add_needs(&self, plan: &AnyPlan, failure: &RecordedFailure, evidence: &Evidence, needs: &mut Needs);

    /// Adds what the failure of a team's own test needed of its cases.
    fn add_needs_of_cases(&self, _result: &RunResult, _needs: &mut Needs) {}

    /// Returns the terms of `needs.had` that the run with this result lacked.
    fn unmet_needs(&self, plan: &AnyPlan, result: &RunResult, needs: &Needs) -> Vec<Term>;

    /// Returns the plan with which `confirm` tries another seed.
    fn with_other_seed(&self, plan: &AnyPlan, seed: u64) -> AnyPlan {
        AnyPlan { seed, ..plan.clone() }
    }

    /// Returns sentences about what the passing run of a saved plan does not show.
    fn caveats(&self, _plan: &AnyPlan, _result: &RunResult) -> Vec<String> {
        Vec::new()
    }

    /// Returns the simulated time at which a debugger can see the hang that has failed a run.
    fn hangs_at_ns(&self, _result: &RunResult) -> Option<u64> {
        None
    }

    /// Prepares the directory for the results of a command, before its first run.
    fn prepare_out(&self, _setup: &AnyPlan, _out: &Path) -> std::io::Result<()> {
        Ok(())
    }

    /// Whether an excuse can hide this failure.
    fn can_hide(&self, excuse: &Term, failure: &RecordedFailure) -> bool;

    /// Returns the things in a failing plan that may have caused the failure, in words without commas: kinds of steps,
    /// crash points and choices. Returns `None` if fingerprints tell all causes apart.
    fn ingredients(&self, plan: &AnyPlan, result: &RunResult) -> Option<Vec<String>>;

    /// Returns plans with fewer steps that shrinking tries first, each with its simplification in words.
    fn shortcuts(&self, plan: &AnyPlan, result: &RunResult) -> Vec<(String, AnyPlan)>;

    /// Returns plans in which the faults of a shrunk plan wait for an event instead of a time, the best first.
    fn anchored(&self, _plan: &AnyPlan, _result: &RunResult) -> Vec<(String, AnyPlan)> {
        Vec::new()
    }

    /// Returns a plan without its faults. Commands run it after a violation, to see whether the failure needs a fault.
    fn without_faults(&self, plan: &AnyPlan) -> Option<AnyPlan>;

    /// Returns the plan as release 0.5.0 would write it, if that release cannot read the plan as it is.
    fn without_kernel_key(&self, _plan: &AnyPlan) -> Option<AnyPlan> {
        None
    }

    /// Returns a further line for the report, if the run without faults failed with this verdict.
    fn advice_without_faults(&self, setup: &AnyPlan, verdict: &Verdict) -> Option<String>;

    /// Explains the failure of a run, with further runs if `depth` allows them.
    fn explain(&self, plan: &AnyPlan, result: &RunResult, depth: Depth) -> Vec<String>;

    /// Returns the lines of a shell script that repeats the operations of a plan on a real server, if it has any.
    fn script(&self, plan: &AnyPlan) -> Vec<String>;

    /// Returns the lines that the user's own test printed, if that test failed the run.
    fn output(&self, result: &RunResult) -> Vec<String>;

    /// Whether the command `open` can start a program on the state of a failure.
    fn can_open(&self, setup: &AnyPlan) -> bool;

    /// Whether the program has the command `enter`, which reports then suggest.
    fn can_enter(&self) -> bool;

    /// Returns the environment variables without which the workers of earlier builds do not serve this system. The
    /// command `compare` sets them to an empty text.
    fn earlier_worker_variables(&self) -> &'static [&'static str];
}

/// Makes the plan of a scenario and a seed. [`AnyPlan::planner`] makes one from a planner with types.
pub type AnyPlanner = Arc<dyn Fn(&str, u64, &GenerateOptions) -> Planned + Send + Sync>;

/// How much time the explanation of a failure may take.
#[derive(Clone, Copy, Debug)]
pub enum Depth {
    /// The user has not asked, so a report gets an explanation only if that is cheap.
    IfCheap,
    /// `shrink` asks for the explanation, and its budget ends at this time.
    Until(std::time::Instant),
    /// The user waits for the explanation, however long it takes.
    Full,
}
