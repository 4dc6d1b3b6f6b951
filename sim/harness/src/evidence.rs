//! The record of what runs have done and checked.
//!
//! A run adds typed [`Row`]s, each with a count, and the rows of many runs add up over shards and merges. No row has a
//! sentence. A system names its things with [`Term`]s, and gives the words for a term only when a command prints it.
//!
//! Released functions and the corpora of earlier releases have the rows among the counts of failpoints. The module
//! `released` converts from and to that form.

pub(crate) mod released;
mod texts;

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use self::texts::change_texts;
use crate::explored::Aim;

/// The kind of a term that is only a sentence: one of an earlier release, or of a library that has no terms.
const WORDS: &str = "words";

/// A thing that a system names: its kind, and then the names that tell it from others of this kind, as in
/// `["workload", "log"]`. Plans and corpora keep terms, so a kind never changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
#[non_exhaustive]
pub struct Term(pub(crate) Vec<String>);

impl Term {
    /// The kind of the obligation that a kind of fault has an effect. Its name is that kind.
    pub const FAULT: &str = "fault";

    /// The thing of this kind with these names.
    pub fn new(kind: &str, names: &[&str]) -> Self {
        Self([kind].iter().chain(names).map(|part| (*part).to_owned()).collect())
    }

    /// A term that is only this sentence.
    pub fn of_words(words: &str) -> Self {
        Self::new(WORDS, &[words])
    }

    /// Returns the kind of the term, such as `workload`.
    pub fn kind(&self) -> &str {
        self.0.first().map_or("", String::as_str)
    }

    /// Returns the name at this position among those after the kind, or an empty text.
    pub fn name(&self, position: usize) -> &str {
        self.0.get(position + 1).map_or("", String::as_str)
    }

    /// Returns a default text for the term, for use if its system has no words for it.
    pub fn plain_words(&self) -> String {
        if self.kind() == WORDS { self.name(0).to_owned() } else { self.0.join(" ") }
    }
}

/// Something that runs have done, checked, or left unchecked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Row {
    /// Runs have met this obligation of the system file.
    Met(Term),
    /// Runs have not met this obligation, for this reason. Another run may meet it.
    Lacking(Term, Term),
    /// Runs have shown that this obligation cannot be met, for this reason.
    Against(Term, Term),
    /// Runs could not check the thing that this term names.
    Gap(Term),
    /// An event has relaxed a checker.
    Excuse(Term),
    /// The checker with this name has checked something.
    Checked(String),
    /// Operations of clients have ended in this way.
    Operations(Ending),
    /// Runs have aimed at a crash point, or at a pair of a cluster condition and an activity.
    Aim(Aim),
    /// Runs have had this result of an assertion.
    Assertion(Assertion, AssertionResult),
    /// Runs have used the file of the host with this name.
    Used(String),
    /// The violation that has ended a run does not need the step with this number, mostly because it did nothing.
    Needless(usize),
    /// Runs of a kept plan may have had its failure, hidden by a new excuse or by an entry of `known`.
    Hidden,
    /// Runs of the kept plan at this position of `fuzz --plan` have counted (`true`), or have proved nothing (`false`).
    OfPlan(usize, bool),
    /// The command of the step with this number has taken effect late. The count is the delay in milliseconds.
    Late(usize),
    /// Passing runs have reported the fact with this name at least this often.
    Reported(String, u64),
    /// Runs have gone on after the known failure with this fingerprint.
    Known(String),
}

/// The way in which an operation has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Ending {
    /// The system has acknowledged the operation.
    Succeeded,
    /// The operation has had no effect.
    Failed,
    /// The operation may have had an effect.
    Unknown,
}

/// An assertion inside of a program.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Assertion {
    /// The message of the assertion.
    pub name: String,
    /// One word, such as `always` or `sometimes`.
    pub kind: String,
    /// Whether the assertion must hold in some run.
    pub is_needed: bool,
}

/// The result of an assertion in one run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum AssertionResult {
    /// A program has the assertion.
    Declared,
    /// The assertion has held.
    Held,
    /// The assertion has ended the run as a failure.
    Failed,
}

/// The rows of some runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Evidence(BTreeMap<Row, u64>);

impl Evidence {
    /// Returns the count of a row.
    pub fn count(&self, row: &Row) -> u64 {
        self.0.get(row).copied().unwrap_or(0)
    }

    /// Replaces the count of a row. Zero removes the row.
    pub fn set(&mut self, row: Row, count: u64) {
        self.0.remove(&row);
        self.extend([(row, count)]);
    }

    /// Adds the rows of other runs.
    pub(crate) fn add(&mut self, other: &Self) {
        self.extend(other.rows().map(|(row, count)| (row.clone(), count)));
    }

    /// Removes the names of the used files, and returns them. They are many, and most runs have the same ones.
    pub(crate) fn take_used_files(&mut self) -> Vec<String> {
        let mut names = Vec::new();
        self.0.retain(|row, _| {
            let Row::Used(name) = row else { return true };
            names.push(name.clone());
            false
        });
        names
    }

    /// Returns all rows with their counts.
    pub fn rows(&self) -> impl Iterator<Item = (&Row, u64)> {
        self.0.iter().map(|(row, count)| (row, *count))
    }

    /// Returns the fingerprints of the known failures after which runs have gone on.
    pub(crate) fn known(&self) -> impl Iterator<Item = &String> {
        self.0.keys().filter_map(|row| if let Row::Known(fingerprint) = row { Some(fingerprint) } else { None })
    }

    /// Returns the excuses.
    pub fn excuses(&self) -> impl Iterator<Item = &Term> {
        self.0.keys().filter_map(|row| if let Row::Excuse(excuse) = row { Some(excuse) } else { None })
    }
}

impl Extend<(Row, u64)> for Evidence {
    fn extend<T: IntoIterator<Item = (Row, u64)>>(&mut self, rows: T) {
        for (row, count) in rows.into_iter().filter(|(_, count)| *count > 0) {
            *self.0.entry(row).or_default() += count;
        }
    }
}

// The keys of a JSON object are texts, so the rows are a list of pairs.
impl Serialize for Evidence {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(&self.0)
    }
}

impl<'de> Deserialize<'de> for Evidence {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut evidence = Self::default();
        evidence.extend(Vec::<(Row, u64)>::deserialize(from)?);
        Ok(evidence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_keep_any_name_and_leave_failpoints_alone() {
        let odd = Term::new("workload", &["a: \"b\", c]\n"]);
        let mut evidence = Evidence::default();
        evidence.extend([(Row::Met(odd.clone()), 2), (Row::Met(odd.clone()), 1), (Row::Used("/bin/sh".into()), 1)]);
        let mut counts = BTreeMap::from([("evidence of a failpoint".to_owned(), 7)]);
        evidence.write(&mut counts);
        assert_eq!(Evidence::of(&counts), evidence);
        assert_eq!(Evidence::take(&mut counts), evidence);
        assert_eq!(counts.len(), 1);
        assert_eq!(serde_json::from_value(serde_json::json!(evidence)).ok().as_ref(), Some(&evidence));
        assert_eq!(evidence.take_used_files(), ["/bin/sh"]);
        assert_eq!(Vec::from_iter(evidence.rows()), [(&Row::Met(odd), 3)]);
    }
}
