//! The interface between the harness and a system under test.
//!
//! A system implements [`System`], which lists its steps, events, checkers and scenarios, and provides the function
//! that runs a plan. The other traits here describe its associated types. Most of them are implemented for `()`, so
//! that a small system can leave out the parts that it does not need.

mod planners;
mod setup;

use std::{any::Any, collections::BTreeSet, fmt, path::Path, time::Duration};

use failpoints::Points;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    account::Subject,
    aiming::Aiming,
    check::CheckSpec,
    error::Refused,
    event::{Event, Header, Value},
    list::List,
    migrate::Renamed,
    outcome::Outcome,
    plan::{Action, FactSpec, KnobSpec, Plan, Words},
    run::{LeftOut, RunOptions},
    scenario::Scenario,
    trigger::PatternSpec,
    verdict::Verdict,
};

pub use crate::known::{FaultLabel, KnownEntry, always_accepts, may_accept};
pub use planners::{Planner, PlansFor, Unplanned};
pub use setup::Setup;

/// A system under test.
pub trait System: Clone + fmt::Debug + Eq + Send + Sync + 'static {
    /// The cargo command that starts this binary, such as `cargo reenact`. Reports use it in the commands that they
    /// suggest. If it is empty, they use the binary's path.
    const COMMAND: &'static str;

    /// The name with which plans and corpora identify this system. Only a binary with several systems needs it.
    const NAME: &'static str = "";

    /// Returns the name of the test that declares the system. Its plans have that name, and run on no other test.
    fn test_name() -> Option<&'static str> {
        None
    }

    /// Whether the system can generate plans only from a system file, the TOML description of the programs to test.
    const NEEDS_SYSTEM_FILE: bool = false;

    /// Whether `run` starts processes of its own for the code under test. Otherwise a worker forks for each run.
    const ISOLATES_RUNS: bool = Self::NEEDS_SYSTEM_FILE;

    /// The default real-time limit for one run (`--run-timeout`).
    const RUN_TIMEOUT: Duration = Duration::from_secs(120);

    /// Whether the system reports the starts of its processes itself, and its checkers examine how they exit. Otherwise
    /// the simulator reports the starts, and a process that panics or returns an error fails the run.
    const MANAGES_PROCESSES: bool = false;

    /// The system-specific sections of a plan, such as its processes and its workload.
    type Setup: Setup;
    /// The things that a step can do, such as injecting a fault. [`actions!`](crate::actions) defines this type.
    type Action: Action;
    /// The events that processes report about themselves. Steps can wait for them.
    type Fact: Clone + fmt::Debug + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static;
    /// The events that clients report.
    type ClientEvent: ClientEvent;
    /// The groups of events that a checker can subscribe to.
    type Topic: Topic;
    /// The state that all checkers share.
    type Context: Context<Self>;
    /// The state that the run itself derives from the events, such as the current leaders.
    type State: State<Self>;

    /// Runs one plan. The run must be deterministic: its outcome may depend on nothing but the plan and the options.
    fn run(plan: &Plan<Self>, options: &RunOptions) -> Outcome;

    /// Runs one plan in a worker process. The run should stop after `limit` in real time, and report what was still
    /// running. Otherwise the worker is killed a few seconds later.
    fn run_within(plan: &Plan<Self>, options: &RunOptions, limit: Duration) -> Outcome {
        let _ = limit;
        Self::run(plan, options)
    }

    /// Returns the names that replace `node-1` to `node-3` in the examples of `list steps`.
    fn example_nodes() -> Vec<String> {
        Vec::new()
    }

    /// Returns the scenarios to run if the user names none, in the order in which `list` shows them. A system without
    /// any runs random plans.
    fn scenarios() -> &'static [&'static Scenario<Self>] {
        &[]
    }

    /// Returns the scenario that generates random plans, which `fuzz` and `defects` run. It can use
    /// [`generate::random`](crate::generate::random).
    fn swarm() -> &'static Scenario<Self>;

    /// Returns the checkers, in the order in which they receive each event.
    fn checks() -> &'static [CheckSpec<Self>];

    /// Returns the name and the fields of each kind of fact (an event that a process reports about itself).
    fn facts() -> Vec<FactSpec>;

    /// Returns the index of a fact's kind in [`System::facts`].
    fn fact_index(fact: &Self::Fact) -> usize;

    /// Returns the name of a fact's kind, as plans spell it.
    fn fact_name(fact: &Self::Fact) -> &'static str;

    /// Returns the value of the field `name`, so that a step can wait for a fact with a particular value.
    fn fact_field<'a>(fact: &'a Self::Fact, name: &str) -> Option<Value<'a>>;

    /// Returns a sentence that describes an event in reports, or `None` to show the event's name and fields instead.
    fn fact_in_words(fact: &Self::Fact) -> Option<String> {
        let _ = fact;
        None
    }

    /// Hashes a fact for the trace. The hash must not depend on memory addresses or on the build.
    fn fact_digest(fact: &Self::Fact) -> u64 {
        // `format!` would grow its string several times for each fact.
        let mut text = String::with_capacity(256);
        std::fmt::write(&mut text, format_args!("{fact:?}")).expect("a fact can be formatted");
        xxhash_rust::xxh3::xxh3_64(text.as_bytes())
    }

    /// Returns the group that an event belongs to, which determines the checkers that receive it.
    fn topic(event: &Event<Self>) -> Self::Topic;

    /// Returns the settings that a plan may change.
    fn knobs() -> &'static [KnobSpec] {
        &[]
    }

    /// Returns the named patterns of several events. A plan can list them as triggers, which a run must reach to count
    /// as a pass.
    fn patterns() -> &'static [PatternSpec<Self>] {
        &[]
    }

    /// Returns the failpoints in the system's code, and its defects (historical bugs that a plan can enable).
    fn failpoints() -> failpoints::Catalog {
        failpoints::Catalog { sites: &[], defects: &[] }
    }

    /// Returns the names of the defects that only tests enable.
    fn test_defects() -> Vec<&'static str> {
        Vec::new()
    }

    /// Returns additional fixed lists of names that plans may use, such as the names of releases.
    fn words() -> Words {
        Words::new()
    }

    /// Returns the text of a plan that must fail. A campaign runs it first, to verify that this build detects failures.
    fn canary() -> Option<&'static str> {
        None
    }

    /// Returns the faults that the simulator injects on its own, without a step or a failpoint. A large campaign fails
    /// if one of them never took effect.
    fn faults() -> &'static [&'static str] {
        &[]
    }

    /// Returns the steps, knobs, faults and so on that random plans deliberately omit, so that campaigns do not report
    /// them as gaps in coverage.
    fn left_out() -> Vec<LeftOut> {
        Self::aiming().map_or_else(Vec::new, |aiming| (aiming.left_out)())
    }

    /// Returns the names that changed after a release. Plans and event files may still use the old ones.
    fn renamed() -> &'static [Renamed] {
        &[]
    }

    /// Returns the system's own lists for the `list` command, such as its releases.
    fn lists() -> Vec<List> {
        Vec::new()
    }

    /// Whether shrinking may replace `original` with `smaller`. Return `false` for a plan that destroys more than the
    /// system guarantees to survive, because it would fail for a different reason.
    fn may_shrink(original: &Plan<Self>, smaller: &Plan<Self>) -> bool {
        let _ = (original, smaller);
        true
    }

    /// Returns report lines that explain why a plan fails, and may perform more runs to find out. With `None`, reports
    /// say which lost writes cause the failure.
    fn explain(plan: &Plan<Self>) -> Option<Vec<String>> {
        let _ = plan;
        None
    }

    /// Runs a plan once with each of `defects` enabled, and returns the verdict and CPU time of each run. Returns
    /// `None` unless the system has a faster way than separate runs.
    fn try_defects(plan: &Plan<Self>, defects: &[String]) -> Option<Vec<Tried>> {
        let _ = (plan, defects);
        None
    }

    /// Returns the names of the facts (events that processes report) to show in the timeline of a failure.
    fn timeline_facts() -> &'static [&'static str] {
        &[]
    }

    /// Whether timelines also show the fact that caused a violation, and the latest facts of rare kinds.
    const SHOWS_RARE_FACTS: bool = false;

    /// Returns the objects that an event concerns, with the fields that it changes, for reports. For example, a store
    /// can report a replica's new role. `state` is the state at the end of the run.
    fn subjects(event: &Event<Self>, state: &Self::State) -> Vec<Subject> {
        let _ = (event, state);
        Vec::new()
    }

    /// Makes all later runs depend on the kernel's randomness, to test that the `determinism` command notices.
    fn leak_entropy() {}

    /// Returns the generator of random plans, if it needs a recording run. It replaces that of [`System::swarm`].
    fn aiming() -> Option<Aiming<Self>> {
        None
    }

    /// Returns the error for a command-line argument that names a system file which this binary cannot run.
    fn refuse_system_file(name: &Path) -> Option<Refused> {
        let _ = name;
        None
    }

    /// Returns the system's own hooks for the layers above a run, such as `harness::any::handle(&Self)`.
    fn backend() -> Option<BackendHandle> {
        None
    }
}

