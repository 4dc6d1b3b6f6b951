//! Finds the long substrings (*parts*) of a secret that remain in output when a program shortens, slices or wraps it.
//!
//! A secret may contain ordinary words, and some masked values are not secrets at all, such as the name of a branch.
//! Masking those words everywhere would change the names of test cases. So a part of medium length is masked only if
//! it also looks random, or is next to a sign that text was omitted.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The minimum length of a substring of a secret that is masked. At this length, it must also look random, or be next
/// to a sign of omitted text such as `...`.
const PART_BYTES_MIN: usize = 8;

/// The length from which any substring of a secret is masked, whatever it looks like. This applies only if a variable's
/// name or a file's location marks the value as a secret.
pub(super) const LONG_PART_BYTES_MIN: usize = 12;

/// The size of the consecutive chunks into which a secret is split for searching. Every substring of [`PART_BYTES_MIN`]
/// bytes contains a whole chunk, so it is enough to find the chunks and extend each match.
const CHUNK_BYTES: usize = PART_BYTES_MIN / 2;

/// A value to keep out of a run's output. Its long substrings are masked too.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Secret {
    pub value: String,
    /// Whether its variable's name or its location in `/run/secrets` marks it as a secret. Otherwise it merely looks
    /// like one, and fewer of its substrings are masked.
    pub is_declared: bool,
}

impl Secret {
    /// Returns the byte ranges of `text` that reveal a long substring of this secret. They may overlap or repeat.
    pub fn parts_in(&self, text: &str) -> Vec<Range<usize>> {
        let secret = self.value.as_str();
        let mut parts = Vec::new();
        for offset in (0..secret.len()).step_by(CHUNK_BYTES).filter(|offset| offset + CHUNK_BYTES <= secret.len()) {
            let chunk_start = next_char_boundary(secret, offset);
            let chunk_end = next_char_boundary(secret, offset + CHUNK_BYTES);
            let chunk = &secret[chunk_start..chunk_end];
            // `contains` is much faster than `match_indices`, and most texts contain no chunk.
            if chunk.is_empty() || !text.contains(chunk) {
                continue;
            }

            // Extend each match in both directions, for as long as the text agrees with the secret.
            for (found, _) in text.match_indices(chunk) {
                let before = common_prefix_bytes(text[..found].chars().rev(), secret[..chunk_start].chars().rev());
                let after = common_prefix_bytes(text[found..].chars(), secret[chunk_start..].chars());
                let part = found - before..found + after;
                if self.should_mask(text, &part) {
                    parts.push(part);
                }
            }
        }
        parts
    }

    /// Whether the range `part` of `text`, which matches a substring of this secret, reveals enough of it to be masked.
    fn should_mask(&self, text: &str, part: &Range<usize>) -> bool {
        let is_long = self.is_declared && part.len() >= LONG_PART_BYTES_MIN;
        part.len() >= PART_BYTES_MIN
            && (is_long || looks_random(&text[part.clone()]) || is_next_to_omission(text, part))
    }
}

/// Returns the first character boundary of `text` at or after the byte offset `from`.
fn next_char_boundary(text: &str, from: usize) -> usize {
    (from..text.len()).find(|offset| text.is_char_boundary(*offset)).unwrap_or(text.len())
}

/// Returns the length in bytes of the common prefix of two sequences of characters.
fn common_prefix_bytes(left: impl Iterator<Item = char>, right: impl Iterator<Item = char>) -> usize {
    left.zip(right).take_while(|(left, right)| left == right).map(|(c, _)| c.len_utf8()).sum()
}

/// Whether a text switches between letters and digits at least three times. Random tokens do, but names such as
/// `sha256` don't.
fn looks_random(part: &str) -> bool {
    let is_switch = |pair: &&[u8]| {
        pair.iter().all(u8::is_ascii_alphanumeric) && pair[0].is_ascii_digit() != pair[1].is_ascii_digit()
    };
    part.as_bytes().windows(2).filter(is_switch).count() >= 3
}

/// Whether a test runner omitted text directly before or after the range `part` of `text`. pytest shortens a long value
/// to `head...tail`, and unittest to `head[20 chars]tail`.
fn is_next_to_omission(text: &str, part: &Range<usize>) -> bool {
    let before = &text[..part.start];
    let follows_omission = ["...", "…", " chars]"].iter().any(|marker| before.ends_with(marker));

    let after = &text[part.end..];
    let after_count = after.strip_prefix('[').map(|rest| rest.trim_start_matches(|c: char| c.is_ascii_digit()));
    let precedes_omission = after.starts_with("...")
        || after.starts_with('…')
        || after_count.is_some_and(|rest| rest.starts_with(" chars]"));

    follows_omission || precedes_omission
}
