//! Says how a rerun relates to the original failure.

use crate::{outcome::Outcome, pool, verdict::Class};

/// The meaning of a rerun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// It has the original failure.
    Same,
    /// It has another violation.
    Other,
    Passes,
    /// It says nothing, so it must not confirm anything.
    Unknown(Why),
}

/// The reason why a rerun says nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Why {
    /// It found no violation, but missed what it was meant to test.
    MissedTrigger,
    /// It has no verdict, for a reason that would repeat.
    NoVerdict,
    /// The host ended it: it timed out, ran out of space, or lost its worker.
    Host,
}

/// The numbers of reruns with each answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub same: u64,
    /// The runs that came to their end without the original failure, or had another violation.
    pub different: u64,
    /// The runs without a verdict, which belong in no rate.
    pub lost: u64,
}

/// The parts of a failure that a rerun must repeat. A new bug is never the same as a known one with its fingerprint.
#[derive(PartialEq, Eq)]
pub(super) struct Symptom {
    class: Class,
    fingerprint: String,
    confirmed_parts: Vec<String>,
}

impl Symptom {
    pub fn from_result(result: &Outcome) -> Self {
        let Outcome { verdict, confirmed_parts, .. } = result;
        Self {
            class: verdict.class,
            fingerprint: verdict.fingerprint.clone(),
            confirmed_parts: confirmed_parts.clone(),
        }
    }
}

impl Answer {
    pub(super) fn new(original: Option<&Symptom>, result: &Outcome) -> Self {
        match result.verdict.class {
            Class::Pass => Self::Passes,
            Class::Unarmed => Self::Unknown(Why::MissedTrigger),
            _ if pool::is_ended_by_host(&result.verdict) => Self::Unknown(Why::Host),
            Class::Inconclusive | Class::Harness => Self::Unknown(Why::NoVerdict),
            _ if original == Some(&Symptom::from_result(result)) => Self::Same,
            _ => Self::Other,
        }
    }
}

impl Counts {
    pub fn add(&mut self, answer: Answer) {
        match answer {
            Answer::Same => self.same += 1,
            // A run that misses a trigger proves no fix, but it was checked to its end, and did not fail.
            Answer::Other | Answer::Passes | Answer::Unknown(Why::MissedTrigger) => self.different += 1,
            Answer::Unknown(Why::Host | Why::NoVerdict) => self.lost += 1,
        }
    }
}
