//! Matches a failure's fingerprint against the pattern of a `known` entry, which is the part before `when`.
//!
//! Most patterns match any sequence of whole words. A pattern that names a test case must match the whole name, so that
//! an entry for `test_save` does not hide a new bug in `test_save_all`.

use events::wildcard;

use crate::{cases, text::inline, verdict::PLACE_CLAUSE_START};

/// A pattern that ends with one of these characters is a deliberate prefix of a test case's name.
const PREFIX_ENDS: [char; 7] = ['_', '-', '/', ':', '.', '[', ' '];

/// Precedes the title of a case in Node.js and TAP. A title is free text, in which no other separator counts.
const TITLE_SEPARATOR: &str = " > ";

/// Starts the parameter list in the name of a parameterized test case, as in `test_save[1]`.
const PARAMETERS_START: &str = "[";

/// In a fingerprint `test-passes/RULE/SITE`, a site with one of these prefixes is not the name of a test case. It
/// describes how the test command as a whole failed.
const WHOLE_TEST_PREFIXES: [&str; 3] = ["exit: ", "signal: ", "timeout: "];

/// Starts the last clause of a fingerprint, which quotes an error's message. Plans up to release 0.6.0 record none.
const MESSAGE_CLAUSE_START: &str = ": message \"";

/// The start of the fingerprint for a server's exit or panic, and the headline that precedes the machine for an exit.
const SERVER_CHECKER: &str = "programs-go-on/";
const SERVER_ENDED: &str = "the program ended by itself: ";

/// The part of a `known` entry that is compared with a failure's fingerprint.
#[derive(Clone, Debug)]
pub enum Pattern {
    /// Matches any words of a fingerprint, but must not end inside the name of a test case. `*` stands for any text.
    Substring(String),
    /// Has the form `test-passes/RULE/CASE`, and matches the whole name of a test case. It also matches the cases
    /// nested under that name: the parameters and subtests of a test, or the tests in a file or class. `*` stands for
    /// any text.
    TestCase(String),
    /// Matches only this fingerprint, with or without a final clause that quotes a message or names a place.
    Exact(String),
}

impl Pattern {
    /// Parses a pattern that the user wrote, as either [`Pattern::TestCase`] or [`Pattern::Substring`].
    pub fn parse(text: &str) -> Self {
        if names_test_case(text) { Self::TestCase(text.to_owned()) } else { Self::Substring(text.to_owned()) }
    }

    /// Whether the pattern matches a fingerprint.
    pub fn matches(&self, fingerprint: &str) -> bool {
        let (fingerprint, unrelated) = split_unrelated_cases(fingerprint);
        let pattern = match self {
            Self::Exact(expected) => {
                let (expected, escaped) = (split_unrelated_cases(expected).0, inline(fingerprint));
                let rest = fingerprint.strip_prefix(expected).or_else(|| escaped.strip_prefix(expected));
                let is_clause =
                    |rest: &str| [MESSAGE_CLAUSE_START, PLACE_CLAUSE_START].iter().any(|it| rest.starts_with(it));
                return rest.is_some_and(|rest| rest.is_empty() || is_clause(rest));
            }
            Self::Substring(pattern) | Self::TestCase(pattern) => split_unrelated_cases(pattern).0,
        };
        let matches = |form: &String| match self {
            Self::TestCase(_) => matches_whole_name(pattern, form, &unrelated),
            _ if names_test_case(form) && !pattern.ends_with(PREFIX_ENDS) => {
                matches_whole_name(&format!("*{pattern}"), form, &unrelated)
            }
            _ if names_test_case(form) => wildcard::find(pattern, form).is_some(),
            _ => wildcard::find(&delimit_words(pattern, true), &delimit_words(form, false)).is_some(),
        };

        // Users copy entries from the output, which escapes some characters.
        let forms = [fingerprint.to_owned(), inline(fingerprint)];
        // Release 0.6.0 took `GET /users` for a group if there was also a case `GET /users/7`.
        let is_former_group = |form: &String| pattern.strip_suffix(cases::WHOLE_GROUP) == Some(form);
        forms.iter().any(|form| matches(form) || is_former_group(form))
    }

    /// Whether the pattern fails to match only because it gives just a part of a word, or of a test case's name.
    pub fn names_part_of_word(&self, fingerprint: &str) -> bool {
        let (Self::Substring(pattern) | Self::TestCase(pattern)) = self else { return false };
        let prefix = format!("{}/fails/", cases::TEST_CHECKER);
        let part = pattern.split_once("fails/").map_or(pattern.as_str(), |(_, name)| name);
        let has_part = fingerprint.strip_prefix(&prefix).is_some_and(|name| name.contains(part));
        (has_part || wildcard::find(pattern, fingerprint).is_some()) && !self.matches(fingerprint)
    }

