//! Reads the lines that Jepsen logs, such as `INFO  jepsen.util - 0 :invoke :write 3`.
//!
//! The text before the process differs between Jepsen versions, and may be missing. Jepsen also logs lines that are not
//! events.

use crate::{
    edn::{Edn, EdnError},
    event::{Entry, EventError, Phase, is_nemesis},
    value::Value,
};

/// The names under which Jepsen logs events, before and since version 0.3.12. A colon, a dash or a space follows.
const LOGGERS: [&str; 2] = ["jepsen.util", "jepsen.print"];

/// A line of a log.
pub enum Line {
    /// An event of a client.
    Event(Entry),
    /// An event of the nemesis.
    Nemesis,
    /// A line about something else.
    Other,
}

/// Why a line that looks like an event is none.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// A part of the event has no meaning.
    #[error(transparent)]
    Event(#[from] EventError),
    /// The value cannot be read.
    #[error("cannot read the value: {0}")]
    Value(#[from] EdnError),
}

/// Reads a line.
pub fn line(text: &str) -> Result<Line, LogError> {
    let Some((process, name, rest)) = phase(text) else { return Ok(Line::Other) };
    let mut rest = Edn::new(rest);
    let function = rest.peek().map(|_| rest.value());
    if is_nemesis(&process, Some(&name), function.as_ref().and_then(|function| function.as_ref().ok())) {
        return Ok(Line::Nemesis);
    }
    let phase = Phase::named(&name).ok_or(EventError::Phase(name))?;
    let function = Some(function.ok_or(EventError::Missing("f"))??);
    let value = rest.peek().map(|_| rest.value()).transpose()?;
    Ok(Line::Event(Entry { process, phase, function, key: None, value, time: None, copy: None, is_kept: false }))
}

/// Finds the process and the type of an event, and returns them with the text behind them.
fn phase(text: &str) -> Option<(Value, Value, &str)> {
    event(text).or_else(|| {
        let logged = LOGGERS.into_iter().filter_map(|logger| Some(text.split_once(logger)?.1));
        let logged = logged.max_by_key(|rest| rest.len())?;
        event(logged.strip_prefix(':').or(logged.strip_prefix(" - ")).unwrap_or(logged).trim_start())
    })
}

/// The same for a text that begins with the process.
fn event(text: &str) -> Option<(Value, Value, &str)> {
    let (process, rest) = text.split_once(char::is_whitespace)?;
    let rest = rest.trim_start();
    let (name, rest) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
    let process = Edn::new(process).value().ok()?;
    let phase = Value::Name(name.into());
    let is_event = match &process {
        Value::Integer(_) => true,
        // Jepsen also logs maps, with a keyword at the beginning of each line.
        Value::Name(keyword) => keyword.starts_with(':') && Phase::named(&phase).is_some() && !rest.is_empty(),
        _ => false,
    };
    (is_event && name.starts_with(':')).then_some((process, phase, rest))
}
