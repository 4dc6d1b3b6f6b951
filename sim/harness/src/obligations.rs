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

/// The number of runs that `run` gives each scenario by default.
pub(crate) const DEFAULT_RUNS: u64 = 20;

/// The number of runs after which a search must have reached even what no plan can aim at.
pub const CAMPAIGN_RUNS: u64 = 200;

/// A search that has not met an obligation goes on for up to this many further budgets.
pub(crate) const EXTRA_BUDGETS: u64 = 2;

/// The kinds of terms that are exempted by their kind, because their first name is a group or a number.
const EXEMPTED_BY_KIND: [&str; 3] = ["upgrade", "rollback", "copy-count"];

/// The seeds repeat their aims with at least this period. Any default search and its further seeds span one.
const AIM_PERIOD_MIN: u64 = (1 + EXTRA_BUDGETS) * DEFAULT_RUNS;

/// The place of a seed in the schedule by which every second random plan aims at a declaration, until each had a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AimTurn {
    /// The number of complete passes through the declarations before this seed.
    pub passes: u64,
    /// The number of declarations that had their turn in the current pass.
    pub earlier: usize,
    /// Whether this seed aims at the next one.
    pub is_aimed: bool,
}

impl AimTurn {
    /// Returns the place of `seed` if there are this many declarations.
    pub fn of(seed: u64, declarations: usize) -> Self {
        let period = AIM_PERIOD_MIN.max(2 * declarations as u64);
        let (passes, offset) = (seed.wrapping_sub(1) / period, (seed.wrapping_sub(1) % period) as usize);
        Self { passes, earlier: declarations.min(offset / 2), is_aimed: offset % 2 == 1 && offset / 2 < declarations }
    }
}

/// Whether the user exempts the obligations and properties with this name.
pub(crate) fn is_exempt(evidence: &evidence::Evidence, name: &str) -> bool {
    evidence.count(&Row::Exempt(name.to_owned())) > 0
}

/// Returns the declared properties if none of them had anything to check, and otherwise nothing.
pub(crate) fn idle_properties(evidence: &evidence::Evidence) -> Vec<String> {
    let mut idle = Vec::new();
    for (row, _) in evidence.rows() {
        match row {
            Row::Property(_, true) => return Vec::new(),
            Row::Property(name, false) if !is_exempt(evidence, name) => idle.push(name.clone()),
            _ => {}
        }
    }
    idle
}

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
    /// Returns the name by which the user exempts it.
    pub fn exempt_name(&self) -> &str {
        let (kind, name) = (self.term.kind(), self.term.name(0));
        if name.is_empty() || EXEMPTED_BY_KIND.contains(&kind) { kind } else { name }
    }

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

/// Returns the obligations that a run showed to be impossible to meet, unless they are exempt.
pub(crate) fn impossible<'a>(obligations: &'a [Obligation], evidence: &evidence::Evidence) -> Vec<&'a Obligation> {
    let is_impossible = |it: &&Obligation| it.state == ObligationState::CannotBeMet;
    obligations.iter().filter(is_impossible).filter(|it| !is_exempt(evidence, it.exempt_name())).collect()
}

/// Returns the unmet obligations that a search of the default size owes.
pub(crate) fn overdue<'a>(obligations: &'a [Obligation], evidence: &evidence::Evidence) -> Vec<&'a Obligation> {
    let is_due = |obligation: &Obligation| {
        evidence.rows().any(
            |(row, runs)| matches!(row, Row::Required(term, runs_min) if *term == obligation.term && runs >= *runs_min),
        )
    };
    let unmet = obligations.iter().filter(|obligation| obligation.state == ObligationState::Unmet);
    unmet.filter(|it| is_due(it) && !is_exempt(evidence, it.exempt_name())).collect()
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
        assert_eq!((impossible(&obligations, &<_>::default()).len(), obligations[2].runs_met), (1, 1));
        assert!(summary_lines(&sum_up(&[])).is_empty());
    }

    #[test]
    fn a_search_owes_an_unmet_declaration_that_had_its_runs_and_is_not_exempt() {
        let term = || Term::new("admin", &["compact"]);
        let unmet = (Row::Lacking(term(), Term::of_words("rare")), 5);
        let (required, exempt) = (|runs| (Row::Required(term(), 3), runs), |name: &str| (Row::Exempt(name.into()), 1));
        for (rows, is_owed) in [
            (vec![], false),
            (vec![required(2)], false),
            (vec![required(3)], true),
            (vec![required(3), (Row::Met(term()), 1)], false),
            (vec![required(3), exempt("compact")], false),
            (vec![required(3), exempt("admin")], true),
            (vec![(Row::Required(Term::new("admin", &["other"]), 3), 3)], false),
        ] {
            let mut evidence = evidence::Evidence::default();
            evidence.extend(rows.iter().cloned().chain([unmet.clone()]));
            let obligations = from_evidence(AnySystem::of::<crate::counter::Counter>(), &evidence);
            assert_eq!(!overdue(&obligations, &evidence).is_empty(), is_owed, "{rows:?}");
        }
    }

    #[test]
    fn each_declaration_gets_one_seed_of_any_default_search_with_its_further_seeds() {
        for first in [1, 1_000] {
            let turns = (first..first + 60).map(|seed| AimTurn::of(seed, 7)).filter(|turn| turn.is_aimed);
            let mut aims: Vec<usize> = turns.map(|turn| turn.earlier).collect();
            aims.sort_unstable();
            assert_eq!(aims, [0, 1, 2, 3, 4, 5, 6]);
        }
    }

    #[test]
    fn any_subject_is_printed_on_one_line() {
        let text = "a: \"b\", c]\n::d";
        let obligations = sum_up(&[lacking(text, text)]);
        assert_eq!((obligations[0].subject.as_str(), obligations[0].why.as_deref()), (text, Some(text)));
        assert_eq!(summary_lines(&obligations)[0].lines().count(), 1);
    }
}
