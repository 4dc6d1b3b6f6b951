//! Runs one simulation: one seed, one thread, one madsim runtime.
//!
//! A run always returns a value, whether it ends with the test's result, a panic, a deadlock or the time limit. At the
//! end, it drops the tasks of all processes, because madsim does not free running tasks.
//!
//! Each run has its own thread. Thread-local state such as `RandomState` and `thread_rng` would
//! otherwise carry over to the next run.

pub(crate) mod watched;

use std::{
    fmt::{self, Write as _},
    future::Future,
    pin::Pin,
    sync::Arc,
    thread,
    time::Duration,
};

use harness::pool::worker::{OwnProcess, layout};
use madsim::{Config, runtime::Runtime};
use tracing::Dispatch;

use self::watched::Stopped;
use crate::{
    allocator,
    clock::std_time,
    disk::DiskConfig,
    entropy::{self, RefusedCall},
    event::{Direction, FileDescriber, FrameDescriber, Observer},
    executor::{self, Executor, Group},
    fork,
    lock::{self, Mutex},
    panics::{self, Panic},
    process::ProcessFailure,
    seed::Seed,
    simulation::{Core, Simulation},
    task::{kills::Kills, spans},
    trace::Trace,
};

/// The settings of a simulation.
pub struct World {
    pub(crate) seed: Seed,
    time_limit: Duration,
    pub(crate) observers: Vec<Arc<dyn Observer>>,
    pub(crate) recording: bool,
    pub(crate) hashing: bool,
    pub(crate) disk_config: DiskConfig,
    pub(crate) losses: Arc<Mutex<disks::Losses>>,
    pub(crate) frame_describer: Option<FrameDescriber>,
    pub(crate) file_describer: Option<FileDescriber>,
    /// The subscriber for log lines, instead of the global one.
    pub(crate) log: Option<Dispatch>,
    /// Whether the arguments of all log lines are evaluated, so that the log's filter cannot change the run.
    pub(crate) evaluates_logs: bool,
}

/// A test that returns nothing.
type Test = Box<dyn FnOnce(Simulation) -> Pin<Box<dyn Future<Output = ()>>> + Send>;

/// How a simulation ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum End<T> {
    /// The test returned this value.
    Finished(T),
    /// The test, an observer or a task of the simulator panicked. A panic in a task of a process
    /// ends only that process.
    Panicked {
        /// The message of the panic.
        message: Arc<str>,
        /// The place of the panic: `file:line:column`.
        location: Arc<str>,
    },
    /// All tasks wait and no event is queued.
    Deadlock,
    /// The simulation reached its time limit.
    TimeLimit,
}

/// The result of a simulation.
///
/// [`expect_finished`](WorldOutcome::expect_finished) and
/// [`into_result`](WorldOutcome::into_result) return the value of the test, unless something failed
/// that the test did not notice.
#[must_use = "the outcome says whether the simulation failed"]
#[derive(Debug)]
pub struct WorldOutcome<T> {
    /// The seed.
    pub seed: Seed,
    /// How it ended.
    pub end: End<T>,
    /// Processes that failed and that the test did not look at.
    pub failures: Vec<ProcessFailure>,
    /// Calls to files, sockets or threads of the host. They returned an error.
    pub refused_calls: Vec<RefusedCall>,
    /// Its trace.
    pub trace: Trace,
    /// How much simulated time it took.
    pub simulated: Duration,
    /// The number of tasks that were not dropped. It is 0 unless the simulator leaks memory.
    pub leaked_tasks: usize,
}

/// Why a simulation failed; see [`WorldOutcome::into_result`].
#[derive(Clone, PartialEq, Eq)]
pub struct RunError(String);

impl fmt::Display for RunError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

// `unwrap` prints the `Debug` text, which should have its line breaks.
impl fmt::Debug for RunError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for RunError {}

