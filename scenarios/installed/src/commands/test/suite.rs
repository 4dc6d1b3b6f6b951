//! Gives the harness the baseline and the experiments for a test suite. A slow baseline continues next to the seeds.

use std::{
    sync::{LazyLock, mpsc},
    thread,
    time::{Duration, Instant},
};

use harness::{
    any::AnyPlan,
    cases::{TestCase, has_passed},
    cli::{
        input::Refused,
        output::progress,
        test::{Always, Baseline, CaseFailure, CaseStudy, Experiments},
    },
    result::RunResult,
};

use super::{
    baseline::{self, Comparison, UndelayedRun},
    isolate,
};
use crate::spec::SystemFile;

/// How long the seeds leave the CPUs to the native run, whose timeouts their load could trigger.
const HEAD_START: Duration = Duration::from_secs(10);

/// The extra runs of a test without servers.
pub struct Suite {
    /// The first use waits for the thread that compares the test with a native run.
    comparison: LazyLock<Comparison, Box<dyn FnOnce() -> Comparison + Send>>,
    /// Whether the first simulated run passed. Otherwise, only the comparison can say which failures the seeds ignore.
    has_passed_first: bool,
    /// The cases of the first simulated run.
    first_cases: Vec<TestCase>,
    run_timeout: Duration,
}

impl Suite {
    /// Starts the comparison with a native run. Unless `is_quiet`, it prints its findings as soon as it has them.
    pub fn start(system: &SystemFile, run_timeout: Duration, is_quiet: bool) -> Self {
        let started = Instant::now();
        let first = UndelayedRun::run(system, 0, run_timeout);
        let has_passed_first = first.has_passed();
        let first_cases = first.cases().to_vec();

        let system = system.clone();
        let (running, ended) = mpsc::channel::<()>();
        let comparing = thread::spawn(move || {
            let comparison = baseline::compare(&system, first, started.elapsed(), run_timeout);
            if !is_quiet {
                comparison.baseline.announce();
            }
            drop(running);
            comparison
        });
        // Nothing is sent, so this returns when the thread ends or the time is up.
        let _ = ended.recv_timeout(HEAD_START);
        let join = || {
            let joined = progress::during("waiting for the run without the simulation", || comparing.join());
            joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        };
        Self { comparison: LazyLock::new(Box::new(join)), has_passed_first, first_cases, run_timeout }
    }

    /// Returns the system file for the seeds, which ignore the failures that Reenact itself causes.
    pub fn system_for_seeds(&self, system: &SystemFile) -> Result<SystemFile, Refused> {
        if self.has_passed_first { Ok(system.clone()) } else { self.comparison.system_ignoring_differences(system) }
    }
}

impl Experiments for Suite {
    fn baseline(&self) -> &Baseline {
        &self.comparison.baseline
    }

    fn skips_seeds(&self) -> bool {
        !self.has_passed_first && self.baseline().reason_to_skip_seeds.is_some()
    }

    fn diagnose_constant_failure(&self, _: &AnyPlan, _: &RunResult) -> Option<Always> {
        self.comparison.diagnose_constant_failure()
    }

    fn study(&self, failure: &CaseFailure<'_>) -> CaseStudy {
        let passes_in_order = failure.case.is_some_and(|case| has_passed(&self.first_cases, case));
        isolate::study(failure, passes_in_order, self.run_timeout)
    }
}
