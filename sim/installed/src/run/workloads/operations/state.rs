//! Tracks the states that the system must return, and what the `operations` workload has tested so far.
//!
//! A *state* is the set of lines that an invariant with `property = "survives"` prints. A system file can have several
//! such invariants. An `invariant_index` is an index into that list, `operator.states`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
};

use harness::evidence::{Ending, Row};
use serde::{Deserialize, Serialize};

use crate::{
    check::{
        state::{StateLines, VaryingLines},
        unstated,
    },
    facts::Fact,
    run::state::RunState,
    spec::{obligations::ObligationKind, operations, operator::Admin, terms::ExcuseTerm},
};

/// The unparsed output of one `survives` invariant's command, by node.
pub type NodeOutputs = BTreeMap<usize, String>;

/// The unparsed output of every `survives` invariant on every node, in the order of the invariants.
pub type StateOutputs = Vec<NodeOutputs>;

/// The parsed state lines of one `survives` invariant, by node. The shards of a sharded system share one entry.
pub type ReplicaLines = BTreeMap<usize, StateLines>;

/// The words in the result of an interrupted operation that differ from run to run, such as random ids and timestamps,
/// by the indices of the invariant and the node.
pub type VaryingWords = BTreeMap<(usize, usize), VaryingLines>;

/// The output of the `survives` invariants after the operation of each `begin` step, if no fault interrupts it.
///
/// A `begin` step starts an operation so that a fault can hit it halfway, and the system must then show all of its
/// effect or none. Reenact has no model of that effect, so it first learns it from a control run: the same plan, with
/// the faults ending at that step. This type passes those results to a run, and also tells a control run what to do.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ExpectedState {
    /// The invariants' output after the uninterrupted operation, by the position of its `begin` step in the plan.
    pub after_operation: BTreeMap<usize, StateOutputs>,
    /// The invariants' output after each `begin` step in a second control run, with another seed and a later start.
    /// Words that differ between the two controls may have any value. Empty unless the run failed without this
    /// allowance.
    pub after_reseeded_operation: BTreeMap<usize, StateOutputs>,
    /// Whether this run is a second control run, which starts its operation later so that timestamps differ.
    pub delays_operation: bool,
    /// In a control run, the position of the `begin` step whose result it must find. The run stops after that step.
    pub control_step: Option<usize>,
}

/// The state of the `operations` workload during a run: the lines that the `survives` invariants must print next, the
/// known differences that the run tolerates, and evidence of what it has tested.
#[derive(Default)]
pub struct StateTracker {
    /// The states that the next comparison accepts. `None` while they are unknown, for example while clients run.
    allowed: Option<AllowedStates>,
    /// Whether this workload has paused the other workloads' clients, so that they cannot change the states.
    are_clients_paused: bool,
    /// The node that received the latest operations. The other replicas are compared with it.
    reference_node: Option<usize>,
    /// For each invariant, the keys (first two words) of lines that had a known difference. Comparisons skip them.
    skipped_keys: BTreeMap<usize, BTreeSet<String>>,
    /// The fingerprints of the differences that the run tolerated because the system file lists them in `known`.
    tolerated_fingerprints: BTreeSet<String>,
    /// Differences whose `known` entry accepts them only with a certain cause, by fingerprint, each with its node. The
    /// cause is only clear at the end of the run, so they are reported then.
    deferred_differences: BTreeMap<String, (usize, Fact)>,
    /// The state of each invariant before the first fault and the first operation.
    initial_states: Vec<ReplicaLines>,
    /// Whether any state differed from the initial one after operations were applied.
    has_state_changed: bool,
    /// The number of operations that were passed to an `apply` command that succeeded.
    applied_operations: u64,
    /// The number of operations that were passed to an `apply` command that failed, so that their outcome is unknown.
    unknown_operations: u64,
    /// The latest reason why `apply` had no node to run for, or failed although no fault or restart came in between.
    apply_error: Option<String>,
    /// The results of uninterrupted operations, which control runs found for the plan's `begin` steps.
    expected_state: ExpectedState,
    /// The kinds of lines that were compared across a fault or between replicas, each with its invariant's index.
    compared_kinds: BTreeSet<(usize, String)>,
    /// The indices of the invariants that printed at least one line in a reading that passed its check.
    invariants_with_lines: BTreeSet<usize>,
    /// The number of admin commands and procedures that have started.
    admin_count: u64,
}

