//! Simulated processes: how they start, end, crash and pause.
//!
//! A process has a name, a disk and a clock, which outlive its incarnations. Each start makes a new
//! incarnation, which runs on a madsim node of its own.
//!
//! A panic in any task of a process ends the process, not the simulation.
//!
//! When an incarnation ends, the simulator first marks it as dead and then drops its tasks. Their
//! destructors run, which a real `kill -9` would not do. So disk, network, timers, tasks and events
//! refuse all calls of a dead incarnation.
//!
//! Not modelled: threads, memory limits, signals other than a request to stop.

use std::{
    fmt,
    future::Future,
    panic::Location,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    task::{Context, Poll, Waker},
    time::Duration,
};

use madsim::task::NodeId;

use crate::{
    clock::{ClockCell, ClockControl},
    disk::{CrashKeep, DiskCell, DiskControl},
    event::{Cause, Event, ProcessEvent},
    executor::Group,
    fabric::{Traffic, TrafficCounters},
    lock::Mutex,
    seed::Seed,
    simulation::Core,
};

mod excuses;
mod handle;
mod holds;
mod supervisor;

pub use cluster::Exit;
pub(crate) use excuses::{Injected, InjectedErrors};
use handle::spawn_on;
pub use handle::{Handle, Task};
pub use holds::TaskHold;
pub use supervisor::Supervision;

/// The number of a process, counted from 0 in the order in which the test first named them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ProcessId(u32);

impl ProcessId {
    /// The simulator itself, for steps that belong to no process.
    pub const SIMULATOR: ProcessId = ProcessId(u32::MAX);

    pub(crate) fn from_index(index: usize) -> Self {
        ProcessId(u32::try_from(index).expect("a simulation has fewer than 2^32 processes"))
    }

    /// The number.
    pub const fn number(self) -> u32 {
        self.0
    }
}

impl fmt::Display for ProcessId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::SIMULATOR { f.write_str("simulator") } else { write!(f, "p{}", self.0) }
    }
}

/// A panic or an error that ended a process, and that the test did not look at.
///
/// The test looks at the end of a process with [`Process::exited`], [`Process::last_exit`],
/// [`Process::stop`] or [`Process::run`]. An error after which the supervisor restarts the process
/// is no failure; a panic always is one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProcessFailure {
    /// The name of the process.
    pub process: Arc<str>,
    /// The number of the incarnation.
    pub incarnation: u32,
    /// The true time of its end, in nanoseconds since the simulation began.
    pub true_ns: u64,
    /// [`Cause::Failed`] or [`Cause::Panicked`].
    pub cause: Cause,
    /// Where the test started the process.
    pub started_at: &'static Location<'static>,
}

impl fmt::Display for ProcessFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ProcessFailure { process, incarnation, true_ns, cause, .. } = self;
        write!(f, "process `{process}`, incarnation {incarnation}, ")?;
        match cause {
            Cause::Panicked { message, location } => write!(f, "panicked at {location}: {message}")?,
            Cause::Failed(error) => write!(f, "failed: {error}")?,
            other => write!(f, "ended: {other:?}")?,
        }
        write!(f, " (after {:?})", Duration::from_nanos(*true_ns))
    }
}

type Main = Arc<dyn Fn(Handle) -> Pin<Box<dyn Future<Output = Exit> + Send>> + Send + Sync>;

/// One incarnation of a process. Disk, network, clock and tasks check whether it is still alive.
pub(crate) struct Incarnation {
    pub(crate) process: ProcessId,
    pub(crate) number: u32,
    alive: AtomicBool,
    has_lost_power: AtomicBool,
    pub(crate) injected: InjectedErrors,
    stop: Mutex<(bool, Vec<Waker>)>,
    node: NodeId,
    pub(crate) tasks: Group,
    spawned: AtomicU32,
    pub(crate) traffic: Arc<TrafficCounters>,
}

impl Incarnation {
    pub(crate) fn is_alive(&self) -> bool {
        self.alive.load(Ordering::Relaxed)
    }

    pub(crate) fn has_lost_power(&self) -> bool {
        self.has_lost_power.load(Ordering::Relaxed)
    }
}

/// A process, running or not.
pub(crate) struct Cell {
    pub(crate) id: ProcessId,
    pub(crate) name: Arc<str>,
    pub(crate) seed: Seed,
    pub(crate) clock: Arc<ClockCell>,
    pub(crate) disk: Arc<DiskCell>,
    traffic: Arc<TrafficCounters>,
    state: Mutex<State>,
    holds: holds::Holds,
}

