//! The recorder of a run: numbers events and passes each one on.
//!
//! An event goes to the checkers, to the triggers, to the steps that wait for a fact, and to the
//! state that the run needs. The first violation freezes the record. A step that waits for a fact
//! takes effect before the call that reported the fact returns. The recorder holds no lock then,
//! because steps cause events of their own.

pub mod coverage;
mod effects;
pub mod halt;
mod ring;
pub(crate) mod timeline;
mod waiting;
pub(crate) mod whole;

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock, Weak},
};

use parking_lot::Mutex;
use tokio::sync::Notify;

pub use coverage::{Asked, Coverage, LeftOut, Target};
pub use effects::IdleStep;

use self::{
    coverage::Counters, effects::Effects, ring::LogRing, timeline::Timeline, waiting::WaitingStep, whole::WholeTimeline,
};
use crate::{
    check::{Checks, Tally, UnknownCheck, Violation},
    costs::Costs,
    event::{Body, Event, Header, NodeId, SimulatorEvent, file},
    evidence::{Evidence, Row},
    failure::Failure,
    plan::{Action as _, FactSpec, Plan},
    report::{
        MessageEnd, RunHistory,
        recording::{Describe, Recording},
    },
    result::Story,
    run::RunOptions,
    system::{ClientEvent as _, Context as _, State as _, System},
    trigger::Triggers,
};

/// Carries out a step of the plan.
pub trait StepRunner: Send + Sync {
    /// Carries out the step at this position, because the fact that it waited for was reported.
    fn run_step(&self, position: usize);
}

/// The place of an event in the trace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// The number of the trace's step.
    pub step: u64,
    /// True time since the run began.
    pub time_ns: u64,
}

/// Records the events of one run.
pub struct EventRecorder<S: System> {
    inner: Mutex<Inner<S>>,
    runner: OnceLock<Weak<dyn StepRunner>>,
    violated: Notify,
    /// The time at which the run halts.
    stop_at_ns: Option<u64>,
}

struct Inner<S: System> {
    seq: u64,
    checks: Checks<S>,
    triggers: Triggers<S>,
    waiting: Vec<WaitingStep>,
    state: S::State,
    ring: LogRing<S>,
    timeline: Timeline<S>,
    /// `None` unless the options ask for it.
    whole: Option<WholeTimeline>,
    violation: Option<ViolationRecord>,
    operations: u64,
    faults: BTreeMap<String, u64>,
    costs: Costs,
    effects: Effects,
    counters: Counters<S>,
    file: Option<Vec<u8>>,
    recording: Option<Recording<S>>,
}

/// A violation with its place in the trace.
#[derive(Clone, Debug)]
pub struct ViolationRecord {
    /// The violation.
    pub violation: Violation,
    /// The step of the trace.
    pub step: u64,
    /// True time since the run began.
    pub time_ns: u64,
}

/// The record of a finished run.
pub struct RecordedRun {
    /// The first violation.
    pub violation: Option<ViolationRecord>,
    /// How often the run reached each trigger of the plan.
    pub triggers: Vec<(String, u64)>,
    /// The number of events.
    pub events: u64,
    /// The checkers that had at least one event to check.
    pub checks_reached: Vec<String>,
    /// Client operations that succeeded.
    pub operations: u64,
    /// The costs of the run.
    pub costs: Costs,
    /// How often each kind of fault took effect.
    pub faults: BTreeMap<String, u64>,
    /// The steps that did nothing. Empty after a violation, which ends the run early.
    pub idle_steps: Vec<IdleStep>,
    /// Whether no fault of the plan had an effect.
    pub is_idle: bool,
    /// Everything that the run reached.
    pub coverage: Coverage,
    /// The last events, as text.
    pub last_events: Vec<String>,
    /// The timeline, as text. Empty without a violation, unless the options ask for the whole timeline.
    pub timeline: Vec<String>,
    /// The events as a file, if the options asked for it.
    pub file: Option<Vec<u8>>,
    /// When the steps of the plan began.
    pub began_ns: u64,
    /// The data of a report, if the options asked for it.
    pub history: Option<Box<RunHistory>>,
}

