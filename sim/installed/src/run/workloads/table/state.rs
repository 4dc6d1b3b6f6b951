//! Tracks the workers of a `[workload.KIND]` table, sends them batches of operations (*orders*), and records the
//! operations they print.
//!
//! A *worker* is a client process that calls the user's functions, such as `put` and `take`, as the run orders. Each
//! runs one operation at a time, so the functions need no locks. Their operations form the *history* that is checked.

mod replies;

use std::{ops::Range, process::ExitStatus, rc::Rc};

use harness::{Plan, plan::Nanos, run::Failure};
use histories::workload::{Kind, Report};
use machine::Program;
use serde_json::Value;

use super::{
    NAME,
    rounds::{BURST_LENGTH_MAX, RoundGenerator},
    worker_id,
};
use crate::{
    check::history_checker::HistoryChecker,
    client::{
        ClientCommands,
        orders::{Notice, Order, OrderStart, Request},
        results,
    },
    facts::{Completion, Fact, Operation},
    run::{
        components::{
            clients::{self, ORDER_LEAD_TIME, ORDER_LIFETIME},
            commands::{builtin_client_program, client_shell_program},
            programs::{fail_command_not_found, is_command_not_found},
            traffic,
        },
        state::{Phase, RunState, Stop, Task, fail},
        world::workload::{OutputLine, WorkloadContext},
    },
    spec::{
        Installed, knobs,
        machines::Machines,
        workloads::{self, Function, WorkloadTable},
    },
};

/// The time after which workers are started again if all of them exited during startup, for example because of a fault.
const RESTART_DELAY: Nanos = Nanos::millis(500);

/// Added to the numbers of the workers' operations, so that they do not collide with those of key operations.
const OPERATION_NUMBER_OFFSET: u64 = 1_000_000;

/// A worker process with fewer unfinished orders (batches of operations) than this receives its next batch, however far
/// in the future that batch starts.
const QUEUED_ORDERS_MIN: u32 = 2;

/// The state of a `[workload.KIND]` table during a run: the worker processes that call the user's functions, the
/// generator of their operations, and a checker for their history.
///
/// Methods identify a worker by its index, which is the order in which it was started.
pub struct WorkerPool {
    table: Rc<WorkloadTable>,
    generator: RoundGenerator,
    /// The number of workers that perform random operations at the same time during the faults.
    client_count: u64,
    /// A second instance of the history's checker, which tells the run when its final reads are complete. It is created
    /// once the first workers have announced their functions.
    checker: Option<HistoryChecker>,
    /// Every worker that was started, including those that exited or were killed.
    workers: Vec<Worker>,
    /// Whether the clients should be performing random operations, and be replaced when they exit.
    is_generating_load: bool,
    /// Whether each function succeeded once before the first fault.
    has_passed_trial: bool,
    /// The functions that have returned a number in the right form. An empty reply says nothing about the form.
    proven_functions: Vec<Function>,
    /// Whether an admin procedure, such as a restore, was allowed to lose writes.
    may_have_lost_writes: bool,
    /// The result of the first `acquire` that got the lease. It had no rival, so it shows what a real grant looks like.
    first_grant: Option<Value>,
    /// The number of operations that the workers began.
    operation_count: u64,
    /// The reason why the history is too weak for a pass. It is only reported if the run finds no violation.
    inconclusive: Option<Failure>,
}

/// The purpose for which a worker process was started.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WorkerRole {
    /// The workload's client with this `$CLIENT` number. A worker that replaces another takes over its number.
    Client(usize),
    /// Reads the data that must survive an admin procedure that may lose writes. It runs on the machine for admin
    /// commands. The number identifies this group of reads in the history.
    LossReader(u64),
    /// Makes calls that are left out of the history, such as reads of replicas that may be stale or damaged.
    Probe,
}

/// The workload's record of one worker process.
struct Worker {
    role: WorkerRole,
    /// The user's functions that the worker announced when it started.
    functions: Vec<Function>,
    /// The first round (a burst of operations that all workers start together) that was not sent to this worker yet.
    next_round: usize,
    /// If the worker's next operations are final reads, the name of the machine whose replica they read.
    final_read_target: Option<String>,
    pending: Option<PendingCall>,
}

