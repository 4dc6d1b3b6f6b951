//! Matches patterns in which `*` stands for any text. They are used for paths, log lines, fingerprints and function
//! names.
//!
//! No other character is special, because these texts are full of `?`, `[` and `\`. Matching takes linear time.

/// Whether a pattern matches the whole text.
pub fn matches(pattern: &str, text: &str) -> bool {
    matches_parts(pattern.split('*'), text)
}

/// Whether the text consists of these parts, with any text between them. A part may contain a literal `*`.
pub fn matches_parts<'a>(mut parts: impl DoubleEndedIterator<Item = &'a str>, text: &str) -> bool {
    let Some(rest) = text.strip_prefix(parts.next().unwrap_or_default()) else { return false };
    match parts.next_back() {
        None => rest.is_empty(),
        Some(last) => rest.strip_suffix(last).and_then(|between| find_parts(parts, between)).is_some(),
    }
}

/// Returns the position at which a pattern first matches within a text. A leading `*` does not move it.
pub fn find(pattern: &str, text: &str) -> Option<usize> {
    find_parts(pattern.split('*'), text)
}

fn find_parts<'a>(parts: impl Iterator<Item = &'a str>, text: &str) -> Option<usize> {
    let mut first = None;
    let mut at = 0;
    for part in parts.filter(|part| !part.is_empty()) {
        at += text[at..].find(part)?;
        first = first.or(Some(at));
        at += part.len();
    }
    first.or(Some(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_whole_match_uses_each_character_once() {
        for pattern in ["a/b?a", "*", "a*", "*a", "a*a", "a**b*a", "*b?*"] {
            assert!(matches(pattern, "a/b?a"), "{pattern}");
        }
        for pattern in ["", "a", "a?b?a", "b*", "*b", "a/b*b?a", "*?*/*"] {
            assert!(!matches(pattern, "a/b?a"), "{pattern}");
        }
        assert!(matches("", "") && matches("*", "") && !matches("a*a", "a"));
    }

    #[test]
    fn a_search_returns_the_position_of_the_first_part() {
        let found = ["b*d", "*c", "", "*", "d*b", "x"].map(|pattern| find(pattern, "abcd"));
        assert_eq!(found, [Some(1), Some(2), Some(0), Some(0), None, None]);
    }
}
