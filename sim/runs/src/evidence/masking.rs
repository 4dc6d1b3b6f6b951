//! Rewrites the strings in a run's result that may contain output of the programs under test.
//!
//! The `installed` crate uses this to mask secrets, so that they do not reach reports or saved plans.

use super::{Assertion, Row, Term};
use crate::{
    account::RunHistory,
    failure::SubjectKind,
    outcome::{Outcome, Story},
    verdict::fingerprint,
};

impl Outcome {
    /// Applies `change` to each string that may contain a program's output, for example to mask secrets. The `state`
    /// and `notes` fields are left unchanged.
    pub fn change_texts(&mut self, change: &dyn Fn(&str) -> String) {
        let Self { verdict, failures, evidence, last_events, timeline, stats, cases, story, written, history, .. } =
            self;
        let rewrite = |text: &mut String| *text = change(text);

        if let Some(Story { timeline, subject, lines, damage, settings, experiments, .. }) = story.as_deref_mut() {
            for line in timeline.iter_mut().chain(lines).chain(damage).chain(settings).chain(experiments) {
                rewrite(line);
            }
            rewrite(subject);
        }
        for damage in story.iter_mut().flat_map(|story| &mut story.file_damages) {
            damage.texts_mut().for_each(rewrite);
        }
        for line in last_events.iter_mut().chain(timeline) {
            rewrite(line);
        }
        for idle_step in &mut stats.idle_steps {
            rewrite(&mut idle_step.why);
        }
        for case in cases.iter_mut().flatten() {
            rewrite(&mut case.name);
        }
        if let Some(history) = history {
            change_history(history, change);
        }
        if let Some(written) = written {
            written.change_labels(change);
        }

        // A fingerprint that comes from the message may have only pieces of a secret, so it is derived again.
        let derived = fingerprint(&verdict.check, &verdict.detail);
        rewrite(&mut verdict.detail);
        let rewrite_fingerprint = |text: &mut String, check: &str| {
            if *text == derived {
                *text = fingerprint(check, &verdict.detail);
            }
            change_fingerprint(text, check, change);
        };
        rewrite_fingerprint(&mut verdict.fingerprint, &verdict.check);
        for failure in failures {
            rewrite_fingerprint(&mut failure.fingerprint, &failure.check);
            // The names of admin commands and invariants need no masking. They come from the system file, which the
            // plan contains anyway.
            if let Some(subject) = &mut failure.details.subject
                && !matches!(subject.kind, SubjectKind::Admin | SubjectKind::Invariant)
            {
                rewrite(&mut subject.name);
            }
            rewrite(&mut failure.message);
            rewrite(&mut failure.quoted);
        }

        let rows = std::mem::take(&mut evidence.0);
        evidence.extend(rows.into_iter().map(|(row, count)| (change_row(row, change), count)));
    }
}

/// Applies `change` to the texts of an HTML report. The names of its lanes come from the system file.
fn change_history(history: &mut RunHistory, change: &dyn Fn(&str) -> String) {
    let RunHistory { moments, messages, bands, things, focus, order, .. } = history;
    let rewrite = |text: &mut String| *text = change(text);

    for moment in moments {
        rewrite(&mut moment.text);
        moment.contradicted.iter_mut().for_each(rewrite);
        moment.changes.iter_mut().map(|(_, _, value)| value).for_each(rewrite);
    }
    messages.iter_mut().map(|message| &mut message.text).for_each(rewrite);
    bands.iter_mut().map(|band| &mut band.text).for_each(rewrite);
    things.iter_mut().map(|thing| &mut thing.name).for_each(rewrite);
    focus.iter_mut().chain(order).for_each(rewrite);
}

/// Applies `change` to the part of a fingerprint after the checker's name. That name comes from Reenact, so it contains
/// no secret. A fingerprint that does not start with it is left unchanged.
fn change_fingerprint(fingerprint: &mut String, check: &str, change: &dyn Fn(&str) -> String) {
    if let Some(rest) = fingerprint.strip_prefix(check) {
        *fingerprint = format!("{check}{}", change(rest));
    }
}

/// Applies `change` to the parts of an evidence row that may contain a program's output: the reason why a run did not
/// exercise part of the system file, an assertion, a quoted log line, or the fingerprint of a known failure.
fn change_row(row: Row, change: &dyn Fn(&str) -> String) -> Row {
    match row {
        Row::Lacking(subject, why) => Row::Lacking(subject, change_names(why, change)),
        Row::Against(subject, why) => Row::Against(subject, change_names(why, change)),
        Row::Assertion(assertion, result) => {
            Row::Assertion(Assertion { name: change(&assertion.name), ..assertion }, result)
        }
        Row::Known(fingerprint) => Row::Known(change(&fingerprint)),
        Row::Notice(notice) => Row::Notice(change_names(notice, change)),
        other => other,
    }
}

/// Applies `change` to each part of a [`Term`] except the first. That part is the term's kind, which comes from
/// Reenact.
fn change_names(mut term: Term, change: &dyn Fn(&str) -> String) -> Term {
    for name in term.0.iter_mut().skip(1) {
        *name = change(name);
    }
    term
}