#[derive(Default)]
struct State {
    incarnation: Option<Arc<Incarnation>>,
    incarnations: u32,
    paused: bool,
    main: Option<(Main, &'static Location<'static>)>,
    last: Option<Cause>,
    /// Failures that the test has not seen yet.
    failures: Vec<ProcessFailure>,
    waiting: Vec<Waker>,
    supervised: Option<supervisor::Watch>,
    excuse: Option<excuses::Excuse>,
    /// Grows when the test or the supervisor acts on the process. A queued restart with an older
    /// value is ignored.
    touched: u64,
}

impl Cell {
    pub(crate) fn new(id: ProcessId, name: Arc<str>, seed: Seed, clock: Arc<ClockCell>, disk: Arc<DiskCell>) -> Self {
        let (traffic, state, holds) = Default::default();
        Cell { id, name, seed, clock, disk, traffic, state, holds }
    }

    pub(crate) fn incarnation(&self) -> u32 {
        self.state.lock().incarnation.as_ref().map_or(0, |incarnation| incarnation.number)
    }

    pub(crate) fn incarnation_on(&self, node: NodeId) -> Option<Arc<Incarnation>> {
        self.state.lock().incarnation.clone().filter(|incarnation| incarnation.node == node)
    }

    pub(crate) fn take_failures(&self) -> Vec<ProcessFailure> {
        std::mem::take(&mut self.state.lock().failures)
    }
}

/// Controls a process from the test.
#[derive(Clone)]
pub struct Process {
    core: Arc<Core>,
    cell: Arc<Cell>,
}

impl Process {
    pub(crate) fn new(core: Arc<Core>, cell: Arc<Cell>) -> Self {
        Process { core, cell }
    }

    /// The number of the process.
    pub fn id(&self) -> ProcessId {
        self.cell.id
    }

    /// The name of the process.
    pub fn name(&self) -> &Arc<str> {
        &self.cell.name
    }

    /// Starts a new incarnation that runs `main`. Later restarts run the same `main`. A running
    /// incarnation is killed first.
    ///
    /// The incarnation ends when `main` returns, and all its tasks end with it.
    #[track_caller]
    pub fn start<F, Fut>(&self, main: F)
    where
        F: Fn(Handle) -> Fut + Send + Sync + 'static,
        Fut: Future + Send + 'static,
        Fut::Output: Into<Exit>,
    {
        self.start_from(Location::caller(), main);
    }

    /// Like [`start`](Process::start), for a call on behalf of `place`.
    pub(crate) fn start_from<F, Fut>(&self, place: &'static Location<'static>, main: F)
    where
        F: Fn(Handle) -> Fut + Send + Sync + 'static,
        Fut: Future + Send + 'static,
        Fut::Output: Into<Exit>,
    {
        let main: Main = Arc::new(move |handle| {
            let main = main(handle);
            Box::pin(async move { main.await.into() })
        });
        self.kill();
        self.cell.state.lock().main = Some((main, place));
        self.begin();
    }

    /// Starts an incarnation that runs `main`, waits for its end, and returns the value of `main`.
    /// The error says how the incarnation ended without a value.
    pub async fn run<F, Fut>(&self, main: F) -> Result<Fut::Output, Cause>
    where
        F: Fn(Handle) -> Fut + Send + Sync + 'static,
        Fut: Future + Send + 'static,
        Fut::Output: Send + 'static,
    {
        let result = Arc::new(Mutex::new(None));
        let slot = result.clone();
        self.start(move |handle| {
            let (main, slot) = (main(handle), slot.clone());
            async move { *slot.lock() = Some(main.await) }
        });
        let cause = self.exited().await;
        let value = result.lock().take();
        value.ok_or_else(|| cause.expect("an incarnation has ended"))
    }

    /// Kills the running incarnation and starts a new one with the `main` of the last
    /// [`start`](Process::start). Returns false if there was no start.
    pub fn restart(&self) -> bool {
        self.kill();
        self.begin()
    }

