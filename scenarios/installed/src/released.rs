//! The released `Installed`, for programs that are written against this crate.
//!
//! Its setup is a [`Description`], which cannot get further fields. So no other module uses these types: each function
//! here converts its arguments, and calls the private [`spec::Installed`].

pub mod description;
mod events;
mod external;

use std::time::Duration;

use failpoints::Catalog;
use harness::{
    GenerateOptions, Outcome, Plan, RunOptions, Scenario, System,
    check::CheckSpec,
    event::{Event, Value},
    plan::{FactSpec, KnobSpec},
    registry::List,
    report::Subject,
    run::LeftOut,
    system::{External, Planner},
};

use self::description::{Description, view};
use crate::{
    check::ledger::Ledger,
    facts::{Fact, Operation},
    search::{self, FAULTS},
    spec::{self, Installed as Private, steps::Action},
};

/// A system of installed programs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installed;

const SWARM: Scenario<Installed> = Scenario {
    name: FAULTS.name,
    doc: FAULTS.doc,
    histories: FAULTS.histories,
    generate: |seed, options| released((FAULTS.generate)(seed, options)),
};

impl System for Installed {
    const COMMAND: &'static str = Private::COMMAND;
    const NAME: &'static str = Private::NAME;
    const NEEDS_SYSTEM_FILE: bool = Private::NEEDS_SYSTEM_FILE;
    const RUN_TIMEOUT: Duration = Private::RUN_TIMEOUT;
    const MANAGES_PROCESSES: bool = Private::MANAGES_PROCESSES;

    type Setup = Description;
    type Action = Action;
    type Fact = Fact;
    type ClientEvent = Operation;
    type Topic = ();
    type Context = ();
    type State = Ledger;

    fn run(plan: &Plan<Self>, options: &RunOptions) -> Outcome {
        Private::run(&private(plan), options)
    }

    fn run_within(plan: &Plan<Self>, options: &RunOptions, limit: Duration) -> Outcome {
        Private::run_within(&private(plan), options, limit)
    }

    fn external() -> Option<&'static dyn External<Self>> {
        Some(&Self)
    }

    fn explain(plan: &Plan<Self>) -> Vec<String> {
        <Private as System>::explain(&private(plan))
    }

    fn subjects(event: &Event<Self>, state: &Ledger) -> Vec<Subject> {
        Private::subjects(&events::private(event), state)
    }

    fn may_shrink(original: &Plan<Self>, smaller: &Plan<Self>) -> bool {
        Private::may_shrink(&private(original), &private(smaller))
    }

    fn swarm() -> &'static Scenario<Self> {
        const { &SWARM }
    }

    fn checks() -> &'static [CheckSpec<Self>] {
        events::CHECKS
    }

    fn facts() -> Vec<FactSpec> {
        Private::facts()
    }

    fn fact_index(fact: &Fact) -> usize {
        Private::fact_index(fact)
    }

    fn fact_name(fact: &Fact) -> &'static str {
        Private::fact_name(fact)
    }

    fn fact_field<'a>(fact: &'a Fact, name: &str) -> Option<Value<'a>> {
        Private::fact_field(fact, name)
    }

    fn fact_in_words(fact: &Fact) -> Option<String> {
        Private::fact_in_words(fact)
    }

    fn topic(_: &Event<Self>) {}

    fn lists() -> Vec<List> {
        Private::lists()
    }

    fn failpoints() -> Catalog {
        Private::failpoints()
    }

    fn generate_for(system: &Description, _: &Scenario<Self>, seed: u64, options: &GenerateOptions) -> Plan<Self> {
        released(search::Planner::new(&system.file()).plan(FAULTS.name, seed, options))
    }

    fn planner(system: &Description) -> Option<Planner<Self>> {
        let planner = search::Planner::new(&system.file());
        Some(Box::new(move |scenario, seed, options| released(planner.plan(scenario, seed, options))))
    }

    fn knobs() -> &'static [KnobSpec] {
        Private::knobs()
    }

    fn left_out() -> Vec<LeftOut> {
        <Private as System>::left_out()
    }

    fn timeline_facts() -> &'static [&'static str] {
        Private::timeline_facts()
    }
}

fn private(plan: &Plan<Installed>) -> Plan<spec::Installed> {
    converted(plan.clone(), |setup| setup.file())
}

fn released(plan: Plan<spec::Installed>) -> Plan<Installed> {
    converted(plan, view)
}

fn converted<A, B>(plan: Plan<A>, convert: fn(A::Setup) -> B::Setup) -> Plan<B>
where
    A: System<Action = Action>,
    B: System<Action = Action>,
{
    let Plan { scenario, history, seed, defects, test_defects, setup, knobs, trigger, steps, recorded } = plan;
    Plan { scenario, history, seed, defects, test_defects, setup: convert(setup), knobs, trigger, steps, recorded }
}
