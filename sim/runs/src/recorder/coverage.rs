//! A run's coverage: how often it reached each kind of event, operation, step and failpoint, and which system states it
//! visited.
//!
//! During the run, the recorder only increments counters, and formats no text. A campaign adds up the counts of its
//! runs, and lists everything that no run reached.

use std::{
    collections::{BTreeMap, BTreeSet},
    marker::PhantomData,
    sync::Arc,
};

use failpoints::Points;
use serde::{Deserialize, Serialize};

use crate::{
    costs::WAITING,
    event::{Body, Event},
    plan::FactSpec,
    system::{ClientEvent as _, System},
};

/// How often one kind of operation was requested, and how often it succeeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Asked {
    /// The number of requests.
    pub asked: u64,
    /// The number of requests that succeeded.
    pub succeeded: u64,
}

/// The facts, operations, steps, failpoints and states that a run reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Coverage {
    /// How often the run passed each coverage mark and each failpoint, whether or not the failpoint was enabled.
    pub points_reached: BTreeMap<String, u64>,
    /// How often each failpoint fired.
    pub points_fired: BTreeMap<String, u64>,
    /// How often each fact (a kind of event that processes report) occurred.
    pub facts: BTreeMap<String, u64>,
    /// The requests of clients and operators, by kind.
    pub operations_by_kind: BTreeMap<String, Asked>,
    /// How many steps of each kind took effect.
    pub steps_done: BTreeMap<String, u64>,
    /// Hashes of the abstract states that the system was in. An abstract state keeps only a few properties that the
    /// system chooses, so that similar states count as one.
    pub states: BTreeSet<u64>,
}

/// A category of things that a campaign should exercise at least once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Target {
    /// A kind of step.
    Step,
    /// A fault that the simulator injects by itself.
    Fault,
    /// A knob, which is a setting in a plan.
    Knob,
    /// A failpoint.
    Failpoint,
    /// A checker.
    Check,
    /// A kind of request that should succeed at least once.
    Operation,
}

impl Target {
    /// All targets, in the order in which reports list them.
    pub const ALL: [Self; 6] = [Self::Step, Self::Fault, Self::Knob, Self::Failpoint, Self::Check, Self::Operation];

    /// Returns the target's name in reports.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Step => "step",
            Self::Fault => "fault",
            Self::Knob => "knob",
            Self::Failpoint => "failpoint",
            Self::Check => "check",
            Self::Operation => "operation",
        }
    }
}

/// A step, knob or other coverage target that random plans deliberately never exercise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeftOut {
    /// The category that it belongs to.
    pub target: Target,
    /// The name of the step, knob, fault or other thing that random plans leave out.
    pub name: &'static str,
    /// Why random plans leave it out.
    pub reason: &'static str,
}

/// The counters that the recorder increments during a run. At the end, they become the run's [`Coverage`].
pub(super) struct Counters<S: System> {
    /// The name and fields of each kind of fact (an event that a process reports).
    fact_specs: Arc<[FactSpec]>,
    /// How often each kind of fact was reported, indexed like `fact_specs`.
    fact_counts: Vec<u64>,
    /// How often each kind of operation was requested, and how often it succeeded.
    operations_by_kind: BTreeMap<&'static str, Asked>,
    /// The client operations that still await their response, by operation number.
    pending_operations: BTreeMap<u64, PendingOperation>,
    /// The sum of the latencies of all completed client operations. `None` until the first one completes.
    total_latency_ns: Option<u64>,
    /// How many steps of each kind were executed.
    pub(super) steps_by_kind: BTreeMap<&'static str, u64>,
    /// How often each failpoint fired, by name.
    pub(super) failpoints_fired: BTreeMap<&'static str, u64>,
    /// The failpoints and coverage marks of the checkers, and of every incarnation of every process. They keep their
    /// own hit counts.
    pub(super) failpoint_sets: Vec<Points>,
    system: PhantomData<S>,
}

