//! Connects installed programs to the harness, by implementing its `System` and `Backend` traits.
//!
//! `System`, in this file, lists the steps, events, knobs and checkers, and runs a plan. `Backend` adds the methods
//! that commands need for system files and failures. The child modules implement those methods:
//!
//! | module | purpose |
//! |---|---|
//! | `backend` | implements `Backend`, mostly by forwarding to the other modules |
//! | `explain` | adds explanations to the report of a failure |
//! | `known` | confirms with control runs that a failure is the bug that a `known` entry describes |
//! | `shrink` | proposes smaller versions of a failing plan |
//! | `faults` | lists the faults that a failing run injected, and builds plans with a subset of them |
//! | `cuts` | cuts a failing plan down to one suspected fault |
//! | `regression` | decides whether a saved plan's pass on a later build means that its bug is fixed |
//! | `functions`, `scenarios` | produce the output of `list functions` and `list scenarios` |

mod backend;
mod cuts;
pub mod explain;
mod faults;
mod functions;
mod known;
pub mod regression;
mod scenarios;
pub mod shrink;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use failpoints::Catalog;
use harness::{
    Outcome, Plan, RunOptions, Scenario, System,
    check::CheckSpec,
    error::Refused,
    event::{Event, Value},
    losses::Effort,
    plan::{FactSpec, KnobSpec},
    registry::{Entry, List},
    run::{LeftOut, Target},
    system::{self, PlansFor},
};

use self::shrink::{delays, holds};
use crate::{
    check::{self, ledger::Ledger},
    facts::{Fact, Operation},
    run,
    search::{self, FAULTS, Planner},
    spec::{
        Installed, KEYS, SystemFile, defects,
        faults::expected_step_kinds,
        file, knobs,
        steps::{Action, StepKind},
    },
};

impl System for Installed {
    const COMMAND: &'static str = "cargo reenact";
    const NAME: &'static str = "installed";
    const NEEDS_SYSTEM_FILE: bool = true;
    /// Longer than the default, because real programs run more slowly than systems that are simulated in-process.
    const RUN_TIMEOUT: Duration = Duration::from_secs(600);
    const MANAGES_PROCESSES: bool = true;

    type Setup = SystemFile;
    type Action = Action;
    type Fact = Fact;
    type ClientEvent = Operation;
    type Topic = ();
    type Context = ();
    type State = Ledger;

    fn run(plan: &Plan<Self>, options: &RunOptions) -> Outcome {
        run::run_plan(plan, options, None)
    }

    fn run_within(plan: &Plan<Self>, options: &RunOptions, limit: Duration) -> Outcome {
        // The search for lost writes saves none of its runs.
        let disks = if options.losses.is_some() { run::FinalDisks::Dropped } else { run::FinalDisks::InResult };
        run::run_leaving_disks(plan, options, Some(limit), &disks)
    }

    fn backend() -> Option<harness::system::BackendHandle> {
        Some(harness::any::handle(&Self))
    }

    fn explain(plan: &Plan<Self>) -> Option<Vec<String>> {
        Some(explain::lost_write_lines(plan, Effort::Calls(explain::LOST_WRITE_SEARCH_CALLS_MAX)))
    }

    fn subjects(event: &Event<Self>, _: &Ledger) -> Vec<harness::report::Subject> {
        explain::event_subjects(event)
    }

    fn may_shrink(original: &Plan<Self>, smaller: &Plan<Self>) -> bool {
        holds::longest_hold(smaller) <= holds::longest_hold(original) && delays::keeps_delays_skipped(smaller, original)
    }

    fn swarm() -> &'static Scenario<Self> {
        const { &FAULTS }
    }

    fn checks() -> &'static [CheckSpec<Self>] {
        check::CHECK_SPECS
    }

    fn facts() -> Vec<FactSpec> {
        Fact::specs()
    }

    fn fact_index(fact: &Fact) -> usize {
        fact.index()
    }

    fn fact_name(fact: &Fact) -> &'static str {
        fact.name()
    }

    fn fact_field<'a>(fact: &'a Fact, name: &str) -> Option<Value<'a>> {
        fact.field(name)
    }

    fn fact_in_words(fact: &Fact) -> Option<String> {
        Some(fact.in_words())
    }

    fn topic(_: &Event<Self>) {}

    fn lists() -> Vec<List> {
        vec![
            List { name: "keys", entries: list_keys },
            List { name: "calls", entries: list_system_calls },
            functions::LIST,
        ]
    }

    fn failpoints() -> Catalog {
        Catalog { sites: &[], defects: &[defects::TABLE] }
    }

    fn knobs() -> &'static [KnobSpec] {
        knobs::TABLE
    }

    fn left_out() -> Vec<LeftOut> {
        omitted_steps(&[])
    }

    fn timeline_facts() -> &'static [&'static str] {
        &[
            "silent",
            "ended",
            "alarm",
            "power-lost",
            "judged",
            "not-stopped",
            "admin-step",
            "admin-ended",
            "excused",
            "damaged",
            "lost",
            "enters",
            "returns",
            "call-failed",
            "held",
            "delayed",
            "applies",
            "state-differs",
        ]
    }
}

