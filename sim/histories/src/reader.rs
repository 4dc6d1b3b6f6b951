//! Reads a history from a file, and detects the format from its content.
//!
//! | module | contents |
//! |---|---|
//! | `answers` | compares the response to a write with its `invoke` |
//! | `any` | recognises the kind of history |
//! | `maps` | maps, one per line or in one vector, in EDN or JSON |
//! | `json` | JSON values |
//! | `log` | the lines that Jepsen logs |

pub(crate) mod answers;
mod any;
mod json;
mod log;
mod maps;

use std::io::BufRead;

pub use self::any::{Any, read_any};
use self::{
    log::{Line, LogError},
    maps::{Maps, Notation},
};
use crate::{
    event::{Entry, Event, EventError, Function, Phase},
    history::{Builder, History, HistoryError},
    lines::{LineError, Lines},
    value::Value,
};

/// A history, and the lines of its file that are not part of it.
#[derive(Clone, Debug, Default)]
pub struct Recorded {
    /// The history.
    pub history: History,
    /// The number of events of the nemesis.
    pub nemesis: u64,
    /// The number of lines of a log that are no events.
    pub others: u64,
    /// The last line, if it is incomplete and was left out.
    pub cut: Option<u64>,
    /// The last line of a log, if it has no line break. Its value may be incomplete.
    pub unended: Option<u64>,
}

/// Why a file is no history.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// A line cannot be read.
    #[error("line {line}: {cause}")]
    Line {
        /// The line, from 1.
        line: u64,
        /// The cause.
        cause: LineError,
    },
    /// The file has another format.
    #[error(
        "line {line}: not an event; expected a line such as {{\"process\": 0, \"type\": \"invoke\", \"f\": \"write\", \
         \"value\": 3}}, a map of Jepsen or a line of its log"
    )]
    NoEvents {
        /// The first line with a text.
        line: u64,
    },
    /// A map is wrong.
    #[error("line {line}: {cause}; correct the map")]
    Syntax {
        /// The line, from 1.
        line: u64,
        /// The cause.
        cause: String,
    },
    /// A map is not closed.
    #[error("line {line}: the map that begins here has no end; add the missing quote or bracket")]
    Open {
        /// The line, from 1.
        line: u64,
    },
    /// A value stands in the place of an event.
    #[error("line {line}: `{value}` is no event; expected a map with `process`, `type` and `f`")]
    NoMap {
        /// The line, from 1.
        line: u64,
        /// The value.
        value: Value,
    },
    /// A line of a log is wrong.
    #[error("line {line}: {cause}")]
    Log {
        /// The line, from 1.
        line: u64,
        /// The cause.
        cause: LogError,
    },
    /// A map is no event.
    #[error("line {line}: {cause}")]
    Event {
        /// The line, from 1.
        line: u64,
        /// The cause.
        cause: EventError,
    },
    /// An event does not follow from those before.
    #[error("line {line}: {cause}")]
    History {
        /// The line, from 1.
        line: u64,
        /// The cause.
        cause: HistoryError,
    },
}

impl ReadError {
    pub(crate) fn event(line: u64, cause: EventError) -> Self {
        ReadError::Event { line, cause }
    }
}

enum Format {
    Maps(Maps),
    Log,
}

/// Notices values that stand in a field of another name. They would all count as `nil`, and agree with each other.
#[derive(Default)]
struct Values {
    has_result: bool,
    /// The first answer to a read that has no value. Some programs leave out a field that is `null`.
    without_result: Option<u64>,
}

impl Values {
    fn check(&mut self, event: &Event, line: u64) -> Result<(), ReadError> {
        match (event.phase, event.function, &event.value) {
            (Phase::Ok, Function::Read, Some(_)) => self.has_result = true,
            (Phase::Ok, Function::Read, None) => self.without_result = self.without_result.or(Some(line)),
            (Phase::Invoke, function, None) if function != Function::Read => {
                return Err(ReadError::event(line, EventError::NoValue));
            }
            (Phase::Invoke, Function::Read, Some(value)) if has_version(value) => {
                let problem = "the read seems to ask for a version and a value, which cannot be checked; \
                               remove the versions from all values, or write `[key nil]`";
                return Err(ReadError::event(line, EventError::Malformed(problem.to_owned())));
            }
            _ => {}
        }
        Ok(())
    }
}

/// Whether the value is `[key [nil nil]]`. The writes of such a history do not know the values that reads return.
fn has_version(value: &Value) -> bool {
    let Value::List(pair) = value else { return false };
    matches!(&pair[..], [_, Value::List(parts)] if parts[..] == [Value::Nil, Value::Nil])
}

