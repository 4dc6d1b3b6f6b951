//! The core of a run: the cluster, the recorder and the agenda. It knows none of the parts.

mod command_error;
mod error;
mod io_error;
mod journal;
mod no_effect;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt,
    io::{self, ErrorKind, Write as _},
    sync::{Arc, Mutex, PoisonError, Weak},
};

use harness::{
    Body, Plan, RunOptions,
    event::{Header, NodeId, SimulatorEvent},
    evidence::{Row, Term},
    plan::{Nanos, On, When},
    recorder::{EventRecorder, Stamp, StepRunner},
    run::{DISK_SPACE, Failure, RUN_TIMEOUT},
};
use machine::{
    MachineError,
    cluster::{Cluster, HostId, Inputs, Lineage},
};

use self::journal::Journal;
pub use self::{
    command_error::{CommandError, OutputTail, RoleError},
    error::RunError,
    io_error::{IoError, MachineFailure, WithPath},
    journal::{Entry, Timing},
    no_effect::NoEffect,
};
use crate::{
    check::evidence::Witness,
    facts::{
        Fact, Operation,
        excuse::{Cause, Excused, Excuses},
    },
    spec::{Installed, SystemFile, machines::Machines, steps::Action},
};

/// The time between two looks at things that cause no event: lines of clients, and processes in the background.
pub const LOOK: Nanos = Nanos::millis(25);

/// The state that all parts of a run share.
pub struct Core<'a> {
    pub plan: &'a Plan<Installed>,
    pub system: &'a SystemFile,
    pub machines: Machines<'a>,
    pub cluster: Cluster,
    pub recorder: Arc<EventRecorder<Installed>>,
    pub witness: Witness,
    pub journal: Journal,
    /// The observer of a recording run. It sees each event from [`Phase::Work`] on.
    pub observer: Option<Observer<'a>>,
    phase: Phase,
    /// The beginnings of [`Phase::Work`] and [`Phase::Healed`].
    began_ns: u64,
    healed_ns: u64,
    /// The longest time of [`Phase::Work`].
    time: Nanos,
    /// The things to do, by their time and in the order in which they were noted.
    agenda: BTreeMap<(u64, u64), Task>,
    noted: u64,
    seen: Arc<Seen>,
    /// The machine of each step that has seen its fact or taken effect, by position.
    subjects: BTreeMap<usize, usize>,
    /// The steps that have had an effect, in that order, each with its time.
    effective: Vec<(usize, u64)>,
    /// The number of starts of each node, and whether the last one was of the other release.
    starts: Vec<(u32, bool)>,
    /// The processes that nodes had when they were ready, in the first release and in the other one.
    lineages: [BTreeSet<(usize, Lineage)>; 2],
    excuses: Excuses,
    /// How often the run has excused each thing, and the things that it could not check.
    reservations: BTreeMap<Row, u64>,
    has_log: bool,
}

/// The callbacks through which a recording run collects its events.
pub struct Observer<'a> {
    pub on: Box<OnEvent<'a>>,
    /// Receives the position of each step that has had its effect, and the time since the steps began.
    pub on_step: Box<dyn FnMut(usize, u64) + 'a>,
    /// Receives the files of the host that the run has looked up, if only they and the plan have decided its course.
    pub on_inputs: Box<dyn FnOnce(Inputs) + 'a>,
    /// The number of system calls after which the run ends.
    pub calls_max: u64,
    /// Whether it also sees the calls that can fail.
    pub wants_calls: bool,
}

/// A callback that receives the machine, the time since the steps began, and the event.
type OnEvent<'a> = dyn FnMut(usize, u64, &Body<Installed>) + 'a;

/// The phases of a run, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The programs start for the first time.
    Start,
    /// The clients show that they work without faults.
    Trial,
    /// The clients work, and the steps of the plan take effect.
    Work,
    /// All faults have ended.
    Healed,
}

