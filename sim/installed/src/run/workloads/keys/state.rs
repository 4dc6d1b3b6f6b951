//! Tracks the client processes of the key-value workload, sends them orders, and records the operations they print.
//!
//! There are three forms of client:
//!
//! * Shell commands and programs that use the Python module *take orders*: the run tells them which operations to do.
//! * Another program may choose its own operations, and print them.
//! * A program that prints no operations does its own checks, and its exit status is its verdict.
//!
//! The operations that the checkers see form the *history*. The run also uses clients for its own queries, such as the
//! final reads, and keeps most of those out of the history.

use std::{collections::BTreeMap, ops::Range, process::ExitStatus};

use harness::Plan;
use machine::Program;
use serde_json::Value;

use super::{
    bursts::{BurstGenerator, FaultPhase, RoundClient},
    client_id,
    event_line::{self, Line, to_history_json},
    programs,
};
use crate::{
    check::evidence::KEY_WORKLOAD,
    client::orders::{KeyOperation, Notice, OrderStart},
    facts::{CAS_MISMATCH, Completion, KeyFunction, Operation, json_to_text},
    log_tail::display_line,
    run::{
        components::{
            clients::{self, Clients, OperationCounts, OperationError, record_verdict},
            programs::{fail_command_not_found, is_command_not_found},
            successes::FinishedCall,
            traffic,
        },
        state::{Phase, RunState, Stop, fail},
        world::{
            FIRST_CLIENT,
            workload::{OutputLine, WorkloadContext},
        },
    },
    spec::{Installed, obligations::ObligationKind, steps},
};

/// The number of unfinished orders (batches of operations) that the run keeps queued for each client. With a second one
/// queued, the client never waits for work.
const QUEUED_ORDERS: u32 = 2;

/// The state of the key-value workload during a run: its client processes, and the generator of their operations.
///
/// Methods identify a client by its index, which is the order in which it was started.
pub struct KeyClients {
    /// Every client that was started: first those of the system file, then any that the run added.
    clients: Vec<KeyClient>,
    generator: BurstGenerator,
    /// The number of operations in the history so far.
    recorded_operations: u64,
    /// For each kind of program, the latest client that was started only to perform the run's own queries.
    query_clients: BTreeMap<QueryProgram, usize>,
    /// The client that reads keys for `check` steps. It runs on the machine for admin commands, which those steps do
    /// not pause.
    check_reader: Option<usize>,
    /// Whether any client reported a `cas` that failed because the key did not have the expected value.
    has_cas_mismatch: bool,
}

/// The workload's record of one client process.
#[derive(Default)]
struct KeyClient {
    /// The kinds of operations that the client announced it can perform for the run. `None` if it made no such
    /// announcement, as with a program that chooses its own operations.
    supported_kinds: Option<Vec<KeyOperation>>,
    /// The operations in flight, by the `process` field of their events.
    pending: BTreeMap<String, PendingOperation>,
    /// `Ok` once a write succeeded, and until then the error of the latest write. Only writes that end outside the
    /// fault phase count.
    write_result: Option<Result<(), OperationError>>,
    /// Whether the operations that the client starts are added to the history.
    is_recorded: bool,
    /// Whether the client printed any operation, recorded or not.
    has_operations: bool,
    /// Whether the client generates load for the system file, as opposed to serving the run's own queries. Only such a
    /// client receives random operations, and only its exit status is a verdict.
    is_workload_client: bool,
    /// Whether the `crowd` knob added the client. The program may reject the higher `$CLIENT` number, so it becomes a
    /// workload client only when it announces that it accepts operations from the run.
    is_extra: bool,
}

/// A key operation whose start a client printed, but not yet its end.
struct PendingOperation {
    /// The operation's number in the history, or `None` if it is not recorded.
    number: Option<u64>,
    function: KeyFunction,
    /// Whether the operation is a write of `null`, which removes the key.
    is_removal: bool,
    began_ns: u64,
    /// Whether the operation began while no fault was active, so that it is expected to succeed.
    is_calm: bool,
    /// Whether the client has gone on without its result.
    is_slow: bool,
}

