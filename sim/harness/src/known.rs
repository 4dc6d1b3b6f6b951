//! Matches failures against those that the user listed as known, in the system file's `known` key or with `--known`.
//! Commands still report a known failure, but do not fail because of it.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

pub use runs::known::{KnownEntry, format_entry, suggested_entry};
use runs::known::{is_only_step_kind, names_test_case, quoted};

use crate::{
    any::AnyPlan,
    cases::TIMING_ASSUMPTIONS,
    failure::ReportedFailure,
    outcome::Outcome,
    text::{counted, inline},
    verdict::Class,
};

/// The label for known failures. Run totals count them under this name instead of their verdict class.
pub const KNOWN: &str = "known";

/// The longest fingerprint, in bytes, that [`accept_advice`] suggests on a single line. For a longer one, the advice
/// adds that a few of its words are enough.
const ONE_LINE_FINGERPRINT_MAX: usize = 80;

/// Whether a run ended in a violation, and the `known` entries accept all of its failures.
pub fn accepts(entries: &[KnownEntry], plan: &AnyPlan, result: &Outcome) -> bool {
    let ingredients = all_ingredients(entries, plan, result);
    is_known(entries, result.verdict.class, &result.verdict.fingerprint, &ingredients)
        && other_failures(result).all(|failure| is_known(entries, failure.class, &failure.fingerprint, &ingredients))
}

/// Returns the fingerprints of a run's known failures besides its verdict.
pub fn accepted_others(entries: &[KnownEntry], plan: &AnyPlan, result: &Outcome) -> Vec<String> {
    let ingredients = std::cell::LazyCell::new(|| all_ingredients(entries, plan, result));
    other_failures(result)
        .filter(|failure| failure.fingerprint != result.verdict.fingerprint)
        .filter(|failure| is_known(entries, failure.class, &failure.fingerprint, &ingredients))
        .map(|failure| failure.fingerprint.clone())
        .collect()
}

fn other_failures(result: &Outcome) -> impl Iterator<Item = &ReportedFailure> {
    result.failures.iter().skip(1).filter(|failure| failure.needs_known_entry())
}

/// Returns the [`ingredients`] that the entries ask for, and the causes that control runs have confirmed.
fn all_ingredients(entries: &[KnownEntry], plan: &AnyPlan, result: &Outcome) -> Vec<String> {
    let mut ingredients =
        if any_has_cause(entries) { ingredients(entries, plan, result).unwrap_or_default() } else { Vec::new() };
    ingredients.extend_from_slice(&result.confirmed_parts);
    ingredients
}

/// Returns the features of a plan that may have caused its failure, for comparison with the `when` clause of a `known`
/// entry. They are step kinds, file operations after which a machine crashes, and values picked from the system file.
///
/// Some systems, such as the store, report none, because their fingerprints usually identify a bug. For them, the
/// result is normally `None`. But if the run is a violation and some entry has a `when` clause, it is the plan's step
/// kinds.
pub fn ingredients(entries: &[KnownEntry], plan: &AnyPlan, result: &Outcome) -> Option<Vec<String>> {
    let needs_step_kinds = result.verdict.class.is_violation() && any_has_cause(entries);
    plan.possible_causes(result).or_else(|| needs_step_kinds.then(|| plan.step_kinds()))
}

/// Whether any `known` entry has a `when` clause, as in `lost-write when kill`. Matching such an entry requires a run's
/// steps and choices as well as its fingerprint.
pub fn any_has_cause(entries: &[KnownEntry]) -> bool {
    entries.iter().any(KnownEntry::may_have_cause)
}

/// Whether an entry accepts a failure with this class and fingerprint, in a run with these ingredients (step kinds,
/// crash points and choices). Only violations can be known.
pub fn is_known(entries: &[KnownEntry], class: Class, fingerprint: &str, ingredients: &[String]) -> bool {
    class.is_violation() && entries.iter().any(|entry| entry.accepts(class, fingerprint, ingredients))
}

/// Whether a single entry matches both fingerprints, which suggests that they are two wordings of the same failure.
pub fn share_an_entry(entries: &[KnownEntry], one: &str, other: &str) -> bool {
    entries.iter().any(|entry| entry.matches_fingerprint(one) && entry.matches_fingerprint(other))
}

/// Returns the text of each entry that matches none of the fingerprints in `hits`, the known failures that occurred.
/// Entries for a whole class, or for all timing assumptions, are never returned.
pub fn unused_entries<'a>(entries: &'a [KnownEntry], hits: &BTreeMap<String, u64>) -> Vec<&'a str> {
    let is_used =
        |entry: &KnownEntry| entry.is_class() || hits.keys().any(|fingerprint| entry.matches_fingerprint(fingerprint));
    entries.iter().filter(|entry| !is_used(entry) && entry.text() != TIMING_ASSUMPTIONS).map(KnownEntry::text).collect()
}

