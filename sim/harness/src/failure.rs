//! A failure as data: what a checker found wrong, on which machine, and after which step.
//!
//! Code decides on these fields. The message is only for people, and the fingerprint only groups failures and matches
//! the entries of `known`.

use serde::{Deserialize, Serialize};

use crate::{
    check::{CYCLE, Violation},
    verdict::{Class, Verdict},
};

/// One failure of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Failure {
    /// The class.
    pub class: Class,
    /// The checker that reported the failure, or the name that reports show instead of a checker.
    pub check: String,
    /// The fingerprint, by which failures are grouped.
    pub fingerprint: String,
    /// The description for people.
    pub message: String,
    /// The output of programs about the failure, such as the last error in a log, or the lines of a state that differ.
    pub quoted: String,
    /// Whether the failure is a cycle of transactions, which the page of a report draws.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cycle: bool,
    /// The subject, the machine and the step of the failure.
    #[serde(flatten)]
    pub about: About,
}

/// The details of a failure. A field is `None` if it does not apply, or if the checker does not know it. A saved plan
/// records these fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct About {
    /// The rule of the checker that was broken.
    pub rule: Option<String>,
    /// The thing that the checker found wrong.
    pub subject: Option<Subject>,
    /// The machine or the client on which the failure showed.
    pub machine: Option<String>,
    /// The table of the system file that describes this machine.
    pub machine_kind: Option<String>,
    /// The status with which the program or the test exited.
    pub exit_status: Option<i32>,
    /// The number of the signal that ended the program.
    pub signal: Option<i32>,
    /// The number of the plan's step that last took effect on the machine, or else anywhere. Steps count from 1. This
    /// is where to start looking, not a proven cause.
    pub step: Option<usize>,
}

/// The thing that a checker found wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Subject {
    /// The kind of thing.
    pub kind: SubjectKind,
    /// The name or the value that tells it from others of its kind.
    pub name: String,
    /// For a kind of line, the invariant whose answer has such lines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invariant: Option<String>,
}

/// The kind of a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum SubjectKind {
    /// A key that clients read and write.
    Key,
    /// An element of a set, a message of a queue, or an entry of a log.
    Element,
    /// The lines of a state that begin with the same word.
    Line,
    /// A case of a test.
    TestCase,
    /// A file that a program misses.
    File,
    /// An invariant of the system file.
    Invariant,
    /// An admin command or a procedure.
    Admin,
    /// A text that the system file calls a failure if a log contains it.
    Alarm,
    /// An assertion inside of a program, or a command of a test template.
    Assertion,
}

impl Failure {
    /// The failure that a checker reported on a machine.
    pub(crate) fn of_violation(violation: &Violation, machine: Option<String>) -> Self {
        Self {
            class: violation.class,
            check: violation.check.clone(),
            fingerprint: violation.fingerprint(),
            message: violation.detail.clone(),
            quoted: String::new(),
            is_cycle: violation.site == CYCLE,
            about: About { rule: Some(violation.rule.clone()), machine, ..About::default() },
        }
    }

    /// A failure that no checker reported, such as a system that does not start. A pass has none.
    pub(crate) fn of_verdict(verdict: &Verdict) -> Option<Self> {
        (verdict.class != Class::Pass).then(|| Self {
            class: verdict.class,
            check: verdict.check.clone(),
            fingerprint: verdict.fingerprint.clone(),
            message: verdict.detail.clone(),
            quoted: String::new(),
            is_cycle: false,
            about: About::default(),
        })
    }

    /// Returns a further failure that the same checker found at the same event, and on the same machine.
    #[must_use]
    pub fn further(&self, violation: &Violation) -> Self {
        let violation = Violation { check: self.check.clone(), class: self.class, ..violation.clone() };
        Self::of_violation(&violation, self.about.machine.clone())
    }

    /// Names the thing that the checker found wrong.
    #[must_use]
    pub fn with_subject(mut self, subject: impl Into<Option<Subject>>) -> Self {
        self.about.subject = subject.into();
        self
    }

    /// Adds what programs printed about the failure.
    #[must_use]
    pub fn quoting(self, text: &str) -> Self {
        Self { quoted: text.to_owned(), ..self }
    }

    /// Says that the failure belongs to no single machine, for example because it concerns a whole history.
    #[must_use]
    pub fn without_machine(mut self) -> Self {
        self.about.machine = None;
        self
    }
}

impl Subject {
    /// The thing of this kind with this name.
    pub fn new(kind: SubjectKind, name: &str) -> Self {
        Self { kind, name: name.to_owned(), invariant: None }
    }

    /// The lines in the answer of an invariant whose first word is `kind`.
    pub fn line(invariant: &str, kind: &str) -> Self {
        Self { invariant: Some(invariant.to_owned()), ..Self::new(SubjectKind::Line, kind) }
    }
}

impl SubjectKind {
    /// Every kind, with its name in files.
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
