//! A failure in one sentence: the property that was expected, and what happened instead.

use std::fmt;

use crate::{
    any::AnySystem,
    check,
    plan::Nanos,
    result::RunResult,
    run::{Outcome, RunStats},
    system::System,
    verdict::Verdict,
};

/// The two parts of the text about a failure.
pub(crate) struct Sentence {
    /// The property of the checker, if a checker reported the failure.
    pub expected: Option<String>,
    pub happened: String,
}

impl fmt::Display for Sentence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.expected {
            Some(expected) => write!(f, "{expected} {}", self.happened),
            None => f.write_str(&self.happened),
        }
    }
}

/// The sentence for the outcome of a run. Its time counts from the beginning of the plan's steps, as
/// times in plans do.
pub fn sentence<S: System>(outcome: &Outcome) -> String {
    let verdict = &outcome.verdict;
    sentence_of::<S>(&verdict.check, &verdict.fingerprint, &verdict.detail, Some(time(verdict, &outcome.stats)))
}

/// The sentence for the verdict of a checker.
pub fn sentence_of<S: System>(check: &str, fingerprint: &str, detail: &str, at: Option<Nanos>) -> String {
    with_property(check::spec::<S>(check).ok().map(|spec| spec.property), [check, fingerprint, detail], at).to_string()
}

impl AnySystem {
    /// See [`sentence`].
    pub(crate) fn sentence(&self, result: &RunResult) -> String {
        self.sentence_parts(result).to_string()
    }

    pub(crate) fn sentence_parts(&self, result: &RunResult) -> Sentence {
        let verdict @ Verdict { check, fingerprint, detail, .. } = &result.verdict;
        let property = self.checker(check).map(|checker| checker.property);
        with_property(property, [check, fingerprint, detail], Some(time(verdict, &result.stats)))
    }

    /// See [`sentence_of`].
    pub(crate) fn sentence_of(&self, verdict @ [check, ..]: [&str; 3], at: Option<Nanos>) -> String {
        with_property(self.checker(check).map(|checker| checker.property), verdict, at).to_string()
    }
}

fn time(verdict: &Verdict, stats: &RunStats) -> Nanos {
    Nanos::millis(verdict.time_ns.saturating_sub(stats.began_ns) / 1_000_000)
}

fn with_property(property: Option<&str>, [check, fingerprint, detail]: [&str; 3], at: Option<Nanos>) -> Sentence {
    let happened = happened(check, fingerprint, detail);
    let expected = property.map(|property| format!("Expected: {}.", property.trim_end_matches('.')));
    let happened = match property {
        Some(_) => {
            let at = at.map(|at| format!(", at {at}")).unwrap_or_default();
            // A full stop would look like a part of the last line of a listing.
            let end = if happened.contains("\n- ") || happened.contains("\n+ ") { "" } else { "." };
            format!("Instead{at}: {happened}{end}")
        }
        None if check.is_empty() => "The run passed: no checker reported a violation.".to_owned(),
        None => format!("{check}: {happened}."),
    };
    Sentence { expected, happened }
}

/// The number of parts of a detail that the sentence has. Some details list hundreds of regions.
const PARTS_MAX: usize = 3;

/// The detail without the rule and the site in front, which are names of the checker.
pub(crate) fn without_headline<'a>(check: &str, fingerprint: &str, detail: &'a str) -> &'a str {
    let headline = fingerprint.strip_prefix(check).and_then(|rest| rest.strip_prefix('/')).unwrap_or_default();
    detail.strip_prefix(&headline.replacen('/', ": ", 1)).and_then(|rest| rest.strip_prefix(": ")).unwrap_or(detail)
}

/// Returns the first `PARTS_MAX` parts of a detail, without the rule and the site in front. Semicolons separate the
/// parts.
fn happened(check: &str, fingerprint: &str, detail: &str) -> String {
    let detail = without_headline(check, fingerprint, detail);
    let parts: Vec<&str> = detail.trim_end_matches(['.', '\n']).split("; ").collect();
    match parts.get(PARTS_MAX..) {
        Some(more) if !more.is_empty() => format!("{}; and {} more", parts[..PARTS_MAX].join("; "), more.len()),
        _ => parts.join("; "),
    }
}

#[cfg(test)]
mod tests {
    use super::happened;

    #[test]
    fn the_names_of_the_checker_are_left_out() {
        assert_eq!(happened("check", "check/rule/a site", "rule: a site: it broke."), "it broke");
        assert_eq!(happened("check", "check/rule", "rule: it broke"), "it broke");
        assert_eq!(happened("worker-lost", "worker-lost: died", "died"), "died");
    }

    #[test]
    fn a_long_list_is_cut() {
        assert_eq!(happened("check", "check", "a; b; c"), "a; b; c");
        assert_eq!(happened("check", "check", "a; b; c; d; e"), "a; b; c; and 2 more");
    }
}