/// A call to one of the user's functions whose start a worker printed, but not yet its result.
struct PendingCall {
    /// The operation's number in the history.
    number: u64,
    function: Function,
    argument: Value,
    began_ns: u64,
    /// Whether the call began in the fault phase while no fault was active, so that it is expected to succeed.
    is_calm: bool,
}

impl WorkerPool {
    /// Chooses the `[workload.KIND]` table for a plan, and creates its state. Returns `None` if the plan uses none.
    pub fn for_plan(plan: &Plan<Installed>) -> Option<Self> {
        let mut stream = workloads::stream(plan);
        let table = workloads::select_table(plan, &mut stream)?;

        // More processes make each one slower, but the holder of a lease must renew it in time.
        let allows_extra_processes = table.clients > 1 && table.command.is_some() && table.kind != Kind::Lease;
        let processes_per_client = if allows_extra_processes { plan.knobs.get(knobs::CROWD) } else { 1 };
        let pace = plan.knobs.get(knobs::PACE);
        let operation_interval = Nanos(table.every.0.saturating_mul(processes_per_client).div_ceil(pace.max(1)));
        let burst_length = if pace > 0 { plan.knobs.get(knobs::BURST) } else { BURST_LENGTH_MAX };
        Some(Self {
            table: Rc::new(table.clone()),
            generator: RoundGenerator::new(table.kind, operation_interval, burst_length, stream),
            client_count: table.clients * processes_per_client,
            checker: None,
            workers: Vec::new(),
            is_generating_load: false,
            has_passed_trial: false,
            proven_functions: Vec::new(),
            may_have_lost_writes: false,
            first_grant: None,
            operation_count: 0,
            inconclusive: None,
        })
    }

    /// The `[workload.KIND]` table that this run uses. It is shared, so that callers can keep it while time passes.
    pub fn table(&self) -> Rc<WorkloadTable> {
        Rc::clone(&self.table)
    }

    /// The generator of the workers' operations.
    pub fn generator(&mut self) -> &mut RoundGenerator {
        &mut self.generator
    }

    /// Whether the final reads so far lack an acknowledged write, so that the run should keep reading.
    pub fn are_final_reads_incomplete(&self) -> bool {
        self.checker.as_ref().is_some_and(HistoryChecker::is_missing_acknowledged_write)
    }

    /// Whether the history's checker has checked the result of at least one operation. Otherwise, the run has not
    /// tested the workload.
    pub fn has_checked_results(&self) -> bool {
        self.checker.as_ref().is_some_and(|checker| checker.results_checked() > 0)
    }

    /// The indices of all workers that were started, including those that exited or were killed.
    pub fn indices(&self) -> Range<usize> {
        0..self.workers.len()
    }

    /// The index of the worker that was started last. At least one must have been started.
    pub fn newest_worker(&self) -> usize {
        self.workers.len() - 1
    }

    /// Returns the function of any one call that a worker began and has not finished, or `None` if no call is in
    /// flight.
    pub fn pending_function(&self) -> Option<Function> {
        self.workers.iter().find_map(|worker| Some(worker.pending.as_ref()?.function))
    }

    /// Records that each function succeeded once before the first fault.
    pub fn set_trial_passed(&mut self) {
        self.has_passed_trial = true;
    }

    /// Whether the run is still in this workload's fault-free first phase: workers were started, but not every function
    /// has succeeded yet.
    pub fn is_in_trial(&self) -> bool {
        !self.workers.is_empty() && !self.has_passed_trial
    }

    /// Saves the reason why the history is too weak for a pass, if any, until the run's other checks are done.
    pub fn set_inconclusive(&mut self, failure: Option<Failure>) {
        self.inconclusive = failure;
    }

    /// Takes the reason why the history is too weak for a pass, if the final check found one.
    pub fn take_inconclusive(&mut self) -> Option<Failure> {
        self.inconclusive.take()
    }

    /// Whether an admin procedure, such as a restore, was allowed to lose writes in this run.
    pub fn may_have_lost_writes(&self) -> bool {
        self.may_have_lost_writes
    }

    /// Whether the clients were told to perform random operations, and have not been stopped since.
    pub fn is_generating_load(&self) -> bool {
        self.is_generating_load
    }

