//! Asks each machine with data for all that it has, with `dump` or with one read for each key.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{client_id, keys, keys_mut, requests::answering};
use crate::{
    check::{
        ledger::{Contents, INVENTED, entries, plain},
        parts::Parts,
    },
    client::orders::{Kind, Request, What},
    facts::{
        Fact,
        frozen::{self, FrozenText},
        text,
    },
    run::{
        core::{CommandError, Phase, Stop, fail},
        parts::{
            clients::{ANSWER_MAX, OperationError, has_asked},
            commands::of_client,
        },
        script::requests::{QueryError, request},
        world::World,
    },
    spec::{obligations::Sort, settings::Holds, terms::Gap},
};

/// The reads that may fail in a row before a machine counts as silent for a round.
const FAILURES_MAX: u32 = 2;

/// A way to learn the contents of a machine.
pub enum Question {
    /// The command `dump`.
    Dump,
    /// A read of each of these keys.
    Read(BTreeSet<String>),
}

impl Question {
    /// The name of the command that asks this question.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Dump => "dump",
            Self::Read(_) => "read",
        }
    }
}

/// The contents of the machines with data. A machine that holds only a part gets the keys of all parts.
pub type Copies = Vec<(usize, Contents)>;

/// The reason why the keys of a machine could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error(transparent)]
    Dump(CommandError),
    #[error(transparent)]
    Operation(OperationError),
    #[error("no client can read")]
    NoReader,
}

impl FrozenText for ReadError {
    fn frozen_text(&self) -> String {
        match self {
            Self::Dump(error) => error.frozen_text(),
            Self::Operation(error) => error.frozen_text(),
            Self::NoReader => frozen::NO_READER.to_owned(),
        }
    }
}

/// The contents of a machine so far, and the keys that are still to be read.
struct Reading {
    contents: Contents,
    keys: BTreeSet<String>,
}

/// The contents of some machines so far.
pub struct Readings(BTreeMap<usize, Reading>);

/// The machine that asks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Asker {
    /// The machine of a client. With `is_late`, a client that fails starts anew.
    Client { is_late: bool },
    /// The machine of the operator, while the clients stand still.
    Operator,
}

/// The result of a comparison.
pub enum Found {
    Right,
    /// A machine may still catch up.
    Lagging,
    /// No lag explains the copy at this position.
    Wrong(usize),
}

/// Asks all machines until they agree and have all that was acknowledged, or the time of recovery is over. Replicas may
/// need this time to catch up. An answer that no lag explains ends the questions at once.
pub fn read_all(world: &mut World<'_>, question: &Question) -> Result<Result<Copies, QueryError<ReadError>>, Stop> {
    let mut readings = Readings::new(question, world.machines().holders());
    let last = world.persist(|world, is_late| {
        if let Err(silence) = readings.ask(world, question, Asker::Client { is_late })? {
            return Ok(Err(Err(silence)));
        }
        Ok(match readings.compare(world, question) {
            (copies, Found::Lagging) => Err(Ok(copies)),
            (copies, Found::Right | Found::Wrong(_)) => Ok(Ok(copies)),
        })
    })?;
    let last = last.unwrap_or_else(|last| last);
    if last.is_ok() && world.phase() == Phase::Healed {
        readings.tell_parts(world);
    }
    Ok(last)
}

impl Readings {
    pub fn new(question: &Question, nodes: Vec<usize>) -> Self {
        let keys = if let Question::Read(keys) = question { keys.clone() } else { BTreeSet::new() };
        Self(nodes.into_iter().map(|node| (node, Reading { contents: Contents::new(), keys: keys.clone() })).collect())
    }

    /// Asks each machine, up to the first one that gives no answer.
    pub fn ask(
        &mut self,
        world: &mut World<'_>,
        question: &Question,
        asker: Asker,
    ) -> Result<Result<(), QueryError<ReadError>>, Stop> {
        for (node, reading) in &mut self.0 {
            if let Err(error) = read_machine(world, *node, question, reading, asker)? {
                return Ok(Err(QueryError { node: *node, error }));
            }
        }
        Ok(Ok(()))
    }

