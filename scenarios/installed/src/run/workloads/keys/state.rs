//! The workload of keys: the orders of its clients, and the operations that they print.
//!
//! A client has one of three forms. Commands and the module for Python take orders. Another program prints the
//! operations that it chooses itself. The last form prints none, and its exit status is its verdict.

use std::{collections::BTreeMap, ops::Range, process::ExitStatus};

use harness::Plan;
use machine::Program;
use serde::Deserialize;
use serde_json::Value;

use super::{bursts::Bursts, client_id, programs};
use crate::{
    check::evidence::KEYS,
    client::orders::{Kind, Notice, Start},
    facts::{Answer, Function, OTHER_VALUE, Operation, frozen::MISMATCH, text},
    last_words::shown,
    run::{
        core::{Core, Phase, Stop, fail},
        parts::{
            clients::{self, Clients, Counts, OperationError, judged},
            programs::{is_not_found, not_found},
            successes::Call,
            traffic,
        },
        world::workload::Around,
    },
    spec::{Installed, obligations::Sort, steps},
};

/// The program that makes the run's own requests to the system, such as the final reads.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Asker {
    /// The key `read`, in a file whose other operations are those of a program.
    ReadCommand,
    /// The client that makes all operations.
    Client,
}

/// The clients of keys.
pub struct Keys {
    /// First those of the system file, then the programs that the run starts for its questions.
    all: Vec<Client>,
    bursts: Bursts,
    /// The number of operations in the history.
    operations: u64,
    /// The clients that were started to answer the run's questions.
    answering: BTreeMap<Asker, usize>,
    /// The client that reads for the step `check`, on the machine of the operator.
    checker: Option<usize>,
    has_mismatch: bool,
}

#[derive(Default)]
struct Client {
    /// The kinds of operations that the client has, if it takes orders.
    can: Option<Vec<Kind>>,
    /// The open operation of each of the client's processes.
    open: BTreeMap<String, Open>,
    /// The result of the client's last write, or that of its first write that has succeeded.
    last_write: Option<Result<(), OperationError>>,
    /// Whether the client's operations are a part of the history.
    is_recorded: bool,
    has_operations: bool,
    /// Whether the client does the work of the system file, so that its exit status is a verdict.
    is_judge: bool,
    /// Whether the knob `crowd` has added the client. It may reject its `$CLIENT`, so it counts only after it takes
    /// orders.
    is_further: bool,
}

/// An operation that has begun.
struct Open {
    /// The number of the operation, if it is a part of the history.
    number: Option<u64>,
    function: Function,
    is_removal: bool,
    at_ns: u64,
    is_calm: bool,
}

/// The kind of an event.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Type {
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
    kind: Type,
    f: Function,
    #[serde(default)]
    key: Value,
    #[serde(default, deserialize_with = "present")]
    value: Option<Value>,
    #[serde(default)]
    error: Value,
    /// `true` if a `cas` has failed because it has found another value.
    #[serde(default)]
    mismatch: Value,
}

impl Line {
    /// Whether this is the end of a `cas` that has found another value. Reenact's own clients say so in their error.
    fn is_mismatch(&self) -> bool {
        let has_words = self.error.as_str().is_some_and(|error| error.trim_start_matches("Refused: ") == MISMATCH);
        matches!((self.kind, self.f), (Type::Fail, Function::Cas)) && (self.mismatch == true || has_words)
    }
}

/// Tells `null` from a missing field.
fn present<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(from).map(Some)
}

/// The position of the client that makes a request of the run itself.
pub enum Answering {
    Ready(usize),
    /// The client has just been started, so it may not take orders yet.
    New(usize),
}

impl Keys {
    pub fn new(plan: &Plan<Installed>) -> Self {
        Self {
            all: Vec::new(),
            bursts: Bursts::new(plan),
            operations: 0,
            answering: BTreeMap::new(),
            checker: None,
            has_mismatch: false,
        }
    }

