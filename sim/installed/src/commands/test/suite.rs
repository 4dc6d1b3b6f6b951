//! Gives the harness the baseline and the experiments for a test suite. A slow baseline continues next to the seeds.

use std::{
    sync::{
        LazyLock, Mutex,
        mpsc::{self, TryRecvError},
    },
    thread,
    time::{Duration, Instant},
};

use harness::{
    Outcome,
    any::{AnyPlan, AnySystem},
    cases::{TestCase, has_passed},
    cli::{
        output::progress,
        test::{Always, Baseline, CaseFailure, CaseStudy, Experiments},
    },
};

use super::{
    baseline::{self, Comparison, UndelayedRun},
    isolate,
};
use crate::spec::{Installed, SystemFile};

/// How long the seeds leave the CPUs to the native run, whose timeouts their load could trigger.
const HEAD_START: Duration = Duration::from_secs(10);

/// The extra runs of a test without servers.
pub struct Suite {
    /// The first use waits for the thread that compares the test with a native run.
    comparison: LazyLock<Comparison, Box<dyn FnOnce() -> Comparison + Send>>,
    /// Nothing is sent on this channel, which closes when the native run ends. The reruns after it are worth
    /// waiting for, because they often end with a difference, and the seeds would then have to start again.
    ended: Mutex<mpsc::Receiver<()>>,
    system: SystemFile,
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

        let compared = system.clone();
        let (running, ended) = mpsc::channel::<()>();
        let comparing = thread::spawn(move || {
            let comparison = baseline::compare(&compared, first, started.elapsed(), run_timeout, || drop(running));
            if !is_quiet {
                comparison.baseline.announce();
            }
            comparison
        });
        let _ = ended.recv_timeout(HEAD_START);
        let join = || {
            let joined = progress::during("waiting for the run without the simulation", || comparing.join());
            joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        };
        Self {
            comparison: LazyLock::new(Box::new(join)),
            ended: Mutex::new(ended),
            system: system.clone(),
            has_passed_first,
            first_cases,
            run_timeout,
        }
    }
}

impl Experiments for Suite {
    fn baseline(&self) -> &Baseline {
        &self.comparison.baseline
    }

    fn skips_seeds(&self) -> bool {
        !self.has_passed_first && self.baseline().reason_to_skip_seeds.is_some()
    }

    fn is_undecided(&self) -> bool {
        !self.has_passed_first && self.ended.lock().is_ok_and(|ended| ended.try_recv() == Err(TryRecvError::Empty))
    }

    fn revised_setup(&self) -> anyhow::Result<Option<AnyPlan>> {
        if self.has_passed_first {
            return Ok(None);
        }
        let revised = self.comparison.system_ignoring_differences(&self.system)?;
        Ok(revised.map(|system| AnyPlan::from_setup::<Installed>(AnySystem::of::<Installed>(), system)))
    }

    fn diagnose_constant_failure(&self, _: &AnyPlan, _: &Outcome) -> Option<Always> {
        self.comparison.diagnose_constant_failure()
    }

    fn study(&self, failure: &CaseFailure<'_>) -> CaseStudy {
        let passes_in_order = failure.case.is_some_and(|case| has_passed(&self.first_cases, case));
        isolate::study(failure, passes_in_order, self.run_timeout)
    }
}