    /// Compares the copies with each other and with the operations, and notes the keys to read again.
    pub fn compare(&mut self, world: &World<'_>, question: &Question) -> (Copies, Found) {
        let is_linearizable = world.system().client.is_linearizable && matches!(question, Question::Read(_));
        let may_lag = !world.system().client.are_reads_fresh && !is_linearizable;
        let copies = copies(world, &self.0);
        let mut again = BTreeSet::new();
        for (position, (node, copy)) in copies.iter().enumerate() {
            // A client that stands still may be half-way through a write.
            let is_open = |key: &str| {
                world.operator().holds_clients() && world.recorder().with_state(|ledger| ledger.is_open(key))
            };
            let differs = |key: &&String| copy.get(*key) != copies[0].1.get(*key) && !is_open(key);
            again.extend(copy.keys().chain(copies[0].1.keys()).filter(differs).cloned());
            let name = world.name(*node);
            for (key, judged) in world.recorder().with_state(|ledger| ledger.judge(copy, &name)) {
                match judged {
                    Err(_) if is_open(&key) => {}
                    Err(violation) if !may_lag || violation.rule == INVENTED => {
                        return (copies, Found::Wrong(position));
                    }
                    Err(_) => drop(again.insert(key)),
                    Ok(()) => {}
                }
            }
        }
        if let Some(parts) = self.parts(world).as_ref().and_then(Parts::of) {
            world.recorder().with_state(|ledger| again.extend(parts.scarce_keys(ledger).map(str::to_owned)));
        }
        self.0.values_mut().for_each(|reading| reading.keys.clone_from(&again));
        (copies, if again.is_empty() { Found::Right } else { Found::Lagging })
    }

    /// Records the keys that each machine has by itself, if some hold only a part.
    pub fn tell_parts(&self, world: &mut World<'_>) {
        let Some(fact) = self.parts(world) else { return };
        if let Fact::Parts { copies: 1.., .. } = fact {
            let copies = world.system().client.copies;
            world.witness().meet(Sort::Copies.named(&copies.to_string()));
        }
        world.fact(0, fact);
    }

    fn parts(&self, world: &World<'_>) -> Option<Fact> {
        let core = world.core();
        let of = |holds: Holds| -> Vec<_> {
            let all = self.0.iter().filter(|(node, _)| core.system.nodes[**node].holds == holds);
            all.map(|(node, reading)| (core.name(*node), entries(&reading.contents))).collect()
        };
        let parts = Some(of(Holds::Part)).filter(|parts| !parts.is_empty())?;
        // Copies count only at the end. A machine that a step has taken away for good had one of them.
        let lost = core.system.holders().len().saturating_sub(self.0.len()) as u64;
        let are_counted = core.phase() == Phase::Healed && keys(world).has_history();
        let copies = if are_counted { core.system.client.copies.saturating_sub(lost) } else { 0 };
        Some(Fact::Parts { parts, whole: of(Holds::All), copies })
    }
}

/// If a copy is wrong, records the keys in which the copies differ. The report then says what the others have.
pub fn tell_differences(world: &mut World<'_>, copies: &Copies) {
    let is_wrong = |copy: &Contents| {
        world.recorder().with_state(|ledger| ledger.judge(copy, "").iter().any(|(_, judged)| judged.is_err()))
    };
    if copies.len() < 2 || !copies.iter().any(|(_, copy)| is_wrong(copy)) {
        return;
    }
    let differs = |key: &String, value: &String| copies.iter().any(|(_, other)| other.get(key) != Some(value));
    let own = |(node, copy): &(usize, Contents)| {
        let mut copy = copy.clone();
        copy.retain(|key, value| differs(key, value));
        (world.name(*node), entries(&copy))
    };
    let fact = Fact::Differences { copies: copies.iter().map(own).collect() };
    world.fact(copies[0].0, fact);
}

fn copies(world: &World<'_>, all: &BTreeMap<usize, Reading>) -> Copies {
    let is_part = |node: usize| world.system().nodes[node].holds == Holds::Part;
    let parts = all.iter().filter(|(node, _)| is_part(**node)).flat_map(|(_, reading)| reading.contents.clone());
    let parts: Contents = parts.collect();
    let copy = |(node, reading): (&usize, &Reading)| {
        let mut copy = if is_part(*node) { parts.clone() } else { Contents::new() };
        copy.extend(reading.contents.clone());
        (*node, copy)
    };
    all.iter().map(copy).collect()
}

/// Asks one machine, and notes whether the question has reached it.
fn read_machine(
    world: &mut World<'_>,
    node: usize,
    question: &Question,
    reading: &mut Reading,
    asker: Asker,
) -> Result<Result<(), ReadError>, Stop> {
    let is_of_client = asker != Asker::Operator;
    let machines = world.machines();
    let host = if is_of_client { machines.client(0) } else { machines.operator() };
    if is_of_client {
        world.cluster().wire.forget_contacts();
    }
    let reply = match question {
        Question::Dump => match dump_from(world, host, node)? {
            Ok(output) => {
                reading.contents = parse_dump(world, &output)?;
                Ok(())
            }
            Err(error) => Err(ReadError::Dump(error)),
        },
        Question::Read(_) if reading.keys.is_empty() => return Ok(Ok(())),
        Question::Read(_) => read_keys(world, node, reading, asker)?,
    };
    if !is_of_client {
        return Ok(reply);
    }
    if reply.is_ok() && !has_asked(world.core(), node) {
        let command = question.name();
        let name = world.name(node);
        world.gap(Gap::CopyNotAsked.with(&[&name, command]));
    }
    world.cluster().wire.forget_contacts();
    Ok(reply)
}

