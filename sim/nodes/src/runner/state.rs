//! The processes of a run, and the operations that start, stop and heal them.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    panic::Location,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use env::Env;
use harness::{
    System,
    event::{FileLeft, SimulatorEvent},
    evidence::Row,
    limits::Limit,
    plan::Nanos,
    system::Setup as _,
    verdict,
};
use tracing::Instrument as _;

use super::{Machine, Times, knobs};
use crate::{
    Exit, Handle, ProcessId,
    disk::CrashKeep,
    event::Cause,
    lock::Mutex,
    run::{Run, Steps},
    task::outside_process,
};

/// The name of the process that sends admin commands, if a system has one. No fault reaches it.
pub const OPERATOR: &str = cluster::OPERATOR;

/// How long a process may take to shut down, if the system manages its processes.
const STOP_LIMIT: Duration = Duration::from_secs(10);

/// All processes of one run.
pub struct Runner<S: System> {
    /// The simulation, the plan and the recorder.
    pub run: Run<S>,
    pub(crate) times: Times,
    machines: BTreeMap<String, Arc<Machine>>,
    /// Whether a rolling upgrade is under way. The next one waits for its end.
    pub(crate) is_upgrading: AtomicBool,
    /// Whether the run starts the clients again that have returned, so that they leave no gap.
    pub(crate) restarts_clients: AtomicBool,
    /// The node at which a rolling upgrade has stopped.
    pub(super) stuck_in_upgrade: Mutex<Option<String>>,
    /// The number of steps that pause the clients at the moment.
    pub(super) client_pauses: AtomicUsize,
    /// The longest time for which a fault can still have an effect after its end.
    pub(super) lingering_ns: AtomicU64,
    /// The positions of the expectations that have not been met yet.
    pub(super) open_expectations: Mutex<BTreeSet<usize>>,
    /// The position and the site of each step that has switched a failpoint on.
    pub(super) failpoint_steps: Mutex<Vec<(usize, String)>>,
    /// The process and the site of each failpoint that is on.
    pub(super) active_failpoints: Mutex<BTreeSet<(ProcessId, String)>>,
    /// The steps of the plan, if [`phases`](super::phases()) runs them.
    pub(super) steps: OnceLock<Weak<Steps<S>>>,
    /// The processes that should run, unless they are lost.
    nodes: Vec<Arc<Machine>>,
}

impl<S: System> Runner<S> {
    /// Takes over the processes of `run`, and applies the plan's [`knobs`] to their disks and links. It starts none.
    pub fn new(run: &Run<S>) -> Arc<Self> {
        Self::with_times(run, Times::new(1, Some(knobs::get(&run.plan, knobs::RECOVERS_WITHIN))))
    }

    pub(crate) fn with_times(run: &Run<S>, times: Times) -> Arc<Self> {
        let disk = knobs::disk_config(&run.plan.knobs, S::knobs());
        let mut machines = BTreeMap::new();
        for process in run.sim.processes() {
            process.disk().set_config(disk.clone());
            let machine = Arc::new(Machine::new(process));
            if !S::MANAGES_PROCESSES {
                excuse_injected_errors(run, &machine, times);
            }
            machines.insert(machine.process.name().to_string(), machine);
        }
        run.sim.fabric().set_default_link(knobs::link(&run.plan.knobs, S::knobs()));
        run.recorder.reports_starts.store(true, Relaxed);
        if run.recorder.with_targets(|_| ()).is_some() {
            run.sim.core.task_names.get_or_init(Mutex::default);
        }
        let nodes = run.plan.setup.nodes().iter().filter_map(|name| machines.get(name).cloned()).collect();
        Arc::new(Self {
            run: run.clone(),
            times,
            machines,
            is_upgrading: AtomicBool::new(false),
            restarts_clients: AtomicBool::new(false),
            stuck_in_upgrade: Mutex::default(),
            client_pauses: AtomicUsize::new(0),
            lingering_ns: AtomicU64::new(0),
            open_expectations: Mutex::default(),
            failpoint_steps: Mutex::default(),
            active_failpoints: Mutex::default(),
            steps: OnceLock::new(),
            nodes,
        })
    }

