//! Runs the client programs of all workloads, and counts their operations.
//!
//! The run generates the operations, and appends them to a file per client as [orders](crate::client::orders): batches
//! of requests. The client reports its progress by printing JSON notices. This module only transports both. Each
//! workload decides which orders to send and what the results mean.

mod errors;

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Write as _,
    process::ExitStatus,
};

use harness::{
    event::Text,
    open_calls::{OpenCalls, PATIENCE_VARIABLE},
    plan::Nanos,
};
use machine::{
    Program,
    cluster::{HostId, ProgramId},
};
use serde_json::Value;

use self::errors::ClientExit;
pub use self::errors::{ClientDown, OperationError};
use super::{
    programs::{ClientId, Owner, Programs},
    successes::{FinishedCall, Successes},
};
use crate::{
    client::orders::{self, Notice, Order, OrderStart, Request},
    facts::{
        Completion, Fact,
        frozen::{self, FrozenText},
    },
    log_tail::{LogTail, display_line, is_setup_mistake},
    run::state::{RunState, Stop, SuspectedMistake, fail},
    spec::obligations::Obligation,
};

/// The directory with one file per client, to which the run appends the operations that the client must perform.
const ORDERS_DIR: &str = "/machine/orders";

/// How long the run waits for a client to respond to one of the run's own requests, such as a final read.
pub const CLIENT_RESPONSE_TIMEOUT: Nanos = Nanos::secs(60);

/// How far in advance the run sends a client its orders (batches of requests). The run sees a client's output up to a
/// second late, and the client must not run out of work in the meantime.
pub const ORDER_LEAD_TIME: Nanos = Nanos::millis(1500);

/// How long a client keeps working on an order (a batch of requests) after its scheduled start. It then drops the
/// remaining requests.
pub const ORDER_LIFETIME: Nanos = Nanos::secs(1);

/// The client programs of all workloads in a run, and the counts of their operations.
pub struct Clients {
    by_id: BTreeMap<ClientId, Client>,
    counts: BTreeMap<ClientFunction, OperationCounts>,
    /// The sum of `begun` over all `counts`. It is cached because the run's main loop reads it in every iteration.
    begun: u64,
    /// Whether any client is known to have exchanged bytes with a node. It stays set even if the simulated network
    /// later forgets which machines have talked.
    ever_contacted_node: bool,
    successes: Successes,
    /// The machines on which a client has ended since the last call of `take_ended_hosts`.
    ended_hosts: Vec<usize>,
    /// Each call has the key of its client, and of its process within that client.
    open_calls: OpenCalls<(ClientId, String)>,
    /// Overrides `timeout` for the built-in clients that start from now on.
    patience: Option<Nanos>,
}

/// One client program that the run started, and what its output has revealed so far.
pub struct Client {
    /// Whether the client serves a `[workload.KIND]` table, such as a queue, instead of the key-value workload of
    /// `[client]`. The two kinds expect different orders.
    is_worker: bool,
    /// The simulated machine on which the client runs.
    host: usize,
    program: ProgramId,
    /// The file from which the client reads its orders (batches of requests), one per line.
    orders: File,
    /// Whether the client has announced that it imported Reenact's Python module.
    has_imported: bool,
    /// Whether the client has announced that it performs the operations that the run sends it. A user's program may
    /// choose its own operations instead.
    takes_orders: bool,
    /// The number of orders (batches of requests) that the client was sent and has not finished yet.
    unfinished: u32,
    /// The results of the client's operations since the last call of `Clients::send_requests`.
    replies: Vec<Result<Value, OperationError>>,
    /// The client's latest output lines, except for its protocol messages.
    log_tail: LogTail,
    /// `None` while the client is running.
    exit: Option<ClientExit>,
    /// Whether a fault may have left it with a connection that stays silent, so that its calls need a timeout.
    has_silent_connections: bool,
}

/// A kind of client operation in any workload, such as `write` or `cas`. The run counts operations under this key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientFunction {
    pub workload: &'static str,
    /// The index among the workload's functions. It determines their sort order, and so which one a message names if
    /// several fail.
    pub position: u8,
    pub name: &'static str,
    /// Whether a successful call changes the data.
    pub is_write: bool,
    /// Whether a definite failure is a valid response, as for a `cas` that finds another value.
    pub may_refuse: bool,
}

