//! All operations have one order that explains their results.

use std::collections::{BTreeMap, BTreeSet};

use harness::{
    Event,
    check::{Check, Judged, Violation},
    event::{Body, Header, NodeId},
    failure::{Failure, Subject, SubjectKind},
    system::State,
};
use histories::{
    Explainer, Value,
    history::{self, Builder, Phase},
    verdict::{Settings, Verdict, judge},
};

use crate::{
    check::{
        ledger::{self, Ledger},
        mismatches::{self, WrongNo},
    },
    facts::{
        Answer, Fact, Function, Operation,
        excuse::{Excuse, Excused},
    },
    spec::Installed,
};

/// The states that the search may try.
const BUDGET: u64 = 5_000_000;

/// Collects the operations, and checks them as a history at the end.
///
/// A client may have several operations at a time, so each operation is a process of the history.
#[derive(Default)]
pub struct Order {
    /// The events of the clients, each with its number.
    events: Vec<(u64, Operation)>,
    /// The client and the function of each process.
    processes: BTreeMap<Value, (NodeId, Function)>,
    /// The ledger of the keys, which knows the values that the set-up has written.
    ledger: Ledger,
    /// The names of the machines and clients.
    nodes: Vec<String>,
    /// The keys that a write from before the last loss of data may still remove. `None` without such a loss.
    lost: Option<BTreeSet<String>>,
    /// The key of the violation, and the client whose answer has no place in an order.
    wrong: Option<(String, Option<String>)>,
    reached: u64,
}

impl Check<Installed> for Order {
    fn begin(&mut self, header: &Header) {
        self.nodes.clone_from(&header.nodes);
    }

