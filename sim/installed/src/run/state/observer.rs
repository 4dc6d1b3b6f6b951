//! The hooks of a recording run: a run whose events are collected so that later plans can aim faults at them.

use harness::Body;
use machine::cluster::Inputs;

use crate::spec::Installed;

/// The callbacks through which a recording run hands its events to the search, and the limits of that run.
pub struct Observer<'a> {
    /// Called for each event from the start of the fault phase on.
    pub on_event: Box<OnEvent<'a>>,
    /// Called for each step that takes effect, with its position in the plan and the nanoseconds since the fault phase
    /// began.
    pub on_step: Box<dyn FnMut(usize, u64) + 'a>,
    /// Called after the run with the host files that it looked up, for the cache. It is called only if the run depended
    /// on nothing but those files and the plan.
    pub on_inputs: Box<dyn FnOnce(Inputs) + 'a>,
    /// The run stops once its programs have made more system calls than this.
    pub system_calls_max: u64,
    /// Whether the run also records a `calls` event for each system call of a server that a step could make fail.
    pub wants_failable_calls: bool,
}

/// A callback that receives an event's machine, the nanoseconds since the fault phase began, and the event itself.
type OnEvent<'a> = dyn FnMut(usize, u64, &Body<Installed>) + 'a;
