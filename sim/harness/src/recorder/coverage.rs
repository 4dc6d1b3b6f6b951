//! Coverage of a run: facts, operations, steps, failpoints and abstract states, with their counts.
//!
//! The recorder counts during the run, and formats no text. A campaign adds the counts of its runs
//! and names what no run ever reached.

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

/// How often something was requested, and how often it succeeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Asked {
    /// Requests.
    pub asked: u64,
    /// Requests that succeeded.
    pub succeeded: u64,
}

/// Everything that a run reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Coverage {
    /// How often the run passed each coverage mark, and each failpoint, active or not. In an `Outcome`, the rows of
    /// the run's evidence are in this map, too.
    pub points_reached: BTreeMap<String, u64>,
    /// How often each failpoint fired.
    pub points_fired: BTreeMap<String, u64>,
    /// How often each fact was reported.
    pub facts: BTreeMap<String, u64>,
    /// Requests of clients and operators, by kind.
    pub operations_by_kind: BTreeMap<String, Asked>,
    /// How many steps of each kind took effect.
    pub steps_done: BTreeMap<String, u64>,
    /// Hashes of the abstract states that the system was in.
    pub states: BTreeSet<u64>,
}

/// A kind of thing that a campaign should reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Target {
    /// A kind of step.
    Step,
    /// A fault that the simulator injects by itself.
    Fault,
    /// A knob.
    Knob,
    /// A failpoint.
    Failpoint,
    /// A checker.
    Check,
    /// A kind of request that should succeed at least once.
    Operation,
}

impl Target {
    /// Every target, in the order of reports.
    pub const ALL: [Self; 6] = [Self::Step, Self::Fault, Self::Knob, Self::Failpoint, Self::Check, Self::Operation];

    /// The name in reports.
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

/// Something that random plans leave out on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeftOut {
    /// The kind of thing.
    pub target: Target,
    /// The name of the step, knob, fault or other thing that random plans leave out.
    pub name: &'static str,
    /// Why random plans leave it out.
    pub reason: &'static str,
}

/// Counts during a run.
pub(super) struct Counters<S: System> {
    specs: Arc<[FactSpec]>,
    facts: Vec<u64>,
    operations: BTreeMap<&'static str, Asked>,
    /// The client operations that have not ended, each with its kind and its beginning.
    open: BTreeMap<u64, (&'static str, u64)>,
    /// How long all operations took together. `None` before the first one.
    waiting_ns: Option<u64>,
    pub(super) steps: BTreeMap<&'static str, u64>,
    pub(super) fired: BTreeMap<&'static str, u64>,
    /// The failpoints of all incarnations.
    pub(super) points: Vec<Points>,
    system: PhantomData<S>,
}

impl<S: System> Counters<S> {
    pub(super) fn new(specs: Arc<[FactSpec]>) -> Self {
        Self {
            facts: vec![0; specs.len()],
            specs,
            operations: BTreeMap::new(),
            open: BTreeMap::new(),
            waiting_ns: None,
            steps: BTreeMap::new(),
            fired: BTreeMap::new(),
            points: Vec::new(),
            system: PhantomData,
        }
    }

    #[inline]
    pub(super) fn on(&mut self, event: &Event<S>) {
        match &event.body {
            Body::Node(fact) => self.facts[S::fact_index(fact)] += 1,
            Body::Client(client) => {
                if let Some((operation, kind)) = client.begins() {
                    self.asked(kind);
                    self.open.insert(operation, (kind, event.time_ns));
                }
                if let Some((operation, succeeded)) = client.ends()
                    && let Some((kind, began_ns)) = self.open.remove(&operation)
                {
                    *self.waiting_ns.get_or_insert(0) += event.time_ns - began_ns;
                    if succeeded {
                        self.succeeded(kind);
                    }
                }
            }
            Body::Simulator(_) => {}
        }
    }

    pub(super) fn asked(&mut self, kind: &'static str) {
        self.operations.entry(kind).or_default().asked += 1;
    }

    pub(super) fn succeeded(&mut self, kind: &'static str) {
        self.operations.entry(kind).or_default().succeeded += 1;
    }

    /// How often the processes have passed a failpoint or a coverage mark so far.
    pub(super) fn hits(&self, site: &str) -> u64 {
        let counts = self.points.iter().flat_map(Points::hits);
        counts.filter(|count| count.site.name() == site).map(|count| count.hits).sum()
    }

    /// The cost of waiting for operations.
    pub(super) fn waiting(&self) -> Option<(String, u64)> {
        self.waiting_ns.map(|waiting_ns| (WAITING.to_owned(), waiting_ns))
    }

    /// The coverage of the run. Drops the failpoints, which hold a reference to the recorder.
    pub(super) fn finish(&mut self, states: BTreeSet<u64>) -> Coverage {
        let mut reached = BTreeMap::<String, u64>::new();
        for count in std::mem::take(&mut self.points).iter().flat_map(Points::hits).filter(|count| count.hits > 0) {
            *reached.entry(count.site.name().to_owned()).or_default() += count.hits;
        }
        let facts = self.specs.iter().zip(&self.facts).filter(|(_, count)| **count > 0);
        let named =
            |counts: &BTreeMap<&'static str, u64>| counts.iter().map(|(name, n)| ((*name).to_owned(), *n)).collect();
        Coverage {
            points_reached: reached,
            points_fired: named(&self.fired),
            facts: facts.map(|(spec, count)| (spec.name.to_owned(), *count)).collect(),
            operations_by_kind: self.operations.iter().map(|(kind, asked)| ((*kind).to_owned(), *asked)).collect(),
            steps_done: named(&self.steps),
            states,
        }
    }
}
