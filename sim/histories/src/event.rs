//! An event in a history: a client invokes an operation, or receives its response.
//!
//! All file formats use the same field names, so this module interprets the fields for all of them.

use crate::{explain::shortened, value::Value, workload::Kind};

/// The beginning or the end of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The client.
    pub process: Value,
    /// The moment in the life of the operation.
    pub phase: Phase,
    /// The operation.
    pub function: Function,
    /// The key, if the event names it apart from the value.
    pub key: Option<Value>,
    /// The argument, or the result of a read, if the event has the field.
    pub value: Option<Value>,
    /// The time, if it is known.
    pub time: Option<i64>,
}

/// A moment in the life of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// It begins.
    Invoke,
    /// It took effect.
    Ok,
    /// It did not take effect, and never will.
    Fail,
    /// It may have taken effect, or may still do so.
    Info,
}

/// An operation that can be judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Function {
    /// Returns the value.
    Read,
    /// Replaces the value.
    Write,
    /// Replaces the value if it is the expected one.
    CompareAndSet,
    /// Adds to the end of a text or list.
    Append,
}

const KNOWN: &str = "known are registers (read, write, cas, append), transactions (txn), sets and counters (add, read), \
                     banks (transfer, read), queues (enqueue, dequeue, drain) and mutexes (acquire, release)";

/// Why a map or a line is no event.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EventError {
    /// A field is missing.
    #[error("the event has no `{0}`; every event needs `process`, `type` and `f`")]
    Missing(&'static str),
    /// A type that does not exist.
    #[error("`{0}` is not a type of event; use invoke, ok, fail or info")]
    Phase(Value),
    /// An operation that is not judged.
    #[error(
        "the operation `{0}` cannot be checked; known are read (get), write (put), cas and append: \
         remove the other operations only if they change none of the same values"
    )]
    Function(Value),
    /// A time that is no number.
    #[error("the time `{0}` is not a whole number; leave the time out, or write nanoseconds")]
    Time(Value),
    /// A change without its argument.
    #[error("the operation has no `value`; add what it writes, or `null` if it removes the key")]
    NoValue,
    /// The first answer to a read, in a history in which none has a result.
    #[error("no answer to a read has a `value`; add what each read returns, or `null` if the key is absent")]
    NoResult,
    /// An operation of no kind of history that is judged.
    #[error("the operation `{0}` cannot be checked; {KNOWN}")]
    Unknown(Value),
    /// A history of another workload of Jepsen.
    #[error("the history seems to be one of Jepsen's workload {0}, which cannot be checked; {KNOWN}")]
    Workload(&'static str),
    /// An operation whose values have no meaning in its workload.
    #[error("{0}")]
    Malformed(String),
}

impl Phase {
    /// The phase with this name.
    pub fn named(name: &Value) -> Option<Phase> {
        Some(match name.word()? {
            "invoke" => Phase::Invoke,
            "ok" => Phase::Ok,
            "fail" => Phase::Fail,
            "info" => Phase::Info,
            _ => return None,
        })
    }
}

impl Function {
    /// The operation with this name.
    pub fn named(name: &Value) -> Option<Function> {
        Some(match name.word()? {
            "read" | "get" => Function::Read,
            "write" | "put" => Function::Write,
            "cas" | "compare-and-set" => Function::CompareAndSet,
            "append" => Function::Append,
            _ => return None,
        })
    }
}

impl Event {
    /// An event of a history with a single key. `value` is the argument, or the result of a read.
    pub fn new(process: Value, phase: Phase, function: Function, value: Value) -> Event {
        Event { process, phase, function, key: None, value: Some(value), time: None }
    }

    /// The same event for this key. An answer needs none.
    #[must_use]
    pub fn with_key(self, key: Value) -> Event {
        Event { key: Some(key), ..self }
    }

    /// The event of a register that an entry is.
    pub(crate) fn of(entry: Entry) -> Result<Event, EventError> {
        let Entry { process, phase, function, key, value, time, .. } = entry;
        let function = function.ok_or(EventError::Missing("f"))?;
        let function = Function::named(&function).ok_or(EventError::Function(function))?;
        Ok(Event { process, phase, function, key, value, time })
    }
}

/// The beginning or the end of an operation of any workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub(crate) process: Value,
    pub(crate) phase: Phase,
    pub(crate) function: Option<Value>,
    pub(crate) key: Option<Value>,
    pub(crate) value: Option<Value>,
    pub(crate) time: Option<i64>,
    pub(crate) copy: Option<Value>,
    pub(crate) is_kept: bool,
}