    /// The positions of all clients.
    pub fn all(&self) -> Range<usize> {
        0..self.all.len()
    }

    /// The positions of the clients that do the work of the system file. Their exit status is a verdict.
    pub fn judges(&self) -> impl Iterator<Item = usize> {
        self.all().filter(|client| self.all[*client].is_judge)
    }

    pub fn checker(&self) -> Option<usize> {
        self.checker
    }

    pub fn bursts(&mut self) -> &mut Bursts {
        &mut self.bursts
    }

    /// Whether the history has an operation.
    pub fn has_history(&self) -> bool {
        self.operations > 0
    }

    /// Whether a client has said that a `cas` has found another value.
    pub fn has_mismatch(&self) -> bool {
        self.has_mismatch
    }

    /// The kinds of operations of a client, if it takes orders.
    pub fn kinds(&self, client: usize) -> Option<&[Kind]> {
        self.all[client].can.as_deref()
    }

    pub fn takes_orders(&self, client: usize) -> bool {
        self.kinds(client).is_some()
    }

    pub fn has(&self, client: usize, kind: Kind) -> bool {
        self.kinds(client).is_some_and(|kinds| kinds.contains(&kind))
    }

    /// Whether any client takes orders of a kind.
    pub fn can(&self, kind: Kind) -> bool {
        self.all().any(|client| self.has(client, kind))
    }

    pub fn has_operations(&self, client: usize) -> bool {
        self.all[client].has_operations
    }

    pub fn has_open_operation(&self, client: usize) -> bool {
        !self.all[client].open.is_empty()
    }

    pub fn last_write(&self, client: usize) -> Option<&Result<(), OperationError>> {
        self.all[client].last_write.as_ref()
    }

    /// Makes the next operations of a client a part of the history, or not.
    pub fn record(&mut self, client: usize, is_recorded: bool) {
        self.all[client].is_recorded = is_recorded;
    }

    pub fn are_idle(&self, clients: &Clients) -> bool {
        self.all().all(|client| clients.get(client_id(client)).is_idle())
    }

    /// Whether all clients have ended without any operation.
    pub fn have_ended_silently(&self, clients: &Clients) -> bool {
        !self.all.is_empty() && !self.has_history() && self.all().all(|client| clients.get(client_id(client)).is_gone())
    }

    /// The first error in the log of a client.
    pub fn reason(&self, clients: &Clients) -> Option<String> {
        self.all().find_map(|client| clients.get(client_id(client)).reason())
    }

    /// Starts the clients of the system file.
    pub fn start_all(&mut self, around: &mut Around<'_, '_>) -> Result<(), Stop> {
        around.core.cluster.wire.forget_contacts();
        for number in 0..around.core.system.client.count as usize {
            self.start(around, number, programs::operations(&around.core.machines, number))?;
            (self.all[number].is_judge, self.all[number].is_recorded) = (true, true);
        }
        Ok(())
    }

    /// Starts the further programs that the plan needs, if the clients take orders. A program may do more at its start
    /// than to connect, so this comes before the first write.
    pub fn start_more(&mut self, around: &mut Around<'_, '_>) -> Result<(), Stop> {
        let file = &around.core.system.client;
        let count = file.count as usize;
        if !self.judges().all(|client| self.takes_orders(client)) {
            return Ok(());
        }
        for number in count..count * self.bursts.crowd() {
            let at = self.start(around, number % count, programs::operations(&around.core.machines, number))?;
            self.all[at].is_further = true;
        }
        if steps::has_check(around.core.plan)
            && around.core.machines.has_operator()
            && file.dump.is_none()
            && (file.read.is_some() || self.can(Kind::Read))
        {
            let program = match file.read {
                Some(_) => programs::with_commands(&around.core.machines, 0, Vec::new()),
                None => programs::operations(&around.core.machines, 0),
            };
            self.checker = Some(self.start(around, count, program)?);
        }
        Ok(())
    }

