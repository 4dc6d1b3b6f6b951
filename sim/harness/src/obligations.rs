//! Sums up which obligations a set of runs met.
//!
//! An obligation is something that a system file declares, such as a fault or an admin command, and that at least one
//! run must exercise. Otherwise a pass would say nothing about it. A single run need not meet every obligation, so each
//! run reports its [evidence](crate::evidence), and commands add it up and name the obligations that no run met.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::{
    any::AnySystem,
    evidence::{self, Row, Term},
    text::{counted, inline},
};

/// The number of runs that `run` gives each scenario by default. Fewer may miss anything by chance.
pub const DEFAULT_RUNS: u64 = 20;

/// The number of runs after which a campaign must have reached even a rare step.
pub const CAMPAIGN_RUNS: u64 = 200;

/// Something that a system file declares and that at least one run must exercise, such as a fault or an admin command,
/// together with its state after a set of runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Obligation {
    /// The printed description, such as "the fault `kill`".
    pub subject: String,
    /// The identifier that plans and corpora store, such as `["fault", "kill"]`.
    pub term: Term,
    pub state: ObligationState,
    /// The number of runs that met the obligation.
    pub runs_met: u64,
    /// The reason that the most runs gave for this state, or `None` if the obligation was met.
    pub why: Option<String>,
}

/// Whether a set of runs exercised something that the system file declares. Reports list obligations in the order of
/// these variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ObligationState {
    /// No run met the obligation, and at least one showed that it cannot be met.
    CannotBeMet,
    /// No run met the obligation, but more seeds may.
    Unmet,
    /// At least one run met the obligation.
    Met,
}

impl ObligationState {
    /// Returns the text that reports show for this state.
    pub fn label(self) -> &'static str {
        match self {
            Self::CannotBeMet => "cannot be checked",
            Self::Unmet => "not checked",
            Self::Met => "met",
        }
    }

    /// Returns this state's rank, for when runs disagree about whether they exercised part of the system file. The
    /// highest rank wins. One successful run settles the matter, and a run that proves success impossible outranks runs
    /// that merely missed.
    fn precedence(self) -> u8 {
        match self {
            Self::Unmet => 0,
            Self::CannotBeMet => 1,
            Self::Met => 2,
        }
    }
}

impl Obligation {
    /// Returns the state and the subject without line breaks, as in "not checked: the fault `kill`".
    pub fn title(&self) -> String {
        format!("{}: {}", self.state.label(), inline(&self.subject))
    }

    /// Returns the title followed by the reason in parentheses, as one line.
    pub fn line(&self) -> String {
        format!("{} ({})", self.title(), inline(self.why.as_deref().unwrap_or_default()))
    }
}

/// One row of evidence about an obligation (something that at least one run must exercise). The derived order ranks the
/// rows, and the greatest decides the obligation's state.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RankedEvidence<'a> {
    /// The [`ObligationState::precedence`] of `state`, which matters most.
    precedence: u8,
    /// The number of runs that reported this row.
    runs: u64,
    state: ObligationState,
    /// The reason why these runs did not meet the obligation. Empty if they did.
    why: String,
    /// The identifier of the obligation.
    term: &'a Term,
}

/// Returns the state of each obligation (something that at least one run must exercise) that the runs reported on.
/// Those that cannot be met come first, then the unmet ones, and then the met ones.
pub(crate) fn from_evidence(system: &AnySystem, evidence: &evidence::Evidence) -> Vec<Obligation> {
    let mut strongest: BTreeMap<String, RankedEvidence<'_>> = BTreeMap::new();
    let mut runs_by_varying_term: BTreeMap<&Term, u64> = BTreeMap::new();
    for (row, runs) in evidence.rows() {
        if let Row::Varies(term, ..) = row {
            *runs_by_varying_term.entry(term).or_default() += runs;
        }
    }

    for (row, mut runs) in evidence.rows() {
        let (state, term, why) = match row {
            Row::Varies(term, ..) if runs < runs_by_varying_term[term] => {
                runs = runs_by_varying_term[term];
                (ObligationState::Met, term, String::new())
            }
            Row::Varies(term, why, _) if runs == 1 => (ObligationState::Unmet, term, system.describe_term(why)),
            Row::Met(term) => (ObligationState::Met, term, String::new()),
            Row::Against(term, why) | Row::Varies(term, why, _) => {
                (ObligationState::CannotBeMet, term, system.describe_term(why))
            }
            Row::Lacking(term, why) => (ObligationState::Unmet, term, system.describe_term(why)),
            _ => continue,
        };
        let subject = system.describe_term(term);
        let candidate = RankedEvidence { precedence: state.precedence(), runs, state, why, term };
        if strongest.get(&subject).is_none_or(|best| *best < candidate) {
            strongest.insert(subject, candidate);
        }
    }

    let mut obligations = Vec::new();
    for (subject, RankedEvidence { runs, state, why, term, .. }) in strongest {
        let term = term.clone();
        obligations.push(match state {
            ObligationState::Met => Obligation { subject, term, state, runs_met: runs, why: None },
            ObligationState::CannotBeMet | ObligationState::Unmet => {
                Obligation { subject, term, state, runs_met: 0, why: Some(why) }
            }
        });
    }
    obligations.sort_by_key(|obligation| obligation.state);
    obligations
}