/// The program that performs the run's own queries, such as the final reads.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum QueryProgram {
    /// The `read` shell command, for a `[client]` table that also sets `command`.
    ReadCommand,
    /// The same program that the workload clients run.
    WorkloadClient,
}

/// The index of a client that will perform one of the run's own queries.
pub enum QueryClient {
    /// The client is idle, and accepts requests.
    Ready(usize),
    /// The client was just started, so the caller must wait until it accepts requests.
    Starting(usize),
}

impl KeyClients {
    pub fn new(plan: &Plan<Installed>) -> Self {
        Self {
            clients: Vec::new(),
            generator: BurstGenerator::new(plan),
            recorded_operations: 0,
            query_clients: BTreeMap::new(),
            check_reader: None,
            has_cas_mismatch: false,
        }
    }

    /// The indices of all clients that were started, including those that exited.
    pub fn indices(&self) -> Range<usize> {
        0..self.clients.len()
    }

    /// Whether every client that generates load lets the run choose its operations. True if there is no such client.
    pub fn do_workload_clients_take_orders(&self) -> bool {
        self.clients.iter().all(|client| !client.is_workload_client || client.supported_kinds.is_some())
    }

    /// The index of the client that reads keys for the plan's `check` steps, if one was started.
    pub fn check_reader(&self) -> Option<usize> {
        self.check_reader
    }

    /// The generator of random operations, which also hands out unique values.
    pub fn generator(&mut self) -> &mut BurstGenerator {
        &mut self.generator
    }

    /// Whether at least one key operation was recorded for the checkers.
    pub fn has_history(&self) -> bool {
        self.recorded_operations > 0
    }

    /// Whether any client reported a `cas` that failed because the key did not have the expected value.
    pub fn has_cas_mismatch(&self) -> bool {
        self.has_cas_mismatch
    }

    /// The kinds of operations that the run can ask a client to perform. `None` if the client has not announced any, as
    /// with a program that chooses its own operations.
    pub fn supported_kinds(&self, client: usize) -> Option<&[KeyOperation]> {
        self.clients[client].supported_kinds.as_deref()
    }

    /// Whether a client announced that it performs the operations that the run sends it, instead of choosing its own.
    pub fn takes_orders(&self, client: usize) -> bool {
        self.supported_kinds(client).is_some()
    }

    /// Whether the run can ask a client to perform this kind of operation.
    pub fn supports(&self, client: usize, kind: KeyOperation) -> bool {
        self.supported_kinds(client).is_some_and(|kinds| kinds.contains(&kind))
    }

    /// Whether any client, running or not, announced that it can perform this kind of operation for the run.
    pub fn any_supports(&self, kind: KeyOperation) -> bool {
        self.indices().any(|client| self.supports(client, kind))
    }

    /// Whether a client printed the start of any operation.
    pub fn has_operations(&self, client: usize) -> bool {
        self.clients[client].has_operations
    }

    /// Whether a client printed the start of an operation, but not its end.
    pub fn has_pending_operation(&self, client: usize) -> bool {
        !self.clients[client].pending.is_empty()
    }

    /// Whether a running client may still print the result of an operation in the history.
    pub fn has_slow_calls(&self, clients: &Clients) -> bool {
        let is_open = |client: usize| self.clients[client].pending.values().any(|it| it.is_slow && it.number.is_some());
        self.indices().any(|client| is_open(client) && !clients.get(client_id(client)).is_gone())
    }

    /// Returns `Ok` if any write of a client succeeded outside the fault phase, and otherwise the error of its latest
    /// write outside that phase. Returns `None` if it completed no such write.
    pub fn write_result(&self, client: usize) -> Option<&Result<(), OperationError>> {
        self.clients[client].write_result.as_ref()
    }

    /// Sets whether the operations that a client starts from here on are added to the history that the checkers see.
    pub fn set_recorded(&mut self, client: usize, is_recorded: bool) {
        self.clients[client].is_recorded = is_recorded;
    }

    /// Whether every client has either exited or is waiting for more operations from the run.
    pub fn are_all_idle(&self, clients: &Clients) -> bool {
        self.indices().all(|client| clients.get(client_id(client)).is_idle())
    }