/// How often the clients called one function, such as `write`, and with which results.
#[derive(Clone, Default)]
pub struct OperationCounts {
    pub begun: u64,
    pub succeeded: u64,
    /// The number of operations that definitely failed. Those with an unknown outcome are not included.
    pub failed: u64,
    /// The number of operations that began while the cluster was healthy: no fault was active, no multi-step admin task
    /// was running, and all servers were serving.
    pub begun_while_healthy: u64,
    /// The number of operations that began while the cluster was healthy, and succeeded or were validly refused.
    pub succeeded_while_healthy: u64,
    /// The latest error that a client reported for this function.
    pub last_error: Option<String>,
}

impl ClientFunction {
    /// Whether this result shows that the function works: the call succeeded, or was refused in a valid way.
    pub fn has_worked(self, answer: Completion) -> bool {
        answer == Completion::Ok || answer == Completion::Fail && self.may_refuse
    }
}

impl Client {
    /// Returns the simulated machine on which the client runs.
    pub fn host(&self) -> usize {
        self.host
    }

    /// Whether the client serves a `[workload.KIND]` table, such as a queue, instead of the key-value workload of
    /// `[client]`.
    pub fn is_worker(&self) -> bool {
        self.is_worker
    }

    /// Whether the client has imported Reenact's Python module, which suggests that it will let the run choose its
    /// operations.
    pub fn has_imported(&self) -> bool {
        self.has_imported
    }

    /// Whether the client has announced that it performs the operations that the run sends it.
    pub fn takes_orders(&self) -> bool {
        self.takes_orders
    }

    /// Returns the number of orders (batches of requests) that the client was sent and has not finished yet.
    pub fn unfinished_orders(&self) -> u32 {
        self.unfinished
    }

    /// Returns how many results, including errors, the client has reported since the last `Clients::send_requests`.
    pub fn reply_count(&self) -> usize {
        self.replies.len()
    }

    /// Whether the client's program has exited or was killed by the run.
    pub fn is_gone(&self) -> bool {
        self.exit.is_some()
    }

    /// Whether the client has nothing left to do: its program is gone, or it has finished all the requests that the run
    /// sent it.
    pub fn is_idle(&self) -> bool {
        self.is_gone() || self.takes_orders && self.unfinished == 0
    }

    /// Returns the recent line of the client's log that names an error, or else its last line.
    pub fn error_line(&self) -> Option<String> {
        self.log_tail.error_or_last_line()
    }

    /// Returns the error for a client that gave no result: it says whether the client exited, was killed or hangs, and
    /// quotes its log.
    pub fn down_error(&self) -> ClientDown {
        ClientDown {
            is_worker: self.is_worker,
            exit: self.exit,
            log_tail: self.error_line().map(|line| display_line(&line)),
        }
    }
}

/// The client programs.
impl Clients {
    /// `recovery` is the time for which a call may stay open without a fault.
    pub fn new(recovery: Nanos) -> Self {
        Self {
            by_id: BTreeMap::new(),
            counts: BTreeMap::new(),
            begun: 0,
            ever_contacted_node: false,
            successes: Successes::default(),
            ended_hosts: Vec::new(),
            open_calls: OpenCalls::new(recovery),
            patience: None,
        }
    }

    /// Returns a client. Panics if it was never started.
    pub fn get(&self, id: ClientId) -> &Client {
        &self.by_id[&id]
    }

    fn get_mut(&mut self, id: ClientId) -> &mut Client {
        self.by_id.get_mut(&id).expect("the client was started")
    }

    /// Starts `program` as the client `id` on the machine `host`, and creates the file through which the run will send
    /// it requests. `table` is the name of the `[workload.KIND]` table that it serves, or `None` for a client of the
    /// key-value workload in `[client]`.
    pub fn start(
        &mut self,
        run: &mut RunState<'_>,
        programs: &mut Programs,
        (id, host): (ClientId, usize),
        mut program: Program,
        table: Option<&str>,
    ) -> Result<(), Stop> {
        let is_worker = table.is_some();
        let path = format!("{ORDERS_DIR}/{}{}", if is_worker { "worker-" } else { "" }, id.position);
        let orders = fs::create_dir_all(ORDERS_DIR)
            .and_then(|()| File::create(&path))
            .or_else(|error| fail("files", format!("cannot create {path}: {error}")))?;

        program.environment.push((orders::ORDERS_VARIABLE.to_owned(), path));
        if let Some(name) = table {
            program.environment.push((orders::WORKLOAD_VARIABLE.to_owned(), name.to_owned()));
        }
        if let Some(patience) = self.patience {
            program.environment.push((PATIENCE_VARIABLE.to_owned(), patience.0.to_string()));
        }
        let program = programs.spawn(run, host, Owner::Client(id), &program)?;

        let client = Client {
            is_worker,
            host,
            program,
            orders,
            has_imported: false,
            takes_orders: false,
            unfinished: 0,
            replies: Vec::new(),
            log_tail: LogTail::default(),
            exit: None,
            has_silent_connections: false,
        };
        self.by_id.insert(id, client);
        Ok(())
    }

