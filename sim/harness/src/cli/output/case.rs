//! One result as CI servers show it, for JUnit files, annotations and summaries.

use super::{any_failure, text::inline};
use crate::{any::AnyPlan, plan::Plan, result::RunResult, run::Outcome, system::System, verdict::Class};

/// Begins the headline of a known failure.
const KNOWN: &str = "known failure: ";

/// One run, or one kind of failure in a campaign.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Case {
    /// The scenario.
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
    /// Simulated time of the run, in nanoseconds; 0 if the case is no run.
    pub simulated_ns: u64,
}

impl Case {
    /// A case without texts.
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

    /// A run without a report.
    pub fn quiet<S: System>(plan: &Plan<S>, outcome: &Outcome) -> Self {
        Self::any_quiet(&AnyPlan::of(plan), &outcome.clone().into())
    }

    pub(crate) fn any_quiet(plan: &AnyPlan, result: &RunResult) -> Self {
        let mut name = if plan.is_recording { plan.title() } else { format!("seed {}", plan.seed) };
        if let Some(history) = &plan.history {
            name.push_str(&format!(", events of {history}"));
        }
        if !plan.defects.is_empty() {
            name.push_str(&format!(", with the defect {}", plan.defects.join(", ")));
        }
        let simulated_ns = result.stats.simulated_ns;
        Self { simulated_ns, ..Self::new(plan.row(), name, result.verdict.class) }
    }

    /// A run that failed.
    pub fn failed<S: System>(plan: &Plan<S>, outcome: &Outcome, stderr: &str, commands: String) -> Self {
        Self::any_failed(&AnyPlan::of(plan), &outcome.clone().into(), stderr, commands)
    }

    pub(crate) fn any_failed(plan: &AnyPlan, result: &RunResult, stderr: &str, commands: String) -> Self {
        let verdict = &result.verdict;
        let detail = verdict.detail.lines().next().unwrap_or_default();
        Self {
            fingerprint: inline(&verdict.fingerprint),
            headline: inline(&format!("{}: {detail}", verdict.check)),
            text: any_failure::report(plan, result, stderr),
            commands,
            ..Self::any_quiet(plan, result)
        }
    }

    /// A case that is no run, and says why the runs prove nothing.
    pub(crate) fn void(suite: &str, name: &str, text: &str) -> Self {
        let fingerprint = name.to_owned();
        let headline = name.to_owned();
        let text = text.to_owned();
        Self { fingerprint, headline, text, ..Self::new(suite, name.to_owned(), Class::Harness) }
    }

    /// The case of a failure that the team knows. Servers show it as skipped, like an unarmed run.
    pub(crate) fn known(self) -> Self {
        Self { class: Class::Unarmed, headline: format!("{KNOWN}{}", self.fingerprint), ..self }
    }

    pub(crate) fn is_known(&self) -> bool {
        self.class == Class::Unarmed && self.headline.starts_with(KNOWN)
    }

    /// Whether CI servers show the case as failed.
    pub fn is_failure(&self) -> bool {
        self.class.is_violation() || matches!(self.class, Class::Harness | Class::Inconclusive)
    }
}
