//! The checkers for which a single event is already a violation, such as a crash, an alarm or a failed assertion.
//!
//! The run has already detected the problem, and recorded it as a [`Fact`]. These checkers decide whether the problem
//! must be tolerated, as an exit must be on a full disk. If not, they turn it into a violation with a fingerprint. They
//! differ only in which facts they look at.

use harness::{
    Event,
    check::{Check, Judged, Violation},
    event::Body,
    failure::{FailureSubject, ReportedFailure, SubjectKind},
    verdict::cause,
};

use crate::{
    facts::{
        COMMAND_ASSERTION, Fact, ProcessStatus, TestFailure, TestFailureKind, WrongLines, excuse::ActiveExcuses, frozen,
    },
    spec::Installed,
};

/// Decides whether one event, such as a crash, satisfies or violates a checker's property. Returns `None` if the event
/// is irrelevant to that property.
type CheckFact = fn(&Fact) -> Option<Judged>;

/// A checker that looks at each event in isolation, to report a crash or a failed assertion, for example. Its
/// associated constants are the checkers of this type.
pub struct SingleEventChecker {
    check_fact: CheckFact,
    /// The exits and alarms that are currently tolerated, and never reach `check_fact`.
    excuses: ActiveExcuses,
    /// The number of facts that were relevant to the property.
    facts_checked: u64,
}

impl SingleEventChecker {
    /// Checks that no server exits or crashes on its own.
    pub const NO_EXITS: Self = Self::new(|fact| match fact {
        Fact::Ready {} => Some(Ok(())),
        Fact::Ended { how, site, is_thread: true, .. } => {
            Some(Err(violation_at(frozen::THREAD_PANICKED, site.clone(), how.to_string())))
        }
        Fact::Ended { how, site, .. } => {
            let site = frozen::site(frozen::PROGRAM_ENDED, site);
            Some(Err(violation_at("ended", site, format!("the program ended by itself: {how}"))))
        }
        _ => None,
    });

    /// Checks that no log line matches one of the system file's `alarms` patterns.
    pub const NO_ALARMS: Self = Self::new(|fact| match fact {
        Fact::Log { .. } => Some(Ok(())),
        Fact::Alarm { text, line, site } => {
            let site = frozen::site(&frozen::alarm(text, line), site);
            Some(Err(violation_at("alarm", site, format!("the log has a line with `{text}`: {line}"))))
        }
        _ => None,
    });

    /// Checks that every server becomes usable again in time after the faults end.
    pub const RECOVERY: Self = Self::new(|fact| match fact {
        Fact::Ready {} => Some(Ok(())),
        Fact::Silent { why, site, headline, .. } => {
            // Earlier releases recorded no headline, and derived it from the message.
            let headline = headline.clone().unwrap_or_else(|| cause(why));
            Some(Err(violation_at("silent", frozen::site(&headline, site), why.to_string())))
        }
        _ => None,
    });

    /// Checks that a client's own checks, and the `verify` command, find nothing wrong.
    pub const CLIENT_CHECKS: Self = Self::new(|fact| match fact {
        Fact::Judged { objection, .. } if objection.is_empty() => Some(Ok(())),
        Fact::Judged { objection, site } => {
            // Earlier releases recorded no site, and derived it from the message.
            let site = site.clone().unwrap_or_else(|| frozen::objection_site(objection));
            Some(Err(violation_at("objection", site, objection.to_string())))
        }
        _ => None,
    });

    /// Checks that the user's test from the `[test]` table passes. The fingerprint names the failed test case.
    pub const USER_TEST: Self = Self::new(|fact| match fact {
        Fact::TestEnded { failure, .. } if failure.is_empty() => Some(Ok(())),
        Fact::TestEnded { failure, site, failures, .. } => {
            let rule = failures.first().map_or(TestFailureKind::Fails, |first| first.way).as_str();
            Some(Err(violation_at(rule, site.clone(), failure.to_string())))
        }
        _ => None,
    });

