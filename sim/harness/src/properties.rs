//! Sums up the results of the assertions that programs under test make about themselves. Each assertion declares a
//! *property*.
//!
//! A single run cannot show that a `sometimes` assertion never holds. So each run reports its assertions as evidence,
//! and campaigns add them up. Some properties must hold in at least one run, and a large campaign fails if one of them
//! never held.

mod sdk;

use std::collections::BTreeMap;

pub use self::sdk::SdkAssertion;
use crate::{
    evidence::{Assertion, AssertionResult, Evidence, Row},
    text::counted,
};

/// An assertion in a program under test, with its results over one or more runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Property {
    /// The type of assertion in one word, such as `always` or `sometimes`.
    pub kind: String,
    /// The assertion's message, which identifies it.
    pub name: String,
    /// Whether the property must hold in at least one run.
    pub is_needed: bool,
    /// The number of runs in which the property held.
    pub held: u64,
    /// The number of runs that failed because of this property.
    pub failed: u64,
}

impl Property {
    /// Creates a property that has neither held nor failed yet.
    pub fn new(kind: &str, name: &str, is_needed: bool) -> Self {
        Self { kind: kind.to_owned(), name: name.to_owned(), is_needed, held: 0, failed: 0 }
    }

    /// Returns the evidence with which one run reports this property. A property that both held and failed in the run
    /// counts only as failed.
    pub fn rows(&self) -> impl Iterator<Item = (Row, u64)> {
        let results = [
            (AssertionResult::Declared, true),
            (AssertionResult::Held, self.held > 0 && self.failed == 0),
            (AssertionResult::Failed, self.failed > 0),
        ];
        let assertion = Assertion { name: self.name.clone(), kind: self.kind.clone(), is_needed: self.is_needed };
        let applicable = results.into_iter().filter(|(_, applies)| *applies);
        applicable.map(move |(result, _)| (Row::Assertion(assertion.clone(), result), 1))
    }

    /// Whether the property must hold in at least one run, but no run reached it.
    pub fn is_missed(&self) -> bool {
        self.is_needed && self.held + self.failed == 0
    }

    /// Describes the results for a summary, as in `held in 3 runs`.
    pub fn result(&self) -> String {
        match (self.held, self.failed) {
            (0, 0) if self.is_needed => "NEVER held".to_owned(),
            (0, 0) => "was not reached".to_owned(),
            (held, 0) => format!("held in {}", counted(held, "run")),
            (held, failed) => format!("FAILED in {}, and held in {held}", counted(failed, "run")),
        }
    }
}

/// Collects the programs' assertions and their results from the evidence of a set of runs. Failed ones come first, and
/// then required ones that no run reached.
pub(crate) fn from_evidence(evidence: &Evidence) -> Vec<Property> {
    let mut by_name_and_kind = BTreeMap::new();
    for (row, count) in evidence.rows() {
        let Row::Assertion(Assertion { name, kind, is_needed }, result) = row else { continue };
        let property = by_name_and_kind.entry((name, kind)).or_insert_with(|| Property::new(kind, name, *is_needed));
        match result {
            AssertionResult::Held => property.held += count,
            AssertionResult::Failed => property.failed += count,
            AssertionResult::Declared => {}
        }
    }

    let mut properties: Vec<Property> = by_name_and_kind.into_values().collect();
    // `false` sorts first, so this puts the failed properties first, and the missed ones next.
    properties.sort_by_key(|property| (property.failed == 0, !property.is_missed()));
    properties
}

/// Returns summary lines for the programs' assertions. They list every assertion that failed, every required one that
/// no run reached, and the first few others.
pub fn summary_lines(evidence: &Evidence) -> Vec<String> {
    /// The maximum number of assertions that the summary lists, besides those that failed or were required but never
    /// reached.
    const OTHERS_MAX: usize = 20;

    let properties = from_evidence(evidence);
    let problems = properties.partition_point(|property| property.failed > 0 || property.is_missed());
    let shown = problems + OTHERS_MAX;

    let line = |property: &Property| format!("{} `{}` {}", property.kind, property.name, property.result());
    let mut lines: Vec<String> = properties.iter().take(shown).map(line).collect();
    if properties.len() > shown {
        lines.push(format!("{} more did not fail; the page of a campaign lists all", properties.len() - shown));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_required_property_that_no_run_reached_is_missed() {
        let properties = [
            Property { held: 7, ..Property::new("always", "a b", true) },
            Property::new("sometimes", "c", true),
            Property::new("unreachable", "d", false),
            Property { held: 1, failed: 1, ..Property::new("always", "e", true) },
        ];
        let mut evidence = Evidence::default();
        evidence.extend(properties.iter().flat_map(Property::rows));
        let expected = [
            "always `e` FAILED in 1 run, and held in 0",
            "sometimes `c` NEVER held",
            "always `a b` held in 1 run",
            "unreachable `d` was not reached",
        ];
        assert_eq!(summary_lines(&evidence), expected);
        assert_eq!(from_evidence(&evidence).iter().filter(|property| property.is_missed()).count(), 1);
    }
}
