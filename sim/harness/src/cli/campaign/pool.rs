//! The pool of worker processes.
//!
//! Each worker does one run at a time, so an abort, an endless loop or a leak affects only one run.
//! The pool replaces a worker after a panic, a timeout or an exit, and when it holds too much
//! memory.
//!
//! A failure counts only if it repeats in a fresh process. If it does not, the run has no
//! verdict. The pool can also repeat some of the runs that pass. If another program kills
//! a worker, for example because memory is short, the pool tries once more. If that worker is
//! killed too, the first outcome stands and is marked as unconfirmed. A run that fails without the hash of its
//! trace is repeated twice with it, so that two hashes can be compared.
//!
//! The pool starts workers from `/proc/self/exe`, because a rebuild replaces the file of the
//! program. Workers are in a process group of their own, so Ctrl-C in a terminal reaches only this
//! process.

mod process;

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
    time::{Duration, Instant},
};

use signal_hook::consts::SIGKILL;

use self::process::Worker;
use crate::{
    any::{AnyPlan, AnySystem},
    cli::{
        activity,
        campaign::{coverage, interrupt},
        replay::LogFilter,
        worker::{Job, Reply},
    },
    plan::TESTS,
    report::{RunHistory, blame::Blame, concerned},
    result::RunResult,
    run::{DISK_SPACE, RUN_TIMEOUT},
    verdict::Class,
};

/// The pool replaces a worker that holds more memory than this after a run, in bytes.
const MEMORY_MAX: u64 = 512 << 20;

/// The line that the pool appends to the standard error of an unconfirmed failure.
const UNCONFIRMED: &str = "\nreenact: not reproduced: the workers that repeated the run were killed twice, perhaps \
                           because memory was short\n";

/// How often a waiting pool checks whether it was stopped.
const STOP_CHECK: Duration = Duration::from_millis(50);

/// The least and the greatest time that a run gets after its timeout, so that it can say what was busy.
const GRACE: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(20));

/// The name that reports show instead of a checker if a run does not repeat.
pub const NOT_REPEATABLE: &str = "not-repeatable";

/// The name that reports show instead of a checker if a worker process dies.
pub const WORKER_LOST: &str = "worker-lost";

/// The limits that are watched in real time. Two runs that reach one of them have no verdict, and stop at different
/// steps.
const LIMITS: [&str; 2] = [RUN_TIMEOUT, DISK_SPACE];

/// Settings of the pool.
#[derive(Clone, Copy)]
pub struct Pool {
    /// The system of the command. Each plan names its own.
    pub system: &'static AnySystem,
    /// The number of workers.
    pub jobs: usize,
    /// The real time after which a run is stopped and reported.
    pub run_timeout: Duration,
    /// Whether failures are repeated in a fresh process.
    pub confirm: bool,
    /// One of this many runs is repeated even if it passes; 0 for none.
    pub repeat_one_of: u64,
    /// Whether this process also prints the standard error of its workers.
    pub forward_stderr: bool,
    /// Whether runs depend on the kernel's randomness, which a test needs.
    pub leak_entropy: bool,
    /// Whether the run that confirms a failure also collects the data of a report.
    pub report: bool,
    /// The program of the workers, if it is not this one.
    pub program: Option<&'static Path>,
    /// The lines of standard error that are forwarded, if not all are.
    pub log_filter: Option<&'static LogFilter>,
    /// The time at which all runs are stopped, as by an interruption.
    pub ends: Option<Instant>,
    /// The name and the value of a further environment variable for the workers; see [`Pool::around`].
    pub surroundings: Option<(&'static str, &'static str)>,
}

/// A finished job.
#[derive(Debug)]
pub struct Done {
    /// The number of the job.
    pub number: u64,
    /// The result. If the worker was lost, its class is `harness`.
    pub result: RunResult,
    /// The data of a report, if the job or the pool asked for it.
    pub history: Option<Box<RunHistory>>,
    /// The end of the worker's standard error during the run.
    pub stderr: String,
    /// Whether the workers that repeated the run were killed.
    pub is_unconfirmed: bool,
    /// The result of the plan without its faults, once a command has tried that.
    pub(crate) blame: Option<Blame>,
    /// The operations that the violation concerns, as text.
    pub(crate) concerned: Vec<String>,
    /// Whether another program killed the worker.
    is_killed: bool,
}