/// Something to do at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    /// A step of the plan takes effect.
    Step(usize),
    /// The event of a step `await` has not come in time.
    GiveUp(usize),
    /// The lasting fault of a step ends.
    End(usize),
    /// The program of a machine starts.
    Start(usize),
    /// The program of a machine, in its start with this number, has had enough time to stop.
    Kill(usize, u32),
    /// The run asks the machines the invariant at this position.
    Ask(usize),
    /// The clients go on after the pause that they make when an admin command begins.
    Resume,
    /// The workload with this name has something to do.
    Workload(&'static str),
    /// The time of faults is over.
    Heal,
    /// A debugger wants to look at the machines.
    Halt,
}

/// Why a run ends early.
#[derive(Debug)]
pub enum Stop {
    /// A checker has reported a violation.
    Violated,
    /// A checker has reported a violation, but the command that has failed has never worked. Only a control can show
    /// whether the system or the system file is the cause.
    Doubted(Doubt),
    /// The observer has seen enough.
    Observed,
    /// The run proves nothing.
    Failed(Failure),
}

/// A violation that may be a mistake of the system file, and the control that decides it.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Doubt {
    /// The admin table to run alone, with its node. Without one, the control is the plan without faults.
    pub table: Option<(String, Option<String>)>,
    /// The message that blames the system file. It is used if the same command fails in the control, too.
    pub mistake: String,
}

/// Ends the run without a verdict. `check` names what has failed, and `detail` is the message.
pub fn fail<T>(check: &'static str, detail: impl Into<String>) -> Result<T, Stop> {
    Err(Stop::Failed(Failure::harness(check, detail)))
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Violated | Self::Doubted(_) | Self::Observed => {
                f.write_str("the run fails, although no fault occurs")
            }
            Self::Failed(failure) => f.write_str(&failure.detail),
        }
    }
}

impl From<MachineError> for Stop {
    fn from(error: MachineError) -> Self {
        Self::Failed(match error.kind() {
            ErrorKind::StorageFull => {
                Failure::harness(DISK_SPACE, format!("{error}; let it write less, or raise `disk-space` in [run]"))
            }
            ErrorKind::TimedOut => Failure::harness(RUN_TIMEOUT, error.to_string()),
            _ => Failure::harness("machine", error.to_string()),
        })
    }
}

/// Steps that wait for a fact, and have seen it.
#[derive(Default)]
struct Seen(Mutex<VecDeque<usize>>);

impl StepRunner for Seen {
    fn run_step(&self, position: usize) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push_back(position);
    }
}

impl<'a> Core<'a> {
    pub fn new(machines: Machines<'a>, mut cluster: Cluster, options: &RunOptions) -> Result<Self, Stop> {
        let Machines { plan, system, .. } = machines;
        let recorder = EventRecorder::new(plan, &Header::new(machines.names().to_vec(), ""), options)
            .or_else(|error| fail("runner", error.to_string()))?;
        let seen = Arc::new(Seen::default());
        recorder.set_runner(Arc::downgrade(&seen) as Weak<dyn StepRunner>);
        cluster.wire.log = recorder.wants_messages().then(Vec::new);
        let is_for_report = recorder.wants_messages() && system.has_servers();
        if is_for_report {
            cluster.keep_payloads();
        }
        let has_log = options.log.is_some() && !recorder.wants_timeline();
        let (observer, agenda, subjects, excuses, reservations) = Default::default();
        Ok(Self {
            plan,
            system,
            machines,
            cluster,
            recorder,
            witness: Witness::new(system),
            journal: Journal::new(is_for_report),
            observer,
            phase: Phase::Start,
            began_ns: 0,
            healed_ns: 0,
            time: system.limits.time,
            agenda,
            noted: 0,
            seen,
            subjects,
            effective: Vec::new(),
            starts: vec![(0, false); system.nodes.len()],
            lineages: Default::default(),
            excuses,
            reservations,
            has_log,
        })
    }

    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Begins the next phase.
    pub fn enter(&mut self, phase: Phase) {
        self.phase = phase;
        self.show_phase();
        match phase {
            Phase::Work => {
                self.began_ns = self.now_ns();
                self.recorder.begin(self.began_ns);
                self.limit_waits(None);
            }
            Phase::Healed => {
                self.healed_ns = self.now_ns();
                // Only programs that were asked to stop still have to end.
                self.agenda.retain(|_, task| matches!(task, Task::Kill(..)));
            }
            Phase::Start | Phase::Trial => {}
        }
    }

