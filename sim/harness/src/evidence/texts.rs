//! Changes the texts of an outcome that programs have written, for a system that must keep secrets out of them.

use super::{Assertion, Row, Term};
use crate::run::Outcome;

/// Passes each text of an outcome that a program may have written through `change`. The data of a report and the state
/// stay as they are.
pub fn change_texts(outcome: &mut Outcome, change: &dyn Fn(&str) -> String) {
    let Outcome { verdict, last_events, timeline, stats, .. } = outcome;
    let whys = stats.idle_steps.iter_mut().map(|idle| &mut idle.why);
    for text in last_events.iter_mut().chain(timeline).chain(whys).chain([&mut verdict.detail]) {
        *text = change(text);
    }
    // The name of the checker comes from Reenact, so it has no secret.
    if let Some(rest) = verdict.fingerprint.strip_prefix(&verdict.check) {
        verdict.fingerprint = format!("{}{}", verdict.check, change(rest));
    }
    let counts = &mut stats.coverage.points_reached;
    for (key, count) in std::mem::take(counts) {
        let changed = Row::of_key(&key).and_then(|row| changed(row, change)).map_or(key, |row| row.key());
        *counts.entry(changed).or_default() += count;
    }
}

/// Returns a row with changed texts, or `None` if the row has no text that a program has written.
fn changed(row: Row, change: &dyn Fn(&str) -> String) -> Option<Row> {
    let reason = |mut why: Term| {
        why.0.iter_mut().skip(1).for_each(|name| *name = change(name));
        why
    };
    match row {
        Row::Lacking(subject, why) => Some(Row::Lacking(subject, reason(why))),
        Row::Against(subject, why) => Some(Row::Against(subject, reason(why))),
        Row::Assertion(own, result) => Some(Row::Assertion(Assertion { name: change(&own.name), ..own }, result)),
        Row::Known(fingerprint) => Some(Row::Known(change(&fingerprint))),
        _ => None,
    }
}
