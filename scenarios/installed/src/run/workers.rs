//! The workers of the run's [workload](crate::workloads): their starts, their orders, their lines and their ends.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Write as _,
    process::ExitStatus,
};

use harness::{Body, Plan, Seed, event::NodeId, plan::Nanos, recorder::Stamp, system::ClientEvent as _};
use histories::workload::Kind;
use machine::{cluster::ProgramId, kernel::EPOCH_NS};
use serde_json::Value;

use super::{
    Stop, World,
    clients::{ANSWER_MAX, ORDERS},
    commands,
    operations::Counts,
    programs::{Owner, Reply, is_not_found},
    world::Phase,
};
use crate::{
    description::{settings::Settings, workloads::Workload},
    facts::{Answer, Operation},
    knobs,
    last_words::{LastWords, shown},
    ledger, orders,
    system::Installed,
    workloads::{self, Function, Notice, Order, Request, What, draw::Draw, judge::Judge, results},
};

/// The run sees the lines of a worker up to a second late, so a worker has the orders for this time ahead.
const AHEAD: Nanos = Nanos::millis(1500);

/// A worker that is so late drops the rest of a round.
const ROUND_MAX: Nanos = Nanos::secs(1);

/// The operations of workers have the numbers from here on. Those of keys have the lower ones.
const FIRST_NUMBER: u64 = 1_000_000;

/// The workload of a run.
pub struct Crew {
    pub table: Workload,
    pub draw: Draw,
    /// It exists once the first worker has named its functions.
    pub judge: Option<Judge>,
    /// All workers that were started.
    pub workers: Vec<Worker>,
    pub counts: BTreeMap<Function, Counts>,
    /// The copy of which the next operations are final reads.
    pub copy: Option<String>,
    /// Whether the workers take part in the rounds.
    pub is_working: bool,
    operations: u64,
}

pub struct Worker {
    /// Its number among the clients of the table. A worker that replaces another has the same one.
    seat: usize,
    host: usize,
    program: ProgramId,
    orders: File,
    /// Its functions, once it takes orders.
    pub functions: Option<Vec<Function>>,
    unfinished: u32,
    /// The first round for which it has no order.
    round: usize,
    pub open: Option<Open>,
    /// The results of its operations since the last question.
    replies: Vec<Reply<Value>>,
    words: LastWords,
    /// How it has ended.
    end: Option<String>,
}

pub struct Open {
    number: u64,
    pub function: Function,
    argument: Value,
    is_calm: bool,
}

impl Crew {
    /// Draws one of the workloads of the system file, if it has any.
    pub fn new(plan: &Plan<Installed>, settings: &Settings) -> Option<Self> {
        let mut stream = Seed::new(plan.seed).split("workload").stream();
        let is_left_out = plan.knobs.get(knobs::ONLY_KEYS) && plan.setup.client.has_program();
        let table = stream.pick(&settings.workloads).filter(|_| !is_left_out)?.clone();
        let (draw, counts) = (Draw::new(table.kind, table.every, stream), BTreeMap::new());
        Some(Self {
            table,
            draw,
            judge: None,
            workers: Vec::new(),
            counts,
            copy: None,
            is_working: false,
            operations: 0,
        })
    }

    pub fn name(&self) -> &'static str {
        self.table.kind.as_str()
    }
}

impl Worker {
    pub fn is_gone(&self) -> bool {
        self.end.is_some()
    }

    pub fn is_idle(&self) -> bool {
        self.is_gone() || self.functions.is_some() && self.unfinished == 0
    }

    /// Why it does not work.
    pub fn trouble(&self) -> String {
        let end = self.end.as_deref().unwrap_or("the program does not answer");
        self.words.reason().map_or_else(|| end.to_owned(), |reason| format!("{end}: {}", shown(&reason)))
    }
}

