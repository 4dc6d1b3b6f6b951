//! The work that a run schedules for later.
//!
//! Most tasks are due at a simulated time, and wait in the agenda of [`RunState`](super::RunState). A step that waits
//! for an event is due as soon as the recorder sees that event, and is queued in [`DueSteps`]. `run/world` carries out
//! both.

use std::{
    collections::VecDeque,
    sync::{Mutex, MutexGuard, PoisonError},
};

use harness::recorder::StepRunner;

/// An action that the run carries out at a scheduled simulated time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    /// Carry out the step at this position in the plan.
    Step(usize),
    /// Stop waiting in the `await` step at this position, because its event did not happen in time.
    AwaitTimeout(usize),
    /// End the fault, such as a partition, that the step at this position injected.
    EndFault(usize),
    /// Restart the server on this node if it still has a failpoint whose step has ended.
    ClearFailpoint(usize),
    /// Start the server on this node.
    StartServer(usize),
    /// Kill the server on this node if it was asked to stop and is still running. The second field is the node's start
    /// count at the time of the request, so that a server that has restarted since is left alone.
    StopTimeout(usize, u32),
    /// Run the periodic query of the invariant at this position in the system file.
    QueryInvariant(usize),
    /// Resume the clients, which were paused when an admin command began.
    ResumeClients,
    /// Call `wake` on the workload with this name, which scheduled this task as a timer.
    WakeWorkload(&'static str),
    /// End the fault phase.
    Heal,
    /// Halt the run, so that a debugger can attach to its processes.
    Halt,
}

/// The queue of plan steps whose awaited event has happened, but that the run has not carried out yet.
#[derive(Default)]
pub(super) struct DueSteps(Mutex<VecDeque<usize>>);

impl DueSteps {
    /// Locks the queue, which holds the steps' positions in the plan.
    pub(super) fn lock(&self) -> MutexGuard<'_, VecDeque<usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StepRunner for DueSteps {
    /// Queues the step. The recorder calls this in the middle of recording an event, so the step runs later.
    fn run_step(&self, position: usize) {
        self.lock().push_back(position);
    }
}
