//! The summary of runs: how their operations ended, what each checker judged, and what none could.
//!
//! A run reports these numbers as coverage marks, which the harness adds up.

use std::collections::BTreeMap;

use harness::{cli::output::counted, run::Coverage};

use super::{parts::clients::Counts, world::World};
use crate::{check, spec::Description};

/// The marks of operations, by their end.
const OPERATIONS: [&str; 3] = ["operations succeeded", "operations failed", "operations stayed unknown"];

/// The beginnings of the marks of checkers, of things that a run did not judge, and of excuses.
const JUDGED: &str = "judged by ";
const NOT_JUDGED: &str = "not judged: ";
const EXCUSED: &str = "excused: ";

/// The marks of one run.
pub(super) fn marks(world: &mut World<'_>) -> BTreeMap<String, u64> {
    let sum = |count: fn(&Counts) -> u64| world.clients.counts().values().map(count).sum();
    let operations =
        [sum(|all| all.succeeded), sum(|all| all.failed), sum(|all| all.begun - all.succeeded - all.failed)];
    let operations = OPERATIONS.into_iter().map(str::to_owned).zip(operations);
    let judged =
        world.core.recorder.tallies().into_iter().map(|tally| (format!("{JUDGED}{}", tally.check), tally.reached));
    let (gaps, excused) = world.core.reservations();
    let gaps = gaps.iter().map(|gap| (format!("{NOT_JUDGED}{gap}"), 1));
    let excused = excused.iter().map(|(what, count)| (format!("{EXCUSED}{what}"), *count));
    let all = operations.chain(judged).chain(gaps).chain(excused).chain(world.assertions.marks());
    all.filter(|(_, count)| *count > 0).collect()
}

/// A mark in the terms of the manual. Marks are keys in JSON and in corpora, so they keep their words.
fn reworded(mark: &str) -> String {
    mark.replace("`once = true`", "`no-redelivery = true`").replace("` judges th", "` checks th")
}

/// The lines for the sum of some runs.
pub fn lines(system: &Description, coverage: &Coverage) -> Vec<String> {
    let count = |mark: &str| coverage.points_reached.get(mark).copied().unwrap_or(0);
    let [succeeded, failed, unknown] = OPERATIONS.map(count);
    let mut lines = vec![format!("operations: {succeeded} succeeded, {failed} failed, {unknown} stayed unknown")];
    let has_work = |name: &str| name != "no-alarms" || !system.alarms.is_empty();
    for row in check::TABLE.iter().filter(|row| has_work(row.name)) {
        let judged = count(&format!("{JUDGED}{}", row.name));
        lines.extend((judged > 0).then(|| format!("`{}` checked {}", row.name, counted(judged, row.thing))));
    }
    lines.extend(
        coverage.facts.get("checked").map(|checks| format!("{} passed between faults", counted(*checks, "check"))),
    );
    lines.extend(harness::properties::lines(&coverage.points_reached));
    for (mark, count) in &coverage.points_reached {
        lines.extend(
            mark.strip_prefix(EXCUSED).map(|what| format!("excused {}: {}", counted(*count, "time"), reworded(what))),
        );
    }
    let gaps = coverage.points_reached.keys().filter_map(|mark| mark.strip_prefix(NOT_JUDGED));
    lines.extend(gaps.map(|gap| format!("not checked: {}", reworded(gap))));
    if let Some(kills) = coverage.facts.get("not-stopped") {
        lines.push(format!("{} ended with a kill, because a process ignored SIGTERM", counted(*kills, "stop")));
    }
    lines
}