/// The output that the `survives` invariants may have at the next comparison, and how to compare with it.
pub struct AllowedStates {
    /// The alternatives, each with the lines of every invariant. There is usually one. After a fault interrupted an
    /// operation, there are two: the state before the operation, and then the state after it.
    pub alternatives: Vec<Vec<ReplicaLines>>,
    /// Names these states in failure messages, as in "what it was at 22.373s".
    pub description: String,
    /// The number of faults, admin tasks and server starts when these states were read. If it is unchanged, there is
    /// nothing to compare yet. `None` if the states come from a control run, so that a comparison is always due.
    pub activity_count: Option<u64>,
    /// The nodes whose disks were wiped since these states were read.
    pub wiped_nodes: BTreeSet<usize>,
    /// Whether part of an interrupted operation's effect was seen. Any difference is then reported as `half-done`.
    pub is_partly_applied: bool,
    /// The words that may have any value in the state after an interrupted operation, such as random ids.
    pub varying_words: VaryingWords,
}

impl StateTracker {
    pub fn new(expected_state: ExpectedState) -> Self {
        Self { expected_state, ..Self::default() }
    }

    /// The output of the `survives` invariants that the next comparison accepts, or `None` if it is unknown.
    pub fn allowed(&self) -> Option<&AllowedStates> {
        self.allowed.as_ref()
    }

    /// Sets the output of the `survives` invariants that the next comparison accepts.
    pub fn set_allowed(&mut self, allowed: AllowedStates) {
        self.allowed = Some(allowed);
    }

    /// Removes and returns the output of the `survives` invariants that the next comparison accepts. It is unknown
    /// until it is set again.
    pub fn take_allowed(&mut self) -> Option<AllowedStates> {
        self.allowed.take()
    }

    /// Whether this workload has paused the other workloads' clients, so that they cannot change the states.
    pub fn are_clients_paused(&self) -> bool {
        self.are_clients_paused
    }

    /// Remembers whether this workload has paused the other workloads' clients. It does not pause them itself.
    pub fn set_clients_paused(&mut self, are_paused: bool) {
        self.are_clients_paused = are_paused;
    }

    /// The node that received the latest operations, with which the other replicas are compared.
    pub fn reference_node(&self) -> Option<usize> {
        self.reference_node
    }

    /// Records the node that receives the next operations. The other replicas are then compared with it.
    pub fn set_reference_node(&mut self, node: usize) {
        self.reference_node = Some(node);
    }

    /// The keys (first two words) of an invariant's lines that comparisons ignore, because they had a known difference.
    pub fn skipped_keys(&self, invariant_index: usize) -> Option<&BTreeSet<String>> {
        self.skipped_keys.get(&invariant_index)
    }

    /// Excludes the lines with these keys (first two words) from all further comparisons of an invariant.
    pub fn skip_keys(&mut self, invariant_index: usize, keys: impl Iterator<Item = String>) {
        self.skipped_keys.entry(invariant_index).or_default().extend(keys);
    }

    /// Records, for the summary, that the run continued after a difference that the system file lists in `known`.
    pub fn record_tolerated(&mut self, fingerprint: String) {
        self.tolerated_fingerprints.insert(fingerprint);
    }

    /// Saves a difference to report at the end of the run, when it is clear whether its `known` entry applies. Only the
    /// first difference with each fingerprint is kept. Returns whether this is the first.
    pub fn defer_difference(&mut self, fingerprint: String, node: usize, difference: Fact) -> bool {
        let is_first = !self.deferred_differences.contains_key(&fingerprint);
        self.deferred_differences.entry(fingerprint).or_insert((node, difference));
        is_first
    }

