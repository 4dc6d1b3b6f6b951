//! The checkers for `[workload.KIND]` tables, such as queues, logs and transactions.
//!
//! The `histories` crate contains the rules and the wording of their messages. This module passes it the run's events,
//! and converts the anomalies that it finds to violations.

use harness::{
    Event,
    check::{Check, Judged, Violation},
    event::Body,
    failure::{FailureSubject, ReportedFailure, SubjectKind},
};
use histories::workload::{Anomaly, Kind};

use crate::{
    check::history_checker::HistoryChecker,
    facts::{
        Fact,
        excuse::{Excuse, Excused},
    },
    spec::Installed,
};

/// Checks the guarantees of one kind of workload, such as a queue. It does nothing in runs that pick another workload.
pub struct WorkloadChecker {
    kind: Kind,
    /// `None` until the run starts a workload of this kind.
    history: Option<HistoryChecker>,
    /// Whether to ignore the next `workload-ended` fact. In event files from earlier releases, such a fact follows each
    /// `may-lose` fact, although the history continues.
    ignores_next_end: bool,
    /// The anomalies to report. The first one caused the violation. If that was found at the end of the history, the
    /// list also contains one anomaly of each other kind.
    anomalies: Vec<Anomaly>,
}

impl WorkloadChecker {
    /// Creates the checker for one kind of workload, as the trait object that the harness runs.
    pub fn boxed(kind: Kind) -> Box<dyn Check<Installed>> {
        Box::new(Self { kind, history: None, ignores_next_end: false, anomalies: Vec::new() })
    }
}

impl Check<Installed> for WorkloadChecker {
    fn on(&mut self, event: &Event<Installed>, (): &()) -> Judged {
        let to_list = |first: Option<&Anomaly>| -> Vec<Anomaly> { first.cloned().into_iter().collect() };
        let anomalies = match (&event.body, &mut self.history) {
            (Body::Node(Fact::WorkloadBegan { name, promise }), _) if name.as_str() == self.kind.as_str() => {
                self.history = Some(HistoryChecker::new(self.kind, promise));
                return Ok(());
            }
            (Body::Client(operation), Some(history)) => {
                history.observe(event.seq, event.time_ns, operation).map(to_list)
            }
            (body, Some(history)) if let Some(excuse) = Excuse::from_event(body, Excused::Writes) => {
                self.ignores_next_end = matches!(body, Body::Node(Fact::MayLose { .. }));
                history.allow_loss(&excuse.kept.reads).map(to_list)
            }
            (Body::Node(Fact::WorkloadEnded {}), Some(history)) => {
                if self.ignores_next_end {
                    self.ignores_next_end = false;
                    return Ok(());
                }
                history.conclude().map(|report| report.anomalies)
            }
            _ => return Ok(()),
        };

        self.anomalies =
            anomalies.map_err(|why| Violation::new("unreadable", format!("the operations: {why}")).inconclusive())?;
        match self.anomalies.first() {
            Some(first) => Err(to_violation(first.clone())),
            None => Ok(()),
        }
    }

    fn failures(&mut self, reported: ReportedFailure, event: Option<&Event<Installed>>) -> Vec<ReportedFailure> {
        // If an operation revealed the anomaly, the failure names its client. Any other event checks the history as a
        // whole, so the event's machine is irrelevant.
        let is_client_event = event.is_some_and(|event| matches!(event.body, Body::Client(_)));
        let reported = if is_client_event { reported } else { reported.without_machine() };

        let kind = if self.kind == Kind::Transactions { SubjectKind::Key } else { SubjectKind::Element };
        let subject =
            |anomaly: &Anomaly| anomaly.subject.as_ref().map(|value| FailureSubject::new(kind, &subject_name(value)));
        let mut failures = vec![reported.clone().with_subject(self.anomalies.first().and_then(subject))];
        for anomaly in self.anomalies.iter().skip(1) {
            failures.push(reported.sibling(&to_violation(anomaly.clone())).with_subject(subject(anomaly)));
        }
        failures
    }

    fn reached(&self) -> u64 {
        self.history.as_ref().map_or(0, HistoryChecker::results_checked)
    }
}

/// Formats a key or an element from a history as the name by which a failure refers to it. Strings are not quoted.
pub(super) fn subject_name(value: &histories::Value) -> String {
    match value {
        histories::Value::Text(text) => text.to_string(),
        other => other.to_string(),
    }
}

/// Converts an anomaly from the `histories` crate to a violation that cites the operations involved. The line numbers
/// in the anomaly are the sequence numbers of events.
fn to_violation(anomaly: Anomaly) -> Box<Violation> {
    let cycle_edges: Vec<String> = anomaly.cycle.into_iter().map(|edge| edge.sentence).collect();
    let operations = anomaly.operations.iter().map(|cited| match cited.process {
        histories::Value::Nil => format!("An earlier client {}", cited.words),
        _ => format!("Client {} {}", cited.process, cited.words),
    });
    let sentences: Vec<String> = [anomaly.sentence].into_iter().chain(operations).chain(cycle_edges.clone()).collect();

    let mut violation = Violation::new(anomaly.name, sentences.join(". "));
    for cited in anomaly.operations {
        violation = violation.against(cited.ended.unwrap_or(cited.invoked).line, format!("it {}", cited.words));
    }
    if cycle_edges.is_empty() { violation } else { violation.in_cycle(cycle_edges) }
}