    /// The process of this name. Panics if the run has none.
    pub fn machine(&self, name: &str) -> &Arc<Machine> {
        &self.machines[name]
    }

    /// The id of the process of this name.
    pub fn id(&self, name: &str) -> ProcessId {
        self.machine(name).process.id()
    }

    /// Records an event about a process that the run itself causes.
    pub fn record(&self, process: ProcessId, event: SimulatorEvent) {
        self.run.recorder.simulator(self.run.sim.stamp_now(), process, 0, event);
    }

    /// Whether a step `pause-clients` lasts. Clients should then begin no operation.
    pub fn are_clients_paused(&self) -> bool {
        self.client_pauses.load(Relaxed) > 0
    }

    /// Whether a fault lasts, or a node is down or stopping.
    pub(crate) fn has_active_faults(&self) -> bool {
        let is_out = |machine: &Arc<Machine>| !machine.is_lost() && !self.is_up(machine.process.name());
        self.steps.get().and_then(Weak::upgrade).is_some_and(|steps| steps.has_active_faults())
            || !self.active_failpoints.lock().is_empty()
            || self.is_upgrading.load(Relaxed)
            || self.nodes.iter().any(is_out)
    }

    /// Whether no fault that ended by this time can still have an effect.
    pub(crate) fn has_outlived_faults(&self, ended_ns: u64) -> bool {
        self.run.sim.true_ns() >= ended_ns.saturating_add(self.lingering_ns.load(Relaxed))
    }

    /// Starts a process that runs `main`, unless it is lost. Kills the process first if it runs.
    ///
    /// Unless the system [manages its processes](System::MANAGES_PROCESSES), the runner restarts one that exits
    /// because of an injected error.
    #[track_caller]
    pub fn start<F, Fut>(&self, name: &str, main: F)
    where
        F: Fn(Handle, Env<S::Fact>) -> Fut + Send + Sync + 'static,
        Fut: Future + Send + 'static,
        Fut::Output: Into<Exit>,
    {
        self.start_from(Location::caller(), name, main);
    }

    /// Like [`Runner::start`], for a call on behalf of `place`.
    pub(crate) fn start_from<F, Fut>(&self, place: &'static Location<'static>, name: &str, main: F)
    where
        F: Fn(Handle, Env<S::Fact>) -> Fut + Send + Sync + 'static,
        Fut: Future + Send + 'static,
        Fut::Output: Into<Exit>,
    {
        let machine = self.machine(name).clone();
        if machine.is_lost() {
            return;
        }
        machine.count_start();
        let (recorder, plan) = (self.run.recorder.clone(), self.run.plan.clone());
        self.machine(name).process.start_from(place, move |handle| {
            let env = recorder.env(&handle, &plan);
            machine.begin(&handle, &env.points);
            let started = outside_process(|| SimulatorEvent::ProcessStarted { release: machine.release().into() });
            recorder.simulator(handle.stamp(), handle.id(), handle.incarnation(), started);

            let span = handle.span();
            main(handle, env).instrument(span)
        });
    }

    /// Cuts the power of a process, and records what its disk has kept.
    pub fn crash(&self, name: &str, keep: CrashKeep) {
        let process = &self.machine(name).process;
        let disk = process.disk();
        let lengths = || -> BTreeMap<_, _> {
            disk.visible_paths().into_iter().map(|path| (path.clone(), disk.len(&path))).collect()
        };
        let before = lengths();
        process.stop_supervising();
        process.crash(keep);
        let after = lengths();
        let kept = after
            .iter()
            .filter(|(path, len)| before.get(*path) != Some(len))
            .filter_map(|(path, len)| Some(FileLeft { path: path.clone().into(), len: (*len)? }))
            .collect();
        let gone = before.keys().filter(|path| !after.contains_key(*path)).map(|path| path.clone().into()).collect();
        let back = after.keys().filter(|path| !before.contains_key(*path)).map(|path| path.clone().into()).collect();
        self.record(process.id(), SimulatorEvent::DiskCrashed { kept, gone, back });
    }

