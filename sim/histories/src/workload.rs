//! Checks the workloads other than registers: transactions, logs, queues, sets, counters, banks, leases and jobs.
//!
//! A [`Checker`] consumes events one at a time, from a file or from a run. It pairs each response with its invocation,
//! and passes both to the workload's model. Most models report an anomaly as soon as a response reveals it.
//! Transactions are checked at the end, because later reads reveal the order of earlier writes.
//!
//! A restore or a failover may return the system to an older state, which the models call a *loss*. The results of
//! *kept* reads must survive it. [`Checker::allow_loss`] excuses only that rollback, and the models keep everything
//! else that they know.
//!
//! | kind | `f` | `value` of the operation | `value` of the response |
//! |---|---|---|---|
//! | transactions | `txn` | `[["append", key, 5], ["w", key, 5], ["r", key, null]]` | the same, with the results |
//! | log | `append`, `follow` | the entry; the last known position | its position; `[[position, entry]]` |
//! | queue | `enqueue`, `dequeue`, `drain`, `acknowledge` | the message | the message or messages |
//! | set, counter | `add`, `read` | the element or amount | the elements or the sum |
//! | jobs | `submit`, `completed` | the job | the jobs that were done, each as often as it was |
//! | bank | `transfer`, `read` | `{from, to, amount}` | the balance of each account |
//! | lease | `acquire`, `renew`, `release` | the holder | `false`, `true` or a fencing token |

mod anomaly;
mod bank;
mod counter;
mod lease;
mod log;
mod promise;
mod queue;
mod set;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};

use self::anomaly::{Draft, Findings};
pub use self::queue::EXCUSED;
pub use self::{
    anomaly::{Anomaly, Cited, Dependency, Report},
    promise::{Kind, Level, Promise},
};
pub use crate::event::Entry;
use crate::{
    event::{EventError, Phase},
    history::{HistoryError, Moment},
    reader::{ReadError, answers},
    value::Value,
};

/// Judges the history of one workload.
///
/// ```
/// use histories::{Value, history::Phase, workload::{Checker, Entry, Kind, Promise}};
///
/// let mut checker = Checker::new(Kind::Counter, &Promise::default());
/// for (line, phase, value) in [(1, Phase::Invoke, Value::Nil), (2, Phase::Ok, Value::Integer(7))] {
///     checker.push(Entry::new(Value::Integer(0), phase, "read", value), line).expect("the events fit");
/// }
/// assert_eq!(checker.finish().expect("the events fit").anomalies[0].name, "too-high");
/// ```
pub struct Checker {
    kind: Kind,
    promise: Promise,
    /// Each key has a model of its own. Most histories have no keys.
    models: BTreeMap<Option<Value>, Box<dyn Model>>,
    /// The position and the open operation of each process.
    processes: BTreeMap<Value, (usize, Option<Call>)>,
    /// The processes whose open operation a loss has made indeterminate. Its answer may still come.
    interrupted: BTreeSet<Value>,
    findings: Findings,
    events: usize,
}

/// An operation.
struct Call {
    /// Its position among all operations.
    id: usize,
    function: Function,
    key: Option<Value>,
    argument: Value,
    /// See [`Entry::final_read_of`].
    copy: Option<Value>,
    /// Whether the next loss must keep its result.
    is_kept: bool,
    /// Whether it began as a kept read, which may ask a copy that lags.
    may_lag: bool,
    invoked: Moment,
}

impl Call {
    /// Refuses the value of an `ok` that contradicts the operation.
    fn compare(&self, answer: &Value) -> Result<(), EventError> {
        match self.function {
            Function::Transact => answers::compare_steps(&self.argument, self.invoked.line, answer),
            Function::Add | Function::Put | Function::Acknowledge | Function::Transfer => {
                answers::compare(&self.argument, self.invoked.line, answer)
            }
            _ => Ok(()),
        }
    }
}

/// The end of an operation.
#[derive(Clone, Copy)]
struct End<'a> {
    phase: Phase,
    result: &'a Value,
    moment: Moment,
}

