//! The state that all parts of a run share: the simulated cluster, the event recorder and the agenda of scheduled
//! tasks. The parts in `run/components` borrow the run's state, and it knows nothing about them.
//!
//! Machines are identified by index. A `host` is any simulated machine, and a `node` is one that runs a server. Nodes
//! come first, so a node's index is also its `host`. A `position` is the index of a step in the plan, whereas the plan
//! itself numbers its steps from 1.

mod command_error;
mod error;
pub mod event_feed;
mod io_error;
mod journal;
mod no_effect;
mod observer;
mod phase;
mod stop;
mod task;

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Write as _},
    sync::{Arc, Weak},
};

use harness::{
    Body, Plan, RunOptions,
    event::{Header, NodeId, SimulatorEvent},
    evidence::{Row, Term},
    plan::{Nanos, On, When},
    recorder::{EventRecorder, Stamp, StepRunner},
};
use machine::cluster::{Cluster, HostId, Lineage};

pub use self::{
    command_error::{CommandError, OutputTail, RoleError},
    error::RunError,
    io_error::{IoError, MachineFailure, WithPath},
    journal::{FileChange, JournalEntry, StepTiming},
    no_effect::NoEffect,
    observer::Observer,
    phase::Phase,
    stop::{Stop, SuspectedMistake, fail},
    task::Task,
};
use self::{event_feed::EventFeed, journal::Journal, task::DueSteps};
use crate::{
    check::evidence::ObligationTracker,
    facts::{
        Fact, Operation,
        excuse::{ActiveExcuses, ExcuseReason, Excused},
    },
    log_tail,
    spec::{
        Installed, SystemFile, faults::LINK_FAULTS, machines::Machines, secrets::Mask, steps::Action, terms::Notice,
    },
};

/// How often, in simulated time, the run polls for changes that cause no event, such as a new line in a log file, a
/// newly opened port or the exit of a background process.
pub const BACKGROUND_POLL_INTERVAL: Nanos = Nanos::millis(25);

/// The state that all parts of a run share: the simulated machines, the recorded events and the scheduled tasks.
pub struct RunState<'a> {
    pub plan: &'a Plan<Installed>,
    pub system: &'a SystemFile,
    pub machines: Machines<'a>,
    pub cluster: Cluster,
    pub recorder: Arc<EventRecorder<Installed>>,
    /// Tracks which of the things that the system file declares, such as admin commands, this run exercised. A pass
    /// counts only if some run exercises each of them.
    pub obligations: ObligationTracker,
    /// The details that are needed after the run to explain or shrink its failure.
    pub journal: Journal,
    /// The events that invariants read after the run.
    pub event_feed: EventFeed,
    /// The callbacks of a recording run, which see each event from the fault phase on. `None` in any other run.
    pub observer: Option<Observer<'a>>,
    /// Whether programs wait after each output until the run has read it.
    pub watches_all_output: bool,
    phase: Phase,
    /// The simulated time at which the fault phase began, or 0 before that.
    faults_began_ns: u64,
    /// The simulated time at which the fault phase ended, or 0 before that.
    healed_ns: u64,
    /// The planned length of the fault phase. It can end earlier.
    fault_phase_length: Nanos,
    /// The scheduled tasks, keyed by due time and sequence number. Simultaneous tasks run in the order of scheduling.
    agenda: BTreeMap<(u64, u64), Task>,
    /// The sequence number of the last task that was added to `agenda`.
    last_task_number: u64,
    /// The steps whose awaited event has happened, and that have not run yet.
    due_steps: Arc<DueSteps>,
    /// The machine of each step, by position. While the step is due, it is the machine on which the awaited event
    /// happened. After the step acted on a node, it is that node.
    step_hosts: BTreeMap<usize, usize>,
    /// The position and the simulated time of each step that took effect, in chronological order.
    effective_steps: Vec<(usize, u64)>,
    /// For each node, how often its server has started, and with which release.
    starts: Vec<Starts>,
    /// The processes that were running when a node became ready, each as that node and the executables of the process
    /// and its ancestors. Index 0 is for the initial release, and 1 for the upgraded one.
    ready_lineages: [BTreeSet<(usize, Lineage)>; 2],
    /// The failures, such as a server's next exit, that the checkers currently tolerate.
    excuses: ActiveExcuses,
    /// Rows for the summary: how often the run tolerated each kind of failure, and what it could not check.
    excuse_and_gap_counts: BTreeMap<Row, u64>,
    /// Whether the user asked to see the run's events and log lines on standard error.
    prints_log: bool,
    pub mask: Mask,
}

