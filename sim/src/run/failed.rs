//! Turns what went wrong in processes into the failure of a run.
//!
//! If a process panics, returns an error or calls the host, the run has not tested what it should.
//! It fails even if no checker noticed it.

use std::time::Duration;

use harness::{run::Failure, verdict::Class};

use crate::{ProcessFailure, entropy::RefusedCall, event::Cause};

/// The most problems that a failure names.
const PROBLEMS: usize = 4;

const NO_PANIC: &str = "a process should return an error instead; if the panic is right, change the plan or the test";
const NO_ERROR: &str = "handle the error in the process and return `Ok`; let a checker judge the facts that it reports";

/// One problem: the process and the place, and how to correct it.
struct Problem {
    check: &'static str,
    what: String,
    remedy: &'static str,
}

/// The failure of a run with these refused calls and failed processes. `names` are those of all
/// processes, by number.
pub(crate) fn failure(calls: &[RefusedCall], failed: &[ProcessFailure], names: &[String]) -> Option<Failure> {
    // A refused call often causes a panic or an error later, so it comes first.
    let mut problems = calls.iter().map(|call| refused(call, names)).chain(failed.iter().map(ended));
    let Problem { check, what, remedy } = problems.next()?;
    let mut lines = vec![what, format!("remedy: {remedy}")];
    for Problem { what, .. } in problems {
        if !lines.contains(&what) && lines.len() <= PROBLEMS {
            lines.push(what);
        }
    }
    Some(Failure { class: Class::Crash, check, detail: lines.join("\n") })
}

fn refused(call: &RefusedCall, names: &[String]) -> Problem {
    let process = match names.get(call.process.number() as usize) {
        Some(name) => format!("process `{name}`"),
        None => "the run, outside of any process,".to_owned(),
    };
    let caller = if call.caller.is_empty() { String::new() } else { format!(" in {}", call.caller) };
    let what = format!("{process} called {}{caller}", call.call);
    Problem { check: "process-uses-host", what, remedy: call.advice }
}

fn ended(failure: &ProcessFailure) -> Problem {
    let ProcessFailure { process, true_ns, cause, started_at, .. } = failure;
    let after = Duration::from_nanos(*true_ns);
    match cause {
        Cause::Panicked { message, location } => Problem {
            check: "process-panics",
            what: format!("process `{process}` panicked at {location}: {message} (after {after:?})"),
            remedy: NO_PANIC,
        },
        Cause::Failed(error) => Problem {
            check: "process-fails",
            what: format!("process `{process}` returned an error: {error} (started at {started_at}, after {after:?})"),
            remedy: NO_ERROR,
        },
        other => unreachable!("a process that ended with {other:?} has not failed"),
    }
}
