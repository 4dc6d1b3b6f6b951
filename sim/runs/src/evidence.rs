//! Evidence: counters for what runs did, checked and left unchecked.
//!
//! A run reports typed [`Row`]s, each with a count. The counts of many runs add up, also across the shards of a
//! campaign and merged corpora. Commands use the totals to decide what a pass proves.
//!
//! Rows hold data, not sentences, so that rewording a message does not break a stored corpus. A system identifies
//! things such as its workloads by [`Term`]s, and turns a term into text only when a command prints it.

pub mod aim;
mod masking;

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use self::aim::Aim;

/// The kind of a [`Term`] that only wraps a piece of text. Such terms come from old corpora, and from systems
/// that define no terms of their own.
const FREE_TEXT_KIND: &str = "words";

/// A structured identifier for something that a system refers to in its evidence, such as a workload, a fault or a
/// reason. It consists of a kind, followed by the names that distinguish it from others of that kind, as in
/// `["workload", "log"]`.
///
/// Plans and corpora store terms, so a kind must never be renamed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Term(pub(crate) Vec<String>);

impl Term {
    /// The kind of a term that stands for a type of fault, which must take effect in at least one run. The fault's name
    /// follows the kind, as in `["fault", "kill"]`.
    pub const FAULT: &str = "fault";

    /// The kind of a term for steps that cannot affect a part of the system. That part and the steps' names follow.
    pub const UNREACHABLE_STEPS: &str = "unreachable-steps";

    /// Creates a term from its kind and its names.
    pub fn new(kind: &str, names: &[&str]) -> Self {
        Self([kind].iter().chain(names).map(|part| (*part).to_owned()).collect())
    }

    /// Creates a term that only wraps a piece of text, and prints as that text.
    pub fn of_words(words: &str) -> Self {
        Self::new(FREE_TEXT_KIND, &[words])
    }

    /// Returns the kind of the term, such as `workload`.
    pub fn kind(&self) -> &str {
        self.0.first().map_or("", String::as_str)
    }

    /// Returns the name at `position`, where 0 is the first name after the kind. Returns an empty string if there is
    /// none.
    pub fn name(&self, position: usize) -> &str {
        self.0.get(position + 1).map_or("", String::as_str)
    }

    /// Returns the text to print if the system has no wording for this term: the wrapped text, or else all parts
    /// separated by spaces.
    pub fn plain_words(&self) -> String {
        match (self.kind(), self.unreachable_steps()) {
            (FREE_TEXT_KIND, _) => self.name(0).to_owned(),
            (_, []) => self.0.join(" "),
            (_, steps) => format!("the steps {}, which cannot reach {}", steps.join(", "), self.name(0)),
        }
    }

    /// Returns the kinds of steps that this gap says cannot reach their target.
    pub fn unreachable_steps(&self) -> &[String] {
        self.0.get(2..).filter(|_| self.kind() == Self::UNREACHABLE_STEPS).unwrap_or_default()
    }
}

/// One thing that a run did, checked or left unchecked. [`Evidence`] keeps a count for each row.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Row {
    /// The run met this obligation. An obligation is something that the system file declares, such as a fault or an
    /// admin command, and that at least one run must exercise.
    Met(Term),
    /// The run did not exercise something that the system file declares, but another run may. The first term names that
    /// thing, and the second gives the reason.
    Lacking(Term, Term),
    /// The run showed that something that the system file declares cannot be exercised. The first term names that
    /// thing, and the second gives the reason.
    Against(Term, Term),
    /// The run could not check what this term names.
    Gap(Term),
    /// The event that this term names relaxed a rule of a checker. For example, a server may exit while its disk is
    /// full.
    Excuse(Term),
    /// The checker with this name had something to check.
    Checked(String),
    /// Counts the client operations that ended in this way.
    Operations(Ending),
    /// The run tried to hit a crash point or another fault target. The [`Aim`] says whether it did.
    Aim(Aim),
    /// An assertion in a program under test had this result.
    Assertion(Assertion, AssertionResult),
    /// The run used the host file with this name.
    Used(String),
    /// The violation that ended the run does not depend on the step with this number (from 1), usually because the step
    /// did nothing.
    Needless(usize),
    /// The run of a saved plan may have reproduced the plan's failure without reporting it. Either a `known` entry
    /// matched the failure, or a checker's rule was relaxed in a way that it was not in the original run.
    Hidden,
    /// A campaign ran one of the saved plans that `fuzz --plan` names. The fields are that plan's index, and whether
    /// the run counted as a test (`true`) or proved nothing (`false`).
    OfPlan(usize, bool),
    /// The command of the step with this number (from 1) took effect late. The count is the delay in milliseconds.
    Late(usize),
    /// A passing run reported the fact (a kind of event) with this name at least this many times.
    Reported(String, u64),
    /// The run hit the known failure with this fingerprint, and continued.
    Known(String),
    /// A program logged a message that even a short summary must quote, such as the reason for an excused exit.
    Notice(Term),
    /// The first term names an obligation that two runs with different values meet, such as a shuffle. The second gives
    /// the reason if all have the same. The number is a hash of this run's value.
    Varies(Term, Term, u16),
    /// Whether the admin operation with this name finished while a machine was down, paused or cut off.
    FinishedInAbsence(String, bool),
    /// The step with this number (from 1) suspended a thread, but nothing else ran on its machine meanwhile.
    HeldAlone(usize),
    /// This limit applies to the run.
    Limit(crate::limits::Limit),
    /// The run passed only if the system does not guarantee something that its file leaves open. The term's first name
    /// is the key that must say so.
    Unstated(Term),
    /// The run checked what another run raises as [`Row::Unstated`], so that question needs no answer.
    Settled(Term),
    /// The test declares this obligation, and the run could have met it. A search of the default size must meet it
    /// once it has this many such runs.
    Required(Term, u64),
    /// The user exempts the obligations with this name.
    Exempt(String),
    /// Whether the declared property with this name had something to check.
    Property(String, bool),
    /// The default search ends once its runs have taken this many steps.
    DefaultWork(u64),
    /// The run belongs to a scenario that the user wrote.
    Written,
    /// A run of the written scenario with this name ended in a known failure.
    WrittenEndedKnown(String),
    /// The run met this condition. If it fails, a regression test needs the condition too.
    Condition(Term),
}