fn read_keys(
    world: &mut World<'_>,
    node: usize,
    reading: &mut Reading,
    asker: Asker,
) -> Result<Result<(), ReadError>, Stop> {
    let name = world.name(node);
    let mut failures = 0;
    while !reading.keys.is_empty() {
        let reader = match asker {
            Asker::Client { is_late } => answering(world, Kind::Read, is_late && failures > 0)?,
            Asker::Operator => keys(world).checker().filter(|it| !world.clients().get(client_id(*it)).is_gone()),
        };
        let Some(reader) = reader else { return Ok(Err(ReadError::NoReader)) };
        keys_mut(world).record(reader, false);
        let read = |key: &String| Request {
            what: What::Key { kind: Kind::Read, key: key.clone(), value: None, old: None },
            node: name.clone(),
        };
        for reply in request(world, client_id(reader), reading.keys.iter().map(read).collect())? {
            match reply.map(|value| plain(&text(&value))) {
                Ok(value) => {
                    let Some(key) = reading.keys.pop_first() else { break };
                    failures = 0;
                    if value.is_empty() {
                        reading.contents.remove(&key)
                    } else {
                        reading.contents.insert(key, value)
                    };
                }
                Err(error) if failures == FAILURES_MAX => return Ok(Err(ReadError::Operation(error))),
                Err(_) => failures += 1,
            }
        }
        let is_of_file = reader < world.system().client.count as usize;
        keys_mut(world).record(reader, is_of_file);
    }
    Ok(Ok(()))
}

/// The output of `dump` for a machine.
pub fn dump(world: &mut World<'_>, node: usize) -> Result<Result<String, CommandError>, Stop> {
    dump_from(world, world.machines().client(0), node)
}

/// The output of `dump` for `node`. The command runs on the machine `host`.
pub fn dump_from(world: &mut World<'_>, host: usize, node: usize) -> Result<Result<String, CommandError>, Stop> {
    let command = world.system().client.dump.as_ref().expect("the system file has the command");
    let mut program = of_client(world.machines(), command, 0);
    program.environment.push(("NODE".to_owned(), world.name(node)));
    world.ask(host, &program, ANSWER_MAX)
}

/// The keys and values in the output of `dump`.
pub fn parse_dump(world: &World<'_>, output: &str) -> Result<Contents, Stop> {
    world.recorder().with_state(|ledger| {
        let known = ledger.keys();
        let key_len_max = known.iter().map(|key| key.len()).max().unwrap_or(0);
        let lines = || output.lines().filter(|line| !line.trim().is_empty());
        if ledger.has_long_value() && lines().any(|line| json_entry(line).is_none()) {
            let remedy = r#"let `dump` print lines `{"key": …, "value": …}`"#;
            return fail("client-works", format!("a line `KEY VALUE` cannot hold a value with a line break; {remedy}"));
        }
        let mut contents = Contents::new();
        for line in lines() {
            let (key, value) = json_entry(line).unwrap_or_else(|| text_entry(line, &known, key_len_max));
            // A key with two values has none that a client has written.
            let value = plain(&value);
            match contents.get_mut(&key) {
                Some(first) if *first != value => *first = format!("{first}, and also {value}"),
                _ if value.is_empty() => {}
                _ => drop(contents.insert(key, value)),
            }
        }
        Ok(contents)
    })
}

fn json_entry(line: &str) -> Option<(String, String)> {
    let entry: Value = line.trim_start().starts_with('{').then(|| line.parse().ok())??;
    Some((text(entry.get("key")?), text(entry.get("value")?)))
}

/// Splits a line after the longest known key, because a key may have spaces, or else at its first space.
///
/// Values can be long, so it searches only the first `key_len_max` bytes for a known key.
fn text_entry(line: &str, known: &BTreeSet<&str>, key_len_max: usize) -> (String, String) {
    let ends_word = |at: usize| matches!(line.as_bytes().get(at), None | Some(b' ' | b'\t'));
    let known_key_end = (0..=key_len_max.min(line.len())).rfind(|at| ends_word(*at) && known.contains(&line[..*at]));
    let end = known_key_end.or_else(|| line.find([' ', '\t'])).unwrap_or(line.len());
    (line[..end].to_owned(), line[end..].to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_split_after_the_longest_known_key() {
        let known = BTreeSet::from(["a", "a b", "é"]);
        for (line, key, value) in [
            ("a b c d", "a b", " c d"),
            ("a bc", "a", " bc"),
            ("a b", "a b", ""),
            ("é\tx", "é", "\tx"),
            ("unknown key x", "unknown", " key x"),
            ("ééé", "ééé", ""),
        ] {
            assert_eq!(text_entry(line, &known, 3), (key.to_owned(), value.to_owned()), "{line}");
        }
    }
}
