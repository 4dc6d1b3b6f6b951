//! Converts between [`RunResult`] and the released type [`Outcome`], for the functions that take or return the latter.
//!
//! An `Outcome` stores its evidence among the failpoint counts in `points_reached`. It has no notes, and describes its
//! failure only by the verdict, so converting to it loses information.

use super::{RunResult, SystemNotes};
use crate::{check::CYCLE_SITE, evidence::Evidence, failure::ReportedFailure, run::Outcome};

impl RunResult {
    /// Moves the fields of an outcome into a result. Unless the verdict is a pass, it becomes the only entry in
    /// `failures`. Unlike `From<Outcome>`, it neither extracts evidence from the failpoint counts nor parses the
    /// fingerprint.
    pub(super) fn from_outcome_fields(outcome: Outcome) -> Self {
        let Outcome { verdict, triggers, stats, trace_hash, last_events, timeline, history, state, losses } = outcome;
        Self {
            failures: ReportedFailure::from_verdict(&verdict).into_iter().collect(),
            evidence: Evidence::default(),
            unmet_needs: Vec::new(),
            cases: None,
            written: None,
            differing_writes: Vec::new(),
            story: None,
            state_file: None,
            disk_bytes: 0,
            confirmed_parts: Vec::new(),
            hints: Vec::new(),
            proof: None,
            notes: SystemNotes::default(),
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
        let mut result = Self::from_outcome_fields(outcome);
        result.evidence = Evidence::take_from_counts(&mut result.stats.coverage.points_reached);

        // An outcome names the broken rule only in its fingerprint: `CHECKER/RULE` or `CHECKER/RULE/SITE`.
        if let Some(failure) = result.failures.first_mut()
            && let Some(rest) = result.verdict.fingerprint.strip_prefix(&format!("{}/", failure.check))
        {
            let (rule, site) = rest.split_once('/').unwrap_or((rest, ""));
            failure.details.rule = Some(rule.to_owned());
            failure.is_cycle = site == CYCLE_SITE;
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
    fn evidence_and_failpoint_counts_round_trip_through_a_result() {
        let mut outcome = Outcome::harness("transactions", "");
        outcome.verdict.fingerprint = "transactions/G1c/cycle".to_owned();
        outcome.stats.coverage.points_reached = [("a-failpoint".to_owned(), 2), (Row::Needless(3).key(), 1)].into();
        let result = RunResult::from(outcome.clone());
        assert_eq!(result.stats.coverage.points_reached.keys().collect::<Vec<_>>(), ["a-failpoint"]);
        assert_eq!(result.evidence.count(&Row::Needless(3)), 1);
        assert_eq!(result.failures[0].details.rule.as_deref(), Some("G1c"));
        assert!(result.failures[0].is_cycle);
        assert_eq!(Outcome::from(result), outcome);
    }

    #[test]
    fn results_and_outcomes_can_parse_each_others_json() {
        let outcome = Outcome::harness("check", "detail");
        let result: RunResult = serde_json::from_str(&outcome.to_json()).expect("the new fields are optional");
        assert_eq!(result.verdict, outcome.verdict);
        let json = serde_json::to_vec(&RunResult::from(outcome.clone())).expect("a result is plain data");
        assert_eq!(Outcome::from_json(&json), Some(outcome));
    }
}
