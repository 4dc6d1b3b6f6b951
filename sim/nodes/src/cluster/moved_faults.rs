//! Moves the power losses of a regression test from the events that they wait for to the file operations after those.
//!
//! An edit can report a fact a little earlier, and leave the unsafe write that followed it as it was.

use env::event::Facts;
use harness::{
    Plan,
    event::file_events,
    plan::{Nanos, On, Step, When},
};

use super::system::Declared;
use crate::runner::Action;

/// A plan with more such power losses was not shrunk.
const LOSSES_MAX: usize = 3;

/// How long a power loss waits for the file operation, at the pace 1.
const WITHIN: Nanos = Nanos::secs(2);

/// Returns the variants, each with the position of the step that waits for a file operation.
pub(super) fn variants<F: Facts>(plan: &Plan<Declared<F>>) -> Vec<(Plan<Declared<F>>, usize)> {
    let mut losses = Vec::new();
    for (position, step) in plan.steps.iter().enumerate() {
        if let (When::On(_), Action::PowerLoss { node, .. }) = (&step.when, &step.action) {
            losses.push((position, node));
        }
    }
    if losses.len() > LOSSES_MAX {
        return Vec::new();
    }

    let mut variants = Vec::new();
    for (position, node) in losses {
        for operation in file_events() {
            let on = On::new(operation.name, Nanos(WITHIN.0 * plan.setup.pace)).by(node);
            variants.push((delayed(plan, position, on), position + 1));
        }
    }
    variants
}

/// Returns the plan in which the step at `position` waits for `on` after its own event.
fn delayed<F: Facts>(plan: &Plan<Declared<F>>, position: usize, on: On) -> Plan<Declared<F>> {
    let (mut plan, number) = (plan.clone(), position as u64 + 1);
    for later in &mut plan.steps[position + 1..] {
        if let When::After { step, .. } | When::On(On { after: Some(step), .. }) = &mut later.when {
            *step += u64::from(*step >= number);
        }
    }
    let action = std::mem::replace(&mut plan.steps[position].action, Action::Note {});
    plan.steps.insert(position + 1, Step { when: When::On(on.after(number)), action });
    plan
}
