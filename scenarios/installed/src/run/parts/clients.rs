//! The programs of all workloads: their starts, their [orders](crate::client::orders), their exits, and the counts of
//! their operations. Each workload says what the orders and the lines mean.

mod errors;

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Write as _,
    process::ExitStatus,
};

use harness::{event::Text, plan::Nanos};
use machine::{
    Program,
    cluster::{HostId, ProgramId},
};
use serde_json::Value;

use self::errors::End;
pub use self::errors::{ClientDown, OperationError};
use super::{
    programs::{ClientId, Owner, Programs},
    successes::{Call, Successes},
};
use crate::{
    client::orders::{self, Notice, Order, Request, Start},
    facts::{
        Answer, Fact,
        frozen::{self, FrozenText},
    },
    last_words::{LastWords, names_a_mistake, shown},
    run::core::{Core, Doubt, Stop, fail},
    spec::obligations::Obligation,
};

/// The directory of the files with orders.
const ORDERS: &str = "/machine/orders";

/// The time that a client may take to answer a request of the run itself, such as a final read.
pub const ANSWER_MAX: Nanos = Nanos::secs(60);

/// The run sees the lines of a client up to a second late, so a client has the orders for this time ahead.
pub const AHEAD: Nanos = Nanos::millis(1500);

/// A client that is late by this time drops the rest of a round.
pub const ROUND_MAX: Nanos = Nanos::secs(1);

/// The clients of a run.
#[derive(Default)]
pub struct Clients {
    all: BTreeMap<ClientId, Client>,
    counts: BTreeMap<Function, Counts>,
    /// The sum of `begun` over all `counts`. A run reads it whenever a program has done something.
    begun: u64,
    has_talked: bool,
    successes: Successes,
}

/// The program of a client.
pub struct Client {
    /// Whether the client calls the functions of a table, in the form of orders that those have.
    is_worker: bool,
    host: usize,
    program: ProgramId,
    orders: File,
    has_imported: bool,
    takes_orders: bool,
    /// The number of orders that the client has not carried out yet.
    unfinished: u32,
    /// The results of the client's operations since the last call of `Clients::ask`.
    replies: Vec<Result<Value, OperationError>>,
    words: LastWords,
    end: Option<End>,
}

/// A function of any workload.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Function {
    pub workload: &'static str,
    /// The position among the functions of the workload. Messages name the first one that fails.
    pub position: u8,
    pub name: &'static str,
    /// Whether a success changes the data.
    pub is_write: bool,
    /// Whether a refusal is a valid answer, as for a `cas` that finds another value.
    pub may_refuse: bool,
}

/// The operations of one function.
#[derive(Clone, Default)]
pub struct Counts {
    pub begun: u64,
    pub succeeded: u64,
    pub failed: u64,
    /// The number of operations that began while no fault lasted. `calm_succeeded` counts those of them that succeeded.
    pub calm: u64,
    pub calm_succeeded: u64,
    /// The last error that the client has named.
    pub error: Option<String>,
}

impl Function {
    /// Whether a call of this function with this answer shows that the function works.
    pub fn has_worked(self, answer: Answer) -> bool {
        answer == Answer::Ok || answer == Answer::Fail && self.may_refuse
    }
}

impl Client {
    pub fn host(&self) -> usize {
        self.host
    }

    pub fn is_worker(&self) -> bool {
        self.is_worker
    }

    /// Whether the client has imported the module for Python.
    pub fn has_imported(&self) -> bool {
        self.has_imported
    }

    pub fn takes_orders(&self) -> bool {
        self.takes_orders
    }

    pub fn unfinished(&self) -> u32 {
        self.unfinished
    }

    pub fn replies(&self) -> usize {
        self.replies.len()
    }

    pub fn is_gone(&self) -> bool {
        self.end.is_some()
    }

    /// Whether the client has exited, or waits for an order.
    pub fn is_idle(&self) -> bool {
        self.is_gone() || self.takes_orders && self.unfinished == 0
    }

    /// The line of the client's log that names an error, or else the last one.
    pub fn reason(&self) -> Option<String> {
        self.words.reason()
    }

    /// Says why the client does not work.
    pub fn trouble(&self) -> ClientDown {
        ClientDown { is_worker: self.is_worker, end: self.end, log_tail: self.reason().map(|line| shown(&line)) }
    }
}

impl Clients {
    /// The calls of each function that have succeeded, before and after faults.
    pub fn successes(&self) -> &Successes {
        &self.successes
    }

    /// Counts a call of a function.
    pub fn count_call(&mut self, core: &Core<'_>, function: Obligation, call: &Call) {
        self.successes.add(core, function, call);
    }

    pub fn get(&self, id: ClientId) -> &Client {
        &self.all[&id]
    }

    fn own(&mut self, id: ClientId) -> &mut Client {
        self.all.get_mut(&id).expect("the client was started")
    }

    /// Starts a program with a file of orders. A worker gets the name of the `table` whose functions it calls.
    pub fn start(
        &mut self,
        core: &mut Core<'_>,
        programs: &mut Programs,
        (id, host): (ClientId, usize),
        mut program: Program,
        table: Option<&str>,
    ) -> Result<(), Stop> {
        let is_worker = table.is_some();
        let path = format!("{ORDERS}/{}{}", if is_worker { "worker-" } else { "" }, id.position);
        let orders = fs::create_dir_all(ORDERS).and_then(|()| File::create(&path));
        let orders = orders.or_else(|error| fail("files", format!("cannot create {path}: {error}")))?;
        program.environment.push((orders::VARIABLE.to_owned(), path));
        program.environment.extend(table.map(|name| (orders::WORKLOAD.to_owned(), name.to_owned())));
        let program = programs.run(core, host, Owner::Client(id), &program)?;
        let client = Client {
            is_worker,
            host,
            program,
            orders,
            has_imported: false,
            takes_orders: false,
            unfinished: 0,
            replies: Vec::new(),
            words: LastWords::default(),
            end: None,
        };
        self.all.insert(id, client);
        Ok(())
    }

