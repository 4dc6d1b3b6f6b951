//! Guesses what a failure was about from its fingerprint, for plans of releases up to 0.5.0. They lack the table
//! `[recorded.failure]`. No other file of this crate reads a fingerprint.

use harness::verdict::normal;

use crate::check::{parts::LOST_COPY, state};

/// Whether a fingerprint names this kind of machine.
pub fn is_of_machine(kind: &str, fingerprint: &str) -> bool {
    [' ', '/'].iter().any(|before| fingerprint.contains(&format!("{before}{}:", normal(kind))))
}

/// Whether a fingerprint has the letters of a name. A fingerprint has no numbers, and lacks some punctuation.
pub fn is_named(name: &str, fingerprint: &str) -> bool {
    let letters = |text: &str| text.chars().filter(|c| c.is_alphabetic()).collect::<String>();
    let site = fingerprint.splitn(3, '/').nth(2).unwrap_or_default();
    name.split('*').all(|part| letters(site).contains(&letters(part)))
}

pub fn is_of_lines(invariant: &str, kind: &str, fingerprint: &str) -> bool {
    fingerprint.ends_with(&state::site(invariant, kind))
}

pub fn is_lost_copy(fingerprint: &str) -> bool {
    fingerprint.contains(LOST_COPY)
}
