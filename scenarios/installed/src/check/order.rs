//! All operations have one order that explains their results.

use std::collections::{BTreeMap, BTreeSet};

use harness::{
    Event,
    check::{Check, Judged, Violation},
    event::{Body, Header, NodeId},
    system::State,
};
use histories::{
    Explainer, Value,
    history::{self, Builder, Phase},
    verdict::{Settings, Verdict, judge},
};

use crate::{
    check::ledger::{self, Ledger},
    facts::{
        Answer, Fact, Function, Operation,
        excuse::{Excuse, Excused},
    },
    spec::Installed,
};

/// The states that the search may try.
const BUDGET: u64 = 5_000_000;

/// Collects the operations, and judges them as a history at the end.
///
/// A client may have several operations at a time, so each operation is a process of the history.
#[derive(Default)]
pub struct Order {
    /// The events of the clients, each with its number.
    events: Vec<(u64, Operation)>,
    /// The client and the function of each process.
    processes: BTreeMap<Value, (NodeId, Function)>,
    /// It knows the values of the set-up.
    ledger: Ledger,
    /// The names of the machines and clients.
    nodes: Vec<String>,
    /// The keys that a write from before the last loss of data may still remove. `None` without such a loss.
    lost: Option<BTreeSet<String>>,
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
            Body::Node(Fact::HistoryEnded {}) => self.judge(),
            body if Excuse::of(body, Excused::Writes).is_some() => {
                self.allow_loss();
                Ok(())
            }
            _ => Ok(()),
        }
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
        let (mut keys, mut written) = (BTreeMap::new(), BTreeSet::new());
        for (_, operation) in &self.events {
            match operation {
                Operation::Begins { number, function: Function::Read, key, .. } => drop(keys.insert(number, &key[..])),
                Operation::Begins { function: Function::Cas, key, value, .. } => {
                    let pair: serde_json::Value = value.parse().unwrap_or_default();
                    older.extend(Some((&key[..], pair[0].to_string())).filter(|found| !written.contains(found)));
                    written.insert((&key[..], pair[1].to_string()));
                }
                Operation::Begins { key, value, .. } => drop(written.insert((&key[..], value.clone()))),
                Operation::Ends { number, answer: Answer::Ok, value } if value != "null" => {
                    older.extend(
                        keys.get(number).map(|key| (*key, value.clone())).filter(|found| !written.contains(found)),
                    );
                }
                _ => {}
            }
        }
        older
    }

    /// The writes of the set-up, then the operations. The lines of the history are the numbers of the events.
    fn history(&self) -> Result<Builder, Box<Violation>> {
        let mut history = Builder::default();
        // The checker `acknowledged` judges which of the older values may be left.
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
        for (seq, operation) in &self.events {
            let (number, phase, value) = match operation {
                Operation::Begins { number, value, .. } => (number, Phase::Invoke, value),
                Operation::Ends { number, answer: Answer::Ok, value } => (number, Phase::Ok, value),
                Operation::Ends { number, answer: Answer::Fail, value } => (number, Phase::Fail, value),
                Operation::Ends { number, answer: Answer::Info, value } => (number, Phase::Info, value),
                Operation::Calls { .. } | Operation::Returns { .. } => continue,
            };
            let Some((_, function)) = self.processes.get(&process(*number)) else { continue };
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

    /// Judges operations on one key that follow each other: client, function, argument, answer and result.
    fn judged(operations: &[(NodeId, Function, &str, Answer, &str)]) -> Checks<Installed> {
        let header = Header::new(["server", "client-1", "client-2"].map(str::to_owned).to_vec(), "");
        let mut checks = Checks::only(&header, &["linearizable"]).expect("the table has this checker");
        let mut bodies = Vec::new();
        for (number, &(node, function, argument, answer, result)) in (1..).zip(operations) {
            let (key, value) = ("\"k1\"".to_owned(), argument.to_owned());
            bodies.push((node, Body::Client(Operation::Begins { number, function, key, value })));
            bodies.push((node, Body::Client(Operation::Ends { number, answer, value: result.to_owned() })));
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
    fn operations_count_as_judged_only_if_a_read_has_a_result() {
        for (answer, reached) in [(Answer::Ok, 2), (Answer::Info, 0)] {
            let checks =
                judged(&[(1, Function::Write, "7", Answer::Ok, "7"), (1, Function::Read, "null", answer, "7")]);
            assert_eq!((checks.violations(), checks.tallies()[0].reached), (&[][..], reached));
        }
    }
}
