//! Checks that a workload keeps the guarantees of its table. The crate `histories` has the rules and the sentences.

use harness::{
    Event,
    check::{Check, Judged, Violation},
    event::Body,
    failure::{Failure, Subject, SubjectKind},
};
use histories::workload::{Anomaly, Kind};

use crate::{
    check::judge::Judge,
    facts::{
        Fact,
        excuse::{Excuse, Excused},
    },
    spec::Installed,
};

/// The checker of one kind of workload. It checks a history only in the runs that draw this kind.
pub struct Workload {
    kind: Kind,
    judge: Option<Judge>,
    /// Whether the next `workload-ended` only belongs to a loss, as in the event files of earlier releases.
    goes_on: bool,
    /// The anomaly of the violation, followed by one of each other kind in the whole history.
    anomalies: Vec<Anomaly>,
}

impl Workload {
    pub fn of(kind: Kind) -> Box<dyn Check<Installed>> {
        Box::new(Self { kind, judge: None, goes_on: false, anomalies: Vec::new() })
    }
}

impl Check<Installed> for Workload {
    fn on(&mut self, event: &Event<Installed>, (): &()) -> Judged {
        let anomalies = match (&event.body, &mut self.judge) {
            (Body::Node(Fact::WorkloadBegan { name, promise }), _) if name.as_str() == self.kind.as_str() => {
                self.judge = Some(Judge::new(self.kind, promise));
                return Ok(());
            }
            (Body::Client(operation), Some(judge)) => {
                judge.on(event.seq, event.time_ns, operation).map(|first| Vec::from_iter(first.cloned()))
            }
            (body, Some(judge)) if let Some(excuse) = Excuse::of(body, Excused::Writes) => {
                self.goes_on = matches!(body, Body::Node(Fact::MayLose { .. }));
                judge.allow_loss(&excuse.kept.reads).map(|first| Vec::from_iter(first.cloned()))
            }
            (Body::Node(Fact::WorkloadEnded {}), Some(judge)) if !std::mem::take(&mut self.goes_on) => {
                judge.conclude().map(|report| report.anomalies)
            }
            _ => return Ok(()),
        };
        match anomalies {
            Ok(anomalies) => {
                self.anomalies = anomalies;
                self.anomalies.first().map_or(Ok(()), |first| Err(violation(first.clone())))
            }
            Err(why) => Err(Violation::new("unreadable", format!("the operations: {why}")).inconclusive()),
        }
    }

    fn failures(&mut self, reported: Failure, event: Option<&Event<Installed>>) -> Vec<Failure> {
        // An operation shows an anomaly to its client. Any other event ends the whole history.
        let is_of_client = event.is_some_and(|event| matches!(event.body, Body::Client(_)));
        let reported = if is_of_client { reported } else { reported.without_machine() };
        let kind = if self.kind == Kind::Transactions { SubjectKind::Key } else { SubjectKind::Element };
        let subject = |anomaly: &Anomaly| anomaly.subject.as_ref().map(|value| Subject::new(kind, &name_of(value)));
        let further = |anomaly: &Anomaly| reported.further(&violation(anomaly.clone())).with_subject(subject(anomaly));
        let first = reported.clone().with_subject(self.anomalies.first().and_then(subject));
        [first].into_iter().chain(self.anomalies.iter().skip(1).map(further)).collect()
    }

    fn reached(&self) -> u64 {
        self.judge.as_ref().map_or(0, Judge::judged)
    }
}

/// Returns a key or an element as the name of a subject. A text has no quotes there.
pub(super) fn name_of(value: &histories::Value) -> String {
    match value {
        histories::Value::Text(text) => text.to_string(),
        other => other.to_string(),
    }
}

/// Converts an anomaly to a violation. The lines of the anomaly's history are the numbers of the events.
fn violation(anomaly: Anomaly) -> Box<Violation> {
    let reasons: Vec<String> = anomaly.cycle.into_iter().map(|edge| edge.sentence).collect();
    let operations = anomaly.operations.iter().map(|cited| match cited.process {
        histories::Value::Nil => format!("An earlier client {}", cited.words),
        _ => format!("Client {} {}", cited.process, cited.words),
    });
    let sentences: Vec<String> = [anomaly.sentence].into_iter().chain(operations).chain(reasons.clone()).collect();
    let mut violation = Violation::new(anomaly.name, sentences.join(". "));
    for cited in anomaly.operations {
        violation = violation.against(cited.ended.unwrap_or(cited.invoked).line, format!("it {}", cited.words));
    }
    if reasons.is_empty() { violation } else { violation.in_cycle(reasons) }
}