/// How often a node's server has started, and which release it ran last.
#[derive(Clone, Default)]
struct Starts {
    count: u32,
    /// Whether the latest start ran the release from the node's `upgrade` key.
    is_upgraded: bool,
    /// The position of the `failpoint` step whose point the latest start got.
    failpoint_step: Option<usize>,
    /// Whether that point has used up its hits.
    is_failpoint_spent: bool,
    /// The PIDs of the processes that had that point at its first hit.
    failpoint_holders: BTreeSet<u32>,
}

impl<'a> RunState<'a> {
    /// Creates the shared state for a run whose servers have not started yet. Fails if the event recorder cannot be
    /// created.
    pub fn new(machines: Machines<'a>, mut cluster: Cluster, options: &RunOptions) -> Result<Self, Stop> {
        let Machines { plan, system, .. } = machines;
        let recorder = EventRecorder::new(plan, &Header::new(machines.names().to_vec(), ""), options)
            .or_else(|error| fail("runner", error.to_string()))?;
        let due_steps = Arc::new(DueSteps::default());
        recorder.set_runner(Arc::downgrade(&due_steps) as Weak<dyn StepRunner>);

        cluster.wire.log = recorder.wants_messages().then(Vec::new);
        let is_for_report = recorder.wants_messages() && system.has_servers();
        if is_for_report {
            cluster.keep_payloads();
        }

        Ok(Self {
            plan,
            system,
            machines,
            cluster,
            recorder,
            obligations: ObligationTracker::new(system),
            journal: Journal::new(is_for_report),
            event_feed: EventFeed::new(!system.operator.event_invariants.is_empty()),
            observer: None,
            watches_all_output: false,
            phase: Phase::Start,
            faults_began_ns: 0,
            healed_ns: 0,
            fault_phase_length: system.limits.time,
            agenda: BTreeMap::new(),
            last_task_number: 0,
            due_steps,
            step_hosts: BTreeMap::new(),
            effective_steps: Vec::new(),
            starts: vec![Starts::default(); system.nodes.len()],
            ready_lineages: Default::default(),
            excuses: ActiveExcuses::default(),
            excuse_and_gap_counts: BTreeMap::new(),
            prints_log: options.log.is_some(),
            mask: Mask::default(),
        })
    }
}

/// Phases and time.
impl RunState<'_> {
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Moves the run to `phase`. When the fault phase begins, the plan's steps start waiting for their events. When it
    /// ends, the scheduled tasks are dropped.
    pub fn enter_phase(&mut self, phase: Phase) {
        self.phase = phase;
        self.show_phase();
        match phase {
            Phase::Work => {
                self.faults_began_ns = self.now_ns();
                self.recorder.begin(self.faults_began_ns);
                self.schedule_await_timeouts(None);
            }
            Phase::Healed => {
                self.healed_ns = self.now_ns();
                // A server that was asked to stop must still be killed if it ignores the request.
                self.agenda.retain(|_, task| matches!(task, Task::StopTimeout(..)));
            }
            Phase::Start | Phase::Trial => {}
        }
    }

    /// Sets the text with which progress lines describe this run and its current phase.
    pub fn show_phase(&mut self) {
        let phase = self.phase.progress_name();
        let run =
            if self.observer.is_some() { "a recording run".to_owned() } else { format!("seed {}", self.plan.seed) };
        self.cluster.set_phase(&format!("{run} is in {phase}"));
    }

    /// Returns the simulated time at which the fault phase began, or 0 before that. Times in plans count from here.
    pub fn faults_began_ns(&self) -> u64 {
        self.faults_began_ns
    }

    /// Returns the planned length of the fault phase. It can end earlier.
    pub fn fault_phase_length(&self) -> Nanos {
        self.fault_phase_length
    }

    /// Makes the fault phase longer by `overtime`. Call it before that phase begins.
    pub fn extend_fault_phase(&mut self, overtime: Nanos) {
        self.fault_phase_length = Nanos(self.fault_phase_length.0.saturating_add(overtime.0));
    }

    /// Makes the task that ends the fault phase due now, and gets the clients to drop their remaining work.
    pub fn end_fault_phase_early(&mut self) {
        // Each batch of requests that a client has received expires at a wall-clock time. Move the clients' clocks past
        // the planned end, so that all batches expire.
        let length_ns = i64::try_from(self.fault_phase_length.0).unwrap_or(i64::MAX);
        for client in self.machines.client(0)..self.machines.operator() {
            self.cluster.step_clock(client as HostId, length_ns);
        }
        let now_ns = self.now_ns();
        self.reschedule(|at_ns, task| if task == Task::Heal { now_ns } else { at_ns });
    }

    /// Returns the simulated time at which the fault phase ended, or 0 before that.
    pub fn healed_ns(&self) -> u64 {
        self.healed_ns
    }

    /// Returns the current simulated time.
    pub fn now_ns(&mut self) -> u64 {
        self.cluster.now_ns()
    }

    /// Returns the simulated time, in nanoseconds, at which `duration` will have passed.
    pub fn deadline_after(&mut self, duration: Nanos) -> u64 {
        self.now_ns().saturating_add(duration.0)
    }

    /// Returns the current point in the run: the number of system calls so far, and the simulated time.
    pub fn stamp(&mut self) -> Stamp {
        Stamp { step: self.cluster.trace().0.count, time_ns: self.now_ns() }
    }
}

