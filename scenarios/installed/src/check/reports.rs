//! Properties that a single event breaks.

use harness::{
    Event,
    check::{Check, Judged, Violation},
    event::Body,
    failure::{Failure, Subject, SubjectKind},
    verdict::cause,
};

use crate::{
    facts::{COMMAND, Fact, Status, TestFailure, Way, WrongLines, excuse::Excuses, frozen},
    spec::Installed,
};

/// Checks a fact. `None` if the fact is about something else.
type Judge = fn(&Fact) -> Option<Judged>;

/// A property that a single event breaks.
pub struct Reports {
    judge: Judge,
    excuses: Excuses,
    reached: u64,
}

impl Reports {
    /// No program exits or crashes by itself.
    pub const ENDS: Self = Self::new(|fact| match fact {
        Fact::Ready {} => Some(Ok(())),
        Fact::Ended { how, site, .. } => {
            broken("ended", frozen::site(frozen::PROGRAM_ENDED, site), format!("the program ended by itself: {how}"))
        }
        _ => None,
    });
    /// No log has an alarm.
    pub const ALARMS: Self = Self::new(|fact| match fact {
        Fact::Log { .. } => Some(Ok(())),
        Fact::Alarm { text, line, site } => {
            let site = frozen::site(&frozen::alarm(text, line), site);
            broken("alarm", site, format!("the log has a line with `{text}`: {line}"))
        }
        _ => None,
    });
    /// Each program comes back.
    pub const SILENCE: Self = Self::new(|fact| match fact {
        Fact::Ready {} => Some(Ok(())),
        Fact::Silent { why, site, headline, .. } => {
            // In the event files of earlier releases, the message is the frozen text.
            let headline = headline.clone().unwrap_or_else(|| cause(why));
            broken("silent", frozen::site(&headline, site), why.to_string())
        }
        _ => None,
    });
    /// The client has no objection.
    pub const VERDICTS: Self = Self::new(|fact| match fact {
        Fact::Judged { objection, .. } if objection.is_empty() => Some(Ok(())),
        Fact::Judged { objection, site } => {
            // In the event files of earlier releases, the message is the frozen text.
            let site = site.clone().unwrap_or_else(|| frozen::objection_site(objection));
            broken("objection", site, objection.to_string())
        }
        _ => None,
    });

    /// The test of the table `test` passes. The name of the failed case tells its failures apart.
    pub const TESTS: Self = Self::new(|fact| match fact {
        Fact::TestEnded { failure, .. } if failure.is_empty() => Some(Ok(())),
        Fact::TestEnded { failure, site, failures, .. } => {
            let rule = failures.first().map_or(Way::Fails, |first| first.way).as_str();
            broken(rule, site.clone(), failure.to_string())
        }
        _ => None,
    });

    /// The states survive. The invariant and the kind of the wrong lines tell its failures apart.
    pub const STATES: Self = Self::new(|fact| match fact {
        Fact::StateSurvived { .. } => Some(Ok(())),
        Fact::StateDiffers { name, kind, how, detail, .. } => {
            broken(how.as_str(), super::state::site(name, kind), detail.clone())
        }
        _ => None,
    });

    /// Each command and procedure of the operator ends.
    pub const PROCEDURES: Self = Self::new(|fact| match fact {
        Fact::AdminEnded { .. } => Some(Ok(())),
        Fact::AdminFailed { name, why, site, is_check: false } => {
            let site = frozen::site(frozen::OPERATOR_STUCK, site);
            broken("stuck", site, format!("the operator cannot finish: `{name}` fails {why}"))
        }
        _ => None,
    });

    /// No assertion inside of a program is false. The message of an assertion alone tells its failure from others.
    pub const ASSERTIONS: Self = Self::new(|fact| match fact {
        Fact::AssertionHeld { .. } => Some(Ok(())),
        Fact::AssertionFailed { message, kind, place, details } => {
            let (rule, what) = match kind.as_str() {
                COMMAND => ("command-fails", "fails"),
                "unreachable" => ("reached", "is reached"),
                _ => ("false", "is false"),
            };
            let part =
                |before: &str, text: &str| if text.is_empty() { String::new() } else { format!("{before}{text}") };
            let detail = format!("`{message}` {what}{}{}", part(" at ", place), part(": ", details));
            broken(rule, message.to_string(), detail)
        }
        _ => None,
    });

    const fn new(judge: Judge) -> Self {
        Self { judge, excuses: Excuses::new(), reached: 0 }
    }
}

/// Returns a violation. `rule` and `site` make its fingerprint, and `detail` is its message.
fn broken(rule: &'static str, site: String, detail: String) -> Option<Judged> {
    Some(Err(Box::new(Violation { site, ..*Violation::new(rule, detail) })))
}

