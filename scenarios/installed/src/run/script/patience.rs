//! Ends the faults early if a procedure is stuck without a reason.
//!
//! The later steps of a plan wait for the procedure, so the rest of the overtime would test nothing. The step still
//! gets the whole time of recovery after the faults, so this changes no verdict about it.

use crate::{
    run::{
        core::{Phase, Task},
        world::World,
    },
    spec::knobs,
};

/// The wait for one step of a procedure.
pub struct Patience {
    /// The number of faults so far, and the last time at which one was new or lasted.
    faults: u64,
    calm_since_ns: u64,
}

impl Patience {
    pub fn new(world: &mut World<'_>) -> Self {
        Self { faults: world.faults().count(), calm_since_ns: world.now_ns() }
    }

    /// Notes that an attempt of the step has failed.
    pub fn note_failure(&mut self, world: &mut World<'_>) {
        let is_down = world.core().tasks().any(|(_, task)| matches!(task, Task::Start(_)));
        if is_down || world.faults().lasts() || world.faults().count() != self.faults {
            *self = Self::new(world);
        }
        let patience = world.plan().knobs.get(knobs::PATIENCE);
        if world.phase() == Phase::Work && world.now_ns() > self.calm_since_ns + patience.0 {
            world.end_fault_phase_early();
        }
    }
}
