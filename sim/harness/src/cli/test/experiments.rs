//! The interface to the extra runs that diagnose the failures of a standalone test suite, and the types for their
//! results.
//!
//! The `installed` crate does these runs. Before the seeds, it establishes a *baseline* by comparing simulated runs
//! without delays against one run outside the simulation. After the seeds, it reruns each failure with one source
//! of variation changed at a time, to find its cause.

use std::{collections::BTreeSet, sync::Arc};

use super::Always;
use crate::{
    any::AnyPlan,
    cases::cause::{Cause, Diagnosis},
    cli::output,
    failure::ReportedFailure,
    outcome::Outcome,
    text::inline,
};

/// The maximum number of failures that the baseline or one seed announces before the summary.
pub(crate) const EARLY_LINES_MAX: usize = 20;

/// The extra runs that diagnose the failures of a user's test suite, for `reenact test`.
pub trait Experiments: Sync {
    /// Returns the result of comparing the simulation with a run outside it, and waits for it if necessary.
    fn baseline(&self) -> &Baseline;

    /// Determines why the test failed with every seed, if there is a single reason. The arguments describe the first
    /// failing run.
    fn diagnose_constant_failure(&self, plan: &AnyPlan, result: &Outcome) -> Option<Always>;

    /// Whether running the seeds would check nothing. Unlike [`Self::baseline`], this waits only if it has to.
    fn skips_seeds(&self) -> bool {
        false
    }

    /// Whether the baseline is still running, and may yet change what the seeds must do.
    fn is_undecided(&self) -> bool {
        false
    }

    /// Returns a setup that ignores the failures that Reenact itself causes, or `None` if there are none. It waits
    /// while [`Self::is_undecided`].
    fn revised_setup(&self) -> anyhow::Result<Option<AnyPlan>> {
        Ok(None)
    }

    /// Reruns a failing case, alone if possible, and finds out what its failure depends on.
    fn study(&self, failure: &CaseFailure<'_>) -> CaseStudy;
}

/// One distinct failure of a test suite, for [`Experiments::study`].
pub struct CaseFailure<'a> {
    /// The failure's fingerprint.
    pub fingerprint: &'a str,
    /// The name of the case, unless the test failed as a whole.
    pub case: Option<&'a str>,
    /// The runs that had the failure, beginning with those in which it is the verdict. There is at least one.
    pub runs: Vec<(&'a AnyPlan, &'a Outcome)>,
    /// Whether every run had the failure, so that it needs no diagnosis.
    pub is_constant: bool,
    /// Whether the suite has more than one case.
    pub has_other_cases: bool,
    /// The number of system calls after which optional reruns stop. Unlike time, it is the same on every host.
    pub calls_max: u64,
}

/// The result of [`Experiments::study`].
pub struct CaseStudy {
    /// The cause of the failure.
    pub diagnosis: Diagnosis,
    /// A run whose verdict is the failure, if it is a better reproduction than the seed's own.
    pub run: Option<(AnyPlan, Outcome)>,
    /// An estimate of the system calls that the reruns made.
    pub spent_calls: u64,
}

/// The result of comparing simulated runs of a test, without injected delays, against one run outside the simulation.
#[derive(Default)]
pub struct Baseline {
    /// The failures that the comparison found, and that the seeds may not report.
    pub findings: Vec<Finding>,
    /// The fingerprints of the failures that occurred in every run of the comparison, including the one outside the
    /// simulation.
    pub always_failing: BTreeSet<String>,
    /// The fingerprints of the failures that the comparison found, but that the user listed as known.
    pub known: Vec<String>,
    /// The number of cases in the run outside the simulation.
    pub case_count: usize,
    /// Whether the test has doctests, which can run only outside the simulation.
    pub has_doctests: bool,
    /// Remarks for the summary, such as how many test cases ran and were skipped.
    pub notes: Vec<String>,
    /// Set if running the seeds would check nothing, for example because no test case passes in the simulation.
    pub reason_to_skip_seeds: Option<Always>,
}

/// A failing test case, or a failure of the test suite outside any case, with its diagnosis.
#[derive(Clone)]
pub struct Finding {
    /// The category under which the summary lists the failure.
    pub cause: Cause,
    /// The full name of the test case, or `None` for a failure outside any case.
    pub case: Option<String>,
    /// The fingerprint, which an entry of `known` can match.
    pub fingerprint: String,
    /// The observed failure, such as "`a` fails".
    pub what: String,
    /// A clause that explains the failure, if the reason is known.
    pub why: Option<String>,
    /// The lines of the test's output that belong to the failure.
    pub output: Vec<String>,
    /// A simulated run that shows the failure, so that its plan can be saved.
    pub run: Option<Arc<(AnyPlan, Outcome)>>,
}

impl Baseline {
    /// Prints a line for each finding to standard error, because the summary may be minutes away.
    pub fn announce(&self) {
        for finding in self.findings.iter().take(EARLY_LINES_MAX) {
            let place = match finding.cause {
                Cause::OnlyBaseline => "without the simulation",
                Cause::OnlySimulated | Cause::Isolation => "only under Reenact",
                _ => "in some runs without delays",
            };
            output::print_error(&format!("{place}: {}", inline(&finding.what)));
        }
    }

    /// Whether a test case failed in some of the simulated runs that precede the seeds, and passed in others.
    pub(crate) fn has_race(&self) -> bool {
        self.findings.iter().any(|finding| finding.cause == Cause::Race)
    }
}

impl Finding {
    /// Creates a finding without an explanation, output or run.
    pub fn new(cause: Cause, case: Option<&str>, fingerprint: &str, what: String) -> Self {
        Self {
            cause,
            case: case.map(str::to_owned),
            fingerprint: fingerprint.to_owned(),
            what,
            why: None,
            output: Vec::new(),
            run: None,
        }
    }

    /// Creates the finding for a failure that a simulated run reported. If it belongs to a test case, the description
    /// begins with that case's name.
    pub fn from_failure(failure: &ReportedFailure, cause: Cause) -> Self {
        let case = failure.details.subject.as_ref().map(|subject| &*subject.name);
        let what = match (case, &failure.details.rule) {
            (Some(name), Some(rule)) => format!("`{name}` {rule}"),
            _ => failure.message.clone(),
        };
        Self::new(cause, case, &failure.fingerprint, what)
    }
}
