//! The verdict of a run: a class, the checker that decided, and a fingerprint.
//!
//! Failures with the same fingerprint form a group. A violation brings its own fingerprint,
//! made of checker, rule and site. The fingerprint of any other failure is made of its text,
//! without numbers, ids, keys and times, which change from run to run.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::recorder::ViolationRecord;

/// The class of a verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Class {
    /// No checker reported a violation, and the run reached every trigger.
    Pass,
    /// The system broke a safety property.
    Safety,
    /// The system did not converge after all faults had ended.
    Liveness,
    /// A process panicked, failed, or used the host instead of its environment.
    Crash,
    /// The run passed, but never reached a trigger of its plan, or no fault of the plan did anything.
    /// So it proves nothing.
    Unarmed,
    /// A checker ran out of its budget.
    Inconclusive,
    /// The run has no verdict: its set-up is wrong, its worker process was lost, its trace does not repeat, or
    /// Reenact has a bug.
    Harness,
}

impl Class {
    /// Every class.
    pub const ALL: &[Self] =
        &[Self::Pass, Self::Safety, Self::Liveness, Self::Crash, Self::Unarmed, Self::Inconclusive, Self::Harness];

    /// The name in files.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pass => "pass",
            Self::Safety => "safety",
            Self::Liveness => "liveness",
            Self::Crash => "crash",
            Self::Unarmed => "unarmed",
            Self::Inconclusive => "inconclusive",
            Self::Harness => "harness",
        }
    }

    /// Whether the system under test has a bug.
    pub const fn is_violation(self) -> bool {
        matches!(self, Self::Safety | Self::Liveness | Self::Crash)
    }

    /// Whether the run proves nothing.
    pub const fn is_void(self) -> bool {
        matches!(self, Self::Unarmed | Self::Inconclusive | Self::Harness)
    }
}

impl fmt::Display for Class {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The verdict of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// The class.
    pub class: Class,
    /// The checker that reported the failure; empty for a pass.
    pub check: String,
    /// The description, beginning with the rule and the site; empty for a pass.
    pub detail: String,
    /// The fingerprint, by which failures are grouped; empty for a pass.
    pub fingerprint: String,
    /// The step of the trace at which the verdict was reached.
    pub step: u64,
    /// The simulated time of that step, in nanoseconds.
    pub time_ns: u64,
    /// The rolling hash of the whole trace.
    #[serde(with = "hex")]
    pub trace: u64,
}

impl Verdict {
    /// A pass.
    pub fn pass(step: u64, time_ns: u64, trace: u64) -> Self {
        let empty = String::new;
        Self { class: Class::Pass, check: empty(), detail: empty(), fingerprint: empty(), step, time_ns, trace }
    }

    /// A failure that `check` reports.
    pub fn new(class: Class, check: &str, detail: impl Into<String>, step: u64, time_ns: u64, trace: u64) -> Self {
        let detail = detail.into();
        let fingerprint = fingerprint(check, &detail);
        Self { class, check: check.to_owned(), detail, fingerprint, step, time_ns, trace }
    }

    /// A checker reported a violation, which brings its own fingerprint.
    pub fn of_violation(record: &ViolationRecord, trace: u64) -> Self {
        let violation = &record.violation;
        Self {
            class: violation.class,
            check: violation.check.clone(),
            detail: format!("{}: {}", violation.headline(), violation.detail),
            fingerprint: violation.fingerprint(),
            step: record.step,
            time_ns: record.time_ns,
            trace,
        }
    }

    /// A run without a verdict and without a trace.
    pub fn harness(check: &str, detail: impl Into<String>) -> Self {
        Self::new(Class::Harness, check, detail, 0, 0, 0)
    }
}

/// The fingerprint of a failure: the checker, and the first line of the detail without values.
pub fn fingerprint(check: &str, detail: &str) -> String {
    match normal(detail) {
        detail if detail.is_empty() => check.to_owned(),
        detail => format!("{check}: {detail}"),
    }
}