/// How a client operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ending {
    /// The system acknowledged the operation.
    Succeeded,
    /// The operation definitely had no effect.
    Failed,
    /// The operation may or may not have taken effect.
    Unknown,
}

/// An assertion that a program under test makes about itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Assertion {
    /// The assertion's message, which identifies it.
    pub name: String,
    /// The type of assertion in one word, such as `always` or `sometimes`.
    pub kind: String,
    /// Whether the assertion must hold in at least one run.
    pub is_needed: bool,
}

/// The result of an assertion in one run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AssertionResult {
    /// A program contains the assertion, whether or not the run reached it.
    Declared,
    /// The run reached the assertion, and it held.
    Held,
    /// The assertion failed the run.
    Failed,
}

/// Counters for what one or more runs did and checked. It stores no row with a count of zero.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Evidence(BTreeMap<Row, u64>);

impl Evidence {
    /// Returns the count of a row, or zero if it is absent.
    pub fn count(&self, row: &Row) -> u64 {
        self.0.get(row).copied().unwrap_or(0)
    }

    /// Replaces the count of a row. Zero removes the row.
    pub fn set(&mut self, row: Row, count: u64) {
        self.0.remove(&row);
        self.extend([(row, count)]);
    }

    /// Adds the counts of other runs to these.
    pub fn add(&mut self, other: &Self) {
        self.extend(other.rows().map(|(row, count)| (row.clone(), count)));
    }

    /// Removes the [`Row::Used`] rows, and returns the names of the host files that they list. A run uses many files,
    /// mostly the same as other runs, so these rows are not worth keeping for each run.
    pub fn take_used_files(&mut self) -> Vec<String> {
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

    /// Returns the terms of the steps that could not affect a part of the system.
    pub fn unreachable_steps(&self) -> impl Iterator<Item = &Term> {
        self.0.keys().filter_map(|row| match row {
            Row::Gap(term) if term.kind() == Term::UNREACHABLE_STEPS => Some(term),
            _ => None,
        })
    }

    /// Returns the [conditions](Row::Condition) that the runs met.
    pub fn conditions(&self) -> impl Iterator<Item = &Term> {
        self.0.keys().filter_map(|row| if let Row::Condition(term) = row { Some(term) } else { None })
    }

    /// Removes the conditions that `other` lacks.
    pub fn keep_shared_conditions(&mut self, other: &Self) {
        self.0.retain(|row, _| !matches!(row, Row::Condition(_)) || other.count(row) > 0);
    }

    /// Returns the fingerprints of the known failures that the runs hit and continued past.
    pub fn known_fingerprints(&self) -> impl Iterator<Item = &String> {
        self.0.keys().filter_map(|row| if let Row::Known(fingerprint) = row { Some(fingerprint) } else { None })
    }

    /// Returns the identifiers of the events that relaxed a checker's rule in these runs, such as a full disk.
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

// JSON object keys must be strings, so the map is serialized as a list of `[row, count]` pairs.
impl Serialize for Evidence {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(&self.0)
    }
}

impl<'de> Deserialize<'de> for Evidence {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut evidence = Self::default();
        evidence.extend(Vec::<(Row, u64)>::deserialize(deserializer)?);
        Ok(evidence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_with_any_name_round_trip() {
        let awkward_term = Term::new("workload", &["a: \"b\", c]\n"]);
        let mut evidence = Evidence::default();
        evidence.extend([
            (Row::Met(awkward_term.clone()), 2),
            (Row::Met(awkward_term.clone()), 1),
            (Row::Used("/bin/sh".into()), 1),
        ]);
        assert_eq!(serde_json::from_value(serde_json::json!(evidence)).ok().as_ref(), Some(&evidence));
        assert_eq!(evidence.take_used_files(), ["/bin/sh"]);
        assert_eq!(evidence.rows().collect::<Vec<_>>(), [(&Row::Met(awkward_term), 3)]);
    }
}
