//! Matches the part of a `known` entry before its cause against a fingerprint.

use events::wildcard;

use crate::{cases, cli::output::text::inline};

/// Begins the parameters of a case.
const PARAMETERS: &str = "[";

/// The sites of failures that belong to a whole test begin with one of these.
const WHOLE_TEST: [&str; 3] = ["exit: ", "signal: ", "timeout: "];

/// A pattern for fingerprints.
#[derive(Clone, Debug)]
pub enum Pattern {
    /// Matches any part of a fingerprint. `*` stands for any text.
    Part(String),
    /// Has the form `test-passes/RULE/CASE`, and matches the whole name of a case. It also matches the cases within
    /// that one: its parameters and subtests, or the cases of a file or class. `*` stands for any text.
    Case(String),
    /// Matches only this fingerprint.
    Exact(String),
}

/// How a pattern matched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Match {
    /// The pattern matched what it names.
    Proper,
    /// The pattern names a case, and matched only the beginning of a longer name.
    ByPrefix,
}

impl Pattern {
    pub fn parse(text: &str) -> Self {
        if names_a_case(text) { Self::Case(text.to_owned()) } else { Self::Part(text.to_owned()) }
    }

    /// Matches a fingerprint. With `has_old_rules`, it also matches as in release 0.5.0.
    pub fn find(&self, fingerprint: &str, has_old_rules: bool) -> Option<Match> {
        let pattern = match self {
            Self::Exact(own) => return (own == fingerprint).then_some(Match::Proper),
            Self::Part(pattern) | Self::Case(pattern) => pattern,
        };
        // People copy entries from the output, which escapes some characters.
        let mut forms = vec![fingerprint.to_owned(), inline(fingerprint)];
        if has_old_rules {
            forms = forms.iter().flat_map(|form| with_old_forms(form)).collect();
        }
        let matches_a_part = || forms.iter().any(|form| wildcard::find(pattern, form).is_some());
        if matches!(self, Self::Part(_)) {
            return matches_a_part().then_some(Match::Proper);
        }
        if forms.iter().any(|form| matches_whole_name(pattern, form)) {
            return Some(Match::Proper);
        }
        (has_old_rules && matches_a_part()).then_some(Match::ByPrefix)
    }
}

/// Whether a text has the form `test-passes/RULE/CASE`. A text that ends in the middle of a name on purpose does not,
/// and neither does one for a failure outside of any case.
pub fn names_a_case(text: &str) -> bool {
    let site = text.strip_prefix(cases::CHECKER).and_then(|rest| rest.splitn(3, '/').nth(2)).unwrap_or_default();
    !site.is_empty() && !site.ends_with(['_', '-', '/', ':', '.', '[', ' ']) && !is_of_whole_test(site)
}

fn is_of_whole_test(site: &str) -> bool {
    WHOLE_TEST.iter().any(|start| site.starts_with(start))
}

/// Whether a pattern matches the fingerprint of a case, or that of a group around the case.
fn matches_whole_name(pattern: &str, fingerprint: &str) -> bool {
    let ends_a_name = |at: usize| {
        cases::SEPARATORS.iter().chain([&PARAMETERS]).any(|separator| fingerprint[at..].starts_with(separator))
    };
    let ends = fingerprint.char_indices().map(|(at, _)| at).filter(|at| ends_a_name(*at));
    ends.chain([fingerprint.len()]).any(|end| wildcard::matches(pattern, &fingerprint[..end]))
}

/// Returns a fingerprint, and the ones that release 0.5.0 may have given the same failure.
fn with_old_forms(fingerprint: &str) -> Vec<String> {
    let start = format!("{}/fails/", cases::CHECKER);
    // That release did not know which case hangs.
    if fingerprint.starts_with(&format!("{}/hangs/", cases::CHECKER)) {
        return vec![fingerprint.to_owned(), format!("{start}timeout")];
    }
    let name = fingerprint.strip_prefix(&start).filter(|site| !is_of_whole_test(site));
    let short = name.into_iter().flat_map(short_names).map(|short| format!("{start}{short}"));
    std::iter::once(fingerprint.to_owned()).chain(short).collect()
}

/// Returns the name of a case without its leading parts. Release 0.5.0 took names from the runner's output, which
/// leaves out the file and suites (Node.js), the test program (Rust), the package (Go), or the module and class
/// (unittest). pytest's names did not change.
fn short_names(name: &str) -> Vec<&str> {
    let after_each = |separator: &str, within: &str| -> Vec<&str> {
        within.match_indices(separator).map(|(at, _)| &name[at + separator.len()..]).collect()
    };
    let first_word = name.split([' ', '[']).next().unwrap_or(name);
    let is_of_pytest = first_word.contains(".py::") || first_word.ends_with(".py");
    if is_of_pytest {
        Vec::new()
    } else if name.contains(" > ") {
        after_each(" > ", name)
    } else if first_word.contains('.') {
        after_each(".", first_word)
    } else {
        name.split_once(' ').map(|(_, case)| case).filter(|case| !case.contains(' ')).into_iter().collect()
    }
}
