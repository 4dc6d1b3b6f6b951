//! The `linearizable` checker: the operations on keys have an order that respects real time and explains every result.
//!
//! The `histories` crate searches for that order. This module collects the clients' operations and, when the history
//! ends, converts them to that crate's format. It adds the keys' initial values, and omits writes that cannot matter.

use std::collections::{BTreeMap, BTreeSet};

use harness::{
    Event,
    check::{Check, Judged, Violation},
    event::{Body, Header, NodeId},
    failure::{FailureSubject, ReportedFailure, SubjectKind},
    system::State,
};
use histories::{
    Explainer, Value,
    history::{self, Builder, Phase},
    verdict::{Settings, Verdict, judge},
};

use crate::{
    check::{
        cas_mismatch::{FalseMismatch, find_false_mismatch},
        ledger::{self, Ledger, parse_json},
        workload::subject_name,
    },
    facts::{
        Completion, Fact, KeyFunction, Operation,
        excuse::{Excuse, Excused},
        json_to_text,
    },
    spec::Installed,
};

/// The number of states that the search for a valid order may try before the verdict becomes inconclusive.
const SEARCH_STATES_MAX: u64 = 5_000_000;

/// The line number in the history for a write that this checker adds itself. Other lines have the sequence number of
/// their event.
const SYNTHETIC_WRITE_SEQ: u64 = 0;

/// Collects the clients' operations on keys, and checks at the end that they are linearizable.
///
/// A client may have several operations in progress, but a process in a history may not. Each operation therefore
/// becomes a process of its own.
#[derive(Default)]
pub struct LinearizabilityChecker {
    /// The clients' events since the last permitted loss of writes (such as a restore from a backup), each with its
    /// sequence number.
    events: Vec<(u64, Operation)>,
    /// For each operation that began in `events`, its client and its type, indexed by the operation's process in the
    /// history.
    processes: BTreeMap<Value, (NodeId, KeyFunction)>,
    /// Supplies the values that keys had before the first operation.
    ledger: Ledger,
    /// The names of the servers and clients, indexed by `NodeId`.
    node_names: Vec<String>,
    /// The keys, as JSON, that a removal from before a permitted loss of writes may still delete. `None` if there was
    /// no such loss.
    removed_before_loss: Option<BTreeSet<String>>,
    /// Set after a violation, if its key is known.
    offender: Option<Offender>,
    operations_checked: u64,
}

/// Identifies the operation whose result no valid order explains.
struct Offender {
    key: String,
    /// The name of the client that made the operation.
    client: Option<String>,
}

impl Check<Installed> for LinearizabilityChecker {
    fn begin(&mut self, header: &Header) {
        self.node_names.clone_from(&header.nodes);
    }

    fn on(&mut self, event: &Event<Installed>, (): &()) -> Judged {
        State::on(&mut self.ledger, event);
        match &event.body {
            Body::Client(operation) => {
                if let Operation::Begins { number, function, .. } = operation {
                    self.processes.insert(process_id(*number), (event.node, *function));
                }
                self.events.push((event.seq, operation.clone()));
            }
            Body::Node(Fact::HistoryEnded {}) => {
                self.check_history()?;
                self.check_cas_mismatches()?;
            }
            body if Excuse::from_event(body, Excused::Writes).is_some() => self.allow_loss(),
            _ => {}
        }
        Ok(())
    }

    fn failures(&mut self, reported: ReportedFailure, _: Option<&Event<Installed>>) -> Vec<ReportedFailure> {
        let Some(Offender { key, client }) = self.offender.take() else { return vec![reported.without_machine()] };
        let mut failure = reported.with_subject(FailureSubject::new(SubjectKind::Key, &key));
        failure.details.machine = client;
        vec![failure]
    }

    fn reached(&self) -> u64 {
        self.operations_checked
    }
}

