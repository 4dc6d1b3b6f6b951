//! Properties that a single event breaks.

use harness::{
    Event,
    check::{Check, Judged, Violation},
    event::Body,
    verdict::cause,
};

use crate::{
    facts::{COMMAND, Fact, excuse::Excuses},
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
        Fact::Ended { how, site } => broken("ended", format!("the program ended by itself: {how}"), site),
        _ => None,
    });
    /// No log has an alarm.
    pub const ALARMS: Self = Self::new(|fact| match fact {
        Fact::Log { .. } => Some(Ok(())),
        Fact::Alarm { text, line, site } => broken("alarm", format!("the log has a line with `{text}`: {line}"), site),
        _ => None,
    });
    /// Each program comes back.
    pub const SILENCE: Self = Self::new(|fact| match fact {
        Fact::Ready {} => Some(Ok(())),
        Fact::Silent { why, site } => broken("silent", why.to_string(), site),
        _ => None,
    });
    /// The client has no objection.
    pub const VERDICTS: Self = Self::new(|fact| match fact {
        Fact::Judged { objection } if objection.is_empty() => Some(Ok(())),
        Fact::Judged { objection } => {
            let words = objection.split_once(": ").map_or("", |(_, words)| words);
            broken("objection", objection.to_string(), &crate::last_words::cause_with_files(words))
        }
        _ => None,
    });

    /// The test of the table `test` passes. The name of the failed case tells its failures apart.
    pub const TESTS: Self = Self::new(|fact| match fact {
        Fact::TestEnded { failure, .. } if failure.is_empty() => Some(Ok(())),
        Fact::TestEnded { failure, site } => {
            Some(Err(Box::new(Violation { site: site.clone(), ..*Violation::new(super::FAILS, failure.to_string()) })))
        }
        _ => None,
    });

    /// The states survive. The invariant and the kind of the wrong lines tell its failures apart.
    pub const STATES: Self = Self::new(|fact| match fact {
        Fact::StateSurvived { .. } => Some(Ok(())),
        Fact::StateDiffers { name, kind, how, detail } => {
            let site = super::state::site(name, kind);
            Some(Err(Box::new(Violation { site, ..*Violation::new(how.as_str(), detail.clone()) })))
        }
        _ => None,
    });

    /// Each command and procedure of the operator ends.
    pub const PROCEDURES: Self = Self::new(|fact| match fact {
        Fact::AdminEnded { .. } => Some(Ok(())),
        Fact::AdminFailed { name, why, site, is_check: false } => {
            broken("stuck", format!("the operator cannot finish: `{name}` fails {why}"), site)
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
            Some(Err(Box::new(Violation { site: message.to_string(), ..*Violation::new(rule, detail) })))
        }
        _ => None,
    });

    const fn new(judge: Judge) -> Self {
        Self { judge, excuses: Excuses::new(), reached: 0 }
    }
}

/// Returns a violation of `rule`. Its fingerprint has the first clause of `detail`, and then `site`.
fn broken(rule: &'static str, detail: String, site: &str) -> Option<Judged> {
    let site = if site.is_empty() { cause(&detail) } else { format!("{}: {site}", cause(&detail)) };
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
}
