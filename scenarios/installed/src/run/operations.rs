//! The lines that clients print: operations, and notices about their orders.

use harness::{Body, event::NodeId, recorder::Stamp, system::ClientEvent as _};
use serde::Deserialize;
use serde_json::Value;

use super::{Stop, World, world::Phase};
use crate::{
    facts::{Answer, Function, Operation},
    last_words::shown,
    ledger,
    orders::Notice,
};

/// The operations of one function.
#[derive(Clone, Default)]
pub struct Counts {
    pub begun: u64,
    pub succeeded: u64,
    pub failed: u64,
    /// Those that began while no fault lasted, and those of them that succeeded.
    pub calm: u64,
    pub calm_succeeded: u64,
    /// The last error that the client has named.
    pub error: Option<String>,
}

/// An operation that has begun.
pub struct Open {
    /// Its number, if it is a part of the history.
    number: Option<u64>,
    function: Function,
    at_ns: u64,
    is_calm: bool,
}

/// The kind of an event.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Invoke,
    Ok,
    Fail,
    Info,
}

/// An event as the client prints it.
#[derive(Deserialize)]
struct Line {
    #[serde(default)]
    process: Value,
    #[serde(rename = "type")]
    kind: Kind,
    f: Function,
    #[serde(default)]
    key: Value,
    #[serde(default, deserialize_with = "present")]
    value: Option<Value>,
    #[serde(default)]
    error: Value,
}

/// Tells `null` from a missing field.
fn present<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(from).map(Some)
}