    fn begin(&self) -> bool {
        let (main, handle) = {
            let mut state = self.cell.state.lock();
            let Some((main, _)) = state.main.clone() else { return false };
            state.touched += 1;
            state.incarnations += 1;
            // With this option, madsim survives a panic in one of its own tasks; see `task::kills`.
            let node = self.core.runtime.create_node().name(&*self.cell.name).restart_on_panic().build();
            self.core.fabric.sockets.lock().add_incarnation(self.cell.id, node.id());
            let incarnation = Arc::new(Incarnation {
                process: self.cell.id,
                number: state.incarnations,
                alive: AtomicBool::new(true),
                has_lost_power: AtomicBool::new(false),
                injected: InjectedErrors::default(),
                stop: Mutex::default(),
                node: node.id(),
                tasks: Group::new(&node),
                spawned: AtomicU32::new(0),
                traffic: self.cell.traffic.clone(),
            });
            state.incarnation = Some(incarnation.clone());
            (main, Handle { core: self.core.clone(), cell: self.cell.clone(), incarnation })
        };
        let started = ProcessEvent::Started { name: self.cell.name.clone() };
        self.core.step(self.cell.id, handle.incarnation.number, Event::Process(started));
        let process = self.clone();
        let incarnation = handle.incarnation.clone();
        // `main` is called inside the task, so that a panic in it ends the process and not the
        // simulation.
        let future = async move {
            let exit = main(handle).await;
            process.end(
                &incarnation,
                match exit {
                    Exit::Done => Cause::Done,
                    Exit::Failed(why) => Cause::Failed(why),
                },
            );
        };
        let Some(incarnation) = self.cell.state.lock().incarnation.clone() else { return true };
        spawn_on(self, &incarnation, "main", Box::pin(future));
        true
    }

    /// Ends the incarnation at once, as `kill -9` does. Unsynced writes stay in the page cache and
    /// are not lost.
    pub fn kill(&self) {
        let incarnation = self.cell.state.lock().incarnation.clone();
        self.cell.state.lock().touched += 1;
        if let Some(incarnation) = incarnation {
            self.end(&incarnation, Cause::Killed);
        }
    }

    /// Cuts the power of the machine: kills the process and loses unsynced writes. `keep` chooses
    /// which of them survive.
    pub fn crash(&self, keep: CrashKeep) {
        if let Some(incarnation) = &self.cell.state.lock().incarnation {
            incarnation.has_lost_power.store(true, Ordering::Relaxed);
        }
        self.kill();
        let (mut losses, now_ns) = (self.core.losses.lock(), self.core.queue.now_ns());
        let (other, description) = losses.begin(&self.cell.name, now_ns);
        self.cell.disk.crash(keep, other, description, now_ns);
        drop(losses);
        let describe = |describer| self.cell.disk.describe_files(describer);
        let files = self.core.file_describer.as_ref().map(describe).unwrap_or_default();
        self.core.step(self.cell.id, 0, Event::Process(ProcessEvent::DiskCrashed { files }));
    }

    /// Asks the incarnation to stop and kills it after `limit` of true time. Returns how it ended.
    pub async fn stop(&self, limit: Duration) -> Option<Cause> {
        let incarnation = self.cell.state.lock().incarnation.clone()?;
        self.cell.state.lock().touched += 1;
        let wakers = {
            let mut stop = incarnation.stop.lock();
            stop.0 = true;
            std::mem::take(&mut stop.1)
        };
        self.core.step(incarnation.process, incarnation.number, Event::Process(ProcessEvent::StopRequested));
        wakers.into_iter().for_each(Waker::wake);
        let limit_ns = u64::try_from(limit.as_nanos()).unwrap_or(u64::MAX).max(1);
        let mut sleep = self.core.queue.sleep(limit_ns);
        let mut exited = Exited { cell: self.cell.clone(), incarnation: incarnation.number };
        let overdue = std::future::poll_fn(|context| match Pin::new(&mut exited).poll(context) {
            Poll::Ready(_) => Poll::Ready(false),
            Poll::Pending => Pin::new(&mut sleep).poll(context).map(|()| true),
        })
        .await;
        if overdue {
            self.end(&incarnation, Cause::StopOverdue);
        }
        self.last_exit()
    }

    /// Stops all tasks and timers, as SIGSTOP does. The clocks continue. Frames and disk calls
    /// still complete, but the process does not see it before it resumes.
    pub fn pause(&self) {
        let mut state = self.cell.state.lock();
        let Some(incarnation) = state.incarnation.clone().filter(|_| !state.paused) else { return };
        state.paused = true;
        drop(state);
        incarnation.tasks.pause();
        self.core.runtime.pause(incarnation.node);
        self.cell.clock.hold();
        self.core.step(incarnation.process, incarnation.number, Event::Process(ProcessEvent::Paused));
    }

