//! Limits the clients' operations while a `work` step is only waiting for other steps.
//!
//! Operations account for most of a run's CPU time. A plan needs a few of them around each fault, but none while it
//! waits for a restart, or for an event that never occurs.

use harness::plan::When;

use crate::{
    run::{state::RunState, world::World},
    spec::{knobs, steps::StepKind},
};

/// Saves CPU time during one `work` step, which lets the clients run while other steps finish. It pauses the clients
/// once they have begun as many operations as the plan's `load` knob allows.
pub struct LoadLimiter {
    /// The clients' total number of operations when the current allowance started.
    operations_at_reset: u64,
    /// The number of faults that had taken effect at the last update.
    seen_faults: u64,
    has_paused_clients: bool,
}

impl LoadLimiter {
    pub fn new(world: &World<'_>) -> Self {
        Self {
            operations_at_reset: world.clients().operations_begun(),
            seen_faults: world.faults().injected_count(),
            has_paused_clients: false,
        }
    }

    /// Pauses the clients if they have begun as many operations as the plan's `load` knob allows, and resumes them
    /// otherwise. Does nothing if that knob is 0, or if the clients choose their own operations.
    ///
    /// The count starts over when a `hold` step suspends a thread. There is no limit while a node is isolated, or while
    /// a step waits for an event that client operations must cause.
    pub fn update(&mut self, world: &mut World<'_>) {
        let allowance = world.plan().knobs.get(knobs::LOAD);
        if allowance == 0 || !world.clients_take_orders() {
            return;
        }

        let now_ns = world.now_ns();
        let has_new_fault = world.faults().injected_count() != self.seen_faults;
        self.seen_faults = world.faults().injected_count();
        let is_new_hold = has_new_fault && is_fault_active(world, StepKind::Hold);
        // An isolation is only useful if the isolated node misses writes.
        if is_new_hold || is_fault_active(world, StepKind::Isolate) || awaits_workload_event(world.run(), now_ns) {
            self.operations_at_reset = world.clients().operations_begun();
        }

        if world.clients().operations_begun() >= self.operations_at_reset + allowance {
            self.has_paused_clients = true;
            world.set_clients_paused(true);
        } else {
            self.resume_clients(world);
        }
    }

    /// Resumes the clients, if this limiter paused them.
    pub fn resume_clients(&mut self, world: &mut World<'_>) {
        if self.has_paused_clients {
            self.has_paused_clients = false;
            world.set_clients_paused(false);
        }
    }
}

/// Whether a fault that a step of this kind injected is still in effect.
fn is_fault_active(world: &World<'_>, kind: StepKind) -> bool {
    world.faults().active_steps().any(|position| world.plan().steps[position].action.step_kind() == kind)
}

/// Whether a plan step is waiting for an event that only ordinary client operations can cause, so that the clients must
/// keep running. That is assumed unless the step follows a fault or an admin command.
fn awaits_workload_event(run: &RunState<'_>, now_ns: u64) -> bool {
    let steps = &run.plan.steps;
    (0..steps.len()).any(|position| {
        matches!(steps[position].when, When::On(_))
            && run.preceding_step(position).is_none_or(|earlier| steps[earlier].action.step_kind().is_passive())
            && run.recorder.step_waits_until(position).is_some_and(|until_ns| now_ns <= until_ns)
            && !run.took_effect(position)
    })
}
