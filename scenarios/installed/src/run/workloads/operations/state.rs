//! The states that must survive, and the counts of the operations without a model.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
};

use harness::evidence::{Ending, Row};
use serde::{Deserialize, Serialize};

use crate::{
    check::state::{Lines, Varying},
    facts::Fact,
    run::core::Core,
    spec::{obligations::Sort, operations, operator::Admin, terms::Relaxed},
};

/// The answer of each node to one invariant, as it was printed.
pub type Answers = BTreeMap<usize, String>;

/// The answers to each invariant with `survives`, by its position.
pub type Reading = Vec<Answers>;

/// The lines of each node for one invariant.
pub type Copies = BTreeMap<usize, Lines>;

/// The results of the operations of the steps `begin`, which only controls can show.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Foresight {
    /// The states after the operation of each step, by its position, if no fault interrupts it.
    pub results: BTreeMap<usize, Reading>,
    /// The same in controls with other random numbers and other times, if the run has failed without them.
    pub others: BTreeMap<usize, Reading>,
    /// Whether this run is such a control, whose operation begins later.
    pub is_late: bool,
    /// The position of the step whose result this run is to find. It then ends.
    pub wanted: Option<usize>,
}

/// The state of the workload.
#[derive(Default)]
pub struct Survival {
    /// The states that must survive, if they are known.
    expected: Option<Expected>,
    /// Whether the clients stand still for the sake of `expected`.
    holds_clients: bool,
    /// The node that has got the last operations. The other copies are compared with its own.
    reference: Option<usize>,
    /// For each invariant, the keys of the lines that have had a known difference. They count no longer.
    known_keys: BTreeMap<usize, BTreeSet<String>>,
    /// The fingerprints of the known differences that the run has passed over.
    known: BTreeSet<String>,
    /// The differences that are known only with some causes, and their nodes, by their fingerprints.
    deferred: BTreeMap<String, (usize, Fact)>,
    /// The states at the first start.
    first: Vec<Copies>,
    /// Whether a state has differed from the first one after operations.
    has_changed: bool,
    /// The number of operations that `apply` has carried out, and that of those with an unknown outcome.
    applied: u64,
    unknown: u64,
    /// The last error of `apply` that no fault explains.
    error: Option<String>,
    foresight: Foresight,
    /// The kinds of lines that were compared across a fault or among copies, each after the position of its invariant.
    compared: BTreeSet<(usize, String)>,
    /// The positions of the invariants that have ever printed a line.
    with_lines: BTreeSet<usize>,
    /// The number of admin tables that have begun.
    admins: u64,
}

/// The states that must survive.
pub struct Expected {
    /// The allowed states, each with the copies of all invariants. A crash in an operation allows those before it and
    /// those after it, in this order.
    pub allowed: Vec<Vec<Copies>>,
    /// The words for these states in messages.
    pub origin: String,
    /// The number of faults, starts and admin tables before these states were read. `None` if they come from a
    /// control, so that a comparison is always due.
    pub events: Option<u64>,
    /// The nodes that have lost their disks since.
    pub emptied: BTreeSet<usize>,
    /// Whether a part of an interrupted operation has shown, so that each difference is a missing part of it.
    pub has_part: bool,
    /// For each invariant and node, the words that may vary in the result of an interrupted operation.
    pub varying: BTreeMap<(usize, usize), Varying>,
}

impl Survival {
    pub fn new(foresight: Foresight) -> Self {
        Self { foresight, ..Self::default() }
    }

    pub fn expected(&self) -> Option<&Expected> {
        self.expected.as_ref()
    }

    /// Replaces the states that must survive, and returns the earlier ones.
    pub fn expect(&mut self, expected: Option<Expected>) -> Option<Expected> {
        std::mem::replace(&mut self.expected, expected)
    }

    pub fn holds_clients(&self) -> bool {
        self.holds_clients
    }

    /// Notes whether the clients stand still. Returns whether that is a change.
    pub fn hold_clients(&mut self, stand: bool) -> bool {
        std::mem::replace(&mut self.holds_clients, stand) != stand
    }

    pub fn reference(&self) -> Option<usize> {
        self.reference
    }

    pub fn note_target(&mut self, node: usize) {
        self.reference = Some(node);
    }

    pub fn known_keys(&self, state: usize) -> Option<&BTreeSet<String>> {
        self.known_keys.get(&state)
    }

    /// Leaves these keys out of all further comparisons of the invariant at the position `state`.
    pub fn skip_keys(&mut self, state: usize, keys: impl Iterator<Item = String>) {
        self.known_keys.entry(state).or_default().extend(keys);
    }

    pub fn note_known(&mut self, fingerprint: String) {
        self.known.insert(fingerprint);
    }

    pub fn defer(&mut self, fingerprint: String, node: usize, difference: Fact) {
        self.deferred.entry(fingerprint).or_insert((node, difference));
    }

