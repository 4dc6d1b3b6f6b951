//! Matches a failure's fingerprint against the pattern of a `known` entry, which is the part before `when`.
//!
//! Most patterns match any substring. A pattern that names a test case must match the whole name, so that an entry for
//! `test_save` does not hide a new bug in `test_save_all`. Release 0.5.0 lacked that rule and used shorter case names,
//! so entries that may have been written for it get looser [`Rules`].

use events::wildcard;

use crate::{cases, text::inline};

/// A pattern that ends with one of these characters is a deliberate prefix of a test case's name.
const PREFIX_ENDS: [char; 7] = ['_', '-', '/', ':', '.', '[', ' '];

/// Precedes the title of a case in Node.js and TAP. A title is free text, in which no other separator counts.
const TITLE_SEPARATOR: &str = " > ";

/// Starts the parameter list in the name of a parameterized test case, as in `test_save[1]`.
const PARAMETERS_START: &str = "[";

/// In a fingerprint `test-passes/RULE/SITE`, a site with one of these prefixes is not the name of a test case. It
/// describes how the test command as a whole failed.
const WHOLE_TEST_PREFIXES: [&str; 3] = ["exit: ", "signal: ", "timeout: "];

/// Release 0.5.0 put this word in place of the case name in the fingerprint of every hanging test. `known` entries
/// written for that release may still use it.
const OLD_HANG_SITE: &str = "timeout";

/// Starts the last clause of a fingerprint, which quotes an error's message. Plans up to release 0.6.0 record none.
const MESSAGE_CLAUSE_START: &str = ": message \"";

/// The part of a `known` entry that is compared with a failure's fingerprint.
#[derive(Clone, Debug)]
pub enum Pattern {
    /// Matches any part of a fingerprint. `*` stands for any text.
    Substring(String),
    /// Has the form `test-passes/RULE/CASE`, and matches the whole name of a test case. It also matches the cases
    /// nested under that name: the parameters and subtests of a test, or the tests in a file or class. `*` stands for
    /// any text.
    TestCase(String),
    /// Matches only this fingerprint, with or without a final clause that quotes a message.
    Exact(String),
}

/// How closely the pattern of a `known` entry matched a fingerprint. A loose match causes a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Match {
    /// The pattern matched the failure that it names.
    Proper,
    /// The pattern matched only by the rules of release 0.5.0, so the failure may be a new bug. Either it matched just
    /// the start of a longer test case name, or it matched a hanging case without mentioning a timeout.
    Loose,
}

/// Selects how strictly a `known` entry must name a test case. Release 0.5.0 was less strict, and entries written for
/// it must keep working.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rules {
    /// The entry must give the whole name of the case.
    Current,
    /// The entry may also give a prefix of the name, or the short name without its package, module or suite. This is
    /// for tests whose cases are still named as in release 0.5.0.
    Old,
    /// The entry may also give the case's short name, without its package, module or suite, or a prefix of that. A
    /// prefix of the full name does not match, because release 0.5.0 never reported that name.
    OldForShortNames,
}

impl Pattern {
    /// Parses a pattern that the user wrote, as either [`Pattern::TestCase`] or [`Pattern::Substring`].
    pub fn parse(text: &str) -> Self {
        if names_test_case(text) { Self::TestCase(text.to_owned()) } else { Self::Substring(text.to_owned()) }
    }

