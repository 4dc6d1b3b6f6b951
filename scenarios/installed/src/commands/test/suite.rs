//! Gives the harness the baseline and the experiments for a test suite. A slow baseline continues next to the seeds.

use std::{
    collections::BTreeSet,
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
    plan::field::quote,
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
    /// The fingerprints that the seeds ignore, or `None` if they must wait for the comparison to say which.
    ignored: Option<Vec<String>>,
    /// The cases of the first simulated run.
    first_cases: Vec<TestCase>,
    run_timeout: Duration,
}

impl Suite {
    /// Starts the comparison with a native run. Unless `is_quiet`, it prints its findings as soon as it has them.
    pub fn start(system: &SystemFile, run_timeout: Duration, is_quiet: bool) -> Self {
        let started = Instant::now();
        let first = UndelayedRun::run(system, 0, run_timeout);
        let deferred = if first.has_passed() { Some(Vec::new()) } else { first.deferrable_failures() };
        let ignored = deferred.as_ref().map(|findings| findings.iter().map(|it| it.fingerprint.clone()).collect());
        let first_cases = first.cases().to_vec();

        let system = system.clone();
        let (running, ended) = mpsc::channel::<()>();
        let comparing = thread::spawn(move || {
            let mut comparison = baseline::compare(&system, first, started.elapsed(), run_timeout);
            comparison.add_deferred(deferred.unwrap_or_default());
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
        Self { comparison: LazyLock::new(Box::new(join)), ignored, first_cases, run_timeout }
    }

    /// Returns the system file for the seeds, which ignore the failures that the comparison reports.
    pub fn system_for_seeds(&self, system: &SystemFile) -> Result<SystemFile, Refused> {
        ignoring(system, self.ignored.as_ref().unwrap_or_else(|| &self.comparison.differences))
    }
}

impl Experiments for Suite {
    fn baseline(&self) -> &Baseline {
        &self.comparison.baseline
    }

    fn skips_seeds(&self) -> bool {
        self.ignored.is_none() && self.baseline().reason_to_skip_seeds.is_some()
    }

    fn diagnose_constant_failure(&self, _: &AnyPlan, _: &RunResult) -> Option<Always> {
        self.comparison.diagnose_constant_failure()
    }

    fn study(&self, failure: &CaseFailure<'_>) -> CaseStudy {
        let passes_in_order = failure.case.is_some_and(|case| has_passed(&self.first_cases, case));
        isolate::study(failure, passes_in_order, self.run_timeout)
    }
}

/// Returns `system` with a `[baseline]` table that lists the failures that the seeds ignore, if there are any.
fn ignoring(system: &SystemFile, fingerprints: &[String]) -> Result<SystemFile, Refused> {
    if fingerprints.is_empty() {
        return Ok(system.clone());
    }

    let fingerprints: BTreeSet<&String> = fingerprints.iter().collect();
    let mut text = format!("{}\n\n[baseline]\ndifferences = [\n", system.text.trim_end());
    for fingerprint in fingerprints {
        text += "  ";
        quote(fingerprint, &mut text);
        text += ",\n";
    }
    text += "]\n";
    SystemFile::parse(&text, &system.directory).map_err(|error| Refused(error.problem.to_string()))
}
