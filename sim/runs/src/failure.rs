//! A failure as structured data: what was wrong, on which machine, and after which step.
//!
//! Code must base its decisions on these fields. The message is only for people, and the fingerprint is only for
//! grouping failures and matching `known` entries.

use serde::{Deserialize, Serialize};

use crate::{
    check::{CYCLE_SITE, Violation},
    verdict::{Class, Verdict},
};

/// One failure in the result of a run, as structured data. It comes from a checker's violation, or from a verdict that
/// no checker reported, such as a system that does not start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedFailure {
    /// The verdict class, such as safety or crash.
    pub class: Class,
    /// The checker that reported the failure, or the label that reports show in its place.
    pub check: String,
    /// The identifier by which failures are grouped.
    pub fingerprint: String,
    /// The human-readable description.
    pub message: String,
    /// The program output that shows the failure, such as the last error in a log, or the lines that differ in an
    /// invariant's output.
    pub quoted: String,
    /// Whether the failure is a dependency cycle between transactions, which the HTML report draws.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cycle: bool,
    /// Whether another checker had already rejected the same event, so that this is no separate failure for `known`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_repeat: bool,
    /// The rule, subject, machine, exit status and step of the failure.
    #[serde(flatten)]
    pub details: FailureDetails,
}

/// The details of a failure that a saved plan records in `[recorded.failure]`. A field is `None` if it does not apply,
/// or if the checker does not know it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureDetails {
    /// The name of the checker's rule that was broken.
    pub rule: Option<String>,
    /// The thing that is wrong, such as a key or a test case.
    pub subject: Option<FailureSubject>,
    /// The machine or client on which the failure was observed.
    pub machine: Option<String>,
    /// The name of the section in the system file that describes this machine.
    pub machine_kind: Option<String>,
    /// The exit status of the program or test.
    pub exit_status: Option<i32>,
    /// The number of the signal that killed the program.
    pub signal: Option<i32>,
    /// The number (from 1) of the last step that took effect on the machine. If no step did, it is the last one on any
    /// machine. This is where to start looking, not a proven cause.
    pub step: Option<usize>,
}

/// The thing that a checker found to be wrong, such as a key with a stale value or a failing test case.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureSubject {
    /// The kind of thing.
    pub kind: SubjectKind,
    /// The name or value that distinguishes it from others of its kind.
    pub name: String,
    /// For [`SubjectKind::Line`], the invariant whose output contains such lines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invariant: Option<String>,
}

/// The kind of thing that a failure is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SubjectKind {
    /// A key in the system's data, which clients read and write.
    Key,
    /// An element of a set, a message in a queue, or an entry in a log.
    Element,
    /// The lines in an invariant's output that start with the same word.
    Line,
    /// A case in the user's test suite.
    TestCase,
    /// A file that a program needs and cannot find.
    File,
    /// An invariant in the system file: a command whose output must satisfy a property.
    Invariant,
    /// An operator task from an `[admin.NAME]` section of the system file: one command, or a procedure with several
    /// steps.
    Admin,
    /// A text that must not appear in any log, according to the system file.
    Alarm,
    /// An assertion inside a program, or a command of an Antithesis test template (a directory of test commands).
    Assertion,
}

impl ReportedFailure {
    /// Converts a checker's violation. `machine` is the name of the machine on which it was observed, if any.
    pub(crate) fn from_violation(violation: &Violation, machine: Option<String>) -> Self {
        Self {
            class: violation.class,
            check: violation.check.clone(),
            fingerprint: violation.fingerprint(),
            message: violation.detail.clone(),
            quoted: String::new(),
            is_cycle: violation.site == CYCLE_SITE,
            is_repeat: false,
            details: FailureDetails { rule: Some(violation.rule.clone()), machine, ..FailureDetails::default() },
        }
    }