/// The agenda of scheduled tasks.
impl RunState<'_> {
    /// Schedules `task` to run once `delay` has passed in simulated time.
    pub fn schedule(&mut self, delay: Nanos, task: Task) {
        self.last_task_number += 1;
        let at_ns = self.deadline_after(delay);
        self.agenda.insert((at_ns, self.last_task_number), task);
    }

    /// Returns the scheduled tasks with their due times, the earliest first.
    pub fn tasks(&self) -> impl Iterator<Item = (u64, Task)> {
        self.agenda.iter().map(|((at_ns, _), task)| (*at_ns, *task))
    }

    /// Moves each scheduled task to the time that `new_time` returns for its current due time.
    pub fn reschedule(&mut self, new_time: impl Fn(u64, Task) -> u64) {
        for ((at_ns, number), task) in std::mem::take(&mut self.agenda) {
            self.agenda.insert((new_time(at_ns, task), number), task);
        }
    }

    /// Removes the scheduled tasks for which `should_cancel` returns true.
    pub fn cancel_tasks(&mut self, should_cancel: impl Fn(Task) -> bool) {
        self.agenda.retain(|_, task| !should_cancel(*task));
    }

    /// Removes and returns the next task that is due now. Steps whose awaited event has happened come first.
    pub fn take_due(&mut self) -> Option<Task> {
        let due_step = self.due_steps.lock().pop_front();
        let now_ns = self.now_ns();
        if let Some(position) = due_step {
            return Some(Task::Step(position));
        }
        let earliest = self.agenda.first_entry()?;
        let (at_ns, _) = *earliest.key();
        if at_ns <= now_ns { Some(earliest.remove()) } else { None }
    }

    /// Whether a start of the node's server is scheduled.
    pub fn will_start(&self, node: usize) -> bool {
        self.tasks().any(|(_, task)| task == Task::StartServer(node))
    }
}