impl World<'_> {
    /// A client has printed a line. Returns false if the line belongs to its log.
    pub fn client_printed(&mut self, client: usize, line: &str, at_ns: u64) -> Result<bool, Stop> {
        let known = &mut self.clients.all[client];
        match serde_json::from_str::<Line>(line) {
            Ok(event) => match event.kind {
                Kind::Invoke => self.operation_begins(client, event, line, at_ns)?,
                Kind::Ok => self.operation_ends(client, Answer::Ok, event, line, at_ns)?,
                Kind::Fail => self.operation_ends(client, Answer::Fail, event, line, at_ns)?,
                Kind::Info => self.operation_ends(client, Answer::Info, event, line, at_ns)?,
            },
            Err(error) if is_meant_as_event(line) => return wrong_line(line, &error.to_string()),
            Err(_) => {
                match serde_json::from_str(line) {
                    Ok(Notice::Imported) => known.has_imported = true,
                    Ok(Notice::Can { kinds }) if known.can.is_none() => known.can = Some(kinds),
                    Ok(Notice::Can { .. }) => {
                        return Self::fail("client-events", "the client calls `reenact.run` twice");
                    }
                    Ok(Notice::Done) => known.unfinished = known.unfinished.saturating_sub(1),
                    Err(_) => {
                        known.words.note(at_ns, line);
                        return Ok(line.is_empty());
                    }
                }
                self.give_work(client)?;
            }
        }
        Ok(true)
    }

    fn operation_begins(&mut self, client: usize, event: Line, line: &str, at_ns: u64) -> Result<(), Stop> {
        // The trial repeats its orders until they succeed, but a program's own work may be over before the faults.
        let is_work = self.phase == Phase::Work || self.phase == Phase::Trial && self.clients.all[client].can.is_none();
        let is_calm = is_work && self.is_calm();
        let (known, function) = (&mut self.clients.all[client], event.f);
        if event.value.is_none() && function != Function::Read {
            return wrong_line(line, "it has no `value`; a removal has `null`");
        }
        known.has_operations = true;
        let number = known.is_recorded.then_some(self.clients.operations + 1);
        if known.open.insert(event.process.to_string(), Open { number, function, at_ns, is_calm }).is_some() {
            return wrong_line(line, "the last operation of this process has not ended");
        }
        let Some(number) = number else { return Ok(()) };
        self.clients.operations = number;
        let counts = self.clients.counts.entry(function).or_default();
        (counts.begun, counts.calm) = (counts.begun + 1, counts.calm + u64::from(is_calm));
        let (key, value) =
            (json(event.key, Function::Read, line), json(event.value.unwrap_or_default(), function, line));
        self.client_event(client, at_ns, Operation::Begins { number, function, key, value });
        Ok(())
    }

    fn operation_ends(
        &mut self,
        client: usize,
        answer: Answer,
        event: Line,
        line: &str,
        at_ns: u64,
    ) -> Result<(), Stop> {
        let known = &mut self.clients.all[client];
        let Some(open) = known.open.remove(&event.process.to_string()).filter(|open| open.function == event.f) else {
            return wrong_line(line, "this operation has not begun");
        };
        if event.value.is_none() && event.f == Function::Read && answer == Answer::Ok {
            return wrong_line(line, "it has no `value`; a key that does not exist has `null`");
        }
        // The order of one client's lines is always right, but that of several clients needs true times.
        if open.at_ns == at_ns && answer == Answer::Ok && self.system.client.count > 1 {
            return wrong_line(line, "it came together with its `invoke`; flush the output after each line");
        }
        let (value, host) = (event.value.unwrap_or_default(), known.host);
        let error = (answer != Answer::Ok && !event.error.is_null()).then(|| shown(&ledger::text(&event.error)));
        if self.phase != Phase::Work {
            let said =
                || error.clone().or(known.words.reason()).unwrap_or_else(|| "the client names no error".to_owned());
            let reply = if answer == Answer::Ok { Ok(ledger::text(&value)) } else { Err(said()) };
            if open.function != Function::Read && known.last_write != Some(Ok(())) {
                known.last_write = Some(reply.clone().map(drop));
            }
            known.replies.push(reply);
        }
        if let Some(error) = &error {
            self.log(Some(host), || format!("<{} fails> {error}", event.f.as_str()));
        }
        let Some(number) = open.number else { return Ok(()) };
        let counts = self.clients.counts.entry(open.function).or_default();
        // A `cas` that finds another value has worked.
        let has_worked = answer == Answer::Ok || answer == Answer::Fail && open.function == Function::Cas;
        counts.succeeded += u64::from(answer == Answer::Ok);
        counts.failed += u64::from(answer == Answer::Fail);
        counts.calm_succeeded += u64::from(has_worked && open.is_calm);
        counts.error = error.or(counts.error.take());
        self.client_event(client, at_ns, Operation::Ends { number, answer, value: json(value, open.function, line) });
        Ok(())
    }

    fn client_event(&mut self, client: usize, time_ns: u64, operation: Operation) {
        let host = self.clients.all[client].host;
        self.log(Some(host), || operation.in_words().unwrap_or_default());
        let stamp = Stamp { time_ns, ..self.stamp() };
        self.recorder.record(host as NodeId, 1, stamp, Body::Client(operation));
    }
}

/// Whether a line that is no event was meant as one. It may have begun in the middle of another line.
fn is_meant_as_event(line: &str) -> bool {
    let line = line.to_lowercase().replace('\'', "\"");
    let has = |word: &&str| line.contains(&format!("\"{word}\""));
    has(&"type") && ["invoke", "f"].iter().any(has)
}

fn wrong_line<T>(line: &str, problem: &str) -> Result<T, Stop> {
    World::fail("client-events", format!("the client printed `{}`: {problem}", shown(line)))
}

/// A key or a value as JSON. Numbers become texts, because most systems return them so.
fn json(value: Value, function: Function, line: &str) -> String {
    let text = |value: Value| {
        // Long numbers lose digits when they are parsed, so they come from the line.
        let mut numbers = line.split(|c: char| !c.is_ascii_digit() && !"+-.eE".contains(c));
        let digits = || numbers.find(|digits| digits.parse::<Value>().is_ok_and(|number| number == value));
        value.is_number().then(digits).flatten().map_or_else(|| value.clone(), Value::from)
    };
    match (value, function) {
        (Value::Array(pair), Function::Cas) => Value::from_iter(pair.into_iter().map(text)),
        (value, Function::Append) => value,
        (value, _) => text(value),
    }
    .to_string()
}
