//! Converts between a [`RunResult`] and the released type [`Outcome`], for the released functions.
//!
//! An outcome has its evidence among the counts of its failpoints, and says no more about its failure than the verdict
//! does. It has no notes.

use super::{Notes, RunResult};
use crate::{check::CYCLE, evidence::Evidence, failure::Failure, run::Outcome};

impl RunResult {
    /// Moves the fields of an outcome into a result, and interprets none of them.
    pub(super) fn with_fields_of(outcome: Outcome) -> Self {
        let Outcome { verdict, triggers, stats, trace_hash, last_events, timeline, history, state, losses } = outcome;
        Self {
            failures: Vec::from_iter(Failure::of_verdict(&verdict)),
            evidence: Evidence::default(),
            unmet_needs: Vec::new(),
            cases: None,
            story: None,
            notes: Notes::default(),
            verdict,
            triggers,
            stats,
            trace_hash,
            last_events,
            timeline,
            history,
            state,
            losses,
        }
    }
}

impl From<Outcome> for RunResult {
    fn from(outcome: Outcome) -> Self {
        let mut result = Self::with_fields_of(outcome);
        result.evidence = Evidence::take(&mut result.stats.coverage.points_reached);
        // The fingerprint of a violation is `CHECKER/RULE` or `CHECKER/RULE/SITE`.
        if let Some(failure) = result.failures.first_mut()
            && let Some(rest) = result.verdict.fingerprint.strip_prefix(&format!("{}/", failure.check))
        {
            let (rule, site) = rest.split_once('/').unwrap_or((rest, ""));
            failure.about.rule = Some(rule.to_owned());
            failure.is_cycle = site == CYCLE;
        }
        result
    }
}

impl From<RunResult> for Outcome {
    fn from(result: RunResult) -> Self {
        let RunResult {
            verdict, triggers, mut stats, trace_hash, last_events, timeline, history, state, losses, ..
        } = result;
        result.evidence.write(&mut stats.coverage.points_reached);
        Self { verdict, triggers, stats, trace_hash, last_events, timeline, history, state, losses }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::Row;

    #[test]
    fn an_outcome_keeps_its_evidence_and_its_failpoints_through_a_result() {
        let mut outcome = Outcome::harness("transactions", "");
        outcome.verdict.fingerprint = "transactions/G1c/cycle".to_owned();
        outcome.stats.coverage.points_reached = [("a-failpoint".to_owned(), 2), (Row::Needless(3).key(), 1)].into();
        let result = RunResult::from(outcome.clone());
        assert_eq!(Vec::from_iter(result.stats.coverage.points_reached.keys()), ["a-failpoint"]);
        assert_eq!(result.evidence.count(&Row::Needless(3)), 1);
        assert_eq!(result.failures[0].about.rule.as_deref(), Some("G1c"));
        assert!(result.failures[0].is_cycle);
        assert_eq!(Outcome::from(result), outcome);
    }

    #[test]
    fn a_result_and_an_outcome_read_each_other_from_json() {
        let outcome = Outcome::harness("check", "detail");
        let result: RunResult = serde_json::from_str(&outcome.to_json()).expect("the new fields are optional");
        assert_eq!(result.verdict, outcome.verdict);
        let json = serde_json::to_vec(&RunResult::from(outcome.clone())).expect("a result is plain data");
        assert_eq!(Outcome::from_json(&json), Some(outcome));
    }
}