    /// Starts a program on the machine of the client with this number. Returns its position.
    pub fn start(&mut self, around: &mut Around<'_, '_>, number: usize, program: Program) -> Result<usize, Stop> {
        let position = self.all.len();
        let host = around.core.machines.client(number);
        around.clients.start(around.core, around.programs, (client_id(position), host), program, None)?;
        self.all.push(Client::default());
        Ok(position)
    }

    /// A client that can answer the run's questions with this kind of operation, if there is one.
    ///
    /// With `is_fresh`, a program starts anew: the connections of the old one may be dead, which is no fault of the
    /// system. A new start is the second choice, because a program may do more at its start than to connect.
    pub fn answering(
        &mut self,
        around: &mut Around<'_, '_>,
        kind: Kind,
        is_fresh: bool,
    ) -> Result<Option<Answering>, Stop> {
        let file = &around.core.system.client;
        let asker = match (kind, &file.read, &file.command) {
            (Kind::Read, Some(_), Some(_)) => Asker::ReadCommand,
            _ => Asker::Client,
        };
        let can_answer = |client: &usize| self.all[*client].is_judge && self.has(*client, kind);
        let Some(first) = self.all().find(|client| asker == Asker::ReadCommand || can_answer(client)) else {
            return Ok(None);
        };
        let started = self.answering.get(&asker).copied();
        let reusable = match asker {
            Asker::ReadCommand => started,
            // Only a program keeps connections. Commands make a new one for each operation.
            Asker::Client if is_fresh && file.command.is_some() => None,
            Asker::Client => started.or(Some(first)),
        };
        let is_fit = |known: &usize| {
            let client = around.clients.get(client_id(*known));
            !client.is_gone() && self.has(*known, kind) && client.is_idle()
        };
        if let Some(known) = reusable.filter(is_fit) {
            return Ok(Some(Answering::Ready(known)));
        }
        if let Some(old) = started {
            around.clients.dismiss(around.core, client_id(old));
        }
        let program = match asker {
            Asker::ReadCommand => programs::with_commands(&around.core.machines, first, Vec::new()),
            Asker::Client => programs::operations(&around.core.machines, first),
        };
        let new = self.start(around, first, program)?;
        self.answering.insert(asker, new);
        Ok(Some(Answering::New(new)))
    }

    /// Gives a client operations to make. It always has a second order, so that it never waits for one.
    pub fn give_work(&mut self, core: &mut Core<'_>, clients: &mut Clients, client: usize) -> Result<(), Stop> {
        let id = client_id(client);
        let now_ns = core.now_ns();
        let known = &self.all[client];
        let is_time = core.phase() == Phase::Work && now_ns - core.began_ns() < core.time().0;
        let Some(kinds) = known.can.as_ref().filter(|kinds| is_time && known.is_judge && !kinds.is_empty()) else {
            return Ok(());
        };
        let span = (core.began_ns(), core.time());
        if self.bursts.are_together() {
            let nodes = traffic::reached(core, clients.get(id).host());
            let nodes = core.machines.names_of(nodes);
            while let Some(orders) =
                self.bursts.round(&core.machines, (client, kinds, &nodes), span, now_ns, clients.get(id).unfinished())
            {
                orders.iter().try_for_each(|order| clients.order(id, Some(order)))?;
            }
            return Ok(());
        }
        while clients.get(id).unfinished() < 2 {
            let mut order = self.bursts.burst(&core.machines, client, kinds, span, now_ns);
            if clients.get(id).unfinished() == 0 {
                order.start = Start::Pause(0.0);
            }
            clients.order(id, Some(&order))?;
        }
        Ok(())
    }