impl LinearizabilityChecker {
    /// Discards the history so far, because an admin task such as a restore was allowed to lose writes. Later
    /// operations may find any older value, and the `acknowledged` checker decides whether it is too old. Only the
    /// removed keys are remembered.
    fn allow_loss(&mut self) {
        let mut removals = BTreeMap::new();
        for (_, operation) in std::mem::take(&mut self.events) {
            match operation {
                Operation::Begins { number, function: KeyFunction::Write, key, value } if value == "null" => {
                    removals.insert(number, key);
                }
                Operation::Ends { number, answer: Completion::Fail, .. } => {
                    removals.remove(&number);
                }
                _ => {}
            }
        }

        self.removed_before_loss.get_or_insert_default().extend(removals.into_values());
        self.processes.clear();
    }

    /// Returns the key-value pairs, as JSON, that may stem from before the last permitted loss of writes, such as a
    /// restore. These are the earlier removals, and each value that a read returned or a `cas` expected although no
    /// write since the loss had stored it yet.
    fn values_from_before_loss(&self) -> BTreeSet<(&str, String)> {
        let removed_keys = self.removed_before_loss.iter().flatten();
        let mut older: BTreeSet<_> = removed_keys.map(|key| (key.as_str(), "null".to_owned())).collect();
        let mut read_keys = BTreeMap::new();
        let mut written = BTreeSet::new();

        for (_, operation) in &self.events {
            match operation {
                Operation::Begins { number, function: KeyFunction::Read, key, .. } => {
                    read_keys.insert(number, key.as_str());
                }
                Operation::Begins { function: KeyFunction::Cas, key, value, .. } => {
                    let pair = parse_json(value);
                    let expected = (key.as_str(), pair[0].to_string());
                    if !written.contains(&expected) {
                        older.insert(expected);
                    }
                    written.insert((key.as_str(), pair[1].to_string()));
                }
                Operation::Begins { key, value, .. } => {
                    written.insert((key.as_str(), value.clone()));
                }
                Operation::Ends { number, answer: Completion::Ok, value, .. } if value != "null" => {
                    let Some(key) = read_keys.get(number) else { continue };
                    let found = (*key, value.clone());
                    if !written.contains(&found) {
                        older.insert(found);
                    }
                }
                _ => {}
            }
        }
        older
    }

    /// Returns the numbers of the writes and `cas` operations whose outcome is unknown, and whose value no operation
    /// can have observed. A valid order never needs them, and each one would double the number of orders to try.
    fn unobserved_writes(&self) -> BTreeSet<u64> {
        let normalize = |value: &serde_json::Value| ledger::normalize_value(&json_to_text(value));

        // Find the operations without a definite outcome, and the key-value pairs that successful operations saw.
        let mut undecided = BTreeMap::new();
        let mut observed = Vec::new();
        for (_, operation) in &self.events {
            match operation {
                Operation::Begins { number, function, key, value } => {
                    undecided.insert(*number, (*function, key, parse_json(value)));
                }
                Operation::Ends { number, answer: Completion::Ok, value, .. } => match undecided.remove(number) {
                    Some((KeyFunction::Read, key, _)) => observed.push((key, normalize(&parse_json(value)))),
                    Some((KeyFunction::Cas, key, pair)) => observed.push((key, normalize(&pair[0]))),
                    _ => {}
                },
                Operation::Ends { number, answer: Completion::Fail, .. } => {
                    undecided.remove(number);
                }
                _ => {}
            }
        }

        // Group the undecided writes by key and new value. Each has its number and, for a `cas`, its expected value.
        let mut unobserved: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (number, (function, key, argument)) in undecided {
            let (new_value, expected) = match function {
                KeyFunction::Write => (normalize(&argument), None),
                KeyFunction::Cas => (normalize(&argument[1]), Some(normalize(&argument[0]))),
                KeyFunction::Read | KeyFunction::Append => continue,
            };
            unobserved.entry((key, new_value)).or_default().push((number, expected));
        }

        // If a `cas` may have been observed, then it may in turn have observed its expected value.
        while let Some((key, value)) = observed.pop() {
            for (_, expected) in unobserved.remove(&(key, value)).unwrap_or_default() {
                if let Some(expected) = expected {
                    observed.push((key, expected));
                }
            }
        }
        unobserved.into_values().flatten().map(|(number, _)| number).collect()
    }

