//! Runs the jobs of `run`, `test` and `fuzz`: in [batches](super::batches) if it can, and otherwise one by one.

use std::{
    ops::ControlFlow,
    sync::{Mutex, PoisonError, atomic::AtomicBool},
};

use super::{
    FinishedJob, INTERRUPTED_NOTE, Pool, WillKeep, Worker,
    batches::Batches,
    is_uneventful,
    repetition::{reconcile, reconcile_with_hashed},
    worker::Job,
};
use crate::any::Generator;

/// The jobs of a search for failures, by their numbers.
pub(crate) struct Search<'a> {
    pub job: &'a (dyn Fn(u64) -> Job + Sync),
    /// Whether the jobs skip the trace hash. They have no other options.
    pub without_hash: bool,
    /// Returns a generator with which a worker gets the plans of the jobs, if there is one.
    pub generator: &'a (dyn Fn() -> Option<Generator> + Sync),
    /// Returns the scenario and the seed of a job, and the hash of its steps.
    pub origin: &'a (dyn Fn(u64) -> (&'static str, u64, u64) + Sync),
    pub will_keep: WillKeep<'a>,
}

impl Pool {
    /// Runs the jobs of a search for failures. Unlike [`Pool::run`], it repeats only the violations that the caller
    /// will keep, and delivers a violation even if its second run is interrupted.
    pub(crate) fn search(
        &self,
        numbers: &mut (dyn Iterator<Item = u64> + Send),
        search: &Search<'_>,
        on_done: &mut dyn FnMut(FinishedJob) -> ControlFlow<()>,
    ) -> std::io::Result<()> {
        let numbers = Mutex::new(numbers);
        self.on_threads(on_done, &|worker, deliver, stop| {
            let mut batches = Batches::new(self, search);
            'search: while !self.should_stop(stop) {
                let batch =
                    Vec::from_iter((&mut **numbers.lock().unwrap_or_else(PoisonError::into_inner)).take(batches.size));
                if batch.is_empty() {
                    break;
                }
                let (mut outcomes, mut finished) = (batches.run(&batch, stop).into_iter(), Vec::new());
                for number in batch {
                    let done = match outcomes.next() {
                        Some((done, false)) if is_uneventful(done.result.verdict.class) => {
                            finished.push(done);
                            continue;
                        }
                        // A run in a fork may take long, so earlier results must not wait for it.
                        _ if !deliver(Ok(std::mem::take(&mut finished))) => break 'search,
                        Some((done, _)) => self.repeat_restored(worker, done, search, stop),
                        None if self.should_stop(stop) => break 'search,
                        None => self.run_job(worker, &(search.job)(number), Some(search.will_keep), stop),
                    };
                    if !deliver(done.map(Vec::from_iter)) {
                        break 'search;
                    }
                }
                if !deliver(Ok(finished)) {
                    break;
                }
            }
            batches.finish();
        })
    }

    /// Repeats a failure or a spot check from a batch in a fresh process. Returns `None` if the pool was stopped,
    /// unless the run had a violation.
    fn repeat_restored(
        &self,
        worker: &mut Option<Worker>,
        first: FinishedJob,
        search: &Search<'_>,
        stop: &AtomicBool,
    ) -> std::io::Result<Option<FinishedJob>> {
        let class = first.result.verdict.class;
        let is_unwanted = class.is_violation() && first.result.trace_hash == 0 && !(search.will_keep)(&first);
        if is_unwanted {
            return Ok(Some(FinishedJob { is_second_run_skipped: true, ..first }));
        }

        let mut job = Job { limit: Some(self.run_timeout), ..(search.job)(first.number) };
        job.options.without_hash = false;
        if is_uneventful(class) {
            let second = self.run_retrying_if_killed(worker, &job, stop)?;
            return Ok(second
                .filter(|second| !self.was_interrupted(Some(second)))
                .map(|second| reconcile(first, second)));
        }
        let fresh = self.run_job(worker, &job, Some(search.will_keep), stop)?;
        if class.is_violation() && self.was_interrupted(fresh.as_ref()) {
            return Ok(Some(first.into_unconfirmed(INTERRUPTED_NOTE)));
        }
        Ok(fresh.map(|fresh| reconcile_with_hashed(first, fresh)))
    }
}