    /// Names the phase for the lines of progress.
    pub fn show_phase(&mut self) {
        let phase = match self.phase {
            Phase::Start => "the first start",
            Phase::Trial => "the trial of the client",
            Phase::Work => "the faults",
            Phase::Healed => "the recovery",
        };
        let run =
            if self.observer.is_some() { "a recording run".to_owned() } else { format!("seed {}", self.plan.seed) };
        self.cluster.set_phase(&format!("{run} is in {phase}"));
    }

    pub fn began_ns(&self) -> u64 {
        self.began_ns
    }

    /// The longest time with operations and faults.
    pub fn time(&self) -> Nanos {
        self.time
    }

    /// Extends the longest time with operations and faults. Call it before `Phase::Work` begins.
    pub fn extend(&mut self, overtime: Nanos) {
        self.time = Nanos(self.time.0.saturating_add(overtime.0));
    }

    pub fn healed_ns(&self) -> u64 {
        self.healed_ns
    }

    pub fn now_ns(&mut self) -> u64 {
        self.cluster.now_ns()
    }

    /// Returns the simulated time at which `time` will have passed.
    pub fn after(&mut self, time: Nanos) -> u64 {
        self.now_ns().saturating_add(time.0)
    }

    /// Schedules a task for the time `after` from now.
    pub fn at(&mut self, after: Nanos, task: Task) {
        self.noted += 1;
        let at_ns = self.after(after);
        self.agenda.insert((at_ns, self.noted), task);
    }

    /// The things to do, each with its time.
    pub fn tasks(&self) -> impl Iterator<Item = (u64, Task)> {
        self.agenda.iter().map(|((at_ns, _), task)| (*at_ns, *task))
    }

    /// Gives each task another time.
    pub fn reschedule(&mut self, time: impl Fn(u64, Task) -> u64) {
        let moved = |((at_ns, number), task)| ((time(at_ns, task), number), task);
        self.agenda = std::mem::take(&mut self.agenda).into_iter().map(moved).collect();
    }

    /// The time of operations and faults ends now.
    pub fn finish(&mut self) {
        // The clients drop the orders that they have, once their clocks are past the planned end.
        for client in self.machines.client(0)..self.machines.operator() {
            self.cluster.step_clock(client as HostId, i64::try_from(self.time.0).unwrap_or(i64::MAX));
        }
        let now_ns = self.now_ns();
        self.reschedule(|at_ns, task| if task == Task::Heal { now_ns } else { at_ns });
    }

    /// Drops tasks.
    pub fn cancel(&mut self, is_meant: impl Fn(Task) -> bool) {
        self.agenda.retain(|_, task| !is_meant(*task));
    }

    /// Takes the next thing that is to be done now.
    pub fn take_due(&mut self) -> Option<Task> {
        let seen = self.seen.0.lock().unwrap_or_else(PoisonError::into_inner).pop_front();
        let now_ns = self.now_ns();
        seen.map(Task::Step)
            .or_else(|| Some(self.agenda.first_entry().filter(|first| first.key().0 <= now_ns)?.remove()))
    }

    /// Whether the program of a node is going to start.
    pub fn will_start(&self, node: usize) -> bool {
        self.tasks().any(|(_, task)| task == Task::Start(node))
    }

    /// The node of the fact that a step has waited for, or else that of the step before it.
    pub fn subject(&self, position: usize) -> Option<usize> {
        let earlier = match self.plan.steps[position].when {
            When::After { step, .. } => step as usize - 1,
            _ => position,
        };
        self.subjects.get(&earlier).copied().filter(|node| *node < self.starts.len())
    }

    /// The position of the step that the step at `position` follows.
    pub fn earlier(&self, position: usize) -> Option<usize> {
        match self.plan.steps[position].when {
            When::After { step, .. } | When::On(On { after: Some(step), .. }) => Some(step as usize - 1),
            When::At(_) | When::On(_) => None,
        }
    }

