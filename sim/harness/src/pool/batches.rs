//! Runs the seeds of a search in batches, in a [worker that restores its memory](super::worker::batch).
//!
//! This only saves time. If that worker dies or is slow, the same seeds run one by one in forks, which report why.

use std::{
    sync::{atomic::AtomicBool, mpsc::RecvTimeoutError},
    time::{Duration, Instant},
};

use super::{
    FinishedJob, Pool, STOP_POLL_INTERVAL, Search, Worker,
    worker::batch::{ANSWER, Request, Settings},
};
use crate::outcome::Outcome;

/// A batch should take about this long, so that workers finish together and a failure stops them soon.
const BATCH_TIME: Duration = Duration::from_millis(10);

/// The requests of so many runs fit into a pipe.
const SIZE_MAX: usize = 256;

/// A batch that takes longer may hang.
const PATIENCE: Duration = Duration::from_secs(5);

/// The most seeds that run in forks before the next attempt.
const PAUSE_MAX: usize = 4096;

/// The batches of one thread of the pool.
pub(super) struct Batches<'a> {
    pool: &'a Pool,
    search: &'a Search<'a>,
    worker: Option<Worker>,
    /// The number of runs that the worker has got.
    runs: u64,
    /// The number of seeds that the next call of [`Self::run`] should get.
    pub size: usize,
    /// The number of seeds that still run in forks, because a worker has died.
    pause: usize,
    /// The length of the last pause. It doubles with each death, and shrinks with each good run.
    last_pause: usize,
}

impl<'a> Batches<'a> {
    pub(super) fn new(pool: &'a Pool, search: &'a Search<'a>) -> Self {
        // Only spot checks would show a mistake. A profiling build must keep its counters.
        let is_allowed =
            pool.system.forks_runs && pool.spot_check_one_in > 0 && std::env::var_os("LLVM_PROFILE_FILE").is_none();
        Self {
            pool,
            search,
            worker: None,
            runs: 0,
            size: 1,
            pause: if is_allowed { 0 } else { usize::MAX },
            last_pause: 0,
        }
    }

    /// Returns a result for each job number, or none at all. Its flag says whether it is a spot check.
    pub(super) fn run(&mut self, numbers: &[u64], stop: &AtomicBool) -> Vec<(FinishedJob, bool)> {
        if self.pause > 0 {
            self.pause -= 1;
            return Vec::new();
        }
        let began = Instant::now();
        let Some(outcomes) = self.try_run(numbers, stop) else {
            let is_slow = began.elapsed() >= self.patience();
            self.last_pause = if is_slow { PAUSE_MAX } else { (2 * self.last_pause + 1).min(PAUSE_MAX) };
            (self.worker, self.size, self.pause) = (None, 1, self.pause.max(self.last_pause));
            return Vec::new();
        };
        let fitting = numbers.len() as f64 * BATCH_TIME.div_duration_f64(began.elapsed());
        self.size = (fitting as usize).clamp(1, SIZE_MAX.min(4 * self.size));
        self.last_pause = self.last_pause.saturating_sub(numbers.len());
        outcomes
    }

    /// Lets the worker exit by itself, so that its CPU time counts as that of a child.
    pub(super) fn finish(self) {
        self.worker.map(Worker::wait);
    }

    fn patience(&self) -> Duration {
        PATIENCE.min(self.pool.run_timeout)
    }

    fn try_run(&mut self, numbers: &[u64], stop: &AtomicBool) -> Option<Vec<(FinishedJob, bool)>> {
        if self.worker.is_none() {
            let Some(generator) = (self.search.generator)() else {
                self.pause = usize::MAX;
                return None;
            };
            let settings = serde_json::to_string(&Settings { generator, limit: self.pool.run_timeout }).ok()?;
            (self.worker, self.runs) = (Worker::spawn(self.pool, &["--batches"]).ok(), 0);
            self.ask((settings + "\n").as_bytes(), stop)?;
        }

        let (mut requests, mut spot_checks) = (Vec::new(), Vec::new());
        for (position, &number) in numbers.iter().enumerate() {
            let (name, seed, steps_hash) = (self.search.origin)(number);
            let scenario = self.pool.system.scenarios.iter().position(|(other, _)| *other == name)? as u32;
            // Even a short command checks a run that follows a restore.
            self.runs += 1;
            let is_checked = self.runs == 2 || self.pool.is_spot_checked(number);
            spot_checks.push(is_checked);
            let (without_hash, is_last) = (self.search.without_hash && !is_checked, position + 1 == numbers.len());
            let request = Request { seed, scenario, steps_hash, without_hash, is_last };
            requests.extend_from_slice(request.to_bytes().as_flattened());
        }

        let answer = self.ask(&requests, stop)?;
        let (mut outcomes, mut results) = (answer.split('\t').skip(1), Vec::with_capacity(numbers.len()));
        for (&number, is_checked) in numbers.iter().zip(spot_checks) {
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
