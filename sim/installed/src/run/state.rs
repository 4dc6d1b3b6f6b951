//! The state that all components of a run share: the simulated cluster, the event recorder and the agenda of scheduled
//! tasks. `run/components` borrows it, and it knows nothing about them.
//!
//! Machines are identified by index. A `host` is any simulated machine, and a `node` is one that runs a server. Nodes
//! come first, so a node's index is also its `host`. A `position` is the index of a step in the plan, whereas the plan
//! itself numbers its steps from 1.

mod agenda;
mod command_error;
mod error;
pub mod event_feed;
mod events;
mod excuses;
mod io_error;
mod journal;
mod no_effect;
mod observer;
mod phase;
mod reported;
mod starts;
mod steps;
mod stop;
mod task;
mod timing;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};

use harness::{
    Plan, RunOptions,
    event::Header,
    evidence::Row,
    plan::Nanos,
    recorder::{EventRecorder, StepRunner},
};
use machine::cluster::{Cluster, Lineage};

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
    facts::excuse::ActiveExcuses,
    spec::{Installed, SystemFile, machines::Machines, secrets::Mask},
};

/// How often, in simulated time, the run polls for changes that cause no event, such as a new line in a log file, a
/// newly opened port or the exit of a background process.
pub const BACKGROUND_POLL_INTERVAL: Nanos = Nanos::millis(25);

/// The state that all components share: the simulated machines, the recorded events and the scheduled tasks.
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
    /// The machine whose event made a step due, by position.
    reporters: BTreeMap<usize, usize>,
    /// The node that last reported each entry of `facts`.
    last_reporters: BTreeMap<usize, usize>,
    /// The number of those facts that each host has reported.
    fact_counts: BTreeMap<usize, u64>,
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
    /// Whether the latest start has reported the fact of its `ready` key.
    has_reported_ready: bool,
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
            event_feed: EventFeed::for_system(&system.operator),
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
            reporters: BTreeMap::new(),
            last_reporters: BTreeMap::new(),
            fact_counts: BTreeMap::new(),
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
