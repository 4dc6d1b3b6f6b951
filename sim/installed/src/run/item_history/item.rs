//! Finds the client operation that wrote a lost or duplicated item, and the later reads that should have returned it.
//! These reads narrow down when the item went wrong.

use std::collections::{BTreeMap, BTreeSet};

use harness::{
    Body,
    check::Violation,
    failure::{ReportedFailure, SubjectKind},
};
use histories::workload::Kind;
use serde_json::Value;

use super::StoryLine;
use crate::{
    check::{ACKNOWLEDGED, ledger},
    facts::{self, Completion, Fact, Operation},
    run::state::{JournalEntry, RunState},
    spec::workloads::{self, Function},
};

/// The number of leading characters of a key's value that are searched for in messages, files and logs. That is enough,
/// because values already differ at the start.
const SEARCH_TEXT_CHARS_MAX: usize = 16;

/// A piece of data that a client wrote and that the system lost or duplicated, along with the reads that followed. It
/// is a key's value or removal, a set element, a log entry, a message or a job.
pub struct Item {
    /// The name by which the report refers to the item, such as `job 14`.
    pub name: String,
    /// The text by which the item can be recognised in messages, files and logs. It is empty for a key's removal.
    pub search_text: String,
    /// The client call that wrote the item.
    pub write: Call,
    /// The successful reads since the write, in the order in which they began.
    reads: Vec<Read>,
    /// Whether every read returns all of the items that exist, so that a read without this one proves that it is
    /// missing. That is not so for logs and queues.
    are_reads_complete: bool,
    /// Whether the run's final reads wait for the item to appear. This is false for a key, which may not have been read
    /// at all before the check that fails.
    is_awaited: bool,
    /// Whether some acknowledged item of the run was missing from one read, and appeared in a later one. If so, this
    /// item may only be late too.
    pub others_were_late: bool,
}

/// The machine and the simulated times of one client operation.
#[derive(Clone, Copy)]
pub struct Call {
    /// The machine on which the client runs.
    pub client: usize,
    pub began_ns: u64,
    /// The time at which the operation was acknowledged. `None` if it failed or its outcome is unknown.
    pub succeeded_ns: Option<u64>,
}

impl Call {
    /// Whether the operation had begun at `at_ns`, and was acknowledged then or later.
    pub fn was_pending_at(&self, at_ns: u64) -> bool {
        self.began_ns <= at_ns && Some(at_ns) <= self.succeeded_ns
    }
}

/// A successful read that could have returned the item.
struct Read {
    call: Call,
    /// The number of times that the read returned the item: 0 if it was missing, and more than 1 if it was duplicated.
    occurrences: usize,
}

/// A client's request from the run's saved events, paired with its response.
pub struct PairedOperation<'j> {
    pub call: Call,
    pub request: &'j Operation,
    /// The value that the operation returned, as JSON. `None` unless it succeeded.
    pub result: Option<&'j str>,
    /// The sequence number of the response's event, or 0 unless the operation succeeded.
    pub response_seq: u64,
}

impl Item {
    /// Returns the item that a failure is about. Returns `None` unless the failure is the loss or duplication of a
    /// single item that a client wrote.
    pub fn from_failure(run: &RunState<'_>, failure: &ReportedFailure, violation: &Violation) -> Option<Self> {
        let subject = failure.details.subject.as_ref()?;
        let operations = pair_operations(run.journal.entries());
        match subject.kind {
            SubjectKind::Key if failure.check == ACKNOWLEDGED => {
                Self::from_key_write(run, &operations, violation.contradicts.first()?.seq)
            }
            SubjectKind::Element => {
                let kind = workloads::selected_table(run.plan)?.kind;
                // Other violations, such as a wrong order, involve several items.
                let is_about_one_item = match failure.details.rule.as_deref()? {
                    "lost" => true,
                    "doubled" => matches!(kind, Kind::Set | Kind::Jobs),
                    _ => false,
                };
                if is_about_one_item { Self::from_element(kind, &operations, &subject.name) } else { None }
            }
            _ => None,
        }
    }