/// The record of a finished run, from which [`RunResult::new`](crate::result::RunResult::new) makes its result.
#[doc(hidden)]
#[non_exhaustive]
pub struct Record {
    /// The violation, the statistics and the timeline. Its coverage contains no evidence.
    pub run: RecordedRun,
    /// The evidence of what the run did and checked. The system adds its own rows.
    pub evidence: Evidence,
    /// The failures that the checkers found.
    pub failures: Vec<Failure>,
    /// The whole timeline, if the run of a system file has failed and is made for a report. The system adds the rest.
    pub story: Option<Box<Story>>,
}

impl<S: System> Inner<S> {
    /// The recording for a report. The first violation ends it.
    fn recording(&mut self) -> Option<&mut Recording<S>> {
        self.recording.as_mut().filter(|_| self.violation.is_none())
    }
}

impl<S: System> EventRecorder<S> {
    /// A recorder for the run of a plan.
    pub fn new(plan: &Plan<S>, header: &Header, options: &RunOptions) -> Result<Arc<Self>, UnknownCheck> {
        let checks: Checks<S> = match options.without_any_check {
            true => Checks::none(header).with_plan(plan),
            false => Checks::without(header, &options.without_checks)?.with_plan(plan),
        };
        let file = options.events.is_some().then(|| {
            let mut bytes = Vec::new();
            file::write_header(header, &mut bytes).expect("writing to memory does not fail");
            bytes
        });
        let facts: Arc<[FactSpec]> = S::facts().into();
        let mut counters = Counters::new(facts.clone());
        counters.points.push(checks.context().points());
        let recording = options.report.then(|| Recording::new(header.nodes.clone(), facts.clone()));
        Ok(Arc::new(Self {
            inner: Mutex::new(Inner {
                seq: 0,
                checks,
                triggers: Triggers::among(&plan.trigger, &facts, &header.nodes),
                waiting: waiting::steps(plan, header, &facts),
                state: S::State::new(header),
                ring: LogRing::new(header.nodes.clone(), facts.clone()),
                whole: WholeTimeline::new(plan, header, options, facts.clone()),
                timeline: Timeline::new(header.nodes.clone(), facts),
                violation: None,
                operations: 0,
                faults: BTreeMap::new(),
                costs: Costs::new(),
                effects: Effects::new(plan),
                counters,
                file,
                recording,
            }),
            runner: OnceLock::new(),
            violated: Notify::new(),
            stop_at_ns: options.stop_at_ns,
        }))
    }

    /// Sets what carries out the steps that wait for facts.
    pub fn set_runner(&self, runner: Weak<dyn StepRunner>) {
        assert!(self.runner.set(runner).is_ok(), "a run has one step runner");
        self.inner.lock().effects.are_reported = true;
    }

    /// Counts a fault that took effect.
    pub fn fault(&self, kind: &str) {
        let mut inner = self.inner.lock();
        match inner.faults.get_mut(kind) {
            Some(count) => *count += 1,
            None => drop(inner.faults.insert(kind.to_owned(), 1)),
        }
    }

    /// Notes a failpoint that fired in a process.
    pub fn failpoint_fired(&self, node: NodeId, at: Stamp, site: &'static failpoints::Site) {
        self.fault(site.name());
        let mut inner = self.inner.lock();
        *inner.counters.fired.entry(site.name()).or_default() += 1;
        if let Some(recording) = inner.recording() {
            recording.failpoint(node, at, site.name());
        }
    }

    /// Whether [`RunOptions::log`] asks for the timeline, and not for the logs of the processes.
    #[doc(hidden)]
    pub fn wants_timeline(&self) -> bool {
        self.inner.lock().whole.as_ref().is_some_and(|whole| whole.is_asked)
    }

    /// Whether the run is made for a report, which needs its messages.
    pub fn wants_messages(&self) -> bool {
        self.inner.lock().recording.is_some()
    }

    /// Notes what happened to the message with this number, from one process to another. `times`
    /// are those of sending and of now.
    pub fn message(
        &self,
        number: u64,
        ends: (NodeId, NodeId),
        times: (Stamp, Stamp),
        end: MessageEnd,
        describe: Describe,
    ) {
        if let Some(recording) = self.inner.lock().recording() {
            recording.message(number, ends, times, end, describe);
        }
    }

    /// Notes that a step has caused a fault that lasts.
    pub fn fault_began(&self, position: usize, now_ns: u64) {
        if let Some(recording) = self.inner.lock().recording() {
            recording.fault_began(position, now_ns);
        }
    }

