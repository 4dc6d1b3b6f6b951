//! Builds a history's operations by pairing each invocation with its response.

use std::collections::BTreeMap;

pub use crate::event::{Event, Function, Phase};
use crate::{growth::Growth, value::Value};

/// The operations of a file.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The operations in the order in which they were invoked.
    pub operations: Vec<Operation>,
    /// The keys. A history of a single register has one key, which is `None`.
    pub keys: Vec<Option<Value>>,
    /// How the value of each key grows.
    pub(crate) growth: Vec<Growth>,
    /// The clients.
    pub processes: Vec<Value>,
    /// The number of events, without those that were ignored.
    pub events: usize,
    /// Whether every event has a line of its own.
    pub has_lines: bool,
    /// The first line with an earlier time than the event before.
    pub unordered: Option<u64>,
}

/// An operation of a client.
#[derive(Clone, Debug)]
pub struct Operation {
    /// The position of the client in [`History::processes`].
    pub process: usize,
    /// The position of the key in [`History::keys`].
    pub key: usize,
    /// The effect and the values.
    pub action: Action,
    /// Its beginning.
    pub invoked: Moment,
    /// Its end. An operation without an end may take effect at any time, or never.
    pub ended: Option<(Moment, Answer)>,
}

/// The effect of an operation, with its values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Returns this value. The value is unknown if there was no answer.
    Read(Option<Value>),
    /// Replaces the value by this one.
    Write(Value),
    /// Replaces the first value by the second.
    CompareAndSet(Value, Value),
    /// Adds this to the end of the value.
    Append(Value),
}

/// The answer to an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// It took effect.
    Ok,
    /// It did not take effect.
    Fail,
}

/// The place of an event in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The position among all events, from 0.
    pub event: usize,
    /// The line, from 1.
    pub line: u64,
    /// The time, if the file has it.
    pub time: Option<i64>,
}

/// Why events do not form a history.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HistoryError {
    /// A client invokes an operation before it has the answer to another one.
    #[error(
        "process {process} invokes an operation, but its operation of line {open} has no answer yet; \
         add the answer (`info` if there was none), or give each client its own number"
    )]
    Busy {
        /// The client.
        process: Value,
        /// The line of the other operation.
        open: u64,
    },
    /// An answer without an operation.
    #[error("process {0} gets an answer, but has no open operation; add the missing `invoke` before it")]
    NotInvoked(Value),
    /// An answer to another operation.
    #[error("the answer is for `{answer:?}`, but process {process} invoked `{invoked:?}` on line {line}")]
    Other {
        /// The client.
        process: Value,
        /// The operation that was invoked.
        invoked: Function,
        /// The operation of the answer.
        answer: Function,
        /// The line of the invocation.
        line: u64,
    },
    /// A value without a key, in a history with keys.
    #[error("the value `{0}` has no key, but other values of this file are `[key value]`; add the key")]
    NoKey(Value),
    /// An answer for another key.
    #[error("the answer is for the key {answer}, but the operation of line {line} is for {invoked}")]
    OtherKey {
        /// The key of the answer.
        answer: Value,
        /// The key of the operation.
        invoked: Value,
        /// The line of the invocation.
        line: u64,
    },
    /// A compare-and-set without two values.
    #[error("the value of a compare-and-set is `{0}`; write `[old new]`")]
    NotAPair(Value),
    /// A value that cannot grow, in a key with `append`.
    #[error("the key has `append`, but its value is `{0}`; use texts only, or lists only")]
    CannotGrow(Value),
    /// An append of another value to a text.
    #[error("`{0}` cannot be appended to a text; write it in quotes, or let reads return lists")]
    NotText(Value),
}

/// Makes a history of events.
///
/// ```
/// use histories::{Value, history::{Builder, Event, Function, Phase}};
///
/// let mut builder = Builder::default();
/// for (line, phase) in [(1, Phase::Invoke), (2, Phase::Ok)] {
///     let write = Event::new(Value::Integer(0), phase, Function::Write, Value::Integer(7));
///     builder.push(write, line).expect("the answer follows its operation");
/// }
/// assert_eq!(builder.finish().expect("the values fit").operations.len(), 1);
/// ```
#[derive(Default)]
pub struct Builder {
    drafts: Vec<Draft>,
    processes: BTreeMap<Value, (usize, Option<usize>)>,
    names: Vec<Value>,
    events: usize,
    /// The event before.
    last: Option<Moment>,
    shares_lines: bool,
    unordered: Option<u64>,
}

/// An operation whose key may still be in its values.
struct Draft {
    process: usize,
    function: Function,
    key: Option<Value>,
    argument: Value,
    result: Value,
    invoked: Moment,
    ended: Option<(Moment, Answer)>,
}