    /// Takes one of the differences in `survives` invariants whose report was postponed to the end of the run, with its
    /// node. A run has only one verdict, so the seed picks it. The others follow it in the run's failures.
    pub fn take_deferred_difference(&mut self, seed: u64) -> Option<(usize, Fact)> {
        let index = seed.checked_rem(self.deferred_differences.len() as u64)?;
        std::mem::take(&mut self.deferred_differences).into_values().nth(index as usize)
    }

    /// Saves a `survives` invariant's lines from before the first fault, to see later whether operations changed them.
    /// Call this once for each invariant, in order.
    pub fn push_initial_state(&mut self, replicas: ReplicaLines) {
        self.initial_states.push(replicas);
    }

    /// Records that the applied operations had an effect, if the latest output of the `survives` invariants differs
    /// from that before the first fault. Some run must show such an effect before the workload counts as tested.
    pub fn check_operations_had_effect(&mut self, run: &mut RunState<'_>) {
        let latest = self.allowed.as_ref().and_then(|allowed| allowed.alternatives.last());
        if latest.is_some_and(|states| !have_same_lines(states, &self.initial_states)) {
            self.has_state_changed = true;
            run.obligations.meet(ObligationKind::Workload.named(operations::NAME));
        }
    }

    /// Whether the applied operations changed the output of any `survives` invariant from what it was before the first
    /// fault.
    pub fn has_state_changed(&self) -> bool {
        self.has_state_changed
    }

    /// Records that an invariant's lines of these kinds (first words) were compared across a fault or between replicas.
    pub fn record_compared_kinds(&mut self, invariant_index: usize, kinds: impl Iterator<Item = String>) {
        self.compared_kinds.extend(kinds.map(|kind| (invariant_index, kind)));
    }

    /// The kinds (first words) of the lines that were compared, each with the index of its invariant.
    pub fn compared_kinds(&self) -> &BTreeSet<(usize, String)> {
        &self.compared_kinds
    }

    /// Remembers whether a reading of an invariant contained any line. An invariant that never prints one tests
    /// nothing.
    pub fn record_whether_empty(&mut self, invariant_index: usize, replicas: &ReplicaLines) {
        if replicas.values().any(|lines| lines.count() > 0) {
            self.invariants_with_lines.insert(invariant_index);
        }
    }

    /// Whether an invariant printed at least one line in a reading that passed its check.
    pub fn has_printed_lines(&self, invariant_index: usize) -> bool {
        self.invariants_with_lines.contains(&invariant_index)
    }

    /// Counts the operations of one `apply` command: as applied if it succeeded, and otherwise as having an unknown
    /// outcome.
    pub fn count_operations(&mut self, operations: u64, has_succeeded: bool) {
        if has_succeeded {
            self.applied_operations += operations;
        } else {
            self.unknown_operations += operations;
        }
    }

    /// The number of operations that were passed to an `apply` command that succeeded.
    pub fn applied_operations(&self) -> u64 {
        self.applied_operations
    }

    /// Saves the reason why `apply` failed, to show to the user if it never succeeds in this run.
    pub fn set_apply_error(&mut self, error: &impl Display) {
        self.apply_error = Some(error.to_string());
    }

    /// The latest reason why `apply` had no node to run for, or failed although no fault or restart came in between.
    pub fn apply_error(&self) -> Option<&str> {
        self.apply_error.as_deref()
    }

    /// The output of the `survives` invariants after the operation of each `begin` step, as found by runs in which no
    /// fault interrupted that operation.
    pub fn expected_state(&mut self) -> &mut ExpectedState {
        &mut self.expected_state
    }

