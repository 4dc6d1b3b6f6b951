//! Limits the operations of the clients while a step `work` only waits for other steps.
//!
//! Most CPU time of a run goes to operations. A short round needs a few around its fault, and none while it waits for a
//! restart or for an event that never comes.

use harness::plan::When;

use crate::{
    run::{core::Core, world::World},
    spec::{knobs, steps::Kind},
};

/// The operations that are left in one step `work`.
pub struct Load {
    /// The number of operations when the step began, or when the last hold did.
    begun: u64,
    faults: u64,
    holds_clients: bool,
}

impl Load {
    pub fn new(world: &World<'_>) -> Self {
        Self { begun: world.clients().begun(), faults: world.faults().count(), holds_clients: false }
    }

    /// Lets the clients stand still if they have made enough operations, or else go on.
    pub fn follow(&mut self, world: &mut World<'_>) {
        let most = world.plan().knobs.get(knobs::LOAD);
        if most == 0 || !world.takes_orders() {
            return;
        }
        let now_ns = world.now_ns();
        let lasts = |kind| world.faults().lasting_steps().any(|at| world.plan().steps[at].action.sort() == kind);
        let is_new_hold =
            std::mem::replace(&mut self.faults, world.faults().count()) != self.faults && lasts(Kind::Hold);
        // A machine that is cut off must miss writes.
        if is_new_hold || lasts(Kind::Isolate) || awaits_work(world.core(), now_ns) {
            self.begun = world.clients().begun();
        }
        if world.clients().begun() >= self.begun + most {
            self.holds_clients = true;
            world.hold_clients(true);
        } else {
            self.end(world);
        }
    }

    /// Lets the clients go on.
    pub fn end(&mut self, world: &mut World<'_>) {
        if std::mem::take(&mut self.holds_clients) {
            world.hold_clients(false);
        }
    }
}

/// Whether a step waits for an event of normal work, which no fault and no admin command brings about.
fn awaits_work(core: &Core<'_>, now_ns: u64) -> bool {
    let steps = &core.plan.steps;
    let follows_nothing =
        |at: &usize| core.earlier(*at).is_none_or(|earlier| steps[earlier].action.sort().is_passive());
    let waits = |at: usize| core.recorder.step_waits_until(at).is_some_and(|until_ns| now_ns <= until_ns);
    let on_events = (0..steps.len()).filter(|at| matches!(steps[*at].when, When::On(_)));
    on_events.filter(follows_nothing).any(|at| waits(at) && !core.has_had_effect(at))
}