impl Done {
    pub(crate) fn new(number: u64, mut result: RunResult, stderr: String) -> Self {
        let history = result.history.take();
        // The story of a subject includes its operations.
        let has_story = result.story.as_ref().is_some_and(|story| !story.lines.is_empty());
        let concerned = history.as_deref().filter(|_| !has_story).map_or_else(Vec::new, concerned::lines);
        Self { number, result, history, stderr, is_unconfirmed: false, blame: None, concerned, is_killed: false }
    }
}

impl Pool {
    /// Returns a pool whose workers see the directory of the plan's system file as it is listed now. So a file that
    /// appears there later changes no run.
    pub(crate) fn around(self, plan: &AnyPlan) -> Self {
        let surroundings = plan.system.typed.surroundings(plan).map(|(name, value)| (name, &*value.leak()));
        Self { surroundings, ..self }
    }

    /// Whether an interruption or the end of the budget has stopped all runs.
    pub fn is_over(&self) -> bool {
        interrupt::happened() || self.ends.is_some_and(|ends| Instant::now() >= ends)
    }

    /// Whether further results are not needed.
    fn is_stopped(&self, stop: &AtomicBool) -> bool {
        stop.load(Ordering::Relaxed) || self.is_over()
    }

    /// Runs all jobs. `on_done` receives the results in the order in which runs finish, and can
    /// stop the pool.
    pub fn run(
        &self,
        mut jobs: impl Iterator<Item = Job> + Send,
        mut on_done: impl FnMut(Done) -> ControlFlow<()>,
    ) -> std::io::Result<()> {
        self.run_all(&mut jobs, &mut on_done)
    }

    /// Runs all jobs, and passes each result to `on_done`. It has no type parameters, so that the code for threads and
    /// channels is compiled only once.
    fn run_all(
        &self,
        jobs: &mut (dyn Iterator<Item = Job> + Send),
        on_done: &mut dyn FnMut(Done) -> ControlFlow<()>,
    ) -> std::io::Result<()> {
        let jobs = Mutex::new(jobs);
        let stop = AtomicBool::new(false);
        let jobs = &jobs;
        let stop = &stop;
        std::thread::scope(|scope| {
            let (sender, done) = mpsc::channel();
            for _ in 0..self.jobs.max(1) {
                let sender = sender.clone();
                scope.spawn(move || {
                    let mut worker = None;
                    while !self.is_stopped(stop) {
                        let next = jobs.lock().unwrap_or_else(PoisonError::into_inner).next();
                        let Some(job) = next else { break };
                        let Some(result) = self.run_job(&mut worker, &job, stop).transpose() else { continue };
                        let may_stop = result.as_ref().is_ok_and(|done| is_failure(done.result.verdict.class));
                        let (pending, handled) = mpsc::channel::<()>();
                        // The receiver is gone if `on_done` has stopped the pool.
                        if sender.send((result, pending)).is_err() {
                            break;
                        }
                        // The next job may need a long recording run, which is wasted if this failure stops the pool.
                        if may_stop {
                            let _ = handled.recv();
                        }
                    }
                    worker.map(Worker::wait);
                });
            }
            drop(sender);
            for (result, _pending) in done {
                let flow = match result {
                    Ok(done) => on_done(done),
                    Err(error) => {
                        stop.store(true, Ordering::Relaxed);
                        return Err(error);
                    }
                };
                if flow.is_break() {
                    stop.store(true, Ordering::Relaxed);
                    return Ok(());
                }
            }
            Ok(())
        })
    }

    /// Runs a job, and repeats it in a fresh process if necessary. `None` if the pool was stopped.
    fn run_job(&self, worker: &mut Option<Worker>, job: &Job, stop: &AtomicBool) -> std::io::Result<Option<Done>> {
        let mut job = Job { limit: Some(self.run_timeout), ..job.clone() };
        job.options.without_hash &= !self.is_repeated(job.number);
        let Some(first) = self.attempt_unless_killed(worker, &job, stop)? else { return Ok(None) };
        // A system may hash its trace anyway, and a lost worker has no trace.
        let lacks_hash = job.options.without_hash && first.result.trace_hash == 0 && first.result.stats.steps > 0;
        job.options.without_hash = false;
        if lacks_hash && coverage::is_kept(first.result.verdict.class) {
            return Ok(self.run_job(worker, &job, stop)?.map(|hashed| compared_without_hash(first, hashed)));
        }
        let has_failed = is_failure(first.result.verdict.class);
        if first.is_killed || !(self.confirm && has_failed || self.is_repeated(job.number)) {
            return Ok(Some(first));
        }
        *worker = None;
        job.options.report |= self.report && has_failed;
        let second = self.attempt_unless_killed(worker, &job, stop)?;
        Ok(second.map(|second| compared(first, second)))
    }

