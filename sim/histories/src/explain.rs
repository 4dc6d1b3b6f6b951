//! Describes operations and violations in sentences.
//!
//! The search returns its reasons as data, and all commands and checkers use this module to explain them. Strings from
//! the history are quoted and escaped, and never start a line, so that no terminal or CI system mistakes one for a
//! command.

use crate::{
    history::{Action, History, Moment, Operation},
    value::Value,
    verdict::Violation,
};

/// The number of earlier operations that an explanation shows.
const EARLIER: usize = 8;

/// The number of characters of a value that an explanation shows.
const VALUE_WIDTH: usize = 40;

/// The value of a mutex that is held. No name in a file has a space.
pub(crate) const LOCKED: &str = "the lock";

/// Explains the operations of one history.
pub struct Explainer<'a> {
    history: &'a History,
    /// The name of each of [`History::processes`].
    clients: Vec<String>,
}

impl<'a> Explainer<'a> {
    /// Calls the clients as the history does: `process 3`.
    pub fn new(history: &'a History) -> Self {
        Self::with_clients(history, |process| format!("process {process}"))
    }

    /// Takes the name of each process from the caller. Several processes may have the same name.
    pub fn with_clients(history: &'a History, name: impl FnMut(&Value) -> String) -> Self {
        Self { history, clients: history.processes.iter().map(name).collect() }
    }

    /// The violation, a valid order of the operations before, and those that are open. All lines are indented.
    pub fn violation(&self, violation: &Violation) -> String {
        let mut text = format!("  {}\n", self.sentence(violation));
        if !violation.is_shortest {
            text.push_str("  A shorter prefix may have none either: the budget ended before all were tried.\n");
        }
        let left_out = violation.order.len().saturating_sub(EARLIER);
        if !violation.order.is_empty() {
            text.push_str("  a valid order of the operations before:\n");
        }
        if left_out > 0 {
            text.push_str(&format!("    … {left_out} more\n"));
        }
        text.extend(violation.order[left_out..].iter().map(|position| self.row(*position)));
        let open = self.open(violation);
        if !open.is_empty() {
            text.push_str("  open at that time, and without a place in this order:\n");
        }
        text.extend(open.iter().take(EARLIER).map(|position| self.row(*position)));
        if open.len() > EARLIER {
            text.push_str(&format!("    … {} more\n", open.len() - EARLIER));
        }
        text
    }

    /// The violation and its place in the file.
    pub fn sentence(&self, violation: &Violation) -> String {
        let (last, _) = self.history.operations[violation.operation].ended.expect("a violation is an answer");
        format!("The events up to {} have no valid order. There, {}.", self.place(last), self.objection(violation))
    }

    /// `process 2 reads 1 on key "x", which no order of the operations explains`
    pub fn objection(&self, violation: &Violation) -> String {
        format!("{}, which no order of the operations explains", self.operation(violation.operation))
    }

    /// The operation at this position: `process 2 reads 1 on key "x"`.
    pub fn operation(&self, position: usize) -> String {
        let operation = &self.history.operations[position];
        let key = self.history.keys[operation.key].as_ref().map(|key| format!(" on key {key}")).unwrap_or_default();
        format!("{} {}{key}", self.client(operation.process), action(&operation.action))
    }

    /// The name of the client at this position of [`History::processes`].
    pub fn client(&self, process: usize) -> &str {
        &self.clients[process]
    }

    /// `line 3`, or `event 3` if a line has several events.
    pub fn place(&self, moment: Moment) -> String {
        format!("{} {}", if self.history.has_lines { "line" } else { "event" }, self.number(moment))
    }

    fn number(&self, moment: Moment) -> u64 {
        if self.history.has_lines { moment.line } else { moment.event as u64 + 1 }
    }

    fn row(&self, position: usize) -> String {
        let operation = &self.history.operations[position];
        let (client, from) = (self.client(operation.process), self.place(operation.invoked));
        let until =
            operation.ended.map_or_else(|| "no answer".to_owned(), |(end, _)| format!("to {}", self.number(end)));
        format!("    {client:<12} {:<50} {from} {until}\n", action(&operation.action))
    }

    /// The changes of the same key that had no answer yet, and are not in the valid order.
    fn open(&self, violation: &Violation) -> Vec<usize> {
        let operations = &self.history.operations;
        let is_open = |operation: &Operation| {
            operation.key == operations[violation.operation].key
                && !matches!(operation.action, Action::Read(_))
                && operation.invoked.event < violation.event
                && operation.ended.is_none_or(|(end, _)| end.event > violation.event)
        };
        let open = (0..operations.len()).filter(|position| is_open(&operations[*position]));
        open.filter(|position| !violation.order.contains(position)).collect()
    }
}

/// `reads 3`, `appends "x"`.
pub fn action(action: &Action) -> String {
    match action {
        Action::Read(None) => "reads".to_owned(),
        Action::Read(Some(value)) => format!("reads {}", shortened(value)),
        Action::Write(value) => format!("writes {}", shortened(value)),
        Action::CompareAndSet(_, Value::Name(name)) if **name == *LOCKED => format!("acquires {LOCKED}"),
        Action::CompareAndSet(Value::Name(name), _) if **name == *LOCKED => format!("releases {LOCKED}"),
        Action::CompareAndSet(old, new) => format!("replaces {} by {}", shortened(old), shortened(new)),
        Action::Append(value) => format!("appends {}", shortened(value)),
    }
}

/// A value with its end, in which long ones differ.
pub(crate) fn shortened(value: &Value) -> String {
    let text = value.to_string();
    match text.char_indices().rev().nth(VALUE_WIDTH) {
        Some((start, _)) => format!("…{}", &text[start..]),
        None => text,
    }
}