/// Returns the parts of the system file that must be exercised, but that a run showed to be impossible to exercise.
/// They make a command exit with status 3.
pub(crate) fn impossible(obligations: &[Obligation]) -> impl Iterator<Item = &Obligation> {
    obligations.iter().filter(|obligation| obligation.state == ObligationState::CannotBeMet)
}

/// Returns the unmet obligations that the system file names explicitly, and that enough runs could have met.
pub(crate) fn overdue<'a>(obligations: &'a [Obligation], evidence: &evidence::Evidence) -> Vec<&'a Obligation> {
    let is_due = |obligation: &Obligation| {
        evidence.rows().any(
            |(row, runs)| matches!(row, Row::Required(term, runs_min) if *term == obligation.term && runs >= *runs_min),
        )
    };
    obligations.iter().filter(|obligation| obligation.state == ObligationState::Unmet && is_due(obligation)).collect()
}

/// Returns summary lines that name each part of the system file that no run exercised, such as a fault or an admin
/// command, and count the parts that some run did. `obligations` must be sorted as [`from_evidence`] returns them.
pub(crate) fn summary_lines(obligations: &[Obligation]) -> Vec<String> {
    /// If more than this many consecutive entries went untested for the same reason, the summary puts them on one line.
    const SEPARATE_LINES_MAX: usize = 3;

    let met = obligations.iter().filter(|obligation| obligation.state == ObligationState::Met).count();
    let not_met = &obligations[..obligations.len() - met];

    let mut lines = Vec::new();
    for group in not_met.chunk_by(|one, next| one.state == next.state && one.why == next.why) {
        if group.len() <= SEPARATE_LINES_MAX {
            lines.extend(group.iter().map(Obligation::line));
        } else {
            let subject = join_subjects(group.iter().map(|obligation| obligation.subject.as_str()));
            lines.push(Obligation { subject, ..group[0].clone() }.line());
        }
    }

    if !obligations.is_empty() {
        let total = counted(obligations.len() as u64, "thing");
        lines
            .push(format!("tested {met} of {total} that this system supports, such as fault types and admin commands"));
    }
    lines
}

/// Joins the descriptions of things that runs must exercise, such as "the fault `kill`", with commas. Consecutive
/// faults share their noun, as in "the faults `cut`, `kill`".
pub(crate) fn join_subjects<'a>(subjects: impl Iterator<Item = &'a str>) -> String {
    const FAULT_PREFIX: &str = "the fault ";

    let subjects: Vec<&str> = subjects.collect();
    let mut phrases = Vec::new();
    for group in subjects.chunk_by(|one, next| one.starts_with(FAULT_PREFIX) && next.starts_with(FAULT_PREFIX)) {
        if let [subject] = group {
            phrases.push((*subject).to_owned());
        } else {
            let faults: Vec<&str> = group.iter().map(|subject| &subject[FAULT_PREFIX.len()..]).collect();
            phrases.push(format!("the faults {}", faults.join(", ")));
        }
    }
    phrases.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sum_up(rows: &[Row]) -> Vec<Obligation> {
        let mut evidence = evidence::Evidence::default();
        evidence.extend(rows.iter().map(|row| (row.clone(), 1)));
        from_evidence(AnySystem::of::<crate::counter::Counter>(), &evidence)
    }

    fn lacking(subject: &str, why: &str) -> Row {
        Row::Lacking(Term::of_words(subject), Term::of_words(why))
    }

    #[test]
    fn met_outranks_cannot_be_met_which_outranks_unmet() {
        let against = |subject, why| Row::Against(Term::of_words(subject), Term::of_words(why));
        let obligations = sum_up(&[
            against("a", "no"),
            against("a", "no"),
            Row::Met(Term::of_words("a")),
            lacking("b", "rare"),
            lacking("b", "frequent"),
            lacking("b", "frequent"),
            lacking("c", "later"),
            lacking("c", "later"),
            against("c", "never"),
        ]);
        let sum_line = "tested 1 of 3 things that this system supports, such as fault types and admin commands";
        assert_eq!(
            summary_lines(&obligations),
            ["cannot be checked: c (never)", "not checked: b (frequent)", sum_line]
        );
        assert_eq!((impossible(&obligations).count(), obligations[2].runs_met), (1, 1));
        assert!(summary_lines(&sum_up(&[])).is_empty());
    }

    #[test]
    fn any_subject_is_printed_on_one_line() {
        let text = "a: \"b\", c]\n::d";
        let obligations = sum_up(&[lacking(text, text)]);
        assert_eq!((obligations[0].subject.as_str(), obligations[0].why.as_deref()), (text, Some(text)));
        assert_eq!(summary_lines(&obligations)[0].lines().count(), 1);
    }
}