    /// Appends an order (a batch of requests) to the client's file. `None` tells the client to exit.
    pub fn send_order(&mut self, id: ClientId, order: Option<&Order>) -> Result<(), Stop> {
        let client = self.get_mut(id);
        client.unfinished += 1;
        let line = serde_json::to_string(&order).expect("an order is plain data") + "\n";
        client
            .orders
            .write_all(line.as_bytes())
            .or_else(|error| fail("files", format!("cannot give an order: {error}")))
    }

    /// Sends a client requests whose results the run itself needs, such as final reads, and discards its earlier
    /// replies. The client starts on them without a pause, and has no deadline.
    pub fn send_requests(&mut self, id: ClientId, requests: Vec<Request>) -> Result<(), Stop> {
        self.get_mut(id).replies.clear();
        let order = if self.get(id).is_worker {
            Order { start: OrderStart::At(0.0), until: Some(f64::MAX), requests }
        } else {
            Order { start: OrderStart::Pause(0.0), until: None, requests }
        };
        self.send_order(id, Some(&order))
    }

    /// Stores the result of an operation that the run requested with `send_requests`, until `take_replies` collects it.
    pub fn push_reply(&mut self, id: ClientId, reply: Result<Value, OperationError>) {
        self.get_mut(id).replies.push(reply);
    }

    /// Removes and returns the results that the client has reported since the last `send_requests`.
    pub fn take_replies(&mut self, id: ClientId) -> Vec<Result<Value, OperationError>> {
        std::mem::take(&mut self.get_mut(id).replies)
    }

    /// Parses a line of a client's output as a protocol message (a notice), updates the client's state, and returns the
    /// notice for the workload to handle. Any other line is added to the client's log tail, and yields `None`.
    pub fn handle_line(&mut self, id: ClientId, line: &str, at_ns: u64) -> Option<Notice> {
        let client = self.get_mut(id);
        let notice = if line.is_empty() { None } else { serde_json::from_str(line).ok() };
        match notice {
            None => client.log_tail.push_line(at_ns, line),
            Some(Notice::Imported) => client.has_imported = true,
            Some(Notice::Can { .. } | Notice::Serves { .. }) => client.takes_orders = true,
            Some(Notice::Done) => client.unfinished = client.unfinished.saturating_sub(1),
            Some(Notice::Calls { .. } | Notice::Returns { .. } | Notice::Slow { .. } | Notice::Crashes) => {}
        }
        notice
    }

    /// Kills a client's program, and remembers that the run did so.
    pub fn kill(&mut self, run: &mut RunState<'_>, id: ClientId) {
        let client = self.get_mut(id);
        client.exit.get_or_insert(ClientExit::Killed);
        run.cluster.kill_program(client.program);
        self.note_end(id, run.now_ns());
    }

    /// Records that a client's program exited. Returns true if it did so by itself, and false if the run killed it.
    pub fn note_exit(&mut self, id: ClientId, status: ExitStatus, now_ns: u64) -> bool {
        self.note_end(id, now_ns);
        let exit = self.get_mut(id).exit.get_or_insert(ClientExit::Exited(status));
        matches!(exit, ClientExit::Exited(_))
    }

    fn note_end(&mut self, id: ClientId, now_ns: u64) {
        self.open_calls.end(now_ns, |(client, _)| *client == id);
        self.ended_hosts.push(self.get(id).host);
    }

    /// Returns the machines on which a client has exited or was killed since the last call.
    pub fn take_ended_hosts(&mut self) -> Vec<usize> {
        std::mem::take(&mut self.ended_hosts)
    }

    /// Whether any client has exchanged bytes with any node in this run. Traffic from the machine that runs admin
    /// commands, such as a query for the leader, does not count.
    pub fn ever_contacted_node(&mut self, run: &RunState<'_>) -> bool {
        if !self.ever_contacted_node {
            self.ever_contacted_node = run.machines.nodes().any(|node| any_client_contacted(run, node));
        }
        self.ever_contacted_node
    }
}

