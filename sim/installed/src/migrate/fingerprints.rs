//! Guesses what a failure was about from its fingerprint, for plans that release 0.5.0 or earlier saved.
//!
//! Those plans lack the `[recorded.failure]` table, which records this as data. No other file in this crate parses a
//! fingerprint.

use harness::verdict::normal;

use crate::check::{shards::LOST_COPY, state};

/// Whether an old plan's fingerprint attributes its failure to this `kind` of machine, by containing `KIND:` after a
/// space or a slash.
pub fn names_machine_kind(kind: &str, fingerprint: &str) -> bool {
    [' ', '/'].iter().any(|separator| fingerprint.contains(&format!("{separator}{}:", normal(kind))))
}

/// Whether the last part of an old plan's `CHECKER/RULE/SITE` fingerprint contains `name`, in which `*` is a wildcard.
/// Only letters are compared, because fingerprints mask numbers and drop some punctuation.
pub fn mentions_name(name: &str, fingerprint: &str) -> bool {
    let letters = |text: &str| text.chars().filter(|c| c.is_alphabetic()).collect::<String>();
    let site = fingerprint.splitn(3, '/').nth(2).unwrap_or_default();
    name.split('*').all(|part| letters(site).contains(&letters(part)))
}

/// Whether an old plan's fingerprint is about lines whose first word is `line_kind` in the output of this `survives`
/// invariant.
pub fn names_lines(invariant: &str, line_kind: &str, fingerprint: &str) -> bool {
    fingerprint.ends_with(&state::site(invariant, line_kind))
}

/// Whether an old plan's fingerprint names the `lost-copy` rule, which is violated when too few machines store a key.
pub fn names_lost_replica(fingerprint: &str) -> bool {
    fingerprint.contains(LOST_COPY)
}