    /// The node that a step has hit, if it names one.
    pub fn target(&self, position: usize) -> Option<usize> {
        self.plan.steps[position].action.target().and(self.subjects.get(&position).copied())
    }

    pub fn has_had_effect(&self, position: usize) -> bool {
        self.effective.iter().any(|(own, _)| *own == position)
    }

    /// The positions of the steps that had an effect up to a time, in that order.
    pub fn effective_until(&self, time_ns: u64) -> impl Iterator<Item = usize> {
        self.effective.iter().filter(move |(_, at_ns)| *at_ns <= time_ns).map(|(position, _)| *position)
    }

    /// The steps that have had an effect, in that order.
    pub fn timings(&self) -> impl Iterator<Item = Timing> {
        self.effective.iter().map(|(position, at_ns)| self.journal.timing(*position, *at_ns, self.began_ns))
    }

    /// Notes the machine of a step, or why it did nothing. The steps after it begin to wait.
    pub fn end_step(&mut self, position: usize, done: Result<Option<usize>, NoEffect>) {
        let now_ns = self.cluster.now_ns();
        match done {
            Ok(node) => {
                self.subjects.extend(node.map(|node| (position, node)));
                self.effective.push((position, now_ns));
                self.observer.iter_mut().for_each(|observer| (observer.on_step)(position, now_ns - self.began_ns));
            }
            Err(why) => {
                self.recorder.step_did_nothing(position, why.to_string());
                self.recorder.hide_step(position);
            }
        }
        self.recorder.start_waiting_after(position, now_ns);
        self.limit_waits(Some(position as u64 + 1));
        for (next, step) in self.plan.steps.iter().enumerate() {
            if let When::After { step, wait } = step.when
                && step == position as u64 + 1
            {
                self.at(wait, Task::Step(next));
            }
        }
    }

    /// Schedules the timeout of each step `await` that begins to wait after the step with the number `after`. `None`
    /// stands for the beginning of the steps.
    fn limit_waits(&mut self, after: Option<u64>) {
        for (position, step) in self.plan.steps.iter().enumerate() {
            if let (When::On(on), Action::Await {}) = (&step.when, &step.action)
                && on.after == after
            {
                self.at(on.within, Task::GiveUp(position));
            }
        }
    }

    pub fn name(&self, host: usize) -> String {
        self.machines.name(host)
    }

    /// The number of starts of a node.
    pub fn starts(&self, node: usize) -> u32 {
        self.starts[node].0
    }

    /// Whether the last start of a node was one of the other release.
    pub fn is_upgraded(&self, node: usize) -> bool {
        self.starts[node].1
    }

    /// The processes that nodes had when they were ready in a release, each with its node.
    pub fn lineages(&self, is_upgraded: bool) -> &BTreeSet<(usize, Lineage)> {
        &self.lineages[usize::from(is_upgraded)]
    }

    /// The kind of a machine, for fingerprints. Two releases are two programs, with bugs of their own.
    pub fn kind(&self, host: usize) -> String {
        match self.system.nodes.get(host) {
            Some(node) if self.is_upgraded(host) => format!("upgraded {}", node.kind),
            Some(node) => node.kind.clone(),
            None => "client".to_owned(),
        }
    }

    /// Relaxes the checkers for some nodes.
    pub fn excuse(&mut self, cause: Cause<'_>, nodes: &[usize]) {
        if matches!(cause, Cause::EmptyDisk) && self.system.operator.invariants.is_empty() {
            return;
        }
        let first = nodes.first().copied().unwrap_or(0);
        let own = &self.system.nodes[first];
        self.relax(cause.term(&own.kind, own.restart));
        self.fact(first, cause.fact(nodes, &own.kind));
    }

    /// Counts an excuse for the summary.
    pub fn relax(&mut self, excuse: Term) {
        *self.reservations.entry(Row::Excuse(excuse)).or_default() += 1;
    }