    /// Handles the exit of a client's program that the run has not killed.
    pub fn ended(
        &self,
        core: &mut Core<'_>,
        clients: &mut Clients,
        client: usize,
        status: ExitStatus,
    ) -> Result<(), Stop> {
        let has_talked = clients.has_talked(core);
        let has_worked = counts(clients).any(|(_, counts)| counts.succeeded > 0);
        if !self.all[client].is_judge {
            return Ok(());
        }
        let known = clients.get(client_id(client));
        let end = known.trouble();
        let has_command = core.system.client.command.is_some();
        if is_not_found(status) && !has_worked {
            return not_found("`command` of the client", &end.to_string());
        }
        // A client that never got to work has no opinion about the system.
        let never_worked = !has_talked || (known.has_imported() || self.has_operations(client)) && !has_worked;
        match status.success() {
            false if never_worked || !has_command => fail("client-works", end.to_string()),
            _ if !has_command => Ok(()),
            has_succeeded => judged(core, known.host(), if has_succeeded { Ok(()) } else { Err(end) }),
        }
    }

    /// A client has printed a line. Returns false if the line belongs to its log.
    pub fn printed(
        &mut self,
        core: &mut Core<'_>,
        clients: &mut Clients,
        client: usize,
        (line, at_ns): (&str, u64),
        is_calm: bool,
    ) -> Result<bool, Stop> {
        let Some(event) = parse_event(line)? else {
            match clients.hear(client_id(client), line, at_ns) {
                None => return Ok(line.is_empty()),
                Some(Notice::Can { .. }) if self.takes_orders(client) => {
                    return fail("client-events", "the client calls `reenact.run` twice");
                }
                Some(Notice::Can { kinds }) => {
                    let known = &mut self.all[client];
                    known.can = Some(kinds);
                    known.is_judge |= known.is_further;
                    known.is_recorded |= known.is_further;
                }
                Some(_) => {}
            }
            return self.give_work(core, clients, client).map(|()| true);
        };
        let operation = match event.kind {
            Type::Invoke => {
                // The trial repeats its orders until they succeed. A program's own work may end before the faults.
                let is_work = core.phase() == Phase::Work || core.phase() == Phase::Trial && !self.takes_orders(client);
                self.begins(clients, client, event, (line, at_ns), is_work && is_calm)?
            }
            Type::Ok => self.ends(core, clients, client, (Answer::Ok, event), (line, at_ns))?,
            Type::Fail => self.ends(core, clients, client, (Answer::Fail, event), (line, at_ns))?,
            Type::Info => self.ends(core, clients, client, (Answer::Info, event), (line, at_ns))?,
        };
        operation
            .into_iter()
            .for_each(|operation| core.operation(clients.get(client_id(client)).host(), at_ns, operation));
        Ok(true)
    }

    /// Notes that an operation of a client begins. Returns the event for the history, if the operation is a part of it.
    fn begins(
        &mut self,
        clients: &mut Clients,
        client: usize,
        event: Line,
        (line, at_ns): (&str, u64),
        is_calm: bool,
    ) -> Result<Option<Operation>, Stop> {
        let known = &mut self.all[client];
        let function = event.f;
        if event.value.is_none() && function != Function::Read {
            return wrong_line(line, "it has no `value`; a removal has `null`");
        }
        known.has_operations = true;
        let number = known.is_recorded.then_some(self.operations + 1);
        let is_removal = function == Function::Write && event.value == Some(Value::Null);
        if known.open.insert(event.process.to_string(), Open { number, function, is_removal, at_ns, is_calm }).is_some()
        {
            return wrong_line(line, "the last operation of this process has not ended");
        }
        let Some(number) = number else { return Ok(None) };
        self.operations = number;
        clients.count_begin(counted(function), is_calm);
        let key = json(event.key, Function::Read, line);
        let value = json(event.value.unwrap_or_default(), function, line);
        Ok(Some(Operation::Begins { number, function, key, value }))
    }