    /// Converts a verdict, which gives no structured details. Returns `None` for a pass.
    pub(crate) fn from_verdict(verdict: &Verdict) -> Option<Self> {
        if verdict.class == Class::Pass {
            return None;
        }
        Some(Self {
            class: verdict.class,
            check: verdict.check.clone(),
            fingerprint: verdict.fingerprint.clone(),
            message: verdict.detail.clone(),
            quoted: String::new(),
            is_cycle: false,
            is_repeat: false,
            details: FailureDetails::default(),
        })
    }

    /// Creates the failure for an additional `violation` that the same checker found at the same event. It takes its
    /// checker, class and machine from `self`.
    #[must_use]
    pub fn sibling(&self, violation: &Violation) -> Self {
        let violation = Violation { check: self.check.clone(), class: self.class, ..violation.clone() };
        Self::from_violation(&violation, self.details.machine.clone())
    }

    /// Whether a run is known only if an entry accepts this failure.
    pub fn needs_known_entry(&self) -> bool {
        self.class.is_violation() && !self.is_repeat
    }

    /// Sets the thing that is wrong, such as a key.
    #[must_use]
    pub fn with_subject(mut self, subject: impl Into<Option<FailureSubject>>) -> Self {
        self.details.subject = subject.into();
        self
    }

    /// Attaches the program output that shows the failure.
    #[must_use]
    pub fn quoting(self, text: &str) -> Self {
        Self { quoted: text.to_owned(), ..self }
    }

    /// Clears the machine, for a failure that belongs to no single one, such as an anomaly in a whole history.
    #[must_use]
    pub fn without_machine(mut self) -> Self {
        self.details.machine = None;
        self
    }
}

impl FailureSubject {
    /// Creates a subject from its kind and its name.
    pub fn new(kind: SubjectKind, name: &str) -> Self {
        Self { kind, name: name.to_owned(), invariant: None }
    }

    /// Creates the subject for the lines whose first word is `kind` in the output of `invariant`, a command in the
    /// system file.
    pub fn line(invariant: &str, kind: &str) -> Self {
        Self { invariant: Some(invariant.to_owned()), ..Self::new(SubjectKind::Line, kind) }
    }
}

impl SubjectKind {
    /// Each kind, with its name in the `[recorded.failure]` table of a plan.
    pub(crate) const NAMES: [(Self, &str); 9] = [
        (Self::Key, "key"),
        (Self::Element, "element"),
        (Self::Line, "line"),
        (Self::TestCase, "test-case"),
        (Self::File, "file"),
        (Self::Invariant, "invariant"),
        (Self::Admin, "admin"),
        (Self::Alarm, "alarm"),
        (Self::Assertion, "assertion"),
    ];
}

/// Whether a message reports corruption or a failed assertion, which only damage to a file excuses. A path or an option
/// with such a word does not count, and neither does `to avoid corruption`.
pub fn reports_broken_state(text: &str) -> bool {
    const ASSERTIONS: [&str; 5] =
        ["assertion fail", "assertion `", "assertionerror", "assert fail", "failed assertion"];
    const DENIALS: [&str; 9] = ["no", "not", "0", "without", "avoid", "prevent", "for", "possible", "possibly"];

    let text = text.to_lowercase();
    let words: Vec<&str> =
        text.split_whitespace().map(|word| word.trim_matches(|c: char| !c.is_alphanumeric())).collect();
    let names_corruption = |(index, word): (usize, &&str)| {
        let is_type = word.contains("corrupt") && (word.ends_with("exception") || word.ends_with("error"));
        // A noun can follow the denial, as in `to prevent data corruption`.
        let mut before = words[..index].iter().rev().filter(|word| !["data", "database", "file"].contains(word));
        let is_denied = before.next().is_some_and(|word| DENIALS.contains(word));
        is_type || ["corrupt", "corrupted", "corruption"].contains(word) && !is_denied
    };
    ASSERTIONS.iter().any(|phrase| text.contains(phrase)) || words.iter().enumerate().any(names_corruption)
}
