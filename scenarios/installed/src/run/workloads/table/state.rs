//! The state of the workload that a run has drawn from the tables of the system file.
//!
//! Its operations are made by *workers*: clients that call the user's functions. Each has one operation at a time, so
//! the functions need no locks.

use std::{ops::Range, process::ExitStatus, rc::Rc};

use harness::{Plan, plan::Nanos, run::Failure};
use histories::workload::{Kind, Report};
use machine::Program;
use serde_json::Value;

use super::{
    NAME,
    rounds::{BURST, Rounds},
    worker_id,
};
use crate::{
    check::judge::Judge,
    client::{
        Commands,
        orders::{Notice, Order, Request, Start},
        results,
    },
    facts::{Answer, Fact, Operation, text},
    last_words::shown,
    run::{
        core::{Core, Phase, Stop, Task, fail},
        parts::{
            clients::{self, AHEAD, OperationError, ROUND_MAX},
            commands::{of_client, own_client},
            programs::{is_not_found, not_found},
            successes::Call,
            traffic,
        },
        world::workload::Around,
    },
    spec::{
        Installed, knobs,
        machines::Machines,
        obligations::Sort,
        workloads::{self, Function, Table},
    },
};

/// The time after which workers start again, if all of them have failed to start.
const RESTART: Nanos = Nanos::millis(500);

/// The operations of workers have the numbers from here on. Those of keys have the lower ones.
const FIRST_NUMBER: u64 = 1_000_000;

/// The workload of a run.
pub struct Workers {
    table: Rc<Table>,
    rounds: Rounds,
    /// The number of workers that take part in the rounds.
    seats: u64,
    /// The run's own checker of the history. It exists after the first worker has named its functions.
    judge: Option<Judge>,
    /// All workers that were started.
    all: Vec<Worker>,
    /// Whether the workers take part in the rounds.
    is_working: bool,
    /// Whether each function has succeeded before the first fault.
    was_tried: bool,
    /// Whether a loss of writes was excused.
    has_lost: bool,
    /// The first grant of the lease. No rival exists then.
    first_grant: Option<Value>,
    operations: u64,
    /// The reason why the history proves too little. It counts only if the rest of the run finds no violation.
    weakness: Option<Failure>,
}

/// The role of a worker: a client of the workload, or a reader for the run itself.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Seat {
    /// The worker is the workload's client with this number. A worker that replaces another gets the same number.
    Client(usize),
    /// The worker reads what a loss of writes must keep, on the machine of the operator. Its group of reads has this
    /// number.
    Reader(u64),
    /// The worker reads copies that may be stale or damaged. Its reads are no part of the history.
    Probe,
}

struct Worker {
    seat: Seat,
    functions: Vec<Function>,
    /// The first round for which the worker has no order.
    round: usize,
    /// The name of the machine whose copy the worker reads, if its next operations are final reads.
    copy: Option<String>,
    open: Option<Open>,
}

struct Open {
    number: u64,
    function: Function,
    argument: Value,
    at_ns: u64,
    is_calm: bool,
}

impl Workers {
    /// Draws one of the workloads of the system file, if it has any.
    pub fn new(plan: &Plan<Installed>) -> Option<Self> {
        let mut stream = workloads::stream(plan);
        let table = workloads::draw(plan, &mut stream)?;
        // The holder of a lease must renew it in time.
        let is_lease = table.kind == Kind::Lease;
        let pace = plan.knobs.get(knobs::PACE).max(1);
        let crowd =
            if table.clients > 1 && table.command.is_some() && !is_lease { plan.knobs.get(knobs::CROWD) } else { 1 };
        let burst = if plan.knobs.get(knobs::PACE) > 0 { plan.knobs.get(knobs::BURST) } else { BURST };
        let rounds =
            Rounds::new(table.kind, (Nanos(table.every.0.saturating_mul(crowd).div_ceil(pace)), burst), stream);
        Some(Self {
            table: Rc::new(table.clone()),
            rounds,
            seats: table.clients * crowd,
            judge: None,
            all: Vec::new(),
            is_working: false,
            was_tried: false,
            has_lost: false,
            first_grant: None,
            operations: 0,
            weakness: None,
        })
    }

    pub fn table(&self) -> Rc<Table> {
        Rc::clone(&self.table)
    }

    pub fn rounds(&mut self) -> &mut Rounds {
        &mut self.rounds
    }

    pub fn judge(&self) -> Option<&Judge> {
        self.judge.as_ref()
    }

