//! The event recorder: numbers each event of a run, and forwards it to everything that consumes events.
//!
//! Each event goes to the checkers, the triggers, the steps that are waiting for an event, and the system's own run
//! state. The first violation ends the recording, so later events are dropped.
//!
//! A waiting step takes effect before the call that reported its event returns. The recorder releases its lock first,
//! because steps report events of their own.
//!
//! | module | contents |
//! |---|---|
//! | `steps` | the recorder's methods that track the plan's steps |
//! | `waiting` | matches events against the steps that wait for them |
//! | `effects` | tracks which steps had an effect |
//! | [`coverage`] | counts what the run reached |
//! | `rare_facts` | the facts that a report adds to those that the system lists |
//! | `recent_events` | the last few events, for failure messages |
//! | `timeline` | the short timeline that the terminal shows for a failure |
//! | `full_timeline` | the unabridged timeline |
//! | `withheld` | adds the failures that a system reports only at the end |
//! | [`halt`] | halts a run for a debugger |

pub mod coverage;
mod effects;
pub(crate) mod full_timeline;
pub mod halt;
mod rare_facts;
mod recent_events;
mod steps;
pub mod timeline;
mod waiting;
pub mod withheld;

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock, Weak},
};

use parking_lot::Mutex;
use tokio::sync::Notify;

pub use coverage::{Asked, Coverage, LeftOut, Target};
pub use effects::IdleStep;

use self::{
    coverage::Counters, effects::Effects, full_timeline::FullTimeline, rare_facts::RareFacts,
    recent_events::RecentEvents, timeline::Timeline, waiting::WaitingStep, withheld::LaterViolations,
};
use crate::{
    account::{
        MessageEnd, RunHistory,
        recording::{Describe, Recording},
    },
    aiming,
    check::{Checks, Tally, UnknownCheck, Violation},
    costs::Costs,
    event::{Body, Event, Header, NodeId, SimulatorEvent, file},
    evidence::{Evidence, Row},
    failure::ReportedFailure,
    outcome::Story,
    plan::{FactSpec, Plan},
    run::RunOptions,
    system::{ClientEvent as _, Context as _, State as _, System},
    trigger::Triggers,
};

/// Executes plan steps for the recorder, when the events that they wait for occur.
pub trait StepRunner: Send + Sync {
    /// Executes the step at index `position` in the plan, because the event that it waited for was just reported.
    fn run_step(&self, position: usize);
}

/// The point in a run at which something happened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// The number of the step in the simulator's trace. This is not a step of the plan.
    pub step: u64,
    /// The true simulated time since the run began.
    pub time_ns: u64,
}

/// Receives the events of one run, checks them, and collects the data for the run's result.
pub struct EventRecorder<S: System> {
    inner: Mutex<Inner<S>>,
    /// Executes a waiting step when its event occurs.
    runner: OnceLock<Weak<dyn StepRunner>>,
    /// Wakes the tasks that wait in [`EventRecorder::violated`].
    violated: Notify,
    /// The time at which to halt the run for a debugger, measured from when the plan's steps began.
    stop_at_ns: Option<u64>,
    /// Whether the run will be repeated before its last events are shown, unless it has a violation.
    is_brief: bool,
}

/// The mutable state of an [`EventRecorder`], behind its lock: the consumers of events, and the run's statistics.
struct Inner<S: System> {
    /// The sequence number of the latest event, which is also the number of events so far.
    seq: u64,
    checks: Checks<S>,
    /// Counts the events that the run must reach to count as a pass.
    triggers: Triggers<S>,
    /// The plan's steps that have an `on` condition, whether or not they are waiting right now.
    waiting: Vec<WaitingStep>,
    /// The system's own view of the run, such as the current leaders. Every event updates it.
    state: S::State,
    /// The last few events, which are shown if the run fails.
    recent_events: RecentEvents<S>,
    /// The short timeline, which is shown if the run fails.
    timeline: Timeline<S>,
    rare_facts: RareFacts<S>,
    /// The unabridged timeline. `None` unless the run's options call for it.
    full_timeline: Option<FullTimeline>,
    /// The first violation. Once it is set, further events are dropped.
    violation: Option<ViolationRecord>,
    /// The further violations of a checker that looks past the first one.
    later: LaterViolations<S>,
    /// The number of client operations that succeeded.
    successful_operations: u64,
    /// How often each kind of fault took effect.
    faults: BTreeMap<String, u64>,
    /// The totals that `compare` examines, such as the number of messages.
    costs: Costs,
    /// Whether each step of the plan had an effect.
    effects: Effects,
    /// How often the run reached each kind of event, operation, step and failpoint.
    counters: Counters<S>,
    /// The contents of the run's event file so far. `None` unless the run's options ask for one.
    event_file: Option<Vec<u8>>,
    /// All events and network messages, for the HTML report. `None` unless the run's options ask for a report.
    recording: Option<Recording<S>>,
    /// The targets for faults. `None` unless this is a recording run.
    targets: Option<aiming::Recording>,
}