impl<T> WorldOutcome<T> {
    /// The value that the test returned.
    ///
    /// It is an error if the test did not return, if a process failed and the test did not look at
    /// it, or if code in the simulation called the host. The error names the seed and all causes.
    pub fn into_result(self) -> Result<T, RunError> {
        let mut causes: Vec<String> = self.failures.iter().map(ToString::to_string).collect();
        causes.extend(self.refused_calls.iter().map(ToString::to_string));
        let value = match self.end {
            End::Finished(value) if causes.is_empty() => return Ok(value),
            End::Finished(_) => None,
            End::Panicked { message, location } => Some(format!("the test panicked at {location}: {message}")),
            End::Deadlock => Some("all tasks wait and nothing will wake them".to_owned()),
            End::TimeLimit => Some(format!("the simulation reached its time limit, {:?}", self.simulated)),
        };
        let mut text = format!("the simulation with seed {} failed:", self.seed);
        for cause in value.into_iter().chain(causes) {
            write!(text, "\n  {cause}").expect("writing to a string cannot fail");
        }
        Err(RunError(text))
    }

    /// Like [`into_result`](WorldOutcome::into_result), for tests.
    ///
    /// # Panics
    /// If the result is an error.
    #[track_caller]
    pub fn expect_finished(self) -> T {
        self.into_result().unwrap_or_else(|error| panic!("{error}"))
    }
}

impl World {
    /// A simulation with this seed. It may take an hour of simulated time, keeps only the last
    /// steps, and its disks have no delay.
    pub fn new(seed: Seed) -> Self {
        World {
            seed,
            time_limit: Duration::from_secs(3600),
            observers: Vec::new(),
            recording: false,
            hashing: true,
            disk_config: DiskConfig::default(),
            losses: Arc::default(),
            frame_describer: None,
            file_describer: None,
            log: None,
            evaluates_logs: false,
        }
    }

    /// Sets the limit of simulated time.
    #[must_use]
    pub fn time_limit(mut self, limit: Duration) -> Self {
        self.time_limit = limit;
        self
    }

    /// Adds an observer. Observers are called in the order in which they were added.
    #[must_use]
    pub fn observer(mut self, observer: Arc<dyn Observer>) -> Self {
        self.observers.push(observer);
        self
    }

    /// Keeps all steps of the trace, not only the last ones.
    #[must_use]
    pub fn record(mut self) -> Self {
        self.recording = true;
        self
    }

    /// Sets the speed and size of all disks.
    /// [`DiskControl::set_config`](crate::disk::DiskControl::set_config) sets a single one.
    #[must_use]
    pub fn disks(mut self, config: DiskConfig) -> Self {
        self.disk_config = config;
        self
    }

    /// Only counts the steps of the trace. Observers see no facts.
    pub(crate) fn without_hash(mut self) -> Self {
        self.hashing = false;
        self
    }

    /// Describes frames in the printed trace. `describe` gets the direction and the content of a
    /// frame. The hash of the trace does not change.
    #[must_use]
    pub fn describe_frames(mut self, describe: impl Fn(Direction, &[u8]) -> String + Send + Sync + 'static) -> Self {
        self.frame_describer = Some(FrameDescriber(Arc::new(describe)));
        self
    }

    /// Describes, in the printed trace, the files that a crash left. `describe` gets the path and
    /// the content of a file. The hash of the trace does not change.
    #[must_use]
    pub fn describe_files(mut self, describe: impl Fn(&str, &[u8]) -> String + Send + Sync + 'static) -> Self {
        self.file_describer = Some(Arc::new(describe));
        self
    }

    /// Runs the test `body` in the simulation and waits for its end.
    pub fn run<F, Fut, T>(self, body: F) -> WorldOutcome<T>
    where
        F: FnOnce(Simulation) -> Fut + Send + 'static,
        Fut: Future<Output = T> + 'static,
        T: Send + 'static,
    {
        self.try_run(body).unwrap_or_else(|stopped| panic!("the simulation cannot continue: {stopped:?}"))
    }