/// The steps of the plan.
impl RunState<'_> {
    /// Returns the default target of the plan step at `position`, which is the node on which its awaited event
    /// happened. A step that follows another one after a delay inherits that step's node. Returns `None` if there is no
    /// such node.
    pub fn implied_node(&self, position: usize) -> Option<usize> {
        let source = match self.plan.steps[position].when {
            // Plans number their steps from 1.
            When::After { step, .. } => step as usize - 1,
            _ => position,
        };
        self.affected_node(source)
    }

    /// Returns the node that the step at `position` acted on, or on which its awaited event happened.
    pub fn affected_node(&self, position: usize) -> Option<usize> {
        // A fact can also happen on a client's machine, which is not a node.
        self.step_hosts.get(&position).copied().filter(|host| *host < self.starts.len())
    }

    /// Returns the position of the step that must finish before the step at `position` begins to wait, if any.
    pub fn preceding_step(&self, position: usize) -> Option<usize> {
        match self.plan.steps[position].when {
            When::After { step, .. } | When::On(On { after: Some(step), .. }) => Some(step as usize - 1),
            When::At(_) | When::On(_) => None,
        }
    }

    /// Returns the node that the step at `position` acted on, if the step names a node and has run.
    pub fn target_node(&self, position: usize) -> Option<usize> {
        self.plan.steps[position].action.target()?;
        self.step_hosts.get(&position).copied()
    }

    /// Returns the node that the fault of the step at `position` hit, or `None` for a fault of links.
    pub fn fault_node(&self, position: usize) -> Option<usize> {
        let is_on_links = LINK_FAULTS.contains(&self.plan.steps[position].action.step_kind());
        self.affected_node(position).filter(|_| !is_on_links)
    }

    /// Whether the step at `position` has run and had an effect.
    pub fn took_effect(&self, position: usize) -> bool {
        self.effective_steps.iter().any(|(effective, _)| *effective == position)
    }

    /// Returns the positions of the steps that took effect at or before `time_ns`, in chronological order.
    pub fn effective_steps_until(&self, time_ns: u64) -> impl Iterator<Item = usize> {
        self.effective_steps.iter().filter(move |(_, at_ns)| *at_ns <= time_ns).map(|(position, _)| *position)
    }

    /// Returns when each step took effect, in chronological order. Steps without an effect are left out.
    pub fn step_timings(&self) -> impl Iterator<Item = StepTiming> {
        let began_ns = self.faults_began_ns;
        self.effective_steps.iter().map(move |(position, at_ns)| self.journal.timing(*position, *at_ns, began_ns))
    }

    /// Records the outcome of the step at `position`: the node that it acted on, if any, or why it had no effect. In
    /// both cases, the steps that follow it begin to wait.
    pub fn end_step(&mut self, position: usize, outcome: Result<Option<usize>, NoEffect>) {
        let now_ns = self.cluster.now_ns();
        match outcome {
            Ok(node) => {
                if let Some(node) = node {
                    self.step_hosts.insert(position, node);
                }
                self.effective_steps.push((position, now_ns));
                if let Some(observer) = &mut self.observer {
                    (observer.on_step)(position, now_ns - self.faults_began_ns);
                }
            }
            Err(reason) => {
                self.recorder.step_did_nothing(position, reason.to_string());
                self.recorder.hide_step(position);
            }
        }

        let number = position as u64 + 1;
        self.recorder.start_waiting_after(position, now_ns);
        self.schedule_await_timeouts(Some(number));
        for (follower, step) in self.plan.steps.iter().enumerate() {
            if let When::After { step: preceding, wait } = step.when
                && preceding == number
            {
                self.schedule(wait, Task::Step(follower));
            }
        }
    }

    /// Schedules the timeout of each `await` step that begins to wait now: after the step with the 1-based number
    /// `after`, or, with `None`, at the start of the fault phase.
    fn schedule_await_timeouts(&mut self, after: Option<u64>) {
        for (position, step) in self.plan.steps.iter().enumerate() {
            if let (When::On(on), Action::Await {}) = (&step.when, &step.action)
                && on.after == after
            {
                self.schedule(on.within, Task::AwaitTimeout(position));
            }
        }
    }
}