    /// Whether clients were started, and all of them exited without adding an operation to the history.
    pub fn have_all_exited_without_operations(&self, clients: &Clients) -> bool {
        !self.clients.is_empty()
            && !self.has_history()
            && self.indices().all(|client| clients.get(client_id(client)).is_gone())
    }

    /// Returns a log line that may explain why the clients do not work: an error, or else the last line, from the first
    /// client that has one.
    pub fn first_log_tail(&self, clients: &Clients) -> Option<String> {
        self.indices().find_map(|client| clients.get(client_id(client)).error_line())
    }

    /// Starts the `count` clients that `[client]` asks for, one on each client machine.
    pub fn start_workload_clients(&mut self, context: &mut WorkloadContext<'_, '_>) -> Result<(), Stop> {
        context.run.cluster.wire.forget_contacts();
        for number in 0..context.run.system.client.count as usize {
            self.start(context, number, programs::client_program(&context.run.machines, number))?;
            self.clients[number].is_workload_client = true;
            self.clients[number].is_recorded = true;
        }
        Ok(())
    }

    /// Starts the additional clients that the plan needs: the extra processes that its `crowd` knob asks for, and a
    /// reader for `check` steps. Does nothing if the workload clients choose their own operations.
    ///
    /// Call this before the first write, because a program may do more than connect when it starts.
    pub fn start_extra_clients(&mut self, context: &mut WorkloadContext<'_, '_>) -> Result<(), Stop> {
        if !self.do_workload_clients_take_orders() {
            return Ok(());
        }
        let config = &context.run.system.client;
        let count = config.count as usize;
        for number in count..count * self.generator.processes_per_client() {
            let program = programs::client_program(&context.run.machines, number);
            let client = self.start(context, number % count, program)?;
            self.clients[client].is_extra = true;
        }

        if steps::has_check(context.run.plan)
            && context.run.machines.has_operator()
            && config.dump.is_none()
            && (config.read.is_some() || self.any_supports(KeyOperation::Read))
        {
            let program = match config.read {
                Some(_) => programs::shell_command_client(&context.run.machines, FIRST_CLIENT, Vec::new()),
                None => programs::client_program(&context.run.machines, FIRST_CLIENT),
            };
            // The machine for admin commands comes right after the last client machine.
            self.check_reader = Some(self.start(context, count, program)?);
        }
        Ok(())
    }

    /// Starts `program` as a new client on the client machine with the number `machine`, and returns its index. Its
    /// operations are left out of the history until [`Self::set_recorded`] is called.
    pub fn start(
        &mut self,
        context: &mut WorkloadContext<'_, '_>,
        machine: usize,
        program: Program,
    ) -> Result<usize, Stop> {
        let client = self.clients.len();
        let host = context.run.machines.client(machine);
        context.clients.start(context.run, context.programs, (client_id(client), host), program, None)?;
        self.clients.push(KeyClient::default());
        Ok(client)
    }