    /// Builds the history to search: synthetic writes for the values that existed beforehand, followed by the clients'
    /// operations. Its line numbers are the sequence numbers of the events.
    fn build_history(&self) -> Result<Builder, Box<Violation>> {
        let mut history = Builder::default();
        if self.removed_before_loss.is_some() {
            self.push_writes_from_before_loss(&mut history)?;
        } else {
            self.push_initial_writes(&mut history)?;
        }
        self.push_operations(&mut history)?;
        Ok(history)
    }

    /// Adds a write that never completes for each value that may stem from before a permitted loss of writes, such as a
    /// restore. The value may then appear at any time. The `acknowledged` checker decides which of these values are
    /// acceptable.
    fn push_writes_from_before_loss(&self, history: &mut Builder) -> Judged {
        for (key, value) in self.values_from_before_loss() {
            let key: Value = parse(key)?;
            let value = normalize_for_history(&parse(&value)?, KeyFunction::Write);
            let process = Value::List([key.clone(), value.clone()].into_iter().collect());
            let write = history::Event::new(process, Phase::Invoke, history::Function::Write, value);
            history.push(write.with_key(key), SYNTHETIC_WRITE_SEQ).map_err(unreadable)?;
        }
        Ok(())
    }

    /// Adds a completed write to `history` for each key that existed before the first operation, so that reads may
    /// return its initial value.
    fn push_initial_writes(&self, history: &mut Builder) -> Judged {
        for (key, value) in self.ledger.initial_values() {
            for phase in [Phase::Invoke, Phase::Ok] {
                let value = Value::Text(value.as_str().into());
                let write = history::Event::new(Value::Nil, phase, history::Function::Write, value);
                history
                    .push(write.with_key(Value::Text(key.as_str().into())), SYNTHETIC_WRITE_SEQ)
                    .map_err(unreadable)?;
            }
        }
        Ok(())
    }

    /// Adds the clients' requests and responses to the history, except for writes that cannot have been observed.
    fn push_operations(&self, history: &mut Builder) -> Judged {
        // The whitespace in an appended item becomes part of the whole value, so values must not be normalized then.
        // `unobserved_writes` compares whole values, so it does not apply either.
        let has_appends = self.processes.values().any(|(_, function)| *function == KeyFunction::Append);
        let omitted = if has_appends { BTreeSet::new() } else { self.unobserved_writes() };

        for (seq, operation) in &self.events {
            let (number, phase, value) = match operation {
                Operation::Begins { number, value, .. } => (number, Phase::Invoke, value),
                Operation::Ends { number, answer: Completion::Ok, value, .. } => (number, Phase::Ok, value),
                Operation::Ends { number, answer: Completion::Fail, value, .. } => (number, Phase::Fail, value),
                Operation::Ends { number, answer: Completion::Info, value, .. } => (number, Phase::Info, value),
                Operation::Calls { .. } | Operation::Returns { .. } => continue,
            };
            // An operation that began before a permitted loss of writes has no process.
            let Some((_, function)) = self.processes.get(&process_id(*number)) else { continue };
            if omitted.contains(number) {
                continue;
            }

            let value = if has_appends { parse(value)? } else { normalize_for_history(&parse(value)?, *function) };
            let function = match function {
                KeyFunction::Read => history::Function::Read,
                KeyFunction::Write => history::Function::Write,
                KeyFunction::Cas => history::Function::CompareAndSet,
                KeyFunction::Append => history::Function::Append,
            };
            let mut event = history::Event::new(process_id(*number), phase, function, value);
            if let Operation::Begins { key, .. } = operation {
                event = event.with_key(parse(key)?);
            }
            history.push(event, *seq).map_err(unreadable)?;
        }
        Ok(())
    }