/// Whether known failures kept the runs from testing anything else: some occurred, and no run passed or found another
/// violation. `hits` counts the runs per known fingerprint.
pub fn only_known_failures(hits: &BTreeMap<String, u64>, passed: u64, failed: u64) -> bool {
    !hits.is_empty() && passed + failed == 0
}

/// Returns the part of a command's summary that lists the known failures that occurred, and the entries that no run
/// hit. `hits` counts the runs per known fingerprint; `passed` and `failed` count the passes and the other violations.
pub fn summary_lines(entries: &[KnownEntry], hits: &BTreeMap<String, u64>, passed: u64, failed: u64) -> String {
    let mut text = String::new();
    for (fingerprint, runs) in hits {
        text.push_str(&format!("known failure: {} ({})\n", inline(fingerprint), counted(*runs, "run")));
        text.push_str(&note_lines(entries, fingerprint));
    }
    // Entries with notes form a catalog of bugs, and a short campaign misses most of them.
    let without_notes: Vec<KnownEntry> = entries.iter().filter(|entry| entry.note().is_none()).cloned().collect();
    for entry in unused_entries(&without_notes, hits) {
        let advice = if failed > 0 {
            "a new failure may be the same under another name"
        } else {
            "if it is fixed, remove the entry"
        };
        text.push_str(&format!("no run hit the known failure {}; {advice}\n", quoted(entry)));
    }
    if only_known_failures(hits, passed, failed) {
        text.push_str(
            "every run ended in a known failure, so nothing else was tested; leave out the faults that cause them\n",
        );
    }
    text
}

/// Returns an indented line with the note of each entry that matches a known failure's fingerprint. Totals count only
/// fingerprints, so several notes are alternatives.
pub fn note_lines(entries: &[KnownEntry], fingerprint: &str) -> String {
    let matching = entries.iter().filter(|entry| entry.matches_fingerprint(fingerprint));
    let notes: BTreeSet<Option<String>> = matching.map(KnownEntry::note).collect();
    let label = if notes.len() == 1 { "bug" } else { "possible bug" };
    notes.iter().flatten().map(|note| format!("  {label}: {note}\n")).collect()
}

/// Returns a fingerprint as reports show it. Users copy that of a test case into `known`, where it must match no other.
pub fn literal_case(fingerprint: &str) -> String {
    if names_test_case(fingerprint) { suggested_entry(fingerprint, &[]) } else { fingerprint.to_owned() }
}

/// Whether an entry would name only a checker's rule and kinds of steps, and so accept other bugs.
pub fn is_too_broad(fingerprint: &str, cause: &[String]) -> bool {
    let names_only_rule = fingerprint.split('/').count() == 2 && !fingerprint.contains(' ');
    names_only_rule && cause.iter().all(|part| is_only_step_kind(part))
}

/// Returns the `Accept:` line of a report, which tells the user what to add to `known` to tolerate a failure.
pub fn accept_advice(fingerprint: &str, cause: &[String]) -> String {
    if is_too_broad(fingerprint, cause) {
        return TOO_BROAD_ADVICE.to_owned();
    }
    let entry = quoted(&suggested_entry(fingerprint, cause));
    if fingerprint.len() <= ONE_LINE_FINGERPRINT_MAX || names_test_case(fingerprint) || fingerprint.contains('*') {
        return format!("Accept:    add {entry} to `known` in `[run]` of the system file\n");
    }
    let part = if cause.is_empty() { "a few of its words are" } else { "before `when`, a few of its words are" };
    format!("Accept:    add this entry to `known` in `[run]` of the system file; {part} enough:\n           {entry}\n")
}

/// The `Accept:` line of a report, for a failure that must be shrunk first to find out which steps it needs. It
/// suggests no `known` entry, because the fingerprint alone would also accept other bugs.
pub const SHRINK_FIRST_ADVICE: &str =
    "Accept:    to tolerate this failure, run `shrink`; it prints an entry for `known` in the system file\n";

/// The `Accept:` line if the entry that describes the smaller plan does not accept the original one.
pub const REJECTED_ADVICE: &str =
    "Accept:    an entry for `known` that describes these steps does not accept the failure of the original plan\n";

/// The `Accept:` line of a report, for a failure that no entry can tell from other bugs.
const TOO_BROAD_ADVICE: &str =
    "Accept:    a `known` entry would hide other bugs too, because no step is aimed at a file or a function\n";
