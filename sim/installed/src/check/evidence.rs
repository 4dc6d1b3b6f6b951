//! Tracks which [obligations](crate::spec::obligations) a run has met.
//!
//! An obligation is something that the system file declares and that at least one run must exercise, such as an
//! `[admin.NAME]` task, a client function or an upgrade. Without this tracking, a pass could hide that such a feature
//! was never tested.
//!
//! The tracker derives most of the evidence from events. The run adds what only the simulator knows, such as the files
//! that a program used.

use std::collections::{BTreeMap, BTreeSet};

use harness::{
    Body,
    event::{SimulatorEvent, Text},
    evidence::{Row, Term},
    run::HIDDEN_FACT,
};

use super::parse_number;
use crate::{
    facts::{COMMAND_ASSERTION, Completion, Fact, KeyFunction, Operation},
    log_tail::without_numbers,
    spec::{
        Installed, SystemFile,
        obligations::{Obligation, ObligationKind, declared},
        operator::Property,
        secrets::Mask,
        terms::UnmetReason,
        workloads,
    },
};

/// The name that identifies the key-value workload (the `[client]` table) in obligations, the list of things that some
/// run must exercise.
pub const KEY_WORKLOAD: &str = "client";

/// Whether one run met an obligation, which is something in the system file that some run must exercise. If it did not,
/// the `Term` gives the reason, in a form that can be stored and counted.
#[derive(Clone, PartialEq, Eq)]
pub enum ObligationStatus {
    Met,
    /// This run did not meet the obligation, but another run may.
    Lacking(Term),
    /// This run showed that no run can meet the obligation.
    Against(Term),
}

/// Records which of the things that the system file declares (its obligations) were exercised during one run.
pub struct ObligationTracker {
    /// Every declared obligation. The status is `None` until the run has evidence about it.
    obligations: BTreeMap<Obligation, Option<ObligationStatus>>,
    /// The kind of each node, which is the name of its `[node.NAME]` table.
    node_kinds: Vec<String>,
    /// Whether the `[client]` table sets `linearizable = false`, so that the result of a `cas` is not checked.
    accepts_any_order: bool,
    /// The questions that the run has raised about guarantees that the file leaves open.
    questions: BTreeSet<Term>,
    settled_questions: BTreeSet<Term>,
    /// The name of the `[workload.KIND]` table that this run uses, once it has started.
    workload: String,
    /// The workload calls in progress, by operation number. Each is stored as the obligation to exercise its function
    /// in its workload.
    pending_calls: BTreeMap<u64, Obligation>,
    /// The nodes that switched releases and are not serving yet, each with `ObligationKind::Upgrade` or
    /// `ObligationKind::Rollback`.
    pending_release_changes: BTreeMap<usize, ObligationKind>,
    /// For each invariant, the nodes that have responded to its command.
    responders: BTreeMap<Text, InvariantResponders>,
}

/// The nodes that have responded to one invariant's command. This shows whether the run had enough responses to test
/// each of the invariant's properties.
#[derive(Default)]
struct InvariantResponders {
    /// The nodes that responded at all.
    any: BTreeSet<usize>,
    /// The nodes that printed a number.
    with_number: BTreeSet<usize>,
    /// The nodes that responded at rest, after all faults had ended.
    at_rest: BTreeSet<usize>,
    /// Whether any response was non-empty, which an `at-most-one` invariant treats as a claim, such as to be leader.
    has_claim: bool,
}

impl ObligationTracker {
    /// Creates a tracker for everything in the system file that some run must exercise. Nothing counts as exercised
    /// yet.
    pub fn new(system: &SystemFile) -> Self {
        Self {
            obligations: declared(system).into_iter().map(|obligation| (obligation, None)).collect(),
            node_kinds: system.nodes.iter().map(|node| node.kind.clone()).collect(),
            accepts_any_order: system.client.accepts_any_order(),
            questions: BTreeSet::new(),
            settled_questions: BTreeSet::new(),
            workload: String::new(),
            pending_calls: BTreeMap::new(),
            pending_release_changes: BTreeMap::new(),
            responders: BTreeMap::new(),
        }
    }

    /// Adds an obligation (something that some run must exercise) that becomes known only during the run. Does nothing
    /// if it is already declared.
    pub fn declare(&mut self, obligation: Obligation) {
        self.obligations.entry(obligation).or_default();
    }

    /// Requires some run to exercise the key-value operation with this name, such as `read` or `cas`.
    pub fn declare_operation(&mut self, name: &str) {
        self.declare(ObligationKind::Function.qualified(name, KEY_WORKLOAD));
    }

    /// Records that this run exercised `obligation`, a feature of the system file that some run must test. Does nothing
    /// if it was not declared.
    pub fn meet(&mut self, obligation: Obligation) {
        self.set_status(obligation, ObligationStatus::Met);
    }

