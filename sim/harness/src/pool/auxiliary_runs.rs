//! The runs that a command performs outside its main pool, to generate plans or to explain a failure. The released
//! interfaces that start them take no options, so their real-time limit comes from the process's arguments.

use std::{
    ops::ControlFlow,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use super::worker::Job;
use crate::{RunOptions, System, any::AnySystem, plan::Nanos, pool::Pool, result::RunResult};

/// Whether this process executes a command, and so can start workers. A test that calls the library cannot.
static CAN_START_WORKERS: AtomicBool = AtomicBool::new(false);

pub(crate) fn allow_workers() {
    CAN_START_WORKERS.store(true, Relaxed);
}

/// Whether a run of this system should use [`in_worker`], because it would differ in this process.
pub(crate) fn needs_worker(system: &AnySystem) -> bool {
    system.forks_runs && CAN_START_WORKERS.load(Relaxed)
}

/// Runs the text of a plan once, in a new worker.
pub(crate) fn in_worker(
    system: &'static AnySystem,
    plan: String,
    options: RunOptions,
    limit: Option<Nanos>,
) -> RunResult {
    let mut result = RunResult::harness("worker", "the run was interrupted");
    let job = Job { number: 0, plan, options, limit: None, disks_directory: None, tried_entry: None };
    let started = Pool::new(system, 1, limit).run(std::iter::once(job), |done| {
        result = done.result;
        ControlFlow::Continue(())
    });
    match started {
        Ok(()) => result,
        Err(error) => RunResult::harness("worker", format!("cannot start a worker: {error}")),
    }
}

/// Returns the real time that an auxiliary run may take. `--run-timeout` only raises it, because a recording run can
/// take much longer than the plans for which the user chose that timeout.
pub fn limit<S: System>() -> Duration {
    requested_limit().map(Nanos::duration).unwrap_or_default().max(S::RUN_TIMEOUT)
}

/// Returns this command's `--run-timeout`.
pub(crate) fn requested_limit() -> Option<Nanos> {
    requested_timeout(crate::invocation::arguments().map(|argument| argument.to_string_lossy().into_owned()))
}

/// Returns the value of `--run-timeout` in a command line that clap has accepted.
fn requested_timeout(arguments: impl Iterator<Item = String>) -> Option<Nanos> {
    let mut options = arguments.take_while(|argument| argument != "--");
    let option = options.find(|option| option.split('=').next() == Some("--run-timeout"))?;
    let value = option.split_once('=').map(|(_, value)| value.to_owned()).or_else(|| options.next())?;
    value.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_spellings_count_unless_they_belong_to_the_tested_command() {
        for (line, seconds) in [
            ("reenact run --run-timeout 1h a.toml", Some(3600)),
            ("reenact test --run-timeout=2m -- make --run-timeout=1h", Some(120)),
            ("reenact test -- make --run-timeout 1h", None),
            ("reenact run a.toml", None),
        ] {
            let found = requested_timeout(line.split(' ').map(str::to_owned));
            assert_eq!(found, seconds.map(Nanos::secs), "{line}");
        }
    }
}