    /// Marks a worker's further operations, in the history, as final reads of the replica on the named machine.
    pub fn set_final_read_target(&mut self, worker: usize, machine: String) {
        self.workers[worker].final_read_target = Some(machine);
    }

    /// Starts the history, and tells the checkers which guarantees to check. Some of those depend on the user's
    /// functions, so the first worker must have announced them.
    pub fn begin_history(&mut self, run: &mut RunState<'_>) {
        let kind = self.table.kind;
        let mut guarantees = self.table.guarantees.clone();
        guarantees.allows_lag = kind == Kind::Bank && run.machines.data_nodes().len() > 1;
        guarantees.has_acknowledgements = self.workers[0].functions.contains(&Function::Acknowledge);
        self.checker = Some(HistoryChecker::new(kind, &guarantees));
        run.record_fact(
            run.machines.client(0),
            Fact::WorkloadBegan { name: kind.as_str().into(), promise: guarantees },
        );
    }

    /// Tells this pool's checker that an admin procedure, such as a restore, may lose all earlier writes except those
    /// that certain reads saw. `kept_read_groups` identifies those reads, by the numbers in [`WorkerRole::LossReader`].
    pub fn allow_loss(&mut self, kept_read_groups: &[u64]) -> Result<(), Stop> {
        self.may_have_lost_writes = true;
        if let Some(checker) = &mut self.checker
            && let Err(error) = checker.allow_loss(kept_read_groups)
        {
            return fail("client-works", error.to_string());
        }
        Ok(())
    }

    /// Ends the history, which makes the checkers check it as a whole. Returns the report of this pool's checker.
    pub fn end_history(&mut self, run: &mut RunState<'_>) -> Result<Report, Stop> {
        let checker = self.checker.as_mut().expect("the history has begun");
        let report = checker.conclude().or_else(|error| fail("client-works", error.to_string()))?;
        run.record_fact(run.machines.client(0), Fact::WorkloadEnded {});
        Ok(report)
    }

    /// Starts a worker process, and returns its index. Workers that generate load are spread over the client machines.
    /// The others run on the machine for admin commands if the system file needs one, and otherwise on the first client
    /// machine.
    pub fn start(
        &mut self,
        WorkloadContext { run, programs, clients, .. }: &mut WorkloadContext<'_, '_>,
        role: WorkerRole,
    ) -> Result<usize, Stop> {
        let (client_number, host) = match role {
            WorkerRole::Client(number) => (number, run.machines.client(number % run.system.client.count as usize)),
            _ if run.system.operator.is_needed() => (0, run.machines.operator()),
            WorkerRole::LossReader(_) | WorkerRole::Probe => (0, run.machines.client(0)),
        };
        let worker = self.workers.len();
        let program = worker_program(&run.machines, &self.table, client_number);
        clients.start(run, programs, (worker_id(worker), host), program, Some(self.table.kind.as_str()))?;
        self.workers.push(Worker {
            role,
            functions: Vec::new(),
            next_round: 0,
            final_read_target: None,
            pending: None,
        });
        Ok(worker)
    }

    /// Starts or resumes the random operations: sends operations to the running clients, and starts the missing ones.
    /// Does nothing outside the fault phase.
    pub fn resume(&mut self, context: &mut WorkloadContext<'_, '_>) -> Result<(), Stop> {
        if self.is_generating_load || context.run.phase() != Phase::Work {
            return Ok(());
        }
        self.is_generating_load = true;
        for worker in self.indices() {
            self.send_orders(context, worker)?;
        }
        self.start_missing_clients(context)
    }

    /// Kills all workers, and starts no new clients until [`Self::resume`]. If a procedure loses writes in between, the
    /// old workers' connections would still hold old data.
    pub fn kill_all(&mut self, context: &mut WorkloadContext<'_, '_>) {
        self.is_generating_load = false;
        for worker in self.indices() {
            self.kill(context, worker);
        }
    }

    /// Starts a worker for each client number that has no running one, while random operations are being generated.
    pub fn start_missing_clients(&mut self, context: &mut WorkloadContext<'_, '_>) -> Result<(), Stop> {
        if !self.is_generating_load || context.run.phase() != Phase::Work {
            return Ok(());
        }
        for role in (0..self.client_count as usize).map(WorkerRole::Client) {
            let is_running = self
                .indices()
                .any(|worker| self.workers[worker].role == role && !context.clients.get(worker_id(worker)).is_gone());
            if !is_running {
                self.start(context, role)?;
            }
        }
        Ok(())
    }

