//! Runs plans in a pool of worker processes, and checks that their failures reproduce.
//!
//! Each worker performs one run at a time, so an abort, an infinite loop or a leak affects only that run. The pool
//! replaces a worker after a failure, a panic, a timeout or an exit, and when it uses too much memory.
//!
//! A failure counts only if it reproduces in a fresh process; otherwise the run has no verdict. The pool can also
//! repeat a sample of the passing runs, as a spot check for determinism. If a run skips the trace hash to save time and
//! then fails, the pool repeats it twice with hashing, so that there are two hashes to compare.
//!
//! Searches and experiments run the plans of a Rust system in `batches`, which share a process. Their failures and spot
//! checks repeat in a fresh one.
//!
//! A search (`run`, `test` or `fuzz`) does not repeat a violation that it will not keep. If it is interrupted while it
//! repeats one, the first result stands and is marked as unconfirmed.
//!
//! If the two runs write different bytes, the result says where. That never discards a failure, because sound programs
//! also write memory that they never initialised.
//!
//! If another program kills a worker, for example because memory is short, the pool retries once. If both attempts to
//! reproduce a result are killed, the first result stands and is marked as unconfirmed.
//!
//! Workers start from `/proc/self/exe`, because a rebuild replaces the executable file. Each has its own process group,
//! so Ctrl-C in a terminal reaches only this process.

pub mod activity;
pub mod auxiliary_runs;
mod batches;
pub(crate) mod capacity;
mod changed_files;
pub mod disks;
pub mod interrupt;
mod process;
pub mod provisional;
mod repetition;
mod search;
pub mod worker;

use std::{
    ops::ControlFlow,
    os::unix::process::ExitStatusExt,
    path::Path,
    process::ExitStatus,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    time::{Duration, Instant, SystemTime},
};

use signal_hook::consts::SIGKILL;

pub(crate) use self::{batches::Batches, process::Worker, search::Search};
use self::{
    disks::StateFile,
    repetition::{have_same_verdict, reconcile, reconcile_with_hashed},
};
use crate::{
    any::{AnyPlan, AnySystem, CutPlan},
    outcome::Outcome,
    plan::Nanos,
    pool::worker::{Job, Reply},
    report::{RunHistory, blame::Blame, related_operations},
    run::{DISK_SPACE, RUN_TIMEOUT},
    verdict::{Class, Verdict},
};

/// The pool replaces a worker process whose resident memory exceeds this after a run.
const WORKER_MEMORY_BYTES_MAX: u64 = 512 << 20;

/// The note that the pool appends to a run's standard error if the workers that should repeat the run were killed, so
/// that it could not check that the run reproduces.
const UNCONFIRMED_NOTE: &str = "\nreenact: not reproduced: the workers that repeated the run were killed twice, \
                                perhaps because memory was short\n";

/// The note that the pool appends to a violation's standard error if it was stopped during the second run.
const INTERRUPTED_NOTE: &str = "\nreenact: not reproduced: the second run was interrupted\n";

/// The pool's threads wait if the calling thread is this far behind.
const DELIVERIES_MAX: usize = 128;

/// How often a thread that waits for a worker's reply checks whether the pool was stopped.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The shortest time that the pool waits beyond the run timeout before it kills a worker. This grace period lets the
/// run report what was busy.
const GRACE_PERIOD_MIN: Duration = Duration::from_secs(3);

/// The longest time that the pool waits beyond the run timeout before it kills a worker.
const GRACE_PERIOD_MAX: Duration = Duration::from_secs(20);

/// 2^64 divided by the golden ratio, the multiplier for Fibonacci hashing. It scatters the job numbers that the pool
/// picks for spot checks.
const FIBONACCI_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// The checker name in the verdict of a run that gave a different result when it was repeated in a fresh process.
pub const NOT_REPEATABLE: &str = "not-repeatable";

/// The checker name in the verdict of a run whose worker process died before it replied.
pub const WORKER_LOST: &str = "worker-lost";

/// The checker names of runs that were stopped for exceeding the timeout or the disk space limit. Both limits are
/// watched in real time, so two runs of one plan stop at different steps, and the pool does not compare their traces.
const REAL_TIME_LIMIT_CHECKS: [&str; 2] = [RUN_TIMEOUT, DISK_SPACE];

