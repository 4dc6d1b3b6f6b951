//! The released interface for systems that are described by a system file.
//!
//! [`External`] is frozen, so that code written against it keeps compiling. Commands reach it only through the adapter
//! in `any/released`, and new hooks belong in [`Backend`](crate::any::Backend).

use std::{
    marker::PhantomData,
    path::{Path, PathBuf},
    time::Instant,
};

use super::{FalliblePlanner, Setup as _, System, Unplanned};
use crate::{
    error::Refused,
    evidence::{Evidence, Row, Term},
    known,
    plan::{Needs, Plan, Recorded},
    registry::Entry,
    run::{Coverage, LeftOut, Outcome},
    scenario::{GenerateOptions, Scenario},
    verdict::Verdict,
};

/// The operations of a system that is described by a system file. Only Reenact's own crates implement this trait.
pub trait External<S: System>: Sync {
    /// Parses the system file at `name`. Returns `None` if this command-line argument does not name a system file.
    fn read(&self, name: &Path) -> Option<Result<S::Setup, Refused>>;

    /// Returns the function that generates plans for a system file, or `None` if the scenarios' own generators do that.
    ///
    /// A command creates one planner, so the planner can cache what it learns about the system. A plan must not depend
    /// on which plans were generated before it.
    fn planner(&self, setup: &S::Setup, plans: PlansFor) -> Option<FalliblePlanner<S>>;

    /// Returns a function that generates plans, like [`External::planner`]. With each plan, it also returns coverage
    /// data from the recording runs (which find places to inject faults). That data is added to the evidence in the
    /// result of the plan's run.
    fn planner_with_evidence(&self, setup: &S::Setup, plans: PlansFor) -> Option<PlannerWithEvidence<S>> {
        let planner = self.planner(setup, plans)?;
        Some(Box::new(move |scenario, seed, options| Ok((planner(scenario, seed, options)?, Vec::new()))))
    }

    /// Returns the index of the first scenario and seed whose plan can be generated without a recording run (an extra
    /// run that finds places to inject faults). The `run` command starts with that plan, so that the user gets a first
    /// verdict quickly.
    fn first_at_hand(
        &self,
        _setup: &S::Setup,
        _candidates: &[(&str, u64)],
        _options: &GenerateOptions,
    ) -> Option<usize> {
        None
    }

    /// Performs the recording runs, which find places to inject faults. Returns the plan of the first such run that
    /// finds a bug, unless the user listed that failure under `known`.
    fn failed_recording(&self, _setup: &S::Setup) -> Option<Plan<S>> {
        None
    }

    /// Generates the plan for a scenario and a seed. This is used if [`External::planner`] returns `None`.
    fn plan(&self, setup: &S::Setup, scenario: &Scenario<S>, seed: u64, options: &GenerateOptions) -> Plan<S> {
        Plan { setup: setup.clone(), ..(scenario.generate)(seed, options) }
    }

    /// Returns the steps, settings and faults that random plans deliberately omit for this system file, so that
    /// campaigns do not report them as gaps in coverage.
    fn left_out(&self, setup: &S::Setup) -> Vec<LeftOut>;

    /// Returns, as text, the parts of a system file that determine which plan each seed generates. A failure rate
    /// measured with one file does not apply to a file for which this text differs.
    fn draws(&self, setup: &S::Setup) -> String {
        setup.identity()
    }

    /// Returns the rows that the `list` command prints for the list named `list`, filtered by the name `pattern`.
    /// Returns `None` if that list does not depend on the system file.
    fn list(&self, setup: &S::Setup, list: &str, pattern: Option<&str>) -> Option<Result<Vec<Entry>, String>>;

    /// Returns the text to print for a [`Term`], a structured identifier such as `["fault", "kill"]`. Returns `None` if
    /// the system has no wording for it.
    fn words(&self, term: &Term) -> Option<String> {
        let _ = term;
        None
    }

    /// Returns summary lines that say what a set of runs checked and did not check. `coverage` is the total over those
    /// runs.
    fn summary(&self, setup: &S::Setup, coverage: &Coverage) -> Vec<String>;

    /// Returns the names of the host files that a failing run used. The saved plan records their hashes.
    fn used_files(&self, outcome: &Outcome) -> Vec<String>;

    /// Returns the names of the host files, such as binaries and scripts, that runs of this system file will use, as
    /// far as they are known before the first run.
    fn programs(&self, setup: &S::Setup) -> Vec<String>;

    /// Converts a file name returned by `used_files` or `programs` to its path on this host.
    fn place_of_file(&self, setup: &S::Setup, name: &str) -> PathBuf;

    /// Returns the file names that programs can see in the system file's directory: those that the run with `outcome`
    /// saw, or the current ones if `outcome` is `None`.
    fn listing(&self, setup: &S::Setup, outcome: Option<&Outcome>) -> Vec<String>;

    /// Returns the directories of the release under test and of the release to upgrade to. They come from `--path` and
    /// `--upgrade-path`, or else from the system file.
    fn releases(&self, setup: &S::Setup) -> [Option<PathBuf>; 2] {
        let _ = setup;
        [None, None]
    }

