//! The things that a system file declares, and the evidence of runs that they have happened.
//!
//! One run need not meet every obligation. So each run reports its [evidence](crate::evidence), and campaigns add them
//! up. A command then names the obligations that no run has met.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::{
    any::AnySystem,
    cli::output::{counted, text::inline},
    evidence::{self, Row, Term},
};

/// The evidence of one run for an obligation. A text says why, with a remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Evidence {
    /// The run has met the obligation.
    Met,
    /// The run has not met the obligation, but another run may.
    Lacking(String),
    /// The run shows that the obligation cannot be met.
    Against(String),
}

/// Returns the entries of `Coverage::points_reached` that report the evidence of one run, for a system that has no
/// [`Term`]s. `subject` names the obligation in any words, such as "the workload `lease`".
pub fn marks(subject: &str, evidence: &Evidence) -> impl Iterator<Item = (String, u64)> + use<> {
    let subject = Term::of_words(subject);
    let row = match evidence {
        Evidence::Met => Row::Met(subject),
        Evidence::Lacking(why) => Row::Lacking(subject, Term::of_words(why)),
        Evidence::Against(why) => Row::Against(subject, Term::of_words(why)),
    };
    std::iter::once((row.key(), 1))
}

/// An obligation, and its state after some runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Obligation {
    /// The obligation in words.
    pub subject: String,
    /// The obligation as data.
    pub term: Term,
    pub state: State,
    /// The number of runs that have met the obligation.
    pub runs_met: u64,
    /// The reason that most runs give for the state. `None` if it is met.
    pub why: Option<String>,
}

/// The state of an obligation. Lists have this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum State {
    /// No run has met the obligation, and a run has evidence against it.
    CannotBeMet,
    Unmet,
    Met,
}

impl State {
    pub fn in_words(self) -> &'static str {
        match self {
            Self::CannotBeMet => "cannot be checked",
            Self::Unmet => "not checked",
            Self::Met => "met",
        }
    }
}

impl Obligation {
    /// The state and the subject, as a part of one line.
    pub fn title(&self) -> String {
        format!("{}: {}", self.state.in_words(), inline(&self.subject))
    }

    /// Returns the state, the subject and the reason of the obligation, as one line.
    pub fn line(&self) -> String {
        format!("{} ({})", self.title(), inline(self.why.as_deref().unwrap_or_default()))
    }
}

/// The obligations in the evidence of some runs, in words. Those that no run has met come first.
pub(crate) fn of(system: &AnySystem, evidence: &evidence::Evidence) -> Vec<Obligation> {
    // The strongest evidence for each subject: that of a stronger kind, or else that of more runs.
    let mut strongest: BTreeMap<String, (u8, u64, State, String, &Term)> = BTreeMap::new();
    for (row, runs) in evidence.rows() {
        let (strength, state, term, why) = match row {
            Row::Met(subject) => (2, State::Met, subject, String::new()),
            Row::Against(subject, why) => (1, State::CannotBeMet, subject, system.words(why)),
            Row::Lacking(subject, why) => (0, State::Unmet, subject, system.words(why)),
            _ => continue,
        };
        let subject = system.words(term);
        let evidence = (strength, runs, state, why, term);
        if strongest.get(&subject).is_none_or(|known| *known < evidence) {
            strongest.insert(subject, evidence);
        }
    }
    let obligation = |(subject, (_, runs, state, why, term))| match state {
        State::Met => Obligation { subject, term: Term::clone(term), state, runs_met: runs, why: None },
        _ => Obligation { subject, term: Term::clone(term), state, runs_met: 0, why: Some(why) },
    };
    let mut all: Vec<Obligation> = strongest.into_iter().map(obligation).collect();
    all.sort_by_key(|obligation| obligation.state);
    all
}

/// The obligations that cannot be met. They give a command the status 3.
pub(crate) fn impossible(all: &[Obligation]) -> impl Iterator<Item = &Obligation> {
    all.iter().filter(|obligation| obligation.state == State::CannotBeMet)
}

/// Lines for the summary of some runs: the obligations that no run has met, and the count of the others. Many with the
/// same reason share a line.
pub(crate) fn lines(all: &[Obligation]) -> Vec<String> {
    const APART_MAX: usize = 3;
    let mut lines = Vec::new();
    let met = all.iter().filter(|own| own.state == State::Met).count();
    for alike in all[..all.len() - met].chunk_by(|one, other| (one.state, &one.why) == (other.state, &other.why)) {
        if alike.len() <= APART_MAX {
            lines.extend(alike.iter().map(Obligation::line));
        } else {
            let subject = joined(alike.iter().map(|own| &own.subject[..]));
            lines.push(Obligation { subject, ..alike[0].clone() }.line());
        }
    }
    let asked = counted(all.len() as u64, "thing");
    let sum = format!("tested {met} of {asked} that this system supports, such as fault types and admin commands");
    lines.extend((!all.is_empty()).then_some(sum));
    lines
}

/// Lists subjects. Neighbouring faults share their noun, as in "the faults `cut`, `kill`".
pub(crate) fn joined<'a>(subjects: impl Iterator<Item = &'a str>) -> String {
    const FAULT: &str = "the fault ";
    let subjects = Vec::from_iter(subjects);
    let groups = subjects.chunk_by(|one, next| one.starts_with(FAULT) && next.starts_with(FAULT));
    let words = |group: &[&str]| match group {
        [one] => (*one).to_owned(),
        faults => format!("the faults {}", Vec::from_iter(faults.iter().map(|it| &it[FAULT.len()..])).join(", ")),
    };
    Vec::from_iter(groups.map(words)).join(", ")
}

#[cfg(test)]
mod tests {
    use super::{Evidence::*, *};

    fn sum(runs: &[(&str, Evidence)]) -> Vec<Obligation> {
        let mut sum = BTreeMap::from([("obligation of a failpoint".to_owned(), 1)]);
        for (mark, count) in runs.iter().flat_map(|(subject, evidence)| marks(subject, evidence)) {
            *sum.entry(mark).or_default() += count;
        }
        of(AnySystem::of::<crate::counter::Counter>(), &evidence::Evidence::of(&sum))
    }

    #[test]
    fn one_run_meets_an_obligation_and_evidence_against_it_beats_a_lack() {
        let lacking = |why: &str| Lacking(why.to_owned());
        let against = |why: &str| Against(why.to_owned());
        let all = sum(&[
            ("a", against("no")),
            ("a", against("no")),
            ("a", Met),
            ("b", lacking("rare")),
            ("b", lacking("frequent")),
            ("b", lacking("frequent")),
            ("c", lacking("later")),
            ("c", lacking("later")),
            ("c", against("never")),
        ]);
        let sum_line = "tested 1 of 3 things that this system supports, such as fault types and admin commands";
        assert_eq!(lines(&all), ["cannot be checked: c (never)", "not checked: b (frequent)", sum_line]);
        assert_eq!((impossible(&all).count(), all[2].runs_met), (1, 1));
        assert!(lines(&sum(&[])).is_empty());
    }

    #[test]
    fn a_subject_may_be_any_text_and_takes_one_line() {
        let text = "a: \"b\", c]\n::d";
        let all = sum(&[(text, Lacking(text.to_owned()))]);
        assert_eq!((all[0].subject.as_str(), all[0].why.as_deref()), (text, Some(text)));
        assert_eq!(lines(&all)[0].lines().count(), 1);
    }
}