/// A violation, and the point in the run at which it was detected.
#[derive(Clone, Debug)]
pub struct ViolationRecord {
    /// The violation that was reported.
    pub violation: Violation,
    /// The number of the step in the simulator's trace. This is not a step of the plan.
    pub step: u64,
    /// The true simulated time since the run began.
    pub time_ns: u64,
}

/// Everything that the recorder collected during a run.
pub struct RecordedRun {
    /// The first violation, if there was one.
    pub violation: Option<ViolationRecord>,
    /// Each of the plan's triggers (the events that a run must reach to count as a pass), and how often the run reached
    /// it.
    pub triggers: Vec<(String, u64)>,
    /// The number of events.
    pub events: u64,
    /// The checkers that had at least one event to check.
    pub checks_reached: Vec<String>,
    /// The number of client operations that succeeded.
    pub operations: u64,
    /// The run's measured costs, such as the number of messages.
    pub costs: Costs,
    /// How often each kind of fault took effect.
    pub faults: BTreeMap<String, u64>,
    /// The steps that had no effect. Empty after a violation, because that ends the run early.
    pub idle_steps: Vec<IdleStep>,
    /// Whether the run proves nothing, because none of the plan's faults had an effect. For a plan without faults, this
    /// says whether none of its commands had one.
    pub is_idle: bool,
    /// The facts, failpoints and states that the run reached.
    pub coverage: Coverage,
    /// The last few events, one line each.
    pub last_events: Vec<String>,
    /// The lines of the timeline. Empty if the run passed, unless the options asked for the full timeline.
    pub timeline: Vec<String>,
    /// The contents of the event file, if the options asked for one.
    pub file: Option<Vec<u8>>,
    /// The time at which the plan's steps began.
    pub began_ns: u64,
    /// The data for the HTML report, if the options asked for one.
    pub history: Option<Box<RunHistory>>,
    /// Typed rows that say what the run did and checked. The system adds its own rows later.
    pub evidence: Evidence,
    /// The failures that the checkers found.
    pub failures: Vec<ReportedFailure>,
    /// The detailed account of the failure for its report. The recorder fills in only the full timeline, and the system
    /// adds the rest. This is `None` unless a run of a system file failed while collecting data for a report.
    pub story: Option<Box<Story>>,
    /// The targets for faults, if the options asked for them.
    pub targets: Option<Box<aiming::Recording>>,
}

impl<S: System> Inner<S> {
    /// Returns the list of events and messages for the HTML report, so that the caller can add to it. Returns `None` if
    /// no report was requested, or after a violation.
    fn active_recording(&mut self) -> Option<&mut Recording<S>> {
        if self.violation.is_none() { self.recording.as_mut() } else { None }
    }

    /// Renders the timeline at the end of a run. Returns the lines for [`RecordedRun::timeline`], and the value for
    /// [`RecordedRun::story`].
    ///
    /// A full timeline that the user asked for replaces the short one. A full timeline that was only collected in case
    /// of a failure is returned in the [`Story`] for the report, if the run did fail.
    fn take_timelines(&mut self) -> (Vec<String>, Option<Box<Story>>) {
        let mut story = None;
        if let Some(full_timeline) = self.full_timeline.take() {
            let was_requested = full_timeline.was_requested;
            let lines = full_timeline.into_lines(self.violation.as_ref());
            if was_requested {
                return (lines, None);
            }
            if self.violation.is_some() {
                story = Some(Box::new(Story { timeline: lines, ..Story::default() }));
            }
        }

        let short_lines = match &self.violation {
            Some(violation) => self.timeline.lines(violation, &self.state, &self.effects),
            None => Vec::new(),
        };
        (short_lines, story)
    }
}

