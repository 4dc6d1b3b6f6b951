//! The summary of runs: how their operations ended, what each checker judged, and what none could.
//!
//! A run reports these numbers as coverage marks, which the harness adds up.

use std::collections::BTreeMap;

use harness::{check::Tally, cli::output::counted, run::Coverage};

use crate::{check, description::Description};

/// The marks of operations, by their end.
const OPERATIONS: [&str; 3] = ["operations succeeded", "operations failed", "operations stayed unknown"];

/// The beginnings of the marks of checkers, and of things that a run did not judge.
const JUDGED: &str = "judged by ";
const NOT_JUDGED: &str = "not judged: ";

/// The marks of one run.
pub fn counts(operations: [u64; 3], tallies: &[Tally], gaps: &[String]) -> BTreeMap<String, u64> {
    let operations = OPERATIONS.into_iter().map(str::to_owned).zip(operations);
    let judged = tallies.iter().map(|tally| (format!("{JUDGED}{}", tally.check), tally.reached));
    let gaps = gaps.iter().map(|gap| (format!("{NOT_JUDGED}{gap}"), 1));
    operations.chain(judged).chain(gaps).filter(|(_, count)| *count > 0).collect()
}

/// The lines for the sum of some runs.
pub fn lines(system: &Description, coverage: &Coverage) -> Vec<String> {
    let count = |mark: &str| coverage.points_reached.get(mark).copied().unwrap_or(0);
    let [succeeded, failed, unknown] = OPERATIONS.map(count);
    let mut lines = vec![format!("operations: {succeeded} succeeded, {failed} failed, {unknown} stayed unknown")];
    let has_work = |name: &str| name != "no-alarms" || !system.alarms.is_empty();
    for (spec, thing) in check::ALL.iter().zip(check::JUDGES).filter(|(spec, _)| has_work(spec.name)) {
        let judged = count(&format!("{JUDGED}{}", spec.name));
        lines.extend((judged > 0).then(|| format!("`{}` judged {}", spec.name, counted(judged, thing))));
    }
    lines.extend(harness::properties::lines(&coverage.points_reached));
    lines.extend(coverage.points_reached.keys().filter(|mark| mark.starts_with(NOT_JUDGED)).cloned());
    if let Some(kills) = coverage.facts.get("not-stopped") {
        lines.push(format!("{} ended with a kill, because a process ignored SIGTERM", counted(*kills, "stop")));
    }
    lines
}