    /// Returns the item for a key's value or removal. `response_seq` is the sequence number of the event that
    /// acknowledged the write.
    fn from_key_write(run: &RunState<'_>, operations: &[PairedOperation<'_>], response_seq: u64) -> Option<Self> {
        let write = operations.iter().find(|operation| operation.response_seq == response_seq)?;
        let Operation::Begins { function: facts::KeyFunction::Write, key, value, .. } = write.request else {
            return None;
        };
        let written = normalize(value);

        let mut reads = Vec::new();
        for operation in operations {
            if let Operation::Begins { function: facts::KeyFunction::Read, key: read_key, .. } = operation.request
                && read_key == key
                && let Some(result) = operation.result
            {
                reads.push(Read { call: operation.call, occurrences: usize::from(normalize(result) == written) });
            }
        }
        // A `check` step compares all keys, so it counts as a read that returned the item.
        for entry in run.journal.entries() {
            if matches!(entry.body, Body::Node(Fact::Checked {})) {
                let call =
                    Call { client: run.machines.operator(), began_ns: entry.at_ns, succeeded_ns: Some(entry.at_ns) };
                reads.push(Read { call, occurrences: 1 });
            }
        }
        // Keep the reads that began after the write was acknowledged.
        reads.retain(|read| Some(read.call.began_ns) >= write.call.succeeded_ns);
        reads.sort_by_key(|read| read.call.began_ns);

        let name = if written.is_empty() {
            format!("the removal of {key}")
        } else {
            format!("the value {} of {key}", ledger::abbreviated(&written))
        };
        Some(Self {
            name,
            search_text: written.chars().take(SEARCH_TEXT_CHARS_MAX).collect(),
            write: write.call,
            reads,
            are_reads_complete: true,
            is_awaited: false,
            others_were_late: false,
        })
    }

    /// Returns the item for an element of a set, job, log or queue workload. `element` is its number, as text.
    fn from_element(kind: Kind, operations: &[PairedOperation<'_>], element: &str) -> Option<Self> {
        let noun = match kind {
            Kind::Set => "the element",
            Kind::Jobs => "job",
            Kind::Log => "the entry",
            Kind::Queue => "the message",
            _ => return None,
        };
        let number: i64 = element.parse().ok()?;

        // Each of these workloads lists the function that adds an element first, and the one that reads second.
        let add_function = Function::for_workload(kind)[0];
        let read_function = Function::for_workload(kind)[1];
        let mut writes = BTreeMap::new();
        let mut read_results = Vec::new();
        for PairedOperation { call, request, result, .. } in operations {
            let Operation::Calls { function, value, .. } = request else { continue };
            if *function == add_function {
                if let Ok(added) = value.parse::<i64>() {
                    writes.insert(added, *call);
                }
            } else if *function == read_function
                && let Some(result) = result
            {
                read_results.push((*call, parse_elements(result)));
            }
        }

        let write = *writes.get(&number)?;
        let are_reads_complete = matches!(kind, Kind::Set | Kind::Jobs);
        let others_were_late = are_reads_complete && any_element_was_late(&writes, &read_results);
        let mut reads = Vec::new();
        for (call, elements) in read_results {
            if call.succeeded_ns >= Some(write.began_ns) {
                reads.push(Read { call, occurrences: elements.iter().filter(|found| **found == number).count() });
            }
        }
        Some(Self {
            name: format!("{noun} {element}"),
            search_text: element.to_owned(),
            write,
            reads,
            are_reads_complete,
            is_awaited: true,
            others_were_late,
        })
    }

    /// Returns the first read that returned the item more than once.
    fn first_read_with_duplicate(&self) -> Option<&Call> {
        self.reads.iter().find(|read| read.occurrences > 1).map(|read| &read.call)
    }

    /// Returns the last read that returned the item.
    fn last_read_with_item(&self) -> Option<&Call> {
        self.reads.iter().rfind(|read| read.occurrences > 0).map(|read| &read.call)
    }

    /// Returns the read right after the last one that returned the item, provided that it proves that the item is gone.
    fn first_read_after_loss(&self) -> Option<&Call> {
        if !self.are_reads_complete {
            return None;
        }
        let last_with_item = self.reads.iter().rposition(|read| read.occurrences > 0)?;
        self.reads.get(last_with_item + 1).map(|read| &read.call)
    }

    /// Whether the item was acknowledged but no read ever returned it, although the final reads waited for it. It is
    /// always false for a key.
    pub fn was_never_read(&self) -> bool {
        self.is_awaited && self.write.succeeded_ns.is_some() && self.last_read_with_item().is_none()
    }

    /// Returns the start and the end of the period in which the item must have been lost or duplicated. `failed_ns` is
    /// the time of the run's violation.
    pub fn failure_window(&self, failed_ns: u64) -> (u64, u64) {
        let end_of = |read: &Call| read.succeeded_ns.unwrap_or(failed_ns);
        if let Some(read) = self.first_read_with_duplicate() {
            // The cause of a duplicate may be much older than the duplicate itself.
            return (self.write.began_ns, end_of(read));
        }
        let last_intact =
            if self.are_reads_complete { self.last_read_with_item().unwrap_or(&self.write) } else { &self.write };
        (last_intact.began_ns, self.first_read_after_loss().map_or(failed_ns, end_of))
    }

    /// Returns the report's lines about what the clients saw: the write, its acknowledgement, and the reads before and
    /// after the item went wrong. `failed_ns` is the time of the run's violation.
    pub fn client_lines(&self, run: &RunState<'_>, failed_ns: u64) -> Vec<StoryLine> {
        let client = run.machine_name(self.write.client);
        let sent = StoryLine { at_ns: self.write.began_ns, text: format!("{client} sends it") };
        let response = match self.write.succeeded_ns {
            Some(at_ns) => StoryLine { at_ns, text: format!("{client} gets the acknowledgement") },
            None => StoryLine { at_ns: self.write.began_ns, text: format!("{client} never gets an acknowledgement") },
        };

        let mut lines = vec![sent, response];
        let mut add_read = |read: Option<&Call>, text: &str| {
            if let Some(at_ns) = read.and_then(|read| read.succeeded_ns) {
                lines.push(StoryLine { at_ns, text: text.to_owned() });
            }
        };
        if let Some(with_duplicate) = self.first_read_with_duplicate() {
            let first_correct = self.reads.iter().find(|read| read.occurrences == 1).map(|read| &read.call);
            add_read(first_correct, "a read first returns it");
            add_read(Some(with_duplicate), "a read returns it twice");
        } else {
            let after_loss = self.first_read_after_loss().filter(|read| read.succeeded_ns < Some(failed_ns));
            add_read(self.last_read_with_item(), "last seen intact");
            add_read(after_loss, "missing from the next read");
            lines.push(StoryLine { at_ns: failed_ns, text: "the check fails".to_owned() });
        }
        lines
    }
}

