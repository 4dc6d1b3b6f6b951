//! Combines the results of all runs of `run` or `test`, and derives the exit status from them.

use std::{collections::BTreeMap, path::Path};

use super::{
    RunKind,
    cases::{FailingCases, WorstOutcomes},
    experiments::Symptom,
};
use crate::{
    any::AnyPlan,
    campaign::{
        exit_status::{self, Assessment},
        save,
        tally::Tally,
    },
    cases::cause::Cause,
    cli::{
        output::{case::Case, progress},
        test::{Always, Experiments, TestConclusion},
    },
    exit,
    explored::{self, Explored},
    known,
    obligations::{self, Obligation},
    pool::{FinishedJob, Pool, interrupt},
    verdict::Class,
};

/// Everything that `run` or `test` reports after the last run, including its exit status.
pub(in crate::cli) struct Summary {
    pub(super) results: Results,
    /// The status that the seeds' runs give by themselves, with any reasons why they are inconclusive.
    pub(super) assessment: Assessment,
    /// The things that the system file declares and some run must exercise, each with whether one did.
    pub(super) obligations: Vec<Obligation>,
    /// The file operations and other targets at which the runs aimed faults, and which of them were hit.
    pub(super) explored: Vec<Explored>,
    /// The sentences that say what the runs checked.
    pub(super) checked_lines: Vec<String>,
    /// The known failures to tolerate, from the system file or from `--known`.
    pub(super) known_entries: Vec<known::KnownEntry>,
    /// Whether a user's test suite passes, is flaky or always fails. `None` if the command tests a system under faults,
    /// or if that is undecided.
    pub(super) test: Option<TestConclusion>,
    /// The failures of a user's test suite. Empty if the command tests a system under faults.
    pub(super) failing_cases: FailingCases,
    /// The command's exit status, which also accounts for unsaved failures, interruptions and a test's baseline runs.
    pub(super) status: u8,
}

/// The results that `run` or `test` collects while its jobs finish. The maps are keyed by job number, so their order
/// does not depend on the workers.
#[derive(Default)]
pub(super) struct Results {
    pub tally: Tally,
    /// The runs with a violation, known or not, and the runs without a verdict.
    pub failures: BTreeMap<u64, FailedRun>,
    /// The `--json` objects of the unarmed runs, which missed what they were meant to test. Empty without `--json`.
    pub unarmed: BTreeMap<u64, serde_json::Value>,
    /// A CI test case for every run. Empty without `--junit`.
    pub ci_cases: BTreeMap<u64, Case>,
    /// The worst outcome of each case of a user's test suite.
    pub test_cases: WorstOutcomes,
    /// The number of system calls in all runs, which limits the reruns of a test's failing cases.
    pub system_calls: u64,
    /// Whether the setup failed in the first run, so that the other seeds were not tried.
    pub setup_failed: bool,
    /// Whether the plans are for a system file or a `Cluster`, and have no focus.
    pub is_search: bool,
}

/// A run that ended in a violation or without a verdict, with its plan and its saved files.
pub(super) struct FailedRun {
    pub plan: AnyPlan,
    pub done: FinishedJob,
    /// The paths of the saved plan and reports, or the error from writing them.
    pub files: anyhow::Result<save::FailureFiles>,
    /// The fingerprint and the guessed cause, before any experiment.
    pub symptom: Symptom,
}

impl Summary {
    /// Derives the summary and the exit status from the results. `setup` is any of the plans, and `out` is the
    /// directory for failures. For a user's test suite that runs by itself, this may do further runs to diagnose its
    /// failures.
    pub(super) fn new(setup: &AnyPlan, results: Results, kind: RunKind<'_>, pool: &Pool, out: &Path) -> Self {
        let system = setup.system;
        let totals = &results.tally.totals;
        let assessment = exit_status::Assessor::new(system, totals).with_search(results.is_search).assess();
        let (test, failing_cases) = match kind {
            RunKind::StandaloneTest(experiments) => conclude_test(&results, experiments, pool, out),
            RunKind::System => (None, FailingCases::default()),
        };

        let status = if results.failures.values().any(|failure| failure.files.is_err()) {
            exit::USAGE
        } else if interrupt::happened() {
            exit::INTERRUPTED
        } else if failing_cases.count(&[Cause::OnlyBaseline]) > 0 {
            exit::VIOLATION
        } else if test.as_ref().is_some_and(TestConclusion::has_no_verdict) {
            exit::VOID
        } else if matches!(kind, RunKind::StandaloneTest(experiments) if experiments.baseline().has_race()) {
            exit::VIOLATION
        } else {
            assessment.status
        };

        let obligations = totals.obligations(system);
        let explored = totals.explored();
        let system_lines = system.backend.summary(setup, &totals.coverage(), &totals.evidence);
        let checked_lines =
            [system_lines, explored::summary_lines(&explored), obligations::summary_lines(&obligations)].concat();
        let known_entries = setup.body.known_failures.clone();
        Self { results, assessment, obligations, explored, checked_lines, known_entries, test, failing_cases, status }
    }
}

impl FailedRun {
    /// Whether the user listed this failure as known, so that it does not fail the command.
    pub fn is_known(&self) -> bool {
        known::accepts(&self.plan.body.known_failures, &self.plan, &self.done.result)
    }
}

/// Decides whether a user's test suite passes, is flaky or always fails, and lists its failing cases. The conclusion is
/// `None` if the seeds neither found a new failure nor all passed, for example because one had no verdict.
fn conclude_test(
    results: &Results,
    experiments: &dyn Experiments,
    pool: &Pool,
    out: &Path,
) -> (Option<TestConclusion>, FailingCases) {
    let is_new = |failure: &&FailedRun| failure.done.result.verdict.class.is_violation() && !failure.is_known();
    let failed: Vec<&FailedRun> = results.failures.values().filter(is_new).collect();
    let passed = results.tally.totals.count(Class::Pass);
    let failing_cases = FailingCases::new(&failed, results, experiments, pool, out);

    let is_interrupted = interrupt::happened();
    let reason_to_skip_seeds = experiments.baseline().reason_to_skip_seeds.clone();
    let all_passed = passed > 0 && passed >= results.tally.total().runs;
    if failed.is_empty() && !all_passed && !is_interrupted && reason_to_skip_seeds.is_none() {
        return (None, failing_cases);
    }

    let always = if failing_cases.count(&[Cause::Always]) > 0 {
        Some(Always::Fails)
    } else if passed == 0
        && let Some(first) = failed.first()
    {
        progress::during("running the test without delays", || {
            experiments.diagnose_constant_failure(&first.plan, &first.done.result)
        })
    } else {
        reason_to_skip_seeds
    };
    let conclusion = TestConclusion {
        failed_seeds: failed.iter().map(|failure| failure.plan.seed).collect(),
        passed,
        always,
        is_interrupted,
        unchecked_cases: failing_cases.count(&[Cause::OnlySimulated, Cause::Isolation]),
        fails_in_baseline: failing_cases.count(&[Cause::OnlyBaseline]) > 0,
        fails_before_seeds: experiments.baseline().has_race(),
        has_cases: !results.test_cases.is_empty(),
        has_doctests: experiments.baseline().has_doctests,
    };
    (Some(conclusion), failing_cases)
}
