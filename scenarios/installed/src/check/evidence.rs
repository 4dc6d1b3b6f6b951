//! The evidence of a run for the [obligations](crate::spec::obligations) of its system file.
//!
//! Most of it follows from events. The run adds what only the machine knows, such as the files that a program has used.

use std::collections::{BTreeMap, BTreeSet};

use harness::{
    Body,
    event::{SimulatorEvent, Text},
    evidence::{Row, Term},
};

use super::number;
use crate::{
    facts::{Answer, COMMAND, Fact, Function, Operation},
    spec::{
        Installed, SystemFile,
        obligations::{Obligation, Sort, declared},
        operator::Property,
        terms::Why,
        workloads,
    },
};

/// The name that the obligations of operations on keys have in place of the name of a workload.
pub const KEYS: &str = "client";

/// The evidence of one run for an obligation. A term says why.
#[derive(Clone, PartialEq, Eq)]
pub enum Evidence {
    Met,
    /// The run has not met the obligation, but another run may.
    Lacking(Term),
    /// The run shows that the obligation cannot be met.
    Against(Term),
}

/// Collects the evidence of a run: it holds each obligation with its evidence so far.
pub struct Witness {
    all: BTreeMap<Obligation, Option<Evidence>>,
    /// The kind of each node.
    kinds: Vec<String>,
    is_linearizable: bool,
    workload: String,
    /// The function of each open operation of the workload.
    open: BTreeMap<u64, Obligation>,
    /// The nodes that are starting in another release than before, each with whether that is an upgrade or a rollback.
    changes: BTreeMap<usize, Sort>,
    answers: BTreeMap<Text, Answers>,
}

/// The nodes that have answered an invariant.
#[derive(Default)]
struct Answers {
    any: BTreeSet<usize>,
    with_number: BTreeSet<usize>,
    at_rest: BTreeSet<usize>,
    has_claim: bool,
}

impl Witness {
    pub fn new(system: &SystemFile) -> Self {
        let all = declared(system).into_iter().map(|obligation| (obligation, None)).collect();
        let kinds = system.nodes.iter().map(|node| node.kind.clone()).collect();
        let (workload, open, changes, answers) = Default::default();
        Self { all, kinds, is_linearizable: system.client.is_linearizable, workload, open, changes, answers }
    }

    /// Adds an obligation that only the run knows.
    pub fn declare(&mut self, obligation: Obligation) {
        self.all.entry(obligation).or_default();
    }

    /// Adds an operation that the clients of keys have.
    pub fn declare_operation(&mut self, name: &str) {
        self.declare(Sort::Function.of(name, KEYS));
    }

    pub fn meet(&mut self, obligation: Obligation) {
        self.show(obligation, Evidence::Met);
    }

    /// Records evidence for an obligation, if the run has declared it. An obligation that is met stays met.
    pub fn show(&mut self, obligation: Obligation, evidence: Evidence) {
        if let Some(known) = self.all.get_mut(&obligation).filter(|known| **known != Some(Evidence::Met)) {
            *known = Some(evidence);
        }
    }

    /// Takes back an obligation that events have met, because they were not about the thing itself.
    pub fn refute(&mut self, obligation: Obligation, why: Term) {
        if let Some(known) = self.all.get_mut(&obligation).filter(|known| **known == Some(Evidence::Met)) {
            *known = Some(Evidence::Against(why));
        }
    }

    /// Notes that the program of a node listens, or that its command `ready` has succeeded. This meets the obligation
    /// of an upgrade or a rollback that the node has begun.
    pub fn serves(&mut self, node: usize) {
        if let Some(sort) = self.changes.remove(&node) {
            self.meet(sort.named(&self.kinds[node]));
        }
    }