    /// Whether the pattern matches the start of a fingerprint, which different bugs share: the checker and its rule,
    /// and for an exit or a panic everything before the reason.
    pub fn matches_shared_part(&self, fingerprint: &str) -> bool {
        let first_word = fingerprint.split(' ').next().unwrap_or_default();
        let rule_end = first_word.match_indices('/').nth(1).map_or(first_word.len(), |(slash, _)| slash + 1);
        let site = &fingerprint[rule_end..];
        let mut details = site;
        if fingerprint.starts_with(SERVER_CHECKER) {
            let after_headline = site.strip_prefix(SERVER_ENDED).unwrap_or(site);
            let after_machine = after_headline.split_once(": ").map_or(after_headline, |(_, rest)| rest);
            details = after_machine.strip_prefix("exit: ").unwrap_or(after_machine);
        }
        self.matches(&fingerprint[..fingerprint.len() - details.len()])
    }
}

/// Puts a control character at both ends of each word, so that a search finds only whole words. In a pattern, a word
/// next to a `*` may go on.
fn delimit_words(text: &str, is_pattern: bool) -> String {
    let is_word = |c: Option<char>| c.is_some_and(|c| c.is_alphanumeric() || matches!(c, '-' | '_'));
    let mut delimited = String::new();
    let mut previous = None;
    for next in text.chars().map(Some).chain([None]) {
        let is_at_wildcard = is_pattern && [previous, next].contains(&Some('*'));
        if is_word(previous) != is_word(next) && !is_at_wildcard {
            delimited.push('\u{1}');
        }
        delimited.extend(next);
        previous = next;
    }
    delimited
}

/// Splits a text into the part before its [`cases::NOT_PART_OF`] clauses, and the names in those clauses.
fn split_unrelated_cases(mut text: &str) -> (&str, Vec<&str>) {
    let mut names = Vec::new();
    while let Some((start, name)) = text.strip_suffix(')').and_then(|text| text.rsplit_once(cases::NOT_PART_OF))
        && start.contains(name)
    {
        names.push(name);
        text = start;
    }
    (text, names)
}

/// Whether a pattern or fingerprint has the form `test-passes/RULE/CASE`. Returns false for a text that ends in a
/// separator such as `_`, which marks a deliberate prefix, and for a failure outside of any test case.
pub fn names_test_case(text: &str) -> bool {
    let site = text.strip_prefix(cases::TEST_CHECKER).and_then(|rest| rest.splitn(3, '/').nth(2)).unwrap_or_default();
    !site.is_empty() && !site.ends_with(PREFIX_ENDS) && !is_whole_test_failure(site)
}

/// Whether the last part of a fingerprint `test-passes/RULE/SITE` describes an exit, signal or timeout of the whole
/// test command, instead of naming a test case.
fn is_whole_test_failure(site: &str) -> bool {
    WHOLE_TEST_PREFIXES.iter().any(|prefix| site.starts_with(prefix))
}

/// Whether a pattern matches a test case's entire fingerprint, or its start up to a separator in the case name. The
/// latter lets an entry name a file, class or parameterized test that contains the case, but none of the `unrelated`
/// cases.
fn matches_whole_name(pattern: &str, fingerprint: &str, unrelated: &[&str]) -> bool {
    let unrelated: Vec<String> = unrelated.iter().flat_map(|name| [(*name).to_owned(), inline(name)]).collect();
    let is_separator_at = |offset: &usize| {
        let (start, rest) = fingerprint.split_at(*offset);
        if start.splitn(3, '/').nth(2).is_some_and(|name| unrelated.iter().any(|other| other == name)) {
            return false;
        }
        if start.contains(TITLE_SEPARATOR) {
            return rest.starts_with(TITLE_SEPARATOR);
        }
        // The names of Go's subtests, and the titles in a flat report, are free text.
        let is_flat = !fingerprint.contains("::") && !fingerprint.contains(TITLE_SEPARATOR);
        if is_flat && start.split_once(".Test").is_some_and(|(_, name)| name.contains('/')) {
            return rest.starts_with('/');
        }
        if is_flat && start.contains(' ') && rest.starts_with('/') {
            return false;
        }
        cases::SEPARATORS.iter().chain([&PARAMETERS_START]).any(|separator| rest.starts_with(separator))
    };
    let separator_offsets = fingerprint.char_indices().map(|(offset, _)| offset).filter(is_separator_at);
    separator_offsets.chain([fingerprint.len()]).any(|end| wildcard::matches(pattern, &fingerprint[..end]))
}
