//! Moves the steps of a regression test that have a fixed time.
//!
//! Such a step misses its bug once the program gets slower or faster. So the test also tries it in the *slots* before
//! and after its own. That finds only a window that is at least one slot wide, so `measure` marks a test as weak if it
//! fails in neither neighbouring slot.

use crate::{
    any::AnyPlan,
    plan::{Nanos, Needs, When},
};

/// A slot is this fraction of the step's time, or else [`SLOT_MIN`].
const SLOTS_BEFORE_STEP: u64 = 16;
const SLOT_MIN: Nanos = Nanos::millis(10);

/// The earliest needed step of a plan with a fixed time after 0, and the steps that must keep their distance from it.
#[derive(Clone)]
pub struct FixedTimes {
    /// The positions of the steps that move, in all rounds. Steps that come `after` one of them move by themselves.
    moved: Vec<usize>,
    /// The positions of the steps that the failure needs, in the first round.
    pub needed: Vec<usize>,
    slot: Nanos,
    /// The number of the step's own slot, counted from 1.
    pub own_slot: u64,
}

impl FixedTimes {
    pub fn find(plan: &AnyPlan, needs: &Needs) -> Option<Self> {
        let schedule = plan.system.typed.schedule(plan);
        let round = needs.round.unwrap_or(schedule.len()).min(schedule.len());
        let mut times = Vec::<Option<u64>>::new();
        for when in &schedule[..round] {
            times.push(match *when {
                When::At(at) => Some(at.0),
                When::After { step, wait } => times[step as usize - 1].map(|start| start.saturating_add(wait.0)),
                When::On(_) => None,
            });
        }
        let needed: Vec<usize> = (0..round).filter(|position| needs.steps.contains(&(position + 1))).collect();
        let first = needed.iter().filter_map(|position| times[*position]).filter(|time| *time > 0).min()?;

        let is_late = |position: usize| times[position].is_some_and(|time| time >= first);
        let moves = |position: &usize| match schedule[*position] {
            When::After { step, .. } => is_late(*position) && !is_late(step as usize - 1),
            _ => is_late(*position),
        };
        let moved = (0..round).filter(moves).flat_map(|first| (first..schedule.len()).step_by(round)).collect();
        let slot = Nanos(first / SLOTS_BEFORE_STEP).max(SLOT_MIN);
        Some(Self { moved, needed, slot, own_slot: 1 + first / slot.0 })
    }

    /// Returns the plan with its steps in another slot.
    pub fn in_slot(&self, plan: &AnyPlan, slot: u64) -> AnyPlan {
        let mut schedule = plan.system.typed.schedule(plan);
        for position in &self.moved {
            if let When::At(time) | When::After { wait: time, .. } = &mut schedule[*position] {
                time.0 = time.0.saturating_add(slot * self.slot.0).saturating_sub(self.own_slot * self.slot.0);
            }
        }
        plan.system.typed.with_schedule(plan, schedule)
    }
}
