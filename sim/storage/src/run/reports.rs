//! Turns the reports of a worker into facts and failures.

use harness::{Seed, run::Failure, verdict::Class};
use machine::{Boot, Ended, record::Operation};

use crate::{
    library,
    system::Fact,
    worker::{Report, Work},
};

/// Reads the reports up to a place in the record. A failure counts wherever it is, because the library
/// must not fail at any time. It comes without a fact, and no checker sees it. After an error of the
/// disk, the library may fail, but must keep what it has acknowledged.
pub fn read(seed: Seed, boot: &Boot, cut: usize) -> (Vec<(u64, Fact)>, Option<Failure>) {
    let (mut facts, mut failure) = (Vec::new(), None);
    let mut may_fail = false;
    for (position, entry) in boot.record.iter().enumerate() {
        may_fail |= entry.operation.is_disk_error();
        let Operation::Note(note) = &entry.operation else { continue };
        let Ok(report) = serde_json::from_str::<Report>(note) else { continue };
        match report {
            Report::Failed { .. } | Report::Panicked { .. } if may_fail => {}
            Report::CommitFailed { error, .. } if !may_fail => {
                let detail = format!("the library cannot commit: {error}");
                failure = failure.or(Some(Failure { class: Class::Safety, check: "no-errors", detail }));
            }
            Report::Failed { action, error } => {
                let detail = format!("the library cannot {action}: {error}");
                failure = failure.or(Some(Failure { class: Class::Safety, check: "no-errors", detail }));
            }
            Report::Panicked { message, place } => {
                let detail = format!("{message} at {place}");
                failure = failure.or(Some(Failure { class: Class::Crash, check: "no-panics", detail }));
            }
            _ if position >= cut => {}
            report => facts.extend(facts_of(seed, report).into_iter().map(|fact| (entry.now_ns, fact))),
        }
    }
    (facts, failure.or_else(|| ended(boot, may_fail)))
}

/// The facts that a report states.
pub fn facts_of(seed: Seed, report: Report) -> Vec<Fact> {
    match report {
        Report::Opened => vec![Fact::Opened {}],
        Report::Read(found) => {
            let keys = found.len() as u64;
            let fact = |(key, batch): (u64, Option<u64>)| match batch {
                Some(batch) => Fact::Contains { key, batch },
                None => Fact::ContainsGarbage { key },
            };
            found.into_iter().map(fact).chain([Fact::ReadAll { keys }]).collect()
        }
        Report::Begins(Work::Commit(batch)) => {
            let changes = library::batch(seed, batch).into_iter();
            let change = |(key, value): (_, Option<_>)| Fact::Changes { batch, key, deletes: value.is_none().into() };
            [Fact::CommitBegins { batch }].into_iter().chain(changes.map(change)).collect()
        }
        Report::Done(Work::Commit(batch)) => vec![Fact::Committed { batch }],
        Report::CommitFailed { batch, .. } => vec![Fact::CommitFailed { batch }],
        Report::Done(Work::Reopen) => vec![Fact::Reopened {}],
        Report::Begins(_) | Report::Done(_) | Report::Failed { .. } | Report::Panicked { .. } => Vec::new(),
    }
}

/// The signal by which a program ends itself.
const ABORT: i32 = 6;

/// The failure that a program's end means.
fn ended(boot: &Boot, may_fail: bool) -> Option<Failure> {
    let last = boot.output.trim_end().lines().last().map(|line| format!("; it printed `{line}`")).unwrap_or_default();
    let crash = |check, detail: String| Some(Failure { class: Class::Crash, check, detail: detail + &last });
    match &boot.ended {
        Ended::Exited(0) => None,
        Ended::Exited(_) | Ended::Killed(ABORT) if may_fail => None,
        Ended::Exited(status) => crash("exits", format!("the program ended with status {status}")),
        Ended::Killed(signal) => crash("signals", format!("the program died by signal {signal}")),
        Ended::Unsupported(call) => Some(Failure::harness("unsupported call", call.clone())),
        Ended::Deadlock => crash("hangs", "all threads wait for each other".to_owned()),
        Ended::TooLong | Ended::Stuck => crash("hangs", "the program does not end".to_owned()),
        Ended::Full => Some(Failure::harness("machine is full", "the run writes more than the machine records")),
    }
}