/// The first line of a text without numbers, ids, paths and values in backticks, at most 120
/// characters.
///
/// A word with a digit becomes `#` as a whole, such as a hash or `k0042`. A dash ends a word, so
/// `store-1` becomes `store-#`.
pub fn normal(text: &str) -> String {
    let mut normal = String::new();
    for (position, word) in text.lines().next().unwrap_or("").split(' ').enumerate() {
        if position > 0 {
            normal.push(' ');
        }
        // A path with a digit becomes `#` as a whole, because files of one kind may have different
        // names.
        let bare = word.trim_matches(|c: char| !c.is_alphanumeric());
        match bare.contains('/') && bare.contains(|c: char| c.is_ascii_digit()) {
            true => normal.push_str(&word.replace(bare, "#")),
            false => normal.push_str(word),
        }
    }
    let normal = without_values(&normal);
    // Lists of different lengths must give one fingerprint, so `#, #, #` becomes `#`.
    let mut words: Vec<&str> = Vec::new();
    for word in normal.split_whitespace() {
        let bare = |word: &str| word.chars().all(|c| !c.is_alphabetic());
        if bare(word) && words.last().is_some_and(|last| bare(last)) {
            continue;
        }
        words.push(word);
    }
    words.join(" ").chars().take(120).collect::<String>().trim_end().to_owned()
}

/// The stable part of an error message such as `store: file is corrupt: checksum`: the clauses up
/// to the first one with several words. The clauses after it may differ from run to run.
pub fn cause(text: &str) -> String {
    let mut clauses = Vec::new();
    for clause in normal(text).split(": ") {
        clauses.push(clause.to_owned());
        if clause.contains(' ') {
            break;
        }
    }
    clauses.join(": ")
}

fn without_values(text: &str) -> String {
    let mut normal = String::new();
    let mut rest = text.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            // Text in backticks is a value or an identifier.
            '`' => {
                let mut inner = String::new();
                while let Some(next) = rest.next_if(|next| *next != c) {
                    inner.push(next);
                }
                rest.next();
                // An identifier is part of the message and stays.
                let is_value = |c: char| c.is_ascii_digit() || c.is_whitespace() || c == '#';
                match inner.contains(is_value) || inner.is_empty() {
                    true => normal.push('#'),
                    false => normal.push_str(&inner),
                }
            }
            c if c.is_alphanumeric() => {
                let mut word = String::from(c);
                while let Some(next) = rest.next_if(|next| next.is_alphanumeric() || *next == '_') {
                    word.push(next);
                }
                match word.contains(|c: char| c.is_ascii_digit()) {
                    true => normal.push('#'),
                    false => normal.push_str(&word),
                }
            }
            other => normal.push(other),
        }
    }
    normal
}

/// A hash in JSON: sixteen hexadecimal digits, because some JSON readers round large numbers.
pub mod hex {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    /// Writes the hash.
    pub fn serialize<S: Serializer>(hash: &u64, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&format!("{hash:016x}"))
    }

    /// Reads the hash.
    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
        let text = String::deserialize(from)?;
        u64::from_str_radix(&text, 16).map_err(|_| D::Error::custom(format!("`{text}` is not a hexadecimal hash")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fingerprint_has_no_numbers() {
        let first = fingerprint("raft-log", "matched above durable at peer 17 of region 3: 120 > 118");
        let second = fingerprint("raft-log", "matched above durable at peer 4 of region 12: 9 > 7\nmore lines");
        assert_eq!(first, "raft-log: matched above durable at peer # of region #:");
        assert_eq!(first, second);
        assert_ne!(first, fingerprint("raft-log", "vote not durable at peer 17 of region 3"));
        assert_eq!(fingerprint("no-panic", ""), "no-panic");
    }

    #[test]
    fn values_and_hashes_are_removed_and_names_stay() {
        assert_eq!(fingerprint("c", "key `k0042` of store-1 reads 9f3ac2"), "c: key # of store-# reads #");
        assert_eq!(fingerprint("c", "panic in `apply_snapshot`"), "c: panic in apply_snapshot");
        assert_eq!(fingerprint("c", "peers 1, 2, 3 differ"), fingerprint("c", "peers 4, 5 differ"));
        assert_eq!(normal("snap/gen_2_6_40.meta has vanished"), normal("snap/rev_1_7_9_default.sst has vanished"));
        assert_eq!(normal("node/src/store/snapshot/build panicked"), "node/src/store/snapshot/build panicked");
    }

    #[test]
    fn a_cause_ends_at_the_first_clause_with_several_words() {
        assert_eq!(cause("store: `engine/000012.table` is corrupt: block 3: checksum"), "store: # is corrupt");
        assert_eq!(cause("corrupt data"), "corrupt data");
        assert_eq!(
            cause("called `Result::unwrap()` on an `Err` value: \"open: x\""),
            "called Result::unwrap() on an Err value"
        );
    }
}