impl<S: System> EventRecorder<S> {
    /// Creates the recorder for one run of `plan`. Fails if `options` disables a checker that does not exist.
    pub fn new(plan: &Plan<S>, header: &Header, options: &RunOptions) -> Result<Arc<Self>, UnknownCheck> {
        let checks: Checks<S> = if options.without_any_check {
            Checks::none(header).with_plan(plan)
        } else {
            Checks::without(header, &[&options.without_checks[..], &plan.without_checks].concat())?.with_plan(plan)
        };

        let mut event_file = if options.events.is_some() { Some(Vec::new()) } else { None };
        if let Some(bytes) = &mut event_file {
            file::write_header(header, bytes).expect("writing to memory does not fail");
        }

        let facts: Arc<[FactSpec]> = S::facts().into();
        let mut counters = Counters::new(facts.clone());
        counters.failpoint_sets.push(checks.context().points());
        let recording = options.report.then(|| Recording::new(header.nodes.clone(), facts.clone()));

        Ok(Arc::new(Self {
            inner: Mutex::new(Inner {
                seq: 0,
                checks,
                triggers: Triggers::with_processes(&plan.trigger, &facts, &header.nodes),
                waiting: waiting::waiting_steps(plan, header, &facts),
                state: S::State::new(header),
                recent_events: RecentEvents::new(header.nodes.clone(), facts.clone()),
                full_timeline: FullTimeline::new(plan, header, options, facts.clone()),
                rare_facts: RareFacts::new(header.nodes.len(), facts.len()),
                timeline: Timeline::new(header.nodes.clone(), facts),
                violation: None,
                later: LaterViolations::default(),
                successful_operations: 0,
                faults: BTreeMap::new(),
                costs: Costs::new(),
                effects: Effects::new(plan),
                counters,
                event_file,
                recording,
                targets: options.targets.then(aiming::Recording::default),
            }),
            runner: OnceLock::new(),
            violated: Notify::new(),
            stop_at_ns: options.stop_at_ns,
            is_brief: options.without_hash,
        }))
    }

    /// Records an event, forwards it to the checkers and the other consumers, and then executes the steps that were
    /// waiting for it. After the first violation, events are dropped.
    pub fn record(&self, node: NodeId, incarnation: u32, at: Stamp, body: Body<S>) {
        self.record_event(node, incarnation, at, body, false);
    }

    /// Like [`Self::record`] for a fact. Unless the system manages its processes, it returns whether a checker tested
    /// its property on it.
    pub fn record_fact(&self, node: NodeId, incarnation: u32, at: Stamp, fact: S::Fact) -> bool {
        self.record_event(node, incarnation, at, Body::Node(fact), !S::MANAGES_PROCESSES)
    }

    fn record_event(&self, node: NodeId, incarnation: u32, at: Stamp, body: Body<S>, notes_checks: bool) -> bool {
        let mut due_steps = Vec::new();
        let is_checked;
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
                inner.check_later_event(node, incarnation, at.time_ns, body);
                return false;
            }

            inner.seq += 1;
            let event = Event { seq: inner.seq, time_ns: at.time_ns, node, incarnation, body };
            if let Some(event_file) = &mut inner.event_file {
                file::write_event(&event, event_file).expect("writing to memory does not fail");
            }
            if let Some(recording) = &mut inner.recording {
                recording.event(at.step, event.clone());
            }

            if let Some(targets) = &mut inner.targets {
                targets.add(&event);
            }

            match &event.body {
                Body::Client(client_event) => {
                    if let Some((_, succeeded)) = client_event.ends()
                        && succeeded
                    {
                        inner.successful_operations += 1;
                    }
                }
                body => {
                    for step in &mut inner.waiting {
                        if let Some(position) = step.on_event(node, body, at.time_ns) {
                            due_steps.push(position);
                        }
                    }
                }
            }
            let is_awaited = !due_steps.is_empty();

