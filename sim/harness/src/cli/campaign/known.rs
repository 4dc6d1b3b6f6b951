//! Failures that a team knows. They are reported, but no command fails because of them.
//!
//! An entry is a part of a fingerprint. It may go on with a cause, as in `lost-write when kill, db count = 1`. It then
//! accepts only runs that have all these *ingredients*, which are kinds of steps, crash points and choices. `kill` also
//! stands for `kill of db`.
//!
//! An entry that begins like the fingerprint of a test's case names a whole case, and not the beginning of a name.

use std::collections::BTreeMap;

use crate::{
    any::AnyPlan,
    cases,
    cli::output::{counted, text::inline},
    plan::field::quote,
    result::RunResult,
    verdict::Class,
};

/// The name under which totals count known failures, in place of their class.
pub const KNOWN: &str = "known";

/// Stands between the fingerprint and the cause in an entry.
const WHEN: &str = " when ";

/// Begins the parameters of a case.
const PARAMETERS: &str = "[";

/// Marks an entry that may also end in the middle of a word, as those of release 0.5.0 do. Output leaves it out.
const MAY_END_IN_A_WORD: &str = "**";

/// Marks an entry that matches only a whole fingerprint. Output leaves it out.
const WHOLE: &str = "==";

/// Begins an entry that accepts all failures of one class.
const EVERY: &str = "every failure of the class ";

/// The longest fingerprint for which the advice fits one line. For a longer one, it says that a part is enough.
const SHORT_MAX: usize = 80;

/// Whether one of the entries matches the failure of a run.
pub fn accepts(entries: &[String], plan: &AnyPlan, result: &RunResult) -> bool {
    let verdict = &result.verdict;
    let ingredients = have_causes(entries).then(|| ingredients(entries, plan, result)).flatten().unwrap_or_default();
    is_known(entries, verdict.class, &verdict.fingerprint, &ingredients)
}

/// The ingredients of a failure. For a system whose fingerprints usually tell failures apart, such as the store, they
/// are the kinds of its steps if an entry has a cause, and `None` otherwise.
pub fn ingredients(entries: &[String], plan: &AnyPlan, result: &RunResult) -> Option<Vec<String>> {
    let needs_steps = result.verdict.class.is_violation() && have_causes(entries);
    plan.ingredients(result).or_else(|| needs_steps.then(|| plan.kinds_of_steps()))
}

/// Whether one of the entries accepts only some of the runs with its fingerprint.
pub fn have_causes(entries: &[String]) -> bool {
    entries.iter().any(|entry| may_have_cause(entry))
}

/// The entry that accepts failures with exactly this fingerprint, in plans with all kinds of steps that `plan` has.
pub fn of_plan(fingerprint: &str, plan: &AnyPlan) -> String {
    entry(&format!("{WHOLE}{fingerprint}"), &plan.kinds_of_steps())
}

/// The entry that accepts all failures of a class.
pub fn of_class(class: Class) -> String {
    format!("{EVERY}{class}")
}

/// Whether one of the entries matches a failure with this class, fingerprint and ingredients. Only a violation can be
/// known.
pub fn is_known(entries: &[String], class: Class, fingerprint: &str, ingredients: &[String]) -> bool {
    let kinds = ingredients.iter().filter_map(|own| own.split_once(" of ")).map(|(kind, _)| kind);
    let all = kinds.filter(|kind| !kind.contains(' ')).chain(ingredients.iter().map(String::as_str));
    let has = |wanted: &str| all.clone().any(|own| inline(own) == inline(wanted.trim()));
    let is_its = |entry: &String| {
        entry.strip_prefix(EVERY) == Some(class.as_str())
            || matches(entry, fingerprint)
            || causes(entry, fingerprint).any(|cause| cause.split(',').all(has))
    };
    class.is_violation() && entries.iter().any(is_its)
}

/// Returns each cause that follows `when` in an entry, if the text before that `when` matches the fingerprint. There
/// can be several, because the fingerprint and the cause may both contain this word.
fn causes<'a>(entry: &'a str, fingerprint: &'a str) -> impl Iterator<Item = &'a str> {
    entry
        .match_indices(WHEN)
        .filter(|(at, _)| matches(&entry[..*at], fingerprint))
        .map(|(at, _)| &entry[at + WHEN.len()..])
}

