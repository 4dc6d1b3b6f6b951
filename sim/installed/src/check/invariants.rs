//! The `invariants` checker: the output of each `[invariant.NAME]` command has the properties that the table declares.
//!
//! The run executes each command repeatedly for every machine. This checker compares the responses with each other, for
//! `never-falls`, `equal-at-rest` and `at-most-one`. It also reports an invariant command or a check in an
//! `[admin.NAME]` procedure that fails. The `survives` property has its own checker.

use std::{cmp::Ordering, collections::BTreeMap};

use harness::{
    Event,
    check::{Check, Judged},
    event::{Body, NodeId, SimulatorEvent, Text},
    failure::ReportedFailure,
};

use super::single_event::{failures_from_fact, violation_at};
use crate::{
    facts::{
        Fact,
        excuse::{Excuse, Excused},
    },
    log_tail::display_line,
    spec::{Installed, operator::Property},
};

/// The longest pause between a response to an invariant's command and the next query that still counts as continuous
/// observation. If both responses are equal, the machine is assumed to have had that value in between.
const QUERY_GAP_MAX_NS: u64 = 100_000_000;

/// Compares each response to an invariant's command with the earlier responses from the same and from other machines.
#[derive(Default)]
pub struct InvariantChecker {
    /// The latest response, by invariant name and machine.
    latest: BTreeMap<Text, BTreeMap<NodeId, Response>>,
    /// The time at which each machine was last allowed to lose data. Responses to earlier queries are ignored, because
    /// they may reflect the lost data.
    data_lost_ns: BTreeMap<NodeId, u64>,
    /// The time at which each machine's program last started or exited. Either event ends the machine's claim in an
    /// `at-most-one` invariant.
    start_or_exit_ns: BTreeMap<NodeId, u64>,
    responses_checked: u64,
}

/// The output of an invariant's command for one machine, and the period during which the machine must have had it.
struct Response {
    machine: String,
    value: Text,
    /// The sequence number of the event that reported the response.
    seq: u64,
    /// Whether the query was made at rest: after all faults ended, and the replicas had time to catch up.
    is_at_rest: bool,
    /// The arrival time of the first in an unbroken series of responses with this value. The machine had the value at
    /// least from then until `queried_ns`.
    since_ns: u64,
    /// The time at which the query was sent.
    queried_ns: u64,
    /// The time at which the response arrived.
    received_ns: u64,
}

/// A number that an invariant's command printed. Two integers are ordered exactly, even if `f64` would round them.
#[derive(Clone, Copy, PartialEq)]
pub struct PrintedNumber {
    /// `None` if the text is not an integer.
    integer: Option<i128>,
    float: f64,
}

/// Parses the output of an invariant's command as a number. Returns `None` unless the whole text is a finite number.
pub fn parse_number(text: &str) -> Option<PrintedNumber> {
    let float = text.parse::<f64>().ok().filter(|float| float.is_finite())?;
    Some(PrintedNumber { integer: text.parse().ok(), float })
}

impl PartialOrd for PrintedNumber {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        match (self.integer, other.integer) {
            (Some(left), Some(right)) => Some(left.cmp(&right)),
            _ => self.float.partial_cmp(&other.float),
        }
    }
}

impl InvariantChecker {
    /// Discards the stored invariant responses of a machine that may have lost data at `time_ns`. Its later responses
    /// may then contradict them.
    fn forget_machine(&mut self, node: NodeId, time_ns: u64) {
        for responses in self.latest.values_mut() {
            responses.remove(&node);
        }
        self.data_lost_ns.insert(node, time_ns);
    }

    /// Checks a new response from `node` against each of the `properties` of the invariant `name`, and stores it for
    /// later comparisons.
    fn check_response(&mut self, node: NodeId, name: &Text, properties: &[Property], mut response: Response) -> Judged {
        let others = self.latest.entry(name.clone()).or_default();
        let previous = others.remove(&node);

        // If the value is unchanged and was observed without a gap, extend the period during which the machine had it.
        // Allow for the other machines' latency, which delays the next query: at rest, the run queries one machine
        // after another, and otherwise it waits for the slowest one.
        let others_latency_ns: u64 = others.values().map(|other| other.received_ns - other.queried_ns).sum();
        let start_or_exit_ns = self.start_or_exit_ns.get(&node).copied().unwrap_or(0);
        if let Some(previous) = &previous
            && previous.value == response.value
            && previous.queried_ns >= start_or_exit_ns
            && response.queried_ns <= previous.received_ns + QUERY_GAP_MAX_NS + others_latency_ns
        {
            response.since_ns = previous.since_ns;
        }

        self.responses_checked += 1;
        let result = properties
            .iter()
            .try_for_each(|property| check_property(*property, name, &response, previous.as_ref(), others));

        // A response without a number must not replace the last number, or a later fall would go unnoticed.
        let lacks_number = properties.contains(&Property::NeverFalls) && parse_number(&response.value).is_none();
        let latest = match previous {
            Some(previous) if lacks_number && !response.is_at_rest => previous,
            _ => response,
        };
        others.insert(node, latest);
        result
    }
}