    /// Checks that the system's state, as each `survives` invariant's command prints it, matches the expected state.
    /// The fingerprint names the invariant, and the first word of the wrong lines.
    pub const STATE_SURVIVES: Self = Self::new(|fact| match fact {
        Fact::StateSurvived { .. } => Some(Ok(())),
        Fact::StateDiffers { name, kind, how, detail, .. } => {
            Some(Err(violation_at(how.as_str(), super::state::site(name, kind), detail.clone())))
        }
        _ => None,
    });

    /// Checks that every `[admin.NAME]` task, such as a backup, eventually succeeds.
    pub const PROCEDURES: Self = Self::new(|fact| match fact {
        Fact::AdminEnded { .. } => Some(Ok(())),
        Fact::AdminFailed { name, why, site, is_check: false } => {
            let site = frozen::site(frozen::OPERATOR_STUCK, site);
            Some(Err(violation_at("stuck", site, format!("the operator cannot finish: `{name}` fails {why}"))))
        }
        _ => None,
    });

    /// Checks that no assertion inside a program, and no command in an Antithesis test template, fails. The fingerprint
    /// contains the assertion's message, but not its source location or details.
    pub const ASSERTIONS: Self = Self::new(|fact| match fact {
        Fact::AssertionHeld { .. } => Some(Ok(())),
        Fact::AssertionFailed { message, kind, place, details } => {
            let (rule, outcome) = match kind.as_str() {
                COMMAND_ASSERTION => ("command-fails", "fails"),
                "unreachable" => ("reached", "is reached"),
                _ => ("false", "is false"),
            };
            let clause =
                |prefix: &str, text: &str| if text.is_empty() { String::new() } else { format!("{prefix}{text}") };
            let detail = format!("`{message}` {outcome}{}{}", clause(" at ", place), clause(": ", details));
            Some(Err(violation_at(rule, message.to_string(), detail)))
        }
        _ => None,
    });

    const fn new(check_fact: CheckFact) -> Self {
        Self { check_fact, excuses: ActiveExcuses::new(), facts_checked: 0 }
    }
}

/// Creates a violation with the message `detail`. Its fingerprint consists of `rule`, which names the broken rule, and
/// `site`, which tells different violations of that rule apart. Unlike [`Violation::at`], this uses the site verbatim,
/// without masking numbers.
pub(super) fn violation_at(rule: &'static str, site: String, detail: String) -> Box<Violation> {
    let mut violation = Violation::new(rule, detail);
    violation.site = site;
    violation
}

impl Check<Installed> for SingleEventChecker {
    fn on(&mut self, event: &Event<Installed>, (): &()) -> Judged {
        let is_excused = self.excuses.observe(event.node, &event.body);
        if is_excused {
            return Ok(());
        }

        let Body::Node(fact) = &event.body else { return Ok(()) };
        let Some(result) = (self.check_fact)(fact) else { return Ok(()) };
        self.facts_checked += 1;
        result
    }

    fn reached(&self) -> u64 {
        self.facts_checked
    }

    fn failures(&mut self, reported: ReportedFailure, event: Option<&Event<Installed>>) -> Vec<ReportedFailure> {
        match event.map(|event| &event.body) {
            Some(Body::Node(fact)) => failures_from_fact(reported, fact),
            _ => vec![reported],
        }
    }
}