/// Converts a key's value from JSON to the plain text form in which the checker compares values.
pub fn normalize(json: &str) -> String {
    ledger::normalize_value(&facts::json_to_text(&json.parse().unwrap_or_default()))
}

/// Pairs each client request among the run's saved events with its response, if it succeeded. The operations are
/// returned in the order in which they began.
pub fn pair_operations(entries: &[JournalEntry]) -> Vec<PairedOperation<'_>> {
    let mut operations = Vec::<PairedOperation<'_>>::new();
    // Maps the number of each operation that awaits its response to its index in `operations`.
    let mut pending = BTreeMap::new();
    for JournalEntry { seq, at_ns, host, body } in entries {
        let Body::Client(event) = body else { continue };
        match event {
            Operation::Begins { number, .. } | Operation::Calls { number, .. } => {
                pending.insert(*number, operations.len());
                let call = Call { client: *host, began_ns: *at_ns, succeeded_ns: None };
                operations.push(PairedOperation { call, request: event, result: None, response_seq: 0 });
            }
            Operation::Ends { number, answer, value, .. } | Operation::Returns { number, answer, value, .. } => {
                let Some(index) = pending.remove(number) else { continue };
                if *answer == Completion::Ok {
                    let operation = &mut operations[index];
                    operation.call.succeeded_ns = Some(*at_ns);
                    operation.result = Some(&value[..]);
                    operation.response_seq = *seq;
                }
            }
        }
    }
    operations
}

/// Parses the elements in a read's JSON result, which is a number, a list of numbers, or a list of `[position, number]`
/// pairs.
fn parse_elements(result: &str) -> Vec<i64> {
    let element = |value: &Value| value.get(1).unwrap_or(value).as_i64();
    match serde_json::from_str(result).unwrap_or_default() {
        Value::Array(values) => values.iter().filter_map(element).collect(),
        single => single.as_i64().into_iter().collect(),
    }
}

/// Whether some element appeared late: a read returned it for the first time, although it was already acknowledged when
/// the previous read began. `writes` maps each element to the call that added it, and `reads` lists what each read
/// returned.
fn any_element_was_late(writes: &BTreeMap<i64, Call>, reads: &[(Call, Vec<i64>)]) -> bool {
    let mut seen = BTreeSet::new();
    let mut previous_read_began_ns = 0;
    for (read, elements) in reads {
        for element in elements {
            if !seen.insert(*element) {
                continue;
            }
            let acknowledged_ns = writes.get(element).and_then(|write| write.succeeded_ns);
            if acknowledged_ns.is_some_and(|at_ns| at_ns < previous_read_began_ns) {
                return true;
            }
        }
        previous_read_began_ns = read.began_ns;
    }
    false
}