    /// Returns a copy of the saved `plan` whose system file is replaced by `setup`, and a sentence for each difference
    /// between the two files.
    fn moved(&self, plan: &Plan<S>, setup: &S::Setup) -> (Plan<S>, Vec<String>) {
        (Plan { setup: setup.with_choices_of(&plan.setup), ..plan.clone() }, Vec::new())
    }

    /// Adds the system-specific conditions of a failure to `needs`, such as its workload. A later pass counts only if
    /// it meets them. The caller has already filled in the steps and the checker.
    fn add_needs(&self, plan: &Plan<S>, failure: &Recorded, evidence: &Evidence, needs: &mut Needs) {
        let _ = (plan, failure, evidence, needs);
    }

    /// Whether the run with this `evidence` met `term`, one of the conditions of an earlier failure in [`Needs::had`].
    fn has_had(&self, plan: &Plan<S>, evidence: &Evidence, term: &Term) -> bool {
        let _ = (plan, evidence, term);
        true
    }

    /// Whether an excuse (an event that relaxes one rule of a checker) could keep this failure from being reported.
    fn can_hide(&self, excuse: &Term, failure: &Recorded) -> bool {
        let _ = (excuse, failure);
        true
    }

    /// Returns labels for the parts of a failing plan that may have caused the failure: kinds of steps, crash points,
    /// and the values that the plan picked from lists in the system file. The labels distinguish failures with the same
    /// fingerprint, and contain no commas.
    ///
    /// Returns `None` if fingerprints alone distinguish this system's failures.
    fn ingredients(&self, plan: &Plan<S>, outcome: &Outcome) -> Option<Vec<String>>;

    /// Returns plans with fewer steps that `shrink` tries before its general search, each with a description of the
    /// change.
    fn shortcuts(&self, plan: &Plan<S>, outcome: &Outcome) -> Vec<(String, Plan<S>)>;

    /// Returns a copy of the plan without its faults. Commands run it after a violation, to see whether the failure
    /// depends on a fault. Returns `None` if the system does not support that.
    fn without_faults(&self, plan: &Plan<S>) -> Option<Plan<S>>;

    /// Returns an extra line of advice for the report when the plan also fails without its faults, with this `verdict`.
    fn advice_without_faults(&self, setup: &S::Setup, verdict: &Verdict) -> Option<String>;

    /// Returns report lines that explain why a plan fails. This may perform more runs, as far as `asked` allows.
    fn explain(&self, plan: &Plan<S>, asked: Asked<'_>) -> Vec<String>;

    /// Returns the lines of a shell script that repeats the plan's operations on a real server. The result is empty if
    /// the plan has no such operations.
    fn script(&self, _plan: &Plan<S>) -> Vec<String> {
        Vec::new()
    }

    /// Returns the lines that the user's own test printed, if that test is why the run failed.
    fn output(&self, _outcome: &Outcome) -> Vec<String> {
        Vec::new()
    }

    /// Whether the `open` command can start a program on the state that a failing run of this system file leaves
    /// behind.
    fn can_open(&self, _setup: &S::Setup) -> bool {
        true
    }

    /// Whether this binary has the `enter` command, which runs the user's commands on the machines of a replayed run.
    /// If so, failure reports suggest it.
    fn can_enter(&self) -> bool;

    /// Returns the environment variables that a worker process from an earlier Reenact build needs in order to serve
    /// this system. `compare` sets them to the empty string.
    fn earlier_worker_variables(&self) -> &'static [&'static str];
}

/// A [`FalliblePlanner`] that returns rows of evidence with each plan, such as the crash points that the plan aims at.
pub type PlannerWithEvidence<S> =
    Box<dyn Fn(&str, u64, &GenerateOptions) -> Result<(Plan<S>, Vec<Row>), Box<Unplanned<S>>> + Send + Sync>;

/// Whether any of the `known` entries of a system file (the failures that the user accepts) matches this fingerprint.
/// An entry may also require a cause, such as a kind of step, which this function ignores.
pub fn may_be_known(entries: &[String], fingerprint: &str) -> bool {
    let entries: Vec<_> = entries.iter().map(|text| known::KnownEntry::parse(text)).collect();
    known::may_accept(&entries, fingerprint)
}

/// The purpose for which a planner generates plans.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PlansFor {
    /// To find failures.
    Failures,
    /// To compare costs with `compare`. The plans must cause the same faults and the same load with another setup or
    /// build.
    Costs,
}

/// Whether the user asked for the explanation of a failure, which determines how much time it may take.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub enum Asked<'a> {
    /// The user did not ask. The report for the run with this outcome includes an explanation only if that is cheap.
    No(&'a Outcome),
    /// `shrink` asked for the explanation, and its time budget ends at this instant.
    Until(Instant),
    /// The user asked for the explanation, and waits however long it takes.
    Fully,
}

/// Returns the system's own [`External`] implementation, or else one that calls the deprecated members of [`System`].
pub(crate) fn for_system<S: System>() -> &'static dyn External<S> {
    S::external().unwrap_or(&DeprecatedMembers(PhantomData))
}

/// Implements [`External`] by calling the deprecated members of [`System`], for systems that provide no `External` of
/// their own.
struct DeprecatedMembers<S>(PhantomData<S>);

#[allow(deprecated, reason = "systems of users implement these members")]
impl<S: System> External<S> for DeprecatedMembers<S> {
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
            // The failure's report already included the explanation, so `shrink` does not repeat it.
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
