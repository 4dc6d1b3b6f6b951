//! The checker `linearizable`, which passes the clients' operations to `histories` at the end of a run.

use std::collections::{BTreeMap, BTreeSet};

use env::event::Facts;
use harness::{
    Body, Event,
    check::{Check, Judged, Violation},
    event::Header,
    serde::{Deserialize, Serialize},
    system::ClientEvent,
};
use histories::{
    Explainer, Value,
    history::{self, Builder, Function, Phase},
    verdict::{Settings, Verdict, judge},
};

use super::{invariant::ClientFacts, system::Declared};

/// The number of states that the search for an order may try before the verdict becomes inconclusive.
const SEARCH_STATES_MAX: u64 = 5_000_000;

/// The beginning or the end of a read or a write.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(crate = "harness::serde", tag = "operation", rename_all = "kebab-case")]
pub(super) enum Operation {
    /// A write has a value.
    Begins {
        number: u64,
        key: u64,
        value: Option<u64>,
    },
    Succeeds {
        number: u64,
        key: u64,
        is_write: bool,
        value: Option<u64>,
    },
    /// A write that fails may still take effect.
    Fails {
        number: u64,
        error: String,
    },
}

impl ClientEvent for Operation {
    fn begins(&self) -> Option<(u64, &'static str)> {
        let Self::Begins { number, value, .. } = self else { return None };
        Some((*number, if value.is_some() { "write" } else { "read" }))
    }

    fn ends(&self) -> Option<(u64, bool)> {
        match self {
            Self::Begins { .. } => None,
            Self::Succeeds { number, .. } => Some((*number, true)),
            Self::Fails { number, .. } => Some((*number, false)),
        }
    }

    fn in_words(&self) -> Option<String> {
        Some(match self {
            Self::Begins { key, value: Some(value), .. } => format!("begins to write {value} to key {key}"),
            Self::Begins { key, .. } => format!("begins to read key {key}"),
            Self::Succeeds { key, value: None, .. } => format!("finds nothing in key {key}"),
            Self::Succeeds { key, is_write: true, value: Some(value), .. } => format!("wrote {value} to key {key}"),
            Self::Succeeds { key, value: Some(value), .. } => format!("read {value} from key {key}"),
            Self::Fails { error, .. } => format!("gets no result: {error}"),
        })
    }
}

/// Collects the operations, each with the sequence number of its event and its client.
#[derive(Default)]
pub(super) struct Linearizable {
    names: Vec<String>,
    operations: Vec<(u64, usize, Operation)>,
    successes: u64,
}

impl<F: Facts> Check<Declared<F>> for Linearizable {
    fn begin(&mut self, header: &Header) {
        self.names.clone_from(&header.nodes);
    }

    fn on(&mut self, event: &Event<Declared<F>>, _: &ClientFacts) -> Judged {
        if let Body::Client(operation) = &event.body {
            self.successes += u64::from(matches!(operation, Operation::Succeeds { .. }));
            self.operations.push((event.seq, event.node.into(), operation.clone()));
        }
        Ok(())
    }

    fn finish(&mut self, _: &ClientFacts) -> Judged {
        self.judge()
    }

    fn reached(&self) -> u64 {
        self.successes
    }
}

impl Linearizable {
    fn judge(&self) -> Judged {
        // A valid order needs no failed operation, except for a write whose value was read. Each would slow the search.
        let mut needed = BTreeSet::new();
        for (_, _, operation) in &self.operations {
            if let Operation::Succeeds { number, value, .. } = operation {
                // A write's value is its number.
                needed.extend([Some(*number), *value].into_iter().flatten());
            }
        }

        let integer = |number: u64| Value::Integer(number.cast_signed());
        let (mut builder, mut clients) = (Builder::default(), BTreeMap::new());
        for (seq, client, operation) in &self.operations {
            let (number, phase, key, is_write, value) = match *operation {
                Operation::Begins { number, key, value } => (number, Phase::Invoke, key, value.is_some(), value),
                Operation::Succeeds { number, key, is_write, value } => (number, Phase::Ok, key, is_write, value),
                Operation::Fails { .. } => continue,
            };
            if needed.contains(&number) {
                // An operation without a result stays open, so each one is a process of its own.
                clients.insert(integer(number), *client);
                let function = if is_write { Function::Write } else { Function::Read };
                let event = history::Event::new(integer(number), phase, function, value.map_or(Value::Nil, integer));
                builder.push(event.with_key(integer(key)), *seq).expect("each answer follows its operation");
            }
        }

        let history = builder.finish().expect("all values are numbers");
        match judge(&history, &Settings { budget: SEARCH_STATES_MAX, initial: None }) {
            Verdict::Nothing | Verdict::Linearizable => Ok(()),
            Verdict::Undecided(_) => {
                Err(Violation::new("undecided", "the search for an order took too long").inconclusive())
            }
            Verdict::Violation(violation) => {
                let explainer = Explainer::with_clients(&history, |process| self.names[clients[process]].clone());
                let order = violation.order.iter().map(|position| explainer.operation(*position)).collect();
                let (answer, _) = history.operations[violation.operation].ended.expect("a violation is an answer");
                let found = Violation::new("no-order", explainer.objection(&violation));
                Err(found.against(answer.line, "no order explains this answer").without_place_in(order))
            }
        }
    }
}
