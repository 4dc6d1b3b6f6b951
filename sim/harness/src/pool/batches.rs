//! Runs plans in batches, in a [worker that restores its memory](super::worker::batch).
//!
//! This only saves time. If that worker dies or is slow, the same plans run one by one in forks, which report why.
//! Failures and spot checks also repeat in a fork.

use std::{
    sync::{atomic::AtomicBool, mpsc::RecvTimeoutError},
    time::{Duration, Instant},
};

use super::{
    FinishedJob, INTERRUPTED_NOTE, Pool, STOP_POLL_INTERVAL, WillKeep, Worker, is_uneventful,
    repetition::{reconcile, reconcile_with_hashed},
    worker::{
        Job,
        batch::{ANSWER, Request, Settings, Source},
    },
};
use crate::{any::Generator, outcome::Outcome, run::RunOptions};

/// A batch should take about this long, so that workers finish together and a failure stops them soon.
const BATCH_TIME: Duration = Duration::from_millis(10);

/// The requests of so many runs fit into a pipe.
const SIZE_MAX: usize = 256;

/// A batch that takes longer may hang.
const PATIENCE: Duration = Duration::from_secs(5);

/// The most plans that run in forks before the next attempt.
const PAUSE_MAX: usize = 4096;

/// Single jobs often come only a few at a time, and a worker's start costs as much as this many forks.
const FIRST_PAUSE_OF_JOBS: usize = 4;

/// Single jobs have no numbers that could select spot checks, so each worker repeats one in this many.
const JOBS_PER_SPOT_CHECK: u64 = 100;

/// A run that a batch should perform.
pub(super) struct Wanted {
    pub number: u64,
    pub source: Source,
    pub without_hash: bool,
    pub is_spot_checked: bool,
}

/// The batches of one thread.
pub(crate) struct Batches {
    pool: Pool,
    worker: Option<Worker>,
    /// The number of runs that the worker has got.
    runs: u64,
    /// The number of runs that the next call of [`Self::run`] should get.
    pub(super) size: usize,
    /// The number of plans that still run in forks, because batches did not pay.
    pause: usize,
    /// The length of the last pause. It doubles each time, and shrinks with each good run.
    last_pause: usize,
}

impl Batches {
    pub(super) fn new(pool: Pool) -> Self {
        // A profiling build must keep its counters.
        let is_allowed = pool.system.forks_runs
            && pool.other_executable.is_none()
            && !pool.forward_stderr
            && std::env::var_os("LLVM_PROFILE_FILE").is_none();
        Self { pool, worker: None, runs: 0, size: 1, pause: if is_allowed { 0 } else { usize::MAX }, last_pause: 0 }
    }

    /// Returns the batches for [`Self::run_job`].
    pub(crate) fn for_jobs(pool: Pool) -> Self {
        let mut batches = Self::new(pool);
        batches.pause = batches.pause.max(FIRST_PAUSE_OF_JOBS);
        batches
    }

    /// Like [`Pool::run_job`], but it tries a batch of one first, as long as most jobs pass.
    pub(crate) fn run_job(
        &mut self,
        forking: &mut Option<Worker>,
        job: &Job,
        stop: &AtomicBool,
    ) -> std::io::Result<Option<FinishedJob>> {
        let is_spot_checked = (self.runs + 1).is_multiple_of(JOBS_PER_SPOT_CHECK);
        let wanted = || {
            Some(vec![Wanted {
                number: job.number,
                source: Source::Text(job.plan.clone()),
                without_hash: false,
                is_spot_checked,
            }])
        };
        let is_plain = job.options == RunOptions::default() && job.tried_entry.is_none();
        match is_plain.then(|| self.run(&wanted, &|| Some(Generator::default()), stop).pop()).flatten() {
            Some((done, false)) if is_uneventful(done.result.verdict.class) => Ok(Some(done)),
            Some((done, _)) => {
                if !is_uneventful(done.result.verdict.class) {
                    // This run has just counted as a good one.
                    self.begin_pause(2 * self.last_pause + 3);
                }
                self.repeat(forking, done, job.clone(), None, stop)
            }
            None => self.pool.run_job(forking, job, None, stop),
        }
    }