/// Carries a `Backend` of `harness` through this crate, which does not know that trait.
pub struct BackendHandle(pub Box<dyn Any>);

/// The result of running a plan with one defect enabled.
#[derive(Clone, Debug)]
pub struct Tried {
    /// The verdict of the run.
    pub verdict: Verdict,
    /// The CPU time that the run would need on its own, even if it shared work with the runs of other defects.
    pub cpu_seconds: f64,
}

/// An event that a client reports, such as a request or its response.
pub trait ClientEvent: Clone + fmt::Debug + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// Returns the id and the kind of the operation that this event starts, if any.
    fn begins(&self) -> Option<(u64, &'static str)>;

    /// Returns the id of the operation that this event completes, if any, and whether it succeeded.
    fn ends(&self) -> Option<(u64, bool)>;

    /// Returns a description that reports print after the client's name, or `None` to show the event's name and fields
    /// instead.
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

/// A group of events that checkers can subscribe to.
pub trait Topic: Copy + fmt::Debug + Send + Sync + 'static {
    /// The number of groups.
    const COUNT: usize;

    /// Returns the group's index, which must be less than [`Topic::COUNT`].
    fn index(self) -> usize;
}

/// For systems with few events: all of them form one group.
impl Topic for () {
    const COUNT: usize = 1;

