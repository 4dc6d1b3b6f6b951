//! The further runs that explain the results of a test without a system, and what they have found.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::Always;
use crate::{any::AnyPlan, failure::Failure, plan::Nanos, result::RunResult};

/// A failure that needs no longer delay than this is a race.
pub const RACE_MAX: Nanos = Nanos::millis(1);

/// The further runs of a test.
pub trait Experiments: Sync {
    /// The comparison of the simulation with a run without it. It comes before the seeds.
    fn baseline(&self) -> &Baseline;

    /// Says why a test has failed with every seed, if there is one reason. The arguments are those of the first run.
    fn always(&self, plan: &AnyPlan, result: &RunResult) -> Option<Always>;

    /// Returns the smallest delay that it finds for each of these fingerprints. `runs` are the seeds that have failed.
    fn delays(&self, fingerprints: &[&str], runs: &[(&AnyPlan, &RunResult)]) -> BTreeMap<String, Nanos>;
}

/// The result of comparing runs without delays with one run without the simulation.
#[derive(Default)]
#[non_exhaustive]
pub struct Baseline {
    /// The failures that no seed will report.
    pub findings: Vec<Finding>,
    /// The fingerprints that all of these runs have.
    pub always: BTreeSet<String>,
    /// The fingerprints of the findings that an entry of `known` accepts.
    pub known: Vec<String>,
    /// Sentences that say what the runs have seen, and what they leave out.
    pub notes: Vec<String>,
    /// The reason why seeds would tell nothing.
    pub prevents_seeds: Option<Always>,
}

/// A case that fails, or a failure outside of any case.
#[derive(Clone)]
#[non_exhaustive]
pub struct Finding {
    /// The cause.
    pub cause: Cause,
    /// The full name of the case.
    pub case: Option<String>,
    /// The fingerprint, which an entry of `known` can match.
    pub fingerprint: String,
    /// The observation, such as "`a` fails".
    pub what: String,
    /// A clause that explains it.
    pub why: Option<String>,
    /// The lines of the test's output that belong to it.
    pub output: Vec<String>,
    /// A run that shows it.
    pub run: Option<Box<(AnyPlan, RunResult)>>,
}

/// The cause of a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Cause {
    /// It occurs in every run.
    Always,
    /// It needs no long delay.
    Race,
    /// It needs a long delay.
    Timing,
    /// It has occurred only without the simulation.
    OnlyBaseline,
    /// It occurs in each simulated run without delays, but not without the simulation.
    OnlySimulated,
    /// The test needs something of the host that no run can reach.
    Isolation,
}

impl Baseline {
    /// Whether a case has failed in some of the simulated runs, and passed in others.
    pub(crate) fn has_race(&self) -> bool {
        self.findings.iter().any(|finding| finding.cause == Cause::Race)
    }
}

impl Finding {
    /// A finding without an explanation.
    pub fn new(cause: Cause, case: Option<&str>, fingerprint: &str, what: String) -> Self {
        let (case, fingerprint) = (case.map(str::to_owned), fingerprint.to_owned());
        Self { cause, case, fingerprint, what, why: None, output: Vec::new(), run: None }
    }

    /// The finding for a failure of a run. The message of a case begins with its name.
    pub fn of(failure: &Failure, cause: Cause) -> Self {
        let case = failure.about.subject.as_ref().map(|subject| &*subject.name);
        let what = case.zip(failure.about.rule.as_ref()).map(|(name, rule)| format!("`{name}` {rule}"));
        Self::new(cause, case, &failure.fingerprint, what.unwrap_or_else(|| failure.message.clone()))
    }
}

impl Cause {
    /// Whether the test or its code is at fault.
    pub(crate) fn is_of_test(self) -> bool {
        !matches!(self, Self::OnlySimulated | Self::Isolation)
    }

    /// The line above the failures with this cause.
    pub(crate) fn heading(self) -> &'static str {
        match self {
            Self::Always => "failures in every run, also without the simulation",
            Self::Race => "races that need no long delay",
            Self::Timing => "timing assumptions that a busy host can break",
            Self::OnlyBaseline => "failures outside the simulation that no seed reproduces",
            Self::OnlySimulated => "differences between the simulation and Linux, which docs/kernel.md lists",
            Self::Isolation => "failures caused by the isolation from this host",
        }
    }
}
