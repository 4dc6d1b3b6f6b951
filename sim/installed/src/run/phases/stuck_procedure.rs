//! Ends the fault phase early if an admin procedure is stuck although no fault explains it.
//!
//! The plan's later steps wait for the procedure, so the rest of the phase would test nothing. The stuck step still has
//! the full `recovery` timeout after the faults, so this does not change the verdict about it.

use crate::{
    run::{
        state::{Phase, Task},
        world::World,
    },
    spec::knobs,
};

/// Ends the fault phase early if one step of an admin procedure keeps failing although no fault explains it. The plan's
/// `patience` knob says how long that may go on.
pub struct StuckDetector {
    /// The number of faults that had taken effect at `calm_since_ns`.
    seen_faults: u64,
    /// When the step began, or when it last failed with a fault as a possible cause.
    calm_since_ns: u64,
}

impl StuckDetector {
    pub fn new(world: &mut World<'_>) -> Self {
        Self { seen_faults: world.faults().injected_count(), calm_since_ns: world.now_ns() }
    }

    /// Handles a failed attempt of the procedure's step, and ends the fault phase if the `patience` time has passed
    /// since `calm_since_ns`. That time starts over if a fault is active or new, or if a server is waiting for a
    /// restart.
    pub fn on_failed_attempt(&mut self, world: &mut World<'_>) {
        let has_pending_restart = world.run().tasks().any(|(_, task)| matches!(task, Task::StartServer(_)));
        if has_pending_restart || world.faults().any_active() || world.faults().injected_count() != self.seen_faults {
            *self = Self::new(world);
        }

        let patience = world.plan().knobs.get(knobs::PATIENCE);
        if world.phase() == Phase::Work && world.now_ns() > self.calm_since_ns + patience.0 {
            world.end_fault_phase_early();
        }
    }
}