    /// Like [`run`](World::run). In a worker, it also returns if a task exits, aborts or never yields.
    pub(crate) fn try_run<F, Fut, T>(self, body: F) -> Result<WorldOutcome<T>, Stopped>
    where
        F: FnOnce(Simulation) -> Fut + Send + 'static,
        Fut: Future<Output = T> + 'static,
        T: Send + 'static,
    {
        let returned = Arc::new(Mutex::new(None));
        let outcome = {
            let returned = returned.clone();
            self.run_boxed(Box::new(move |simulation| {
                Box::pin(async move {
                    let value = body(simulation).await;
                    *returned.lock() = Some(value);
                })
            }))?
        };
        let WorldOutcome { seed, end, failures, refused_calls, trace, simulated, leaked_tasks } = outcome;
        let end = match end {
            End::Finished(()) => End::Finished(returned.lock().take().expect("the test has returned")),
            End::Panicked { message, location } => End::Panicked { message, location },
            End::Deadlock => End::Deadlock,
            End::TimeLimit => End::TimeLimit,
        };
        Ok(WorldOutcome { seed, end, failures, refused_calls, trace, simulated, leaked_tasks })
    }

    /// Runs a test that returns nothing. The compiler translates this function and what it calls
    /// only once, not for each test.
    fn run_boxed(self, body: Test) -> Result<WorldOutcome<()>, Stopped> {
        entropy::install();
        let name = format!("world-{}", self.seed);
        let run = move || allocator::reusing(|| lock::owning(|| self.run_here(body)));
        if let Some(process) = OwnProcess::current()
            && watched::take_stack()
        {
            return watched::run(process, run);
        }
        if fork::runs_here() {
            return Ok(run());
        }
        #[expect(clippy::disallowed_methods, reason = "this is the one thread that a run has")]
        let thread = thread::Builder::new().name(name).stack_size(layout::STACK_BYTES).spawn(run);
        Ok(thread.expect("the host can start a thread").join().expect("`run_here` catches all panics"))
    }

    fn run_here(mut self, body: Test) -> WorldOutcome<()> {
        panics::install_hook();
        let _subscription = spans::subscribe(self.log.take(), self.evaluates_logs);
        entropy::enter_simulation();
        let mut runtime = Runtime::with_seed_and_config(self.seed.split("executor").value(), Config::default());
        runtime.add_simulator::<Kills>();
        runtime.set_time_limit(self.time_limit);
        let (seed, limit_ns) = (self.seed, self.time_limit.as_nanos().try_into().unwrap_or(u64::MAX));
        let mut started = None;
        let ended = panics::catch(|| {
            runtime.block_on(async {
                let (executor, core) = started.insert((Executor::new(limit_ns).await, Core::new(self)));
                executor.tick();
                executor.finish(executor::Task::NONE).await?;
                let simulation = Simulation { core: core.clone() };
                let main = Group::MAIN.spawn(Box::pin(async move {
                    body(simulation.clone()).await;
                    simulation.core.end();
                }));
                executor.finish(main).await.map(|()| core.queue.now_ns())
            })
        });
        let (mut executor, core) = started.unwrap_or_else(|| panic!("the simulation cannot start: {ended:?}"));
        let (end, simulated_ns) = match ended.flatten() {
            Ok(simulated_ns) => (End::Finished(()), simulated_ns),
            Err(panic) => {
                // Tasks are still alive. The executors still work, so another call drops them.
                let cleaned = panics::catch(|| {
                    runtime.block_on(async {
                        core.end();
                        Group::MAIN.kill();
                        executor.finish(executor::Task::NONE).await
                    })
                });
                (End::from_panic(cleaned.flatten().err().unwrap_or(panic)), core.queue.now_ns())
            }
        };
        std_time::end();
        let simulated = Duration::from_nanos(simulated_ns);
        let leaked_tasks = executor.end() + runtime.handle().metrics().num_tasks();
        let (failures, refused_calls) = (core.take_failures(), entropy::leave_simulation());
        WorldOutcome { seed, end, failures, refused_calls, trace: core.trace(), simulated, leaked_tasks }
    }
}

impl End<()> {
    fn from_panic(Panic { message, location }: Panic) -> Self {
        // madsim reports both ends by a panic. Cargo.lock pins the version with these messages, and
        // tests check them.
        if message.starts_with("no events, all tasks will block forever") {
            End::Deadlock
        } else if message.starts_with("time limit exceeded") {
            End::TimeLimit
        } else {
            End::Panicked { message, location }
        }
    }
}
