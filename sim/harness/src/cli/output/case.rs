//! A result as CI servers show it. JUnit files, GitHub annotations and job summaries are all built from these cases.

use crate::{
    any::AnyPlan,
    campaign::{
        exit_status::{Assessment, CAMPAIGN_SUITE, InconclusiveReason},
        failure_text,
    },
    outcome::Outcome,
    text::inline,
    verdict::Class,
};

/// The prefix of the headline of a CI test case for a failure that the user listed as known. Such a case has the class
/// of a run that proves nothing (`Unarmed`), so only this prefix tells the two apart.
const KNOWN_PREFIX: &str = "known failure: ";

/// One test case for a CI server: a run, or one kind of failure in a campaign.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Case {
    /// The name of the test suite, usually the scenario.
    pub suite: String,
    /// The name of the case: the seed of a run, or the fingerprint of a failure.
    pub name: String,
    /// The class of the verdict.
    pub class: Class,
    /// The fingerprint; empty for a pass.
    pub fingerprint: String,
    /// The checker and the first line of its detail; empty for a pass.
    pub headline: String,
    /// The whole report; empty for a pass.
    pub text: String,
    /// Commands to copy; empty for a pass.
    pub commands: String,
    /// The simulated duration of the run, in nanoseconds; 0 if the case is not a run.
    pub simulated_ns: u64,
}

impl Case {
    /// Creates a case with an empty fingerprint, headline, report and commands.
    pub fn new(suite: &str, name: String, class: Class) -> Self {
        Self {
            suite: suite.to_owned(),
            name,
            class,
            fingerprint: String::new(),
            headline: String::new(),
            text: String::new(),
            commands: String::new(),
            simulated_ns: 0,
        }
    }

    /// Creates the case for a run, with its verdict class but without a failure report.
    pub(crate) fn for_run(plan: &AnyPlan, result: &Outcome) -> Self {
        let mut name = if plan.is_recording { plan.title() } else { format!("seed {}", plan.seed) };
        if let Some(incident) = &plan.history {
            name.push_str(&format!(", events of {incident}"));
        }
        if !plan.defects.is_empty() {
            name.push_str(&format!(", with the defect {}", plan.defects.join(", ")));
        }
        let simulated_ns = result.stats.simulated_ns;
        Self { simulated_ns, ..Self::new(plan.summary_row_name(), name, result.verdict.class) }
    }

    /// Creates the case for a failed run, with its full report. `commands` are the command lines
    /// that reproduce it.
    pub(crate) fn for_failed_run(plan: &AnyPlan, result: &Outcome, stderr: &str, commands: String) -> Self {
        let verdict = &result.verdict;
        let detail = verdict.detail.lines().next().unwrap_or_default();
        Self {
            fingerprint: inline(&verdict.fingerprint),
            headline: inline(&format!("{}: {detail}", verdict.check)),
            text: failure_text::full_report(plan, result, stderr),
            commands,
            ..Self::for_run(plan, result)
        }
    }

    /// Creates a case that stands for no single run, and that CI servers show as an error. `text` explains why the runs
    /// prove nothing.
    pub(crate) fn inconclusive(suite: &str, name: &str, text: &str) -> Self {
        Self {
            fingerprint: name.to_owned(),
            headline: name.to_owned(),
            text: text.to_owned(),
            ..Self::new(suite, name.to_owned(), Class::Harness)
        }
    }

    /// Marks this case as a failure that the user listed as known. It gets the class `Unarmed`, which CI servers show
    /// as skipped.
    pub(crate) fn into_known(self) -> Self {
        Self { class: Class::Unarmed, headline: format!("{KNOWN_PREFIX}{}", self.fingerprint), ..self }
    }

    /// Whether this case was marked as a known failure by [`Self::into_known`].
    pub(crate) fn is_known(&self) -> bool {
        self.class == Class::Unarmed && self.headline.starts_with(KNOWN_PREFIX)
    }

    /// Whether CI servers show the case as failed.
    pub fn is_failure(&self) -> bool {
        self.class.is_violation() || matches!(self.class, Class::Harness | Class::Inconclusive)
    }
}

impl Assessment {
    /// Returns a failed test case for each reason why the runs are inconclusive, because CI servers would show skipped
    /// runs as a success. Runs without a verdict are left out, since they have their own test cases.
    pub(crate) fn cases(&self) -> impl Iterator<Item = Case> {
        self.inconclusive_reasons.iter().filter_map(|reason| match reason {
            InconclusiveReason::NoVerdict(_) => None,
            InconclusiveReason::ImpossibleObligation(obligation) => {
                let line = obligation.line();
                let case = Case::inconclusive("obligations", &obligation.title(), &line);
                Some(Case { headline: line, ..case })
            }
            _ => Some(Case::inconclusive(CAMPAIGN_SUITE, &reason.title(), &reason.explanation())),
        })
    }
}
