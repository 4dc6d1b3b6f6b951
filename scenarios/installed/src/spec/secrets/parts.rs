//! Finds the long parts of a secret that remain when a program shortens, slices or wraps it.
//!
//! A secret may contain ordinary words, and some hidden values are not secrets at all, such as the name of a branch.
//! Hiding those words everywhere would rename test cases. So a part of medium length needs a second reason.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The fewest bytes of a part that is hidden if it looks random, or if it is next to a mark of omitted text.
const PART_BYTES_MIN: usize = 8;

/// From this length on, every part of a declared secret is hidden.
const LONG_BYTES_MIN: usize = 12;

/// Every part of [`PART_BYTES_MIN`] bytes contains a whole chunk of this size, so the search looks only for chunks.
const CHUNK_BYTES: usize = PART_BYTES_MIN / 2;

/// A value whose long parts are hidden.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Secret {
    pub value: String,
    /// Whether its name or its place says that it is a secret. Otherwise it only looks like one.
    pub is_declared: bool,
}

impl Secret {
    /// Returns the byte ranges of a text that show a long part of this secret. They may overlap.
    pub fn parts_in(&self, text: &str) -> Vec<Range<usize>> {
        let secret = self.value.as_str();
        let mut parts = Vec::new();
        for start in (0..secret.len()).step_by(CHUNK_BYTES).filter(|start| start + CHUNK_BYTES <= secret.len()) {
            let start_of_chunk = (start..secret.len()).find(|at| secret.is_char_boundary(*at)).unwrap_or(secret.len());
            let end_of_chunk = (start + CHUNK_BYTES..).find(|at| secret.is_char_boundary(*at)).unwrap_or(secret.len());
            let chunk = &secret[start_of_chunk..end_of_chunk];
            // `contains` is much faster than `match_indices`, and most texts have no part.
            if chunk.is_empty() || !text.contains(chunk) {
                continue;
            }
            for (at, _) in text.match_indices(chunk) {
                let before = common_bytes(text[..at].chars().rev(), secret[..start_of_chunk].chars().rev());
                let after = common_bytes(text[at..].chars(), secret[start_of_chunk..].chars());
                let part = at - before..at + after;
                if self.is_revealed_by(text, &part) {
                    parts.push(part);
                }
            }
        }
        parts
    }

    fn is_revealed_by(&self, text: &str, part: &Range<usize>) -> bool {
        let is_long = self.is_declared && part.len() >= LONG_BYTES_MIN;
        part.len() >= PART_BYTES_MIN && (is_long || looks_random(&text[part.clone()]) || is_next_to_cut(text, part))
    }
}

/// Returns the length of the common start of two texts.
fn common_bytes(one: impl Iterator<Item = char>, other: impl Iterator<Item = char>) -> usize {
    one.zip(other).take_while(|(one, other)| one == other).map(|(c, _)| c.len_utf8()).sum()
}

/// Whether letters and digits alternate more often than in a name such as `sha256`.
fn looks_random(part: &str) -> bool {
    let switches = |pair: &&[u8]| {
        pair.iter().all(u8::is_ascii_alphanumeric) && pair[0].is_ascii_digit() != pair[1].is_ascii_digit()
    };
    part.as_bytes().windows(2).filter(switches).count() >= 3
}

/// Whether a runner omitted text next to a part. pytest writes `head...tail`, and unittest `head[20 chars]tail`.
fn is_next_to_cut(text: &str, part: &Range<usize>) -> bool {
    let (before, after) = (&text[..part.start], &text[part.end..]);
    let follows_cut = ["...", "…", " chars]"].iter().any(|mark| before.ends_with(mark));
    let after_count = after.strip_prefix('[').map(|rest| rest.trim_start_matches(|c: char| c.is_ascii_digit()));
    let precedes_cut = after.starts_with("...")
        || after.starts_with('…')
        || after_count.is_some_and(|rest| rest.starts_with(" chars]"));
    follows_cut || precedes_cut
}