/// The settings for running plans in worker processes. The processes themselves exist only during [`Pool::run`], so
/// callers freely copy and adjust this value.
#[derive(Clone, Copy)]
pub struct Pool {
    /// The system that the command tests. Workers are told its name at startup, although each plan also names its own.
    pub system: &'static AnySystem,
    /// The number of worker processes that run in parallel.
    pub workers: usize,
    /// The wall-clock time after which a run is stopped and reported as having no verdict.
    pub run_timeout: Duration,
    /// Whether each failing run is repeated in a fresh process, to check that it reproduces.
    pub confirm_failures: bool,
    /// About one in this many runs is repeated even if it passes, to check determinism. 0 disables these spot checks.
    pub spot_check_one_in: u64,
    /// Whether this process also prints the standard error of its workers.
    pub forward_stderr: bool,
    /// Whether workers deliberately let the kernel's randomness affect their runs. Reenact's own tests use this to
    /// provoke nondeterminism.
    pub leak_entropy: bool,
    /// Whether the second run of a failure, which checks that it reproduces, also collects the data for an HTML report.
    pub collect_report: bool,
    /// Whether a failing run leaves its disks in a file, because the command may save them.
    pub keeps_disks: bool,
    /// Another build of Reenact to start as the workers, for `compare` and `confirm`. `None` uses this one.
    pub other_executable: Option<&'static Path>,
    /// Selects the lines of standard error to print if `forward_stderr` is set. `None` prints all of them.
    pub log_filter: Option<&'static (dyn Fn(&str) -> bool + Sync)>,
    /// The time at which the pool abandons all runs, as if the user had interrupted it.
    pub deadline: Option<Instant>,
    /// The name and value of an extra environment variable for the workers. It carries a directory listing (see
    /// [`Pool::with_directory_listing`]), or turns off the cache.
    pub extra_env: Option<(&'static str, &'static str)>,
}

/// Tells the pool whether a search will keep a violation, given its first run. The pool's threads call it.
pub type WillKeep<'a> = &'a (dyn Fn(&FinishedJob) -> bool + Sync);

/// The result of one job in the pool, after any repetition that checked whether it reproduces.
#[derive(Debug)]
pub struct FinishedJob {
    /// The number that the caller gave the job.
    pub number: u64,
    /// The result of the run. Its class is `harness` if the worker died or timed out, or the run did not reproduce.
    pub result: Outcome,
    /// The data for an HTML report, if the job or the pool requested it.
    pub history: Option<Box<RunHistory>>,
    /// The tail of the worker's standard error during the run.
    pub stderr: String,
    /// Whether the pool could not check that the run reproduces, because the second run was killed or interrupted.
    pub is_unconfirmed: bool,
    /// Whether no second run has reproduced this violation, because the search did not intend to keep it.
    pub(crate) is_second_run_skipped: bool,
    /// The result of running the same plan without its faults, which shows whether they caused the failure. The pool
    /// leaves this empty, and commands fill it in.
    pub(crate) blame: Option<Blame>,
    /// The plan cut down to the suspected steps, if that fails too. Commands fill this in.
    pub(crate) cut: Option<Box<CutPlan>>,
    /// If this job ran only the failing round of a generated plan, the text of that whole plan with its outcome.
    pub(crate) whole_plan: Option<String>,
    /// The client operations that are involved in the violation, as lines for the text report.
    pub(crate) involved_operations: Vec<String>,
    /// The disks at the failure, if the system hands them over as a file.
    pub(crate) state_file: Option<StateFile>,
    /// Whether the worker died of a SIGKILL that the pool did not send, for example from the OOM killer.
    is_killed: bool,
}

impl FinishedJob {
    /// Wraps the result of a single run, and moves its report data to [`FinishedJob::history`].
    pub(crate) fn new(number: u64, mut result: Outcome, stderr: String) -> Self {
        let history = result.history.take();
        // The report's "what happened to" section (the story) already lists the operations involved.
        let has_story = result.story.as_ref().is_some_and(|story| !story.lines.is_empty());
        let involved_operations = match history.as_deref() {
            Some(history) if !has_story => related_operations::lines(history),
            _ => Vec::new(),
        };
        Self {
            number,
            result,
            history,
            stderr,
            is_unconfirmed: false,
            is_second_run_skipped: false,
            blame: None,
            cut: None,
            whole_plan: None,
            involved_operations,
            state_file: None,
            is_killed: false,
        }
    }