    /// Notes that an operation of a client ends. Returns the event for the history, if the operation is a part of it.
    fn ends(
        &mut self,
        core: &mut Core<'_>,
        clients: &mut Clients,
        client: usize,
        (answer, event): (Answer, Line),
        (line, at_ns): (&str, u64),
    ) -> Result<Option<Operation>, Stop> {
        let known = &mut self.all[client];
        let id = client_id(client);
        let Some(open) = known.open.remove(&event.process.to_string()).filter(|open| open.function == event.f) else {
            return wrong_line(line, "this operation has not begun");
        };
        if event.value.is_none() && event.f == Function::Read && answer == Answer::Ok {
            return wrong_line(line, "it has no `value`; a key that does not exist has `null`");
        }
        // The order of one client's lines is always right, but that of several clients needs true times.
        if open.at_ns == at_ns && answer == Answer::Ok && core.system.client.count > 1 {
            return wrong_line(line, "it came together with its `invoke`; flush the output after each line");
        }
        let is_mismatch = event.is_mismatch();
        self.has_mismatch |= is_mismatch;
        let value = event.value.unwrap_or_default();
        let error = (answer != Answer::Ok && !event.error.is_null()).then(|| shown(&text(&event.error)));
        if core.phase() != Phase::Work || self.checker == Some(client) {
            let said = || {
                error.clone().or(clients.get(id).reason()).map_or(OperationError::Unexplained, OperationError::Reported)
            };
            let reply = if answer == Answer::Ok { Ok(value.clone()) } else { Err(said()) };
            if open.function != Function::Read && !matches!(known.last_write, Some(Ok(()))) {
                known.last_write = Some(reply.clone().map(drop));
            }
            clients.reply(id, reply);
        }
        if let Some(error) = &error {
            core.log(Some(clients.get(id).host()), || format!("<{} fails> {error}", event.f.as_str()));
        }
        // The reads of a check say nothing about the clients.
        if self.checker != Some(client) {
            let name = if open.is_removal { Kind::Remove.as_str() } else { open.function.as_str() };
            let has_worked = counted(open.function).has_worked(answer);
            let call = Call { began_ns: open.at_ns, is_calm: open.is_calm, has_worked };
            clients.count_call(core, Sort::Function.of(name, KEYS), &call);
        }
        let Some(number) = open.number else { return Ok(None) };
        clients.count_end(counted(open.function), open.is_calm, answer, error);
        let value = if is_mismatch { OTHER_VALUE.to_owned() } else { json(value, open.function, line) };
        Ok(Some(Operation::Ends { number, answer, value, function: Some(open.function) }))
    }
}

/// An operation as the clients of all workloads count it.
fn counted(function: Function) -> clients::Function {
    clients::Function {
        workload: KEYS,
        position: function as u8,
        name: function.as_str(),
        is_write: function != Function::Read,
        may_refuse: function == Function::Cas,
    }
}

/// The counts of each kind of operation that has begun.
pub fn counts(clients: &Clients) -> impl Iterator<Item = (Function, &Counts)> {
    [Function::Read, Function::Write, Function::Cas, Function::Append]
        .into_iter()
        .filter_map(|function| Some((function, clients.counts().get(&counted(function))?)))
}

/// Parses a line that a client printed. Returns `None` if the line is not meant as an event.
fn parse_event(line: &str) -> Result<Option<Line>, Stop> {
    // These lines are so frequent that the failed attempt to parse them would slow the run down.
    if matches!(line, "" | r#"{"reenact": "done"}"# | r#"{"reenact":"done"}"#) {
        return Ok(None);
    }
    match serde_json::from_str(line) {
        Ok(event) => Ok(Some(event)),
        Err(error) if is_meant_as_event(line) => wrong_line(line, &error.to_string()),
        Err(_) => Ok(None),
    }
}

/// Whether a line that is no event was meant as one. It may have begun in the middle of another line.
fn is_meant_as_event(line: &str) -> bool {
    let line = line.to_lowercase().replace('\'', "\"");
    let has = |word: &&str| line.contains(&format!("\"{word}\""));
    has(&"type") && ["invoke", "f"].iter().any(has)
}

fn wrong_line<T>(line: &str, problem: &str) -> Result<T, Stop> {
    fail("client-events", format!("the client printed `{}`: {problem}", shown(line)))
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
