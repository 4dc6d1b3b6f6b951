//! Failures that a team knows. They are reported, but no command fails because of them.
//!
//! An entry is a part of a fingerprint. It may go on with a cause, as in `lost-write when kill, db count = 1`. It then
//! accepts only runs that have all these *ingredients*, which are kinds of steps, crash points and choices.
//!
//! `entry` parses an entry into a matcher, and `pattern` compares it with fingerprints.

mod entry;
mod pattern;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub use self::entry::KnownEntry;
use crate::{
    any::AnyPlan,
    cli::output::{self, counted, text::inline},
    plan::field::quote,
    result::RunResult,
    verdict::Class,
};

/// The name under which totals count known failures, in place of their class.
pub const KNOWN: &str = "known";

/// Stands between the fingerprint and the cause in an entry.
const WHEN: &str = " when ";

/// The longest fingerprint for which the advice fits one line. For a longer one, it says that a part is enough.
const SHORT_MAX: usize = 80;

/// Whether one of the entries matches the failure of a run.
pub fn accepts(entries: &[KnownEntry], plan: &AnyPlan, result: &RunResult) -> bool {
    let verdict = &result.verdict;
    let ingredients = have_causes(entries).then(|| ingredients(entries, plan, result)).flatten().unwrap_or_default();
    is_known(entries, verdict.class, &verdict.fingerprint, &ingredients)
}

/// The ingredients of a failure. For a system whose fingerprints usually tell failures apart, such as the store, they
/// are the kinds of its steps if an entry has a cause, and `None` otherwise.
pub fn ingredients(entries: &[KnownEntry], plan: &AnyPlan, result: &RunResult) -> Option<Vec<String>> {
    let needs_steps = result.verdict.class.is_violation() && have_causes(entries);
    plan.ingredients(result).or_else(|| needs_steps.then(|| plan.kinds_of_steps()))
}

/// Whether one of the entries accepts only some of the runs with its fingerprint.
pub fn have_causes(entries: &[KnownEntry]) -> bool {
    entries.iter().any(KnownEntry::may_have_cause)
}

/// Whether one of the entries matches a failure with this class, fingerprint and ingredients. Only a violation can be
/// known.
pub fn is_known(entries: &[KnownEntry], class: Class, fingerprint: &str, ingredients: &[String]) -> bool {
    class.is_violation() && entries.iter().any(|entry| entry.accepts(class, fingerprint, ingredients))
}

/// Whether one of the entries accepts this fingerprint in some runs.
pub fn may_accept(entries: &[KnownEntry], fingerprint: &str) -> bool {
    entries.iter().any(|entry| entry.is_class() || entry.is_about(fingerprint))
}

/// Whether one of the entries accepts this fingerprint in every run. A run can decide this before it ends.
pub fn always_accepts(entries: &[KnownEntry], fingerprint: &str) -> bool {
    entries.iter().any(|entry| entry.always_accepts(fingerprint))
}

/// Whether one entry is about both fingerprints, so that they may be two wordings of one failure.
pub fn share_an_entry(entries: &[KnownEntry], one: &str, other: &str) -> bool {
    entries.iter().any(|entry| entry.is_about(one) && entry.is_about(other))
}

/// The entries that match none of the fingerprints in `met`.
pub fn unmet<'a>(entries: &'a [KnownEntry], met: &BTreeMap<String, u64>) -> Vec<&'a str> {
    let is_met = |entry: &KnownEntry| entry.is_class() || met.keys().any(|fingerprint| entry.is_about(fingerprint));
    entries.iter().filter(|entry| !is_met(entry)).map(KnownEntry::text).collect()
}

/// Warns about each of these known failures that is accepted only by a prefix of its name, or that is a hang for which
/// no entry asks, because it may be a new bug. The warnings go to standard error, so that they also appear with
/// `--json`.
pub fn warn_about_prefixes<'a>(entries: &[KnownEntry], fingerprints: impl IntoIterator<Item = &'a String>) {
    for warning in fingerprints.into_iter().flat_map(|fingerprint| prefix_warnings(entries, fingerprint)) {
        output::print_error(&warning);
    }
}

fn prefix_warnings(entries: &[KnownEntry], fingerprint: &str) -> Vec<String> {
    let warning = |entry: &KnownEntry| {
        let (old, exact) = (quoted(entry.text()), quoted(&entry.exact_entry(fingerprint)?));
        let how = match pattern::is_hang(fingerprint) {
            true => "a case that hangs only by the rules of release 0.5.0",
            false => "a case only by a prefix of its name",
        };
        Some(format!("warning: the `known` entry {old} accepts {how}; if that failure is known too, add {exact}"))
    };
    // If any entry names the case properly, the others do not matter.
    let warnings: Option<Vec<String>> =
        entries.iter().filter(|entry| entry.is_about(fingerprint)).map(warning).collect();
    warnings.unwrap_or_default()
}

/// Whether known failures have ended every run that might have passed.
pub fn hide_everything(met: &BTreeMap<String, u64>, passed: u64, failed: u64) -> bool {
    !met.is_empty() && passed + failed == 0
}

/// Lines about the known failures of some runs. `met` has the number of runs for each fingerprint.
pub fn lines(entries: &[KnownEntry], met: &BTreeMap<String, u64>, passed: u64, failed: u64) -> String {
    let mut text = String::new();
    for (fingerprint, runs) in met {
        text.push_str(&format!("known failure: {} ({})\n", inline(fingerprint), counted(*runs, "run")));
    }
    for entry in unmet(entries, met) {
        text.push_str(&format!("no run hit the known failure {}; if it is fixed, remove the entry\n", quoted(entry)));
    }
    if hide_everything(met, passed, failed) {
        text.push_str(
            "every run ended in a known failure, so nothing else was tested; leave out the faults that cause them\n",
        );
    }
    text
}

/// The entry for a fingerprint and a cause, which may be empty.
pub fn with_cause(fingerprint: &str, cause: &[String]) -> String {
    if cause.is_empty() { fingerprint.to_owned() } else { format!("{fingerprint}{WHEN}{}", cause.join(", ")) }
}

/// The line that says how a team accepts a failure.
pub fn advice(fingerprint: &str, cause: &[String]) -> String {
    let entry = quoted(&with_cause(fingerprint, cause));
    if fingerprint.len() <= SHORT_MAX || pattern::names_a_case(fingerprint) {
        return format!("Accept:    add {entry} to `known` in `[run]` of the system file\n");
    }
    let part = if cause.is_empty() { "a few of its words are" } else { "before `when`, a few of its words are" };
    format!("Accept:    add this entry to `known` in `[run]` of the system file; {part} enough:\n           {entry}\n")
}

/// The line that replaces the advice for `known` if the cause of a failure is not known yet. An entry with the
/// fingerprint alone would accept other bugs, too.
pub const SHRINK_FIRST: &str =
    "Accept:    to tolerate this failure, run `shrink`; it prints an entry for `known` in the system file\n";

/// An entry as TOML.
fn quoted(entry: &str) -> String {
    let mut text = String::new();
    quote(&inline(entry), &mut text);
    text
}