impl Check<Installed> for Reports {
    fn on(&mut self, event: &Event<Installed>, (): &()) -> Judged {
        let is_excused = self.excuses.on(event.node, &event.body);
        let (Body::Node(fact), false) = (&event.body, is_excused) else { return Ok(()) };
        (self.judge)(fact).inspect(|_| self.reached += 1).unwrap_or(Ok(()))
    }

    fn reached(&self) -> u64 {
        self.reached
    }

    fn failures(&mut self, reported: Failure, event: Option<&Event<Installed>>) -> Vec<Failure> {
        match event.map(|event| &event.body) {
            Some(Body::Node(fact)) => failures(reported, fact),
            _ => vec![reported],
        }
    }
}

/// Completes a failure from the fact that shows it, and adds the further failures of that fact.
pub(super) fn failures(reported: Failure, fact: &Fact) -> Vec<Failure> {
    let file = |path: &Option<String>| path.as_deref().map(|path| Subject::new(SubjectKind::File, path));
    vec![match fact {
        Fact::Ended { how, status, missing_file, .. } => {
            with_status(reported, *status).with_subject(file(missing_file)).quoting(how)
        }
        Fact::Silent { why, missing_file, .. } => reported.with_subject(file(missing_file)).quoting(why),
        Fact::Alarm { text, line, .. } => reported.with_subject(Subject::new(SubjectKind::Alarm, text)).quoting(line),
        Fact::Judged { objection, .. } => reported.quoting(objection),
        Fact::AdminFailed { name, why, .. } => {
            reported.with_subject(Subject::new(SubjectKind::Admin, name)).quoting(why)
        }
        Fact::Answered { name, value: text, .. } | Fact::Objected { name, why: text, .. } => {
            reported.with_subject(Subject::new(SubjectKind::Invariant, name)).quoting(text)
        }
        Fact::AssertionFailed { message, details, .. } => {
            reported.with_subject(Subject::new(SubjectKind::Assertion, message)).quoting(details)
        }
        Fact::TestEnded { status, failures, .. } => return of_test(&reported, *status, failures),
        Fact::StateDiffers { name, kind, lines, others, .. } => {
            return of_state(reported.with_subject(Subject::line(name, kind)).quoting(lines), name, others);
        }
        _ => reported,
    }]
}

fn with_status(mut failure: Failure, status: Status) -> Failure {
    failure.about.exit_status = status.code;
    failure.about.signal = status.signal;
    failure
}

/// Returns each failure of a test. `reported` is the first one.
fn of_test(reported: &Failure, status: Status, all: &[TestFailure]) -> Vec<Failure> {
    let complete = |(position, TestFailure { way, case, site, message, text }): (usize, &TestFailure)| {
        let violation = Violation { site: site.clone(), ..*Violation::new(way.as_str(), message.clone()) };
        let failure = if position == 0 { reported.clone() } else { reported.further(&violation) };
        let subject = case.as_ref().map(|name| Subject::new(SubjectKind::TestCase, name));
        with_status(failure, status).with_subject(subject).quoting(text)
    };
    // The event files of earlier releases have only the first failure.
    if all.is_empty() { vec![reported.clone()] } else { all.iter().enumerate().map(complete).collect() }
}

/// Returns `first`, and a failure for each other kind of wrong lines in the answer to the invariant `name`.
fn of_state(first: Failure, name: &str, others: &[WrongLines]) -> Vec<Failure> {
    let further = |WrongLines { kind, how, listing }: &WrongLines| {
        let violation = Violation::new(how.as_str(), format!("`{name}` differs in lines `{kind}`:{listing}"));
        let violation = Violation { site: super::state::site(name, kind), ..*violation };
        first.further(&violation).with_subject(Subject::line(name, kind)).quoting(listing)
    };
    [first.clone()].into_iter().chain(others.iter().map(further)).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn site(checker: &Reports, fact: serde_json::Value) -> String {
        let fact = serde_json::from_value(fact).expect("the fact is valid");
        (checker.judge)(&fact).expect("the checker knows the fact").expect_err("the fact is a violation").site
    }

    #[test]
    fn a_reworded_message_does_not_change_the_site() {
        let silent = json!({"fact": "silent", "why": "new words: x", "site": "db: x", "headline": "old words"});
        assert_eq!(site(&Reports::SILENCE, silent), "old words: db: x");

        let judged = json!({"fact": "judged", "objection": "new words: x", "site": "old words: x"});
        assert_eq!(site(&Reports::VERDICTS, judged), "old words: x");
    }

    #[test]
    fn facts_from_earlier_releases_keep_their_sites() {
        let silent = json!({"fact": "silent", "why": "soon after its last start: x", "site": "db: x"});
        assert_eq!(site(&Reports::SILENCE, silent), "soon after its last start: db: x");

        let judged = json!({"fact": "judged", "objection": "`verify` fails: x"});
        assert_eq!(site(&Reports::VERDICTS, judged), "verify fails: x");
    }
}
