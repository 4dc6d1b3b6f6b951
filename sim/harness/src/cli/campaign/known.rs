//! Failures that a team knows. They are reported, but no command fails because of them.

use std::collections::BTreeMap;

use crate::{
    cli::output::{counted, text::inline},
    plan::field::quote,
    verdict::Class,
};

/// The name under which totals count known failures, in place of their class.
pub const KNOWN: &str = "known";

/// Whether one of the entries matches a failure. Only a violation can be known.
pub fn is_known(entries: &[String], class: Class, fingerprint: &str) -> bool {
    class.is_violation() && entries.iter().any(|entry| matches(entry, fingerprint))
}

/// Whether a part of the fingerprint matches the entry, in which `*` stands for any text. People copy entries from
/// the output, which escapes some characters. An empty entry matches nothing.
fn matches(entry: &str, fingerprint: &str) -> bool {
    let is_in = |text: &str| entry.split('*').try_fold(text, |rest, part| Some(rest.split_once(part)?.1)).is_some();
    !entry.trim().is_empty() && (is_in(fingerprint) || is_in(&inline(fingerprint)))
}

/// The entries that match none of the fingerprints in `met`.
pub fn unmet<'a>(entries: &'a [String], met: &BTreeMap<String, u64>) -> Vec<&'a String> {
    entries.iter().filter(|entry| !met.keys().any(|fingerprint| matches(entry, fingerprint))).collect()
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
        text.push_str(&format!("no run met the known failure {}; if it is mended, remove the entry\n", quoted(entry)));
    }
    if hide_everything(met, passed, failed) {
        text.push_str(
            "known failures have ended all runs, so nothing else was tested; leave out the faults that cause them\n",
        );
    }
    text
}

/// The line that says how a team accepts a failure.
pub fn advice(fingerprint: &str) -> String {
    format!("Accept:    add {} to `known` in `[run]` of the system file\n", quoted(fingerprint))
}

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
    fn an_entry_matches_a_part_of_the_fingerprint_of_a_violation() {
        let is = |entry: &str, class| is_known(&[entry.to_owned()], class, "programs-go-on/ended/db: bad\tfile\r");
        for entry in ["ended/db", "programs*db*file", "*", "*bad*", "file\\r"] {
            assert!(is(entry, Class::Crash), "{entry}");
            assert!(!is(entry, Class::Harness) && !is(entry, Class::Inconclusive) && !is(entry, Class::Unarmed));
        }
        for entry in ["", " ", "db*ended", "ended/dc", "file*file"] {
            assert!(!is(entry, Class::Crash), "{entry}");
        }
    }
}
