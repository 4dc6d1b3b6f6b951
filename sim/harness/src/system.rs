//! The interface between the harness and a system under test.
//!
//! [`System`] joins the tables of a system with the function that runs a plan. A small system uses
//! `()` for every part that it does not need.

pub(crate) mod external;
mod named;
mod planners;
mod setup;

use std::{
    collections::BTreeSet,
    fmt,
    path::{Path, PathBuf},
    time::Duration,
};

use failpoints::Points;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    any::Backend,
    check::CheckSpec,
    cli::{
        called,
        defects::{self, Mutations},
        input,
    },
    event::{Event, Header, Value},
    losses,
    plan::{Action, FactSpec, KnobSpec, Plan, Words},
    registry::{Entry, List},
    renamed::Renamed,
    report::Subject,
    run::{Coverage, LeftOut, Outcome, RunOptions},
    scenario::{GenerateOptions, Scenario},
    trigger::PatternSpec,
    verdict::Verdict,
};

#[doc(hidden)]
pub use external::{Asked, External, PlannerWithEvidence, PlansFor, may_be_known};

#[doc(hidden)]
pub use crate::cli::campaign::known::{KnownEntry, always_accepts, may_accept};
pub use named::Named;
pub use planners::{FalliblePlanner, Planner, Unplanned};
pub use setup::Setup;