    /// Notes that the lasting fault of a step has ended.
    pub fn fault_ended(&self, position: usize, now_ns: u64) {
        let mut inner = self.inner.lock();
        inner.whole.iter_mut().for_each(|whole| whole.note(now_ns, position, "ends"));
        if let Some(recording) = inner.recording() {
            recording.fault_ended(position, now_ns);
        }
    }

    /// Adds the failpoints of a process, whose counts the recorder reads at the end.
    pub fn watch_failpoints(&self, points: failpoints::Points) {
        self.inner.lock().counters.points.push(points);
    }

    /// Notes that a step did nothing, and why. Only the first reason is kept.
    pub fn step_did_nothing(&self, position: usize, why: impl Into<String>) {
        let mut inner = self.inner.lock();
        inner.effects.steps[position].idle.get_or_insert_with(|| why.into());
        if let Some(recording) = inner.recording() {
            recording.idle_steps.insert(position);
        }
    }

    /// Notes that a command has taken effect only now, `delay_ns` after its step began.
    pub fn step_was_late(&self, position: usize, now_ns: u64, delay_ns: u64) {
        let mut inner = self.inner.lock();
        inner.effects.steps[position].late_ms = delay_ns / 1_000_000;
        inner.whole.iter_mut().for_each(|whole| whole.note(now_ns, position, "takes effect only now"));
    }

    /// Leaves a step out of the timeline, and out of the main rows of the page. Steps that only wait or count would
    /// crowd out the cause of a failure.
    pub fn hide_step(&self, position: usize) {
        let mut inner = self.inner.lock();
        inner.timeline.forget_step(position);
        if S::NEEDS_SYSTEM_FILE {
            inner.whole.iter_mut().for_each(|whole| whole.forget_step(position));
        }
        if let Some(recording) = inner.recording() {
            recording.idle_steps.insert(position);
        }
    }

    /// Whether a failpoint with this name has fired in any process.
    pub fn has_fired(&self, site: &str) -> bool {
        self.inner.lock().counters.fired.contains_key(site)
    }

    /// Notes that a step is no fault, but a command or the end of a fault.
    pub fn step_is_command(&self, position: usize) {
        self.inner.lock().effects.steps[position].is_fault = false;
    }

    /// Notes that a step checked that its event did not occur, so that it does not count as a step that did nothing.
    #[doc(hidden)]
    pub fn step_waited_out(&self, position: usize) {
        self.inner.lock().effects.steps[position].has_waited_out = true;
    }

    /// Notes that a step of the plan takes effect.
    pub fn step_done(&self, position: usize, action: &S::Action, now_ns: u64) {
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        *inner.counters.steps.entry(action.kind()).or_default() += 1;
        inner.effects.steps[position].has_begun = true;
        if inner.violation.is_none() {
            inner.timeline.step(now_ns, position, action);
            inner.whole.iter_mut().for_each(|whole| whole.step::<S>(now_ns, position, action));
        }
        if let Some(recording) = inner.recording() {
            recording.step(now_ns, position, action);
        }
    }

    /// Counts a request of this kind.
    pub fn asked(&self, kind: &'static str) {
        self.inner.lock().counters.asked(kind);
    }

    /// Counts a request of this kind that succeeded.
    pub fn succeeded(&self, kind: &'static str) {
        self.inner.lock().counters.succeeded(kind);
    }

    /// The steps of the plan begin: those that follow no other step start to wait.
    pub fn begin(&self, now_ns: u64) {
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        inner.triggers.begin(&|mark| inner.counters.hits(mark));
        inner.whole.iter_mut().for_each(|whole| whole.begin(now_ns));
        inner.waiting.iter_mut().for_each(|step| step.begin(now_ns));
        inner.timeline.began_ns = Some(now_ns);
        if let Some(recording) = &mut inner.recording {
            recording.begin(now_ns);
        }
    }

    /// A step took effect: the steps that follow it start to wait.
    pub fn start_waiting_after(&self, position: usize, now_ns: u64) {
        self.inner.lock().waiting.iter_mut().for_each(|step| step.earlier_step_done(position, now_ns));
    }

    /// Whether a step still waits for its fact.
    pub fn is_waiting(&self, now_ns: u64) -> bool {
        self.inner.lock().waiting.iter().any(|step| step.is_waiting(now_ns))
    }

    /// Whether a step still waits for a fact with this name.
    pub fn is_waiting_for(&self, fact: &str, now_ns: u64) -> bool {
        self.inner.lock().waiting.iter().any(|step| step.is_waiting(now_ns) && step.fact() == fact)
    }

