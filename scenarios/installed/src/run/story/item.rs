//! Finds the item of a failure among the operations of the clients, and the reads that concern it.

use std::collections::{BTreeMap, BTreeSet};

use harness::{
    Body,
    check::Violation,
    failure::{Failure, SubjectKind},
};
use histories::workload::Kind;
use serde_json::Value;

use super::Line;
use crate::{
    check::{ACKNOWLEDGED, ledger},
    facts::{self, Answer, Fact, Operation},
    run::core::{Core, Entry},
    spec::workloads::{self, Function},
};

/// The most bytes of a value that are searched for. Longer values differ in their beginnings.
const TEXT_MAX: usize = 16;

/// The thing that a client has written, and that is lost or doubled.
pub struct Item {
    /// The item in words, such as `job 14`.
    pub name: String,
    /// The bytes by which it can be recognised. Empty for a removal.
    pub text: String,
    pub write: Call,
    /// The successful reads since, each with the number of times that it has returned the item.
    reads: Vec<(Call, usize)>,
    /// Whether a read returns all items, so that it shows that one is missing.
    are_reads_complete: bool,
    /// Whether the final reads wait for a missing item. Those of keys may not ask for it before.
    is_awaited: bool,
    /// Whether other items were missing from a read after their acknowledgement, and came later.
    pub others_were_late: bool,
}

/// An operation of a client.
#[derive(Clone, Copy)]
pub struct Call {
    pub client: usize,
    pub began_ns: u64,
    /// The time of its success.
    succeeded_ns: Option<u64>,
}

/// An operation with its beginning, and with its result if it has succeeded.
struct Paired<'j> {
    call: Call,
    request: &'j Operation,
    result: Option<&'j str>,
    /// The number of the event of its answer.
    seq: u64,
}

impl Item {
    /// Returns the item of a failure, if it has one that a client has written.
    pub fn of(core: &Core<'_>, failure: &Failure, violation: &Violation) -> Option<Self> {
        let subject = failure.about.subject.as_ref()?;
        let operations = paired(core.journal.entries());
        match subject.kind {
            SubjectKind::Key if failure.check == ACKNOWLEDGED => {
                Self::of_key(core, &operations, violation.contradicts.first()?.seq)
            }
            SubjectKind::Element => {
                let kind = workloads::drawn(core.plan)?.kind;
                // A wrong order, for example, concerns several items.
                let is_about_one = match failure.about.rule.as_deref()? {
                    "lost" => true,
                    "doubled" => matches!(kind, Kind::Set | Kind::Jobs),
                    _ => false,
                };
                is_about_one.then(|| Self::of_element(kind, &operations, &subject.name))?
            }
            _ => None,
        }
    }

