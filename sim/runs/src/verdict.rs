//! The verdict of a run: its class, the checker that decided it, and a fingerprint.
//!
//! Commands group failures by fingerprint. A checker's violation has a fingerprint made of the checker, the rule and
//! the site. For any other failure, the fingerprint is derived from its message, by masking the numbers, ids, keys and
//! times that change from run to run.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::recorder::ViolationRecord;

/// The maximum number of characters of a message that go into a fingerprint.
const NORMALIZED_CHARS_MAX: usize = 120;

/// Starts the last clause of a fingerprint, which tells panics apart by their place. Stored fingerprints may lack it.
pub const PLACE_CLAUSE_START: &str = ": at ";

/// The class of a verdict: a pass, a kind of bug in the system under test, or a reason why the run proves nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Class {
    /// No checker reported a violation, and the run reached every event in its plan's `trigger` list.
    Pass,
    /// The system broke a safety property.
    Safety,
    /// The system did not converge after all faults ended.
    Liveness,
    /// A process panicked, failed, or accessed the real host instead of its simulated environment.
    Crash,
    /// The run found no violation, but it proves nothing. For example, it never reached an event in its plan's
    /// `trigger` list, or none of its faults had any effect.
    Unarmed,
    /// A checker ran out of budget before it could decide.
    Inconclusive,
    /// The run says nothing about the system: its setup is wrong, its worker process was lost, it is not deterministic,
    /// or Reenact has a bug.
    Harness,
}

impl Class {
    /// All classes, in declaration order.
    pub const ALL: &[Self] =
        &[Self::Pass, Self::Safety, Self::Liveness, Self::Crash, Self::Unarmed, Self::Inconclusive, Self::Harness];

    /// Returns the name of the class in files and reports.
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

    /// Whether the run found a bug in the system under test.
    pub const fn is_violation(self) -> bool {
        matches!(self, Self::Safety | Self::Liveness | Self::Crash)
    }

    /// Whether the run proves nothing, because it is neither a pass nor a violation.
    pub const fn is_void(self) -> bool {
        matches!(self, Self::Unarmed | Self::Inconclusive | Self::Harness)
    }
}

impl fmt::Display for Class {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Whether a run passed, and if not, why and at which point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// Whether this is a pass, a violation, or a run that proves nothing.
    pub class: Class,
    /// The checker that reported the failure, or a label such as `run-timeout` if none did. Empty for a pass.
    pub check: String,
    /// The human-readable description. For a checker's violation, it starts with the rule and the site. Empty for a
    /// pass.
    pub detail: String,
    /// The identifier by which failures are grouped. Empty for a pass.
    pub fingerprint: String,
    /// The step of the simulator's trace at which the verdict was reached. This is not a step of the plan.
    pub step: u64,
    /// The simulated time of that step, in nanoseconds.
    pub time_ns: u64,
    /// The rolling hash of the whole trace.
    #[serde(with = "hex")]
    pub trace: u64,
}

impl Verdict {
    /// Creates the verdict of a run that passed. `step` and `time_ns` say where its trace ended, and `trace` is the
    /// trace's hash.
    pub fn pass(step: u64, time_ns: u64, trace: u64) -> Self {
        Self {
            class: Class::Pass,
            check: String::new(),
            detail: String::new(),
            fingerprint: String::new(),
            step,
            time_ns,
            trace,
        }
    }

    /// Creates the verdict for a failure that is not a checker's [`Violation`](crate::check::Violation). Its
    /// fingerprint is derived from `check` and `detail`.
    pub fn new(class: Class, check: &str, detail: impl Into<String>, step: u64, time_ns: u64, trace: u64) -> Self {
        let detail = detail.into();
        let fingerprint = fingerprint(check, &detail);
        Self { class, check: check.to_owned(), detail, fingerprint, step, time_ns, trace }
    }

    /// Creates the verdict for a checker's violation, which supplies its own fingerprint.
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

