//! Summarizes a failure for people, in the form `Expected: <property>. Instead, at <time>: <what happened>.`

use std::fmt;

use crate::{any::AnySystem, outcome::Outcome, plan::Nanos, run::RunStats, verdict::Verdict};

/// The maximum number of semicolon-separated parts of a failure's detail that its summary shows. Some details list
/// hundreds of regions.
const DETAIL_PARTS_MAX: usize = 3;

/// A failure's summary, in two parts so that the HTML report can style them differently.
pub(crate) struct Sentence {
    /// The part that states the checker's property: `Expected: …`. `None` if no checker reported the failure.
    pub expected: Option<String>,
    /// The part that states what went wrong, such as `Instead, at 1.2s: …`.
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

impl AnySystem {
    /// Summarizes the result of a run: the property that was expected, and what happened instead.
    pub(crate) fn sentence(&self, result: &Outcome) -> String {
        self.sentence_parts(result).to_string()
    }

    /// Summarizes the result of a run, keeping the expected property apart from what happened instead.
    pub(crate) fn sentence_parts(&self, result: &Outcome) -> Sentence {
        let Verdict { check, fingerprint, detail, .. } = &result.verdict;
        let property = self.checker(check).map(|checker| checker.property);
        let at = failure_time(&result.verdict, &result.stats);
        let mut sentence = Sentence::new(property, check, fingerprint, detail, Some(at));
        for hint in &result.hints {
            sentence.happened.extend(["\n", hint]);
        }
        sentence
    }

    /// Summarizes a failure from its checker, fingerprint and detail, and its time if that is known.
    pub(crate) fn sentence_of(&self, [check, fingerprint, detail]: [&str; 3], at: Option<Nanos>) -> String {
        let property = self.checker(check).map(|checker| checker.property);
        Sentence::new(property, check, fingerprint, detail, at).to_string()
    }
}

impl Sentence {
    /// Builds a summary from the fields of a verdict. `property` is the guarantee that the checker named `check` tests,
    /// or `None` if there is no such checker, as for a pass or a lost worker.
    fn new(property: Option<&str>, check: &str, fingerprint: &str, detail: &str, at: Option<Nanos>) -> Self {
        let detail = shorten_detail(check, fingerprint, detail);
        let Some(property) = property else {
            let happened = if check.is_empty() {
                "The run passed: no checker reported a violation.".to_owned()
            } else {
                format!("{check}: {detail}.")
            };
            return Self { expected: None, happened };
        };

        let at = at.map(|at| format!(", at {at}")).unwrap_or_default();
        // After a diff, a full stop would look like part of its last line.
        let has_diff = detail.contains("\n- ") || detail.contains("\n+ ");
        let full_stop = if has_diff { "" } else { "." };
        Self {
            expected: Some(format!("Expected: {}.", property.trim_end_matches('.'))),
            happened: format!("Instead{at}: {detail}{full_stop}"),
        }
    }
}

/// Returns the time of a verdict since the plan's steps began, rounded down to milliseconds.
fn failure_time(verdict: &Verdict, stats: &RunStats) -> Nanos {
    Nanos::millis(verdict.time_ns.saturating_sub(stats.began_ns) / 1_000_000)
}

/// Returns a verdict's detail (its message) without the `rule: site: ` prefix, because those are the checker's internal
/// names. The two names are taken from the fingerprint, which has the form `check/rule/site`.
pub(crate) fn strip_rule_prefix<'a>(check: &str, fingerprint: &str, detail: &'a str) -> &'a str {
    let rule_and_site = fingerprint.strip_prefix(check).and_then(|rest| rest.strip_prefix('/')).unwrap_or_default();
    let prefix = rule_and_site.replacen('/', ": ", 1);
    detail.strip_prefix(&prefix).and_then(|rest| rest.strip_prefix(": ")).unwrap_or(detail)
}

/// Shortens a verdict's detail for its summary. It removes the `rule: site: ` prefix and the final full stop, and cuts
/// a long semicolon-separated list down to its first few items and a count of the rest.
fn shorten_detail(check: &str, fingerprint: &str, detail: &str) -> String {
    let detail = strip_rule_prefix(check, fingerprint, detail).trim_end_matches(['.', '\n']);
    let parts: Vec<&str> = detail.split("; ").collect();
    if parts.len() <= DETAIL_PARTS_MAX {
        return detail.to_owned();
    }
    let (shown, omitted) = parts.split_at(DETAIL_PARTS_MAX);
    format!("{}; and {} more", shown.join("; "), omitted.len())
}

#[cfg(test)]
mod tests {
    use super::shorten_detail;

    #[test]
    fn the_rule_and_site_are_omitted() {
        assert_eq!(shorten_detail("check", "check/rule/a site", "rule: a site: it broke."), "it broke");
        assert_eq!(shorten_detail("check", "check/rule", "rule: it broke"), "it broke");
        assert_eq!(shorten_detail("worker-lost", "worker-lost: died", "died"), "died");
    }

    #[test]
    fn a_long_list_is_truncated() {
        assert_eq!(shorten_detail("check", "check", "a; b; c"), "a; b; c");
        assert_eq!(shorten_detail("check", "check", "a; b; c; d; e"), "a; b; c; and 2 more");
    }
}
