//! A saved plan's `[recorded.written]` table: hashes of the bytes that the programs wrote in its run.
//!
//! The trace hash covers only system calls and their results. These hashes show whether another run also wrote the same
//! bytes, and if not, which program wrote different ones, and where.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{
    Vocabulary,
    error::PlanError,
    field::{Fields, quoted},
    parse::read_file,
};

/// The key of the hash of all bytes. Every other key is the label of a part.
const TOTAL_KEY: &str = "all";

/// Stands in for the label if the bytes differ, but no part shows where.
const UNKNOWN_LABEL: &str = "a program";

/// The number of hex digits that a plan saves of a part's hash. The hash function is invertible, so a full hash can
/// reveal eight of the written bytes.
const SAVED_DIGITS: usize = 4;

/// The most labels that a message lists. One different byte often spreads to many places.
const LABELS_SHOWN: usize = 4;

/// Hashes of the bytes that the programs of a run wrote to files, sockets, pipes and their output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrittenBytes {
    /// The hash of all bytes. It alone decides whether two runs differ.
    ///
    /// If it comes from a plan, it may be only a prefix, or empty.
    total: String,
    /// A hash for each label, such as `etcd on db-1 to /disk/wal`. If it comes from a plan, it is only a prefix.
    parts: BTreeMap<String, String>,
    /// Whether a plan may store these hashes.
    may_be_saved: bool,
}

impl WrittenBytes {
    /// Stores the hash of all bytes, and the hashes of the labelled parts.
    pub fn new(total: u64, parts: BTreeMap<String, u64>) -> Self {
        let parts = parts.into_iter().map(|(label, hash)| (label, format!("{hash:016x}"))).collect();
        Self { total: format!("{total:016x}"), parts, may_be_saved: true }
    }

    /// Makes plans omit the hashes, because they depend on a secret. Comparisons between two runs still use them.
    pub fn keep_out_of_plans(&mut self) {
        self.may_be_saved = false;
    }

    /// Whether these hashes come from a plan that left them out to protect a secret.
    pub fn is_withheld(&self) -> bool {
        self.total.is_empty()
    }

    /// Returns the labels of the parts in which two runs differ. The result is empty only if they wrote the same bytes,
    /// or if one of them has no hashes. Only `first` may come from a plan.
    pub fn differing_labels(first: Option<&Self>, second: Option<&Self>) -> Vec<String> {
        let Some((first, second)) = first.zip(second).filter(|(first, second)| !second.total.starts_with(&first.total))
        else {
            return Vec::new();
        };
        if first.total.len() <= SAVED_DIGITS {
            return vec![UNKNOWN_LABEL.to_owned()];
        }
        let mut labels: BTreeSet<&String> = first.parts.keys().chain(second.parts.keys()).collect();
        labels.retain(|label| match (first.parts.get(*label), second.parts.get(*label)) {
            (Some(first), Some(second)) => !second.starts_with(first),
            _ => true,
        });
        if labels.is_empty() { vec![UNKNOWN_LABEL.to_owned()] } else { labels.into_iter().cloned().collect() }
    }

    /// Words the result of [`Self::differing_labels`]. Returns `None` if that is empty.
    pub fn describe_difference(labels: &[String]) -> Option<String> {
        if labels.is_empty() {
            return None;
        }
        let (shown, others) = labels.split_at(labels.len().min(LABELS_SHOWN));
        let rest = if others.is_empty() { String::new() } else { format!(", and {} more", others.len()) };
        Some(format!("different bytes were written by {}{rest}", shown.join(", by ")))
    }

    /// Applies `change` to each label, for example to mask a secret in a path.
    pub(crate) fn change_labels(&mut self, change: &dyn Fn(&str) -> String) {
        self.parts = std::mem::take(&mut self.parts).into_iter().map(|(label, hash)| (change(&label), hash)).collect();
    }

    /// Reads only the `[recorded.written]` table from a plan's text. Returns `None` if there is no such table.
    pub fn from_plan_text(text: &str) -> Result<Option<Self>, PlanError> {
        read_file(text, "the plan", &Vocabulary::default(), |plan| match plan.spot("recorded") {
            Some(recorded) => Self::read(&recorded.fields("[recorded]")?),
            None => Ok(None),
        })
    }

    /// Reads the `written` subtable of the given `[recorded]` table, if there is one.
    pub(super) fn read(recorded: &Fields<'_, '_>) -> Result<Option<Self>, PlanError> {
        let Some(spot) = recorded.spot("written") else { return Ok(None) };
        let mut parts = BTreeMap::new();
        for (label, hash) in spot.fields("[recorded.written]")?.spots() {
            parts.insert(label.get_ref().to_string(), hash.text("a hash")?.to_owned());
        }
        let total =
            parts.remove(TOTAL_KEY).ok_or_else(|| spot.wrong_value(format!("it needs the key `{TOTAL_KEY}`")))?;
        Ok(Some(Self { total, parts, may_be_saved: true }))
    }

    /// Appends the `[recorded.written]` table to plan text that ends with `[recorded]`.
    pub fn write(&self, out: &mut String) {
        out.push_str("\n[recorded.written] # hashes of the bytes that the programs wrote\n");
        if !self.may_be_saved {
            return out.push_str(&format!("{TOTAL_KEY} = \"\"\n"));
        }
        out.push_str(&format!("{TOTAL_KEY} = \"{}\"\n", self.total));
        for (label, hash) in &self.parts {
            out.push_str(&format!("{} = \"{hash:.SAVED_DIGITS$}\"\n", quoted(label)));
        }
    }
}
