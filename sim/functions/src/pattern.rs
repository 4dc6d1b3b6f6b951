//! Matches function names against patterns, and suggests similar names if a pattern matches nothing.

use std::collections::BTreeSet;

use crate::{Function, Role, names::PART};

/// The most suggestions, and the least similarity of one.
const NEAR_MAX: usize = 3;
const SIMILARITY_MIN: f64 = 0.6;

/// Whether a pattern matches the whole name. `*` stands for any text, except in Go's `(*Type)` and C++'s `operator*`.
pub fn matches(pattern: &str, name: &str) -> bool {
    matcher(pattern)(name)
}

/// Splits a pattern once, because a plan may compare dozens of patterns with 100,000 names.
fn matcher(pattern: &str) -> impl Fn(&str) -> bool {
    let is_literal = |before: &str| before.ends_with('(') || before.ends_with("::operator");
    let mut parts = Vec::new();
    let mut begin = 0;
    for (star, _) in pattern.match_indices('*').filter(|(at, _)| !is_literal(&pattern[..*at])) {
        parts.push(&pattern[begin..star]);
        begin = star + 1;
    }
    parts.push(&pattern[begin..]);
    move |name| match parts[..] {
        [whole] => whole == name,
        _ => events::wildcard::matches_parts(parts.iter().copied(), name),
    }
}

/// A word that every symbol of C++ or Rust contains if the pattern matches its name. Symbols of C++ abbreviate
/// operators and parts of `std`, and a `*` may stand for those. None of them has two underscores.
pub(crate) fn word_in_symbols(pattern: &str) -> Option<&str> {
    let is_of_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let is_plain = pattern.chars().all(|c| is_of_word(c) || c == ':') && !pattern.contains("std::");
    pattern.rsplit(|c| !is_of_word(c)).next().filter(|word| is_plain || word.matches('_').count() >= 2)
}

/// For each function of a file, the name by which a step with this pattern waits for it.
///
/// A plan counts entries, so its pattern must not gain functions. A pattern that is a spelling therefore selects only
/// the functions with that spelling, and only a pattern that ends with `.part` selects a part.
pub fn select<'a>(pattern: &str, functions: &'a [Function]) -> Vec<Option<&'a str>> {
    let is_spelling = functions.iter().flat_map(|function| &function.spellings).any(|it| it == pattern);
    let matches = matcher(pattern);
    let name = |function: &'a Function| {
        let names = function.names.iter().filter(|_| !is_spelling && function.role != Role::Wrapper);
        let found = names.chain(&function.spellings).find(|name| matches(name))?;
        (function.role != Role::Part || pattern.ends_with(PART)).then_some(found.as_str())
    };
    functions.iter().map(name).collect()
}

/// Says how calls can pass by the entries that a pattern selects, and what to wait for instead.
pub fn detour(pattern: &str, functions: &[Function]) -> Option<String> {
    let matches = matcher(pattern);
    let whole_of = |part: &'_ String| part.strip_suffix(PART).is_some_and(&matches);
    functions.iter().find_map(|function| {
        let name = function.names.first()?;
        let mut all = function.names.iter().chain(&function.spellings);
        match function.role {
            Role::Part if all.any(whole_of) => Some(format!(
                "the compiler has inlined the beginning of `{}` into its callers, so wait for the rest, `{name}`",
                name.trim_end_matches(PART)
            )),
            Role::Wrapper if name != pattern && function.spellings.iter().any(|it| it == pattern) => {
                Some(format!("`{pattern}` is only a wrapper that the compiler has made, so wait for `{name}`"))
            }
            _ => None,
        }
    })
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
    use crate::names;

    #[test]
    fn only_a_plain_pattern_rules_out_symbols() {
        let patterns = ["db::Log::append", "append", "db::*", "db::operator()", "std::allocator::allocator", "a+0x1@f"];
        assert_eq!(patterns.map(word_in_symbols), [Some("append"), Some("append"), None, None, None, None]);
        assert_eq!(word_in_symbols("std::panicking::*panic_with_hook"), Some("panic_with_hook"));
    }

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
    fn a_pattern_of_an_earlier_release_gains_no_function() {
        let symbols = ["_ZN3Log4nameEi", "_ZN3Log4nameB5cxx11Ev", "flush", "flush.part.0"];
        let all = symbols.map(|it| names::function(0, 0, names::readable(it).into_iter().collect(), None, false));
        let selected = |pattern| select(pattern, &all).iter().map(|it| u8::from(it.is_some())).collect::<Vec<_>>();
        assert_eq!([selected("Log::name"), selected("Log::name[abi:cxx11]")], [[1, 0, 0, 0], [0, 1, 0, 0]]);
        assert_eq!([selected("flush*"), selected("flush.part")], [[0, 0, 1, 0], [0, 0, 0, 1]]);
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