    /// Finds or starts a client that can perform this kind of operation for the run itself, such as a final read.
    /// Returns `None` if no client program supports it.
    ///
    /// An idle client is preferred, because a program may do more than connect when it starts. `wants_new_connections`
    /// forces a new start of the user's program: the running client's connections may be dead, which is not the
    /// system's fault.
    pub fn find_or_start_query_client(
        &mut self,
        context: &mut WorkloadContext<'_, '_>,
        kind: KeyOperation,
        wants_new_connections: bool,
    ) -> Result<Option<QueryClient>, Stop> {
        let config = &context.run.system.client;
        let query_program = match (kind, &config.read, &config.command) {
            (KeyOperation::Read, Some(_), Some(_)) => QueryProgram::ReadCommand,
            _ => QueryProgram::WorkloadClient,
        };
        let is_capable = |client: &usize| match query_program {
            QueryProgram::ReadCommand => true,
            QueryProgram::WorkloadClient => self.clients[*client].is_workload_client && self.supports(*client, kind),
        };
        let Some(first_capable) = self.indices().find(is_capable) else { return Ok(None) };

        let previous = self.query_clients.get(&query_program).copied();
        let reusable = match query_program {
            QueryProgram::ReadCommand => previous,
            // Only a program keeps connections. Shell commands open a new one for each operation.
            QueryProgram::WorkloadClient if wants_new_connections && config.command.is_some() => None,
            QueryProgram::WorkloadClient => previous.or(Some(first_capable)),
        };
        if let Some(client) = reusable {
            let process = context.clients.get(client_id(client));
            if !process.is_gone() && self.supports(client, kind) && process.is_idle() {
                return Ok(Some(QueryClient::Ready(client)));
            }
        }

        if let Some(previous) = previous {
            context.clients.kill(context.run, client_id(previous));
        }
        let machines = &context.run.machines;
        let program = match query_program {
            QueryProgram::ReadCommand => programs::shell_command_client(machines, first_capable, Vec::new()),
            QueryProgram::WorkloadClient => programs::client_program(machines, first_capable),
        };
        let client = self.start(context, first_capable, program)?;
        self.query_clients.insert(query_program, client);
        Ok(Some(QueryClient::Starting(client)))
    }

    /// Tops up a client's queue of random operations, so that it never has to wait for the run. Does nothing outside
    /// the fault phase, or for a client that chooses its own operations or only serves the run's own queries.
    pub fn send_orders(&mut self, run: &mut RunState<'_>, clients: &mut Clients, client: usize) -> Result<(), Stop> {
        let id = client_id(client);
        let now_ns = run.now_ns();
        let is_fault_phase = run.phase() == Phase::Work && now_ns - run.faults_began_ns() < run.fault_phase_length().0;
        let state = &self.clients[client];
        let Some(kinds) = state.supported_kinds.as_deref() else { return Ok(()) };
        if !is_fault_phase || !state.is_workload_client || kinds.is_empty() {
            return Ok(());
        }

        let phase = FaultPhase { began_ns: run.faults_began_ns(), length: run.fault_phase_length() };
        if self.generator.uses_rounds() {
            let reachable = traffic::reachable_data_nodes(run, clients.get(id).host());
            let reachable_nodes = &run.machines.names_of(reachable);
            loop {
                let unfinished_orders = clients.get(id).unfinished_orders();
                let recipient = RoundClient { index: client, kinds, reachable_nodes, unfinished_orders };
                let Some(orders) = self.generator.next_round(&run.machines, recipient, phase, now_ns) else { break };
                for order in &orders {
                    clients.send_order(id, Some(order))?;
                }
            }
        } else {
            while clients.get(id).unfinished_orders() < QUEUED_ORDERS {
                let mut order = self.generator.next_burst(&run.machines, client, kinds, phase, now_ns);
                if clients.get(id).unfinished_orders() == 0 {
                    order.start = OrderStart::Pause(0.0);
                }
                clients.send_order(id, Some(&order))?;
            }
        }
        Ok(())
    }

    /// Handles the exit of a client that the run did not kill.
    ///
    /// If the client is the user's own program, its exit status is recorded as its verdict about the system. A client
    /// that fails without ever having worked points to a setup mistake, and stops the run without a verdict.
    pub fn handle_exit(
        &self,
        run: &mut RunState<'_>,
        clients: &mut Clients,
        client: usize,
        status: ExitStatus,
    ) -> Result<(), Stop> {
        let has_talked = clients.ever_contacted_node(run);
        let has_succeeded = operation_counts(clients).any(|(_, counts)| counts.succeeded > 0);
        if !self.clients[client].is_workload_client {
            return Ok(());
        }
        let process = clients.get(client_id(client));
        let exit = process.down_error();
        if is_command_not_found(status) && !has_succeeded {
            return fail_command_not_found("`command` of the client", &exit.to_string());
        }

        let is_user_program = run.system.client.command.is_some();
        let should_print_operations = process.has_imported() || self.has_operations(client);
        let never_worked = !has_talked || (should_print_operations && !has_succeeded);
        if !status.success() && (never_worked || !is_user_program) {
            return fail("client-works", exit.to_string());
        }
        if !is_user_program {
            return Ok(());
        }
        let verdict = if status.success() { Ok(()) } else { Err(exit) };
        record_verdict(run, process.host(), verdict)
    }