/// Completes the `reported` failure with details from `fact`, the event that caused it: for example, the exit status,
/// or the file or test case that is wrong. Returns that failure, followed by any others in the same event, such as
/// further failed test cases.
pub(super) fn failures_from_fact(reported: ReportedFailure, fact: &Fact) -> Vec<ReportedFailure> {
    let file = |path: &Option<String>| path.as_deref().map(|path| FailureSubject::new(SubjectKind::File, path));
    let failure = match fact {
        Fact::Ended { how, status, missing_file, .. } => {
            with_status(reported, *status).with_subject(file(missing_file)).quoting(how)
        }
        Fact::Silent { why, missing_file, .. } => reported.with_subject(file(missing_file)).quoting(why),
        Fact::Alarm { text, line, .. } => {
            reported.with_subject(FailureSubject::new(SubjectKind::Alarm, text)).quoting(line)
        }
        Fact::Judged { objection, .. } => reported.quoting(objection),
        Fact::AdminFailed { name, why, .. } => {
            reported.with_subject(FailureSubject::new(SubjectKind::Admin, name)).quoting(why)
        }
        Fact::Answered { name, value: text, .. } | Fact::Objected { name, why: text, .. } => {
            reported.with_subject(FailureSubject::new(SubjectKind::Invariant, name)).quoting(text)
        }
        Fact::AssertionFailed { message, details, .. } => {
            reported.with_subject(FailureSubject::new(SubjectKind::Assertion, message)).quoting(details)
        }
        Fact::TestEnded { status, failures, .. } => return convert_test_failures(&reported, *status, failures),
        Fact::StateDiffers { name, kind, lines, others, .. } => {
            let first = reported.with_subject(FailureSubject::line(name, kind)).quoting(lines);
            return convert_state_failures(first, name, others);
        }
        _ => reported,
    };
    vec![failure]
}

/// Records a process's exit code or signal in `failure`.
fn with_status(mut failure: ReportedFailure, status: ProcessStatus) -> ReportedFailure {
    failure.details.exit_status = status.code;
    failure.details.signal = status.signal;
    failure
}

/// Converts each failure of the user's test to the harness's type. `reported` corresponds to the first one.
fn convert_test_failures(
    reported: &ReportedFailure,
    status: ProcessStatus,
    test_failures: &[TestFailure],
) -> Vec<ReportedFailure> {
    // Event files from earlier releases describe only the first failure, and have no list.
    if test_failures.is_empty() {
        return vec![reported.clone()];
    }

    let mut failures = Vec::new();
    for (index, TestFailure { way, case, site, message, text }) in test_failures.iter().enumerate() {
        let failure = if index == 0 {
            reported.clone()
        } else {
            reported.sibling(&violation_at(way.as_str(), site.clone(), message.clone()))
        };
        let subject = case.as_ref().map(|name| FailureSubject::new(SubjectKind::TestCase, name));
        failures.push(with_status(failure, status).with_subject(subject).quoting(text));
    }
    failures
}

/// Returns `first`, followed by one failure for each other group of wrong lines in the state that the `survives`
/// invariant `name` printed. Each group gets its own fingerprint.
fn convert_state_failures(first: ReportedFailure, name: &str, others: &[WrongLines]) -> Vec<ReportedFailure> {
    let mut failures = vec![first.clone()];
    for WrongLines { kind, how, listing } in others {
        let detail = format!("`{name}` differs in lines `{kind}`:{listing}");
        let violation = violation_at(how.as_str(), super::state::site(name, kind), detail);
        failures.push(first.sibling(&violation).with_subject(FailureSubject::line(name, kind)).quoting(listing));
    }
    failures
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the site (the last part of the fingerprint) of the violation that `checker` reports for `fact`, an event
    /// in the JSON form of an event file.
    fn site(checker: &SingleEventChecker, fact: serde_json::Value) -> String {
        let fact = serde_json::from_value(fact).expect("the fact is valid");
        (checker.check_fact)(&fact).expect("the checker knows the fact").expect_err("the fact is a violation").site
    }

    #[test]
    fn a_reworded_message_does_not_change_the_site() {
        let silent = json!({"fact": "silent", "why": "new words: x", "site": "db: x", "headline": "old words"});
        assert_eq!(site(&SingleEventChecker::RECOVERY, silent), "old words: db: x");

        let judged = json!({"fact": "judged", "objection": "new words: x", "site": "old words: x"});
        assert_eq!(site(&SingleEventChecker::CLIENT_CHECKS, judged), "old words: x");
    }

    #[test]
    fn facts_from_earlier_releases_keep_their_sites() {
        let silent = json!({"fact": "silent", "why": "soon after its last start: x", "site": "db: x"});
        assert_eq!(site(&SingleEventChecker::RECOVERY, silent), "soon after its last start: db: x");

        let judged = json!({"fact": "judged", "objection": "`verify` fails: x"});
        assert_eq!(site(&SingleEventChecker::CLIENT_CHECKS, judged), "verify fails: x");
    }
}
