//! The public [`Installed`] system of earlier releases, for Rust programs that were written against this crate.
//!
//! Its setup type is [`Description`], which cannot gain fields without breaking those programs. The rest of the crate
//! therefore uses the private [`spec::Installed`] and its `SystemFile`. Each function here converts its arguments, and
//! forwards to the private implementation.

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

use self::description::Description;
use crate::{
    check::ledger::Ledger,
    facts::{Fact, Operation},
    search::{self, FAULTS},
    spec::{self, Installed as PrivateInstalled, steps::Action},
};

/// Installed (unmodified Linux) programs as a [`System`] under test. A [`Description`] says which programs to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installed;

/// The default scenario, `faults`, which generates random plans. This copy returns them as the released plan type.
const FAULTS_SCENARIO: Scenario<Installed> = Scenario {
    name: FAULTS.name,
    doc: FAULTS.doc,
    histories: FAULTS.histories,
    generate: |seed, options| to_released_plan((FAULTS.generate)(seed, options)),
};

impl System for Installed {
    const COMMAND: &'static str = PrivateInstalled::COMMAND;
    const NAME: &'static str = PrivateInstalled::NAME;
    const NEEDS_SYSTEM_FILE: bool = PrivateInstalled::NEEDS_SYSTEM_FILE;
    const RUN_TIMEOUT: Duration = PrivateInstalled::RUN_TIMEOUT;
    const MANAGES_PROCESSES: bool = PrivateInstalled::MANAGES_PROCESSES;

    type Setup = Description;
    type Action = Action;
    type Fact = Fact;
    type ClientEvent = Operation;
    type Topic = ();
    type Context = ();
    type State = Ledger;

    fn run(plan: &Plan<Self>, options: &RunOptions) -> Outcome {
        PrivateInstalled::run(&to_private_plan(plan), options)
    }

    fn run_within(plan: &Plan<Self>, options: &RunOptions, limit: Duration) -> Outcome {
        PrivateInstalled::run_within(&to_private_plan(plan), options, limit)
    }

    fn external() -> Option<&'static dyn External<Self>> {
        Some(&Self)
    }

    fn explain(plan: &Plan<Self>) -> Vec<String> {
        <PrivateInstalled as System>::explain(&to_private_plan(plan))
    }

    fn subjects(event: &Event<Self>, state: &Ledger) -> Vec<Subject> {
        PrivateInstalled::subjects(&events::to_private_event(event), state)
    }

    fn may_shrink(original: &Plan<Self>, smaller: &Plan<Self>) -> bool {
        PrivateInstalled::may_shrink(&to_private_plan(original), &to_private_plan(smaller))
    }

    fn swarm() -> &'static Scenario<Self> {
        const { &FAULTS_SCENARIO }
    }

    fn checks() -> &'static [CheckSpec<Self>] {
        events::CHECKS
    }

    fn facts() -> Vec<FactSpec> {
        PrivateInstalled::facts()
    }

    fn fact_index(fact: &Fact) -> usize {
        PrivateInstalled::fact_index(fact)
    }

    fn fact_name(fact: &Fact) -> &'static str {
        PrivateInstalled::fact_name(fact)
    }

    fn fact_field<'a>(fact: &'a Fact, name: &str) -> Option<Value<'a>> {
        PrivateInstalled::fact_field(fact, name)
    }

    fn fact_in_words(fact: &Fact) -> Option<String> {
        PrivateInstalled::fact_in_words(fact)
    }

    fn topic(_: &Event<Self>) {}

    fn lists() -> Vec<List> {
        PrivateInstalled::lists()
    }

    fn failpoints() -> Catalog {
        PrivateInstalled::failpoints()
    }

    fn generate_for(system: &Description, _: &Scenario<Self>, seed: u64, options: &GenerateOptions) -> Plan<Self> {
        to_released_plan(search::Planner::new(&system.to_system_file()).plan(FAULTS.name, seed, options))
    }

    fn planner(system: &Description) -> Option<Planner<Self>> {
        let planner = search::Planner::new(&system.to_system_file());
        Some(Box::new(move |scenario, seed, options| to_released_plan(planner.plan(scenario, seed, options))))
    }

    fn knobs() -> &'static [KnobSpec] {
        PrivateInstalled::knobs()
    }

    fn left_out() -> Vec<LeftOut> {
        <PrivateInstalled as System>::left_out()
    }

    fn timeline_facts() -> &'static [&'static str] {
        PrivateInstalled::timeline_facts()
    }
}

/// Converts a plan of the released [`Installed`] to the private type that the rest of the crate uses. This parses the
/// plan's system file again.
fn to_private_plan(plan: &Plan<Installed>) -> Plan<spec::Installed> {
    convert_plan(plan.clone(), |setup| setup.to_system_file())
}

/// Converts a plan of the crate's private system type to the released one.
fn to_released_plan(plan: Plan<spec::Installed>) -> Plan<Installed> {
    convert_plan(plan, Description::from_system_file)
}

/// Changes the system type of a plan. Only the setup (the parsed system file) needs converting, because both types have
/// the same steps.
fn convert_plan<A, B>(plan: Plan<A>, convert_setup: fn(A::Setup) -> B::Setup) -> Plan<B>
where
    A: System<Action = Action>,
    B: System<Action = Action>,
{
    let Plan { scenario, history, seed, defects, test_defects, setup, knobs, trigger, steps, recorded } = plan;
    let setup = convert_setup(setup);
    Plan { scenario, history, seed, defects, test_defects, setup, knobs, trigger, steps, recorded }
}
