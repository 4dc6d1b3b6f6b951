//! Matches the part of a `known` entry before its cause against a fingerprint.

use events::wildcard;

use crate::{cases, cli::output::text::inline};

/// Begins the parameters of a case.
const PARAMETERS: &str = "[";

/// The sites of failures that belong to a whole test begin with one of these.
const WHOLE_TEST: [&str; 3] = ["exit: ", "signal: ", "timeout: "];

/// The site that release 0.5.0 gave to every hang.
const TIMEOUT: &str = "timeout";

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
    /// The pattern names a case, and matched only the beginning of a longer name. Or it matched a case that hangs
    /// without naming a timeout. Either may be a new bug.
    Loose,
}

/// The rules by which a pattern matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rules {
    /// Only whole names match.
    Current,
    /// The rules of release 0.5.0, for cases that still have the names which that release gave them.
    Old,
    /// The same rules for cases with full names. A prefix matches only the short name, because release 0.5.0 never
    /// had the full one.
    OldForShortNames,
}

impl Pattern {
    pub fn parse(text: &str) -> Self {
        if names_a_case(text) { Self::Case(text.to_owned()) } else { Self::Part(text.to_owned()) }
    }

    /// Matches a fingerprint.
    pub fn find(&self, fingerprint: &str, rules: Rules) -> Option<Match> {
        let pattern = match self {
            Self::Exact(own) => return (own == fingerprint).then_some(Match::Proper),
            Self::Part(pattern) | Self::Case(pattern) => pattern,
        };
        // People copy entries from the output, which escapes some characters.
        let forms = [fingerprint.to_owned(), inline(fingerprint)];
        let matches_a_part = |form: &String| wildcard::find(pattern, form).is_some();
        let matches = |form: &String| match self {
            Self::Case(_) => matches_whole_name(pattern, form),
            _ => matches_a_part(form),
        };
        if forms.iter().any(matches) {
            return Some(Match::Proper);
        }
        if rules == Rules::Current {
            return None;
        }
        let old_forms = Vec::from_iter(forms.iter().flat_map(|form| old_forms(form)));
        if old_forms.iter().any(matches) {
            let is_meant = !is_hang(fingerprint) || pattern.contains(TIMEOUT);
            return Some(if is_meant { Match::Proper } else { Match::Loose });
        }
        let is_old_name = rules == Rules::Old || old_forms.is_empty() && fingerprint.starts_with(&start_of("fails"));
        let is_prefix = old_forms.iter().any(matches_a_part) || is_old_name && forms.iter().any(matches_a_part);
        is_prefix.then_some(Match::Loose)
    }
}

/// Whether a fingerprint is that of a case that hangs.
pub fn is_hang(fingerprint: &str) -> bool {
    fingerprint.starts_with(&start_of("hangs"))
}

/// Returns the beginning of the fingerprints of a rule.
fn start_of(rule: &str) -> String {
    format!("{}/{rule}/", cases::CHECKER)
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

/// Returns the other fingerprints that release 0.5.0 may have given the same failure.
fn old_forms(fingerprint: &str) -> Vec<String> {
    let start = start_of("fails");
    // That release did not know which case hangs.
    if is_hang(fingerprint) {
        return vec![format!("{start}{TIMEOUT}")];
    }
    let name = fingerprint.strip_prefix(&start).filter(|site| !is_of_whole_test(site));
    name.into_iter().flat_map(short_names).map(|short| format!("{start}{short}")).collect()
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
