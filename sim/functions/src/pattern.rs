//! Patterns of names, and suggestions for a pattern without a match.

use std::collections::BTreeSet;

/// The most suggestions, and the least similarity of one.
const NEAR_MAX: usize = 3;
const SIMILARITY_MIN: f64 = 0.6;

/// Whether a pattern matches the whole name. `*` stands for any text, except in Go's `(*Type)` and C++'s `operator*`.
pub fn matches(pattern: &str, name: &str) -> bool {
    let is_literal = |before: &str| before.ends_with('(') || before.ends_with("::operator");
    let mut stars = pattern.match_indices('*').map(|(at, _)| at).filter(|at| !is_literal(&pattern[..*at]));
    let Some(mut last) = stars.next() else { return pattern == name };
    let Some(mut rest) = name.strip_prefix(&pattern[..last]) else { return false };
    for star in stars {
        let Some((_, behind)) = rest.split_once(&pattern[last + 1..star]) else { return false };
        (rest, last) = (behind, star);
    }
    rest.ends_with(&pattern[last + 1..])
}

/// The names that are most like a pattern. The last word counts most, because people leave out or guess the others.
pub fn near<'a>(pattern: &str, names: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let last_word = |name: &str| {
        let mut words = name.split(|c: char| !c.is_alphanumeric() && c != '_');
        words.rfind(|word| !word.is_empty()).unwrap_or_default().to_lowercase()
    };
    let parameters = pattern.rfind('(').filter(|_| pattern.ends_with(')'));
    let wanted = last_word(&pattern[..parameters.unwrap_or(pattern.len())]);
    let similarity = |name: &'a str| {
        let of_word = strsim::normalized_damerau_levenshtein(&wanted, &last_word(name));
        (of_word >= SIMILARITY_MIN).then(|| (of_word + strsim::sorensen_dice(pattern, name) / 10.0, name))
    };
    let mut all: Vec<(f64, &str)> = names.collect::<BTreeSet<_>>().into_iter().filter_map(similarity).collect();
    all.sort_by(|one, other| other.0.total_cmp(&one.0));
    all.into_iter().take(NEAR_MAX).map(|(_, name)| name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_is_any_text_except_in_a_receiver() {
        assert!(matches("K::operator*", "K::operator*") && !matches("K::operator*", "K::operator+"));
        let name = "mvcc.(*readView).Range";
        for pattern in [name, "*", "*.Range", "mvcc.*", "*(*readView)*", "m*read*R*e"] {
            assert!(matches(pattern, name), "{pattern}");
        }
        for pattern in ["", "Range", "mvcc.(*View).Range", "*.Rang", "*Range*Range"] {
            assert!(!matches(pattern, name), "{pattern}");
        }
    }

    #[test]
    fn the_last_word_finds_near_names() {
        let names = || ["wal.(*WAL).cut", "server.applySnapshot", "server.apply", "raft.applySnapshot"].into_iter();
        assert_eq!(near("raft.aplySnapshot", names()), ["raft.applySnapshot", "server.applySnapshot"]);
        assert_eq!(near("cut", names()), ["wal.(*WAL).cut"]);
        assert_eq!(near("cut(int)", names()), ["wal.(*WAL).cut"]);
        assert!(near("defragment", names()).is_empty());
    }
}