    /// Shuts a process down. It stays down.
    pub async fn stop(&self, name: &str) {
        let process = &self.machine(name).process;
        process.stop_supervising();
        let patience = self.times.patience;
        if S::MANAGES_PROCESSES {
            process.stop(STOP_LIMIT).await;
        } else if process.stop(patience.duration()).await == Some(Cause::StopOverdue) {
            self.run.recorder.notice(&format!("`{}` did not stop within {patience}, and was killed", group_name(name)));
        }
    }

    /// Whether a process runs, was not asked to stop, and listens if it has ever done so.
    pub(crate) fn is_up(&self, name: &str) -> bool {
        self.machine(name).incarnation().is_some_and(|it| !it.handle.is_stop_requested())
            && !self.run.sim.core.has_stopped_listening(self.id(name))
    }

    /// Kills a process and wipes its disk.
    pub fn wipe(&self, name: &str) {
        let machine = self.machine(name);
        machine.process.stop_supervising();
        machine.process.kill();
        machine.process.disk().wipe();
        machine.state.lock().wipes += 1;
        self.record(machine.process.id(), SimulatorEvent::DiskWiped {});
    }

    /// Kills a process and wipes its disk. It never starts again.
    pub fn lose(&self, name: &str) {
        self.machine(name).set_lost(true);
        self.wipe(name);
    }

    /// Ends all faults of the network, disks and failpoints, and resumes paused processes.
    pub fn heal(&self) {
        self.run.sim.fabric().heal();
        let end_ns = self.run.sim.true_ns().saturating_add(self.lingering_ns.load(Relaxed));
        self.machines.values().for_each(|machine| machine.heal(end_ns));
    }

    /// Lets no further step take effect, ends all faults, and reports `Healed`. It starts no process.
    pub fn end_steps(&self, steps: &Steps<S>) {
        for (position, site) in std::mem::take(&mut *self.failpoint_steps.lock()) {
            if !self.run.recorder.has_fired(&site) {
                self.run.recorder.step_did_nothing(position, format!("`{site}` never fired"));
            }
        }
        self.active_failpoints.lock().clear();
        steps.finish();
        self.heal();
        let operator = self.machines.get(OPERATOR).map_or(ProcessId::from_index(0), |machine| machine.process.id());
        self.record(operator, SimulatorEvent::Healed {});
    }
}

/// Lets a process exit because of an injected error, and makes the summary quote that exit.
fn excuse_injected_errors<S: System>(run: &Run<S>, machine: &Arc<Machine>, times: Times) {
    let (run, shared) = (run.clone(), machine.clone());
    machine.process.set_excuse(Arc::new(move |errors, message| {
        let delayed_until_ns = shared.state.lock().delayed_until_ns;
        let is_recent = |time_ns: u64| {
            Nanos(run.sim.true_ns().saturating_sub(time_ns.max(delayed_until_ns))).duration() <= times.quiet
        };
        let is_excused = errors.explain(message.unwrap_or_default(), is_recent);
        if is_excused {
            let quoted = message.map_or_else(|| "no error".to_owned(), verdict::normal);
            let group = group_name(shared.process.name());
            run.recorder.notice(&format!("excused an exit of `{group}` after an injected error: {quoted}"));
            run.recorder.note(Row::Limit(Limit::Excuses));
        }
        is_excused
    }));
}

/// Returns the name of a process without its number.
pub(super) fn group_name(name: &str) -> &str {
    name.rsplit_once('-').filter(|(_, number)| number.parse::<u64>().is_ok()).map_or(name, |(group, _)| group)
}