    /// Calls `visit` with the name of each fact that a step still waits for. `visit` must not use the recorder.
    #[doc(hidden)]
    pub fn for_each_awaited_fact(&self, now_ns: u64, mut visit: impl FnMut(&str)) {
        for step in &self.inner.lock().waiting {
            if step.is_waiting(now_ns) {
                visit(step.fact());
            }
        }
    }

    /// Stops matching facts against a waiting step. The run itself then counts them, and calls
    /// [`EventRecorder::step_is_due`] at the awaited one.
    #[doc(hidden)]
    pub fn leave_step_to_run(&self, position: usize) {
        self.with_waiting(position, WaitingStep::leave_to_run);
    }

    /// The time until which a step waits for its fact, once it has begun to wait.
    #[doc(hidden)]
    pub fn step_waits_until(&self, position: usize) -> Option<u64> {
        self.with_waiting(position, |step| step.until_ns())?
    }

    /// Ends the wait of the step at this position, and carries it out. A run calls this if it decides by itself that
    /// the step is due.
    #[doc(hidden)]
    pub fn step_is_due(&self, position: usize) {
        self.with_waiting(position, WaitingStep::end);
        self.runner.get().and_then(Weak::upgrade).inspect(|runner| runner.run_step(position));
    }

    /// Adds advice to the reason that a report gives if the fact of a step never comes.
    #[doc(hidden)]
    pub fn advise_step(&self, position: usize, advice: &str) {
        self.inner.lock().effects.steps[position].not_begun.extend(["; ", advice]);
    }

    fn with_waiting<T>(&self, position: usize, change: fn(&mut WaitingStep) -> T) -> Option<T> {
        self.inner.lock().waiting.iter_mut().find(|step| step.position() == position).map(change)
    }

    /// Whether a checker has reported a violation.
    pub fn has_violation(&self) -> bool {
        self.inner.lock().violation.is_some()
    }

    /// Completes when a checker reports a violation.
    pub async fn violated(&self) {
        loop {
            let notified = self.violated.notified();
            if self.has_violation() {
                return;
            }
            notified.await;
        }
    }

    /// Gives access to the state that the run needs.
    pub fn with_state<T>(&self, look: impl FnOnce(&mut S::State) -> T) -> T {
        look(&mut self.inner.lock().state)
    }

    /// Gives access to the state that all checkers share.
    pub fn with_context<T>(&self, look: impl FnOnce(&S::Context) -> T) -> T {
        look(self.inner.lock().checks.context())
    }

    /// Runs the checks that are possible only at the end of the run.
    pub fn finish(&self, at: Stamp) {
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        if inner.violation.is_none()
            && let Some(violation) = inner.checks.finish().cloned()
        {
            inner.violation = Some(ViolationRecord { violation, step: at.step, time_ns: at.time_ns });
        }
    }

    /// Ends the run with a violation that no checker can see, such as a missed expectation of the plan.
    #[doc(hidden)]
    pub fn violate(&self, violation: Violation, at: Stamp) {
        let violation = Violation { time_ns: at.time_ns, ..violation };
        self.inner.lock().violation.get_or_insert(ViolationRecord { violation, step: at.step, time_ns: at.time_ns });
        self.violated.notify_waiters();
    }

    /// The steps so far that have begun, and did nothing.
    #[doc(hidden)]
    pub fn refused_steps(&self) -> Vec<IdleStep> {
        let effects = &self.inner.lock().effects;
        effects.idle().into_iter().filter(|idle| effects.steps[idle.step - 1].has_begun).collect()
    }

    /// Adds to a cost of the run, such as the number of messages.
    pub fn add_cost(&self, name: &str, amount: u64) {
        *self.inner.lock().costs.entry(name.to_owned()).or_default() += amount;
    }

    /// The numbers of each checker so far.
    pub fn tallies(&self) -> Vec<Tally> {
        self.inner.lock().checks.tallies()
    }

    /// The record of the run.
    pub fn recorded(&self) -> RecordedRun {
        let Record { mut run, evidence, .. } = self.take_record();
        evidence.write(&mut run.coverage.points_reached);
        run
    }