    /// Runs the job a second time if another program killed the worker.
    fn attempt_unless_killed(
        &self,
        worker: &mut Option<Worker>,
        job: &Job,
        stop: &AtomicBool,
    ) -> std::io::Result<Option<Done>> {
        match self.attempt(worker, job, stop)? {
            Some(done) if done.is_killed => self.attempt(worker, job, stop),
            done => Ok(done),
        }
    }

    /// Whether the job with this number is repeated even if it passes.
    pub fn is_repeated(&self, number: u64) -> bool {
        // Fibonacci hashing makes the choice independent of shards, which take every n-th number.
        self.repeat_one_of > 0 && (number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32).is_multiple_of(self.repeat_one_of)
    }

    fn attempt(&self, slot: &mut Option<Worker>, job: &Job, stop: &AtomicBool) -> std::io::Result<Option<Done>> {
        let mut worker = match slot.take() {
            Some(worker) => worker,
            None => Worker::spawn(self)?,
        };
        worker.send(&match self.program {
            // An earlier build knows the system of a plan by its other keys.
            Some(_) => Job {
                plan: job.plan.replacen(&format!("\n{TESTS} = \"{}\"\n", self.system.name), "\n", 1),
                ..job.clone()
            },
            None => job.clone(),
        });
        let deadline = Instant::now() + self.run_timeout + (self.run_timeout / 10).clamp(GRACE.0, GRACE.1);
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            match worker.lines.recv_timeout(left.min(STOP_CHECK)) {
                Ok(ref line) if let Some(text) = line.strip_prefix(activity::PREFIX) => activity::set(text),
                Ok(line) => match serde_json::from_str::<Reply>(&line) {
                    Ok(reply) if reply.number == job.number => {
                        let result = reply.result;
                        let is_reusable = !reply.panicked && reply.resident_bytes <= MEMORY_MAX;
                        let stderr = if is_reusable && !is_failure(result.verdict.class) {
                            let stderr = worker.stderr_so_far();
                            *slot = Some(worker);
                            stderr
                        } else {
                            // Standard error may arrive after the reply. It is complete when the
                            // process has ended.
                            worker.end()
                        };
                        return Ok(Some(Done::new(job.number, result, stderr)));
                    }
                    // Text that the run itself printed.
                    _ => worker.note(&line),
                },
                Err(mpsc::RecvTimeoutError::Timeout) if self.is_stopped(stop) => return Ok(None),
                Err(mpsc::RecvTimeoutError::Timeout) if left.is_zero() => {
                    let detail =
                        format!("the run did not end within {:?} of real time and was stopped", self.run_timeout);
                    let stderr = worker.end();
                    return Ok(Some(Done::new(job.number, RunResult::harness(RUN_TIMEOUT, detail), stderr)));
                }
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => {
                    let (status, stderr) = worker.wait();
                    let result = RunResult::harness(WORKER_LOST, cause_of_death(status.as_ref().ok(), &stderr));
                    let is_killed = status.is_ok_and(|status| status.signal() == Some(SIGKILL));
                    return Ok(Some(Done { is_killed, ..Done::new(job.number, result, stderr) }));
                }
            }
        }
    }
}

/// Why a worker died, according to its exit status and its standard error.
fn cause_of_death(status: Option<&ExitStatus>, stderr: &str) -> String {
    let Some(status) = status else { return "the worker process died for an unknown reason".to_owned() };
    // Some hosts write core dumps and others do not. The fingerprint must be the same.
    let status_text = status.to_string().replace(" (core dumped)", "");
    let why = if stderr.contains("memory allocation of ") {
        "out of memory; "
    } else if stderr.contains("has overflowed its stack") {
        "stack overflow; "
    } else if status.signal() == Some(SIGKILL) {
        "perhaps out of memory; "
    } else {
        ""
    };
    format!("{why}the worker process died: {status_text}")
}

/// Whether the pool confirms runs of this class, and replaces their worker.
fn is_failure(class: Class) -> bool {
    class.is_violation() || class == Class::Harness
}

/// Combines the results of a job that first failed without a trace hash, and then ran again with one.
fn compared_without_hash(first: Done, hashed: Done) -> Done {
    let is_settled = ends_alike(&first.result, &hashed.result) || hashed.result.verdict.check == NOT_REPEATABLE;
    if is_settled { hashed } else { compared(first, hashed) }
}