    /// Records whether this run exercised `obligation`, a feature of the system file that some run must test. Does
    /// nothing if it was not declared, or is already met.
    pub fn set_status(&mut self, obligation: Obligation, status: ObligationStatus) {
        if let Some(current) = self.obligations.get_mut(&obligation)
            && *current != Some(ObligationStatus::Met)
        {
            *current = Some(status);
        }
    }

    /// Handles the line with which a node says that a fact may be hidden. Returns whether `line` is one.
    pub fn note_if_hidden_fact(&mut self, line: &str, mask: &Mask) -> bool {
        let is_candidate = line.strip_prefix("{\"").is_some_and(|rest| rest.starts_with(HIDDEN_FACT));
        let parsed = is_candidate.then(|| serde_json::from_str::<BTreeMap<String, [String; 2]>>(line).ok());
        let Some([fact, why]) = parsed.flatten().and_then(|mut line| line.remove(HIDDEN_FACT)) else { return false };
        let why = Term::of_words(&without_numbers(&mask.hide(&why)));
        self.set_status(ObligationKind::Fact.named(&fact), ObligationStatus::Lacking(why));
        true
    }

    /// Records that the run passes only if the system lacks a guarantee that its file leaves open.
    pub fn ask(&mut self, question: Term) {
        self.questions.insert(question);
    }

    /// Records that the run has checked what another run may ask about.
    pub fn settle(&mut self, question: Term) {
        self.settled_questions.insert(question);
    }

    /// Returns a row for each question that the run has raised or settled.
    pub fn question_rows(&self) -> impl Iterator<Item = (Row, u64)> {
        let settled = self.settled_questions.difference(&self.questions).cloned().map(Row::Settled);
        self.questions.iter().cloned().map(Row::Unstated).chain(settled).map(|row| (row, 1))
    }

    /// Retracts the finding that this run exercised `obligation`, and records `why` no run can. For example, an upgrade
    /// proves nothing if both releases are the same. Does nothing unless the obligation counts as met.
    pub fn refute(&mut self, obligation: Obligation, why: Term) {
        if let Some(current) = self.obligations.get_mut(&obligation)
            && *current == Some(ObligationStatus::Met)
        {
            *current = Some(ObligationStatus::Against(why));
        }
    }

    /// Notes that a node's program is listening, or that its `ready` command succeeded. If the node just switched
    /// releases, that upgrade or rollback counts as tested.
    pub fn note_serving(&mut self, node: usize) {
        if let Some(release_change) = self.pending_release_changes.remove(&node) {
            self.meet(release_change.named(&self.node_kinds[node]));
        }
    }

    /// Uses an event on the machine `host` to update which features must be exercised, and which ones this run did
    /// exercise. Invariants and Antithesis test templates count only if `has_plan_started`, which means that the plan's
    /// steps have begun.
    pub fn observe(&mut self, host: usize, body: &Body<Installed>, has_plan_started: bool) {
        match body {
            Body::Client(operation) => self.observe_operation(operation),
            Body::Simulator(SimulatorEvent::ProcessStarted { .. }) if host < self.node_kinds.len() => {
                // Only spare nodes, which start on demand, declare this obligation. For others, this does nothing.
                self.meet(ObligationKind::Spare.named(&self.node_kinds[host]));
            }
            Body::Node(Fact::Upgraded {}) => {
                self.pending_release_changes.insert(host, ObligationKind::Upgrade);
            }
            Body::Node(Fact::RolledBack {}) => {
                self.pending_release_changes.insert(host, ObligationKind::Rollback);
            }
            Body::Node(Fact::WorkloadBegan { name, promise }) => self.declare_workload(name, promise),
            Body::Node(Fact::Answered { name, value, is_at_rest, .. }) => {
                self.observe_invariant_response(host, name, value, *is_at_rest, has_plan_started);
            }
            Body::Node(Fact::AssertionHeld { message, kind } | Fact::AssertionFailed { message, kind, .. })
                if kind.as_str() == COMMAND_ASSERTION =>
            {
                self.meet(ObligationKind::Command.named(message));
                if has_plan_started {
                    self.meet(ObligationKind::Template.named(""));
                }
            }
            Body::Node(_) | Body::Simulator(_) => {}
        }
    }

    /// Declares what some run must exercise in the workload `name`, which this run starts. Each of its functions must
    /// work. For a lease, some `acquire` must also find it already held.
    fn declare_workload(&mut self, name: &Text, guarantees: &workloads::Guarantees) {
        self.workload = name.to_string();
        if guarantees.ttl_ns > 0 {
            self.declare(ObligationKind::Exclusion.named(name));
        }

        let kind = histories::workload::Kind::ALL.iter().find(|kind| kind.as_str() == name.as_str());
        let Some(kind) = kind else { return };
        for function in workloads::Function::for_workload(*kind) {
            if *function != workloads::Function::Acknowledge || guarantees.has_acknowledgements {
                self.declare(ObligationKind::Function.qualified(function.as_str(), name));
            }
        }
    }