    /// Marks the run as not reproduced, and appends the reason to its standard error.
    fn into_unconfirmed(self, note: &str) -> Self {
        Self { stderr: self.stderr + note, is_unconfirmed: true, ..self }
    }
}

/// Results on their way from a pool thread to the thread that called [`Pool::run`].
struct Delivery {
    /// The finished jobs, or the error that prevented a worker from starting.
    results: std::io::Result<Vec<FinishedJob>>,
    /// Never sends anything. Dropping it tells the pool thread that the results were handled.
    handled: mpsc::Sender<()>,
}

/// Passes results to the calling thread, and returns whether that still takes any.
type Deliver<'a> = &'a dyn Fn(std::io::Result<Vec<FinishedJob>>) -> bool;

impl Pool {
    /// Returns a pool that runs each plan once. Without a `run_timeout`, that of the system applies.
    pub(crate) fn new(system: &'static AnySystem, workers: usize, run_timeout: Option<Nanos>) -> Self {
        Self {
            system,
            workers,
            run_timeout: run_timeout.map_or(system.run_timeout, Nanos::duration),
            confirm_failures: false,
            spot_check_one_in: 0,
            forward_stderr: false,
            leak_entropy: false,
            collect_report: false,
            keeps_disks: false,
            other_executable: None,
            log_filter: None,
            deadline: None,
            extra_env: None,
        }
    }

    /// Lists the directory that contains the plan's system file, and returns a pool that passes this listing to its
    /// workers. All runs then see the same files, even if new ones appear in that directory later.
    pub(crate) fn with_directory_listing(self, plan: &AnyPlan) -> Self {
        let variable = plan.system.typed.worker_environment_variable(plan).map(|(name, value)| (name, &*value.leak()));
        Self { extra_env: variable, ..self }
    }

    /// Whether the pool will run nothing more, because the user interrupted the command or the deadline passed.
    pub fn is_over(&self) -> bool {
        interrupt::happened() || self.deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }

    /// Whether the pool's threads should abandon their jobs: `stop` is set, the user interrupted the command, or the
    /// deadline passed.
    fn should_stop(&self, stop: &AtomicBool) -> bool {
        stop.load(Ordering::Relaxed) || self.is_over()
    }

    /// Runs all jobs in worker processes. `on_done` receives the results on the calling thread, in the order in which
    /// they finish, and can stop the pool.
    pub fn run(
        &self,
        mut jobs: impl Iterator<Item = Job> + Send,
        mut on_done: impl FnMut(FinishedJob) -> ControlFlow<()>,
    ) -> std::io::Result<()> {
        self.run_dyn(&mut jobs, &mut on_done)
    }

    /// Has no type parameters, so that it is compiled only once.
    fn run_dyn(
        &self,
        jobs: &mut (dyn Iterator<Item = Job> + Send),
        on_done: &mut dyn FnMut(FinishedJob) -> ControlFlow<()>,
    ) -> std::io::Result<()> {
        let jobs = Mutex::new(jobs);
        self.on_threads(on_done, &|worker, deliver, stop| {
            while !self.should_stop(stop) {
                let Some(job) = jobs.lock().unwrap_or_else(PoisonError::into_inner).next() else { break };
                if !deliver(self.run_job(worker, &job, None, stop).map(Vec::from_iter)) {
                    break;
                }
            }
        })
    }