    /// A run has only one verdict. The seed picks it, so that no difference hides another one in all runs.
    pub fn take_deferred(&mut self, seed: u64) -> Option<(usize, Fact)> {
        let position = seed.checked_rem(self.deferred.len() as u64)?;
        std::mem::take(&mut self.deferred).into_values().nth(position as usize)
    }

    /// Adds the copies of the next invariant at the first start.
    pub fn note_first(&mut self, copies: Copies) {
        self.first.push(copies);
    }

    /// Notes whether the expected states differ from the first ones, which shows that operations have an effect.
    pub fn note_effect(&mut self, core: &mut Core<'_>) {
        let last = self.expected.as_ref().and_then(|expected| expected.allowed.last());
        if last.is_some_and(|states| !are_alike(states, &self.first)) {
            self.has_changed = true;
            core.witness.meet(Sort::Workload.named(operations::NAME));
        }
    }

    /// Notes that lines of these kinds were compared for the invariant at the position `state`.
    pub fn note_compared(&mut self, state: usize, kinds: impl Iterator<Item = String>) {
        self.compared.extend(kinds.map(|kind| (state, kind)));
    }

    pub fn compared(&self) -> &BTreeSet<(usize, String)> {
        &self.compared
    }

    /// Notes the copies of the invariant at the position `state`.
    pub fn note_reading(&mut self, state: usize, copies: &Copies) {
        self.with_lines.extend(copies.values().any(|lines| lines.count() > 0).then_some(state));
    }

    pub fn has_had_lines(&self, state: usize) -> bool {
        self.with_lines.contains(&state)
    }

    pub fn has_changed(&self) -> bool {
        self.has_changed
    }

    /// Counts operations that `apply` has got.
    pub fn count(&mut self, operations: u64, has_succeeded: bool) {
        if has_succeeded {
            self.applied += operations;
        } else {
            self.unknown += operations;
        }
    }

    pub fn applied(&self) -> u64 {
        self.applied
    }

    pub fn note_error(&mut self, error: &impl Display) {
        self.error = Some(error.to_string());
    }

    pub fn error(&self) -> Option<&str> {
        self.error.as_deref()
    }

    pub fn foresight(&mut self) -> &mut Foresight {
        &mut self.foresight
    }

    /// Notes that an admin table begins.
    pub fn note_admin(&mut self, core: &mut Core<'_>, admin: &Admin) {
        self.admins += 1;
        if admin.changes_state && self.expected.take().is_some() {
            core.relax(Relaxed::ChangedState.with(&[&admin.name]));
        }
    }

    pub fn admins(&self) -> u64 {
        self.admins
    }

    /// Notes that a node has an empty disk.
    pub fn note_empty_disk(&mut self, node: usize) {
        if let Some(expected) = &mut self.expected {
            expected.emptied.insert(node);
        }
    }

    /// Notes that a procedure may lose writes. The clients stand still, so a survivor or a backup has all of them.
    pub fn allow_loss(&mut self, has_copy: bool) {
        self.expected.take_if(|_| !has_copy);
    }

    /// The rows of this workload in the evidence of the run.
    pub fn rows(&self) -> impl Iterator<Item = (Row, u64)> {
        let counts = [(Ending::Succeeded, self.applied), (Ending::Unknown, self.unknown)];
        let known = self.known.iter().map(|fingerprint| (Row::Known(fingerprint.clone()), 1));
        counts.into_iter().map(|(ending, count)| (Row::Operations(ending), count)).chain(known)
    }
}

impl Expected {
    /// The same, with only the allowed states at this position.
    pub fn only(&self, position: usize) -> Self {
        let origin = self.origin.clone();
        let emptied = self.emptied.clone();
        Self { allowed: vec![self.allowed[position].clone()], origin, emptied, varying: self.varying.clone(), ..*self }
    }

    /// The allowed lines of a node for the invariant at this position. A node with a new disk must have what all copies
    /// had. If those differed, nothing is known about it.
    pub fn of(&self, state: usize, node: usize, are_equal: bool) -> Option<Vec<&Lines>> {
        let own = |copies: &'_ Copies| copies.contains_key(&node) && !self.emptied.contains(&node);
        let all = self.allowed.iter().map(|states| &states[state]);
        all.map(|copies| {
            let first = copies.values().next()?;
            let is_own = own(copies);
            let is_shared = || are_equal || copies.values().all(|other| other.has_lines_of(first));
            if is_own { copies.get(&node) } else { is_shared().then_some(first) }
        })
        .collect()
    }
}

/// Whether each node that both have has the same lines in them.
pub fn are_alike(states: &[Copies], others: &[Copies]) -> bool {
    let mut pairs = states
        .iter()
        .zip(others)
        .flat_map(|(copies, others)| copies.iter().filter_map(|(node, lines)| Some((lines, others.get(node)?))));
    pairs.all(|(lines, other)| lines.has_lines_of(other))
}
