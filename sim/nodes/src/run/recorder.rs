//! Connects the event recorder of a run with the simulator.

use std::{
    fmt::Debug,
    ops::Deref,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use env::{Env, EventSink};
use harness::{
    Body, Plan, System,
    event::{NodeId, SimulatorEvent},
    evidence::{Evidence, Row, Term},
    recorder::EventRecorder,
};

use super::{costs::Counts, translate};
use crate::{
    Handle, Observer, ProcessId, TraceStep,
    event::{Event, Stamp, SystemEvent},
    lock::Mutex,
    process::Injected,
    task::outside_process,
};

/// Records the events of a simulated run.
pub struct Recorder<S: System> {
    events: Arc<EventRecorder<S>>,
    /// The facts of each process that the recorded events can name.
    fact_counts: Vec<FactCounts>,
    /// Whether the run reports the starts of processes itself, with their releases.
    pub(crate) reports_starts: AtomicBool,
    /// Whether facts are only counted, and no longer reach the checkers.
    pub(crate) hides_facts: AtomicBool,
    /// Whether the trace keeps the contents of facts, for printing.
    detailed: bool,
    /// Whether the run is made for a report.
    wants_messages: bool,
    costs: Counts,
    /// The rows that the run adds to its outcome.
    evidence: Mutex<Evidence>,
    /// Sees each frame, with its sender and its receiver.
    pub(crate) frame_watcher: OnceLock<FrameWatcher>,
}

type FrameWatcher = Box<dyn Fn(ProcessId, ProcessId, &[u8]) + Send + Sync>;

#[derive(Default)]
struct FactCounts {
    all: AtomicU64,
    /// The facts on which a checker tested its property. A system that manages its processes does not count them.
    checked: AtomicU64,
}

impl<S: System> Recorder<S> {
    /// Connects a recorder for a run with this number of processes. `detailed` makes the trace keep
    /// the contents of facts.
    pub fn new(events: Arc<EventRecorder<S>>, processes: usize, detailed: bool) -> Arc<Self> {
        let wants_messages = events.wants_messages();
        let fact_counts = (0..processes).map(|_| FactCounts::default()).collect();
        let reports_starts = AtomicBool::new(S::MANAGES_PROCESSES);
        let (costs, evidence, frame_watcher, hides_facts) = Default::default();
        Arc::new(Self {
            events,
            fact_counts,
            reports_starts,
            hides_facts,
            detailed,
            wants_messages,
            costs,
            evidence,
            frame_watcher,
        })
    }

    /// Adds a row to the evidence of the run, unless it has that row.
    pub(crate) fn note(&self, row: Row) {
        self.evidence.lock().set(row, 1);
    }

    /// Adds a sentence that even a short summary prints.
    pub(crate) fn notice(&self, sentence: &str) {
        self.note(Row::Notice(Term::of_words(sentence)));
    }

    pub(super) fn add_evidence_to(&self, evidence: &mut Evidence) {
        evidence.extend(self.evidence.lock().rows().map(|(row, count)| (row.clone(), count)));
    }

    /// The environment of one incarnation, with the failpoints of the system and the defects of the
    /// plan. The recorder receives the facts that the process reports.
    pub fn env(self: &Arc<Self>, handle: &Handle, plan: &Plan<S>) -> Env<S::Fact> {
        let sink = ProcessSink { handle: handle.clone(), recorder: self.clone() };
        let seed = handle.stream("points").next_u64();
        let env = handle.env(sink.clone()).with_points(S::failpoints(), seed, Arc::new(sink));
        for id in plan.defects.iter().chain(&plan.test_defects) {
            // The parser has checked the names. A test defect of the worker process has no switch
            // here.
            let _ = env.points.enable_defect_id(id);
        }
        self.watch_failpoints(env.points.clone());
        env
    }

    /// Records a fact that a process reports.
    pub fn fact(&self, handle: &Handle, fact: S::Fact) {
        // The recorder keeps a copy, so that the process's heap does not depend on how long it does.
        outside_process(|| self.record_fact(handle, fact.clone()));
    }

    fn record_fact(&self, handle: &Handle, fact: S::Fact) {
        let event = || SystemEvent {
            name: S::fact_name(&fact),
            digest: S::fact_digest(&fact),
            detail: self.detailed.then(|| Arc::new(fact.clone()) as Arc<dyn Debug + Send + Sync>),
        };
        // The facts of a dead incarnation have no stamp.
        if let Some(at) = handle.record_with(event) {
            let is_checked = !self.hides_facts.load(Relaxed)
                && self.events.record_fact(node_id(handle.id()), handle.incarnation(), stamp(at), fact);
            if let Some(FactCounts { all, checked }) = self.fact_counts.get(handle.id().number() as usize) {
                all.store(all.load(Relaxed) + 1, Relaxed);
                checked.store(checked.load(Relaxed) + u64::from(is_checked), Relaxed);
            }
        }
    }

    pub(crate) fn fact_count(&self, process: ProcessId) -> u64 {
        self.fact_counts[process.number() as usize].all.load(Relaxed)
    }

    pub(crate) fn checked_fact_count(&self, process: ProcessId) -> u64 {
        self.fact_counts[process.number() as usize].checked.load(Relaxed)
    }

    /// Records an event that a client reports. `name` and `digest` identify it in the trace.
    pub fn client(&self, handle: &Handle, name: &'static str, digest: u64, event: S::ClientEvent) {
        outside_process(|| {
            let detail = self.detailed.then(|| Arc::new(event.clone()) as Arc<dyn Debug + Send + Sync>);
            if let Some(at) = handle.record(SystemEvent { name, digest, detail }) {
                self.events.record(node_id(handle.id()), handle.incarnation(), stamp(at), Body::Client(event.clone()));
            }
        });
    }

    /// Records the frame of this step, if it has one.
    fn message(&self, step: &TraceStep) {
        let Event::Frame(frame) = &step.event else { return };
        let (ends, times) = ((node_id(frame.from), node_id(frame.to)), (stamp(frame.sent), stamp(step.stamp())));
        let frame = frame.clone();
        self.events.message(frame.number, ends, times, frame.fate, Box::new(move || frame.description()));
    }

    /// Passes the costs of the run to the harness.
    pub(super) fn report_costs(&self) {
        self.costs.named().for_each(|(name, amount)| self.add_cost(name, amount));
    }

    /// Records an event about a process that the run itself caused.
    pub fn simulator(&self, at: Stamp, process: ProcessId, incarnation: u32, event: SimulatorEvent) {
        outside_process(|| self.events.simulator(node_id(process), incarnation, stamp(at), event));
    }
}

/// Converts a stamp to the type of the harness.
fn stamp(at: Stamp) -> harness::recorder::Stamp {
    harness::recorder::Stamp { step: at.step, time_ns: at.true_ns }
}

pub(super) fn node_id(process: ProcessId) -> NodeId {
    NodeId::try_from(process.number()).unwrap_or(0)
}

impl<S: System> Deref for Recorder<S> {
    type Target = EventRecorder<S>;

    fn deref(&self) -> &EventRecorder<S> {
        &self.events
    }
}

impl<S: System> Observer for Recorder<S> {
    fn observe(&self, step: &TraceStep) {
        self.costs.on(step);
        if let (Some(watch), Event::Frame(frame)) = (self.frame_watcher.get(), &step.event) {
            watch(frame.from, frame.to, &frame.bytes);
        }
        if self.wants_messages {
            self.message(step);
        }
        if translate::is_no_event(step) {
            return;
        }
        if let Some(fault) = translate::fault(step) {
            self.fault(fault);
        }
        if translate::is_failed_sync(step) {
            self.fault(harness::losses::FAILED_SYNC);
        }
        if let Some(event) = translate::event(step, !self.reports_starts.load(Relaxed)) {
            assert!(
                usize::from(node_id(step.process)) < self.fact_counts.len(),
                "the run has a process that `RunConfig::nodes` does not name; add it with `RunConfig::with_process`"
            );
            let at = Stamp { step: step.number, true_ns: step.true_ns };
            self.simulator(at, step.process, step.incarnation, event);
        }
    }
}

/// Receives the facts and the fired failpoints of a process.
struct ProcessSink<S: System> {
    handle: Handle,
    recorder: Arc<Recorder<S>>,
}

impl<S: System> Clone for ProcessSink<S> {
    fn clone(&self) -> Self {
        ProcessSink { handle: self.handle.clone(), recorder: self.recorder.clone() }
    }
}

impl<S: System> EventSink<S::Fact> for ProcessSink<S> {
    fn emit(&self, fact: S::Fact) {
        self.recorder.fact(&self.handle, fact);
    }
}

impl<S: System> failpoints::Observer for ProcessSink<S> {
    fn fired(&self, site: &'static failpoints::Site, action: &failpoints::Action, _hit: u64) {
        if matches!(action, failpoints::Action::Return(_)) {
            self.handle.note_injected(Injected::Failpoint(site.name()));
        }
        outside_process(|| self.recorder.failpoint_fired(node_id(self.handle.id()), stamp(self.handle.stamp()), site));
    }
}
