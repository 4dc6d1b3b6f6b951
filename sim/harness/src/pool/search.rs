//! Runs the jobs of `run`, `test` and `fuzz`: in [batches](super::batches) if it can, and otherwise one by one.

use std::{
    ops::ControlFlow,
    sync::{Mutex, PoisonError},
};

use super::{
    FinishedJob, Pool, WillKeep,
    batches::{Batches, Wanted},
    is_uneventful,
    worker::{Job, batch::Source},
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

impl Search<'_> {
    /// Whether a run has a violation that the command neither keeps nor shows.
    fn only_counts(&self, done: &FinishedJob) -> bool {
        done.result.verdict.class.is_violation() && done.result.trace_hash == 0 && !(self.will_keep)(done)
    }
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
            let mut batches = Batches::new(*self);
            'search: while !self.should_stop(stop) {
                let batch =
                    Vec::from_iter((&mut **numbers.lock().unwrap_or_else(PoisonError::into_inner)).take(batches.size));
                if batch.is_empty() {
                    break;
                }
                let wanted = || batch.iter().map(|number| self.wanted(search, *number)).collect();
                // Only spot checks would show a mistake of a batch.
                let generator = || (self.spot_check_one_in > 0).then(search.generator)?;
                let (mut outcomes, mut finished) = (batches.run(&wanted, &generator, stop).into_iter(), Vec::new());
                for &number in &batch {
                    let done = match outcomes.next() {
                        Some((done, false)) if is_uneventful(done.result.verdict.class) => {
                            finished.push(done);
                            continue;
                        }
                        // A run in a fork may take long, so earlier results must not wait for it.
                        _ if !deliver(Ok(std::mem::take(&mut finished))) => break 'search,
                        Some((done, _)) if search.only_counts(&done) => {
                            Ok(Some(FinishedJob { is_second_run_skipped: true, ..done }))
                        }
                        Some((done, _)) => {
                            batches.repeat(worker, done, (search.job)(number), Some(search.will_keep), stop)
                        }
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
        })
    }

    fn wanted(&self, search: &Search<'_>, number: u64) -> Option<Wanted> {
        let (name, seed, steps_hash) = (search.origin)(number);
        let scenario = self.system.scenarios.iter().position(|(other, _)| *other == name)? as u32;
        let (source, without_hash) = (Source::Generated { scenario, seed, steps_hash }, search.without_hash);
        Some(Wanted { number, source, without_hash, is_spot_checked: self.is_spot_checked(number) })
    }
}