/// Reads and parses the system file or compose file that a command-line argument names. Returns `None` if the argument
/// stands for something else, such as a scenario.
pub fn read_system_file(name: &Path) -> Option<Result<SystemFile, Refused>> {
    if !file::names_system_file(name) {
        return None;
    }
    Some(file::read(name).map_err(Refused::from))
}

/// Returns the function that generates a random plan for this system file from a scenario and a seed. `purpose` says
/// whether the plans are meant to find failures, or to measure costs for `compare`.
pub fn planner(system: &SystemFile, purpose: PlansFor) -> system::Planner<Installed> {
    let planner = if purpose == PlansFor::Costs { Planner::new(system).for_compare() } else { Planner::new(system) };
    Box::new(move |scenario, seed, options| planner.plan_with_evidence(scenario, seed, options))
}

/// Returns the rows that `list scenarios` or `list functions` prints for a system file, filtered by `pattern`. Returns
/// `None` for the other lists, which do not depend on the file.
pub fn list_entries(system: &SystemFile, list: &str, pattern: Option<&str>) -> Option<Result<Vec<Entry>, String>> {
    if list == "scenarios" {
        Some(Ok(scenarios::list_scenarios(system, pattern)))
    } else if list == functions::LIST.name {
        Some(functions::list_functions(system, pattern).map_err(|error| error.to_string()))
    } else {
        None
    }
}

/// Returns two directories with programs: that of the release under test, and that of the release to upgrade to. Each
/// is `None` unless the system file, `--path` or `--upgrade-path` sets it.
pub fn release_directories(system: &SystemFile) -> [Option<PathBuf>; 2] {
    [&system.paths.first, &system.paths.upgrade].map(|directory| directory.as_ref().map(Into::into))
}

/// Returns the kinds of steps and the knobs (plan settings) that random plans for this system file are not expected to
/// use, each with a reason, so that a `fuzz` campaign does not count them as gaps in its coverage.
pub fn omitted_steps_and_knobs(system: &SystemFile) -> Vec<LeftOut> {
    let reason = "the system file does not ask for it";
    let knobs = search::knobs_left_out(system).into_iter().map(|name| LeftOut { target: Target::Knob, name, reason });
    omitted_steps(&expected_step_kinds(system)).into_iter().chain(knobs).collect()
}

/// Returns a [`LeftOut`] entry for every kind of step except those that random plans are `expected` to use. The omitted
/// kinds then do not count as gaps in coverage.
fn omitted_steps(expected: &[StepKind]) -> Vec<LeftOut> {
    let omitted = StepKind::ALL.iter().filter(|kind| !expected.contains(kind));
    let reason = "the system file does not ask for it, or the system has no use for it";
    omitted.map(|kind| LeftOut { target: Target::Step, name: kind.as_str(), reason }).collect()
}

/// Returns the rows of `list keys`: each key that a system file may contain, with its meaning, syntax and default.
fn list_keys() -> Vec<Entry> {
    let to_entry = |&(table, key, default, meaning): &(&str, &str, &str, &str)| {
        let syntax = match table {
            "node" | "admin" | "invariant" | "scenario" => format!("{table}.NAME.{key} = …"),
            "workload" => format!("workload.KIND.{key} = …"),
            "do" => format!("admin.NAME.steps = [{{ do = \"{key}\" }}]"),
            _ => format!("{table}.{key} = …"),
        };
        let entry = Entry::new(format!("{table}.{key}"), meaning, syntax);
        if default.is_empty() { entry } else { entry.with("default", default) }
    };
    KEYS.iter().map(to_entry).collect()
}

/// Returns the rows of `list calls`: each Linux system call, and how well the simulated machines support it.
fn list_system_calls() -> Vec<Entry> {
    let calls = machine::CALLS.iter().map(|call| (call.name(), call.support.to_string()));
    calls.map(|(name, support)| Entry::new(name, support, format!("man 2 {name}"))).collect()
}