impl World<'_> {
    /// The workload. Only runs that have one call this.
    pub fn crew(&mut self) -> &mut Crew {
        self.crew.as_mut().expect("the run has a workload")
    }

    /// Whether a worker has a property.
    pub fn worker_is(&self, worker: usize, property: fn(&Worker) -> bool) -> bool {
        self.crew.as_ref().is_some_and(|crew| property(&crew.workers[worker]))
    }

    /// Starts a worker. Returns its position.
    pub fn start_worker(&mut self, seat: usize) -> Result<usize, Stop> {
        let (table, position) = (self.crew().table.clone(), self.crew().workers.len());
        let path = format!("{ORDERS}/worker-{position}");
        let orders = fs::create_dir_all(ORDERS).and_then(|()| File::create(&path));
        let orders = orders.or_else(|error| Self::fail("files", format!("cannot create {path}: {error}")))?;
        let mut program = commands::worker(self.plan, &self.settings, &table, seat);
        let own = [(orders::VARIABLE, path), (workloads::VARIABLE, table.kind.as_str().to_owned())];
        program.environment.extend(own.map(|(name, value)| (name.to_owned(), value)));
        let host = self.servers.len() + seat % self.system.client.count as usize;
        let program = self.run(host, Owner::Worker(position), &program)?;
        let (functions, open, replies, words, end) = Default::default();
        let worker =
            Worker { seat, host, program, orders, functions, unfinished: 0, round: 0, open, replies, words, end };
        self.crew().workers.push(worker);
        Ok(position)
    }

    /// Lets the workers take part in the rounds, and starts those that are missing.
    pub fn resume_workload(&mut self) -> Result<(), Stop> {
        let Some(crew) = self.crew.as_mut().filter(|crew| !crew.is_working && self.phase == Phase::Work) else {
            return Ok(());
        };
        crew.is_working = true;
        (0..crew.workers.len()).try_for_each(|worker| self.give_rounds(worker))?;
        self.fill_seats()
    }

    fn fill_seats(&mut self) -> Result<(), Stop> {
        for seat in 0..self.crew().table.clients as usize {
            let is_taken = self.crew().workers.iter().any(|worker| worker.seat == seat && !worker.is_gone());
            if !is_taken && self.crew().is_working && self.phase == Phase::Work {
                self.start_worker(seat)?;
            }
        }
        Ok(())
    }

    fn give_rounds(&mut self, position: usize) -> Result<(), Stop> {
        let (passed_ns, time) = (self.cluster.now_ns() - self.began_ns, self.system.limits.time);
        let nodes: Vec<String> = self.settings.holders().into_iter().map(|node| self.name(node)).collect();
        let began_ns = self.began_ns;
        let wall = |ns: u64| EPOCH_NS as f64 / 1e9 + began_ns.saturating_add(ns) as f64 / 1e9;
        while self.phase == Phase::Work && self.crew().is_working {
            let Crew { draw, workers, .. } = self.crew();
            let worker = &mut workers[position];
            let at_ns = draw.time_of(worker.round);
            let has_enough = worker.unfinished >= 2 && at_ns > passed_ns + AHEAD.0;
            if at_ns >= time.0 || has_enough || worker.is_gone() || worker.functions.is_none() {
                break;
            }
            worker.round += 1;
            let until_ns = time.0.min(at_ns.saturating_add(ROUND_MAX.0));
            if until_ns > passed_ns {
                let all = draw.round(worker.round - 1).into_iter();
                let request = |what| Request { what, node: draw.stream.pick(&nodes).cloned().unwrap_or_default() };
                let order = Order { at: wall(at_ns), until: wall(until_ns), requests: all.map(request).collect() };
                self.order_worker(position, &order)?;
            }
        }
        Ok(())
    }

    fn order_worker(&mut self, worker: usize, order: &Order) -> Result<(), Stop> {
        let worker = &mut self.crew().workers[worker];
        worker.unfinished += 1;
        let line = serde_json::to_string(order).expect("an order is plain data") + "\n";
        let written = worker.orders.write_all(line.as_bytes());
        written.or_else(|error| Self::fail("files", format!("cannot give an order: {error}")))
    }

    /// Lets a worker carry out a request. Returns the result of its first operation, if all have succeeded.
    pub fn ask_worker(&mut self, worker: usize, what: What, node: usize) -> Result<Reply<Value>, Stop> {
        let requests = vec![Request { what, node: self.name(node) }];
        self.crew().workers[worker].replies.clear();
        self.order_worker(worker, &Order { at: 0.0, until: f64::MAX, requests })?;
        let until_ns = self.after(Nanos(ANSWER_MAX.0.saturating_add(self.system.client.timeout.0)));
        self.go_on(until_ns, &|world| world.worker_is(worker, Worker::is_idle))?;
        let known = &mut self.crew().workers[worker];
        if known.is_gone() || !known.is_idle() {
            let trouble = known.trouble();
            self.dismiss_worker(worker);
            return Ok(Err(trouble));
        }
        let replies: Reply<Vec<Value>> = known.replies.drain(..).collect();
        Ok(replies.map(|results| results.into_iter().next().unwrap_or_default()))
    }

    /// Kills a worker. Its open operation stays without an answer.
    pub fn dismiss_worker(&mut self, position: usize) {
        let worker = &mut self.crew().workers[position];
        if worker.end.is_none() {
            worker.end = Some("the program was killed".to_owned());
            let program = worker.program;
            self.cluster.kill_program(program);
        }
        if let Some(Open { number, .. }) = self.crew().workers[position].open.take() {
            let (worker, value, now_ns) = (position as u64 + 1, Value::Null.to_string(), self.cluster.now_ns());
            // An operation without an answer has no result that could be malformed.
            let _ =
                self.worker_event(position, now_ns, Operation::Returns { number, worker, answer: Answer::Info, value });
        }
    }

    /// The program of a worker has ended. One that fails to start while faults last is started again later.
    pub fn worker_ended(&mut self, position: usize, status: ExitStatus) -> Result<(), Stop> {
        let name = self.crew().name();
        let worker = &mut self.crew().workers[position];
        if worker.is_gone() {
            return Ok(());
        }
        worker.end = Some(format!("the program ended with {status}"));
        match (is_not_found(status), worker.functions.is_some(), worker.trouble()) {
            (true, _, trouble) => Self::not_found(&format!("`command` of the workload `{name}`"), &trouble),
            (_, true, trouble) => Self::fail("client-works", format!("in the workload `{name}`, {trouble}")),
            _ => Ok(()),
        }
    }

    /// A worker has printed a line. Returns false if the line belongs to its log.
    pub fn worker_printed(&mut self, position: usize, line: &str, at_ns: u64) -> Result<bool, Stop> {
        let is_calm = self.phase == Phase::Work && self.is_calm();
        let crew = self.crew();
        let worker = &mut crew.workers[position];
        match serde_json::from_str(line) {
            Err(_) => {
                worker.words.note(at_ns, line);
                return Ok(line.is_empty());
            }
            Ok(_) if worker.is_gone() => {}
            Ok(Notice::Imported) => {}
            Ok(Notice::Serves { functions }) => {
                worker.functions = Some(functions);
                self.give_rounds(position)?;
            }
            Ok(Notice::Calls { f: function, value }) => {
                crew.operations += 1;
                let (number, argument) = (FIRST_NUMBER + crew.operations, results::position(&value));
                let (value, copy) = (argument.to_string(), crew.copy.clone());
                worker.open = Some(Open { number, function, argument, is_calm });
                let counts = crew.counts.entry(function).or_default();
                (counts.begun, counts.calm) = (counts.begun + 1, counts.calm + u64::from(is_calm));
                let worker = position as u64 + 1;
                self.worker_event(position, at_ns, Operation::Calls { number, worker, function, value, copy })?;
            }
            Ok(Notice::Returns { answer, value }) => self.operation_returns(position, answer, &value, at_ns)?,
            Ok(Notice::Done) => {
                worker.unfinished = worker.unfinished.saturating_sub(1);
                self.give_rounds(position)?;
                self.fill_seats()?;
            }
            Ok(Notice::Crashes) => {
                let host = worker.host;
                self.log(Some(host), || format!("<worker {} crashes>", position + 1));
                self.dismiss_worker(position);
                self.fill_seats()?;
            }
        }
        Ok(true)
    }

    fn operation_returns(&mut self, position: usize, answer: Answer, value: &Value, at_ns: u64) -> Result<(), Stop> {
        let (is_asked, crew) = (self.phase != Phase::Work, self.crew());
        let (name, worker) = (crew.name(), &mut crew.workers[position]);
        let Some(Open { number, function, argument, is_calm }) = worker.open.take() else { return Ok(()) };
        let reply = match answer {
            Answer::Ok => {
                Ok(results::shape(name, function, &argument, value).or_else(|why| Self::fail("client-works", why))?)
            }
            _ => Err(shown(&ledger::text(value))),
        };
        worker.replies.extend(is_asked.then(|| reply.clone()));
        // A transfer that finds too little money has worked.
        let has_worked = answer == Answer::Ok || answer == Answer::Fail && crew.table.kind == Kind::Bank;
        let (host, counts) = (worker.host, crew.counts.entry(function).or_default());
        counts.succeeded += u64::from(answer == Answer::Ok);
        counts.failed += u64::from(answer == Answer::Fail);
        counts.calm_succeeded += u64::from(has_worked && is_calm);
        if let Err(error) = &reply {
            counts.error = Some(error.clone());
            self.log(Some(host), || format!("<{} fails> {error}", function.as_str()));
        }
        let (worker, value) = (position as u64 + 1, reply.unwrap_or_default().to_string());
        self.worker_event(position, at_ns, Operation::Returns { number, worker, answer, value })
    }

    fn worker_event(&mut self, position: usize, time_ns: u64, operation: Operation) -> Result<(), Stop> {
        let crew = self.crew();
        let host = crew.workers[position].host;
        if let Some(Err(why)) = crew.judge.as_mut().map(|judge| judge.on(0, time_ns, &operation)) {
            return Self::fail("client-works", format!("in the workload `{}`, {why}", self.crew().name()));
        }
        self.log(Some(host), || operation.in_words().unwrap_or_default());
        let stamp = Stamp { time_ns, ..self.stamp() };
        self.recorder.record(host as NodeId, 1, stamp, Body::Client(operation));
        Ok(())
    }
}
