//! Runs a test once without the simulation, and keeps its results.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    time::Duration,
};

use harness::{cases::CaseOutcome, plan::Nanos, system::may_accept};

use super::{CaseKey, UndelayedRun};
use crate::{
    run::{test::baseline::NativeTest, used::RunNotes},
    runners::{ResultsError, TestReport},
    spec::{secrets::Mask, test::Test},
};

/// The slack in the native run's timeout, which is added to twice the duration of the simulated run.
const NATIVE_TIMEOUT_MARGIN: Duration = Duration::from_secs(30);

/// When choosing the native run's timeout, assume that the simulated test hung if it printed something and ran for
/// longer than this. The value is just under the ten minutes after which Go aborts a test.
const ASSUMED_HANG_AFTER: Nanos = Nanos::secs(590);

/// If the simulated test hung, at most this much of its simulated time counts towards the native run's timeout.
const HUNG_TEST_TIME_MAX: Nanos = Nanos::secs(30);

/// The results of running the test natively: on the real kernel, but still isolated from the host's files and servers.
pub(super) struct NativeRun {
    /// The environment in which the test ran. It can run further commands, such as doctests.
    pub(super) sandbox: NativeTest,
    /// The cases and failures that the test runner reported, with secrets masked.
    pub(super) report: TestReport,
    /// Whether all of the test's programs exited with status 0.
    pub(super) has_succeeded: bool,
    /// The outcome of each case in `report`, by name.
    pub(super) outcomes: BTreeMap<String, CaseOutcome>,
    /// The masked fingerprints of the failures that `known` accepts by their real names.
    pub(super) known: BTreeSet<String>,
}

/// The reason why the native run of a test produced no result.
#[derive(Debug, thiserror::Error)]
pub(super) enum NativeRunError {
    /// The test could not be set up or started.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The test ran, but its results cannot be trusted, for example because its report is malformed.
    #[error(transparent)]
    Results(ResultsError),
}

impl NativeRun {
    /// Runs the test natively. Its timeout is derived from the `first` simulated run, which took `first_wall_time`.
    pub(super) fn run(first: &UndelayedRun, test: &Test, first_wall_time: Duration) -> Result<Self, NativeRunError> {
        let timeout = native_timeout(first, test, first_wall_time);
        let sandbox = NativeTest::new(&first.plan.setup, test, timeout)?;
        let (mut report, has_succeeded) = sandbox.run_and_report()?;
        let mask = Mask::for_system(&first.plan.setup);
        let fingerprints = report.failures.iter().map(|failure| failure.fingerprint());
        let known = fingerprints.filter(|unmasked| may_accept(&first.plan.setup.known, unmasked));
        let known = known.map(|unmasked| mask.hide(&unmasked)).collect();
        report.hide_secrets(&mask);
        if let Some(problem) = report.problem.take() {
            return Err(NativeRunError::Results(problem));
        }

        let outcomes = report.cases.iter().flatten().map(|case| (case.name.clone(), case.outcome)).collect();
        Ok(Self { sandbox, report, has_succeeded, outcomes, known })
    }

    /// Whether this case failed in the native run.
    pub(super) fn has_failure(&self, case: &CaseKey) -> bool {
        self.report.failures.iter().any(|failure| failure.case == *case)
    }

    /// Whether some failure may have stopped the native run before it reached this case, so that there is no result to
    /// compare. For `None`, the test as a whole, any failure counts.
    pub(super) fn may_have_stopped_before(&self, case: &CaseKey) -> bool {
        !self.report.failures.is_empty() && case.as_ref().is_none_or(|name| !self.outcomes.contains_key(name))
    }
}

/// Returns the wall-clock limit for the native run. It allows for twice the wall-clock time of the `first` simulated
/// run, and also for twice its simulated time, because sleeps take real time outside the simulation.
///
/// If the simulated test hung, only the time until its last output counts.
fn native_timeout(first: &UndelayedRun, test: &Test, first_wall_time: Duration) -> Duration {
    let notes = RunNotes::from_result(&first.result).test.unwrap_or_default();
    let simulated_ns = first.result.stats.simulated_ns;
    let has_hung = notes.hang.is_some() || (simulated_ns > ASSUMED_HANG_AFTER.0 && notes.printed_ns > 0);
    let progress_ns = notes.printed_ns.clamp(notes.last_case_ns, notes.last_case_ns + HUNG_TEST_TIME_MAX.0);
    let simulated = Nanos(if has_hung { progress_ns } else { simulated_ns });

    let waiting_time = 2 * simulated.duration() + NATIVE_TIMEOUT_MARGIN;
    let waiting_time_max = simulated.duration() + test.timeout.duration() + Duration::from_secs(1);
    2 * first_wall_time + waiting_time.min(waiting_time_max)
}