    fn index(self) -> usize {
        0
    }
}

/// The state that all checkers share. The harness updates it with each event before any checker sees that event.
pub trait Context<S: System>: Send {
    /// The checkers that skip some of their rules without [`Self::configure`].
    const PARTIAL_WITHOUT_PLAN: &'static [&'static str] = &[];

    /// Creates the state before the first event. `checks` are the checkers that are enabled in this run.
    fn new(header: &Header, checks: &[&'static CheckSpec<S>]) -> Self;

    /// Reads the plan's settings, before the first event. This is not called when checking an event file, which has no
    /// plan.
    fn configure(&mut self, plan: &Plan<S>) {
        let _ = plan;
    }

    /// Updates the state with an event.
    fn on(&mut self, event: &Event<S>);

    /// Returns the registry that counts the coverage marks in the checkers' own code.
    fn points(&self) -> Points {
        Points::none()
    }
}

/// For checkers that share nothing.
impl<S: System> Context<S> for () {
    fn new(_: &Header, _: &[&'static CheckSpec<S>]) {}

    fn on(&mut self, _: &Event<S>) {}
}

/// The state that the run itself derives from the events, such as the current leaders.
pub trait State<S: System>: Send {
    /// Creates the state before the first event.
    fn new(header: &Header) -> Self;

    /// Updates the state with an event.
    fn on(&mut self, event: &Event<S>);

    /// Returns hashes of the abstract system states seen since the last call. An abstract state keeps only a few
    /// properties that the system chooses. A campaign counts the distinct states to measure its coverage.
    fn take_abstract_states(&mut self) -> BTreeSet<u64> {
        BTreeSet::new()
    }

    /// Returns the name of the process with this id, so that reports can print fields of the kind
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
