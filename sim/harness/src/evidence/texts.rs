//! Changes the texts of a result that programs have written, for a system that must keep secrets out of them.

use super::{Assertion, Row, Term};
use crate::{failure::SubjectKind, result::RunResult, run::Outcome};

/// Passes each text of an outcome that a program may have written through `change`. The data of a report and the state
/// stay as they are.
pub fn change_texts(outcome: &mut Outcome, change: &dyn Fn(&str) -> String) {
    let mut result = RunResult::from(outcome.clone());
    result.change_texts(change);
    *outcome = result.into();
}

impl RunResult {
    /// Passes each text that a program may have written through `change`. The data of a report, the state and the notes
    /// stay as they are.
    pub fn change_texts(&mut self, change: &dyn Fn(&str) -> String) {
        let Self { verdict, failures, evidence, last_events, timeline, stats, cases, story, .. } = self;
        if let Some(crate::result::Story { timeline, subject, lines, .. }) = story.as_deref_mut() {
            timeline.iter_mut().chain(lines).chain([subject]).for_each(|text| *text = change(text));
        }
        let whys = stats.idle_steps.iter_mut().map(|idle| &mut idle.why);
        let names = cases.iter_mut().flatten().map(|case| &mut case.name);
        for text in last_events.iter_mut().chain(timeline).chain(whys).chain(names).chain([&mut verdict.detail]) {
            *text = change(text);
        }
        change_fingerprint(&mut verdict.fingerprint, &verdict.check, change);
        for failure in failures {
            change_fingerprint(&mut failure.fingerprint, &failure.check, change);
            // The names of tables come from the system file, which the plan contains anyway.
            let is_table = |kind| matches!(kind, SubjectKind::Admin | SubjectKind::Invariant);
            let subject = failure.about.subject.iter_mut().filter(|subject| !is_table(subject.kind));
            for text in subject.map(|subject| &mut subject.name).chain([&mut failure.message, &mut failure.quoted]) {
                *text = change(text);
            }
        }
        let rows = std::mem::take(&mut evidence.0);
        evidence.extend(rows.into_iter().map(|(row, count)| (changed(row, change), count)));
    }
}

fn change_fingerprint(fingerprint: &mut String, check: &str, change: &dyn Fn(&str) -> String) {
    // The name of the checker comes from Reenact, so it has no secret.
    if let Some(rest) = fingerprint.strip_prefix(check) {
        *fingerprint = format!("{check}{}", change(rest));
    }
}

/// Returns a row with changed texts.
fn changed(row: Row, change: &dyn Fn(&str) -> String) -> Row {
    let reason = |mut why: Term| {
        why.0.iter_mut().skip(1).for_each(|name| *name = change(name));
        why
    };
    match row {
        Row::Lacking(subject, why) => Row::Lacking(subject, reason(why)),
        Row::Against(subject, why) => Row::Against(subject, reason(why)),
        Row::Assertion(own, result) => Row::Assertion(Assertion { name: change(&own.name), ..own }, result),
        Row::Known(fingerprint) => Row::Known(change(&fingerprint)),
        other => other,
    }
}
