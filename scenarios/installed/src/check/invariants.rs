//! The answers to the invariants of the system file have the properties that it names.

use std::{cmp::Ordering, collections::BTreeMap};

use harness::{
    Event,
    check::{Check, Judged, Violation},
    event::{Body, NodeId, SimulatorEvent, Text},
    failure::Failure,
};

use crate::{
    facts::{
        Fact,
        excuse::{Excuse, Excused},
    },
    last_words::shown,
    spec::{Installed, operator::Property},
};

/// Two equal answers show that a machine had the value in between only if the second question follows within this time.
const GAP_NS: u64 = 100_000_000;

/// Compares each answer with the earlier ones.
#[derive(Default)]
pub struct Invariants {
    /// The last answer to each invariant, by machine.
    last: BTreeMap<Text, BTreeMap<NodeId, Last>>,
    /// The time at which each machine last lost data. An answer to an earlier question may come from the lost data.
    lost_ns: BTreeMap<NodeId, u64>,
    /// The time of the last start or exit of each machine's program. A claim of an `at-most-one` invariant does not
    /// last through either.
    began_ns: BTreeMap<NodeId, u64>,
    reached: u64,
}

struct Last {
    machine: String,
    value: Text,
    seq: u64,
    is_at_rest: bool,
    /// The machine has had `value` from `since_ns`, when its first answer with that value came, to `until_ns`, when the
    /// last question was sent.
    since_ns: u64,
    until_ns: u64,
    /// The time of this answer.
    came_ns: u64,
}

/// A number that a command has printed. Whole numbers keep all their digits.
#[derive(Clone, Copy, PartialEq)]
pub struct Number(Option<i128>, f64);

/// The number in a text.
pub fn number(text: &str) -> Option<Number> {
    Some(Number(text.parse().ok(), text.parse().ok().filter(|number: &f64| number.is_finite())?))
}

impl PartialOrd for Number {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.0.zip(other.0).map_or_else(|| self.1.partial_cmp(&other.1), |(one, other)| Some(one.cmp(&other)))
    }
}

impl Check<Installed> for Invariants {
    fn on(&mut self, event: &Event<Installed>, (): &()) -> Judged {
        let emptied = matches!(event.body, Body::Node(Fact::Lost {}) | Body::Simulator(SimulatorEvent::DiskWiped {}));
        let excused = Excuse::of(&event.body, Excused::Answers).map(|excuse| excuse.machines.clone());
        // Event files of earlier releases have no excuse for an empty disk.
        for node in excused.into_iter().flatten().chain(emptied.then_some(event.node)) {
            self.last.values_mut().for_each(|all| drop(all.remove(&node)));
            self.lost_ns.insert(node, event.time_ns);
        }
        match &event.body {
            Body::Node(Fact::Answered { name, value, machine, holds, asked_ns, is_at_rest })
                if self.lost_ns.get(&event.node).is_none_or(|lost_ns| asked_ns >= lost_ns) =>
            {
                let all = self.last.entry(name.clone()).or_default();
                let before = all.remove(&event.node);
                // The run asks one machine after the other at rest, and waits for the slowest one otherwise.
                let gap_ns = GAP_NS + all.values().map(|other| other.came_ns - other.until_ns).sum::<u64>();
                let began_ns = self.began_ns.get(&event.node).copied().unwrap_or(0);
                let goes_on = |last: &&Last| {
                    last.value == *value && last.until_ns >= began_ns && *asked_ns <= last.came_ns + gap_ns
                };
                let since_ns = before.as_ref().filter(goes_on).map_or(event.time_ns, |last| last.since_ns);
                let machine = machine.clone();
                let value = value.clone();
                let is_at_rest = *is_at_rest;
                let now = Last {
                    machine,
                    value,
                    seq: event.seq,
                    is_at_rest,
                    since_ns,
                    until_ns: *asked_ns,
                    came_ns: event.time_ns,
                };
                self.reached += 1;
                let judged = holds.iter().try_for_each(|property| judge(*property, name, &now, before.as_ref(), all));
                // An answer without a number must not hide the last one that had one.
                let is_unknown = holds.contains(&Property::NeverFalls) && number(&now.value).is_none();
                all.insert(event.node, before.filter(|_| is_unknown && !is_at_rest).unwrap_or(now));
                judged
            }
            Body::Simulator(SimulatorEvent::ProcessStarted { .. } | SimulatorEvent::ProcessExited { .. }) => {
                self.began_ns.insert(event.node, event.time_ns);
                Ok(())
            }
            Body::Node(Fact::Objected { name, why, site }) => {
                broken("objection", site, format!("`{name}` fails {why}"), None)
            }
            Body::Node(Fact::AdminFailed { name, why, site, is_check: true }) => {
                broken("check-fails", site, format!("`{name}` fails {why}"), None)
            }
            _ => Ok(()),
        }
    }

    fn failures(&mut self, reported: Failure, event: Option<&Event<Installed>>) -> Vec<Failure> {
        match event.map(|event| &event.body) {
            Some(Body::Node(fact)) => super::reports::failures(reported, fact),
            _ => vec![reported],
        }
    }

    fn reached(&self) -> u64 {
        self.reached
    }
}

fn judge(property: Property, name: &str, now: &Last, before: Option<&Last>, others: &BTreeMap<NodeId, Last>) -> Judged {
    let machine = &now.machine;
    let value = shown(&now.value);
    let mut others = others.values();
    let (rule, other) = match property {
        Property::Succeeds | Property::Survives => return Ok(()),
        Property::NeverFalls => {
            let is_lower = |before: Number| number(&now.value).map_or(now.is_at_rest, |now| now < before);
            ("falls", before.filter(|before| number(&before.value).is_some_and(is_lower)))
        }
        Property::EqualAtRest => {
            ("differs", others.find(|other| now.is_at_rest && other.is_at_rest && other.value != now.value))
        }
        Property::AtMostOne => {
            let overlaps = |other: &Last| now.since_ns.max(other.since_ns) <= now.until_ns.min(other.until_ns);
            ("held-twice", others.find(|other| !now.value.is_empty() && other.value == now.value && overlaps(other)))
        }
    };
    let Some(other) = other else { return Ok(()) };
    let there = &other.machine;
    let found = shown(&other.value);
    let detail = match property {
        Property::NeverFalls => format!("`{name}` falls from {found} to `{value}` on {machine}"),
        Property::EqualAtRest => format!("at rest, `{name}` is {value} on {machine}, and {found} on {there}"),
        _ => format!("`{name}` is {value} on {machine} and on {there} at the same time"),
    };
    broken(rule, name, detail, Some(other.seq))
}

fn broken(rule: &'static str, site: &str, detail: String, against: Option<u64>) -> Judged {
    let violation = Box::new(Violation { site: site.to_owned(), ..*Violation::new(rule, detail) });
    Err(if let Some(seq) = against { violation.against(seq, "this was the other answer") } else { violation })
}