    /// The positions of all workers.
    pub fn all(&self) -> Range<usize> {
        0..self.all.len()
    }

    pub fn seat(&self, worker: usize) -> Seat {
        self.all[worker].seat
    }

    /// The function of an operation that has not ended.
    pub fn open_function(&self) -> Option<Function> {
        self.all.iter().find_map(|worker| Some(worker.open.as_ref()?.function))
    }

    pub fn note_tried(&mut self) {
        self.was_tried = true;
    }

    /// Whether the trial of the workload, in which each function must succeed before the first fault, has begun and not
    /// ended.
    pub fn is_in_trial(&self) -> bool {
        !self.all.is_empty() && !self.was_tried
    }

    pub fn note_weakness(&mut self, weakness: Option<Failure>) {
        self.weakness = weakness;
    }

    pub fn take_weakness(&mut self) -> Option<Failure> {
        self.weakness.take()
    }

    pub fn has_lost(&self) -> bool {
        self.has_lost
    }

    pub fn is_working(&self) -> bool {
        self.is_working
    }

    /// The next operations of a worker are final reads of this copy.
    pub fn read_copy(&mut self, worker: usize, copy: String) {
        self.all[worker].copy = Some(copy);
    }

    /// Begins the history, once the workers have named their functions.
    pub fn begin(&mut self, core: &mut Core<'_>) {
        let kind = self.table.kind;
        let mut promise = self.table.promise.clone();
        promise.allows_lag = kind == Kind::Bank && core.machines.holders().len() > 1;
        promise.has_acknowledgements = self.all[0].functions.contains(&Function::Acknowledge);
        self.judge = Some(Judge::new(kind, &promise));
        core.fact(core.machines.client(0), Fact::WorkloadBegan { name: kind.as_str().into(), promise });
    }

    /// Tells the run's own checker that a loss of writes is excused. The loss must keep what the groups of reads in
    /// `kept` have shown.
    pub fn allow_loss(&mut self, kept: &[u64]) -> Result<(), Stop> {
        self.has_lost = true;
        self.judge.as_mut().map_or(Ok(()), |judge| {
            judge.allow_loss(kept).map(drop).or_else(|why| fail("client-works", why.to_string()))
        })
    }

    /// Ends the history.
    pub fn conclude(&mut self, core: &mut Core<'_>) -> Result<Report, Stop> {
        let report = self
            .judge
            .as_mut()
            .expect("the history has begun")
            .conclude()
            .or_else(|why| fail("client-works", why.to_string()))?;
        core.fact(core.machines.client(0), Fact::WorkloadEnded {});
        Ok(report)
    }

    /// Starts a worker. Returns its position.
    pub fn start(
        &mut self,
        Around { core, programs, clients, .. }: &mut Around<'_, '_>,
        seat: Seat,
    ) -> Result<usize, Stop> {
        let (number, host) = match seat {
            Seat::Client(number) => (number, core.machines.client(number % core.system.client.count as usize)),
            Seat::Reader(_) | Seat::Probe if core.system.operator.is_needed() => (0, core.machines.operator()),
            Seat::Reader(_) | Seat::Probe => (0, core.machines.client(0)),
        };
        let position = self.all.len();
        let program = program(&core.machines, &self.table, number);
        clients.start(core, programs, (worker_id(position), host), program, Some(self.table.kind.as_str()))?;
        self.all.push(Worker { seat, functions: Vec::new(), round: 0, copy: None, open: None });
        Ok(position)
    }

    /// Lets the workers take part in the rounds, and starts those that are missing.
    pub fn resume(&mut self, around: &mut Around<'_, '_>) -> Result<(), Stop> {
        if self.is_working || around.core.phase() != Phase::Work {
            return Ok(());
        }
        self.is_working = true;
        self.all().try_for_each(|worker| self.give_rounds(around, worker))?;
        self.fill_seats(around)
    }

    /// Ends the workers. If their next operations come after a loss, their connections would still have old data.
    pub fn stop(&mut self, around: &mut Around<'_, '_>) {
        self.is_working = false;
        self.all().for_each(|worker| self.dismiss(around, worker));
    }

    /// Starts the workers that are missing.
    pub fn fill_seats(&mut self, around: &mut Around<'_, '_>) -> Result<(), Stop> {
        for seat in (0..self.seats as usize).map(Seat::Client) {
            let is_taken = self.all().any(|at| self.seat(at) == seat && !around.clients.get(worker_id(at)).is_gone());
            if !is_taken && self.is_working && around.core.phase() == Phase::Work {
                self.start(around, seat)?;
            }
        }
        Ok(())
    }