    /// Handles a line of a client's output, which may report an operation or be a protocol message, such as a request
    /// for more operations. Returns false if it is ordinary output that belongs in the log.
    pub fn handle_line(
        &mut self,
        run: &mut RunState<'_>,
        clients: &mut Clients,
        client: usize,
        printed: &OutputLine<'_>,
    ) -> Result<bool, Stop> {
        let Some(event) = event_line::parse(printed.line)? else {
            let Some(notice) = clients.handle_line(client_id(client), printed.line, printed.at_ns) else {
                return Ok(printed.line.is_empty());
            };
            self.handle_notice(run, clients, client, notice)?;
            return Ok(true);
        };
        let operation = match event.completion() {
            None => {
                // Before the first fault, the run retries its own requests until they succeed, so those must not lower
                // the success rate. A program that chooses its own operations may finish before the faults, so its
                // operations count.
                let counts_for_success_rate =
                    run.phase() == Phase::Work || (run.phase() == Phase::Trial && !self.takes_orders(client));
                self.begin_operation(clients, client, event, printed, counts_for_success_rate && printed.is_calm)?
            }
            Some(answer) => self.end_operation(run, clients, client, answer, event, printed)?,
        };
        if let Some(operation) = operation {
            run.record_operation(clients.get(client_id(client)).host(), printed.at_ns, operation);
        }
        Ok(true)
    }

    /// Handles a client's protocol message. It may announce the client's functions, or say that it finished a batch, so
    /// this sends it more operations.
    fn handle_notice(
        &mut self,
        run: &mut RunState<'_>,
        clients: &mut Clients,
        client: usize,
        notice: Notice,
    ) -> Result<(), Stop> {
        if let Notice::Slow { process } = &notice
            && let Some(pending) = self.clients[client].pending.get_mut(&process.to_string())
        {
            pending.is_slow = true;
            if run.phase() != Phase::Work || self.check_reader == Some(client) {
                clients.push_reply(client_id(client), Err(OperationError::Slow));
            }
        }
        if let Notice::Can { kinds } = notice {
            if self.takes_orders(client) {
                return fail("client-events", "the client calls `reenact.run` twice");
            }
            let state = &mut self.clients[client];
            state.supported_kinds = Some(kinds);
            if state.is_extra {
                state.is_workload_client = true;
                state.is_recorded = true;
            }
        }
        self.send_orders(run, clients, client)
    }

    /// Validates and tracks the start of a client's operation. Returns the event to add to the history, or `None` if
    /// this client's operations are left out of it. `is_calm` says whether the operation counts as running without
    /// faults.
    fn begin_operation(
        &mut self,
        clients: &mut Clients,
        client: usize,
        event: Line,
        &OutputLine { line, at_ns, .. }: &OutputLine<'_>,
        is_calm: bool,
    ) -> Result<Option<Operation>, Stop> {
        let function = event.function;
        if event.value.is_none() && function != KeyFunction::Read {
            return event_line::reject(line, "it has no `value`; a removal has `null`");
        }

        let state = &mut self.clients[client];
        state.has_operations = true;
        let number = state.is_recorded.then_some(self.recorded_operations + 1);
        let is_removal = function == KeyFunction::Write && event.value == Some(Value::Null);
        let pending = PendingOperation { number, function, is_removal, began_ns: at_ns, is_calm, is_slow: false };
        if state.pending.insert(event.process.to_string(), pending).is_some() {
            return event_line::reject(line, "the last operation of this process has not ended");
        }
        clients.watch_call(client_id(client), event.process.to_string(), function.as_str(), at_ns);

        let Some(number) = number else { return Ok(None) };
        self.recorded_operations = number;
        clients.count_begin(counter_key(function), is_calm);
        // A key is converted like the result of a read: a number becomes a string.
        let key = to_history_json(event.key, KeyFunction::Read, line);
        let value = to_history_json(event.value.unwrap_or_default(), function, line);
        Ok(Some(Operation::Begins { number, function, key, value }))
    }

