//! The output of `run` if the runs of a system file pass: the result, and what they have left unchecked.

use crate::{
    any::AnySystem,
    cli::{
        campaign::tally::Tally,
        output::{counted, coverage, text::inline},
    },
    evidence::{Ending, Evidence, Row, Term},
    explored,
    obligations::{self, Obligation, State},
};

/// The most unchecked things that get a line each.
const GAPS_SHOWN: usize = 2;
/// The most unmet obligations that the output names.
const UNMET_SHOWN: usize = 3;

pub(crate) fn lines(system: &AnySystem, tally: &Tally, obligations: &[Obligation]) -> String {
    let evidence = &tally.totals.evidence;
    let mut text = counts(tally);
    text.extend(explored::sentence(&tally.totals.explored()).map(|sentence| sentence + "\n"));
    let gap = |(row, _): (&Row, u64)| if let Row::Gap(gap) = row { Some(inline(&system.words(gap))) } else { None };
    let mut gaps: Vec<String> = evidence.rows().filter_map(gap).collect();
    gaps.sort();
    for (number, gap) in (1..).zip(&gaps).take(GAPS_SHOWN) {
        text += &format!(
            "not checked: {gap}{}\n",
            if number == GAPS_SHOWN { more(gaps.len(), number) } else { String::new() }
        );
    }
    let unmet = Vec::from_iter(obligations.iter().filter(|obligation| obligation.state != State::Met));
    if !unmet.is_empty() {
        let mut faults: Vec<String> = tally.total().faults.into_keys().collect();
        // A full disk has tested nothing if no call has failed because of it.
        faults.retain(|kind| unmet.iter().all(|obligation| obligation.term != Term::new(Term::FAULT, &[kind])));
        text.extend((!faults.is_empty()).then(|| format!("faults injected: {}; ", inline(&faults.join(", ")))));
        let subjects = Vec::from_iter(unmet.iter().map(|obligation| inline(&obligation.subject)));
        text += &format!("not tested yet: {}; try more seeds\n", listed(&subjects));
    }
    text
}

/// Returns the line that counts the runs and their operations.
pub(crate) fn counts(tally: &Tally) -> String {
    let runs = counted(tally.total().drawn, "run");
    let classes = coverage::classes(&tally.totals);
    format!("{runs}: {classes}{}; `-v` shows more\n", operations(&tally.totals.evidence))
}

/// Says how many operations have succeeded. A pass with few of them has checked little.
fn operations(evidence: &Evidence) -> String {
    let counts = [Ending::Succeeded, Ending::Failed, Ending::Unknown].map(|end| evidence.count(&Row::Operations(end)));
    match counts.iter().sum() {
        0 => String::new(),
        all => format!("; {} of {} succeeded", counts[0], counted(all, "operation")),
    }
}

/// Lists the first subjects, as in "the faults `cut`, `kill` and 2 more".
fn listed(subjects: &[String]) -> String {
    let names = obligations::joined(subjects.iter().take(UNMET_SHOWN).map(String::as_str));
    match subjects.len().saturating_sub(UNMET_SHOWN) {
        0 => names,
        more => format!("{names} and {more} more"),
    }
}

fn more(all: usize, shown: usize) -> String {
    if all > shown { format!("; and {} more", all - shown) } else { String::new() }
}

#[cfg(test)]
mod tests {
    #[test]
    fn neighbouring_faults_share_their_noun() {
        let all = ["a role", "the fault `cut`", "the fault `kill`", "the fault `pause`"].map(str::to_owned);
        assert_eq!(super::listed(&all), "a role, the faults `cut`, `kill` and 1 more");
    }
}
