//! The steps that wait for a call that can fail, and the failure of such a call.

use harness::{event::Text, plan::Nanos};
use machine::cluster::{Attempt, HostId};

use super::programs::{Owner, Programs};
use crate::{
    facts::Fact,
    run::core::{Core, NoEffect, Phase},
    spec::calls::{self, CALLS},
};

/// A message that names the error of a failed call counts as its effect within this time.
const NAMED_EFFECT: Nanos = Nanos::secs(30);

/// The ways in which programs name the errors of failed calls, in lower case.
const ERRORS: [&str; 23] = [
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
];

/// The words, in lower case, with which runtimes report a crash that the program has not chosen.
const ACCIDENTS: [&str; 20] = [
    "runtime error",
    "assert",
    "sigsegv",
    "segfault",
    "segmentation",
    "signal 11",
    "sanitizer",
    "nullpointer",
    "nonetype",
    "`none` value",
    "out of bounds",
    "stack smashing",
    // The checks of glibc's heap.
    "(): invalid",
    "(): corrupted",
    "(): unaligned",
    "double free",
    "memory corruption",
    "corrupted size",
    "corrupted double",
    "list corrupted",
];

/// The watched calls of a run.
pub struct Calls {
    /// The positions of the steps that wait for a call, each with the kinds that it waits for.
    steps: Vec<(usize, u16)>,
    /// The call before which a server stands, with its node.
    last: Option<(usize, Attempt)>,
}

impl Calls {
    pub fn new(core: &Core<'_>) -> Self {
        let steps = core.plan.steps.iter().enumerate().filter_map(|(at, step)| Some((at, calls::awaited(step)?)));
        Self { steps: steps.collect(), last: None }
    }

    /// Lets the machine stop before the calls that steps wait for. A recording run gets all calls without a stop.
    pub fn watch(&mut self, core: &mut Core<'_>) {
        let now_ns = core.now_ns();
        let is_work = core.phase() == Phase::Work;
        let mut awaited = 0;
        if is_work && !self.steps.is_empty() && core.recorder.is_waiting_for(CALLS, now_ns) {
            let waits = |position| core.recorder.step_waits_until(position).is_some_and(|until_ns| now_ns <= until_ns);
            awaited = self.steps.iter().filter(|(position, _)| waits(*position)).fold(0, |all, (_, kinds)| all | kinds);
        }
        let is_recorded = is_work && core.observer.as_ref().is_some_and(|observer| observer.wants_calls);
        core.cluster.watch_calls(if is_recorded { calls::all() } else { 0 }, awaited);
        self.last = None;
    }

    /// Records the calls of servers. The other commands on their machines belong to the test, so no step sees those.
    pub fn take(&mut self, core: &mut Core<'_>, programs: &Programs) {
        for attempt in core.cluster.take_attempts() {
            self.last = None;
            if let (Owner::Server(node), _) = programs.place(attempt.program) {
                let (call, of) = fields(&attempt);
                core.fact(node, Fact::Calls { call, of });
                self.last = Some((node, attempt));
            }
        }
    }

    /// Lets the call fail before which a server stands.
    pub fn fail(&mut self, core: &mut Core<'_>) -> Result<(), NoEffect> {
        let last = self.last.take().filter(|(node, _)| !core.system.nodes[*node].is_kept_up);
        let failed = last.filter(|(node, _)| core.cluster.fail_call(*node as HostId));
        let (node, attempt) = failed.ok_or(NoEffect::NoPendingCall)?;
        let (call, of) = fields(&attempt);
        core.fact(node, Fact::CallFailed { call, of });
        Ok(())
    }
}

fn fields(attempt: &Attempt) -> (Text, Text) {
    (Text::from(attempt.kind.name()), Text::from(&attempt.subject[..]))
}

/// Whether a line of a node's log names the error of a call that a step has let fail a short time ago.
pub fn is_named(core: &mut Core<'_>, node: usize, line: &str) -> bool {
    let now_ns = core.now_ns();
    core.cluster.failed_call_ns(node as HostId).is_some_and(|at_ns| now_ns - at_ns <= NAMED_EFFECT.0) && {
        let line = line.to_lowercase();
        ERRORS.iter().any(|error| line.contains(error)) && !is_accident(&line)
    }
}

/// Whether some words of a log report a crash that the program has not chosen. No error excuses that.
pub fn is_accident(words: &str) -> bool {
    let words = words.to_lowercase();
    ACCIDENTS.iter().any(|accident| words.contains(accident))
}