impl Check<Installed> for InvariantChecker {
    fn on(&mut self, event: &Event<Installed>, (): &()) -> Judged {
        if let Some(excuse) = Excuse::from_event(&event.body, Excused::Answers) {
            for node in &excuse.machines {
                self.forget_machine(*node, event.time_ns);
            }
        }
        // Earlier releases recorded no `excused` fact when a machine lost its disk.
        if matches!(event.body, Body::Node(Fact::Lost {}) | Body::Simulator(SimulatorEvent::DiskWiped {})) {
            self.forget_machine(event.node, event.time_ns);
        }

        match &event.body {
            Body::Node(Fact::Answered { name, value, machine, holds, asked_ns, is_at_rest })
                if self.data_lost_ns.get(&event.node).is_none_or(|lost_ns| asked_ns >= lost_ns) =>
            {
                let response = Response {
                    machine: machine.clone(),
                    value: value.clone(),
                    seq: event.seq,
                    is_at_rest: *is_at_rest,
                    since_ns: event.time_ns,
                    queried_ns: *asked_ns,
                    received_ns: event.time_ns,
                };
                self.check_response(event.node, name, holds, response)
            }
            Body::Simulator(SimulatorEvent::ProcessStarted { .. } | SimulatorEvent::ProcessExited { .. }) => {
                self.start_or_exit_ns.insert(event.node, event.time_ns);
                Ok(())
            }
            Body::Node(Fact::Objected { name, why, site }) => {
                Err(violation_at("objection", site.clone(), format!("`{name}` fails {why}")))
            }
            Body::Node(Fact::AdminFailed { name, why, site, is_check: true }) => {
                Err(violation_at("check-fails", site.clone(), format!("`{name}` fails {why}")))
            }
            _ => Ok(()),
        }
    }

    fn failures(&mut self, reported: ReportedFailure, event: Option<&Event<Installed>>) -> Vec<ReportedFailure> {
        match event.map(|event| &event.body) {
            Some(Body::Node(fact)) => failures_from_fact(reported, fact),
            _ => vec![reported],
        }
    }

    fn reached(&self) -> u64 {
        self.responses_checked
    }
}

/// Checks one property of the invariant `name`, by comparing a machine's new `response` with its `previous` one, or
/// with the latest responses of the `others`.
fn check_property(
    property: Property,
    name: &str,
    response: &Response,
    previous: Option<&Response>,
    others: &BTreeMap<NodeId, Response>,
) -> Judged {
    let (rule, conflicting) = match property {
        Property::Succeeds | Property::Survives => return Ok(()),
        Property::NeverFalls => ("falls", previous.filter(|previous| has_fallen(previous, response))),
        Property::EqualAtRest => {
            let differs = |other: &&Response| response.is_at_rest && other.is_at_rest && other.value != response.value;
            ("differs", others.values().find(differs))
        }
        Property::AtMostOne => ("held-twice", others.values().find(|other| is_simultaneous_claim(response, other))),
    };
    let Some(other) = conflicting else { return Ok(()) };

    let machine = &response.machine;
    let value = display_line(&response.value);
    let other_machine = &other.machine;
    let other_value = display_line(&other.value);
    let detail = match property {
        Property::NeverFalls => format!("`{name}` falls from {other_value} to `{value}` on {machine}"),
        Property::EqualAtRest => {
            format!("at rest, `{name}` is {value} on {machine}, and {other_value} on {other_machine}")
        }
        _ => format!("`{name}` is {value} on {machine} and on {other_machine} at the same time"),
    };
    Err(violation_at(rule, name.to_owned(), detail).against(other.seq, "this was the other answer"))
}

/// Whether an invariant's `current` response is a lower number than its `previous` one. At rest (after all faults
/// ended), a response that is not a number also counts as lower.
fn has_fallen(previous: &Response, current: &Response) -> bool {
    let Some(previous_number) = parse_number(&previous.value) else { return false };
    match parse_number(&current.value) {
        Some(current_number) => current_number < previous_number,
        None => current.is_at_rest,
    }
}

/// Whether two machines' responses prove that both had the same non-empty value at the same time, which violates an
/// `at-most-one` invariant. For example, both claimed to be the leader.
fn is_simultaneous_claim(one: &Response, other: &Response) -> bool {
    let periods_overlap = one.since_ns.max(other.since_ns) <= one.queried_ns.min(other.queried_ns);
    !one.value.is_empty() && other.value == one.value && periods_overlap
}