/// The events of registers.
#[derive(Default)]
struct Registers {
    builder: Builder,
    values: Values,
}

impl Registers {
    fn take(&mut self, entry: Entry, line: u64) -> Result<(), ReadError> {
        let event = Event::of(entry).map_err(|cause| ReadError::event(line, cause))?;
        self.values.check(&event, line)?;
        if let (Phase::Ok, Some(answer)) = (event.phase, &event.value)
            && let Some((argument, invoked)) = self.builder.open_write(&event)
        {
            answers::compare(argument, invoked, answer).map_err(|cause| ReadError::event(line, cause))?;
        }
        self.builder.push(event, line).map_err(|cause| ReadError::History { line, cause })
    }

    fn finish(self) -> Result<History, ReadError> {
        if let Some(line) = self.values.without_result.filter(|_| !self.values.has_result) {
            return Err(ReadError::event(line, EventError::NoResult));
        }
        self.builder.finish().map_err(|(line, cause)| ReadError::History { line, cause })
    }
}

/// Reads a history of registers.
pub fn read(from: impl BufRead) -> Result<Recorded, ReadError> {
    let mut registers = Registers::default();
    let recorded = scan(from, |entry, line| registers.take(entry, line))?;
    Ok(Recorded { history: registers.finish()?, ..recorded })
}

/// Passes on each event with its line. Returns the other lines, with an empty history.
fn scan(from: impl BufRead, mut pass: impl FnMut(Entry, u64) -> Result<(), ReadError>) -> Result<Recorded, ReadError> {
    let mut lines = Lines::new(from);
    let mut recorded = Recorded::default();
    let (mut format, mut first, mut has_events) = (None, 0, false);
    while lines.advance().map_err(|cause| ReadError::Line { line: lines.number, cause })? {
        let (line, text) = (lines.number, lines.text());
        if text.is_empty() {
            continue;
        }
        if format.is_none() {
            if text.contains('\0') {
                return Err(ReadError::Line { line, cause: LineError::ZeroByte });
            }
            first = line;
            format = recognise(text);
        }
        let Recorded { nemesis, others, cut, .. } = &mut recorded;
        let mut take = |event: Option<Entry>, line| match event {
            Some(event) => {
                has_events = true;
                pass(event, line)
            }
            None => {
                *nemesis += 1;
                Ok(())
            }
        };
        match &mut format {
            // So far, there were only opening brackets or comments.
            None => {}
            Some(Format::Maps(maps)) => maps.read(&lines, take)?,
            Some(Format::Log) => match log::line(text) {
                Ok(Line::Event(Entry { value: None, .. })) if !lines.is_ended && line > first => *cut = Some(line),
                Ok(Line::Event(event)) => take(Some(event), line)?,
                Ok(Line::Nemesis) => take(None, line)?,
                Ok(Line::Other) => *others += 1,
                Err(_) if !lines.is_ended && line > first => *cut = Some(line),
                Err(cause) => return Err(ReadError::Log { line, cause }),
            },
        }
    }
    if let Some(Format::Maps(maps)) = &format
        && maps.is_open()
    {
        recorded.cut = Some(maps.began);
    }
    if matches!(format, Some(Format::Log)) && !lines.is_ended {
        recorded.unended = Some(lines.number - 1);
    }
    if !has_events && recorded.nemesis == 0 && (recorded.others > 0 || recorded.cut.is_some()) {
        return Err(ReadError::NoEvents { line: first });
    }
    Ok(recorded)
}

/// Recognises the format from the first line that has more than brackets and comments.
fn recognise(text: &str) -> Option<Format> {
    let rest = text.trim_start_matches(|skipped: char| skipped.is_whitespace() || "[(".contains(skipped));
    let map = rest.strip_prefix('{').map(str::trim_start);
    match rest.chars().next()? {
        ';' | ']' | ')' => None,
        '{' if map == Some("") || map.is_some_and(|map| map.starts_with('"')) => {
            Some(Format::Maps(Maps::new(Notation::Json)))
        }
        '{' => Some(Format::Maps(Maps::new(Notation::Edn))),
        // A record of Jepsen: `#jepsen.history.Op{…}`.
        '#' if rest.contains('{') && !rest.starts_with("# ") => Some(Format::Maps(Maps::new(Notation::Edn))),
        _ => Some(Format::Log),
    }
}