    /// Takes an event of a machine. `has_begun` says whether the steps of the plan have begun.
    pub fn on(&mut self, host: usize, body: &Body<Installed>, has_begun: bool) {
        match body {
            Body::Client(operation) => self.operate(operation),
            Body::Simulator(SimulatorEvent::ProcessStarted { .. }) if host < self.kinds.len() => {
                self.meet(Sort::Spare.named(&self.kinds[host]))
            }
            Body::Node(Fact::Upgraded {}) => drop(self.changes.insert(host, Sort::Upgrade)),
            Body::Node(Fact::RolledBack {}) => drop(self.changes.insert(host, Sort::Rollback)),
            Body::Node(Fact::WorkloadBegan { name, promise }) => {
                self.workload = name.to_string();
                if promise.ttl_ns > 0 {
                    self.declare(Sort::Exclusion.named(name));
                }
                let kind = histories::workload::Kind::ALL.iter().find(|kind| kind.as_str() == name.as_str());
                let functions = kind.into_iter().flat_map(|kind| workloads::Function::of(*kind));
                for function in
                    functions.filter(|it| **it != workloads::Function::Acknowledge || promise.has_acknowledgements)
                {
                    self.declare(Sort::Function.of(function.as_str(), name));
                }
            }
            Body::Node(Fact::Answered { name, value, is_at_rest, .. }) => {
                self.answered(host, (name, value), *is_at_rest, has_begun)
            }
            Body::Node(Fact::AssertionHeld { message, kind } | Fact::AssertionFailed { message, kind, .. })
                if kind.as_str() == COMMAND =>
            {
                self.meet(Sort::Command.named(message));
                if has_begun {
                    self.meet(Sort::Template.named(""));
                }
            }
            Body::Node(_) | Body::Simulator(_) => {}
        }
    }

    fn operate(&mut self, operation: &Operation) {
        match operation {
            Operation::Begins { function, value, .. } => {
                let is_cas = *function == Function::Cas;
                let is_removal = *function == Function::Write && value == "null";
                let obligation = Sort::Function.of(if is_removal { "remove" } else { function.as_str() }, KEYS);
                self.declare(obligation);
                if is_cas && !self.is_linearizable {
                    self.declare(Sort::Comparison.named(""));
                    self.show(Sort::Comparison.named(""), Evidence::Lacking(Why::NotLinearizable.into()));
                }
            }
            Operation::Calls { number, function, .. } => {
                self.open.insert(*number, Sort::Function.of(function.as_str(), &self.workload));
            }
            Operation::Ends { .. } => {}
            Operation::Returns { number, answer, value, .. } => {
                let Some(obligation) = self.open.remove(number).filter(|_| *answer == Answer::Ok) else { return };
                if obligation.name == workloads::Function::Acquire.as_str() && value == "false" {
                    self.meet(Sort::Exclusion.named(&obligation.of));
                }
            }
        }
    }

    fn answered(&mut self, node: usize, (name, value): (&Text, &Text), is_at_rest: bool, has_begun: bool) {
        let answers = self.answers.entry(name.clone()).or_default();
        answers.any.insert(node);
        answers.at_rest.extend(is_at_rest.then_some(node));
        answers.has_claim |= !value.is_empty();
        let met = [
            (Property::Succeeds, true),
            (Property::NeverFalls, number(value).is_some() && !answers.with_number.insert(node)),
            (Property::EqualAtRest, answers.at_rest.len() > 1),
            (Property::AtMostOne, answers.has_claim && answers.any.len() > 1),
        ];
        for (property, _) in met.into_iter().filter(|(_, is_met)| *is_met && has_begun) {
            self.meet(Sort::Invariant.of(name, property.as_str()));
        }
    }

    /// The rows of all obligations.
    pub fn rows(&self) -> impl Iterator<Item = (Row, u64)> {
        let row = |(obligation, evidence): (&Obligation, &Option<Evidence>)| match evidence.clone() {
            Some(Evidence::Met) => Row::Met(obligation.term()),
            Some(Evidence::Lacking(why)) => Row::Lacking(obligation.term(), why),
            Some(Evidence::Against(why)) => Row::Against(obligation.term(), why),
            None => Row::Lacking(obligation.term(), obligation.lack().into()),
        };
        self.all.iter().map(row).map(|row| (row, 1))
    }
}