    fn give_rounds(&mut self, Around { core, clients, .. }: &mut Around<'_, '_>, position: usize) -> Result<(), Stop> {
        let began_ns = core.began_ns();
        let time = core.time();
        let id = worker_id(position);
        let nodes = match core.plan.knobs.get(knobs::PACE) {
            0 => core.machines.holders(),
            _ => traffic::reached(core, clients.get(id).host()),
        };
        let passed_ns = core.now_ns() - began_ns;
        let nodes = core.machines.names_of(nodes);
        let date_ns = core.system.date_ns;
        let wall = |ns: u64| date_ns as f64 / 1e9 + began_ns.saturating_add(ns) as f64 / 1e9;
        let worker = &mut self.all[position];
        let rounds = &mut self.rounds;
        while core.phase() == Phase::Work && self.is_working && matches!(worker.seat, Seat::Client(_)) {
            let at_ns = rounds.time_of(worker.round);
            let client = clients.get(id);
            let has_enough = client.unfinished() >= 2 && at_ns > passed_ns + AHEAD.0;
            if at_ns >= time.0 || has_enough || client.is_gone() || !client.takes_orders() {
                break;
            }
            worker.round += 1;
            let until_ns = time.0.min(at_ns.saturating_add(ROUND_MAX.0));
            if until_ns > passed_ns {
                let all = rounds.round(worker.round - 1).into_iter();
                let requests = all
                    .map(|what| Request { what, node: rounds.stream.pick(&nodes).cloned().unwrap_or_default() })
                    .collect();
                clients
                    .order(id, Some(&Order { start: Start::At(wall(at_ns)), until: Some(wall(until_ns)), requests }))?;
            }
        }
        Ok(())
    }

    /// Kills a worker. Its open operation stays without an answer.
    pub fn dismiss(&mut self, Around { core, clients, .. }: &mut Around<'_, '_>, position: usize) {
        let id = worker_id(position);
        if !clients.get(id).is_gone() {
            clients.dismiss(core, id);
        }
        if let Some(Open { number, .. }) = self.all[position].open.take() {
            let worker = position as u64 + 1;
            let value = Value::Null.to_string();
            let now_ns = core.now_ns();
            // An operation without an answer has no result that could be malformed.
            let _ = self.record(
                core,
                (position, clients.get(id).host()),
                now_ns,
                Operation::Returns { number, worker, answer: Answer::Info, value },
            );
        }
    }

    /// Handles the exit of a worker that the run has not killed. A worker that fails to start while faults last is
    /// started again later.
    pub fn ended(
        &self,
        Around { core, clients, .. }: &mut Around<'_, '_>,
        position: usize,
        status: ExitStatus,
    ) -> Result<(), Stop> {
        let name = self.table.kind.as_str();
        let worker = clients.get(worker_id(position));
        if is_not_found(status) && self.judge.is_none() {
            not_found(&format!("`command` of the workload `{name}`"), &worker.trouble().to_string())
        } else if worker.takes_orders() {
            fail("client-works", format!("in the workload `{name}`, {}", worker.trouble()))
        } else {
            // If another worker still runs, the end of its next round starts the missing ones.
            if self.is_working && self.all().all(|other| clients.get(worker_id(other)).is_gone()) {
                core.at(RESTART, Task::Workload(NAME));
            }
            Ok(())
        }
    }

    /// A worker has printed a line. Returns false if the line belongs to its log.
    pub fn printed(
        &mut self,
        around: &mut Around<'_, '_>,
        position: usize,
        (line, at_ns): (&str, u64),
        is_calm: bool,
    ) -> Result<bool, Stop> {
        let id = worker_id(position);
        let Some(notice) = around.clients.hear(id, line, at_ns) else { return Ok(line.is_empty()) };
        let host = around.clients.get(id).host();
        let worker = &mut self.all[position];
        match notice {
            _ if around.clients.get(id).is_gone() => {}
            Notice::Imported | Notice::Can { .. } => {}
            Notice::Serves { functions } => {
                worker.functions = functions;
                self.give_rounds(around, position)?;
            }
            Notice::Calls { f: function, value } => {
                self.operations += 1;
                let number = FIRST_NUMBER + self.operations;
                let argument = results::position(&value);
                let value = argument.to_string();
                let is_calm = is_calm && around.core.phase() == Phase::Work;
                let kept = if let Seat::Reader(number) = worker.seat { Some(number) } else { None };
                worker.open = Some(Open { number, function, argument, at_ns, is_calm });
                around.clients.count_begin(counted(function), is_calm);
                let (worker, copy) = (position as u64 + 1, worker.copy.clone());
                self.record(
                    around.core,
                    (position, host),
                    at_ns,
                    Operation::Calls { number, worker, function, value, copy, kept },
                )?;
            }
            Notice::Returns { answer, value } => self.returns(around, position, (answer, &value), at_ns)?,
            Notice::Done => {
                self.give_rounds(around, position)?;
                self.fill_seats(around)?;
            }
            Notice::Crashes => {
                around.core.log(Some(host), || format!("<client process {} crashes>", position + 1));
                self.dismiss(around, position);
                self.fill_seats(around)?;
            }
        }
        Ok(true)
    }