    /// Sends a worker the random operations for its upcoming rounds (bursts that all workers start together), until it
    /// has enough queued. Rounds that are already over are skipped. Does nothing unless the worker is a
    /// [`WorkerRole::Client`], and random operations are being generated.
    fn send_orders(
        &mut self,
        WorkloadContext { run, clients, .. }: &mut WorkloadContext<'_, '_>,
        worker: usize,
    ) -> Result<(), Stop> {
        let id = worker_id(worker);
        let nodes = if run.plan.knobs.get(knobs::PACE) == 0 {
            run.machines.data_nodes()
        } else {
            traffic::reachable_data_nodes(run, clients.get(id).host())
        };
        let node_names = run.machines.names_of(nodes);
        let state = &mut self.workers[worker];
        if run.phase() != Phase::Work || !self.is_generating_load || !matches!(state.role, WorkerRole::Client(_)) {
            return Ok(());
        }

        // Rounds are timed from the start of the fault phase, while orders state Unix times in seconds.
        let began_ns = run.faults_began_ns();
        let phase_length_ns = run.fault_phase_length().0;
        let elapsed_ns = run.now_ns() - began_ns;
        let date_ns = run.system.date_ns;
        let unix_time = |offset_ns: u64| date_ns as f64 / 1e9 + began_ns.saturating_add(offset_ns) as f64 / 1e9;

        loop {
            let round = state.next_round;
            let start_ns = self.generator.round_start_ns(round);
            let process = clients.get(id);
            let has_enough =
                process.unfinished_orders() >= QUEUED_ORDERS_MIN && start_ns > elapsed_ns + ORDER_LEAD_TIME.0;
            if start_ns >= phase_length_ns || has_enough || process.is_gone() || !process.takes_orders() {
                return Ok(());
            }
            state.next_round += 1;

            let end_ns = phase_length_ns.min(start_ns.saturating_add(ORDER_LIFETIME.0));
            if end_ns > elapsed_ns {
                let operations = self.generator.operations_for_round(round);
                let requests =
                    operations.into_iter().map(|what| Request { what, node: self.generator.pick_node(&node_names) });
                let start = OrderStart::At(unix_time(start_ns));
                clients.send_order(
                    id,
                    Some(&Order { start, until: Some(unix_time(end_ns)), requests: requests.collect() }),
                )?;
            }
        }
    }

    /// Kills a worker. If it has a call in flight, the history records that call's outcome as unknown.
    pub fn kill(&mut self, WorkloadContext { run, clients, .. }: &mut WorkloadContext<'_, '_>, worker: usize) {
        let id = worker_id(worker);
        if !clients.get(id).is_gone() {
            clients.kill(run, id);
        }
        if let Some(PendingCall { number, .. }) = self.workers[worker].pending.take() {
            let value = Value::Null.to_string();
            let operation =
                Operation::Returns { number, worker: process_number(worker), answer: Completion::Info, value };
            let now_ns = run.now_ns();
            // This cannot fail, because an unknown outcome has no result that could be malformed.
            let _ = self.add_to_history(run, worker, clients.get(id).host(), now_ns, operation);
        }
    }

    /// Handles the exit of a worker that the run did not kill.
    ///
    /// A worker that exits during startup may have been hit by a fault, and is replaced later. If it exits after it
    /// announced that it accepts operations, or if its command does not exist, the run stops without a verdict.
    pub fn handle_exit(
        &self,
        WorkloadContext { run, clients, .. }: &mut WorkloadContext<'_, '_>,
        worker: usize,
        status: ExitStatus,
    ) -> Result<(), Stop> {
        let name = self.table.kind.as_str();
        let process = clients.get(worker_id(worker));
        if is_command_not_found(status) && self.checker.is_none() {
            return fail_command_not_found(
                &format!("`command` of the workload `{name}`"),
                &process.down_error().to_string(),
            );
        }
        if process.takes_orders() {
            return fail("client-works", format!("in the workload `{name}`, {}", process.down_error()));
        }
        // If another worker is still running, the missing ones are started when it finishes its next round.
        if self.is_generating_load && self.indices().all(|other| clients.get(worker_id(other)).is_gone()) {
            run.schedule(RESTART_DELAY, Task::WakeWorkload(NAME));
        }
        Ok(())
    }

