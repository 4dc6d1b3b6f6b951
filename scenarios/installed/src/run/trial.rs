//! The trial: before the first fault, each kind of operation succeeds once.
//!
//! An operation that never works shows a mistake of the set-up. Without the trial, it would pass for an effect of the
//! faults, and the run would either test nothing or blame the system.

use harness::plan::Nanos;

use super::{Stop, World, contents::Question, operations::Counts, workload::key, world::LOOK};
use crate::{
    facts::{Fact, Function},
    last_words::shown,
    ledger::{self, Contents, plain, quoted},
    orders::{Kind, Request},
};

/// The longest time that the faults wait for the first operation of a program that chooses its own.
const FIRST_OPERATION: Nanos = Nanos::secs(1);

/// The same after it has talked to a machine. A client that judges by itself may have little to do.
const AFTER_TALK: Nanos = Nanos::millis(100);

/// With more keys, the run does not read all of them before it begins.
const FIRST_KEYS_MAX: u64 = 1000;

impl World<'_> {
    /// Starts the clients, and returns when they have shown that they work.
    pub fn try_clients(&mut self) -> Result<(), Stop> {
        let system = self.system;
        if !system.client.has_program() {
            return Ok(());
        }
        let has_setup = system.client.setup.is_some() || system.nodes.iter().any(|node| node.setup.is_some());
        match system.client.dump.is_some() {
            true => self.read_first_contents(Question::Dump)?,
            false => self.note_first_contents((!has_setup).then(Contents::new).as_ref()),
        }
        self.start_clients()?;
        self.wait_for_first_lines()?;
        let (ordered, free): (Vec<usize>, Vec<usize>) =
            (0..self.clients.all.len()).partition(|client| self.clients.all[*client].can.is_some());
        if system.client.dump.is_none() && !ordered.is_empty() && self.answering(Kind::Read, false)?.is_some() {
            let is_read = has_setup && system.client.keys <= FIRST_KEYS_MAX;
            self.read_first_contents(Question::Read(
                (0..if is_read { system.client.keys } else { 1 }).map(key).collect(),
            ))?;
            if has_setup && !is_read {
                self.note_first_contents(None);
            }
        }
        self.clients.were_tried = free.is_empty();
        ordered.iter().try_for_each(|client| self.try_orders(*client))?;
        if free.iter().any(|client| self.clients.all[*client].has_operations) {
            self.try_program()?;
        }
        Ok(())
    }

    fn note_first_contents(&mut self, contents: Option<&Contents>) {
        let (entries, are_reads_fresh) = (contents.map(ledger::entries), self.settings.are_reads_fresh);
        self.fact(0, Fact::FirstContents { entries, are_reads_fresh });
    }

    /// Asks every machine with data what it has before the first write.
    fn read_first_contents(&mut self, question: Question) -> Result<(), Stop> {
        let is_known_empty = self.recorder.with_state(|ledger| ledger.first().is_some());
        let (name, what) = (question.name(), "although no fault occurred");
        let remedy = "if a machine has only a part of the data or none, say so with `holds`";
        let copies = match self.read_all(question)? {
            Ok(copies) => copies,
            Err((node, why)) => {
                let remedy = if self.servers.len() > 1 { format!("; {remedy}") } else { String::new() };
                return Self::fail(
                    "client-works",
                    format!("`{name}` fails for `{}`, {what}: {why}{remedy}", self.name(node)),
                );
            }
        };
        let first = &copies[0].1;
        if let Some((other, _)) = copies.iter().find(|(_, contents)| contents != first) {
            let (one, other) = (self.name(copies[0].0), self.name(*other));
            return Self::fail("client-works", format!("`{name}` differs for `{one}` and `{other}`, {what}; {remedy}"));
        }
        if let Some((key, value)) = first.first_key_value().filter(|_| is_known_empty) {
            let (key, value) = (quoted(key), shown(&quoted(value)));
            let remedy = "for a key that does not exist, it must print nothing, or return `None`";
            return Self::fail("client-works", format!("`read` gives {value} for {key} before any write; {remedy}"));
        }
        self.note_first_contents(Some(first));
        Ok(())
    }

    /// Waits until each client has shown its form: it takes orders, prints an operation, or does neither for a while.
    fn wait_for_first_lines(&mut self) -> Result<(), Stop> {
        let limits = &self.system.limits;
        let mut quiet_ns = self.after(Nanos(FIRST_OPERATION.0.min(limits.time.0 / 4)));
        let until_ns = self.after(limits.recovery);
        loop {
            if self.has_talked() {
                quiet_ns = quiet_ns.min(self.after(AFTER_TALK));
            }
            let now_ns = self.cluster.now_ns();
            // A program that has imported the module may wait for the system before it calls `run`.
            let is_silent = |takes_orders| now_ns >= if takes_orders { until_ns } else { quiet_ns };
            let has_commands = self.system.client.command.is_none();
            let mut unknown = self.clients.all.iter().filter(|client| !client.is_idle() && !client.has_operations);
            if unknown.all(|client| is_silent(client.has_imported || has_commands)) {
                return Ok(());
            }
            self.pause(LOOK)?;
        }
    }

    /// Lets a client that takes orders make each of its operations.
    fn try_orders(&mut self, client: usize) -> Result<(), Stop> {
        let has = |world: &Self, kind| world.clients.all[client].has(kind);
        if self.clients.all[client].can.as_ref().is_some_and(Vec::is_empty) {
            return Self::fail("client-works", "`reenact.run` has no function; give it `write` and `read`");
        }
        self.demand_final_read(has(self, Kind::Write))?;
        if has(self, Kind::Cas) {
            self.try_cas(client)?;
        }
        if has(self, Kind::Remove) {
            if has(self, Kind::Write) {
                self.try_once(client, Kind::Write, &key(0))?;
            }
            self.try_once(client, Kind::Remove, &key(0))?;
        }
        // This write stays, so that even a fault at the very beginning has something to lose.
        let key = if client == 0 { self.clients.workload.unused_key() } else { None }.unwrap_or_else(|| key(0));
        let written = if has(self, Kind::Write) { Some(self.try_once(client, Kind::Write, &key)?) } else { None };
        if has(self, Kind::Read) {
            self.clients.all[client].is_recorded = false;
            let found = plain(&self.try_once(client, Kind::Read, &key)?);
            self.clients.all[client].is_recorded = true;
            if let Some(written) = written.as_ref().filter(|written| found.contains(*written) && found != **written) {
                let (found, written) = (shown(&quoted(&found)), quoted(written));
                return Self::fail(
                    "client-works",
                    format!("`read` gives {found} for the value {written}; it must give the value alone"),
                );
            }
        }
        written.filter(|_| client == 0).map_or(Ok(()), |value| self.try_dump(&key, &value))
    }

    /// Repeats an operation until it succeeds on one of the machines. Returns its result.
    fn try_once(&mut self, client: usize, kind: Kind, key: &str) -> Result<String, Stop> {
        let reply = self.persist(|world, _| world.request_of_any(client, kind, key))?;
        reply.or_else(|why| {
            Self::fail("client-works", format!("no {} succeeded, although no fault occurred: {why}", kind.as_str()))
        })
    }

    /// A `cas` that never stores its value would pass for one that always finds another.
    fn try_cas(&mut self, client: usize) -> Result<(), Stop> {
        if !self.clients.all[client].has(Kind::Write) {
            return Self::fail("client-works", "the client has `cas`, but no `write` that gives a key its first value");
        }
        let mut reply = Err(String::new());
        for node in self.settings.holders() {
            let old = Some(self.try_once(client, Kind::Write, &key(0))?);
            let (value, node) = (Some(self.clients.workload.value(client)), self.name(node));
            reply = self.request(client, vec![Request { kind: Kind::Cas, key: key(0), value, old, node }])?.remove(0);
            if reply.is_ok() {
                break;
            }
        }
        reply.map(drop).or_else(|why| {
            Self::fail("client-works", format!("no cas succeeded, although it expected the last value: {why}"))
        })
    }

    /// Checks that `dump` prints a new key in a form that the run understands, and nothing that changes with it.
    fn try_dump(&mut self, key: &str, value: &str) -> Result<(), Stop> {
        if self.system.client.dump.is_none() {
            return Ok(());
        }
        let Ok(output) = self.dump(self.settings.holders()[0])? else { return Ok(()) };
        let found = self.parse_dump(&output)?;
        let is_wrong = self.recorder.with_state(|ledger| {
            let known = ledger.keys();
            found.keys().any(|key| !known.contains(&key[..]))
        });
        let has_key_alone = output.lines().any(|line| line.trim() == key);
        if has_key_alone || output.contains(value) && (is_wrong || found.get(key).is_none_or(|found| found != value)) {
            let remedy = r#"it must print only lines `KEY VALUE`, or `{"key": …, "value": …}`, with the keys as `write` got them"#;
            let (key, value, output) = (quoted(key), quoted(value), shown(&quoted(output.trim())));
            return Self::fail(
                "client-works",
                format!("after a write of {value} to {key}, `dump` prints {output}; {remedy}"),
            );
        }
        Ok(())
    }

    /// Waits until a program that chooses its own operations has had a success with each kind.
    fn try_program(&mut self) -> Result<(), Stop> {
        let limits = &self.system.limits;
        let has_ended = |world: &Self| world.clients.all.iter().all(|client| client.is_idle());
        let until_ns = self.after(Nanos(FIRST_OPERATION.0.min(limits.time.0 / 4)));
        let has =
            |world: &Self, function| world.clients.counts.get(&function).is_some_and(|counts| counts.succeeded > 0);
        self.go_on(until_ns, &|world| has_ended(world) || has(world, Function::Write) && has(world, Function::Read))?;
        let until_ns = self.after(limits.recovery);
        self.go_on(until_ns, &|world| has_ended(world) || world.never_worked().is_none())?;
        if let Some(problem) = self.never_worked() {
            return Self::fail("client-works", format!("although no fault occurred, {problem}"));
        }
        let first = self.recorder.with_state(|ledger| ledger.keys().first().map(|key| (*key).to_owned()));
        if let Some(key) = first.filter(|_| self.system.client.dump.is_none())
            && let Some(reader) = self.answering(Kind::Read, false)?
        {
            self.try_once(reader, Kind::Read, &key)?;
        }
        Ok(())
    }

    /// Describes a kind of operation that has begun, but never worked.
    pub fn never_worked(&self) -> Option<String> {
        let has_worked =
            |function, counts: &Counts| counts.succeeded > 0 || function == Function::Cas && counts.failed > 0;
        let (function, counts) =
            self.clients.counts.iter().find(|(function, counts)| !has_worked(**function, counts))?;
        let words = counts.error.clone().or_else(|| self.clients.all.iter().find_map(|client| client.words.reason()));
        let words = words.map_or_else(|| "the client names no error".to_owned(), |words| shown(&words));
        Some(format!("no {} succeeded: {words}", function.as_str()))
    }

    /// Writes that no command can read at the end would never be judged.
    pub fn demand_final_read(&self, has_writes: bool) -> Result<(), Stop> {
        let file = &self.system.client;
        if has_writes
            && file.dump.is_none()
            && file.read.is_none()
            && !self.clients.all.iter().any(|client| client.has(Kind::Read))
        {
            let remedy = "add `read` or `dump` to [client], or give `reenact.run` a function `read`";
            return Self::fail(
                "data-judged",
                format!("the client writes, but no key can be read at the end; {remedy}"),
            );
        }
        Ok(())
    }
}
