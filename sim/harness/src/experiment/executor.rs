//! The places where an experiment's runs happen.

use std::{io, sync::atomic::AtomicBool};

use parking_lot::Mutex;

use crate::{
    outcome::Outcome,
    pool::{Batches, FinishedJob, Pool, Worker, interrupt, worker::Job},
};

/// Performs runs in several lanes at once. During a call of the experiment, each lane has one thread.
pub trait Executor: Sync {
    fn lanes(&self) -> usize;

    /// Runs a job. Returns `None` if it gave up because `stop` was set, or the user interrupted the command.
    fn execute(&self, lane: usize, job: &Job, stop: &AtomicBool) -> io::Result<Option<FinishedJob>>;

    /// Notes that the lane's thread ends.
    fn leave(&self, _lane: usize) {}
}

/// The worker processes of each lane, which start with their first jobs.
pub(super) struct Workers {
    pool: Pool,
    slots: Vec<Mutex<(Option<Worker>, Batches)>>,
}

/// Performs one run at a time with a function, for callers that may be unable to start workers.
pub struct InProcess<F>(pub F);

impl Workers {
    pub fn new(pool: Pool) -> Self {
        Self { pool, slots: (0..pool.workers.max(1)).map(|_| Mutex::new((None, Batches::for_jobs(pool)))).collect() }
    }
}

impl Executor for Workers {
    fn lanes(&self) -> usize {
        self.slots.len()
    }

    fn execute(&self, lane: usize, job: &Job, stop: &AtomicBool) -> io::Result<Option<FinishedJob>> {
        let (forking, batches) = &mut *self.slots[lane].lock();
        batches.run_job(forking, job, stop)
    }

    fn leave(&self, lane: usize) {
        // Linux kills the worker of another build together with the thread that started it.
        if self.pool.other_executable.is_some() {
            self.slots[lane].lock().0.take().map(Worker::wait);
        }
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        for slot in &mut self.slots {
            slot.get_mut().0.take().map(Worker::wait);
        }
    }
}

impl<F: Fn(&Job) -> Outcome + Sync> Executor for InProcess<F> {
    fn lanes(&self) -> usize {
        1
    }

    fn execute(&self, _lane: usize, job: &Job, _stop: &AtomicBool) -> io::Result<Option<FinishedJob>> {
        let result = (self.0)(job);
        Ok((!interrupt::happened()).then(|| FinishedJob::new(job.number, result, String::new())))
    }
}