impl Builder {
    /// Adds the next event. Errors and explanations name it by `line`.
    pub fn push(&mut self, event: Event, line: u64) -> Result<(), HistoryError> {
        let Event { process: name, phase, function, key, value, time } = event;
        let value = value.unwrap_or(Value::Nil);
        let moment = Moment { event: self.events, line, time };
        self.events += 1;
        if let Some(last) = self.last.replace(moment) {
            self.shares_lines |= last.line == line;
            if time < last.time.filter(|_| time.is_some()) {
                self.unordered.get_or_insert(line);
            }
        }
        if !self.processes.contains_key(&name) {
            self.processes.insert(name.clone(), (self.names.len(), None));
            self.names.push(name.clone());
        }
        let (process, open) = self.processes.get_mut(&name).expect("the process is known");
        if phase == Phase::Invoke {
            if let Some(open) = *open {
                return Err(HistoryError::Busy { process: name, open: self.drafts[open].invoked.line });
            }
            *open = Some(self.drafts.len());
            let process = *process;
            let draft =
                Draft { process, function, key, argument: value, result: Value::Nil, invoked: moment, ended: None };
            self.drafts.push(draft);
            return Ok(());
        }
        let Some(operation) = open.take() else { return Err(HistoryError::NotInvoked(name)) };
        let draft = &mut self.drafts[operation];
        let line = draft.invoked.line;
        if draft.function != function {
            return Err(HistoryError::Other { process: name, invoked: draft.function, answer: function, line });
        }
        match (&draft.key, key) {
            (Some(invoked), Some(answer)) if *invoked != answer => {
                return Err(HistoryError::OtherKey { answer, invoked: invoked.clone(), line });
            }
            _ => {}
        }
        match phase {
            Phase::Ok => {
                draft.ended = Some((moment, Answer::Ok));
                draft.result = value;
            }
            Phase::Fail => draft.ended = Some((moment, Answer::Fail)),
            Phase::Info | Phase::Invoke => {}
        }
        Ok(())
    }

    /// The value and the line of the open write to which this event is the answer.
    pub(crate) fn open_write(&self, answer: &Event) -> Option<(&Value, u64)> {
        let draft = &self.drafts[self.processes.get(&answer.process)?.1?];
        (draft.function == answer.function && draft.function != Function::Read)
            .then_some((&draft.argument, draft.invoked.line))
    }

    /// The history of all events. An error has the line of its event.
    pub fn finish(self) -> Result<History, (u64, HistoryError)> {
        let has_tuples = self.drafts.iter().any(Draft::has_tuple);
        let mut history = History {
            processes: self.names,
            events: self.events,
            has_lines: !self.shares_lines,
            unordered: self.unordered,
            ..History::default()
        };
        let mut keys: BTreeMap<Option<Value>, usize> = BTreeMap::new();
        for mut draft in self.drafts {
            if has_tuples && draft.key.is_none() {
                draft.split()?;
            }
            let key = keys.get(&draft.key).copied().unwrap_or_else(|| {
                history.keys.push(draft.key.clone());
                keys.insert(draft.key.clone(), keys.len());
                keys.len() - 1
            });
            let is_ok = matches!(draft.ended, Some((_, Answer::Ok)));
            let action = match draft.function {
                Function::Read => Action::Read(is_ok.then_some(draft.result)),
                Function::Write => Action::Write(draft.argument),
                Function::Append => Action::Append(draft.argument),
                Function::CompareAndSet => {
                    let (old, new) = pair(draft.argument)
                        .map_err(|argument| (draft.invoked.line, HistoryError::NotAPair(argument)))?;
                    Action::CompareAndSet(old, new)
                }
            };
            let Draft { process, invoked, ended, .. } = draft;
            history.operations.push(Operation { process, key, action, invoked, ended });
        }
        history.growth = Growth::of_keys(history.keys.len(), &history.operations)?;
        Ok(history)
    }
}

impl Operation {
    /// The line that has the whole value: that of the answer for a read.
    pub(crate) fn line_of_values(&self) -> u64 {
        match (&self.action, self.ended) {
            (Action::Read(_), Some((end, _))) => end.line,
            _ => self.invoked.line,
        }
    }
}

impl Draft {
    /// Whether the value is surely a key and a value, as those of Jepsen's `independent`.
    fn has_tuple(&self) -> bool {
        let Value::List(parts) = &self.argument else { return false };
        let [_, second] = &parts[..] else { return false };
        self.key.is_none()
            && match self.function {
                Function::Read => *second == Value::Nil,
                Function::CompareAndSet => matches!(second, Value::List(pair) if pair.len() == 2),
                Function::Write | Function::Append => false,
            }
    }

    /// Takes the key out of the values.
    fn split(&mut self) -> Result<(), (u64, HistoryError)> {
        let line = self.invoked.line;
        let no_key = |line| move |value| (line, HistoryError::NoKey(value));
        let (key, argument) = pair(std::mem::replace(&mut self.argument, Value::Nil)).map_err(no_key(line))?;
        if let (Function::Read, Some((ended, Answer::Ok))) = (self.function, self.ended) {
            let (answer, result) = pair(std::mem::replace(&mut self.result, Value::Nil)).map_err(no_key(ended.line))?;
            if answer != key {
                return Err((ended.line, HistoryError::OtherKey { answer, invoked: key, line }));
            }
            self.result = result;
        }
        self.argument = argument;
        self.key = Some(key);
        Ok(())
    }
}

/// Both values of a list of two.
fn pair(value: Value) -> Result<(Value, Value), Value> {
    match value {
        Value::List(parts) => match <[Value; 2]>::try_from(parts) {
            Ok([first, second]) => Ok((first, second)),
            Err(parts) => Err(Value::List(parts)),
        },
        other => Err(other),
    }
}