            inner.triggers.on(&event);
            inner.triggers.start_counting_marks(&|mark| inner.counters.hits(mark));
            inner.state.on(&event);
            if let Some(full_timeline) = &mut inner.full_timeline {
                full_timeline.on_event(&event, &inner.state, is_awaited);
            }
            inner.counters.on_event(&event);
            inner.timeline.on_event(&event, is_awaited);
            inner.rare_facts.on_event(&event);

            let reached_before = notes_checks.then(|| inner.checks.reached());
            if let Some(violation) = inner.checks.on(&event) {
                inner.violation =
                    Some(ViolationRecord { violation: violation.clone(), step: at.step, time_ns: at.time_ns });
                self.violated.notify_waiters();
            }
            is_checked = reached_before.is_some_and(|before| before != inner.checks.reached());
            inner.recent_events.push(at.step, event);
        }

        // The lock must be released here, because steps report events of their own.
        if !due_steps.is_empty()
            && let Some(runner) = self.runner.get().and_then(Weak::upgrade)
        {
            for position in due_steps {
                runner.run_step(position);
            }
        }
        is_checked
    }

    /// Records an event that the simulator reports. See [`EventRecorder::record`].
    pub fn simulator(&self, node: NodeId, incarnation: u32, at: Stamp, event: SimulatorEvent) {
        self.record(node, incarnation, at, Body::Simulator(event));
    }

    /// Counts a fault of the given kind that took effect.
    pub fn fault(&self, kind: &str) {
        let mut inner = self.inner.lock();
        // Unlike `entry`, this allocates the key only the first time.
        if let Some(count) = inner.faults.get_mut(kind) {
            *count += 1;
        } else {
            inner.faults.insert(kind.to_owned(), 1);
        }
    }

    /// Records that a failpoint fired in a process. This also counts as a fault.
    pub fn failpoint_fired(&self, node: NodeId, at: Stamp, site: &'static failpoints::Site) {
        self.fault(site.name());
        let mut inner = self.inner.lock();
        *inner.counters.failpoints_fired.entry(site.name()).or_default() += 1;
        if let Some(recording) = inner.active_recording() {
            recording.failpoint(node, at, site.name());
        }
    }

    /// Registers a process's failpoints and coverage marks, so that their hit counts go into the run's coverage.
    pub fn watch_failpoints(&self, points: failpoints::Points) {
        self.inner.lock().counters.failpoint_sets.push(points);
    }

    /// Returns whether the failpoint with this name fired in any process so far.
    pub fn has_fired(&self, site: &str) -> bool {
        self.inner.lock().counters.failpoints_fired.contains_key(site)
    }

    /// Returns whether the run collects data for an HTML report. Only then does [`EventRecorder::message`] do anything.
    pub fn wants_messages(&self) -> bool {
        self.inner.lock().recording.is_some()
    }

    /// Records what happened to a network message, for the HTML report.
    ///
    /// `number` identifies the message across calls. `ends` are its sender and its receiver. `times` are when it was
    /// sent, and the current time. `end` says what happened to it, such as being delivered or dropped, and `describe`
    /// produces the text for its content.
    pub fn message(
        &self,
        number: u64,
        ends: (NodeId, NodeId),
        times: (Stamp, Stamp),
        end: MessageEnd,
        describe: Describe,
    ) {
        if let Some(recording) = self.inner.lock().active_recording() {
            recording.message(number, ends, times, end, describe);
        }
    }

    /// Counts a request of the given kind, for the run's coverage.
    pub fn asked(&self, kind: &'static str) {
        self.inner.lock().counters.count_request(kind);
    }

    /// Counts a successful request of the given kind, for the run's coverage.
    pub fn succeeded(&self, kind: &'static str) {
        self.inner.lock().counters.count_success(kind);
    }

    /// Adds `amount` to one of the run's costs, such as the number of messages.
    pub fn add_cost(&self, name: &str, amount: u64) {
        *self.inner.lock().costs.entry(name.to_owned()).or_default() += amount;
    }

    /// Calls `access` with the system's run state, such as the current leaders. `access` must not use the recorder.
    pub fn with_state<T>(&self, access: impl FnOnce(&mut S::State) -> T) -> T {
        access(&mut self.inner.lock().state)
    }

    /// Calls `access` with the state that all checkers share. `access` must not use the recorder.
    pub fn with_context<T>(&self, access: impl FnOnce(&S::Context) -> T) -> T {
        access(self.inner.lock().checks.context())
    }

    /// Calls `access` with the targets for faults, if this is a recording run. `access` must not use the recorder.
    pub fn with_targets<T>(&self, access: impl FnOnce(&mut aiming::Recording) -> T) -> Option<T> {
        self.inner.lock().targets.as_mut().map(access)
    }

    /// Returns each checker's statistics so far, such as how many events it had to check.
    pub fn tallies(&self) -> Vec<Tally> {
        self.inner.lock().checks.tallies()
    }

    /// Returns how often all checkers together have tested their properties.
    pub fn reached(&self) -> u64 {
        self.inner.lock().checks.reached()
    }

    /// Returns whether a violation was reported so far.
    pub fn has_violation(&self) -> bool {
        let inner = self.inner.lock();
        inner.violation.is_some() && !inner.later.is_looking()
    }

    /// Waits until a violation is reported.
    pub async fn violated(&self) {
        loop {
            // Subscribe before checking, so that a violation in between is not missed.
            let notified = self.violated.notified();
            if self.has_violation() {
                return;
            }
            notified.await;
        }
    }

    /// Ends the run with a violation that no checker can detect, such as an unmet `expect` step. An earlier violation
    /// takes precedence.
    pub fn report_violation(&self, violation: Violation, at: Stamp) {
        let violation = Violation { time_ns: at.time_ns, ..violation };
        self.inner.lock().violation.get_or_insert(ViolationRecord { violation, step: at.step, time_ns: at.time_ns });
        self.violated.notify_waiters();
    }

    /// Shows an earlier event in the short timeline, because it explains a violation that was found later.
    pub fn add_to_timeline(&self, node: NodeId, time_ns: u64, body: Body<S>) {
        self.inner.lock().timeline.add_unless_shown(Event { seq: 0, time_ns, node, incarnation: 0, body });
    }

    /// Runs the checks that are only possible at the end of the run, unless there already is a violation.
    pub fn finish(&self, at: Stamp) {
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        if inner.violation.is_none()
            && let Some(violation) = inner.checks.finish().cloned()
        {
            inner.violation = Some(ViolationRecord { violation, step: at.step, time_ns: at.time_ns });
        }
    }

    /// Takes everything that was collected during the run. Call it once, when the run is over.
    pub fn recorded(&self) -> RecordedRun {
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        let coverage = inner.counters.finish(inner.state.take_abstract_states());

        let mut evidence = Evidence::default();
        evidence.extend(inner.effects.late_steps());
        let mut idle_steps = inner.effects.idle_steps();
        // A violation ends the run early, so steps without an effect are not a flaw in the plan. They only show that
        // the failure does not need them.
        if inner.violation.is_some() {
            evidence.extend(idle_steps.drain(..).map(|idle| (Row::Needless(idle.step), 1)));
        }

        for event in inner.violation.iter().flat_map(|record| inner.rare_facts.select(&record.violation)) {
            inner.timeline.insert(event);
            if let Some(recording) = &mut inner.recording {
                recording.rare_facts.insert(event.seq);
            }
        }
        let (timeline, story) = inner.take_timelines();
        let began_ns = inner.timeline.began_ns.unwrap_or_default();
        let reached_checks = inner.checks.tallies().into_iter().filter(|tally| tally.reached > 0);
        RecordedRun {
            violation: inner.violation.clone(),
            triggers: inner.triggers.counts(&coverage.points_reached),
            events: inner.seq,
            checks_reached: reached_checks.map(|tally| tally.check).collect(),
            operations: inner.successful_operations,
            faults: inner.faults.clone(),
            costs: inner.costs.clone().into_iter().chain(inner.counters.client_waiting_cost()).collect(),
            idle_steps,
            is_idle: inner.effects.is_vacuous(),
            coverage,
            last_events: match &inner.violation {
                None if self.is_brief => Vec::new(),
                _ => inner.recent_events.lines(&inner.state, began_ns),
            },
            timeline,
            file: inner.event_file.take(),
            began_ns,
            history: inner
                .recording
                .take()
                .map(|recording| Box::new(recording.history(inner.violation.as_ref(), &inner.state))),
            evidence,
            failures: inner.checks.failures().to_vec(),
            story,
            targets: inner.targets.take().map(Box::new),
        }
    }
}