    /// The record of the run, with its evidence and its failures as data.
    #[doc(hidden)]
    pub fn take_record(&self) -> Record {
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        let coverage = inner.counters.finish(inner.state.take_abstract_states());
        let mut evidence = Evidence::default();
        evidence.extend(inner.effects.late());
        let mut idle_steps = inner.effects.idle();
        // A violation ends the run early, so reports do not blame the plan for the steps that did nothing.
        if inner.violation.is_some() {
            evidence.extend(idle_steps.drain(..).map(|idle| (Row::Needless(idle.step), 1)));
        }
        let whole = inner.whole.take().map(|whole| (whole.is_asked, whole.lines(inner.violation.as_ref())));
        let (asked, story) = match whole {
            Some((true, lines)) => (Some(lines), None),
            Some((false, timeline)) if inner.violation.is_some() => {
                (None, Some(Box::new(Story { timeline, ..Story::default() })))
            }
            _ => (None, None),
        };
        let reached = inner.checks.tallies().into_iter().filter(|tally| tally.reached > 0);
        let run = RecordedRun {
            violation: inner.violation.clone(),
            triggers: inner.triggers.counts(&coverage.points_reached),
            events: inner.seq,
            checks_reached: reached.map(|tally| tally.check).collect(),
            operations: inner.operations,
            faults: inner.faults.clone(),
            costs: inner.costs.clone().into_iter().chain(inner.counters.waiting()).collect(),
            idle_steps,
            is_idle: inner.effects.prove_nothing(),
            coverage,
            last_events: inner.ring.lines(&inner.state, inner.timeline.began_ns.unwrap_or_default()),
            timeline: match (asked, &inner.violation) {
                (Some(lines), _) => lines,
                (None, Some(violation)) => inner.timeline.lines(violation, &inner.state, &inner.effects),
                (None, None) => Vec::new(),
            },
            file: inner.file.take(),
            began_ns: inner.timeline.began_ns.unwrap_or_default(),
            history: inner
                .recording
                .take()
                .map(|recording| Box::new(recording.history(inner.violation.as_ref(), &inner.state))),
        };
        Record { run, evidence, failures: inner.checks.failures().to_vec(), story }
    }

    /// Records an event that the simulator reports.
    pub fn simulator(&self, node: NodeId, incarnation: u32, at: Stamp, event: SimulatorEvent) {
        self.record(node, incarnation, at, Body::Simulator(event));
    }

    /// Records an event, and carries out the steps that waited for it.
    pub fn record(&self, node: NodeId, incarnation: u32, at: Stamp, body: Body<S>) {
        let mut due = Vec::new();
        {
            let mut inner = self.inner.lock();
            let inner = &mut *inner;
            if let Some(stop_at_ns) = self.stop_at_ns
                && let Some(began_ns) = inner.timeline.began_ns
                && at.time_ns >= began_ns + stop_at_ns
            {
                halt::halt(at.time_ns - began_ns);
            }
            if inner.violation.is_some() {
                return;
            }
            inner.seq += 1;
            let event = Event { seq: inner.seq, time_ns: at.time_ns, node, incarnation, body };
            if let Some(file) = &mut inner.file {
                file::write_event(&event, file).expect("writing to memory does not fail");
            }
            if let Some(recording) = &mut inner.recording {
                recording.event(at.step, event.clone());
            }
            match &event.body {
                Body::Client(event) => {
                    inner.operations += u64::from(event.ends().is_some_and(|(_, succeeded)| succeeded));
                }
                body => {
                    for step in &mut inner.waiting {
                        if let Some(position) = step.is_due(node, body, at.time_ns) {
                            due.push(position);
                        }
                    }
                }
            }
            inner.triggers.on(&event);
            inner.triggers.begin_marks(&|mark| inner.counters.hits(mark));
            inner.state.on(&event);
            if let Some(whole) = &mut inner.whole {
                whole.event(&event, &inner.state, !due.is_empty());
            }
            inner.counters.on(&event);
            inner.timeline.on(&event, !due.is_empty());
            if let Some(violation) = inner.checks.on(&event) {
                inner.violation =
                    Some(ViolationRecord { violation: violation.clone(), step: at.step, time_ns: at.time_ns });
                self.violated.notify_waiters();
            }
            inner.ring.push(at.step, event);
        }
        if !due.is_empty()
            && let Some(runner) = self.runner.get().and_then(Weak::upgrade)
        {
            due.into_iter().for_each(|step| runner.run_step(step));
        }
    }
}