    /// Resumes a paused process. Timers that expired during the pause fire now, once each.
    pub fn resume(&self) {
        let mut state = self.cell.state.lock();
        let Some(incarnation) = state.incarnation.clone().filter(|_| state.paused) else { return };
        state.paused = false;
        drop(state);
        incarnation.tasks.resume();
        self.core.runtime.resume(incarnation.node);
        self.core.step(incarnation.process, incarnation.number, Event::Process(ProcessEvent::Resumed));
        self.cell.clock.release();
    }

    /// Waits until the current incarnation has ended and returns how it ended.
    pub fn exited(&self) -> impl Future<Output = Option<Cause>> + Send + use<> {
        Exited { cell: self.cell.clone(), incarnation: self.cell.incarnation() }
    }

    /// How the last incarnation ended.
    pub fn last_exit(&self) -> Option<Cause> {
        let mut state = self.cell.state.lock();
        state.failures.clear();
        state.last.clone()
    }

    /// Whether an incarnation is running or paused.
    pub fn is_running(&self) -> bool {
        self.cell.state.lock().incarnation.is_some()
    }

    /// Whether the process is paused.
    pub fn is_paused(&self) -> bool {
        self.cell.state.lock().paused
    }

    /// The number of the running incarnation, counted from 1; 0 if none is running.
    pub fn incarnation(&self) -> u32 {
        self.cell.incarnation()
    }

    /// Controls the clock of the process.
    pub fn clock(&self) -> ClockControl {
        ClockControl { core: self.core.clone(), cell: self.cell.clock.clone() }
    }

    /// Controls the disk of the process.
    pub fn disk(&self) -> DiskControl {
        DiskControl { cell: self.cell.disk.clone() }
    }

    pub(crate) fn traffic(&self) -> Traffic {
        self.cell.traffic.get()
    }

    /// Ends an incarnation: marks it as dead, then drops its tasks. Later calls for the same
    /// incarnation do nothing.
    pub(crate) fn end(&self, incarnation: &Arc<Incarnation>, cause: Cause) {
        if !incarnation.alive.swap(false, Ordering::Relaxed) {
            return;
        }
        let (waiting, was_paused) = {
            let mut state = self.cell.state.lock();
            state.incarnation = None;
            state.last = Some(cause.clone());
            (std::mem::take(&mut state.waiting), std::mem::take(&mut state.paused))
        };
        self.cell.clock.clear();
        if was_paused {
            // madsim drops the tasks of a paused node while it holds its own lock, and their
            // destructors would deadlock. The executor drops the tasks of a resumed node without
            // the lock.
            self.core.runtime.resume(incarnation.node);
            self.cell.clock.release();
        }
        incarnation.tasks.kill();
        self.core.runtime.kill(incarnation.node);
        self.core.step(incarnation.process, incarnation.number, Event::Process(ProcessEvent::Exited(cause.clone())));
        self.core.reset_all_of(incarnation);
        waiting.into_iter().for_each(Waker::wake);
        let is_handled = self.excuse(incarnation, &cause) || self.supervise(incarnation, &cause);
        if matches!(cause, Cause::Panicked { .. }) || matches!(cause, Cause::Failed(_)) && !is_handled {
            let (process, true_ns) = (self.cell.name.clone(), self.core.queue.now_ns());
            let mut state = self.cell.state.lock();
            let started_at = state.main.as_ref().map_or_else(Location::caller, |(_, place)| *place);
            let incarnation = incarnation.number;
            let failure = ProcessFailure { process, incarnation, true_ns, cause, started_at };
            self.core.first_failure.lock().get_or_insert_with(|| failure.clone());
            self.core.failed.notify_waiters();
            state.failures.push(failure);
        }
    }

    pub(crate) fn end_with_world(&self) {
        self.stop_supervising();
        self.kill();
        let mut state = self.cell.state.lock();
        (state.main, state.excuse) = (None, None);
    }
}

impl fmt::Debug for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Process({} {:?})", self.cell.id, self.cell.name)
    }
}

struct Exited {
    cell: Arc<Cell>,
    incarnation: u32,
}

impl Future for Exited {
    type Output = Option<Cause>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut state = self.cell.state.lock();
        if state.incarnation.as_ref().is_none_or(|incarnation| incarnation.number != self.incarnation) {
            state.failures.clear();
            return Poll::Ready(state.last.clone());
        }
        if !state.waiting.iter().any(|waker| waker.will_wake(context.waker())) {
            state.waiting.push(context.waker().clone());
        }
        Poll::Pending
    }
}