    fn returns(
        &mut self,
        Around { core, clients, .. }: &mut Around<'_, '_>,
        position: usize,
        (answer, value): (Answer, &Value),
        at_ns: u64,
    ) -> Result<(), Stop> {
        let Some(Open { number, function, argument, at_ns: began_ns, is_calm }) = self.all[position].open.take() else {
            return Ok(());
        };
        let reply = match answer {
            Answer::Ok => Ok(results::shape(self.table.kind, function, &argument, value)
                .or_else(|why| fail("client-works", why.to_string()))?),
            _ => Err(shown(&text(value))),
        };
        if let (Function::Acquire, Ok(grant)) = (function, &reply) {
            self.refuse_doubtful_grant(value, grant)?;
        }
        let id = worker_id(position);
        if core.phase() != Phase::Work || !matches!(self.seat(position), Seat::Client(_)) {
            clients.reply(id, reply.clone().map_err(OperationError::Reported));
        }
        clients.count_end(counted(function), is_calm, answer, reply.clone().err());
        let call = Call { began_ns, is_calm, has_worked: counted(function).has_worked(answer) };
        clients.count_call(core, Sort::Function.of(function.as_str(), self.table.kind.as_str()), &call);
        let host = clients.get(id).host();
        if let Err(error) = &reply {
            core.log(Some(host), || format!("<{} fails> {error}", function.as_str()));
        }
        let worker = position as u64 + 1;
        let value = reply.unwrap_or_default().to_string();
        self.record(core, (position, host), at_ns, Operation::Returns { number, worker, answer, value })
    }

    /// Ends the run if `acquire` returns a value such as 0 to refuse the lease. The module for Python takes every
    /// result but `False` and `None` for a grant, so the worker would go on to release a lease that it does not have.
    /// But 0 is a token if the first grant was 0.
    fn refuse_doubtful_grant(&mut self, result: &Value, grant: &Value) -> Result<(), Stop> {
        if !results::has_content(grant) || *self.first_grant.get_or_insert_with(|| grant.clone()) == 0 {
            return Ok(());
        }
        if results::looks_like_no(result) {
            let remedy = "if another holder has the lease, it must return `False` or `None`";
            return fail("client-works", format!("`acquire` gives {}; {remedy}", shown(&result.to_string())));
        }
        Ok(())
    }

    fn record(
        &mut self,
        core: &mut Core<'_>,
        (position, host): (usize, usize),
        time_ns: u64,
        operation: Operation,
    ) -> Result<(), Stop> {
        if self.seat(position) == Seat::Probe {
            return Ok(());
        }
        if let Some(Err(why)) = self.judge.as_mut().map(|judge| judge.on(0, time_ns, &operation)) {
            return fail("client-works", format!("in the workload `{}`, {why}", self.table.kind.as_str()));
        }
        core.operation(host, time_ns, operation);
        Ok(())
    }
}

/// The program of the worker with this number.
fn program(machines: &Machines<'_>, table: &Table, number: usize) -> Program {
    match &table.command {
        Some(command) => of_client(machines, command, number),
        None => own_client(machines, number, Commands::Workload(table.commands.clone()), None),
    }
}

/// A function as the clients of all workloads count it.
pub fn counted(function: Function) -> clients::Function {
    clients::Function {
        workload: NAME,
        position: function as u8,
        name: function.as_str(),
        is_write: !matches!(function, Function::Read | Function::Completed | Function::Follow | Function::Take),
        // A transfer may find too little money.
        may_refuse: function == Function::Transfer,
    }
}
