//! Makes single system calls of servers and local admin commands fail, and recognises the resulting errors in logs.
//!
//! A step waits for the `calls` event, which stops a server just before a call that can fail, and then injects an
//! error. The server may report that error and give up, but it must not crash by accident while handling it.

use harness::{event::Text, plan::Nanos};
use machine::cluster::{CallAttempt, HostId};

use super::programs::{Owner, Programs};
use crate::{
    facts::Fact,
    run::state::{NoEffect, Phase, RunState},
    spec::calls::{self, CALLS_FACT},
};

/// For this long after a step made a system call fail, a log line with a matching error is attributed to that failure.
pub const ERROR_REPORT_WINDOW: Nanos = Nanos::secs(30);

/// Lower-case phrases with which programs log the errors that steps inject into system calls, such as `ENOSPC`.
const INJECTED_ERROR_PHRASES: [&str; 31] = [
    "no space",
    "enospc",
    "disk is full",
    "input/output error",
    "i/o error",
    "ioerror",
    "eio)",
    "eio:",
    "too many open files",
    "enfile",
    "out of memory",
    "outofmemory",
    "memoryerror",
    "cannot allocate",
    "failed to allocate",
    "could not allocate",
    "unable to allocate",
    "allocation of",
    "allocation fail",
    "bad_alloc",
    "enomem",
    "cannot assign requested address",
    "eaddrnotavail",
    "address not available",
    "temporary failure in name resolution",
    "name or service not known",
    "name does not resolve",
    "eai_again",
    "unknownhostexception",
    "insufficient memory",
    "short write",
];

/// Lower-case phrases with which programs log the errors that disk faults cause.
const DISK_ERROR_PHRASES: [&str; 3] = ["no space left", "input/output error", "i/o error"];

/// Lower-case phrases of the exceptions that libraries raise for an injected error without naming it.
const TRANSLATED_ERROR_PHRASES: [&str; 6] = [
    "unable to open database",
    "can't start new thread",
    "failed to map segment",
    "map failed",
    "gaierror",
    "enotfound",
];

/// Lower-case phrases with which a runtime, a shell or a signal handler reports SIGSEGV.
const SEGFAULT_PHRASES: [&str; 4] = ["sigsegv", "segmentation fault", "segmentation violation", "signal 11"];

/// Lower-case phrases with which runtimes report a crash that the program did not choose, such as a null dereference.
const UNINTENDED_CRASH_PHRASES: [&str; 20] = [
    "runtime error",
    "assert",
    "segfault",
    "with overflow",
    "out of range for slice",
    "entered unreachable code",
    "sanitizer",
    "nullpointer",
    "nonetype",
    "`none` value",
    "out of bounds",
    "stack smashing",
    // The messages of glibc's heap checks.
    "(): invalid",
    "(): corrupted",
    "(): unaligned",
    "double free",
    "memory corruption",
    "corrupted size",
    "corrupted double",
    "list corrupted",
];

/// Stops a server just before a system call that a plan step waits for, so that the step can make the call fail.
pub struct CallWatcher {
    /// For each step that waits for a system call, its position and the bit set of the kinds of calls that it awaits.
    waiting_steps: Vec<(usize, u16)>,
    /// The call that a program is about to make, with its node. It is valid until the machines run again.
    pending: Option<(usize, CallAttempt)>,
}

impl CallWatcher {
    /// Finds the plan's steps that wait for a system call.
    pub fn new(run: &RunState<'_>) -> Self {
        let steps = run.plan.steps.iter().enumerate();
        let waiting_steps =
            steps.filter_map(|(position, step)| Some((position, calls::awaited_kinds(step)?))).collect();
        Self { waiting_steps, pending: None }
    }

    /// Tells the cluster to stop before the kinds of system calls that steps are currently waiting for. A recording
    /// run can also have all failable calls reported, without stopping. Call it each time before the machines run.
    pub fn watch(&mut self, run: &mut RunState<'_>) {
        let now_ns = run.now_ns();
        let is_fault_phase = run.phase() == Phase::Work;

        let mut awaited_kinds = 0;
        if is_fault_phase && !self.waiting_steps.is_empty() && run.recorder.is_waiting_for(CALLS_FACT, now_ns) {
            for (position, kinds) in &self.waiting_steps {
                if run.recorder.step_waits_until(*position).is_some_and(|until_ns| now_ns <= until_ns) {
                    awaited_kinds |= kinds;
                }
            }
        }
        let is_recording =
            is_fault_phase && run.observer.as_ref().is_some_and(|observer| observer.wants_failable_calls);
        let reported_kinds = if is_recording { calls::all_kinds() } else { 0 };

        run.cluster.watch_calls(reported_kinds, awaited_kinds);
        self.pending = None;
    }