fn ends_alike(RunResult { verdict: a, .. }: &RunResult, RunResult { verdict: b, .. }: &RunResult) -> bool {
    (a.class, &a.fingerprint, a.step) == (b.class, &b.fingerprint, b.step)
}

/// Combines the results of a job that ran in two processes. If they differ, the run has no verdict.
fn compared(first: Done, second: Done) -> Done {
    if second.is_killed {
        let mut stderr = first.stderr;
        stderr.push_str(UNCONFIRMED);
        return Done { stderr, is_unconfirmed: true, ..first };
    }
    let a = &first.result;
    let b = &second.result;
    let reach =
        |limit: &&str| [a, b].iter().all(|run| (run.verdict.class, &*run.verdict.check) == (Class::Harness, limit));
    if ends_alike(a, b) && a.trace_hash == b.trace_hash || LIMITS.iter().any(reach) {
        let concerned = if second.history.is_some() { second.concerned } else { first.concerned };
        let result = RunResult { story: second.result.story.or(first.result.story), ..first.result };
        return Done { result, history: second.history.or(first.history), concerned, ..first };
    }
    let describe = |RunResult { verdict, trace_hash, .. }: &RunResult| {
        let what =
            if verdict.check.is_empty() { String::new() } else { format!(" `{}` {}", verdict.check, verdict.detail) };
        format!("{}{what} at step {}, trace {trace_hash:016x}", verdict.class, verdict.step)
    };
    let what = if is_failure(a.verdict.class) { "a failure did not repeat" } else { "a run gave another outcome" };
    let detail = format!("{what} in a fresh process\nfirst:  {}\nsecond: {}", describe(a), describe(b));
    let mut result = RunResult::harness(NOT_REPEATABLE, detail);
    (result.last_events, result.timeline) = (first.result.last_events, first.result.timeline);
    // The run may never fail again, but its state shows the failure.
    (result.state, result.notes) = match first.result.state {
        Some(state) => (Some(state), first.result.notes),
        None => (second.result.state, second.result.notes),
    };
    Done::new(first.number, result, first.stderr)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn done(detail: &str, trace_hash: u64) -> Done {
        let result = RunResult { trace_hash, ..RunResult::harness("check", detail) };
        Done::new(3, result, "text".to_owned())
    }

    #[test]
    fn a_failure_without_a_hash_must_repeat_with_one() {
        let both = compared_without_hash(done("broken", 0), done("broken", 7));
        assert_eq!((both.result.verdict.check.as_str(), both.result.trace_hash), ("check", 7));
        let mut passes = done("", 7);
        passes.result.verdict.class = Class::Pass;
        assert_eq!(compared_without_hash(done("broken", 0), passes).result.verdict.check, NOT_REPEATABLE);
    }

    #[test]
    fn two_runs_that_use_up_their_time_may_stop_at_different_places() {
        let stopped = |detail, trace_hash| {
            Done::new(3, RunResult { trace_hash, ..RunResult::harness(RUN_TIMEOUT, detail) }, String::new())
        };
        assert_eq!(compared(stopped("a is busy", 7), stopped("b is busy", 8)).result.verdict.detail, "a is busy");
    }

    #[test]
    fn a_failure_that_repeats_stands() {
        let both = compared(done("broken", 7), done("broken", 7));
        assert_eq!((both.number, both.result.verdict.check.as_str()), (3, "check"));
    }

    #[test]
    fn a_failure_that_does_not_repeat_is_a_failure_of_the_harness() {
        for other in [done("broken", 8), done("whole", 7)] {
            let mut first = done("broken", 7);
            first.result.state = Some("files".to_owned());
            let both = compared(first, other);
            assert_eq!(both.result.state.as_deref(), Some("files"));
            assert_eq!(both.result.verdict.class, Class::Harness);
            assert_eq!(both.result.verdict.check, "not-repeatable");
            assert!(both.result.verdict.detail.contains("`check` broken"), "{}", both.result.verdict.detail);
        }
    }

    #[test]
    fn a_failure_whose_confirmation_was_killed_stands_as_unconfirmed() {
        let killed = Done { is_killed: true, ..done("worker-lost", 0) };
        let both = compared(done("broken", 7), killed);
        assert_eq!((both.result.verdict.detail.as_str(), both.result.trace_hash), ("broken", 7));
        assert!(both.is_unconfirmed && both.stderr.starts_with("text\nreenact: not reproduced: "), "{}", both.stderr);
    }
}