/// A system under test.
pub trait System: Clone + fmt::Debug + Eq + Send + Sync + 'static {
    /// The command with which cargo starts the program: `cargo reenact`. If it is empty, lines to
    /// copy have the path of the program instead.
    const COMMAND: &'static str;

    /// The name by which plans and corpora say that they belong to this system. Only a program with several
    /// systems needs it.
    const NAME: &'static str = "";

    /// Whether the system has no plans without a system file.
    const NEEDS_SYSTEM_FILE: bool = false;

    /// The default of `--run-timeout`.
    const RUN_TIMEOUT: Duration = Duration::from_secs(120);

    /// The command that started the program, for lines to copy.
    fn command() -> String {
        called::command(Self::COMMAND)
    }

    /// Whether the system itself reports the starts of its processes, and its checkers check how they end. Otherwise
    /// the simulator reports the starts, and a process that panics or returns an error fails the run.
    const MANAGES_PROCESSES: bool = false;

    /// The sections of a plan that only this system has, such as its processes and its workload.
    type Setup: Setup;
    /// The actions of steps. [`actions!`](crate::actions) makes this type.
    type Action: Action;
    /// The events that processes report about themselves.
    type Fact: Clone + fmt::Debug + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static;
    /// The events that clients report.
    type ClientEvent: ClientEvent;
    /// Groups of events; a checker subscribes to some of them.
    type Topic: Topic;
    /// State that all checkers share.
    type Context: Context<Self>;
    /// State that the run itself needs, such as the current leaders.
    type State: State<Self>;

    /// Runs one plan. The outcome depends on the plan and on nothing else.
    fn run(plan: &Plan<Self>, options: &RunOptions) -> Outcome;

    /// Runs one plan in a worker process. The run should end after the real time `limit`, and say what was busy. The
    /// worker is killed a few seconds later.
    fn run_within(plan: &Plan<Self>, options: &RunOptions, limit: Duration) -> Outcome {
        let _ = limit;
        Self::run(plan, options)
    }

    /// The names of the processes, if the setup is [`Named`]. Steps can name them.
    fn processes() -> &'static [&'static str] {
        &["node"]
    }

    /// The names of processes that no step stops, such as clients, if the setup is [`Named`].
    fn clients() -> &'static [&'static str] {
        &[]
    }

    /// The scenarios that commands run if none is named, in the order of lists. A system without
    /// any runs random plans.
    fn scenarios() -> &'static [&'static Scenario<Self>] {
        &[]
    }

    /// The scenario of random plans, which the commands `fuzz` and `defects` run. Its generator can
    /// be [`generate::random`](crate::generate::random).
    fn swarm() -> &'static Scenario<Self>;

    /// The checkers, in the order in which they see an event.
    fn checks() -> &'static [CheckSpec<Self>];

    /// The kinds of facts. [`System::fact_index`] is a position in this list.
    fn facts() -> Vec<FactSpec>;

    /// The kind of a fact, as a position in [`System::facts`].
    fn fact_index(fact: &Self::Fact) -> usize;

    /// The name of a fact.
    fn fact_name(fact: &Self::Fact) -> &'static str;

    /// The value of a fact's field, for steps that wait for it.
    fn fact_field<'a>(fact: &'a Self::Fact, name: &str) -> Option<Value<'a>>;

    /// A fact as a sentence, in place of its name and fields.
    #[doc(hidden)]
    fn fact_in_words(fact: &Self::Fact) -> Option<String> {
        let _ = fact;
        None
    }

    /// A hash of a fact, for the trace. It must not depend on addresses or on the build.
    fn fact_digest(fact: &Self::Fact) -> u64 {
        xxhash_rust::xxh3::xxh3_64(format!("{fact:?}").as_bytes())
    }

    /// The group that an event belongs to.
    fn topic(event: &Event<Self>) -> Self::Topic;

    /// The knobs that a plan may set.
    fn knobs() -> &'static [KnobSpec] {
        &[]
    }

    /// Patterns of several events that a plan can use as triggers.
    fn patterns() -> &'static [PatternSpec<Self>] {
        &[]
    }

    /// The failpoints and historic defects of the processes.
    fn failpoints() -> failpoints::Catalog {
        failpoints::Catalog { sites: &[], defects: &[] }
    }

    /// Defects that only tests switch on.
    fn test_defects() -> Vec<&'static str> {
        Vec::new()
    }

    /// Further closed lists of names that plans use, such as releases.
    fn words() -> Words {
        Words::new()
    }

    /// A plan that must fail, as text. A campaign runs it first, to make sure that this build
    /// notices failures.
    fn canary() -> Option<&'static str> {
        None
    }

    /// Faults that the simulator injects by itself, beside steps and failpoints. A large campaign
    /// in which one of them never took effect counts as failed.
    fn faults() -> &'static [&'static str] {
        &[]
    }

    /// Steps, knobs, faults and so on that random plans leave out on purpose.
    fn left_out() -> Vec<LeftOut> {
        Vec::new()
    }

    /// Names that have changed. Plans and event files may still have the old ones.
    fn renamed() -> &'static [Renamed] {
        &[]
    }

    /// Lists that only this system has, for the command `list`.
    fn lists() -> Vec<List> {
        Vec::new()
    }

    /// Whether shrinking may go from `original` to `smaller`. A system refuses plans that take away more than it
    /// guarantees to survive, because they fail for another reason.
    fn may_shrink(original: &Plan<Self>, smaller: &Plan<Self>) -> bool {
        let _ = (original, smaller);
        true
    }

    /// Explains the failure of a plan, with further runs if that helps. Reports show these lines.
    fn explain(plan: &Plan<Self>) -> Vec<String> {
        losses::explain(plan)
    }

    /// Runs a plan with each of these defects, one at a time, if the system has a faster way than separate runs.
    fn try_defects(plan: &Plan<Self>, defects: &[String]) -> Option<Vec<defects::Tried>> {
        let _ = (plan, defects);
        None
    }

    /// Searches for small wrong changes that a program has put into the system, for `defects --mutations`.
    fn mutations(_: &Mutations) -> defects::Ended {
        Err(input::Refused("--mutations: this system has no build with mutations".to_owned()).into())
    }

    /// Facts that the timeline of a failure shows.
    fn timeline_facts() -> &'static [&'static str] {
        &[]
    }

    /// The things that an event concerns, with the fields that it changes, for reports. A store can
    /// report the role of a replica in this way. `state` is the one at the end of the run.
    fn subjects(event: &Event<Self>, state: &Self::State) -> Vec<Subject> {
        let _ = (event, state);
        Vec::new()
    }

    /// Makes runs depend on the kernel's randomness from now on. The test of the command
    /// `determinism` needs it.
    #[doc(hidden)]
    fn leak_entropy() {}

    /// The system's own interface to the commands. Without one, they call the members of this trait and of `External`.
    #[doc(hidden)]
    fn backend() -> Option<&'static dyn Backend> {
        None
    }

    /// The interface of a system whose programs a system file describes.
    #[doc(hidden)]
    fn external() -> Option<&'static dyn External<Self>> {
        None
    }

    // The members below come from earlier releases. The commands call them only if `external` returns `None`.

    /// See [`External::earlier_worker_variables`].
    #[doc(hidden)]
    #[deprecated(note = "this member is internal to Reenact, and stays only for existing programs")]
    const EARLIER_WORKER_VARIABLES: &'static [&'static str] = &[];

    /// See [`External::can_enter`].
    #[doc(hidden)]
    #[deprecated(note = "this member is internal to Reenact, and stays only for existing programs")]
    const CAN_ENTER: bool = false;

    /// See [`External::read`].
    #[doc(hidden)]
    #[deprecated(note = "this member is internal to Reenact, and stays only for existing programs")]
    fn read_setup(name: &Path) -> Option<Result<Self::Setup, input::Refused>> {
        Self::external()?.read(name)
    }

    /// See [`External::plan`].
    #[doc(hidden)]
    #[deprecated(note = "this member is internal to Reenact, and stays only for existing programs")]
    fn generate_for(
        setup: &Self::Setup,
        scenario: &Scenario<Self>,
        seed: u64,
        options: &GenerateOptions,
    ) -> Plan<Self> {
        Plan { setup: setup.clone(), ..(scenario.generate)(seed, options) }
    }

    /// Returns a planner that cannot fail.
    #[doc(hidden)]
    #[deprecated(note = "this member is internal to Reenact, and stays only for existing programs")]
    fn planner(setup: &Self::Setup) -> Option<Planner<Self>> {
        let _ = setup;
        None
    }

    /// See [`External::planner`].
    #[doc(hidden)]
    #[deprecated(note = "this member is internal to Reenact, and stays only for existing programs")]
    #[allow(deprecated, reason = "the default is released")]
    fn fallible_planner(setup: &Self::Setup) -> Option<FalliblePlanner<Self>> {
        if let Some(external) = Self::external() {
            return external.planner(setup, PlansFor::Failures);
        }
        let plan = Self::planner(setup)?;
        Some(Box::new(move |scenario, seed, options| Ok(plan(scenario, seed, options))))
    }

    /// See [`PlansFor::Costs`].
    #[doc(hidden)]
    #[deprecated(note = "this member is internal to Reenact, and stays only for existing programs")]
    #[allow(deprecated, reason = "the default is released")]
    fn planner_of_costs(setup: &Self::Setup) -> Option<FalliblePlanner<Self>> {
        Self::external().map_or_else(|| Self::fallible_planner(setup), |it| it.planner(setup, PlansFor::Costs))
    }

    /// See [`External::left_out`].
    #[doc(hidden)]
    #[deprecated(note = "this member is internal to Reenact, and stays only for existing programs")]
    fn left_out_for(setup: &Self::Setup) -> Vec<LeftOut> {
        Self::external().map_or_else(Self::left_out, |it| it.left_out(setup))
    }

    /// See [`External::list`].
    #[doc(hidden)]
    #[deprecated(note = "this member is internal to Reenact, and stays only for existing programs")]
    fn list_of(setup: &Self::Setup, list: &str, pattern: Option<&str>) -> Option<Result<Vec<Entry>, String>> {
        Self::external()?.list(setup, list, pattern)
    }

    /// See [`External::summary`].
    #[doc(hidden)]
    #[deprecated(note = "this member is internal to Reenact, and stays only for existing programs")]
    fn summary(setup: &Self::Setup, coverage: &Coverage) -> Vec<String> {
        Self::external().map_or_else(Vec::new, |it| it.summary(setup, coverage))
    }

    /// See [`External::used_files`].
    #[doc(hidden)]
    #[deprecated(note = "this member is internal to Reenact, and stays only for existing programs")]
    fn used_files(outcome: &Outcome) -> Vec<String> {
        Self::external().map_or_else(Vec::new, |it| it.used_files(outcome))
    }

    /// See [`External::programs`].
    #[doc(hidden)]
    #[deprecated(note = "this member is internal to Reenact, and stays only for existing programs")]
    fn programs(setup: &Self::Setup) -> Vec<String> {
        Self::external().map_or_else(Vec::new, |it| it.programs(setup))
    }

    /// See [`External::place_of_file`].
    #[doc(hidden)]
    #[deprecated(note = "this member is internal to Reenact, and stays only for existing programs")]
    fn place_of_file(setup: &Self::Setup, name: &str) -> PathBuf {
        Self::external().map_or_else(|| name.into(), |it| it.place_of_file(setup, name))
    }

    /// See [`External::listing`].
    #[doc(hidden)]
    #[deprecated(note = "this member is internal to Reenact, and stays only for existing programs")]
    fn listing(setup: &Self::Setup, outcome: Option<&Outcome>) -> Vec<String> {
        Self::external().map_or_else(Vec::new, |it| it.listing(setup, outcome))
    }

    /// See [`External::ingredients`].
    #[doc(hidden)]
    #[deprecated(note = "this member is internal to Reenact, and stays only for existing programs")]
    fn ingredients(plan: &Plan<Self>, outcome: &Outcome) -> Option<Vec<String>> {
        Self::external()?.ingredients(plan, outcome)
    }

    /// See [`External::shortcuts`].
    #[doc(hidden)]
    #[deprecated(note = "this member is internal to Reenact, and stays only for existing programs")]
    fn shortcuts(plan: &Plan<Self>, outcome: &Outcome) -> Vec<(String, Plan<Self>)> {
        Self::external().map_or_else(Vec::new, |it| it.shortcuts(plan, outcome))
    }

    /// See [`External::without_faults`].
    #[doc(hidden)]
    #[deprecated(note = "this member is internal to Reenact, and stays only for existing programs")]
    fn without_faults(plan: &Plan<Self>) -> Option<Plan<Self>> {
        Self::external()?.without_faults(plan)
    }

    /// See [`External::advice_without_faults`].
    #[doc(hidden)]
    #[deprecated(note = "this member is internal to Reenact, and stays only for existing programs")]
    fn advice_without_faults(setup: &Self::Setup, verdict: &Verdict) -> Option<String> {
        Self::external()?.advice_without_faults(setup, verdict)
    }

    /// See [`Asked::Fully`].
    #[doc(hidden)]
    #[deprecated(note = "this member is internal to Reenact, and stays only for existing programs")]
    fn explain_fully(plan: &Plan<Self>) -> Vec<String> {
        Self::external().map_or_else(|| Self::explain(plan), |it| it.explain(plan, Asked::Fully))
    }
}