/// The machines.
impl RunState<'_> {
    /// Returns the name of a simulated machine, such as `db-1`.
    pub fn machine_name(&self, host: usize) -> String {
        self.machines.name(host)
    }

    /// Returns how many times the node's server has started in this run.
    pub fn start_count(&self, node: usize) -> u32 {
        self.starts[node].count
    }

    /// Whether the latest start of the node's server ran the release from its `upgrade` key.
    pub fn is_upgraded(&self, node: usize) -> bool {
        self.starts[node].is_upgraded
    }

    /// Returns the position of the `failpoint` step whose point the latest start of a machine's server got.
    pub fn failpoint_step(&self, host: usize) -> Option<usize> {
        self.starts.get(host)?.failpoint_step
    }

    pub fn set_failpoint_step(&mut self, node: usize, position: Option<usize>) {
        self.starts[node].failpoint_step = position;
    }

    /// Whether the failpoint of a node's server has used up its hits, given the processes that have it now.
    pub fn is_failpoint_spent(&self, node: usize, holders: &BTreeSet<u32>) -> bool {
        self.starts[node].is_failpoint_spent && self.starts[node].failpoint_holders == *holders
    }

    pub fn set_failpoint_holders(&mut self, node: usize, holders: BTreeSet<u32>) {
        self.starts[node].failpoint_holders = holders;
    }

    pub fn mark_failpoint_spent(&mut self, node: usize) {
        self.starts[node].is_failpoint_spent = true;
    }

    /// Returns the lineage (the executables of a process and its ancestors) of each process that was running when a
    /// node became ready, together with that node. `is_upgraded` selects the release that the node was running. The run
    /// uses them to check that each release's programs really ran.
    pub fn ready_lineages(&self, is_upgraded: bool) -> &BTreeSet<(usize, Lineage)> {
        &self.ready_lineages[usize::from(is_upgraded)]
    }

    /// Returns the word for a machine in fingerprints: the name of its `[node.NAME]` table, such as `db`, or else
    /// `client`. An upgraded node is `upgraded db`, because each release has its own bugs.
    pub fn machine_kind(&self, host: usize) -> String {
        match self.system.nodes.get(host) {
            Some(node) if self.is_upgraded(host) => format!("upgraded {}", node.kind),
            Some(node) => node.kind.clone(),
            None => "client".to_owned(),
        }
    }
}

/// Excuses, which make the checkers tolerate a failure, and gaps, which are things that the run cannot check.
impl RunState<'_> {
    /// Tells the checkers to tolerate the failures that `cause` explains on `nodes`, and counts that for the summary.
    pub fn excuse(&mut self, cause: ExcuseReason<'_>, nodes: &[usize]) {
        // An empty disk relaxes only the checks of invariants, so without any there is nothing to record.
        if matches!(cause, ExcuseReason::EmptyDisk) && self.system.operator.invariants.is_empty() {
            return;
        }
        let first = nodes.first().copied().unwrap_or(0);
        let config = &self.system.nodes[first];
        self.count_excuse(cause.term(&config.kind, config.restart));
        self.record_fact(first, cause.into_fact(nodes, &config.kind));
    }

    /// Counts, for the summary, a failure that the run tolerated. The checkers are not told.
    pub fn count_excuse(&mut self, excuse: Term) {
        *self.excuse_and_gap_counts.entry(Row::Excuse(excuse)).or_default() += 1;
    }

    /// Records a message from a machine's log for the summary. Messages that differ only in numbers count once.
    pub fn record_notice(&mut self, notice: Notice, host: usize, message: &str) {
        /// Keeps the summary readable if each message has another key or name in it.
        const NOTICES_MAX: usize = 20;

        let kind = self.machine_kind(host);
        let rows = &mut self.excuse_and_gap_counts;
        let row = Row::Notice(notice.with(&[&kind, &log_tail::without_numbers(&self.mask.with_stand_ins(message))]));
        let fits =
            rows.contains_key(&row) || rows.keys().filter(|row| matches!(row, Row::Notice(_))).count() < NOTICES_MAX;
        rows.insert(if fits { row } else { Row::Notice(Notice::Overflow.with(&[&kind])) }, 1);
    }

    /// Records, for the summary, a known failure that does not end the run.
    pub fn record_known_failure(&mut self, fingerprint: String) {
        self.excuse_and_gap_counts.insert(Row::Known(fingerprint), 1);
    }

    /// Whether the checkers would currently tolerate this kind of failure, such as an exit, on the machine.
    pub fn is_excused(&self, host: usize, failure: Excused) -> bool {
        self.excuses.covers(host as NodeId, failure)
    }

    /// Records, for the summary, something that the run cannot check. The same gap counts only once.
    pub fn record_gap(&mut self, gap: impl Into<Term>) {
        self.excuse_and_gap_counts.insert(Row::Gap(gap.into()), 1);
    }

    /// Returns the counters for the summary that is printed after the runs: how often the run tolerated each kind of
    /// failure, and what it could not check.
    pub fn excuse_and_gap_counts(&self) -> &BTreeMap<Row, u64> {
        &self.excuse_and_gap_counts
    }
}