/// An operation of any workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Function {
    Transact,
    Append,
    Follow,
    Put,
    Take,
    Drain,
    Acknowledge,
    Add,
    Read,
    Transfer,
    Acquire,
    Renew,
    Release,
}

/// An error says why the values of an operation have no meaning.
type Fits = Result<(), String>;

/// The rules of a workload.
trait Model: Send {
    fn begin(&mut self, _call: &Call) -> Fits {
        Ok(())
    }

    fn end(&mut self, call: &Call, end: End<'_>, findings: &mut Findings) -> Fits;

    /// Something that was confirmed, and that the final reads so far lack.
    fn lost(&self, _findings: &Findings) -> Option<Draft> {
        None
    }

    /// Drops the results of the kept reads.
    fn forget_kept(&mut self) {}

    /// Excuses the acknowledged writes that no kept read shows, and returns their number. No operation is open.
    fn allow_loss(&mut self, findings: &mut Findings) -> u64;

    /// Judges what only the whole history shows.
    fn finish(&mut self, _findings: &mut Findings) {}
}

impl Checker {
    /// A checker that has seen no event.
    pub fn new(kind: Kind, promise: &Promise) -> Self {
        let (models, processes, interrupted, findings) = Default::default();
        Self { kind, promise: promise.clone(), models, processes, interrupted, findings, events: 0 }
    }

    /// Takes the next event. Errors and explanations name it by `line`.
    pub fn push(&mut self, entry: Entry, line: u64) -> Result<(), ReadError> {
        let Entry { process: name, phase, function, key, value, time, copy, is_kept } = entry;
        let function = self.kind.function(function.as_ref()).map_err(|cause| ReadError::event(line, cause))?;
        if self.interrupted.remove(&name) && phase != Phase::Invoke {
            return Ok(());
        }
        if is_kept && !matches!(function, Function::Read | Function::Follow | Function::Transact) {
            return Err(malformed(line, "the operation is marked as kept, but is no read; mark only reads".to_owned()));
        }
        let (moment, value) = (Moment { event: self.events, line, time }, value.unwrap_or(Value::Nil));
        self.events += 1;
        self.findings.note_line(line);
        if !self.processes.contains_key(&name) {
            self.processes.insert(name.clone(), (self.findings.add_process(name.clone()), None));
        }
        let (process, open) = self.processes.get_mut(&name).expect("the process is known");
        let wrong = |cause| Err(ReadError::History { line, cause });
        match (phase, open.take()) {
            (Phase::Invoke, Some(call)) => wrong(HistoryError::Busy { process: name, open: call.invoked.line }),
            (Phase::Invoke, None) => {
                let (id, key) = (self.findings.begin(*process, moment), key.filter(|_| self.kind.has_keys()));
                let call =
                    Call { id, function, key, argument: value, copy, is_kept, may_lag: is_kept, invoked: moment };
                let call = open.insert(call);
                let model = self.models.entry(call.key.clone()).or_insert_with(|| model(self.kind, &self.promise));
                model.begin(call).map_err(|problem| malformed(line, problem))
            }
            (_, None) => wrong(HistoryError::NotInvoked(name)),
            (_, Some(call)) if call.function != function => {
                let problem = format!("the answer is for another operation than that of line {}", call.invoked.line);
                Err(malformed(line, problem))
            }
            (_, Some(Call { key: Some(invoked), invoked: at, .. }))
                if key.as_ref().is_some_and(|it| *it != invoked) =>
            {
                wrong(HistoryError::OtherKey { answer: key.expect("it differs"), invoked, line: at.line })
            }
            (_, Some(mut call)) => {
                if phase == Phase::Ok {
                    call.compare(&value).map_err(|cause| ReadError::event(line, cause))?;
                }
                // A file may mark a final read only in its answer.
                call.copy = call.copy.or(copy);
                self.end(&call, End { phase, result: &value, moment })
            }
        }
    }

    fn end(&mut self, call: &Call, end: End<'_>) -> Result<(), ReadError> {
        if end.phase != Phase::Info {
            self.findings.end(call.id, end.moment);
        }
        let model = self.models.get_mut(&call.key).expect("the operation has begun");
        model.end(call, end, &mut self.findings).map_err(|problem| malformed(end.moment.line, problem))
    }