    /// Records a `calls` event for each system call of a server or a local admin command. Other commands on a node
    /// belong to the test and not to the system, so steps never see their calls.
    pub fn record_calls(&mut self, run: &mut RunState<'_>, programs: &Programs) {
        for attempt in run.cluster.take_call_attempts() {
            self.pending = None;
            let (owner, node) = programs.owner_and_host(attempt.program);
            if owner == Owner::Server(node) || programs.is_tested_command(attempt.program) {
                let (call, subject) = kind_and_subject(&attempt);
                run.record_fact(node, Fact::Calls { call, of: subject });
                self.pending = Some((node, attempt));
            }
        }
    }

    /// Makes the system call that a program is about to make return an error. Fails if no call is pending, or if the
    /// node's `keep-up` key protects it from faults.
    pub fn fail_pending_call(&mut self, run: &mut RunState<'_>, programs: &mut Programs) -> Result<(), NoEffect> {
        let (node, attempt) = self.pending.take().ok_or(NoEffect::NoPendingCall)?;
        if run.system.nodes[node].is_kept_up {
            return Err(NoEffect::NoPendingCall);
        }
        // An error that a command gets must not excuse an exit or an alarm of the node's server.
        let is_command = programs.is_tested_command(attempt.program);
        let will_fail =
            if is_command { run.cluster.fail_call_untracked() } else { run.cluster.fail_call(node as HostId) };
        if !will_fail {
            return Err(NoEffect::NoPendingCall);
        }
        if is_command {
            programs.note_failed_call(attempt.program);
        }
        let (call, subject) = kind_and_subject(&attempt);
        run.record_fact(node, Fact::CallFailed { call, of: subject });
        Ok(())
    }
}

/// Returns the two fields of an event about a system call: its kind, and what it acts on, such as a file.
fn kind_and_subject(attempt: &CallAttempt) -> (Text, Text) {
    (Text::from(attempt.kind.name()), Text::from(&attempt.subject[..]))
}

/// Whether a line of a node's log appears to report a system call that a step made fail recently: it contains an error
/// such as `no space`, and no sign of an unintended crash.
pub fn reports_injected_error(run: &mut RunState<'_>, node: usize, line: &str) -> bool {
    names_injected_error(run, node, line) && !reports_unintended_crash(line)
}

/// Whether a line of a node's log contains an error such as `no space`, soon after a step made a system call fail.
pub fn names_injected_error(run: &mut RunState<'_>, node: usize, line: &str) -> bool {
    let now_ns = run.now_ns();
    let Some(failed_ns) = run.cluster.failed_call_ns(node as HostId) else { return false };
    if now_ns - failed_ns > ERROR_REPORT_WINDOW.0 {
        return false;
    }
    let line = line.to_lowercase();
    INJECTED_ERROR_PHRASES.iter().any(|phrase| line.contains(phrase))
}

/// Whether a line of a node's log names a disk error, soon after a disk fault made one of the node's calls fail.
pub fn names_disk_fault(run: &mut RunState<'_>, node: usize, line: &str) -> bool {
    let Some(error_ns) = run.cluster.disk_error_ns(node as HostId) else { return false };
    let line = line.to_lowercase();
    run.now_ns() - error_ns <= ERROR_REPORT_WINDOW.0 && DISK_ERROR_PHRASES.iter().any(|phrase| line.contains(phrase))
}

/// Whether an uncaught exception, or one of its declared causes, is an error that steps inject into system calls.
pub fn is_injected_exception(error: &str, with_causes: &str) -> bool {
    // Only the type shows a failed assertion, because the message may contain any file name.
    let exception_type = error.split(": ").next().unwrap_or_default();
    let text = with_causes.to_lowercase();
    let mut phrases = INJECTED_ERROR_PHRASES.iter().chain(&TRANSLATED_ERROR_PHRASES);
    phrases.any(|phrase| text.contains(phrase)) && !reports_unintended_crash(exception_type)
}

/// Whether log text reports SIGSEGV. A signal handler can make that crash look like a clean exit.
pub fn reports_segfault(text: &str) -> bool {
    let text = text.to_lowercase();
    SEGFAULT_PHRASES.iter().any(|phrase| text.contains(phrase))
}

/// Whether log text reports a crash that the program did not choose, such as a segfault or a failed assertion. A failed
/// system call never excuses such a crash.
pub fn reports_unintended_crash(text: &str) -> bool {
    let text = text.to_lowercase();
    UNINTENDED_CRASH_PHRASES.iter().chain(&SEGFAULT_PHRASES).any(|phrase| text.contains(phrase))
}
