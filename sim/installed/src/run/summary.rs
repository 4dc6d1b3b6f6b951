//! Summarises a set of runs for the user: how the client operations ended, how much each checker checked, which
//! failures were tolerated (*excused*), and what could not be checked.
//!
//! Each run reports its numbers as evidence rows. The harness adds up the rows of all runs, and [`lines`] turns the
//! totals into text.

use harness::{
    evidence::{Ending, Evidence, Row, Term},
    run::Coverage,
    text::counted,
};

use super::{components::clients::OperationCounts, controls::sweeps::SWEEP_STATES_ROW, world::World};
use crate::{
    check,
    spec::{
        SystemFile,
        terms::{self, CoverageGap, ExcuseTerm, Notice},
    },
};

/// Returns the counts that one finished run contributes to the summary: its operations by outcome, the number of items
/// that each checker checked, the failures that it tolerated, the things that it could not check, its assertions, and
/// the power losses that its `sweep` steps tried.
pub(super) fn evidence_rows(world: &mut World<'_>) -> Vec<(Row, u64)> {
    let total = |count: fn(&OperationCounts) -> u64| world.clients().counts().values().map(count).sum();
    let mut rows = vec![
        (Row::Operations(Ending::Succeeded), total(|counts| counts.succeeded)),
        (Row::Operations(Ending::Failed), total(|counts| counts.failed)),
        (Row::Operations(Ending::Unknown), total(|counts| counts.begun - counts.succeeded - counts.failed)),
    ];

    let tallies = world.recorder().tallies();
    rows.extend(tallies.into_iter().map(|tally| (Row::Checked(tally.check.to_string()), tally.reached)));
    rows.extend(world.run().excuse_and_gap_counts().iter().map(|(row, count)| (row.clone(), *count)));
    rows.extend(world.assertions().rows());
    rows.extend(world.faults().lone_holds().map(|position| (Row::HeldAlone(position + 1), 1)));

    let refusals = world.cluster().refusals();
    rows.extend(refusals.names().map(|name| (Row::Gap(CoverageGap::Refused.with(&[name])), 1)));
    if refusals.has_leak_check {
        rows.push((Row::Gap(CoverageGap::Leaks.into()), 1));
    }

    if world.cluster().counts_all_jumps() {
        rows.push((Row::Notice(Notice::JumpCounter.into()), 1));
    }

    let sweep_states = world.sweep().passed_states();
    if sweep_states > 0 {
        rows.push((Row::Checked(SWEEP_STATES_ROW.to_owned()), sweep_states));
    }
    rows
}

/// Returns the summary that is printed after a set of runs: what they checked, which failures they tolerated, and what
/// they could not check. `coverage` and `evidence` are the totals over all of the runs.
pub fn lines(system: &SystemFile, coverage: &Coverage, evidence: &Evidence) -> Vec<String> {
    let mut lines = checked_lines(system, coverage, evidence);
    lines.extend(harness::properties::summary_lines(evidence));
    lines.extend(excuse_and_gap_lines(evidence));
    if let Some(kills) = coverage.facts.get("not-stopped") {
        lines.push(format!("{} ended with a kill, because a process ignored SIGTERM", counted(*kills, "stop")));
    }
    lines
}

/// Returns the summary lines that count the client operations, and what the checkers, `check` steps and sweeps checked.
fn checked_lines(system: &SystemFile, coverage: &Coverage, evidence: &Evidence) -> Vec<String> {
    let [succeeded, failed, unknown] =
        [Ending::Succeeded, Ending::Failed, Ending::Unknown].map(|ending| evidence.count(&Row::Operations(ending)));
    let mut lines =
        vec![format!("operations: {succeeded} succeeded, {failed} failed, {unknown} with an unknown outcome")];

    for checker in check::CHECKERS.iter() {
        // Without any `alarms` in the system file, that checker has nothing to look for.
        if checker.name == check::NO_ALARMS && system.alarms.is_empty() {
            continue;
        }
        let checked = evidence.count(&Row::Checked(checker.name.to_owned()));
        if checked > 0 {
            lines.push(format!("`{}` checked {}", checker.name, counted(checked, checker.counted_noun)));
        }
    }
    if let Some(checks) = coverage.facts.get("checked") {
        lines.push(format!("the data was also verified {} between faults", counted(*checks, "time")));
    }
    let sweep_states = evidence.count(&Row::Checked(SWEEP_STATES_ROW.to_owned()));
    if sweep_states > 0 {
        lines.push(format!("sweeps checked {} after a power loss", counted(sweep_states, "state")));
    }
    lines
}

/// Returns the summary lines about the limits of the runs: how many ended early, how often a checker's rule was relaxed
/// (an excuse), and what could not be checked at all (a gap).
fn excuse_and_gap_lines(evidence: &Evidence) -> Vec<String> {
    let describe = |term: &Term| terms::describe(term).unwrap_or_else(|| term.plain_words());
    let mut lines = Vec::new();
    let mut excuses = Vec::new();
    let mut gaps = Vec::new();
    for (row, count) in evidence.rows() {
        match row {
            Row::Excuse(excuse) if *excuse == Term::from(ExcuseTerm::EarlyEnd) => lines.push(format!(
                "{} ended soon after the last fault, to save time; with `without = [\"early-ends\"]`, runs wait \
                 for late failures",
                counted(count, "run")
            )),
            Row::Excuse(excuse) => excuses.push((describe(excuse), count)),
            Row::Notice(notice) => lines.push(format!("{} ({})", describe(notice), counted(count, "run"))),
            Row::Gap(gap) => gaps.push(describe(gap)),
            _ => {}
        }
    }

    excuses.sort();
    gaps.sort();
    lines.extend(excuses.iter().map(|(excuse, count)| format!("excused {}: {excuse}", counted(*count, "time"))));
    lines.extend(gaps.iter().map(|gap| format!("not checked: {gap}")));
    lines
}