    /// Searches for a valid order of all operations. The violation is inconclusive if the search exceeds its budget.
    fn check_history(&mut self) -> Judged {
        let history = self.build_history()?.finish().map_err(|(_, error)| unreadable(error))?;
        let violation = match judge(&history, &Settings { budget: SEARCH_STATES_MAX, initial: None }) {
            Verdict::Nothing => return Ok(()),
            Verdict::Undecided(_) => {
                return Err(Violation::new("undecided", "the search for an order took too long").inconclusive());
            }
            Verdict::Linearizable => None,
            Verdict::Violation(violation) => Some(violation),
        };
        self.operations_checked += self.processes.len() as u64;
        let Some(violation) = violation else { return Ok(()) };

        let operation = &history.operations[violation.operation];
        self.offender = history.keys[operation.key].as_ref().map(|key| Offender {
            key: subject_name(key),
            client: self.client_name(&history.processes[operation.process]),
        });

        let describe_client = |process: &Value| self.client_name(process).unwrap_or_else(|| "the set-up".to_owned());
        let explainer = Explainer::with_clients(&history, describe_client);
        let valid_prefix = violation.order.iter().map(|index| explainer.operation(*index)).collect();
        let (response, _) = operation.ended.expect("a violation is an answer");
        let violation = Violation::new("no-order", explainer.objection(&violation));
        Err(violation.against(response.line, "no order explains this answer").without_place_in(valid_prefix))
    }

    /// Returns the name of the client behind a process in the history, or `None` for a synthetic write.
    fn client_name(&self, process: &Value) -> Option<String> {
        let (node, _) = self.processes.get(process)?;
        Some(self.node_names[usize::from(*node)].clone())
    }

    /// Reports a `cas` that claimed a mismatch although the key had the expected value. The search for an order cannot
    /// find this, because it learns only that the `cas` failed.
    fn check_cas_mismatches(&mut self) -> Judged {
        let mismatch = find_false_mismatch(&self.events, &self.ledger, self.removed_before_loss.is_some());
        let Some(FalseMismatch { number, end_seq, key, expected, proof_seq }) = mismatch else { return Ok(()) };

        let (node, _) = self.processes[&process_id(number)];
        let client = &self.node_names[usize::from(node)];
        self.offender = Some(Offender { key: json_to_text(&parse_json(&key)), client: Some(client.clone()) });

        let expected = ledger::abbreviated(&expected);
        let detail = format!("a `cas` of {client} on key {key} says no, although the key had {expected} all that time");
        let violation = Violation::new("no-order", detail).against(proof_seq, "the key has had the value since then");
        Err(violation.against(end_seq, "no order explains this answer"))
    }
}

/// Returns the identifier of the process that represents the operation with this number in the history.
fn process_id(operation: u64) -> Value {
    Value::Integer(operation.cast_signed())
}

/// Parses a key or a value that a client reported. Invalid JSON makes the verdict inconclusive.
fn parse<T: serde::de::DeserializeOwned>(json: &str) -> Result<T, Box<Violation>> {
    serde_json::from_str(json).map_err(unreadable)
}

/// Converts an argument or a result to a history value, normalized in the same way as in the ledger. An empty value
/// becomes `Nil`. For a `cas`, both halves of the `[expected, new]` pair are converted.
fn normalize_for_history(value: &serde_json::Value, function: KeyFunction) -> Value {
    if function == KeyFunction::Cas
        && let Some(pair) = value.as_array()
    {
        return Value::List(pair.iter().map(|value| normalize_for_history(value, KeyFunction::Write)).collect());
    }
    let normalized = ledger::normalize_value(&json_to_text(value));
    if normalized.is_empty() { Value::Nil } else { Value::Text(normalized.into()) }
}

/// Returns the inconclusive result for operations that do not form a valid history.
fn unreadable(error: impl std::fmt::Display) -> Box<Violation> {
    Violation::new("unreadable", format!("the operations: {error}")).inconclusive()
}