    /// Notes a client's request or response. Once a client starts a type of key-value operation, some run must show
    /// that this type works. A refused `acquire` counts as a test of the lease's mutual exclusion.
    fn observe_operation(&mut self, operation: &Operation) {
        match operation {
            Operation::Begins { function, value, .. } => {
                let is_removal = *function == KeyFunction::Write && value == "null";
                self.declare_operation(if is_removal { "remove" } else { function.as_str() });
                if *function == KeyFunction::Cas && self.accepts_any_order {
                    self.declare(ObligationKind::Comparison.named(""));
                    self.set_status(
                        ObligationKind::Comparison.named(""),
                        ObligationStatus::Lacking(UnmetReason::NotLinearizable.into()),
                    );
                }
            }
            Operation::Calls { number, function, .. } => {
                self.pending_calls
                    .insert(*number, ObligationKind::Function.qualified(function.as_str(), &self.workload));
            }
            Operation::Ends { .. } => {}
            Operation::Returns { number, answer, value, .. } => {
                let Some(call) = self.pending_calls.remove(number) else { return };
                if *answer == Completion::Ok && call.name == workloads::Function::Acquire.as_str() && value == "false" {
                    self.meet(ObligationKind::Exclusion.named(&call.qualifier));
                }
            }
        }
    }

    /// Records that `node` printed `value` for an invariant, and marks each of its properties as tested once there are
    /// enough responses. For example, `never-falls` needs two numbers from the same node.
    fn observe_invariant_response(
        &mut self,
        node: usize,
        invariant: &Text,
        value: &Text,
        is_at_rest: bool,
        has_plan_started: bool,
    ) {
        let responders = self.responders.entry(invariant.clone()).or_default();
        responders.any.insert(node);
        if is_at_rest {
            responders.at_rest.insert(node);
        }
        responders.has_claim |= !value.is_empty();
        // `insert` returns false if the node printed a number before.
        let has_two_numbers = parse_number(value).is_some() && !responders.with_number.insert(node);
        if !has_plan_started {
            return;
        }

        let properties = [
            (Property::Succeeds, true),
            (Property::NeverFalls, has_two_numbers),
            (Property::EqualAtRest, responders.at_rest.len() > 1),
            (Property::AtMostOne, responders.has_claim && responders.any.len() > 1),
        ];
        for (property, was_tested) in properties {
            if was_tested {
                self.meet(ObligationKind::Invariant.qualified(invariant, property.as_str()));
            }
        }
    }

    /// Returns a row for each obligation that a default search owes, and that this run could have met. `subject` is
    /// the run's scenario, unless that is the general one.
    pub fn required_rows(&self, system: &SystemFile, subject: Option<&str>) -> Vec<(Row, u64)> {
        let row = |(obligation, status): (&Obligation, &Option<ObligationStatus>)| {
            // A sound system never reports some facts, so only one that may be hidden is owed.
            let is_hidden_fact =
                obligation.kind == ObligationKind::Fact && matches!(status, Some(ObligationStatus::Lacking(_)));
            let runs = if is_hidden_fact { 1 } else { obligation.runs_granted(system, subject)? };
            Some((Row::Required(obligation.term(), runs), 1))
        };
        self.obligations.iter().filter_map(row).collect()
    }

    /// Returns a row for each declared property, which says whether it had anything to check.
    pub fn property_rows(&self) -> impl Iterator<Item = (Row, u64)> {
        let properties = self.obligations.iter().filter(|(obligation, _)| obligation.is_property());
        let row = |(obligation, status): (&Obligation, &Option<_>)| {
            let name =
                if obligation.name.is_empty() { obligation.term().kind().to_owned() } else { obligation.name.clone() };
            (Row::Property(name, *status == Some(ObligationStatus::Met)), 1)
        };
        properties.map(row)
    }

    /// Returns one row for each feature that some run must exercise, which says whether this run did. Each row has the
    /// count 1, and the harness adds up the counts of all runs.
    pub fn rows(&self) -> impl Iterator<Item = (Row, u64)> {
        self.obligations.iter().map(|(obligation, status)| {
            let row = match status.clone() {
                Some(ObligationStatus::Met) => Row::Met(obligation.term()),
                Some(ObligationStatus::Lacking(why)) => Row::Lacking(obligation.term(), why),
                Some(ObligationStatus::Against(why)) => Row::Against(obligation.term(), why),
                None => Row::Lacking(obligation.term(), obligation.default_unmet_reason().into()),
            };
            (row, 1)
        })
    }
}