impl Entry {
    /// An event of a client. `value` is the argument, or the result.
    pub fn new(process: Value, phase: Phase, function: &str, value: Value) -> Entry {
        let function = Some(Value::Name(function.into()));
        Entry { process, phase, function, key: None, value: Some(value), time: None, copy: None, is_kept: false }
    }

    /// The same event at this time, in nanoseconds.
    #[must_use]
    pub fn at(self, time: i64) -> Entry {
        Entry { time: Some(time), ..self }
    }

    /// Marks the beginning of a final read. The last such read of each copy must have all that was confirmed.
    #[must_use]
    pub fn final_read_of(self, copy: Value) -> Entry {
        Entry { copy: Some(copy), ..self }
    }

    /// Marks the beginning of a read whose result the next [loss](crate::workload::Checker::allow_loss) must keep.
    ///
    /// It is a `read`, a `follow`, or a transaction that only reads. It may be stale under every promise, and is
    /// otherwise checked like any read. Several kept reads add up.
    #[must_use]
    pub fn kept(self) -> Entry {
        Entry { is_kept: true, ..self }
    }

    /// The name of the operation, or an empty text.
    pub(crate) fn name(&self) -> &str {
        self.function.as_ref().and_then(Value::word).unwrap_or_default()
    }

    /// Whether the value is a transaction, although `f` does not say so.
    pub(crate) fn has_steps(&self) -> bool {
        self.function.is_none() && self.value.as_ref().is_some_and(is_transaction)
    }

    /// The event with these fields, or `None` for an event of the nemesis.
    pub(crate) fn of(fields: Vec<(Value, Value)>) -> Result<Option<Entry>, EventError> {
        let [mut process, mut phase, mut function, mut key, mut value, mut time, mut mark] = [const { None }; 7];
        for (name, field) in fields {
            match name.word() {
                Some("process") => process = Some(field),
                Some("type") => phase = Some(field),
                Some("f") => function = Some(field),
                Some("key") => key = Some(field),
                Some("value") => value = Some(field),
                Some("time") => time = Some(field),
                Some("final?") => mark = Some(field),
                _ => {}
            }
        }
        let is_read = function.as_ref().and_then(Value::word) == Some("read");
        if is_read
            && phase.as_ref().and_then(Phase::named) == Some(Phase::Invoke)
            && value.as_ref().is_some_and(is_transaction)
        {
            return Err(EventError::Workload("long-fork"));
        }
        let process = process.ok_or(EventError::Missing("process"))?;
        if is_nemesis(&process, phase.as_ref(), function.as_ref()) {
            return Ok(None);
        }
        let phase = phase.ok_or(EventError::Missing("type"))?;
        let phase = Phase::named(&phase).ok_or(EventError::Phase(phase))?;
        let time = match time {
            None | Some(Value::Nil) => None,
            Some(Value::Integer(time)) => Some(time),
            Some(other) => return Err(EventError::Time(other)),
        };
        let copy = match mark {
            None | Some(Value::Nil | Value::Bool(false)) => None,
            Some(Value::Bool(true)) => Some(Value::Nil),
            Some(other) => {
                return Err(EventError::Malformed(format!("`final?` is `{}`; write true or false", shortened(&other))));
            }
        };
        Ok(Some(Entry { process, phase, function, key, value, time, copy, is_kept: false }))
    }
}

/// Whether a value begins with a step such as `[:r 1 nil]`.
fn is_transaction(value: &Value) -> bool {
    let Value::List(steps) = value else { return false };
    matches!(steps.first(), Some(Value::List(step)) if step.len() == 3 && matches!(step[0].word(), Some("r" | "w" | "append")))
}

/// Whether an event is one of a process that injects faults.
///
/// Jepsen names such processes by keywords, and gives their events the type `info`. A client may be a keyword, too.
pub fn is_nemesis(process: &Value, phase: Option<&Value>, function: Option<&Value>) -> bool {
    let is_known = |name: &Value| Function::named(name).is_some() || name.word().is_some_and(Kind::any_has);
    let is_fault = phase.and_then(Phase::named) == Some(Phase::Info) && !function.is_some_and(is_known);
    process.word() == Some("nemesis") || (matches!(process, Value::Name(_)) && is_fault)
}