#[cfg(test)]
mod tests {
    use harness::check::Checks;

    use super::*;

    /// Runs the checker on sequential operations on one key. Each tuple holds the client, the function, the argument,
    /// the completion and the result.
    fn run_checker(operations: &[(NodeId, KeyFunction, &str, Completion, &str)]) -> Checks<Installed> {
        let header = Header::new(["server", "client-1", "client-2"].map(str::to_owned).to_vec(), "");
        let mut checks = Checks::only(&header, &["linearizable"]).expect("the table has this checker");
        let mut bodies = Vec::new();
        for (number, &(node, function, argument, answer, result)) in (1..).zip(operations) {
            let key = "\"k1\"".to_owned();
            let value = argument.to_owned();
            bodies.push((node, Body::Client(Operation::Begins { number, function, key, value })));
            bodies.push((
                node,
                Body::Client(Operation::Ends { number, answer, value: result.to_owned(), function: None }),
            ));
        }
        bodies.push((0, Body::Node(Fact::HistoryEnded {})));
        for (seq, (node, body)) in (1..).zip(bodies) {
            checks.on(&Event { seq, time_ns: seq, node, incarnation: 1, body });
        }
        checks
    }

    #[test]
    fn a_violation_names_the_clients_of_its_operations() {
        let checks = run_checker(&[
            (2, KeyFunction::Write, "7", Completion::Ok, "7"),
            (1, KeyFunction::Read, "null", Completion::Ok, "null"),
        ]);
        let [violation] = checks.violations() else { panic!("{:?}", checks.violations()) };
        assert_eq!(violation.detail, "client-1 reads nil on key \"k1\", which no order of the operations explains");
        assert_eq!(violation.order, ["client-2 writes \"7\" on key \"k1\""]);
        assert_eq!(violation.contradicts[0].seq, 4);
    }

    #[test]
    fn only_writes_that_no_operation_can_have_observed_are_omitted() {
        let chain = [
            (1, KeyFunction::Write, "0", Completion::Ok, "0"),
            (1, KeyFunction::Write, "1", Completion::Info, "1"),
            (1, KeyFunction::Cas, "[1,2]", Completion::Info, "[1,2]"),
            (1, KeyFunction::Write, "3", Completion::Info, "3"),
        ];
        for (found, violations) in [("2", 0), ("3", 0), ("4", 1)] {
            let checks = run_checker(&[&chain[..], &[(2, KeyFunction::Read, "null", Completion::Ok, found)]].concat());
            assert_eq!(checks.violations().len(), violations, "{found}");
        }
    }

    #[test]
    fn many_writes_with_unknown_outcomes_do_not_hide_a_violation() {
        let values: Vec<[String; 2]> = (10..70).map(|n| [n.to_string(), format!("[{n},{}]", n + 100)]).collect();
        let mut operations = Vec::new();
        for [write, cas] in &values {
            operations.push((1, KeyFunction::Write, &write[..], Completion::Info, "null"));
            operations.extend([
                (1, KeyFunction::Cas, &cas[..], Completion::Info, "null"),
                (2, KeyFunction::Write, "1", Completion::Ok, "1"),
            ]);
        }
        operations.extend([
            (2, KeyFunction::Cas, "[1,2]", Completion::Ok, "[1,2]"),
            (2, KeyFunction::Cas, "[1,3]", Completion::Ok, "[1,3]"),
        ]);
        assert_eq!(run_checker(&operations).violations()[0].rule, "no-order");
    }

    #[test]
    fn operations_count_as_checked_only_if_a_read_has_a_result() {
        for (answer, reached) in [(Completion::Ok, 2), (Completion::Info, 0)] {
            let checks = run_checker(&[
                (1, KeyFunction::Write, "7", Completion::Ok, "7"),
                (1, KeyFunction::Read, "null", answer, "7"),
            ]);
            assert_eq!((checks.violations(), checks.tallies()[0].reached), (&[][..], reached));
        }
    }
}
