//! Extracts file names from log lines for fingerprints, and masks the parts that differ from run to run.
//!
//! `stable_cause` drops quoted text and every word that contains a digit, so errors about different files would share a
//! fingerprint. The names are added as a separate clause at the end, so that existing `known` entries and saved plans
//! still match the text before it.

use super::log_message;

/// The maximum number of file names in a fingerprint. A rename involves two files. A line with more names is a list,
/// whose length varies between runs.
const NAMES_MAX: usize = 2;

/// The lengths that are accepted for a file extension, such as `log` or `manifest`.
const EXTENSION_CHARS: std::ops::RangeInclusive<usize> = 2..=8;

/// The minimum length at which a word of only the letters `a` to `f` is taken for a hexadecimal number.
const HEX_CHARS_MIN: usize = 4;

/// Returns a fingerprint clause such as `: file base/#/#`, which keeps errors about different files apart. It contains
/// the masked file names in the log lines `text` that `stable_cause` drops, because they are quoted or contain a digit.
/// Returns an empty string if there are none.
pub fn file_clause(text: &str) -> String {
    let mut names: Vec<String> = Vec::new();
    for line in text.lines().map(log_message) {
        let mut previous_word = "";
        for (index, segment) in line.split('"').enumerate() {
            let is_quoted = index % 2 == 1;
            for word in segment.split(|c: char| c.is_whitespace() || "'`()[]{}<>=,;\\".contains(c)) {
                let word = word.trim_end_matches([':', '.']);
                let is_dropped_from_cause = is_quoted || word.contains(char::is_numeric);
                if is_dropped_from_cause && is_file_name(word, previous_word) {
                    let name = mask_file_name(word);
                    if name.contains(char::is_alphabetic) && !names.contains(&name) {
                        names.push(name);
                    }
                }
                if !word.is_empty() {
                    previous_word = word;
                }
            }
        }
    }

    names.truncate(NAMES_MAX);
    if names.is_empty() { String::new() } else { format!(": file {}", names.join(" ")) }
}

/// Guesses whether `word` is a file name: it is a path, has an extension or a counter as in `MANIFEST-000019`, or
/// follows the word "file". Addresses, URLs and source locations are rejected, because they contain a colon.
fn is_file_name(word: &str, previous_word: &str) -> bool {
    let (stem, suffix) = word.rsplit_once(['.', '-']).unwrap_or_default();
    let has_extension = word[stem.len()..].starts_with('.')
        && EXTENSION_CHARS.contains(&suffix.len())
        && suffix.chars().all(|c| c.is_ascii_lowercase());
    let has_counter = stem.contains(char::is_alphabetic) && suffix.starts_with("00");
    // A rate such as `12MB/s` is not a path.
    let is_path = word.contains('/') && !word.starts_with(char::is_numeric);

    let looks_like_file = is_path || has_extension || has_counter || previous_word.eq_ignore_ascii_case("file");
    looks_like_file && word.chars().all(|c| c.is_alphanumeric() || "/._-+~@".contains(c))
}

/// Replaces the numbers, hashes and random letters in a file name with `#`. For example, `wal-12.log` becomes
/// `wal-#.log`, and `seg7` becomes `seg#`.
fn mask_file_name(name: &str) -> String {
    let mut masked = String::new();
    for piece in name.split_inclusive(|c: char| !c.is_alphanumeric()) {
        let token = piece.trim_end_matches(|c: char| !c.is_alphanumeric());
        let separator = &piece[token.len()..];
        masked.push_str(&mask_token(token));
        masked.push_str(separator);
    }
    masked
}

/// Masks one alphanumeric part of a file name. It becomes `#` if it looks like a number, a hash or random letters.
/// Otherwise, only a trailing number is replaced.
fn mask_token(token: &str) -> String {
    let stem = token.trim_end_matches(char::is_numeric);
    let ends_with_number = stem.len() < token.len();
    let is_hex = token.chars().all(|c| c.is_ascii_hexdigit()) && (ends_with_number || token.len() >= HEX_CHARS_MIN);
    let is_mixed_case = stem.contains(char::is_lowercase) && stem.chars().skip(1).any(char::is_uppercase);

    if is_hex || is_mixed_case || stem.contains(char::is_numeric) {
        "#".to_owned()
    } else if ends_with_number {
        format!("{stem}#")
    } else {
        token.to_owned()
    }
}
