//! A running simulation: its processes, its network and its time.
//!
//! The test that runs the simulation holds a [`Simulation`]. The code inside a process gets only a
//! [`Handle`](crate::Handle).

use std::{
    collections::BTreeSet,
    fmt,
    future::Future,
    mem,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use madsim::task::NodeId;
use tokio::sync::Notify;

use crate::{
    clock::{ClockCell, Segment, WALL_ORIGIN_NS, std_time},
    disk::{DiskCell, DiskConfig},
    event::{
        ClockChange, ClockEvent, Event, FileDescriber, FrameDescriber, FrameEvent, Observer, Stamp, SystemEvent,
        TraceStep,
    },
    event_queue::{self, EventQueue, QueuedEvent},
    executor::Group,
    fabric::{Fabric, FabricCell},
    heap,
    lock::Mutex,
    process::{Cell, Incarnation, Process, ProcessFailure, ProcessId},
    seed::{Seed, Stream},
    task::{self, kills::Kills},
    trace::{Trace, Tracer},
    world::World,
};

/// The state that all parts of a simulation share.
pub(crate) struct Core {
    pub(crate) seed: Seed,
    pub(crate) queue: Arc<EventQueue>,
    pub(crate) fabric: FabricCell,
    pub(crate) runtime: madsim::runtime::Handle,
    /// Runs the simulator's own tasks: the driver of the event queue and the tasks of the test.
    node: NodeId,
    tasks: Group,
    tracer: Tracer,
    observers: Vec<Arc<dyn Observer>>,
    processes: Mutex<Vec<Arc<Cell>>>,
    disk_config: DiskConfig,
    pub(crate) losses: Arc<Mutex<disks::Losses>>,
    pub(crate) frame_describer: Option<FrameDescriber>,
    pub(crate) file_describer: Option<FileDescriber>,
    /// Whether the trace hashes and keeps its steps.
    pub(crate) hashing: bool,
    over: AtomicBool,
    /// The first failure of a process, even if the test has looked at it.
    pub(crate) first_failure: Mutex<Option<ProcessFailure>>,
    pub(crate) failed: Notify,
    /// The names of the tasks that each process has started. Only a recording run collects them.
    pub(crate) task_names: OnceLock<Mutex<BTreeSet<(&'static str, ProcessId)>>>,
}

impl Core {
    pub(crate) fn new(world: World) -> Arc<Self> {
        let World { seed, observers, recording, disk_config, losses, frame_describer, file_describer, .. } = world;
        let runtime = madsim::runtime::Handle::current();
        let node = runtime.create_node().name("simulator").build();
        let core = Arc::new(Core {
            seed,
            fabric: FabricCell::new(seed.split("fabric")),
            queue: Arc::new(EventQueue::new()),
            node: node.id(),
            tasks: Group::new(&node),
            runtime,
            tracer: Tracer::new(recording),
            observers,
            processes: Mutex::default(),
            disk_config,
            losses,
            frame_describer,
            file_describer,
            hashing: world.hashing,
            over: AtomicBool::new(false),
            first_failure: Mutex::default(),
            failed: Notify::new(),
            task_names: OnceLock::new(),
        });
        std_time::begin();
        Kills::report_to(&core);
        event_queue::start_driver(core.clone(), core.tasks);
        core
    }

    /// Numbers, hashes and keeps a step, and calls the observers. Returns the stamp of the step, or
    /// `None` if the simulation has ended.
    pub(crate) fn step(&self, process: ProcessId, incarnation: u32, event: Event) -> Option<Stamp> {
        // Without hashing, observers keep only the texts of rare events.
        let may_be_kept = match &event {
            Event::Timer { .. } | Event::System(_) => false,
            Event::Connection(_) => self.hashing,
            _ => true,
        };
        task::outside_process(|| match may_be_kept && heap::is_owned() {
            true => self.observe(process, incarnation, event.detached()),
            false => self.observe(process, incarnation, event),
        })
    }

    /// Like [`step`](Core::step) for a frame, whose bytes it gives back. A clone of them would allocate.
    #[inline(always)]
    pub(crate) fn frame_step(&self, incarnation: u32, mut frame: FrameEvent) -> Bytes {
        task::outside_process(|| {
            let Some(Stamp { step: number, true_ns }) = self.count_step() else { return frame.bytes };
            // A record or a report keeps the frame, which must not change when a process's heap gets it back.
            let mut original = None;
            if heap::is_owned() && (self.tracer.is_recording() || self.frame_describer.is_some()) {
                let copy = Bytes::copy_from_slice(&frame.bytes);
                original = Some(mem::replace(&mut frame.bytes, copy));
            }
            let mut step = TraceStep { number, true_ns, process: frame.to, incarnation, event: Event::Frame(frame) };
            self.publish(&step);

            let Event::Frame(frame) = &mut step.event else { unreachable!("the step was made from a frame") };
            let bytes = mem::take(&mut frame.bytes);
            if self.hashing {
                self.tracer.keep(step, &bytes);
            }
            original.unwrap_or(bytes)
        })
    }

    fn observe(&self, process: ProcessId, incarnation: u32, event: Event) -> Option<Stamp> {
        let stamp = self.count_step()?;
        let step = TraceStep { number: stamp.step, true_ns: stamp.true_ns, process, incarnation, event };
        self.publish(&step);
        if self.hashing {
            self.tracer.keep(step, &[]);
        }
        Some(stamp)
    }

    fn publish(&self, step: &TraceStep) {
        if self.hashing {
            self.tracer.hash(step);
        }
        for observer in &self.observers {
            observer.observe(step);
        }
    }

    /// Only numbers a step.
    pub(crate) fn count_step(&self) -> Option<Stamp> {
        (!self.over.load(Ordering::Relaxed)).then(|| self.tracer.number(self.queue.now_ns()))
    }

    pub(crate) fn stamp(&self) -> Stamp {
        self.tracer.stamp()
    }

    pub(crate) fn incarnation_of(&self, process: ProcessId) -> u32 {
        self.cell(process).map_or(0, |cell| cell.incarnation())
    }

    pub(crate) fn cell(&self, process: ProcessId) -> Option<Arc<Cell>> {
        self.processes.lock().get(process.number() as usize).cloned()
    }

    /// The process whose live incarnation runs on a madsim node.
    pub(crate) fn running_on(self: &Arc<Self>, node: NodeId) -> Option<(Process, Arc<Incarnation>)> {
        let found = |cell: &Arc<Cell>| Some((cell.incarnation_on(node)?, cell.clone()));
        let (incarnation, cell) = self.processes.lock().iter().find_map(found)?;
        Some((Process::new(self.clone(), cell), incarnation))
    }

    pub(crate) fn dispatch(self: &Arc<Self>, event: QueuedEvent) {
        match event {
            QueuedEvent::Frame(pipe, packet) => self.deliver(&pipe, packet),
            QueuedEvent::Arrival(arrival) => self.arrive(arrival),
            QueuedEvent::Clock(cell, generation) => cell.fire_timers(self, generation),
            QueuedEvent::Wake(sleep) => sleep.finish(),
            QueuedEvent::Call(call) => call(),
            QueuedEvent::Restart(process, token) => {
                if let Some(cell) = self.cell(process) {
                    Process::new(self.clone(), cell).restart_after_backoff(token);
                }
            }
        }
    }

    pub(crate) fn trace(&self) -> Trace {
        self.tracer.snapshot(true)
    }

    /// The failures that the test has not seen, in the order of their times.
    pub(crate) fn take_failures(&self) -> Vec<ProcessFailure> {
        let mut failures: Vec<_> = self.processes.lock().iter().flat_map(|cell| cell.take_failures()).collect();
        failures.sort_by_key(|failure| failure.true_ns);
        failures
    }

    /// Ends the simulation: records no more steps and drops all tasks of all processes.
    pub(crate) fn end(self: &Arc<Self>) {
        self.over.store(true, Ordering::Relaxed);
        let cells = self.processes.lock().clone();
        for cell in cells {
            Process::new(self.clone(), cell).end_with_world();
        }
        self.tasks.kill();
        self.runtime.kill(self.node);
        self.queue.clear();
        self.fabric.clear();
    }
}

/// A running simulation, as the test sees it.
#[derive(Clone)]
pub struct Simulation {
    pub(crate) core: Arc<Core>,
}

impl Simulation {
    /// The process with this name. The first call creates it; [`Process::start`] starts it.
    pub fn process(&self, name: &str) -> Process {
        let mut processes = self.core.processes.lock();
        if let Some(cell) = processes.iter().find(|cell| &*cell.name == name) {
            return Process::new(self.core.clone(), cell.clone());
        }
        let id = ProcessId::from_index(processes.len());
        let seed = self.core.seed.split("process").split(name);
        // Monotonic clocks of different machines have different origins. Code that compares them
        // fails.
        let origin_ns = seed.split("clock").stream().range(1_000_000_000..=1_000_000_000_000);
        let segment = Segment {
            true_ns: self.core.queue.now_ns(),
            mono_ns: origin_ns,
            wall_ns: WALL_ORIGIN_NS + self.core.queue.now_ns() as i64,
            drift_ppm: 0,
        };
        let clock = ClockCell::new(id, self.core.queue.clone(), segment);
        let disk = DiskCell::new(id, seed.split("disk"), self.core.disk_config.clone());
        let cell = Arc::new(Cell::new(id, name.into(), seed, clock, disk));
        processes.push(cell.clone());
        drop(processes);
        self.core.add_host(name);
        self.core.step(id, 0, Event::Clock(ClockEvent { change: ClockChange::Began, segment }));
        Process::new(self.core.clone(), cell)
    }

    /// All processes, in the order in which they were created.
    pub fn processes(&self) -> Vec<Process> {
        let cells = self.core.processes.lock().clone();
        cells.into_iter().map(|cell| Process::new(self.core.clone(), cell)).collect()
    }

    /// The network.
    pub fn fabric(&self) -> Fabric {
        Fabric { core: self.core.clone() }
    }

    /// The seed of the simulation.
    pub fn seed(&self) -> Seed {
        self.core.seed
    }

    /// A random stream for the test.
    pub fn stream(&self, name: &str) -> Stream {
        self.core.seed.split("room").split(name).stream()
    }

    /// True time in nanoseconds since the simulation began.
    pub fn true_ns(&self) -> u64 {
        self.core.queue.now_ns()
    }

    /// Completes after `duration` of true time.
    pub fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send + 'static {
        self.core.queue.sleep(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX).max(1))
    }

    /// Starts a task of the test, outside of all processes. It ends with the simulation. A panic in
    /// it ends the simulation.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.core.tasks.spawn(Box::pin(task));
    }

    /// Calls `call` after `wait_ns` of true time. Unlike a sleeping task, this cannot change the order of earlier
    /// events, because each poll of a task draws from madsim's one generator.
    pub(crate) fn call_after(&self, wait_ns: u64, call: impl FnOnce() + Send + 'static) {
        self.core.queue.push(self.true_ns().saturating_add(wait_ns), QueuedEvent::Call(Box::new(call)));
    }

    /// Completes when a process has panicked, or has returned an error without being restarted.
    pub(crate) async fn first_failure(&self) -> ProcessFailure {
        loop {
            if let Some(failure) = self.core.first_failure.lock().clone() {
                return failure;
            }
            self.core.failed.notified().await;
        }
    }

    /// Records an event that belongs to no process.
    pub fn record(&self, fact: SystemEvent) {
        self.core.step(ProcessId::SIMULATOR, 0, Event::System(fact));
    }

    /// The stamp of the newest step.
    pub fn stamp(&self) -> Stamp {
        self.core.stamp()
    }

    /// The newest step of the trace, with the present time. That is later if only a timer of the test has fired since.
    pub fn stamp_now(&self) -> Stamp {
        Stamp { true_ns: self.true_ns(), ..self.stamp() }
    }

    /// The trace so far: its hash, its length and the last steps, but not the full record.
    pub fn trace(&self) -> Trace {
        self.core.tracer.snapshot(false)
    }
}

impl fmt::Debug for Simulation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Simulation").field("seed", &self.core.seed).finish_non_exhaustive()
    }
}
