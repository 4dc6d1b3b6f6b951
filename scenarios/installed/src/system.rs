//! Installed programs as a system for the harness.

mod backend;
pub mod explain;
mod faults;
mod functions;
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
    any::Backend,
    check::CheckSpec,
    cli::input::Refused,
    event::{Event, Value},
    losses::Effort,
    plan::{FactSpec, KnobSpec},
    registry::{Entry, List},
    run::{LeftOut, Target},
    system::{PlannerWithEvidence, PlansFor},
};

use self::shrink::{delays, holds};
use crate::{
    check::{self, ledger::Ledger},
    facts::{Fact, Operation},
    run,
    search::{self, FAULTS, Planner},
    spec::{
        Installed, KEYS, SystemFile, defects,
        faults::drawn,
        file, knobs,
        steps::{Action, Kind},
    },
};

impl System for Installed {
    const COMMAND: &'static str = "cargo reenact";
    const NAME: &'static str = "installed";
    const NEEDS_SYSTEM_FILE: bool = true;
    /// Real programs take longer than simulated ones.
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
        run::outside(plan, options, None).into()
    }

    fn run_within(plan: &Plan<Self>, options: &RunOptions, limit: Duration) -> Outcome {
        run::outside(plan, options, Some(limit)).into()
    }

    fn backend() -> Option<&'static dyn Backend> {
        Some(&Self)
    }

    fn explain(plan: &Plan<Self>) -> Vec<String> {
        explain::losses(plan, Effort::Calls(explain::CALLS_MAX))
    }

    fn subjects(event: &Event<Self>, _: &Ledger) -> Vec<harness::report::Subject> {
        explain::subjects(event)
    }

    fn may_shrink(original: &Plan<Self>, smaller: &Plan<Self>) -> bool {
        holds::longest_hold(smaller) <= holds::longest_hold(original) && delays::has_no_more(smaller, original)
    }

    fn swarm() -> &'static Scenario<Self> {
        const { &FAULTS }
    }

    fn checks() -> &'static [CheckSpec<Self>] {
        check::ALL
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
        let entries = || {
            let rows = machine::CALLS.iter().map(|call| (call.name(), call.support.to_string()));
            rows.map(|(name, support)| Entry::new(name, support, format!("man 2 {name}"))).collect()
        };
        vec![List { name: "keys", entries: keys }, List { name: "calls", entries }, functions::LIST]
    }

    fn failpoints() -> Catalog {
        Catalog { sites: &[], defects: &[defects::TABLE] }
    }

    fn knobs() -> &'static [KnobSpec] {
        knobs::TABLE
    }

    fn left_out() -> Vec<LeftOut> {
        left_out(&[])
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

/// Reads a system file. Returns `None` if a name on the command line is not that of such a file.
pub fn read(name: &Path) -> Option<Result<SystemFile, Refused>> {
    file::is_named(name).then(|| file::read(name).map_err(Refused::from))
}

/// Returns the function that makes the plans of a system file.
pub fn planner(system: &SystemFile, plans: PlansFor) -> PlannerWithEvidence<Installed> {
    let planner = if plans == PlansFor::Costs { Planner::new(system).of_costs() } else { Planner::new(system) };
    Box::new(move |scenario, seed, options| planner.plan_with_evidence(scenario, seed, options))
}

/// Returns the rows of a list that depend on the system file. The released `External` takes the error as text.
pub fn list(system: &SystemFile, list: &str, pattern: Option<&str>) -> Option<Result<Vec<Entry>, String>> {
    match list {
        "scenarios" => Some(Ok(scenarios::of(system, pattern))),
        _ => (list == functions::LIST.name).then(|| functions::of(system, pattern).map_err(|error| error.to_string())),
    }
}

/// Returns the directories of the first release and of the other one.
pub fn releases(system: &SystemFile) -> [Option<PathBuf>; 2] {
    [&system.paths.first, &system.paths.upgrade].map(|directory| directory.as_ref().map(Into::into))
}

/// Returns the steps and the knobs that the random plans of a system file leave out.
pub fn left_out_by(system: &SystemFile) -> Vec<LeftOut> {
    let reason = "the system file does not ask for it";
    let knobs = search::knobs_left_out(system).into_iter().map(|name| LeftOut { target: Target::Knob, name, reason });
    left_out(&drawn(system)).into_iter().chain(knobs).collect()
}

/// The keys of the system file.
fn keys() -> Vec<Entry> {
    let entry = |&(table, key, default, meaning): &(&str, &str, &str, &str)| {
        let line = match table {
            "node" | "admin" | "invariant" => format!("{table}.NAME.{key} = …"),
            "workload" => format!("workload.KIND.{key} = …"),
            "do" => format!("admin.NAME.steps = [{{ do = \"{key}\" }}]"),
            _ => format!("{table}.{key} = …"),
        };
        let entry = Entry::new(format!("{table}.{key}"), meaning, line);
        if default.is_empty() { entry } else { entry.with("default", default) }
    };
    KEYS.iter().map(entry).collect()
}

/// The kinds of steps that are not drawn.
fn left_out(drawn: &[Kind]) -> Vec<LeftOut> {
    let left = Kind::ALL.iter().filter(|kind| !drawn.contains(kind));
    let reason = "the system file does not ask for it, or the system has no use for it";
    left.map(|kind| LeftOut { target: Target::Step, name: kind.as_str(), reason }).collect()
}
