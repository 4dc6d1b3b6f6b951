//! The runs that a command performs outside its main pool, to generate plans or to explain a failure.

use std::{ops::ControlFlow, sync::OnceLock, time::Duration};

use super::worker::Job;
use crate::{RunOptions, System, any::AnySystem, outcome::Outcome, plan::Nanos, pool::Pool};

/// The `--run-timeout` of the command that this process executes. It is unset in a test that calls the library, which
/// cannot start workers.
static COMMAND_TIMEOUT: OnceLock<Option<Nanos>> = OnceLock::new();

pub(crate) fn allow_workers(run_timeout: Option<Nanos>) {
    COMMAND_TIMEOUT.get_or_init(|| run_timeout);
}

/// Whether a run of this system should use [`in_worker`], because it would differ in this process.
pub(crate) fn needs_worker(system: &AnySystem) -> bool {
    system.forks_runs && COMMAND_TIMEOUT.get().is_some()
}

/// Runs the text of a plan once, in a new worker.
pub(crate) fn in_worker(
    system: &'static AnySystem,
    plan: String,
    options: RunOptions,
    limit: Option<Nanos>,
) -> Outcome {
    let mut result = Outcome::harness("worker", "the run was interrupted");
    let job = Job { number: 0, plan, options, limit: None, disks_directory: None, tried_entry: None };
    let started = Pool::new(system, 1, limit).run(std::iter::once(job), |done| {
        result = done.result;
        ControlFlow::Continue(())
    });
    match started {
        Ok(()) => result,
        Err(error) => Outcome::harness("worker", format!("cannot start a worker: {error}")),
    }
}

/// Returns the real time that an auxiliary run may take. `--run-timeout` only raises it, because a recording run can
/// take much longer than the plans for which the user chose that timeout.
pub fn limit<S: System>() -> Duration {
    requested_limit().map(Nanos::duration).unwrap_or_default().max(S::RUN_TIMEOUT)
}

/// Returns this command's `--run-timeout`.
pub(crate) fn requested_limit() -> Option<Nanos> {
    COMMAND_TIMEOUT.get().copied().flatten()
}