/// Whether a part of the fingerprint matches the entry, in which `*` stands for any text. People copy entries from
/// the output, which escapes some characters. An empty entry matches nothing.
fn matches(entry: &str, fingerprint: &str) -> bool {
    if let Some(whole) = entry.strip_prefix(WHOLE).filter(|whole| *whole == fingerprint) {
        return !whole.is_empty();
    }
    let (may_end_in_a_word, entry) = (entry != as_written(entry), as_written(entry));
    let is_whole = |text: &str| events::wildcard::matches(entry, text);
    // An entry for a case also matches the cases within it: its parameters and subtests, or those of a file or class.
    let may_follow = |rest: &str| {
        cases::SEPARATORS.iter().chain([&PARAMETERS]).any(|separator| rest.starts_with(separator))
            || may_end_in_a_word && !rest.starts_with(['_', ' '])
    };
    let is_in = |text: &str| match names_a_case(entry) {
        true => is_whole(text) || text.char_indices().any(|(at, _)| may_follow(&text[at..]) && is_whole(&text[..at])),
        false => events::wildcard::find(entry, text).is_some(),
    };
    !entry.trim().is_empty() && (is_in(fingerprint) || is_in(&inline(fingerprint)))
}

/// Returns an entry of a file from release 0.5.0, so that it goes on matching the beginning of a word in a name.
pub fn released(entry: String) -> String {
    if names_a_case(&entry) { format!("{MAY_END_IN_A_WORD}{entry}") } else { entry }
}

fn as_written(entry: &str) -> &str {
    entry.strip_prefix(MAY_END_IN_A_WORD).filter(|rest| names_a_case(rest)).unwrap_or(entry)
}

/// Whether an entry may have a cause, so that it accepts only some of the runs with its fingerprint.
pub fn may_have_cause(entry: &str) -> bool {
    entry.contains(WHEN)
}

/// Whether an entry has the whole form `test-passes/RULE/CASE`. Entries that end in the middle of a name on purpose,
/// and those for a failure outside of any case, match any part of a fingerprint.
fn names_a_case(entry: &str) -> bool {
    let site = entry.strip_prefix(cases::CHECKER).and_then(|rest| rest.splitn(3, '/').nth(2)).unwrap_or_default();
    let is_of_test = ["exit: ", "signal: ", "timeout: "].iter().any(|way| site.starts_with(way));
    !site.is_empty() && !site.ends_with(['_', '-', '/', ':', '.', '[', ' ']) && !is_of_test
}

/// Whether one entry is about both fingerprints, so that they may be two wordings of one failure.
pub fn share_an_entry(entries: &[String], one: &str, other: &str) -> bool {
    entries.iter().any(|entry| is_about(entry, one) && is_about(entry, other))
}

/// Whether an entry matches a fingerprint, whatever its cause is.
fn is_about(entry: &str, fingerprint: &str) -> bool {
    matches(entry, fingerprint) || causes(entry, fingerprint).next().is_some()
}

/// The entries that match none of the fingerprints in `met`.
pub fn unmet<'a>(entries: &'a [String], met: &BTreeMap<String, u64>) -> Vec<&'a str> {
    let unmet = entries.iter().filter(|entry| !entry.starts_with(EVERY) && !met.keys().any(|it| is_about(entry, it)));
    unmet.map(|entry| entry.strip_prefix(WHOLE).unwrap_or(as_written(entry))).collect()
}

/// Whether known failures have ended every run that might have passed.
pub fn hide_everything(met: &BTreeMap<String, u64>, passed: u64, failed: u64) -> bool {
    !met.is_empty() && passed + failed == 0
}

