//! The short summary that ends `run` and `fuzz` without `--verbose`: the result, what the runs left unchecked, and one
//! line for each distinct failure.

use crate::{
    any::AnySystem,
    campaign::coverage::Totals,
    cli::output::coverage,
    evidence::{Ending, Evidence, Row, Term},
    explored, limits,
    obligations::{self, Obligation, ObligationState},
    text::{counted, inline},
    verdict::Class,
};

/// The maximum number of items that the "not tested yet" line names. These are obligations: things that the system file
/// declares, and that at least one run must exercise.
const UNMET_SHOWN: usize = 3;

/// Returns the short summary of runs that passed: their counts, the crash points that they hit, the things that they
/// could not check, and the parts of the system file that no run exercised.
pub(crate) fn passing_summary(system: &AnySystem, totals: &Totals, obligations: &[Obligation]) -> String {
    let mut text = counts_line(totals);
    if let Some(sentence) = explored::brief_summary(&totals.explored()) {
        text += &sentence;
        text += "\n";
    }
    text += &notice_lines(system, &totals.evidence);
    text + &not_checked_lines(system, &totals.evidence)
        + &not_tested_line(totals, obligations)
        + &limits::line(&totals.limits())
}

/// Returns the line for one distinct failure at the end of the output. `frequency` says how often it occurred, and
/// `next` is the command to run next.
pub(crate) fn failure_line(class: Class, label: &str, frequency: &str, next: &str) -> String {
    let heading = if class.is_violation() { "FAIL" } else { "NO VERDICT" };
    format!("  {heading} {} ({frequency}): {}\n", inline(label), inline(next))
}

/// Returns a line for each distinct log message that the user must see, such as the reason for an excused exit.
pub(crate) fn notice_lines(system: &AnySystem, evidence: &Evidence) -> String {
    let mut text = String::new();
    for (row, runs) in evidence.rows() {
        if let Row::Notice(notice) = row {
            text += &format!("{} ({})\n", inline(&system.describe_term(notice)), counted(runs, "run"));
        }
    }
    text
}

/// Returns a "not checked" line for each thing that the runs were unable to check, in alphabetical order.
fn not_checked_lines(system: &AnySystem, evidence: &Evidence) -> String {
    let mut gaps = Vec::new();
    for (row, _) in evidence.rows() {
        if let Row::Gap(gap) = row {
            gaps.push(inline(&system.describe_term(gap)));
        }
    }
    gaps.sort();
    gaps.iter().flat_map(|gap| ["not checked: ", gap, "\n"]).collect()
}

/// Returns the "not tested yet" line, which names the parts of the system file (`obligations`) that no run exercised.
/// The line begins with the kinds of faults that were injected. It is empty if every part was exercised.
fn not_tested_line(totals: &Totals, obligations: &[Obligation]) -> String {
    // More seeds do not help if a message was renamed, so each fact and each property has a line of its own.
    let has_own_line = |obligation: &&Obligation| {
        let is_idle = totals.evidence.count(&Row::Property(obligation.exempt_name().to_owned(), false)) > 0;
        is_idle || obligation.term.kind() == "fact"
    };
    let unmet = obligations.iter().filter(|obligation| obligation.state != ObligationState::Met);
    let (separate, unmet): (Vec<&Obligation>, Vec<_>) = unmet.partition(has_own_line);
    let mut text: String = separate.iter().map(|obligation| obligation.line() + "\n").collect();
    if unmet.is_empty() {
        return text;
    }

    let mut faults: Vec<String> = totals.faults.keys().cloned().collect();
    // Leave out faults that tested nothing, such as a full disk that made no call fail.
    faults.retain(|kind| unmet.iter().all(|obligation| obligation.term != Term::new(Term::FAULT, &[kind])));
    if !faults.is_empty() {
        text += &format!("faults injected: {}; ", inline(&faults.join(", ")));
    }
    let subjects: Vec<String> = unmet.iter().map(|obligation| inline(&obligation.subject)).collect();
    text + &format!("not tested yet: {}; try more seeds\n", list_subjects(&subjects))
}

/// Returns the line that counts the runs by verdict, and says how many client operations succeeded.
pub(crate) fn counts_line(totals: &Totals) -> String {
    let runs = counted(totals.runs, "run");
    let classes = coverage::class_counts(totals);
    format!("{runs}: {classes}{}; `-v` shows more\n", operations_clause(&totals.evidence))
}

/// Returns a clause such as "; 90 of 100 operations succeeded", or an empty string if clients did nothing. It matters
/// because a pass with few successful operations checked little.
fn operations_clause(evidence: &Evidence) -> String {
    let [succeeded, failed, unknown] =
        [Ending::Succeeded, Ending::Failed, Ending::Unknown].map(|ending| evidence.count(&Row::Operations(ending)));
    match succeeded + failed + unknown {
        0 => String::new(),
        total => format!("; {succeeded} of {} succeeded", counted(total, "operation")),
    }
}

/// Names the first [`UNMET_SHOWN`] untested parts of the system file and counts the rest, as in "the faults `cut`,
/// `kill` and 2 more".
fn list_subjects(subjects: &[String]) -> String {
    let names = obligations::join_subjects(subjects.iter().take(UNMET_SHOWN).map(String::as_str));
    match subjects.len().saturating_sub(UNMET_SHOWN) {
        0 => names,
        more => format!("{names} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn neighbouring_faults_share_their_noun() {
        let subjects = ["a role", "the fault `cut`", "the fault `kill`", "the fault `pause`"].map(str::to_owned);
        assert_eq!(super::list_subjects(&subjects), "a role, the faults `cut`, `kill` and 1 more");
    }
}
