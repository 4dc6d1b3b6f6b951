//! The properties that programs declare about themselves, and their results over many runs.
//!
//! One run cannot show that something never happens. So each run reports its properties as evidence, campaigns
//! add them up, and a large campaign fails if a property that must hold in some run has held in none.

use std::collections::BTreeMap;

use crate::{
    cli::output::counted,
    evidence::{Assertion, AssertionResult, Evidence, Row},
};

/// A property, and its results.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Property {
    /// One word, such as `always` or `sometimes`.
    pub kind: String,
    /// The message of the assertion that declares the property.
    pub name: String,
    /// Whether the property must hold in some run.
    pub is_needed: bool,
    /// The number of runs in which the property held.
    pub held: u64,
    /// The number of runs that the property ended as a failure.
    pub failed: u64,
}

impl Property {
    /// A property without results.
    pub fn new(kind: &str, name: &str, is_needed: bool) -> Self {
        Self { kind: kind.to_owned(), name: name.to_owned(), is_needed, held: 0, failed: 0 }
    }

    /// Returns the rows of evidence with which one run reports the property.
    pub fn rows(&self) -> impl Iterator<Item = (Row, u64)> {
        let results = [
            (AssertionResult::Declared, true),
            (AssertionResult::Held, self.held > 0 && self.failed == 0),
            (AssertionResult::Failed, self.failed > 0),
        ];
        let assertion = Assertion { name: self.name.clone(), kind: self.kind.clone(), is_needed: self.is_needed };
        results.into_iter().filter(|(_, is)| *is).map(move |(result, _)| (Row::Assertion(assertion.clone(), result), 1))
    }

    /// Returns the entries of `Coverage::points_reached` with which one run reports the property.
    pub fn marks(&self) -> impl Iterator<Item = (String, u64)> {
        self.rows().map(|(row, count)| (row.key(), count))
    }

    /// Whether the property must hold in some run, and no run has reached it.
    pub fn is_missed(&self) -> bool {
        self.is_needed && self.held + self.failed == 0
    }

    /// Returns the results of the property in words.
    pub fn result(&self) -> String {
        match (self.held, self.failed) {
            (0, 0) if self.is_needed => "NEVER held".to_owned(),
            (0, 0) => "was not reached".to_owned(),
            (held, 0) => format!("held in {}", counted(held, "run")),
            (held, failed) => format!("FAILED in {}, and held in {held}", counted(failed, "run")),
        }
    }
}

/// Returns the properties in the summed `Coverage::points_reached` of some runs. Those that failed or were missed come
/// first.
pub fn of(marks: &BTreeMap<String, u64>) -> Vec<Property> {
    of_evidence(&Evidence::of(marks))
}

/// Returns the properties in the evidence of some runs. Those that failed or were missed come first.
pub(crate) fn of_evidence(evidence: &Evidence) -> Vec<Property> {
    let mut all = BTreeMap::new();
    for (row, count) in evidence.rows() {
        let Row::Assertion(Assertion { name, kind, is_needed }, result) = row else { continue };
        let property = all.entry((name, kind)).or_insert_with(|| Property::new(kind, name, *is_needed));
        match result {
            AssertionResult::Held => property.held += count,
            AssertionResult::Failed => property.failed += count,
            AssertionResult::Declared => {}
        }
    }
    let mut all: Vec<Property> = all.into_values().collect();
    all.sort_by_key(|property| (property.failed == 0, !property.is_missed()));
    all
}

/// Lines for the summary of some runs: all properties that failed or were missed, and the first others.
pub fn lines(marks: &BTreeMap<String, u64>) -> Vec<String> {
    lines_of_evidence(&Evidence::of(marks))
}

/// Returns the lines of [`lines`] for the evidence of some runs.
#[doc(hidden)]
pub fn lines_of_evidence(evidence: &Evidence) -> Vec<String> {
    const OTHERS_MAX: usize = 20;
    let all = of_evidence(evidence);
    let shown = all.partition_point(|property| property.failed > 0 || property.is_missed()) + OTHERS_MAX;
    let line = |property: &Property| format!("{} `{}` {}", property.kind, property.name, property.result());
    let rest = (all.len() > shown)
        .then(|| format!("{} more did not fail; the page of a campaign lists all", all.len() - shown));
    all.iter().take(shown).map(line).chain(rest).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_needed_property_that_no_run_reached_is_missed() {
        let all = [
            Property { held: 7, ..Property::new("always", "a b", true) },
            Property::new("sometimes", "c", true),
            Property::new("unreachable", "d", false),
            Property { held: 1, failed: 1, ..Property::new("always", "e", true) },
        ];
        let marks = all.iter().flat_map(Property::marks).collect();
        let expected = [
            "always `e` FAILED in 1 run, and held in 0",
            "sometimes `c` NEVER held",
            "always `a b` held in 1 run",
            "unreachable `d` was not reached",
        ];
        assert_eq!(lines(&marks), expected);
        assert_eq!(of(&marks).iter().filter(|property| property.is_missed()).count(), 1);
    }
}