    /// Creates a verdict of class [`Class::Harness`] for a run that left no trace, such as one that could not start.
    pub fn harness(check: &str, detail: impl Into<String>) -> Self {
        // Without a trace, the step, the time and the hash are all zero.
        Self::new(Class::Harness, check, detail, 0, 0, 0)
    }
}

/// Derives a fingerprint from a failure's message: `check`, followed by the first line of `detail` as [`normal`] masks
/// it.
pub fn fingerprint(check: &str, detail: &str) -> String {
    let normalized = normal(detail);
    if normalized.is_empty() { check.to_owned() } else { format!("{check}: {normalized}") }
}

/// Normalizes a message for use in a fingerprint. Returns at most 120 characters of its first line, with `#` in place
/// of whatever varies between runs: numbers, ids, paths with digits, and values in backticks.
///
/// A word that contains a digit, such as a hash or `k0042`, is masked as a whole. A dash ends a word, so `store-1`
/// becomes `store-#`.
pub fn normal(text: &str) -> String {
    let first_line = text.lines().next().unwrap_or("");
    let masked = mask_values(&mask_paths(first_line));

    // Lists of different lengths must give the same fingerprint, so consecutive words without letters, such as
    // `#, #, #`, are reduced to the first.
    let has_no_letters = |word: &str| !word.chars().any(char::is_alphabetic);
    let mut words: Vec<&str> = masked.split_whitespace().collect();
    words.dedup_by(|word, previous| has_no_letters(word) && has_no_letters(previous));

    let truncated: String = words.join(" ").chars().take(NORMALIZED_CHARS_MAX).collect();
    truncated.trim_end().to_owned()
}

/// Returns the stable part of a chained error message such as `store: file is corrupt: checksum`. That is the
/// [normalized](normal) message up to and including its first clause with several words, because later clauses may
/// differ from run to run.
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

/// Replaces each path in a failure's message with a single `#` if the path contains a digit. This keeps fingerprints
/// stable, because files of the same kind, such as snapshots, may have quite different names. Punctuation around the
/// path is kept.
fn mask_paths(line: &str) -> String {
    let mask = |word: &str| {
        let path = word.trim_matches(|c: char| !c.is_alphanumeric());
        if path.contains('/') && path.contains(|c: char| c.is_ascii_digit()) {
            word.replace(path, "#")
        } else {
            word.to_owned()
        }
    };
    let words: Vec<String> = line.split(' ').map(mask).collect();
    words.join(" ")
}

/// Replaces the values in a failure's message with `#`, so that its fingerprint is the same in every run. That applies
/// to each word that contains a digit, and to each text in backticks that does not look like an identifier. Identifiers
/// are kept, without their backticks.
fn mask_values(text: &str) -> String {
    let mut masked = String::new();
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '`' => {
                let mut quoted = String::new();
                while let Some(next) = chars.next_if(|next| *next != '`') {
                    quoted.push(next);
                }
                // Skip the closing backtick.
                chars.next();

                let indicates_value = |c: char| c.is_ascii_digit() || c.is_whitespace() || c == '#';
                if quoted.contains(indicates_value) || quoted.is_empty() {
                    masked.push('#');
                } else {
                    masked.push_str(&quoted);
                }
            }
            c if c.is_alphanumeric() => {
                let mut word = String::from(c);
                while let Some(next) = chars.next_if(|next| next.is_alphanumeric() || *next == '_') {
                    word.push(next);
                }

                if word.contains(|c: char| c.is_ascii_digit()) {
                    masked.push('#');
                } else {
                    masked.push_str(&word);
                }
            }
            other => masked.push(other),
        }
    }
    masked
}

/// Serializes a 64-bit hash as sixteen hexadecimal digits, because some JSON readers round large numbers. Use it with
/// `#[serde(with = "…")]`.
pub mod hex {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    /// Writes the hash as a hexadecimal string.
    pub fn serialize<S: Serializer>(hash: &u64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&format!("{hash:016x}"))
    }

    /// Parses the hash from a hexadecimal string.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
        let text = String::deserialize(deserializer)?;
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
