//! Keeps secrets whole while a program's text becomes a fingerprint.
//!
//! A fingerprint drops quoted text and cuts long lines, so it could keep pieces of a secret that the mask does not
//! recognise. It would also drop a `*`. So each secret first becomes a *stand-in*, which [`Mask::hide`] replaces later.

use super::{Mask, mask::replace_parts};
use crate::log_tail;

/// The stand-ins for secrets with and without a digit. A fingerprint omits the first, like any word with a digit.
pub(super) const STAND_INS: [&str; 2] = ["\u{1c2}0", "\u{1c2}"];

impl Mask {
    /// Returns `text` with a stand-in in place of each secret.
    pub fn with_stand_ins(&self, text: &str) -> String {
        let [with_digit, without_digit] = STAND_INS;
        let text = replace_parts(text, self.large_files.parts_in(text), without_digit);
        self.texts.iter().fold(text, |text, secret| {
            text.replace(secret, if secret.contains(char::is_numeric) { with_digit } else { without_digit })
        })
    }

    /// Converts an error message to text for a fingerprint: its stable words, and the files that it mentions.
    pub fn cause(&self, message: &str) -> String {
        log_tail::cause_with_files(&self.with_stand_ins(message))
    }

    /// Converts the log lines that explain an exit or a crash to the end of a fingerprint.
    pub fn clauses(&self, lines: &str) -> String {
        let lines = self.with_stand_ins(lines);
        log_tail::fingerprint_clauses(&lines) + &log_tail::message_clause(&lines)
    }
}