/// Lines about the known failures of some runs. `met` has the number of runs for each fingerprint.
pub fn lines(entries: &[String], met: &BTreeMap<String, u64>, passed: u64, failed: u64) -> String {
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
pub fn entry(fingerprint: &str, cause: &[String]) -> String {
    if cause.is_empty() { fingerprint.to_owned() } else { format!("{fingerprint}{WHEN}{}", cause.join(", ")) }
}

/// The line that says how a team accepts a failure.
pub fn advice(fingerprint: &str, cause: &[String]) -> String {
    let entry = quoted(&entry(fingerprint, cause));
    if fingerprint.len() <= SHORT_MAX || names_a_case(fingerprint) {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_with_a_cause_needs_all_its_ingredients() {
        let ingredients = ["kill of db", "db count = 1", "at log * when *"].map(String::from);
        let is = |entry: &str| is_known(&[entry.to_owned()], Class::Safety, "a/lost when read", &ingredients);
        for entry in [
            "lost when kill of db",
            "lost when read",
            "lost when kill,db count = 1",
            "lost when read when at log * when *",
        ] {
            assert!(is(entry), "{entry}");
        }
        for entry in [
            "lost when kill of api",
            "lost when kill, pause",
            "lost when db count = ",
            "other when kill",
            " when kill",
            "a/ when ",
        ] {
            assert!(!is(entry), "{entry}");
        }
    }

    #[test]
    fn entries_for_a_whole_fingerprint_or_a_class_match_nothing_else() {
        let is = |entry: String, class, fingerprint| is_known(&[entry], class, fingerprint, &["lose".to_owned()]);
        let whole = |cause: &str| format!("{WHOLE}a/late{cause}");
        assert!(is(whole(""), Class::Liveness, "a/late") && is(whole(" when lose"), Class::Liveness, "a/late"));
        assert!(!is(whole(""), Class::Liveness, "a/later") && !is(whole(" when wipe"), Class::Liveness, "a/late"));
        assert!(is(of_class(Class::Liveness), Class::Liveness, "a/late"));
        assert!(!is(of_class(Class::Liveness), Class::Safety, "a/late"));
        assert_eq!(unmet(&[whole(""), of_class(Class::Crash)], &BTreeMap::new()), ["a/late"]);
    }

    #[test]
    fn an_entry_for_a_case_matches_whole_names() {
        let is = |entry: &str, site: &str| {
            matches(&format!("test-passes/fails/{entry}"), &format!("test-passes/fails/{site}"))
        };
        for (entry, site) in
            [("save", "save"), ("save", "save[1]"), ("a.py", "a.py::b"), ("save*", "saves"), ("save_", "save_a")]
        {
            assert!(is(entry, site), "{entry} for {site}");
        }
        for (entry, site) in [("save", "save_and_close"), ("saves it", "saves it twice"), ("a[1", "a[10]")] {
            assert!(!is(entry, site), "{entry} for {site}");
        }
        assert!(is("exit: cannot", "exit: cannot open") && matches("save", "test-passes/fails/save_and_close"));
    }

    #[test]
    fn a_released_entry_may_end_in_a_word_and_is_shown_as_it_was_written() {
        let entries = [released("test-passes/fails/test_sav".to_owned())];
        let is = |name: &str| is_known(&entries, Class::Safety, &format!("test-passes/fails/{name}"), &[]);
        assert_eq!(["test_sav", "test_save", "test_sav[1]", "test_sav_it"].map(is), [true, true, true, false]);
        assert_eq!(unmet(&entries, &BTreeMap::new()), ["test-passes/fails/test_sav"]);
    }

    #[test]
    fn the_advice_for_a_long_fingerprint_says_that_a_part_is_enough() {
        assert!(advice("a/lost", &[]).starts_with("Accept:    add \"a/lost\" to `known`"));
        let long = advice(&"word ".repeat(20), &["kill".to_owned()]);
        assert!(long.contains("a few of its words are enough:\n") && long.ends_with(" when kill\"\n"), "{long}");
    }

    #[test]
    fn an_entry_matches_a_part_of_the_fingerprint_of_a_violation() {
        let is = |entry: &str, class| is_known(&[entry.to_owned()], class, "programs-go-on/ended/db: bad\tfile\r", &[]);
        for entry in ["ended/db", "programs*db*file", "*", "*bad*", "file\\r"] {
            assert!(is(entry, Class::Crash), "{entry}");
            assert!(!is(entry, Class::Harness) && !is(entry, Class::Inconclusive) && !is(entry, Class::Unarmed));
        }
        for entry in ["", " ", "db*ended", "ended/dc", "file*file"] {
            assert!(!is(entry, Class::Crash), "{entry}");
        }
    }
}