    pub fn is_excused(&self, host: usize, what: Excused) -> bool {
        self.excuses.cover(host as NodeId, what)
    }

    /// Notes a gap: something that the run cannot check.
    pub fn gap(&mut self, gap: impl Into<Term>) {
        self.reservations.insert(Row::Gap(gap.into()), 1);
    }

    /// The gaps, and how often each thing was excused.
    pub fn reservations(&self) -> &BTreeMap<Row, u64> {
        &self.reservations
    }

    /// Records a fact about a machine.
    pub fn fact(&mut self, host: usize, fact: Fact) {
        if let (Fact::Ready {}, Some((_, is_upgraded))) = (&fact, self.starts.get(host)) {
            let lineages = self.cluster.lineages(host as HostId).into_iter().map(|lineage| (host, lineage));
            self.lineages[usize::from(*is_upgraded)].extend(lineages);
        }
        let now_ns = self.now_ns();
        self.record(host, now_ns, Body::Node(fact));
    }

    /// Records what happened to a node.
    pub fn happened(&mut self, node: usize, event: SimulatorEvent) {
        if let SimulatorEvent::ProcessStarted { release } = &event {
            self.starts[node] = (self.starts(node) + 1, !release.is_empty());
        }
        let now_ns = self.now_ns();
        self.record(node, now_ns, Body::Simulator(event));
    }

    /// Records an operation of a client, with the time at which it printed the line.
    pub fn operation(&mut self, host: usize, time_ns: u64, operation: Operation) {
        self.log(Some(host), || operation.in_log());
        self.record(host, time_ns, Body::Client(operation));
    }

    /// Records an event with its time, which may lie before the present.
    pub fn record(&mut self, host: usize, time_ns: u64, body: Body<Installed>) {
        match &body {
            Body::Node(fact) => self.log_at(Some(host), time_ns, || fact.in_log()),
            Body::Simulator(event) => self.log(Some(host), || match event.path("path").or(event.path("to")) {
                Some(path) => format!("<{}> {path}", event.name()),
                None => format!("<{}>", event.in_words().unwrap_or_else(|| event.name().to_owned())),
            }),
            Body::Client(_) => {}
        }
        let now = self.stamp();
        if let Some(observer) = self.observer.as_mut().filter(|_| self.phase >= Phase::Work) {
            (observer.on)(host, now.time_ns - self.began_ns, &body);
        }
        self.witness.on(host, &body, self.phase >= Phase::Work);
        self.excuses.on(host as NodeId, &body);
        self.journal.on(host, Stamp { time_ns, ..now }, &body);
        let starts = self.starts.get(host).map_or(1, |(starts, _)| *starts);
        let is_operation = matches!(body, Body::Client(_));
        self.recorder.record(host as NodeId, starts, Stamp { time_ns, ..now }, body);
        for position in self.seen.0.lock().unwrap_or_else(PoisonError::into_inner).iter().filter(|_| !is_operation) {
            self.subjects.entry(*position).or_insert(host);
        }
    }

    pub fn stamp(&mut self) -> Stamp {
        Stamp { step: self.cluster.trace().0.count, time_ns: self.now_ns() }
    }

    /// Writes a line of a machine or of the plan to standard error, if the command asks for a log.
    pub fn log(&mut self, host: Option<usize>, text: impl FnOnce() -> String) {
        let now_ns = self.now_ns();
        self.log_at(host, now_ns, text);
    }

    fn log_at(&self, host: Option<usize>, time_ns: u64, text: impl FnOnce() -> String) {
        if self.has_log {
            let seconds = time_ns.saturating_sub(self.began_ns) as f64 / 1e9;
            let time = if self.phase < Phase::Work { "set-up".to_owned() } else { format!("{seconds:.6}") };
            let name = host.map_or("plan".to_owned(), |host| self.name(host));
            let text: String = text().chars().filter(|c| *c == '\t' || !c.is_control()).collect();
            // If standard error is closed, there is no reader.
            let _ = writeln!(io::stderr(), "{time:>10} {name}: {text}");
        }
    }
}
