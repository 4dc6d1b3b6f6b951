//! Feeds the operations of a `[workload.KIND]` table, such as a queue, to the `histories` crate. That crate contains
//! the rules for each workload, and also checks history files.
//!
//! A run has two instances of `HistoryChecker`. The workload's checker uses one to report violations. The run itself
//! uses the other to find out whether its final reads have returned all acknowledged writes yet.

use std::collections::BTreeMap;

use histories::{
    Value,
    history::Phase,
    reader::ReadError,
    workload::{Anomaly, Checker, Entry, Kind, Promise, Report},
};

use crate::{
    facts::{Completion, Operation},
    spec::workloads::{self, Function},
};

/// Checks the history of a workload other than key-value, such as a queue or a bank, one event at a time.
///
/// Some admin tasks, such as a restore, may lose writes. Before such a task, the run makes *retained reads*, whose
/// results must survive the loss. These reads come in numbered groups, and each loss names the groups that apply to it.
pub struct HistoryChecker {
    /// Whether a number that `acquire` returns is a fencing token. Otherwise, it only means that the lease was granted.
    has_tokens: bool,
    /// The checker from the `histories` crate, or `None` after [`Self::conclude`].
    checker: Option<Checker>,
    /// The call in progress in each client process.
    pending_calls: BTreeMap<u64, PendingCall>,
    /// The history entries of the reads whose results must survive a loss of writes, by group number, each with its
    /// event's sequence number. They are stored because several losses may refer to the same group.
    retained_reads: BTreeMap<u64, Vec<(Entry, u64)>>,
    /// The group in `retained_reads` that `checker` currently remembers, and would apply to the next loss of writes.
    current_group: Option<u64>,
    /// The time of the latest event.
    time_ns: i64,
    /// The number of results that were checked in the whole history. [`Self::conclude`] sets it.
    final_results_checked: u64,
}

/// A call to a workload function that has not returned yet.
struct PendingCall {
    function: Function,
    /// The number of the call's group, if it is a read whose result must survive a loss of writes.
    retained_group: Option<u64>,
}

/// The reason why a workload's history cannot be checked.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// An argument or a result is not valid JSON.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// The `histories` crate rejected an event. The message omits the error's line number, which is really an event's
    /// sequence number and would only confuse users.
    #[error("{}", match .0 { ReadError::Line { cause, .. } => cause.to_string(), other => other.to_string() })]
    Refused(ReadError),
    /// The history was concluded twice.
    #[error("the history has ended before")]
    Ended,
}

impl HistoryChecker {
    /// Creates a checker for the guarantees that the workload's table in the system file declares.
    pub fn new(kind: Kind, declared: &workloads::Guarantees) -> Self {
        let guarantees = Promise {
            level: declared.isolation,
            are_reads_fresh: declared.is_linearizable,
            delivers_once: declared.is_once,
            has_acknowledgements: declared.has_acknowledgements,
            allows_negative: declared.allows_negative,
            allows_lag: declared.allows_lag,
            lease_ns: i64::try_from(declared.ttl_ns).unwrap_or(i64::MAX),
            ..Promise::default()
        };

        Self {
            has_tokens: declared.has_tokens,
            checker: Some(Checker::new(kind, &guarantees)),
            pending_calls: BTreeMap::new(),
            retained_reads: BTreeMap::new(),
            current_group: None,
            time_ns: 0,
            final_results_checked: 0,
        }
    }

    /// Adds a call or its result to the history, and returns the first anomaly found so far. `seq` is the event's
    /// sequence number. Key-value operations are ignored.
    pub fn observe(&mut self, seq: u64, time_ns: u64, operation: &Operation) -> Result<Option<&Anomaly>, HistoryError> {
        let parse = |json: &str| serde_json::from_str::<Value>(json);
        let Some(checker) = &mut self.checker else { return Ok(None) };
        self.time_ns = time_ns.cast_signed();

        let (mut entry, retained_group, final_read_machine) = match operation {
            Operation::Calls { worker, function, value, copy, kept, .. } => {
                self.pending_calls.insert(*worker, PendingCall { function: *function, retained_group: *kept });
                if kept.is_some() && self.current_group != *kept {
                    self.current_group = *kept;
                    checker.forget_kept();
                }
                let entry = Entry::new(process_id(*worker), Phase::Invoke, function.as_str(), parse(value)?);
                let entry = if kept.is_some() { entry.kept() } else { entry };
                (entry, *kept, copy.as_deref())
            }
            Operation::Returns { worker, answer, value, .. } => {
                let Some(call) = self.pending_calls.remove(worker) else { return Ok(None) };
                let value = match parse(value)? {
                    Value::Integer(_) if call.function == Function::Acquire && !self.has_tokens => Value::Bool(true),
                    value => value,
                };
                let phase = match answer {
                    Completion::Ok => Phase::Ok,
                    Completion::Fail => Phase::Fail,
                    Completion::Info => Phase::Info,
                };
                (Entry::new(process_id(*worker), phase, call.function.as_str(), value), call.retained_group, None)
            }
            _ => return Ok(None),
        };

        if let Some(group) = retained_group {
            self.retained_reads.entry(group).or_default().push((entry.clone(), seq));
        }
        if let Some(machine) = final_read_machine {
            entry = entry.final_read_of(Value::Text(machine.into()));
        }
        checker.push(entry.at(self.time_ns), seq).map_err(HistoryError::Refused)?;
        Ok(checker.anomalies().first())
    }

    /// Allows all writes so far to be lost, as in a restore from a backup. The exception is data that the run read
    /// beforehand, in the groups of reads with the numbers in `retained_groups`. Returns the first anomaly found so
    /// far.
    pub fn allow_loss(&mut self, retained_groups: &[u64]) -> Result<Option<&Anomaly>, HistoryError> {
        let Some(checker) = &mut self.checker else { return Ok(None) };
        let remembered_group = self.current_group.take().filter(|group| retained_groups.contains(group));
        if remembered_group.is_none() {
            checker.forget_kept();
        }

        // Replay the groups that the checker does not remember. These reads may be stale, so it is safe to add them to
        // the history later than they happened.
        for group in retained_groups.iter().filter(|group| Some(**group) != remembered_group) {
            let Some(reads) = self.retained_reads.get(group) else { continue };
            for (entry, seq) in reads {
                checker.push(entry.clone().at(self.time_ns), *seq).map_err(HistoryError::Refused)?;
            }
        }

        checker.allow_loss().map_err(HistoryError::Refused)?;
        Ok(checker.anomalies().first())
    }

    /// Ends the history, checks it as a whole, and returns the report with all anomalies. Later events are ignored.
    pub fn conclude(&mut self) -> Result<Report, HistoryError> {
        let checker = self.checker.take().ok_or(HistoryError::Ended)?;
        let report = checker.finish().map_err(HistoryError::Refused)?;
        self.final_results_checked = report.judged;
        Ok(report)
    }

    /// Whether an acknowledged write is missing from the final reads so far. A lagging replica may still receive it.
    pub fn is_missing_acknowledged_write(&self) -> bool {
        self.checker.as_ref().is_some_and(Checker::lacks_something)
    }

    /// Returns the number of operation results that have been checked.
    pub fn results_checked(&self) -> u64 {
        self.checker.as_ref().map_or(self.final_results_checked, Checker::judged)
    }
}

/// Converts the number of a client process to its identifier in the history.
fn process_id(worker: u64) -> Value {
    Value::Integer(worker.cast_signed())
}
