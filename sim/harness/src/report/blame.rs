//! Tells the user whether a failure's faults are to blame for it, based on a control run: the same plan without faults.

use serde::{Deserialize, Serialize};

use super::page::Without;
use crate::{
    text::{continued, inline},
    verdict::{Class, Verdict},
};

/// The result of a control run (a failing plan without its faults), which shows whether the faults caused the failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blame {
    /// How the verdict of the run without faults compares with the original failure.
    result: Without,
    /// The fingerprint of the run without faults, or `None` if that run passed.
    fingerprint: Option<String>,
    /// An extra line for the report, which the system may supply if the run without faults also fails.
    advice: Option<String>,
}

impl Blame {
    /// Compares the verdict of a failing run with `control`, the verdict of the same plan without faults. `advice` is
    /// an extra line for the report.
    pub fn new(failure: &Verdict, control: &Verdict, advice: Option<String>) -> Self {
        let result = match control.class {
            // `Unarmed` counts as a pass: without its faults, a plan is not expected to reach the events that it tests.
            Class::Pass | Class::Unarmed => Without::Passes,
            Class::Inconclusive | Class::Harness => Without::ProvesNothing,
            _ if control.fingerprint == failure.fingerprint => Without::FailsAlike,
            _ => Without::FailsOtherwise,
        };
        let fingerprint = if result == Without::Passes { None } else { Some(control.fingerprint.clone()) };
        Self { result, fingerprint, advice }
    }

    /// Returns whether the plan also has a violation of any kind without its faults. If so, reports say that first.
    pub fn fails_without_faults(&self) -> bool {
        matches!(self.result, Without::FailsAlike | Without::FailsOtherwise)
    }

    /// Returns whether the very same failure occurs without any faults. If so, lost writes cannot be its cause.
    pub fn reproduces_without_faults(&self) -> bool {
        self.result == Without::FailsAlike
    }

    /// Returns a sentence that says what happened when the plan ran without its faults, followed by the system's
    /// advice, if there is any.
    pub fn sentences(&self) -> impl Iterator<Item = String> {
        let fingerprint = inline(self.fingerprint.as_deref().unwrap_or_default());
        let result = match self.result {
            Without::Passes => "the run passes without faults".to_owned(),
            Without::FailsAlike => "the same failure occurs without any fault".to_owned(),
            Without::FailsOtherwise => format!("a run without faults fails in another way: {fingerprint}"),
            Without::ProvesNothing => format!("a run without faults has no verdict: {fingerprint}"),
        };
        std::iter::once(result).chain(self.advice.clone())
    }
}

/// Formats the result of a control run (the same plan without faults) as indented lines, to print under a failure's
/// heading. Returns an empty string if there was no control run.
pub(crate) fn lines(blame: Option<&Blame>) -> String {
    let Some(blame) = blame else { return String::new() };
    blame.sentences().map(|sentence| format!("  {}\n", continued(&sentence, "  "))).collect()
}

/// Adds the result of a control run (the same plan without faults) to a failure's text report. The result goes first if
/// the control run also failed, and last otherwise.
pub(crate) fn add_to_report(blame: Option<&Blame>, report: &str) -> String {
    if blame.is_some_and(Blame::fails_without_faults) {
        format!("{}{report}", lines(blame).trim_start())
    } else {
        format!("{report}{}", lines(blame))
    }
}