/// Events and the log.
impl RunState<'_> {
    /// Records that something happened on a machine just now, such as a log line or an exit. The checkers and the
    /// waiting steps see it as an event.
    pub fn record_fact(&mut self, host: usize, fact: Fact) {
        if let (Fact::Ready {}, Some(starts)) = (&fact, self.starts.get(host)) {
            let lineages = self.cluster.lineages(host as HostId).into_iter().map(|lineage| (host, lineage));
            self.ready_lineages[usize::from(starts.is_upgraded)].extend(lineages);
        }
        let now_ns = self.now_ns();
        self.record(host, now_ns, Body::Node(fact));
    }

    /// Records an event that the simulator observed on a node just now, such as a process start or a file operation.
    pub fn record_simulator_event(&mut self, node: usize, event: SimulatorEvent) {
        if let SimulatorEvent::ProcessStarted { release } = &event {
            // The initial release has no name.
            self.starts[node] =
                Starts { count: self.start_count(node) + 1, is_upgraded: !release.is_empty(), ..Starts::default() };
        }
        let now_ns = self.now_ns();
        self.record(node, now_ns, Body::Simulator(event));
    }

    /// Records a client's operation as an event. `time_ns` is the time at which the client printed its line about it.
    pub fn record_operation(&mut self, host: usize, time_ns: u64, operation: Operation) {
        self.print_log_line(Some(host), || operation.log_line());
        self.record(host, time_ns, Body::Client(operation));
    }

    /// Passes an event to everything that follows the run, including the checkers and the steps that wait for it.
    /// `time_ns` is the simulated time of the event, which may be in the past.
    pub fn record(&mut self, host: usize, time_ns: u64, body: Body<Installed>) {
        match &body {
            Body::Node(fact) => self.log_at(Some(host), time_ns, || fact.log_line()),
            Body::Simulator(event) => self.print_log_line(Some(host), || describe_for_log(event)),
            Body::Client(_) => {}
        }

        let now = self.stamp();
        let stamp = Stamp { time_ns, ..now };
        let faults_began = self.phase >= Phase::Work;
        if faults_began && let Some(observer) = &mut self.observer {
            (observer.on_event)(host, now.time_ns - self.faults_began_ns, &body);
        }
        self.obligations.observe(host, &body, faults_began);
        self.excuses.observe(host as NodeId, &body);
        self.journal.record(host, stamp, &body);
        self.event_feed.observe(host, time_ns, &body);

        // Only nodes restart. Any other machine counts as started once.
        let start_count = self.starts.get(host).map_or(1, |starts| starts.count);
        let is_operation = matches!(body, Body::Client(_));
        self.recorder.record(host as NodeId, start_count, stamp, body);

        // The recorder has just queued the steps that waited for this event. Remember on which machine it happened.
        if !is_operation {
            for position in self.due_steps.lock().iter() {
                self.step_hosts.entry(*position).or_insert(host);
            }
        }
    }

    /// Prints a line about a machine to standard error, or about the plan if `host` is `None`. It does nothing, and
    /// does not call `text`, unless the user asked for a log.
    pub fn print_log_line(&mut self, host: Option<usize>, text: impl FnOnce() -> String) {
        let now_ns = self.now_ns();
        self.log_at(host, now_ns, text);
    }

    /// Prints a line to standard error with the simulated time `time_ns`, if the user asked for a log.
    fn log_at(&self, host: Option<usize>, time_ns: u64, text: impl FnOnce() -> String) {
        if !self.prints_log {
            return;
        }
        let seconds = time_ns.saturating_sub(self.faults_began_ns) as f64 / 1e9;
        let time = if self.phase < Phase::Work { "set-up".to_owned() } else { format!("{seconds:.6}") };
        let name = host.map_or("plan".to_owned(), |host| self.machine_name(host));
        let text: String = self.mask.hide(&text()).chars().filter(|c| *c == '\t' || !c.is_control()).collect();
        // If standard error is closed, there is no reader to tell about the error.
        let _ = writeln!(io::stderr(), "{time:>10} {name}: {text}");
    }
}

/// Returns the text for a simulator event in the log on standard error, such as `<file-synced> wal/1.log`.
fn describe_for_log(event: &SimulatorEvent) -> String {
    match event.path("path").or(event.path("to")) {
        Some(path) => format!("<{}> {path}", event.name()),
        None => format!("<{}>", event.in_words().unwrap_or_else(|| event.name().to_owned())),
    }
}