    /// The anomalies that the events so far have shown.
    pub fn anomalies(&self) -> &[Anomaly] {
        &self.findings.report.anomalies
    }

    /// The number of results that were judged so far.
    pub fn judged(&self) -> u64 {
        self.findings.report.judged
    }

    /// Whether the final reads so far lack something that was confirmed. A copy that lags may still get it.
    pub fn lacks_something(&self) -> bool {
        self.models.values().any(|model| model.lost(&self.findings).is_some())
    }

    /// Drops the [kept](Entry::kept) reads so far, also the open ones, as when a newer backup replaces an older one.
    pub fn forget_kept(&mut self) {
        self.processes.values_mut().flat_map(|(_, open)| open).for_each(|call| call.is_kept = false);
        self.models.values_mut().for_each(|model| model.forget_kept());
    }

    /// Allows the system to return to an older state before the next operation. That state has all that the
    /// [kept](Entry::kept) reads have shown since the last call of this function or of [`Checker::forget_kept`].
    ///
    /// Open operations become indeterminate, and their answers are ignored. The history so far is checked as a whole,
    /// so [`Checker::anomalies`] may grow. Returns the number of acknowledged writes that no earlier call has excused,
    /// and that may now be lost.
    pub fn allow_loss(&mut self) -> Result<u64, ReadError> {
        self.end_open_operations()?;
        let mut excused = 0;
        for model in self.models.values_mut() {
            if let Some(lost) = model.lost(&self.findings) {
                self.findings.add("lost", || lost);
            }
            excused += model.allow_loss(&mut self.findings);
        }
        self.forget_kept();
        Ok(excused)
    }

    fn end_open_operations(&mut self) -> Result<(), ReadError> {
        let open = self.processes.iter_mut().filter_map(|(name, (_, open))| Some((open.take()?, name.clone())));
        for (call, name) in open.collect::<Vec<_>>() {
            self.interrupted.insert(name);
            self.end(&call, End { phase: Phase::Info, result: &Value::Nil, moment: call.invoked })?;
        }
        Ok(())
    }

    /// Judges the whole history. Operations without an answer may have taken effect.
    pub fn finish(mut self) -> Result<Report, ReadError> {
        self.end_open_operations()?;
        for model in self.models.values_mut() {
            if let Some(lost) = model.lost(&self.findings) {
                self.findings.add("lost", || lost);
            }
            model.finish(&mut self.findings);
        }
        Ok(self.findings.into_report())
    }
}

fn model(kind: Kind, promise: &Promise) -> Box<dyn Model> {
    match kind {
        Kind::Transactions => Box::new(transactions::Transactions::new(promise)),
        Kind::Log => Box::new(log::Log::default()),
        Kind::Queue => Box::new(queue::Queue::new(promise)),
        Kind::Set => Box::new(set::Set::new(promise)),
        Kind::Jobs => Box::new(set::Set::of_jobs()),
        Kind::Counter => Box::new(counter::Counter::new(promise)),
        Kind::Bank => Box::new(bank::Bank::new(promise)),
        Kind::Lease => Box::new(lease::Lease::new(promise)),
    }
}

fn malformed(line: u64, problem: String) -> ReadError {
    ReadError::event(line, EventError::Malformed(problem))
}

/// The elements of a list or set. `nil` has none.
fn elements<'a>(value: &'a Value, what: &str) -> Result<&'a [Value], String> {
    match value {
        Value::Nil => Ok(&[]),
        Value::List(elements) | Value::Set(elements) => Ok(elements),
        other => Err(format!("`{}` is no list; write a list of {what}", crate::explain::shortened(other))),
    }
}

fn integer(value: &Value, what: &str) -> Result<i128, String> {
    match value {
        Value::Integer(number) => Ok(i128::from(*number)),
        other => Err(format!("{what} is `{}`; write a whole number", crate::explain::shortened(other))),
    }
}