    fn on(&mut self, event: &Event<Installed>, (): &()) -> Judged {
        State::on(&mut self.ledger, event);
        match &event.body {
            Body::Client(operation) => {
                if let Operation::Begins { number, function, .. } = operation {
                    self.processes.insert(process(*number), (event.node, *function));
                }
                self.events.push((event.seq, operation.clone()));
                Ok(())
            }
            Body::Node(Fact::HistoryEnded {}) => self.judge().and_then(|()| self.judge_mismatches()),
            body if Excuse::of(body, Excused::Writes).is_some() => {
                self.allow_loss();
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn failures(&mut self, reported: Failure, _: Option<&Event<Installed>>) -> Vec<Failure> {
        let Some((key, client)) = self.wrong.take() else { return vec![reported.without_machine()] };
        let mut failure = reported.with_subject(Subject::new(SubjectKind::Key, &key));
        failure.about.machine = client;
        vec![failure]
    }

    fn reached(&self) -> u64 {
        self.reached
    }
}

impl Order {
    /// A procedure may have lost writes. Later operations may find any older value that the ledger allows.
    fn allow_loss(&mut self) {
        let mut removals = BTreeMap::new();
        for (_, operation) in std::mem::take(&mut self.events) {
            match operation {
                Operation::Begins { number, function: Function::Write, key, value } if value == "null" => {
                    removals.insert(number, key);
                }
                Operation::Ends { number, answer: Answer::Fail, .. } => drop(removals.remove(&number)),
                _ => {}
            }
        }
        self.lost.get_or_insert_default().extend(removals.into_values());
        self.processes.clear();
    }

    /// The keys and values that operations find, and that no operation since the last loss of data has written.
    fn older_values(&self) -> BTreeSet<(&str, String)> {
        let mut older: BTreeSet<_> = self.lost.iter().flatten().map(|key| (&key[..], "null".to_owned())).collect();
        let mut keys = BTreeMap::new();
        let mut written = BTreeSet::new();
        for (_, operation) in &self.events {
            match operation {
                Operation::Begins { number, function: Function::Read, key, .. } => drop(keys.insert(number, &key[..])),
                Operation::Begins { function: Function::Cas, key, value, .. } => {
                    let pair: serde_json::Value = value.parse().unwrap_or_default();
                    older.extend(Some((&key[..], pair[0].to_string())).filter(|found| !written.contains(found)));
                    written.insert((&key[..], pair[1].to_string()));
                }
                Operation::Begins { key, value, .. } => drop(written.insert((&key[..], value.clone()))),
                Operation::Ends { number, answer: Answer::Ok, value, .. } if value != "null" => {
                    older.extend(
                        keys.get(number).map(|key| (*key, value.clone())).filter(|found| !written.contains(found)),
                    );
                }
                _ => {}
            }
        }
        older
    }

    /// Returns the writes and `cas` operations that have no answer, and whose value no operation can have read. Every
    /// order may leave them out, and each would double the orders to try.
    fn unseen(&self) -> BTreeSet<u64> {
        let form = |value: &serde_json::Value| ledger::plain(&crate::facts::text(value));
        // The changes by their key and new value, each with the value that it expects.
        let (mut changes, mut begun, mut seen) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new(), Vec::new());
        for (_, operation) in &self.events {
            match operation {
                Operation::Begins { number, function, key, value } => {
                    begun.insert(*number, (*function, key, value.parse::<serde_json::Value>().unwrap_or_default()));
                }
                Operation::Ends { number, answer: answer @ (Answer::Ok | Answer::Fail), value, .. } => {
                    match begun.remove(number).filter(|_| *answer == Answer::Ok) {
                        Some((Function::Read, key, _)) => seen.push((key, form(&value.parse().unwrap_or_default()))),
                        Some((Function::Cas, key, pair)) => seen.push((key, form(&pair[0]))),
                        _ => {}
                    }
                }
                _ => {}
            }
        }
        for (number, (function, key, value)) in begun {
            match function {
                Function::Write => changes.entry((key, form(&value))).or_default().push((number, None)),
                Function::Cas => {
                    changes.entry((key, form(&value[1]))).or_default().push((number, Some(form(&value[0]))))
                }
                Function::Read | Function::Append => {}
            }
        }
        while let Some(found) = seen.pop() {
            let expected = changes.remove(&found).into_iter().flatten().filter_map(|(_, expected)| expected);
            seen.extend(expected.map(|value| (found.0, value)));
        }
        changes.into_values().flatten().map(|(number, _)| number).collect()
    }

    /// The writes of the set-up, then the operations. The lines of the history are the numbers of the events.
    fn history(&self) -> Result<Builder, Box<Violation>> {
        let mut history = Builder::default();
        // The checker `acknowledged` decides which of the older values may be left.
        for (key, value) in self.lost.iter().flat_map(|_| self.older_values()) {
            let (key, value): (Value, _) = (parse(key)?, plain(&parse(&value)?, Function::Write));
            let process = Value::List([key.clone(), value.clone()].into_iter().collect());
            let write = history::Event::new(process, Phase::Invoke, history::Function::Write, value);
            history.push(write.with_key(key), 0).map_err(unreadable)?;
        }
        for (key, value) in self.ledger.first_values().filter(|_| self.lost.is_none()) {
            for phase in [Phase::Invoke, Phase::Ok] {
                let write =
                    history::Event::new(Value::Nil, phase, history::Function::Write, Value::Text(value[..].into()));
                history.push(write.with_key(Value::Text(key[..].into())), 0).map_err(unreadable)?;
            }
        }
        // The spaces of an append are a part of the whole value.
        let is_exact = self.processes.values().any(|(_, function)| *function == Function::Append);
        let unseen = if is_exact { BTreeSet::new() } else { self.unseen() };
        for (seq, operation) in &self.events {
            let (number, phase, value) = match operation {
                Operation::Begins { number, value, .. } => (number, Phase::Invoke, value),
                Operation::Ends { number, answer: Answer::Ok, value, .. } => (number, Phase::Ok, value),
                Operation::Ends { number, answer: Answer::Fail, value, .. } => (number, Phase::Fail, value),
                Operation::Ends { number, answer: Answer::Info, value, .. } => (number, Phase::Info, value),
                Operation::Calls { .. } | Operation::Returns { .. } => continue,
            };
            let Some((_, function)) = self.processes.get(&process(*number)).filter(|_| !unseen.contains(number)) else {
                continue;
            };
            let value = if is_exact { parse(value)? } else { plain(&parse(value)?, *function) };
            let function = match function {
                Function::Read => history::Function::Read,
                Function::Write => history::Function::Write,
                Function::Cas => history::Function::CompareAndSet,
                Function::Append => history::Function::Append,
            };
            let mut event = history::Event::new(process(*number), phase, function, value);
            if let Operation::Begins { key, .. } = operation {
                event = event.with_key(parse(key)?);
            }
            history.push(event, *seq).map_err(unreadable)?;
        }
        Ok(history)
    }

    fn judge_mismatches(&mut self) -> Judged {
        let wrong = mismatches::find(&self.events, &self.ledger, self.lost.is_some());
        let Some(WrongNo { number, ended, key, expected, shown }) = wrong else { return Ok(()) };
        let client = &self.nodes[usize::from(self.processes[&process(number)].0)];
        let expected = ledger::short(&expected);
        self.wrong = Some((crate::facts::text(&key.parse().unwrap_or_default()), Some(client.clone())));
        let detail = format!("a `cas` of {client} on key {key} says no, although the key had {expected} all that time");
        let violation = Violation::new("no-order", detail).against(shown, "the key has had the value since then");
        Err(violation.against(ended, "no order explains this answer"))
    }

    fn judge(&mut self) -> Judged {
        let history = self.history()?.finish().map_err(|(_, error)| unreadable(error))?;
        let violation = match judge(&history, &Settings { budget: BUDGET, initial: None }) {
            Verdict::Nothing => return Ok(()),
            Verdict::Undecided(_) => {
                return Err(Violation::new("undecided", "the search for an order took too long").inconclusive());
            }
            Verdict::Linearizable => None,
            Verdict::Violation(violation) => Some(violation),
        };
        self.reached += self.processes.len() as u64;
        let Some(violation) = violation else { return Ok(()) };
        let operation = &history.operations[violation.operation];
        let node = self.processes.get(&history.processes[operation.process]).map(|(node, _)| usize::from(*node));
        let key = history.keys[operation.key].as_ref().map(super::workload::name_of);
        self.wrong = key.map(|key| (key, node.map(|node| self.nodes[node].clone())));
        let client = |process: &Value| {
            self.processes
                .get(process)
                .map_or("the set-up".to_owned(), |(node, _)| self.nodes[usize::from(*node)].clone())
        };
        let explainer = Explainer::with_clients(&history, client);
        let order = violation.order.iter().map(|position| explainer.operation(*position)).collect();
        let (answer, _) = history.operations[violation.operation].ended.expect("a violation is an answer");
        let violation = Violation::new("no-order", explainer.objection(&violation));
        Err(violation.against(answer.line, "no order explains this answer").without_place_in(order))
    }
}

fn process(operation: u64) -> Value {
    Value::Integer(operation.cast_signed())
}

/// A key or value as the client has printed it.
fn parse<T: serde::de::DeserializeOwned>(json: &str) -> Result<T, Box<Violation>> {
    serde_json::from_str(json).map_err(unreadable)
}

/// A value in the form in which the ledger compares it.
fn plain(value: &serde_json::Value, function: Function) -> Value {
    if let Some(pair) = value.as_array().filter(|_| function == Function::Cas) {
        return Value::List(pair.iter().map(|value| plain(value, Function::Write)).collect());
    }
    let text = ledger::plain(&crate::facts::text(value));
    if text.is_empty() { Value::Nil } else { Value::Text(text.into()) }
}

fn unreadable(error: impl std::fmt::Display) -> Box<Violation> {
    Violation::new("unreadable", format!("the operations: {error}")).inconclusive()
}

#[cfg(test)]
mod tests {
    use harness::check::Checks;

    use super::*;

    /// Checks operations on one key that follow each other: client, function, argument, answer and result.
    fn judged(operations: &[(NodeId, Function, &str, Answer, &str)]) -> Checks<Installed> {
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
        let checks =
            judged(&[(2, Function::Write, "7", Answer::Ok, "7"), (1, Function::Read, "null", Answer::Ok, "null")]);
        let [violation] = checks.violations() else { panic!("{:?}", checks.violations()) };
        assert_eq!(violation.detail, "client-1 reads nil on key \"k1\", which no order of the operations explains");
        assert_eq!(violation.order, ["client-2 writes \"7\" on key \"k1\""]);
        assert_eq!(violation.contradicts[0].seq, 4);
    }

    #[test]
    fn only_changes_that_no_operation_can_have_found_are_left_out() {
        let chain = [
            (1, Function::Write, "0", Answer::Ok, "0"),
            (1, Function::Write, "1", Answer::Info, "1"),
            (1, Function::Cas, "[1,2]", Answer::Info, "[1,2]"),
            (1, Function::Write, "3", Answer::Info, "3"),
        ];
        for (found, violations) in [("2", 0), ("3", 0), ("4", 1)] {
            let checks = judged(&[&chain[..], &[(2, Function::Read, "null", Answer::Ok, found)]].concat());
            assert_eq!(checks.violations().len(), violations, "{found}");
        }
    }

    #[test]
    fn many_changes_without_an_answer_do_not_hide_a_violation() {
        let values: Vec<[String; 2]> = (10..70).map(|n| [n.to_string(), format!("[{n},{}]", n + 100)]).collect();
        let mut all = Vec::new();
        for [write, cas] in &values {
            all.push((1, Function::Write, &write[..], Answer::Info, "null"));
            all.extend([
                (1, Function::Cas, &cas[..], Answer::Info, "null"),
                (2, Function::Write, "1", Answer::Ok, "1"),
            ]);
        }
        all.extend([
            (2, Function::Cas, "[1,2]", Answer::Ok, "[1,2]"),
            (2, Function::Cas, "[1,3]", Answer::Ok, "[1,3]"),
        ]);
        assert_eq!(judged(&all).violations()[0].rule, "no-order");
    }

    #[test]
    fn operations_count_as_judged_only_if_a_read_has_a_result() {
        for (answer, reached) in [(Answer::Ok, 2), (Answer::Info, 0)] {
            let checks =
                judged(&[(1, Function::Write, "7", Answer::Ok, "7"), (1, Function::Read, "null", answer, "7")]);
            assert_eq!((checks.violations(), checks.tallies()[0].reached), (&[][..], reached));
        }
    }
}