    /// Calls `feed` on one thread for each worker, and passes their results to `on_done`.
    fn on_threads(
        &self,
        on_done: &mut dyn FnMut(FinishedJob) -> ControlFlow<()>,
        feed: &(dyn Fn(&mut Option<Worker>, Deliver<'_>, &AtomicBool) + Sync),
    ) -> std::io::Result<()> {
        let stop = &AtomicBool::new(false);
        std::thread::scope(|scope| {
            let (sender, deliveries) = mpsc::sync_channel(DELIVERIES_MAX);
            for _ in 0..self.workers.max(1) {
                let sender = sender.clone();
                scope.spawn(move || {
                    let mut worker = None;
                    feed(&mut worker, &|results| deliver(&sender, results), stop);
                    worker.map(Worker::wait);
                });
            }
            drop(sender);

            // `_handled` lives until the end of the iteration, so a waiting thread sees `stop` when it wakes up.
            for Delivery { results, handled: _handled } in deliveries {
                let flow = results.map(|results| results.into_iter().try_for_each(&mut *on_done));
                if !matches!(flow, Ok(ControlFlow::Continue(()))) {
                    stop.store(true, Ordering::Relaxed);
                    return flow.map(drop);
                }
            }
            Ok(())
        })
    }

    /// Runs a job. If it fails and `confirm_failures` is set, or if it is picked for a determinism check, runs it again
    /// in a fresh process and compares the results. Returns `None` if the pool was stopped, unless a `search` has
    /// already seen a violation.
    pub(crate) fn run_job(
        &self,
        worker: &mut Option<Worker>,
        job: &Job,
        search: Option<WillKeep<'_>>,
        stop: &AtomicBool,
    ) -> std::io::Result<Option<FinishedJob>> {
        let is_spot_checked = self.is_spot_checked(job.number);
        let mut job = Job { limit: Some(self.run_timeout), ..job.clone() };
        if is_spot_checked {
            job.options.without_hash = false;
        }
        let start = SystemTime::now();
        let Some(first) = self.run_keeping_disks(worker, &job, stop)? else { return Ok(None) };
        if first.is_unconfirmed {
            return Ok(search.map(|_| first));
        }

        let search = search.filter(|_| first.result.verdict.class.is_violation());
        if !is_spot_checked && search.is_some_and(|will_keep| !will_keep(&first)) {
            return Ok(Some(FinishedJob { is_second_run_skipped: true, ..first }));
        }

        // A failure needs a trace hash, so repeat it if the run skipped hashing. Some systems hash their trace anyway,
        // and a worker that died left no trace to hash.
        let lacks_hash = job.options.without_hash && first.result.trace_hash == 0 && first.result.stats.steps > 0;
        job.options.without_hash = false;
        if lacks_hash && !is_uneventful(first.result.verdict.class) {
            let hashed = self.run_job(worker, &job, search, stop)?;
            if search.is_some() && self.was_interrupted(hashed.as_ref()) {
                return Ok(Some(first.into_unconfirmed(INTERRUPTED_NOTE)));
            }
            return Ok(hashed.map(|hashed| reconcile_with_hashed(first, hashed)));
        }

        let failed = is_failure(first.result.verdict.class);
        let needs_second_run = (self.confirm_failures && failed) || is_spot_checked;
        if first.is_killed || !needs_second_run {
            return Ok(Some(first));
        }
        // Dropping the worker makes the second run start a fresh process.
        *worker = None;
        job.options.report |= self.collect_report && failed;
        if self.other_executable.is_none()
            && let Some(plan) = self.system.backend.plan_for_second_run(&job.plan, &first.result)
        {
            job.plan = plan;
        }
        let second = self.run_retrying_if_killed(worker, &job, stop)?.filter(|second| !second.is_unconfirmed);
        if search.is_some() && self.was_interrupted(second.as_ref()) {
            return Ok(Some(first.into_unconfirmed(INTERRUPTED_NOTE)));
        }
        let Some(second) = second else { return Ok(None) };
        let used_files = [&first, &second].map(|run| run.result.evidence.clone().take_used_files()).concat();
        let mut done = reconcile(first, second);
        if done.result.verdict.check == NOT_REPEATABLE
            && let Ok(plan) = self.system.typed.parse(self.system, &job.plan)
        {
            changed_files::add_to_verdict(&mut done.result, &plan, &used_files, start);
        }
        Ok(Some(done))
    }

    /// Whether the repetition of a run was cut short. A job scheduler may signal every process, so after an interrupt,
    /// a run without a verdict is no evidence against the first run.
    fn was_interrupted(&self, repetition: Option<&FinishedJob>) -> bool {
        let Some(FinishedJob { result: Outcome { verdict, .. }, .. }) = repetition else { return true };
        self.is_over() && verdict.class == Class::Harness && verdict.check != NOT_REPEATABLE
    }

    /// Adds the data for an HTML report to a violation whose second run was skipped, by running `job` again. It adds
    /// nothing if the pool is stopped, or if that run ends differently.
    pub fn add_report(&self, mut job: Job, done: &mut FinishedJob) -> std::io::Result<()> {
        if self.is_over() {
            return Ok(());
        }
        job.limit = Some(self.run_timeout);
        job.options.report = true;
        if let Some(plan) = self.system.backend.plan_for_second_run(&job.plan, &done.result) {
            job.plan = plan;
        }
        if let Some(second) = self.run_retrying_if_killed(&mut None, &job, &AtomicBool::new(false))?
            && have_same_verdict(&done.result, &second.result)
        {
            done.is_second_run_skipped &= done.result.trace_hash != second.result.trace_hash;
            done.history = second.history;
            done.result.story = second.result.story.or(done.result.story.take());
        }
        Ok(())
    }

    /// Runs a job for the first time. Only this run leaves its disks, because it may never fail again.
    fn run_keeping_disks(
        &self,
        worker: &mut Option<Worker>,
        job: &Job,
        stop: &AtomicBool,
    ) -> std::io::Result<Option<FinishedJob>> {
        // Without a temporary directory, the verdict still counts.
        let create = || disks::private_directory().ok();
        let directory = (self.keeps_disks && self.system.needs_system_file).then(create).flatten();
        let job = Job { disks_directory: directory.as_ref().map(|it| it.path().to_owned()), ..job.clone() };
        let Some(mut done) = self.run_retrying_if_killed(worker, &job, stop)? else { return Ok(None) };
        done.state_file = done.result.state_file.take().zip(directory).map(|(path, it)| StateFile::new(path, it));
        Ok(Some(done))
    }

    /// Runs a job in a worker, and retries once if another program kills that worker. Returns `None` if the pool was
    /// stopped.
    fn run_retrying_if_killed(
        &self,
        worker: &mut Option<Worker>,
        job: &Job,
        stop: &AtomicBool,
    ) -> std::io::Result<Option<FinishedJob>> {
        match self.run_once(worker, job, stop)? {
            Some(done) if done.is_killed => self.run_once(worker, job, stop),
            done => Ok(done),
        }
    }

    /// Whether the job with this number runs twice even if it passes, to check that runs are deterministic. Job 0 does.
    pub fn is_spot_checked(&self, number: u64) -> bool {
        // Hashing makes the choice independent of shards, which take every n-th number.
        let hash = number.wrapping_mul(FIBONACCI_MULTIPLIER) >> 32;
        self.spot_check_one_in > 0 && hash.is_multiple_of(self.spot_check_one_in)
    }

    /// Sends a job to the worker in `slot`, starting one if there is none, and waits for the reply. The worker goes
    /// back into `slot` only if it can be reused.
    ///
    /// A timeout or the worker's death gives a result of class `harness`. Returns `None` if the pool was stopped,
    /// except that an interrupt returns the worker's first [`provisional`] violation, marked as unconfirmed.
    fn run_once(
        &self,
        slot: &mut Option<Worker>,
        job: &Job,
        stop: &AtomicBool,
    ) -> std::io::Result<Option<FinishedJob>> {
        let mut worker = match slot.take() {
            Some(worker) => worker,
            None => Worker::spawn(self, &[])?,
        };
        worker.send(job);

        let grace_period = (self.run_timeout / 10).clamp(GRACE_PERIOD_MIN, GRACE_PERIOD_MAX);
        let end_of_run = || Instant::now() + self.run_timeout + grace_period;
        let mut kill_at = end_of_run();
        let mut violation = None;
        loop {
            let time_left = kill_at.saturating_duration_since(Instant::now());
            match worker.stdout_lines.recv_timeout(time_left.min(STOP_POLL_INTERVAL)) {
                Ok(ref line) if let Some(text) = line.strip_prefix(activity::PREFIX) => activity::set(text),
                Ok(ref line) if line == activity::NEXT_RUN => kill_at = end_of_run(),
                Ok(ref line) if let Some(result) = provisional::parse(line) => violation = violation.or(Some(result)),
                Ok(line) => match serde_json::from_str::<Reply>(&line) {
                    Ok(reply) if reply.number == job.number => return Ok(Some(accept_reply(reply, worker, slot))),
                    // The run itself printed this line.
                    _ => worker.append_to_stderr(&line),
                },
                Err(_)
                    if interrupt::happened()
                        && let Some(result) = violation.take() =>
                {
                    let done = FinishedJob::new(job.number, result, worker.stderr_so_far());
                    return Ok(Some(done.into_unconfirmed(INTERRUPTED_NOTE)));
                }
                Err(mpsc::RecvTimeoutError::Timeout) if self.should_stop(stop) => return Ok(None),
                Err(mpsc::RecvTimeoutError::Timeout) if time_left.is_zero() => {
                    let detail =
                        format!("the run did not end within {:?} of real time and was stopped", self.run_timeout);
                    let stderr = worker.kill();
                    return Ok(Some(FinishedJob::new(job.number, Outcome::harness(RUN_TIMEOUT, detail), stderr)));
                }
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => {
                    let (status, stderr) = worker.wait();
                    let result = Outcome::harness(WORKER_LOST, describe_worker_death(status.as_ref().ok(), &stderr));
                    let is_killed = status.is_ok_and(|status| status.signal() == Some(SIGKILL));
                    return Ok(Some(FinishedJob { is_killed, ..FinishedJob::new(job.number, result, stderr) }));
                }
            }
        }
    }
}

/// Sends results to the calling thread. Returns false if that has stopped the pool.
fn deliver(deliveries: &mpsc::SyncSender<Delivery>, results: std::io::Result<Vec<FinishedJob>>) -> bool {
    let may_stop_pool = match results.as_deref() {
        Ok([]) => return true,
        Ok([.., last]) => is_failure(last.result.verdict.class),
        Err(_) => false,
    };
    let (handled, handled_receiver) = mpsc::channel();
    let is_sent = deliveries.send(Delivery { results, handled }).is_ok();
    // Generating the next plan can take long, and that work would be wasted if the failure stops the pool.
    if may_stop_pool {
        let _ = handled_receiver.recv();
    }
    is_sent
}

/// Turns a worker's reply into a finished job. Puts the worker back into `slot` for the next job, or kills it if the
/// run failed, panicked or left it with too much memory.
fn accept_reply(reply: Reply, worker: Worker, slot: &mut Option<Worker>) -> FinishedJob {
    let is_healthy = !reply.panicked && reply.resident_bytes <= WORKER_MEMORY_BYTES_MAX;
    let stderr = if is_healthy && !is_failure(reply.result.verdict.class) {
        let stderr = worker.stderr_so_far();
        *slot = Some(worker);
        stderr
    } else {
        // Standard error may arrive after the reply, and is complete only once the process is gone.
        worker.kill()
    };
    FinishedJob::new(reply.number, reply.result, stderr)
}

/// Returns the verdict message for a run whose worker process died. It infers a reason, such as a lack of memory, from
/// the exit status and standard error.
fn describe_worker_death(status: Option<&ExitStatus>, stderr: &str) -> String {
    let Some(status) = status else { return "the worker process died for an unknown reason".to_owned() };
    // This text goes into the fingerprint, which must not depend on whether the host writes core dumps.
    let status_text = status.to_string().replace(" (core dumped)", "");
    let reason = if stderr.contains("memory allocation of ") {
        "out of memory; "
    } else if stderr.contains("has overflowed its stack") {
        "stack overflow; "
    } else if status.signal() == Some(SIGKILL) {
        "perhaps out of memory; "
    } else {
        ""
    };
    format!("{reason}the worker process died: {status_text}")
}

/// Whether a run has no verdict because of the host, so that another attempt may have one.
pub(crate) fn is_ended_by_host(verdict: &Verdict) -> bool {
    let check = verdict.check.as_str();
    verdict.class == Class::Harness && (check == WORKER_LOST || REAL_TIME_LIMIT_CHECKS.contains(&check))
}

/// Whether commands only count such a run, and neither show nor save it.
fn is_uneventful(class: Class) -> bool {
    matches!(class, Class::Pass | Class::Unarmed)
}

/// Whether the pool treats a verdict class as a failure: a violation, or a run without a verdict (`harness`). After
/// such a run, it replaces the worker, and can repeat the run to check that it reproduces.
fn is_failure(class: Class) -> bool {
    class.is_violation() || class == Class::Harness
}
