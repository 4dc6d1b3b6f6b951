//! Fails a run if the system does not meet a step's expectation, such as `expect` or `forbid`, within its time limit.
//!
//! If such a step never begins, it has checked nothing, so the run does not count as a pass.

use harness::{
    System,
    check::Violation,
    plan::{Action as _, FactValue, When},
    recorder::{IdleStep, Stamp},
    run::Failure,
    verdict::Class,
};

use super::Runner;

/// The name that reports show in place of a checker.
const CHECK: &str = "expectations-met";

impl<S: System> Runner<S> {
    /// Declares that the step at `position` has an expectation. The run proves nothing unless it is met or missed.
    pub fn expect(&self, position: usize) {
        self.open_expectations.lock().insert(position);
    }

    /// Reports that the expectation of the step at `position` is met.
    pub fn expectation_met(&self, position: usize) {
        self.open_expectations.lock().remove(&position);
    }

    /// Ends the run with a violation. It names the steps that did nothing, because they are often the reason.
    pub fn expectation_missed(&self, position: usize, why: &str) {
        let kind = self.run.plan.steps[position].action.kind();
        let mut detail = format!("step {}: {why}", position + 1);
        for IdleStep { step, kind, why } in self.run.recorder.ineffective_steps() {
            detail += &format!("; step {step} (`{kind}`) did nothing: {why}");
        }
        self.report_liveness_violation(CHECK, *Violation::new("missed", detail).at(kind));
    }

    pub(crate) fn report_liveness_violation(&self, check: &str, violation: Violation) {
        let violation = Violation { check: check.to_owned(), class: Class::Liveness, ..violation };
        self.run.recorder.report_violation(violation, self.now());
    }

    /// Decides a step `expect` or `forbid`, because its fact has come or its time is up.
    pub(super) fn decide_expectation(&self, position: usize, is_forbidden: bool, has_come: bool) {
        // Without `on`, the step stays open.
        let When::On(on) = &self.run.plan.steps[position].when else { return };
        match (is_forbidden, has_come) {
            _ if !self.open_expectations.lock().contains(&position) => return,
            (false, true) => return self.expectation_met(position),
            // The step stays open, because it could never have failed.
            (true, false) if self.run.plan.awaits_impossible_value(position) => return,
            (true, false) => {
                self.run.recorder.step_confirmed_absence(position);
                return self.expectation_met(position);
            }
            _ => {}
        }
        let verb = match (&on.node, has_come) {
            (Some(node), true) => format!("{node} reported"),
            (Some(node), false) => format!("{node} did not report"),
            (None, true) => "a process reported".to_owned(),
            (None, false) => "no process reported".to_owned(),
        };
        let field = |(name, value): (&String, &FactValue)| match value {
            FactValue::Number(number) => format!(", {name} = {number}"),
            FactValue::Text(text) => format!(", {name} = {text:?}"),
            FactValue::Flag(flag) => format!(", {name} = {flag}"),
        };
        let fields: String = on.fields.iter().map(field).collect();
        let number = if on.nth > 1 { format!(" {} times", on.nth) } else { String::new() };
        self.expectation_missed(position, &format!("{verb} `{}{fields}`{number} within {}", on.fact, on.within));
    }

    /// At the end of a run, makes it unarmed if an expectation was never decided.
    pub(super) fn require_checked_expectations(&self) -> Result<(), Failure> {
        let Some(position) = self.open_expectations.lock().first().copied() else { return Ok(()) };
        let why = match &self.run.plan.steps[position].when {
            _ if self.run.plan.awaits_impossible_value(position) => "it names a value that its fact can never have",
            When::At(_) => "the step has no `on`, or the run ended before it",
            _ => "the step never began",
        };
        Err(self.unarmed(CHECK, format!("the expectation of step {} was not checked, because {why}", position + 1)))
    }

    /// Returns the failure of a run that proves nothing. A violation at the end of the run comes first.
    pub(crate) fn unarmed(&self, check: &'static str, detail: String) -> Failure {
        self.finish_checks();
        Failure { class: Class::Unarmed, check, detail }
    }

    pub(crate) fn finish_checks(&self) {
        self.run.recorder.finish(self.now());
    }

    fn now(&self) -> Stamp {
        let now = self.run.sim.stamp_now();
        Stamp { step: now.step, time_ns: now.true_ns }
    }
}
