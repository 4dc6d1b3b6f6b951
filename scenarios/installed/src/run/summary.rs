//! The summary of runs: how their operations ended, what each checker checked, and what none could.
//!
//! A run reports these numbers as evidence, which the harness adds up.

use harness::{
    cli::output::counted,
    evidence::{Ending, Evidence, Row, Term},
    run::Coverage,
};

use super::{controls::sweeps, parts::clients::Counts, world::World};
use crate::{
    check,
    spec::{
        SystemFile,
        terms::{self, Relaxed},
    },
};

/// Returns the rows of one run that the summary needs.
pub(super) fn rows(world: &mut World<'_>) -> Vec<(Row, u64)> {
    let sum = |count: fn(&Counts) -> u64| world.clients().counts().values().map(count).sum();
    let mut rows = vec![
        (Row::Operations(Ending::Succeeded), sum(|all| all.succeeded)),
        (Row::Operations(Ending::Failed), sum(|all| all.failed)),
        (Row::Operations(Ending::Unknown), sum(|all| all.begun - all.succeeded - all.failed)),
    ];
    let tallies = world.recorder().tallies();
    rows.extend(tallies.into_iter().map(|tally| (Row::Checked(tally.check.to_string()), tally.reached)));
    rows.extend(world.core().reservations().iter().map(|(row, count)| (row.clone(), *count)));
    rows.extend(world.assertions().rows());
    rows.extend(
        (world.sweep().passed() > 0).then(|| (Row::Checked(sweeps::STATES.to_owned()), world.sweep().passed())),
    );
    rows
}

/// Returns the lines for the sum of some runs.
pub fn lines(system: &SystemFile, coverage: &Coverage, evidence: &Evidence) -> Vec<String> {
    let [succeeded, failed, unknown] =
        [Ending::Succeeded, Ending::Failed, Ending::Unknown].map(|ending| evidence.count(&Row::Operations(ending)));
    let mut lines =
        vec![format!("operations: {succeeded} succeeded, {failed} failed, {unknown} with an unknown outcome")];
    let has_work = |name: &str| name != check::NO_ALARMS || !system.alarms.is_empty();
    for row in check::TABLE.iter().filter(|row| has_work(row.name)) {
        let checked = evidence.count(&Row::Checked(row.name.to_owned()));
        lines.extend((checked > 0).then(|| format!("`{}` checked {}", row.name, counted(checked, row.thing))));
    }
    lines.extend(
        coverage
            .facts
            .get("checked")
            .map(|checks| format!("the data was also verified {} between faults", counted(*checks, "time"))),
    );
    if let states @ 1.. = evidence.count(&Row::Checked(sweeps::STATES.to_owned())) {
        lines.push(format!("sweeps checked {} after a power loss", counted(states, "state")));
    }
    lines.extend(harness::properties::lines_of_evidence(evidence));
    let words = |term: &Term| terms::words(term).unwrap_or_else(|| term.plain_words());
    let mut excuses = Vec::new();
    let mut gaps = Vec::new();
    for (row, count) in evidence.rows() {
        match row {
            Row::Excuse(excuse) if *excuse == Term::from(Relaxed::EarlyEnd) => lines.push(format!(
                "{} ended soon after the last fault, to save time; with `without = [\"early-ends\"]`, runs wait \
                 for late failures",
                counted(count, "run")
            )),
            Row::Excuse(excuse) => excuses.push((words(excuse), count)),
            Row::Gap(gap) => gaps.push(words(gap)),
            _ => {}
        }
    }
    excuses.sort();
    gaps.sort();
    lines.extend(excuses.iter().map(|(excuse, count)| format!("excused {}: {excuse}", counted(*count, "time"))));
    lines.extend(gaps.iter().map(|gap| format!("not checked: {gap}")));
    if let Some(kills) = coverage.facts.get("not-stopped") {
        lines.push(format!("{} ended with a kill, because a process ignored SIGTERM", counted(*kills, "stop")));
    }
    lines
}