/// An event that a client reports.
pub trait ClientEvent: Clone + fmt::Debug + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The operation that this event begins, with its kind.
    fn begins(&self) -> Option<(u64, &'static str)>;

    /// The operation that this event ends, and whether it succeeded.
    fn ends(&self) -> Option<(u64, bool)>;

    /// The event in words that follow the name of the client, for reports.
    fn in_words(&self) -> Option<String> {
        None
    }
}

/// For systems whose clients report nothing.
impl ClientEvent for () {
    fn begins(&self) -> Option<(u64, &'static str)> {
        None
    }

    fn ends(&self) -> Option<(u64, bool)> {
        None
    }
}

/// A group of events.
pub trait Topic: Copy + fmt::Debug + Send + Sync + 'static {
    /// The number of groups.
    const COUNT: usize;

    /// The group's number, below [`Topic::COUNT`].
    fn index(self) -> usize;
}

/// For systems with few events: one group for all.
impl Topic for () {
    const COUNT: usize = 1;

    fn index(self) -> usize {
        0
    }
}

/// State that all checkers share. The harness updates it before any checker sees an event.
pub trait Context<S: System>: Send {
    /// The state before the first event. `checks` are the checkers of this run.
    fn new(header: &Header, checks: &[&'static CheckSpec<S>]) -> Self;

    /// Takes the settings of the plan, before the first event. An event file has no plan.
    fn configure(&mut self, plan: &Plan<S>) {
        let _ = plan;
    }

    /// Updates the state with an event.
    fn on(&mut self, event: &Event<S>);

    /// The registry with the coverage marks of the checkers.
    fn points(&self) -> Points {
        Points::none()
    }
}

/// For checkers that share nothing.
impl<S: System> Context<S> for () {
    fn new(_: &Header, _: &[&'static CheckSpec<S>]) {}

    fn on(&mut self, _: &Event<S>) {}
}

/// State that the run itself needs.
pub trait State<S: System>: Send {
    /// The state before the first event.
    fn new(header: &Header) -> Self;

    /// Updates the state with an event.
    fn on(&mut self, event: &Event<S>);

    /// Hashes of the abstract states seen since the last call. A campaign counts the new ones.
    fn take_abstract_states(&mut self) -> BTreeSet<u64> {
        BTreeSet::new()
    }

    /// The name of the process that has this id, for fields of the kind
    /// [`ProcessId`](crate::plan::FieldKind::ProcessId).
    fn process_name(&self, _id: u64) -> Option<&str> {
        None
    }
}

/// For runs that need no state.
impl<S: System> State<S> for () {
    fn new(_: &Header) {}

    fn on(&mut self, _: &Event<S>) {}
}