    /// Returns the value of the write whose answer is the event `seq`.
    fn of_key(core: &Core<'_>, operations: &[Paired<'_>], seq: u64) -> Option<Self> {
        let write = operations.iter().find(|operation| operation.seq == seq)?;
        let Operation::Begins { function: facts::Function::Write, key, value, .. } = write.request else { return None };
        let is_later = |call: &Call| Some(call.began_ns) >= write.call.succeeded_ns;
        let read = |operation: &Paired<'_>| match operation.request {
            Operation::Begins { function: facts::Function::Read, key: own, .. } if own == key => {
                Some((operation.call, usize::from(compared(operation.result?) == compared(value))))
            }
            _ => None,
        };
        // A step `check` compares all keys.
        let checks = core.journal.entries().iter().filter(|entry| matches!(entry.body, Body::Node(Fact::Checked {})));
        let check = |entry: &Entry| {
            (Call { client: core.machines.operator(), began_ns: entry.at_ns, succeeded_ns: Some(entry.at_ns) }, 1)
        };
        let mut reads = Vec::from_iter(
            operations.iter().filter_map(read).chain(checks.map(check)).filter(|(call, _)| is_later(call)),
        );
        reads.sort_by_key(|(call, _)| call.began_ns);
        let text = compared(value);
        let name = match &text[..] {
            "" => format!("the removal of {key}"),
            _ => format!("the value {} of {key}", ledger::short(&text)),
        };
        let text = text.chars().take(TEXT_MAX).collect();
        Some(Self {
            name,
            text,
            write: write.call,
            reads,
            are_reads_complete: true,
            is_awaited: false,
            others_were_late: false,
        })
    }

    fn of_element(kind: Kind, operations: &[Paired<'_>], element: &str) -> Option<Self> {
        let noun = match kind {
            Kind::Set => "the element",
            Kind::Jobs => "job",
            Kind::Log => "the entry",
            Kind::Queue => "the message",
            _ => return None,
        };
        let number: i64 = element.parse().ok()?;
        let (mut writes, mut reads) = (BTreeMap::new(), Vec::new());
        for Paired { call, request, result, .. } in operations {
            let Operation::Calls { function, value, .. } = request else { continue };
            if *function == Function::of(kind)[0] {
                writes.extend(value.parse::<i64>().ok().map(|number| (number, *call)));
            } else if *function == Function::of(kind)[1] {
                reads.extend(result.map(|result| (*call, elements(result))));
            }
        }
        let write = *writes.get(&number)?;
        let are_reads_complete = matches!(kind, Kind::Set | Kind::Jobs);
        let others_were_late = are_reads_complete && were_some_late(&writes, &reads);
        let count = |(call, found): (Call, Vec<i64>)| (call, found.iter().filter(|it| **it == number).count());
        let reads =
            reads.into_iter().filter(|(call, _)| call.succeeded_ns >= Some(write.began_ns)).map(count).collect();
        let name = format!("{noun} {element}");
        Some(Self {
            name,
            text: element.to_owned(),
            write,
            reads,
            are_reads_complete,
            is_awaited: true,
            others_were_late,
        })
    }

    /// The first read that has the item twice.
    fn doubling(&self) -> Option<&Call> {
        self.reads.iter().find(|(_, count)| *count > 1).map(|(call, _)| call)
    }

    fn reads_with_it(&self) -> impl DoubleEndedIterator<Item = &Call> {
        self.reads.iter().filter(|(_, count)| *count > 0).map(|(call, _)| call)
    }

    /// The last read that has the item, and the next one, if that shows that the item is gone.
    fn loss(&self) -> Option<(&Call, &Call)> {
        let last = self.reads.iter().rposition(|(_, count)| *count > 0).filter(|_| self.are_reads_complete)?;
        Some((&self.reads[last].0, &self.reads.get(last + 1)?.0))
    }

    pub fn was_never_read(&self) -> bool {
        self.is_awaited && self.write.succeeded_ns.is_some() && self.reads_with_it().next().is_none()
    }

    /// Returns the times between which the item has gone wrong, in a run that has failed at `failed_ns`.
    pub fn window(&self, failed_ns: u64) -> (u64, u64) {
        let end = |call: &Call| call.succeeded_ns.unwrap_or(failed_ns);
        match (self.doubling(), self.loss()) {
            // The cause of a second copy may be much older than that copy.
            (Some(twice), _) => (self.write.began_ns, end(twice)),
            (None, Some((with, without))) => (with.began_ns, end(without)),
            (None, None) => {
                let last = self.reads_with_it().next_back().filter(|_| self.are_reads_complete);
                (last.unwrap_or(&self.write).began_ns, failed_ns)
            }
        }
    }

    /// Returns the lines about the operations.
    pub fn lines(&self, core: &Core<'_>, failed_ns: u64) -> Vec<Line> {
        let client = core.name(self.write.client);
        let answer = match self.write.succeeded_ns {
            Some(at_ns) => (at_ns, format!("{client} gets the acknowledgement")),
            None => (self.write.began_ns, format!("{client} never gets an acknowledgement")),
        };
        let mut lines = vec![(self.write.began_ns, format!("{client} sends it")), answer];
        let mut add = |call: Option<&Call>, text: &str| {
            lines.extend(call.and_then(|call| call.succeeded_ns).map(|at_ns| (at_ns, text.to_owned())))
        };
        match self.doubling() {
            Some(twice) => {
                add(self.reads.iter().find(|(_, count)| *count == 1).map(|(call, _)| call), "a read first returns it");
                add(Some(twice), "a read returns it twice");
            }
            None => {
                add(self.reads_with_it().next_back(), "last seen intact");
                add(
                    self.loss().map(|(_, without)| without).filter(|call| call.succeeded_ns < Some(failed_ns)),
                    "missing from the next read",
                );
                lines.push((failed_ns, "the check fails".to_owned()));
            }
        }
        lines
    }
}

/// Converts a value in JSON to the form in which values are compared.
fn compared(json: &str) -> String {
    ledger::plain(&facts::text(&json.parse().unwrap_or_default()))
}

/// Returns the operations of the clients in the order of their beginnings.
fn paired(entries: &[Entry]) -> Vec<Paired<'_>> {
    let (mut all, mut open) = (Vec::<Paired<'_>>::new(), BTreeMap::new());
    for Entry { seq, at_ns, host, body } in entries {
        let Body::Client(request) = body else { continue };
        match request {
            Operation::Begins { number, .. } | Operation::Calls { number, .. } => {
                open.insert(*number, all.len());
                let call = Call { client: *host, began_ns: *at_ns, succeeded_ns: None };
                all.push(Paired { call, request, result: None, seq: 0 });
            }
            Operation::Ends { number, answer, value, .. } | Operation::Returns { number, answer, value, .. } => {
                let Some(position) = open.remove(number).filter(|_| *answer == Answer::Ok) else { continue };
                let operation = &mut all[position];
                (operation.call.succeeded_ns, operation.result, operation.seq) = (Some(*at_ns), Some(&value[..]), *seq);
            }
        }
    }
    all
}

/// Returns the elements in the result of a read: a number, a list of numbers, or pairs of a position and a number.
fn elements(result: &str) -> Vec<i64> {
    let number = |value: &Value| value.get(1).unwrap_or(value).as_i64();
    match serde_json::from_str(result).unwrap_or_default() {
        Value::Array(all) => all.iter().filter_map(number).collect(),
        single => Vec::from_iter(single.as_i64()),
    }
}

/// Whether a read has returned an element for the first time although an earlier one, which began after its
/// acknowledgement, has lacked it.
fn were_some_late(writes: &BTreeMap<i64, Call>, reads: &[(Call, Vec<i64>)]) -> bool {
    let mut seen = BTreeSet::new();
    let mut last_began_ns = 0;
    reads.iter().any(|(read, found)| {
        let earlier_ns = std::mem::replace(&mut last_began_ns, read.began_ns);
        let mut new = found.iter().filter(|element| seen.insert(**element));
        new.any(|element| {
            writes.get(element).and_then(|write| write.succeeded_ns).is_some_and(|at_ns| at_ns < earlier_ns)
        })
    })
}
