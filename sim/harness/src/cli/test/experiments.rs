//! The interface to the extra runs that diagnose the failures of a standalone test suite, and the types for their
//! results.
//!
//! The `installed` crate does these runs. Before the seeds, it establishes a *baseline* by comparing simulated runs
//! without delays against one run outside the simulation. After the seeds, it reruns each failure with one source
//! of variation changed at a time, to find its cause.

use std::{collections::BTreeSet, sync::Arc};

use serde::Serialize;

use super::Always;
use crate::{
    any::AnyPlan,
    cli::output::{self, text::inline},
    failure::ReportedFailure,
    plan::Nanos,
    result::RunResult,
};

/// A test failure that needs a thread to stall for at most this long is reported as a race. One that needs a longer
/// stall is reported as a timing assumption.
pub const RACE_DELAY_MAX: Nanos = Nanos::millis(1);

/// The maximum number of failures that the baseline or one seed announces before the summary.
pub(crate) const EARLY_LINES_MAX: usize = 20;

/// The extra runs that diagnose the failures of a user's test suite, for `reenact test`.
pub trait Experiments: Sync {
    /// Returns the result of comparing the simulation with a run outside it, and waits for it if necessary.
    fn baseline(&self) -> &Baseline;

    /// Determines why the test failed with every seed, if there is a single reason. The arguments describe the first
    /// failing run.
    fn diagnose_constant_failure(&self, plan: &AnyPlan, result: &RunResult) -> Option<Always>;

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
    pub runs: Vec<(&'a AnyPlan, &'a RunResult)>,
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
    pub run: Option<(AnyPlan, RunResult)>,
    /// An estimate of the system calls that the reruns made.
    pub spent_calls: u64,
}

/// The result of rerunning a failing test case.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Diagnosis {
    /// The source of variation that the failure depends on.
    pub cause: Cause,
    /// The shortest thread stall that is known to cause the failure, if stalls matter. Zero if the order of threads
    /// alone causes it.
    pub delay: Option<Nanos>,
    /// A clause that explains the failure, such as the line at which a thread stalls.
    pub why: Option<String>,
}

/// The result of comparing simulated runs of a test, without injected delays, against one run outside the simulation.
#[derive(Default)]
#[non_exhaustive]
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
    /// Remarks for the summary, such as how many test cases ran and were skipped.
    pub notes: Vec<String>,
    /// Set if running the seeds would check nothing, for example because no test case passes in the simulation.
    pub reason_to_skip_seeds: Option<Always>,
}

/// A failing test case, or a failure of the test suite outside any case, with its diagnosis.
#[derive(Clone)]
#[non_exhaustive]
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
    pub run: Option<Arc<(AnyPlan, RunResult)>>,
}

/// The diagnosis of a test failure. The summary lists failures in the order of these variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Cause {
    /// The failure occurs in every run, also outside the simulation.
    Always,
    /// The failure depends on the order of threads, and more time does not help.
    Race,
    /// The case passes alone, and fails after another case.
    EarlierCase,
    /// The failure depends on the date or the time of day.
    Clock,
    /// The failure depends on random numbers, which also decide the order of hash tables.
    Random,
    /// The failure depends on the order in which a directory lists its entries.
    DirectoryOrder,
    /// The failure depends on which free ports the kernel picks.
    Port,
    /// The failure occurs in some runs, and the experiments did not single out a cause.
    Inconclusive,
    /// The failure needs a thread stall longer than [`RACE_DELAY_MAX`], so it is a timing assumption that a busy host
    /// can break.
    Timing,
    /// The failure occurred only in the run outside the simulation.
    OnlyBaseline,
    /// The failure occurs in every simulated run without delays, but not outside the simulation.
    OnlySimulated,
    /// The test needs something on the host that Reenact's isolation hides from it.
    Isolation,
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

impl Diagnosis {
    /// Creates a diagnosis without a delay or an explanation.
    pub fn new(cause: Cause) -> Self {
        Self { cause, delay: None, why: None }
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

impl Cause {
    /// Whether the test or the code under test is at fault, rather than the simulation or its isolation.
    pub(crate) fn is_real_failure(self) -> bool {
        !matches!(self, Self::OnlySimulated | Self::Isolation)
    }

    /// Returns the heading under which the terminal lists the failures with this cause.
    pub(crate) fn heading(self) -> &'static str {
        match self {
            Self::Always => "failures in every run, also without the simulation",
            Self::Race => "races between threads or processes",
            Self::EarlierCase => "failures that depend on an earlier case",
            Self::Clock => "failures that depend on the date or the time of day",
            Self::Random => "failures that depend on random numbers or the order of a hash table",
            Self::DirectoryOrder => "failures that depend on the order of a directory's entries",
            Self::Port => "failures that depend on which free port the kernel picks",
            Self::Inconclusive => "flaky failures for which the experiments were inconclusive",
            Self::Timing => "timing assumptions that a busy host can break",
            Self::OnlyBaseline => "failures outside the simulation that no seed reproduces",
            Self::OnlySimulated => "differences between the simulation and Linux, which docs/kernel.md lists",
            Self::Isolation => "failures caused by the isolation from this host",
        }
    }
}