/// A client operation that was requested, but has no response yet.
struct PendingOperation {
    /// The kind of operation, under which a success is counted.
    kind: &'static str,
    began_ns: u64,
}

impl<S: System> Counters<S> {
    pub(super) fn new(fact_specs: Arc<[FactSpec]>) -> Self {
        Self {
            fact_counts: vec![0; fact_specs.len()],
            fact_specs,
            operations_by_kind: BTreeMap::new(),
            pending_operations: BTreeMap::new(),
            total_latency_ns: None,
            steps_by_kind: BTreeMap::new(),
            failpoints_fired: BTreeMap::new(),
            failpoint_sets: Vec::new(),
            system: PhantomData,
        }
    }

    /// Counts an event that a process reports, or the request or response of a client operation. Simulator events are
    /// not counted.
    #[inline]
    pub(super) fn on_event(&mut self, event: &Event<S>) {
        match &event.body {
            Body::Node(fact) => self.fact_counts[S::fact_index(fact)] += 1,
            Body::Client(client) => {
                if let Some((number, kind)) = client.begins() {
                    self.count_request(kind);
                    self.pending_operations.insert(number, PendingOperation { kind, began_ns: event.time_ns });
                }
                if let Some((number, succeeded)) = client.ends()
                    && let Some(operation) = self.pending_operations.remove(&number)
                {
                    *self.total_latency_ns.get_or_insert(0) += event.time_ns - operation.began_ns;
                    if succeeded {
                        self.count_success(operation.kind);
                    }
                }
            }
            Body::Simulator(_) => {}
        }
    }

    /// Counts that a client or operator requested an operation of this kind.
    pub(super) fn count_request(&mut self, kind: &'static str) {
        self.operations_by_kind.entry(kind).or_default().asked += 1;
    }

    /// Counts that a client's or operator's operation of this kind succeeded.
    pub(super) fn count_success(&mut self, kind: &'static str) {
        self.operations_by_kind.entry(kind).or_default().succeeded += 1;
    }

    /// Returns how often the failpoint or coverage mark named `site` was passed so far, summed over all processes.
    pub(super) fn hits(&self, site: &str) -> u64 {
        let counts = self.failpoint_sets.iter().flat_map(Points::hits);
        counts.filter(|count| count.site.name() == site).map(|count| count.hits).sum()
    }

    /// Returns the total time that clients waited for responses, as a named entry for the run's costs. Returns `None`
    /// if no operation completed.
    pub(super) fn client_waiting_cost(&self) -> Option<(String, u64)> {
        self.total_latency_ns.map(|latency_ns| (WAITING.to_owned(), latency_ns))
    }

    /// Converts the counters to the run's coverage. `states` are the hashes of the distinct system states that the run
    /// visited.
    ///
    /// This also drops the failpoint sets, because they hold a reference to the recorder.
    pub(super) fn finish(&mut self, states: BTreeSet<u64>) -> Coverage {
        let mut points_reached = BTreeMap::<String, u64>::new();
        for count in std::mem::take(&mut self.failpoint_sets).iter().flat_map(Points::hits) {
            if count.hits > 0 {
                *points_reached.entry(count.site.name().to_owned()).or_default() += count.hits;
            }
        }

        let reported_facts = self.fact_specs.iter().zip(&self.fact_counts).filter(|(_, count)| **count > 0);
        Coverage {
            points_reached,
            points_fired: with_owned_keys(&self.failpoints_fired),
            facts: reported_facts.map(|(spec, count)| (spec.name.to_owned(), *count)).collect(),
            operations_by_kind: with_owned_keys(&self.operations_by_kind),
            steps_done: with_owned_keys(&self.steps_by_kind),
            states,
        }
    }
}

/// Copies a map of counters, and converts its keys to the `String`s that [`Coverage`] uses.
fn with_owned_keys<T: Copy>(counts: &BTreeMap<&'static str, T>) -> BTreeMap<String, T> {
    counts.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect()
}