    /// Handles a line of a worker's output, which may report a call, its result, or a finished batch of operations.
    /// Returns false if it is ordinary output that belongs in the log.
    pub fn handle_line(
        &mut self,
        context: &mut WorkloadContext<'_, '_>,
        worker: usize,
        printed: &OutputLine<'_>,
    ) -> Result<bool, Stop> {
        let id = worker_id(worker);
        let Some(notice) = context.clients.handle_line(id, printed.line, printed.at_ns) else {
            return Ok(printed.line.is_empty());
        };
        if context.clients.get(id).is_gone() {
            return Ok(true);
        }
        match notice {
            Notice::Imported | Notice::Can { .. } | Notice::Slow { .. } => {}
            Notice::Serves { functions } => {
                self.workers[worker].functions = functions;
                self.send_orders(context, worker)?;
            }
            Notice::Calls { f: function, value } => self.begin_call(context, worker, function, &value, printed)?,
            Notice::Returns { answer, value } => self.end_call(context, worker, answer, &value, printed.at_ns)?,
            Notice::Done => {
                self.send_orders(context, worker)?;
                self.start_missing_clients(context)?;
            }
            Notice::Crashes => {
                let host = context.clients.get(id).host();
                context
                    .run
                    .print_log_line(Some(host), || format!("<client process {} crashes>", process_number(worker)));
                self.kill(context, worker);
                self.start_missing_clients(context)?;
            }
        }
        Ok(true)
    }

    /// Handles a worker's report that it is calling one of the user's functions: counts the call, and adds its start to
    /// the history.
    fn begin_call(
        &mut self,
        WorkloadContext { run, clients, .. }: &mut WorkloadContext<'_, '_>,
        worker: usize,
        function: Function,
        argument: &Value,
        printed: &OutputLine<'_>,
    ) -> Result<(), Stop> {
        self.operation_count += 1;
        let number = OPERATION_NUMBER_OFFSET + self.operation_count;
        let argument = results::normalize_position(argument);
        let is_calm = printed.is_calm && run.phase() == Phase::Work;

        let state = &mut self.workers[worker];
        let operation = Operation::Calls {
            number,
            worker: process_number(worker),
            function,
            value: argument.to_string(),
            copy: state.final_read_target.clone(),
            kept: if let WorkerRole::LossReader(read_group) = state.role { Some(read_group) } else { None },
        };
        state.pending = Some(PendingCall { number, function, argument, began_ns: printed.at_ns, is_calm });
        clients.count_begin(counter_key(function), is_calm);
        if !function.may_block() {
            clients.watch_call(worker_id(worker), String::new(), function.as_str(), printed.at_ns);
        }
        self.add_to_history(run, worker, clients.get(worker_id(worker)).host(), printed.at_ns, operation)
    }
}

/// Converts a worker's index to the number by which histories and reports name it. Those numbers start at 1.
const fn process_number(worker: usize) -> u64 {
    worker as u64 + 1
}

/// Returns the program for the worker with this `$CLIENT` number: the table's `command` if it has one, and otherwise
/// the built-in client, which runs one of the table's shell commands for each function.
fn worker_program(machines: &Machines<'_>, table: &WorkloadTable, number: usize) -> Program {
    match &table.command {
        Some(command) => client_shell_program(machines, command, number),
        None => builtin_client_program(machines, number, ClientCommands::Workload(table.commands.clone()), None),
    }
}

/// Returns the descriptor under which [`clients::Clients`], which all workloads share, counts the calls of one of the
/// user's functions, such as `put`.
pub fn counter_key(function: Function) -> clients::ClientFunction {
    clients::ClientFunction {
        workload: NAME,
        position: function as u8,
        name: function.as_str(),
        is_write: !matches!(function, Function::Read | Function::Completed | Function::Follow | Function::Take),
        // A transfer is rightly refused if the account has too little money.
        may_refuse: function == Function::Transfer,
    }
}
