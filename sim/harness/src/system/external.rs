//! The released interface of a system whose programs a system file describes.
//!
//! It stays as it is, for the programs that were written against it. Commands reach it only through the adapter
//! `any/released`, and new hooks belong in [`Backend`](crate::any::Backend).

use std::{
    marker::PhantomData,
    path::{Path, PathBuf},
    time::Instant,
};

use super::{FalliblePlanner, Setup as _, System, Unplanned};
use crate::{
    cli::{campaign::known, input::Refused},
    evidence::{Evidence, Row, Term},
    plan::{Needs, Plan, Recorded},
    registry::Entry,
    run::{Coverage, LeftOut, Outcome},
    scenario::{GenerateOptions, Scenario},
    verdict::Verdict,
};

/// A system that a system file describes. Only Reenact's own crates implement it.
pub trait External<S: System>: Sync {
    /// Reads a system file. Returns `None` if a name on the command line is not that of such a file.
    fn read(&self, name: &Path) -> Option<Result<S::Setup, Refused>>;

    /// Returns the function that makes the plans of a system file. One command has one planner, so it can keep what it
    /// learns about the system. A plan must not depend on the plans before it.
    fn planner(&self, setup: &S::Setup, plans: PlansFor) -> Option<FalliblePlanner<S>>;

    /// Returns a planner that gives each plan together with the evidence of the recording runs that it needed. The run
    /// of the plan reports that evidence, too.
    fn planner_with_evidence(&self, setup: &S::Setup, plans: PlansFor) -> Option<PlannerWithEvidence<S>> {
        let planner = self.planner(setup, plans)?;
        Some(Box::new(move |scenario, seed, options| Ok((planner(scenario, seed, options)?, Vec::new()))))
    }

    /// Returns the position of the first of these scenarios and seeds whose plan needs no recording run. `run` begins
    /// with that one, so that its user soon has a verdict.
    fn first_at_hand(&self, _setup: &S::Setup, _wanted: &[(&str, u64)], _options: &GenerateOptions) -> Option<usize> {
        None
    }

    /// Makes the recording runs, and returns the plan of the first one with a violation that is not known.
    fn failed_recording(&self, _setup: &S::Setup) -> Option<Plan<S>> {
        None
    }

    /// Makes the plan of a scenario and a seed, for a system without a planner.
    fn plan(&self, setup: &S::Setup, scenario: &Scenario<S>, seed: u64, options: &GenerateOptions) -> Plan<S> {
        Plan { setup: setup.clone(), ..(scenario.generate)(seed, options) }
    }

    /// Returns the steps, knobs and faults that the random plans of a system file leave out on purpose.
    fn left_out(&self, setup: &S::Setup) -> Vec<LeftOut>;

    /// Returns the parts of a system file that decide which plans the seeds give, as text. The rate of a failure says
    /// nothing about a file for which this text differs.
    fn draws(&self, setup: &S::Setup) -> String {
        setup.identity()
    }

    /// Returns the rows of a list that depend on the system file, and whose names match the pattern.
    fn list(&self, setup: &S::Setup, list: &str, pattern: Option<&str>) -> Option<Result<Vec<Entry>, String>>;

    /// Returns the text that commands print for a term of this system's evidence.
    fn words(&self, term: &Term) -> Option<String> {
        let _ = term;
        None
    }

    /// Returns lines that say what some runs have checked, and what they have not. `coverage` is their sum.
    fn summary(&self, setup: &S::Setup, coverage: &Coverage) -> Vec<String>;

    /// Returns the names of the files that a failing run has used. Its plan keeps their hashes.
    fn used_files(&self, outcome: &Outcome) -> Vec<String>;

    /// Returns the names of the files that the runs of a system file use, as far as that is known before the first one.
    fn programs(&self, setup: &S::Setup) -> Vec<String>;

    /// Returns the path on this host of a file that `used_files` or `programs` has named.
    fn place_of_file(&self, setup: &S::Setup, name: &str) -> PathBuf;

    /// Returns the names that programs can see beside the system file: in the run with this outcome, or else now.
    fn listing(&self, setup: &S::Setup, outcome: Option<&Outcome>) -> Vec<String>;

    /// Returns the directories that `--path` and `--upgrade-path` have named, or the system file in their place.
    fn releases(&self, setup: &S::Setup) -> [Option<PathBuf>; 2] {
        let _ = setup;
        [None, None]
    }

    /// Moves a kept plan to another system file. Returns a sentence for each difference, too.
    fn moved(&self, plan: &Plan<S>, setup: &S::Setup) -> (Plan<S>, Vec<String>) {
        (Plan { setup: setup.with_choices_of(&plan.setup), ..plan.clone() }, Vec::new())
    }

    /// Adds what a failure has needed, beside its steps and its checker.
    fn add_needs(&self, plan: &Plan<S>, failure: &Recorded, evidence: &Evidence, needs: &mut Needs) {
        let _ = (plan, failure, evidence, needs);
    }

    /// Whether a run has had a term of [`Needs::had`].
    fn has_had(&self, plan: &Plan<S>, evidence: &Evidence, term: &Term) -> bool {
        let _ = (plan, evidence, term);
        true
    }

    /// Whether an excuse can hide this failure.
    fn can_hide(&self, excuse: &Term, failure: &Recorded) -> bool {
        let _ = (excuse, failure);
        true
    }

    /// Returns the things in a failing plan that may have caused the failure, in words without commas: kinds of steps,
    /// crash points and choices. Returns `None` if fingerprints tell all causes apart.
    fn ingredients(&self, plan: &Plan<S>, outcome: &Outcome) -> Option<Vec<String>>;

    /// Returns plans with fewer steps that shrinking tries first, each with its simplification in words.
    fn shortcuts(&self, plan: &Plan<S>, outcome: &Outcome) -> Vec<(String, Plan<S>)>;