    /// Validates and counts the end of a client's operation, and saves its result if the run may be waiting for it.
    /// Returns the event to add to the history, if the operation's start was recorded.
    fn end_operation(
        &mut self,
        run: &mut RunState<'_>,
        clients: &mut Clients,
        client: usize,
        answer: Completion,
        event: Line,
        &OutputLine { line, at_ns, .. }: &OutputLine<'_>,
    ) -> Result<Option<Operation>, Stop> {
        let state = &mut self.clients[client];
        let id = client_id(client);
        let function = event.function;
        let process = event.process.to_string();
        clients.end_call(id, &process, at_ns);
        let pending = state.pending.remove(&process);
        let Some(pending) = pending.filter(|pending| pending.function == function) else {
            return event_line::reject(line, "this operation has not begun");
        };
        if event.value.is_none() && function == KeyFunction::Read && answer == Completion::Ok {
            return event_line::reject(line, "it has no `value`; a key that does not exist has `null`");
        }
        // A successful operation cannot take zero time, so the client buffered its output. That is harmless with one
        // client, but ordering the operations of several clients needs their true times.
        if pending.began_ns == at_ns && answer == Completion::Ok && run.system.client.count > 1 {
            return event_line::reject(line, "it came together with its `invoke`; flush the output after each line");
        }

        let is_mismatch = event.is_cas_mismatch();
        self.has_cas_mismatch |= is_mismatch;
        let value = event.value.unwrap_or_default();
        let error =
            (answer != Completion::Ok && !event.error.is_null()).then(|| display_line(&json_to_text(&event.error)));

        // During the fault phase, the run only waits for the reads of a `check` step.
        let is_check_reader = self.check_reader == Some(client);
        if (run.phase() != Phase::Work || is_check_reader) && !pending.is_slow {
            let reply = if answer == Completion::Ok {
                Ok(value.clone())
            } else {
                let explanation = error.clone().or(clients.get(id).error_line());
                Err(explanation.map_or(OperationError::Unexplained, OperationError::Reported))
            };
            if function != KeyFunction::Read && !matches!(state.write_result, Some(Ok(()))) {
                state.write_result = Some(reply.clone().map(drop));
            }
            clients.push_reply(id, reply);
        }
        if let Some(error) = &error {
            run.print_log_line(Some(clients.get(id).host()), || format!("<{} fails> {error}", function.as_str()));
        }

        // The reads of a `check` step say nothing about whether the workload clients still work.
        if !is_check_reader {
            let name = if pending.is_removal { KeyOperation::Remove.as_str() } else { function.as_str() };
            let has_worked = counter_key(function).has_worked(answer);
            let call = FinishedCall { began_ns: pending.began_ns, was_healthy: pending.is_calm, has_worked };
            clients.count_call(run, ObligationKind::Function.qualified(name, KEY_WORKLOAD), &call);
        }

        let Some(number) = pending.number else { return Ok(None) };
        clients.count_end(counter_key(function), pending.is_calm, answer, error);
        let value = if is_mismatch { CAS_MISMATCH.to_owned() } else { to_history_json(value, function, line) };
        Ok(Some(Operation::Ends { number, answer, value, function: Some(function) }))
    }
}

/// Returns the descriptor under which [`Clients`], which all workloads share, counts the calls of a kind of key
/// operation.
fn counter_key(function: KeyFunction) -> clients::ClientFunction {
    clients::ClientFunction {
        workload: KEY_WORKLOAD,
        position: function as u8,
        name: function.as_str(),
        is_write: function != KeyFunction::Read,
        may_refuse: function == KeyFunction::Cas,
    }
}

/// Returns how many operations began, succeeded and failed, for each kind of key operation that is in the history.
pub fn operation_counts(clients: &Clients) -> impl Iterator<Item = (KeyFunction, &OperationCounts)> {
    [KeyFunction::Read, KeyFunction::Write, KeyFunction::Cas, KeyFunction::Append]
        .into_iter()
        .filter_map(|function| Some((function, clients.counts().get(&counter_key(function))?)))
}