    /// Returns how closely the pattern matches a fingerprint, or `None` if it does not match.
    pub fn match_fingerprint(&self, fingerprint: &str, rules: Rules) -> Option<Match> {
        let (fingerprint, unrelated) = split_unrelated_cases(fingerprint);
        let pattern = match self {
            Self::Exact(expected) => {
                let (expected, escaped) = (split_unrelated_cases(expected).0, inline(fingerprint));
                let rest = fingerprint.strip_prefix(expected).or_else(|| escaped.strip_prefix(expected))?;
                return (rest.is_empty() || rest.starts_with(MESSAGE_CLAUSE_START)).then_some(Match::Proper);
            }
            Self::Substring(pattern) | Self::TestCase(pattern) => split_unrelated_cases(pattern).0,
        };
        let matches_substring = |form: &String| wildcard::find(pattern, form).is_some();
        let matches = |form: &String| match self {
            Self::TestCase(_) => matches_whole_name(pattern, form, &unrelated),
            _ if names_test_case(form) && is_qualified_name(pattern) => {
                matches_whole_name(&format!("*{pattern}"), form, &unrelated)
            }
            _ => matches_substring(form),
        };

        // Users copy entries from the output, which escapes some characters.
        let forms = [fingerprint.to_owned(), inline(fingerprint)];
        // Release 0.6.0 took `GET /users` for a group if there was also a case `GET /users/7`.
        let is_former_group = |form: &String| pattern.strip_suffix(cases::WHOLE_GROUP) == Some(form);
        if forms.iter().any(|form| matches(form) || is_former_group(form)) {
            return Some(Match::Proper);
        }
        if rules == Rules::Current {
            return None;
        }

        // The entry may name the failure as release 0.5.0 reported it.
        let old_forms: Vec<String> = forms.iter().flat_map(|form| old_fingerprints(form)).collect();
        if old_forms.iter().any(matches) {
            let is_intended = !is_hang(fingerprint) || pattern.contains(OLD_HANG_SITE);
            return Some(if is_intended { Match::Proper } else { Match::Loose });
        }

        // Release 0.5.0 also accepted a prefix of a name. That applies to the old names, and to the current name only
        // if that release reported the same one.
        let name_is_unchanged =
            rules == Rules::Old || (old_forms.is_empty() && fingerprint.starts_with(&rule_prefix("fails")));
        let is_prefix =
            old_forms.iter().any(matches_substring) || (name_is_unchanged && forms.iter().any(matches_substring));
        is_prefix.then_some(Match::Loose)
    }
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

/// Whether a fingerprint reports a hanging test case.
pub fn is_hang(fingerprint: &str) -> bool {
    fingerprint.starts_with(&rule_prefix("hangs"))
}

/// Returns `test-passes/RULE/`, the start of the fingerprint of a test that violates `rule`, such as `fails`.
fn rule_prefix(rule: &str) -> String {
    format!("{}/{rule}/", cases::TEST_CHECKER)
}

/// Whether a pattern or fingerprint has the form `test-passes/RULE/CASE`. Returns false for a text that ends in a
/// separator such as `_`, which marks a deliberate prefix, and for a failure outside of any test case.
pub fn names_test_case(text: &str) -> bool {
    let site = text.strip_prefix(cases::TEST_CHECKER).and_then(|rest| rest.splitn(3, '/').nth(2)).unwrap_or_default();
    !site.is_empty() && !site.ends_with(PREFIX_ENDS) && !is_whole_test_failure(site)
}

/// Whether a pattern names a test case together with its file, module or class, as `test_cart.py::test_save` does.
fn is_qualified_name(pattern: &str) -> bool {
    ["::", ".", TITLE_SEPARATOR].iter().any(|separator| pattern.contains(separator)) && !pattern.ends_with(PREFIX_ENDS)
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

/// Returns the other fingerprints that release 0.5.0 may have reported for the same failing or hanging test case, so
/// that `known` entries written for that release still match.
fn old_fingerprints(fingerprint: &str) -> Vec<String> {
    let prefix = rule_prefix("fails");
    // Release 0.5.0 did not know which case hung.
    if is_hang(fingerprint) {
        return vec![format!("{prefix}{OLD_HANG_SITE}")];
    }
    match fingerprint.strip_prefix(&prefix) {
        Some(name) if !is_whole_test_failure(name) => {
            short_names(name).into_iter().map(|short| format!("{prefix}{short}")).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the shorter names that release 0.5.0 may have used for the test case with this full name.
///
/// That release took names from the runner's output, which omits the file and suites (Node.js), the test binary (Rust),
/// the package (Go), or the module and class (unittest). pytest's names were already complete.
fn short_names(name: &str) -> Vec<&str> {
    // `searched` is `name` or a prefix of it, so its offsets are valid in `name`.
    let suffixes_after = |separator: &str, searched: &str| -> Vec<&str> {
        searched.match_indices(separator).map(|(offset, _)| &name[offset + separator.len()..]).collect()
    };
    let first_word = name.split([' ', '[']).next().unwrap_or(name);
    let is_pytest = first_word.contains(".py::") || first_word.ends_with(".py");
    if is_pytest {
        Vec::new()
    } else if name.contains(" > ") {
        // Node.js: `test/cart.js > cart > adds it up`
        suffixes_after(" > ", name)
    } else if first_word.contains('.') {
        // Go and unittest: `shop/cart.TestTotal`, `test_cart.Cart.test_total`
        suffixes_after(".", first_word)
    } else {
        // Rust: `shop tests::total`
        match name.split_once(' ') {
            Some((_, case)) if !case.contains(' ') => vec![case],
            _ => Vec::new(),
        }
    }
}