/// The calls that must get an answer.
impl Clients {
    /// Watches a call that a process of a client has begun.
    pub fn watch_call(&mut self, id: ClientId, process: String, function: &'static str, at_ns: u64) {
        if !self.get(id).has_silent_connections && !self.get(id).is_gone() {
            self.open_calls.begin((id, process), function, at_ns);
        }
    }

    /// Notes that such a call has returned.
    pub fn end_call(&mut self, id: ClientId, process: &str, at_ns: u64) {
        self.open_calls.end(at_ns, |key| key.0 == id && key.1 == process);
    }

    pub fn open_calls(&self) -> &OpenCalls<(ClientId, String)> {
        &self.open_calls
    }

    pub fn open_calls_mut(&mut self) -> &mut OpenCalls<(ClientId, String)> {
        &mut self.open_calls
    }

    /// Excuses all later calls of the clients that run on these machines now.
    pub fn note_silent_connections(&mut self, is_affected: impl Fn(usize) -> bool) {
        self.by_id.values_mut().for_each(|client| client.has_silent_connections |= is_affected(client.host));
    }

    /// Sets how long the built-in clients that start from now on let a command run, unless it waits by design.
    pub fn set_patience(&mut self, patience: Option<Nanos>) {
        self.patience = patience;
    }
}

/// The counts of operations.
impl Clients {
    /// Counts an operation that a client has just begun. `is_healthy` says that no fault is active, no multi-step admin
    /// task is running, and all servers are serving.
    pub fn count_begin(&mut self, function: ClientFunction, is_healthy: bool) {
        self.begun += 1;
        let counts = self.counts.entry(function).or_default();
        counts.begun += 1;
        counts.begun_while_healthy += u64::from(is_healthy);
    }

    /// Counts the result of a finished operation. `was_healthy` says whether the cluster was healthy when it began.
    pub fn count_end(
        &mut self,
        function: ClientFunction,
        was_healthy: bool,
        answer: Completion,
        error: Option<String>,
    ) {
        let counts = self.counts.entry(function).or_default();
        counts.succeeded += u64::from(answer == Completion::Ok);
        counts.failed += u64::from(answer == Completion::Fail);
        counts.succeeded_while_healthy += u64::from(was_healthy && function.has_worked(answer));
        if error.is_some() {
            counts.last_error = error;
        }
    }

    /// Adds a finished call to the success rates of `function`. A pass counts only if each client function keeps
    /// succeeding after the fault-free first phase of a run.
    pub fn count_call(&mut self, run: &RunState<'_>, function: Obligation, call: &FinishedCall) {
        self.successes.add(run, function, call);
    }

    /// Returns the number of operations that all clients together have begun, whatever their results.
    pub fn operations_begun(&self) -> u64 {
        self.begun
    }

    /// Returns the operation counts of each function that a client has called.
    pub fn counts(&self) -> &BTreeMap<ClientFunction, OperationCounts> {
        &self.counts
    }

    /// Returns each function's success rates during and after the fault phase.
    pub fn successes(&self) -> &Successes {
        &self.successes
    }
}

/// Whether any client's machine has exchanged bytes with `node` since the run last made the simulated network forget
/// which machines have talked.
pub fn any_client_contacted(run: &RunState<'_>, node: usize) -> bool {
    let mut clients = run.machines.client(0)..run.machines.operator();
    clients.any(|client| run.cluster.wire.have_talked(client as HostId, node as HostId))
}

/// Passes the result of a client's own checks, or of the `verify` command, to the checkers. An error is a violation. If
/// the error looks like a setup mistake, such as a syntax error, this stops the run so that a rerun without faults can
/// show whether the system file is to blame.
pub fn record_verdict(run: &mut RunState<'_>, host: usize, verdict: Result<(), impl FrozenText>) -> Result<(), Stop> {
    let (objection, site) = match verdict {
        Ok(()) => (String::new(), None),
        Err(error) => (error.to_string(), Some(frozen::objection_site(&run.mask.with_stand_ins(&error.frozen_text())))),
    };
    run.record_fact(host, Fact::Judged { objection: Text::from(&objection[..]), site });

    if is_setup_mistake(&objection) && run.recorder.has_violation() {
        return Err(Stop::NeedsControl(SuspectedMistake { table: None, mistake: objection }));
    }
    Ok(())
}