    /// Counts the start of an admin command or procedure. If it has `changes-state = true`, the expected output of the
    /// `survives` invariants becomes unknown, and the summary says that it was not compared.
    pub fn record_admin_start(&mut self, run: &mut RunState<'_>, admin: &Admin) {
        self.admin_count += 1;
        if admin.changes_state && self.allowed.is_some() {
            self.allowed = None;
            run.count_excuse(ExcuseTerm::ChangedState.with(&[&admin.name]));
        }
    }

    /// The number of admin commands and procedures that have started.
    pub fn admin_count(&self) -> u64 {
        self.admin_count
    }

    /// Records that a node's disk was wiped. At the next comparison of `survives` invariants, the node must print the
    /// lines that all replicas had, instead of its own earlier ones.
    pub fn record_wiped_disk(&mut self, node: usize) {
        if let Some(allowed) = &mut self.allowed {
            allowed.wiped_nodes.insert(node);
        }
    }

    /// Handles a step that leaves neither a replica nor a backup, so that the state is unknown. If either is left, the
    /// state must not change, because the clients are paused. `unstated_in` is the step's table, unless the step sets
    /// `may-lose`.
    pub fn allow_total_loss(&mut self, run: &mut RunState<'_>, unstated_in: Option<&str>) {
        if let (Some(_), Some(table)) = (self.allowed.take(), unstated_in) {
            run.obligations.ask(unstated::loss_question(table));
        }
    }

    /// Returns this workload's counts for the run's summary: its successful and unknown operations, and the known
    /// failures that it tolerated.
    pub fn evidence_rows(&self) -> Vec<(Row, u64)> {
        let mut rows = vec![
            (Row::Operations(Ending::Succeeded), self.applied_operations),
            (Row::Operations(Ending::Unknown), self.unknown_operations),
        ];
        rows.extend(self.tolerated_fingerprints.iter().map(|fingerprint| (Row::Known(fingerprint.clone()), 1)));
        rows
    }
}

impl AllowedStates {
    /// The index in `alternatives` of the state before an interrupted operation.
    pub const BEFORE_OPERATION: usize = 0;
    /// The index in `alternatives` of the state after an interrupted operation.
    pub const AFTER_OPERATION: usize = 1;

    /// Returns a copy that allows only the alternative at `index`. That is [`Self::BEFORE_OPERATION`] or
    /// [`Self::AFTER_OPERATION`].
    pub fn with_only_alternative(&self, index: usize) -> Self {
        Self {
            alternatives: vec![self.alternatives[index].clone()],
            description: self.description.clone(),
            activity_count: self.activity_count,
            wiped_nodes: self.wiped_nodes.clone(),
            is_partly_applied: self.is_partly_applied,
            varying_words: self.varying_words.clone(),
        }
    }

    /// Returns the lines that `node` may print for an invariant, one set for each alternative.
    ///
    /// A node that was not read before, or whose disk was wiped since, must have the lines that all replicas had. If
    /// the replicas differed and `must_replicas_agree` is false, nothing is known about such a node, and the result is
    /// `None`.
    pub fn lines_for_node(
        &self,
        invariant_index: usize,
        node: usize,
        must_replicas_agree: bool,
    ) -> Option<Vec<&StateLines>> {
        let mut allowed = Vec::new();
        for states in &self.alternatives {
            let replicas = &states[invariant_index];
            let first = replicas.values().next()?;
            match replicas.get(&node) {
                Some(lines) if !self.wiped_nodes.contains(&node) => allowed.push(lines),
                _ if must_replicas_agree || replicas.values().all(|lines| lines.has_same_lines_as(first)) => {
                    allowed.push(first)
                }
                _ => return None,
            }
        }
        Some(allowed)
    }
}

/// Whether two readings of all `survives` invariants have the same lines on every node that appears in both. Expiry
/// times are ignored.
pub fn have_same_lines(states: &[ReplicaLines], other_states: &[ReplicaLines]) -> bool {
    states.iter().zip(other_states).all(|(replicas, other_replicas)| {
        replicas.iter().all(|(node, lines)| other_replicas.get(node).is_none_or(|other| lines.has_same_lines_as(other)))
    })
}