    /// Returns a plan without its faults. Commands run it after a violation, to see whether the failure needs a fault.
    fn without_faults(&self, plan: &Plan<S>) -> Option<Plan<S>>;

    /// Returns a further line for the report, if the run without faults has failed with this verdict.
    fn advice_without_faults(&self, setup: &S::Setup, verdict: &Verdict) -> Option<String>;

    /// Explains the failure of a plan, with further runs if that helps.
    fn explain(&self, plan: &Plan<S>, asked: Asked<'_>) -> Vec<String>;

    /// Returns the lines of a shell script that repeats the operations of a plan on a real server, if it has any.
    fn script(&self, _plan: &Plan<S>) -> Vec<String> {
        Vec::new()
    }

    /// Returns the lines that the user's own test has printed, if that test has failed the run.
    fn output(&self, _outcome: &Outcome) -> Vec<String> {
        Vec::new()
    }

    /// Whether the command `open` can start a program on the state of a failure.
    fn can_open(&self, _setup: &S::Setup) -> bool {
        true
    }

    /// Whether the program has the command `enter`, which reports then suggest.
    fn can_enter(&self) -> bool;

    /// Returns the variables of the environment without which the workers of earlier builds do not serve this system.
    /// The command `compare` sets them to an empty text.
    fn earlier_worker_variables(&self) -> &'static [&'static str];
}

/// A [`FalliblePlanner`] that also says what its recording runs have missed.
pub type PlannerWithEvidence<S> =
    Box<dyn Fn(&str, u64, &GenerateOptions) -> Result<(Plan<S>, Vec<Row>), Box<Unplanned<S>>> + Send + Sync>;

/// Whether an entry of `known` matches this fingerprint, with any cause.
pub fn may_be_known(entries: &[String], fingerprint: &str) -> bool {
    let entries: Vec<_> = entries.iter().map(|text| known::KnownEntry::parse(text)).collect();
    known::may_accept(&entries, fingerprint)
}

/// The purpose of a planner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PlansFor {
    /// The plans are meant to find failures.
    Failures,
    /// The plans are meant to compare costs. They must cause the same faults and the same load with another setup or
    /// build.
    Costs,
}

/// Whether the user has asked for the explanation of a failure.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub enum Asked<'a> {
    /// The user has not asked. The report of the run with this outcome gets an explanation only if that is cheap.
    No(&'a Outcome),
    /// `shrink` asks for the explanation, and its budget ends at this time.
    Until(Instant),
    /// The user waits for the explanation, however long it takes.
    Fully,
}

/// Returns the `External` interface of a system. If it has none, the deprecated members of [`System`] stand in.
pub(crate) fn of<S: System>() -> &'static dyn External<S> {
    S::external().unwrap_or(&Released(PhantomData))
}

struct Released<S>(PhantomData<S>);

#[allow(deprecated, reason = "systems of users implement these members")]
impl<S: System> External<S> for Released<S> {
    fn read(&self, name: &Path) -> Option<Result<S::Setup, Refused>> {
        S::read_setup(name)
    }

    fn planner(&self, setup: &S::Setup, plans: PlansFor) -> Option<FalliblePlanner<S>> {
        match plans {
            PlansFor::Failures => S::fallible_planner(setup),
            PlansFor::Costs => S::planner_of_costs(setup),
        }
    }

    fn plan(&self, setup: &S::Setup, scenario: &Scenario<S>, seed: u64, options: &GenerateOptions) -> Plan<S> {
        S::generate_for(setup, scenario, seed, options)
    }

    fn left_out(&self, setup: &S::Setup) -> Vec<LeftOut> {
        S::left_out_for(setup)
    }

    fn list(&self, setup: &S::Setup, list: &str, pattern: Option<&str>) -> Option<Result<Vec<Entry>, String>> {
        S::list_of(setup, list, pattern)
    }

    fn summary(&self, setup: &S::Setup, coverage: &Coverage) -> Vec<String> {
        S::summary(setup, coverage)
    }

    fn used_files(&self, outcome: &Outcome) -> Vec<String> {
        S::used_files(outcome)
    }

    fn programs(&self, setup: &S::Setup) -> Vec<String> {
        S::programs(setup)
    }

    fn place_of_file(&self, setup: &S::Setup, name: &str) -> PathBuf {
        S::place_of_file(setup, name)
    }

    fn listing(&self, setup: &S::Setup, outcome: Option<&Outcome>) -> Vec<String> {
        S::listing(setup, outcome)
    }

    fn ingredients(&self, plan: &Plan<S>, outcome: &Outcome) -> Option<Vec<String>> {
        S::ingredients(plan, outcome)
    }

    fn shortcuts(&self, plan: &Plan<S>, outcome: &Outcome) -> Vec<(String, Plan<S>)> {
        S::shortcuts(plan, outcome)
    }

    fn without_faults(&self, plan: &Plan<S>) -> Option<Plan<S>> {
        S::without_faults(plan)
    }

    fn advice_without_faults(&self, setup: &S::Setup, verdict: &Verdict) -> Option<String> {
        S::advice_without_faults(setup, verdict)
    }

    fn explain(&self, plan: &Plan<S>, asked: Asked<'_>) -> Vec<String> {
        match asked {
            Asked::No(_) => S::explain(plan),
            // The report of the failure already had the explanation.
            Asked::Until(_) => Vec::new(),
            Asked::Fully => S::explain_fully(plan),
        }
    }

    fn can_enter(&self) -> bool {
        S::CAN_ENTER
    }

    fn earlier_worker_variables(&self) -> &'static [&'static str] {
        S::EARLIER_WORKER_VARIABLES
    }
}
