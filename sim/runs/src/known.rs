//! The entries with which users list known failures.
//!
//! An entry is part of a fingerprint, optionally followed by a *cause*, as in `lost-write when kill, db count = 1`. The
//! cause lists *ingredients*: step kinds, crash points (file operations after which a machine crashes) and choices
//! (values that the plan picked from the system file). An entry with a cause accepts only the runs that include all of
//! its ingredients. A `caused by` part counts as an ingredient once a control run has confirmed it; see `fault`.
//!
//! An entry without a cause must name details of the failure, since all lost writes, for example, share a fingerprint.
//!
//! `entry` parses an entry, and `pattern` compares the part before the cause with fingerprints.

mod entry;
mod fault;
mod pattern;

pub use self::{
    entry::KnownEntry,
    fault::{FaultLabel, is_only_step_kind},
    pattern::names_test_case,
};
use crate::{plan::field::quote, text::inline};

/// Separates the fingerprint from the cause in a `known` entry, as in `lost-write when kill`.
const CAUSE_SEPARATOR: &str = " when ";

/// Whether a `known` entry might accept a failure with this fingerprint. This ignores the failure's verdict class and
/// any `when` clause, which could still rule the entry out.
///
/// An entry that blames an aimed fault does not count. Its pattern can be as broad as `lost-write`, and would hide the
/// failures of recording runs, which aim no faults.
pub fn may_accept(entries: &[KnownEntry], fingerprint: &str) -> bool {
    entries.iter().any(|entry| entry.is_class() || entry.matches_without_aimed_fault(fingerprint))
}

/// Whether a `known` entry accepts this fingerprint whatever else happens, so that a run can rely on it before it ends.
pub fn always_accepts(entries: &[KnownEntry], fingerprint: &str) -> bool {
    entries.iter().any(|entry| entry.always_accepts(fingerprint))
}

/// Formats a `known` entry as `FINGERPRINT when A, B`, or as the fingerprint alone if `cause` is empty.
pub fn format_entry(fingerprint: &str, cause: &[String]) -> String {
    if cause.is_empty() {
        fingerprint.to_owned()
    } else {
        // `at calls open data` implies `at calls open`.
        let is_implied = |part: &str| {
            part.starts_with("at calls ") && cause.iter().any(|other| other.starts_with(&format!("{part} ")))
        };
        let parts: Vec<&str> = cause.iter().map(String::as_str).filter(|part| !is_implied(part)).collect();
        format!("{fingerprint}{CAUSE_SEPARATOR}{}", parts.join(", "))
    }
}

/// Returns the entry that accepts exactly this fingerprint with this cause. A `*` in it is no wildcard.
pub fn suggested_entry(fingerprint: &str, cause: &[String]) -> String {
    let prefix = if fingerprint.contains('*') { entry::EXACT_PREFIX } else { "" };
    format!("{prefix}{}", format_entry(fingerprint, cause))
}

/// Formats a `known` entry as a TOML string that the user can paste into the system file.
pub fn quoted(entry: &str) -> String {
    let mut text = String::new();
    quote(&inline(entry), &mut text);
    text
}