    /// Gives a client an order. `None` ends it.
    pub fn order(&mut self, id: ClientId, order: Option<&Order>) -> Result<(), Stop> {
        let client = self.own(id);
        client.unfinished += 1;
        let line = serde_json::to_string(&order).expect("an order is plain data") + "\n";
        client
            .orders
            .write_all(line.as_bytes())
            .or_else(|error| fail("files", format!("cannot give an order: {error}")))
    }

    /// Gives a client requests of the run itself, such as final reads. The order has no pause and no deadline.
    pub fn ask(&mut self, id: ClientId, requests: Vec<Request>) -> Result<(), Stop> {
        self.own(id).replies.clear();
        let (start, until) =
            if self.get(id).is_worker { (Start::At(0.0), Some(f64::MAX)) } else { (Start::Pause(0.0), None) };
        self.order(id, Some(&Order { start, until, requests }))
    }

    /// Keeps the result of an operation that the run itself has asked for.
    pub fn reply(&mut self, id: ClientId, reply: Result<Value, OperationError>) {
        self.own(id).replies.push(reply);
    }

    pub fn take_replies(&mut self, id: ClientId) -> Vec<Result<Value, OperationError>> {
        std::mem::take(&mut self.own(id).replies)
    }

    /// Takes a line of a client. Returns `None` if the line belongs to its log.
    pub fn hear(&mut self, id: ClientId, line: &str, at_ns: u64) -> Option<Notice> {
        let client = self.own(id);
        let notice = if line.is_empty() { None } else { serde_json::from_str(line).ok() };
        match notice {
            None => client.words.note(at_ns, line),
            Some(Notice::Imported) => client.has_imported = true,
            Some(Notice::Can { .. } | Notice::Serves { .. }) => client.takes_orders = true,
            Some(Notice::Done) => client.unfinished = client.unfinished.saturating_sub(1),
            Some(Notice::Calls { .. } | Notice::Returns { .. } | Notice::Crashes) => {}
        }
        notice
    }

    /// Kills a client.
    pub fn dismiss(&mut self, core: &mut Core<'_>, id: ClientId) {
        let client = self.own(id);
        client.end.get_or_insert(End::Dismissed);
        core.cluster.kill_program(client.program);
    }

    /// Notes that the program of a client has exited. Returns false if the run had killed it.
    pub fn ended(&mut self, id: ClientId, status: ExitStatus) -> bool {
        matches!(self.own(id).end.get_or_insert(End::Exited(status)), End::Exited(_))
    }

    /// Counts an operation that begins. `is_calm` says whether no fault lasts.
    pub fn count_begin(&mut self, function: Function, is_calm: bool) {
        let counts = self.counts.entry(function).or_default();
        self.begun += 1;
        (counts.begun, counts.calm) = (counts.begun + 1, counts.calm + u64::from(is_calm));
    }

    /// Counts an operation that has ended. `is_calm` says whether it began while no fault lasted.
    pub fn count_end(&mut self, function: Function, is_calm: bool, answer: Answer, error: Option<String>) {
        let counts = self.counts.entry(function).or_default();
        counts.succeeded += u64::from(answer == Answer::Ok);
        counts.failed += u64::from(answer == Answer::Fail);
        counts.calm_succeeded += u64::from(is_calm && function.has_worked(answer));
        counts.error = error.or(counts.error.take());
    }

    /// The number of operations that have begun.
    pub fn begun(&self) -> u64 {
        self.begun
    }

    /// The counts of each function that has begun.
    pub fn counts(&self) -> &BTreeMap<Function, Counts> {
        &self.counts
    }

    /// Whether a client has ever exchanged bytes with a node. The run's own questions do not count.
    pub fn has_talked(&mut self, core: &Core<'_>) -> bool {
        self.has_talked = self.has_talked || core.machines.nodes().any(|node| has_asked(core, node));
        self.has_talked
    }
}

/// Whether a client has exchanged bytes with a node since the wire forgot its contacts.
pub fn has_asked(core: &Core<'_>, node: usize) -> bool {
    (core.machines.client(0)..core.machines.operator())
        .any(|host| core.cluster.wire.have_talked(host as HostId, node as HostId))
}

/// Records the verdict of a client, or of `verify`. An objection that looks like a mistake of the set-up, such as a
/// syntax error, needs a control.
pub fn judged(core: &mut Core<'_>, host: usize, verdict: Result<(), impl FrozenText>) -> Result<(), Stop> {
    let (objection, site) = match verdict {
        Ok(()) => (String::new(), None),
        Err(error) => (error.to_string(), Some(frozen::objection_site(&error.frozen_text()))),
    };
    core.fact(host, Fact::Judged { objection: Text::from(&objection[..]), site });
    match names_a_mistake(&objection) && core.recorder.has_violation() {
        true => Err(Stop::Doubted(Doubt { table: None, mistake: objection })),
        false => Ok(()),
    }
}