    /// Returns a result for each wanted run, or none at all. Its flag says whether it is a spot check.
    pub(super) fn run(
        &mut self,
        wanted: &dyn Fn() -> Option<Vec<Wanted>>,
        generator: &dyn Fn() -> Option<Generator>,
        stop: &AtomicBool,
    ) -> Vec<(FinishedJob, bool)> {
        if self.pause > 0 {
            self.pause -= 1;
            return Vec::new();
        }
        let began = Instant::now();
        let Some(results) = self.start(generator, stop).and_then(|()| self.ask_for(wanted()?, stop)) else {
            let is_slow = began.elapsed() >= self.patience();
            self.begin_pause(if is_slow { PAUSE_MAX } else { 2 * self.last_pause + 1 });
            (self.worker, self.size) = (None, 1);
            return Vec::new();
        };
        let fitting = results.len() as f64 * BATCH_TIME.div_duration_f64(began.elapsed());
        self.size = (fitting as usize).clamp(1, SIZE_MAX.min(4 * self.size));
        self.last_pause = self.last_pause.saturating_sub(results.len());
        results
    }

    /// Repeats a failure or a spot check in a fork. Returns `None` if the pool was stopped, unless a `search` has seen
    /// a violation.
    pub(super) fn repeat(
        &self,
        forking: &mut Option<Worker>,
        first: FinishedJob,
        mut job: Job,
        search: Option<WillKeep<'_>>,
        stop: &AtomicBool,
    ) -> std::io::Result<Option<FinishedJob>> {
        let (pool, class) = (&self.pool, first.result.verdict.class);
        (job.limit, job.options.without_hash) = (Some(pool.run_timeout), false);
        if is_uneventful(class) {
            let second = pool.run_retrying_if_killed(forking, &job, stop)?;
            return Ok(second.filter(|it| !pool.was_interrupted(Some(it))).map(|second| reconcile(first, second)));
        }
        let fresh = pool.run_job(forking, &job, search, stop)?;
        if search.is_some() && class.is_violation() && pool.was_interrupted(fresh.as_ref()) {
            return Ok(Some(first.into_unconfirmed(INTERRUPTED_NOTE)));
        }
        Ok(fresh.map(|fresh| reconcile_with_hashed(first, fresh)))
    }

    fn begin_pause(&mut self, plans: usize) {
        self.last_pause = plans.min(PAUSE_MAX);
        self.pause = self.pause.max(self.last_pause);
    }

    fn patience(&self) -> Duration {
        PATIENCE.min(self.pool.run_timeout)
    }

    fn start(&mut self, generator: &dyn Fn() -> Option<Generator>, stop: &AtomicBool) -> Option<()> {
        if self.worker.is_none() {
            let Some(generator) = generator() else {
                self.pause = usize::MAX;
                return None;
            };
            let settings = serde_json::to_string(&Settings { generator, limit: self.pool.run_timeout }).ok()?;
            (self.worker, self.runs) = (Worker::spawn(&self.pool, &["--batches"]).ok(), 0);
            self.ask((settings + "\n").as_bytes(), stop)?;
        }
        Some(())
    }

    fn ask_for(&mut self, wanted: Vec<Wanted>, stop: &AtomicBool) -> Option<Vec<(FinishedJob, bool)>> {
        let (count, mut requests, mut runs) = (wanted.len(), Vec::new(), Vec::new());
        for Wanted { number, source, without_hash, is_spot_checked } in wanted {
            // Even a short command checks a run that follows a restore.
            self.runs += 1;
            let is_checked = is_spot_checked || self.runs == 2;
            runs.push((number, is_checked));
            Request { source, without_hash: without_hash && !is_checked, is_last: runs.len() == count }
                .write(&mut requests);
        }

        let answer = self.ask(&requests, stop)?;
        let (mut outcomes, mut results) = (answer.split('\t').skip(1), Vec::with_capacity(count));
        for (number, is_checked) in runs {
            let outcome = Outcome::from_json(outcomes.next()?.as_bytes())?;
            results.push((FinishedJob::new(number, outcome, String::new()), is_checked));
        }
        Some(results)
    }

    fn ask(&mut self, input: &[u8], stop: &AtomicBool) -> Option<String> {
        let deadline = Instant::now() + self.patience();
        let worker = self.worker.as_mut()?;
        worker.write(input);
        while !self.pool.should_stop(stop) {
            let time_left = deadline.checked_duration_since(Instant::now())?;
            match worker.stdout_lines.recv_timeout(time_left.min(STOP_POLL_INTERVAL)) {
                Ok(line) if line.starts_with(ANSWER) => return Some(line),
                Ok(_) | Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        None
    }
}

/// The worker is idle, and exits by itself. Only then does its CPU time count as that of a child.
impl Drop for Batches {
    fn drop(&mut self) {
        self.worker.take().map(Worker::wait);
    }
}
