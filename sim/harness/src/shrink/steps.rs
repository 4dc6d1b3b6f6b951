//! Proposes plans with fewer steps, or with simpler fields in one step.
//!
//! A step can be scheduled relative to an earlier step. If that earlier step is removed, the later one inherits its
//! schedule, which preserves the order of the remaining steps.

use std::ops::Range;

use super::Reduction;
use crate::{
    plan::{Action as _, Nanos, Plan, Step, When},
    system::System,
};

/// Proposes removing ranges of steps: all of them, then each half, each quarter, and so on down to single steps.
pub(super) fn removals<S: System>(plan: &Plan<S>) -> Vec<Reduction<'_, S>> {
    let count = plan.steps.len();
    let mut reductions = Vec::new();
    let mut size = count;
    while size > 0 {
        for start in (0..count).step_by(size) {
            let range = start..(start + size).min(count);
            let description = match &plan.steps[range.clone()] {
                [step] => format!("without step {}, `{}`", start + 1, step.action.kind()),
                _ => format!("without steps {} to {}", start + 1, range.end),
            };
            let removed_steps = range.len();
            let build = Box::new(move || without_steps(plan, &range));
            reductions.push(Reduction { description, build, removed_steps });
        }
        size = if size == 1 { 0 } else { size.div_ceil(2) };
    }
    reductions
}

/// Proposes simplifying one field of one step: giving it its default or a simpler value, or relaxing the event that the
/// step waits for. `kept` lists the pairs of a fact and a field that must stay.
pub(super) fn field_simplifications<'a, S: System>(
    plan: &'a Plan<S>,
    kept: &[(String, String)],
) -> Vec<Reduction<'a, S>> {
    let mut reductions = Vec::new();
    for (position, step) in plan.steps.iter().enumerate() {
        let mut propose = |change: &str, replacement: Step<S::Action>| {
            let description = format!("step {}, `{}`: {change}", position + 1, step.action.kind());
            reductions.push(Reduction::new(description, plan, move |plan| plan.steps[position] = replacement));
        };

        for (field, action) in step.action.plainer() {
            propose(&format!("without `{field}`"), Step { action, ..step.clone() });
        }
        for (change, action) in step.action.simpler() {
            propose(&change, Step { action, ..step.clone() });
        }

        if let When::On(on) = &step.when {
            for field in on.fields.keys().filter(|field| !kept.contains(&(on.fact.clone(), (*field).clone()))) {
                let mut any_value = on.clone();
                any_value.fields.remove(field);
                propose(&format!("waits for any `{field}`"), Step { when: When::On(any_value), ..step.clone() });
            }

            let mut first_fact = on.clone();
            first_fact.nth = 1;
            propose("waits for the first fact", Step { when: When::On(first_fact), ..step.clone() });

            let mut any_node = on.clone();
            any_node.node = None;
            propose("waits for any node", Step { when: When::On(any_node), ..step.clone() });
        }
    }
    reductions
}

/// Returns a copy of the plan without the step at the zero-based `position`. Steps that were scheduled relative to it
/// inherit its schedule.
pub fn without_step<S: System>(plan: &Plan<S>, position: usize) -> Plan<S> {
    without_steps(plan, &(position..position + 1))
}

/// Returns a copy of the plan without the steps at the zero-based positions `removed`, and fixes up the references
/// between the remaining steps.
fn without_steps<S: System>(plan: &Plan<S>, removed: &Range<usize>) -> Plan<S> {
    let mut steps = Vec::with_capacity(plan.steps.len() - removed.len());
    for (position, step) in plan.steps.iter().enumerate() {
        if removed.contains(&position) {
            continue;
        }
        let mut step = step.clone();
        let when = bypass_removed_steps(step.when, plan, removed);
        step.when = renumber(when, removed);
        steps.push(step);
    }
    Plan { steps, ..plan.clone() }
}

/// Rewrites a step's schedule until it no longer refers to a removed step. Each such reference is replaced by the
/// removed step's own schedule, and fixed delays are added up. The result still uses the old step numbers.
fn bypass_removed_steps<S: System>(mut when: When, plan: &Plan<S>, removed: &Range<usize>) -> When {
    // References count steps from 1.
    let position = |number: u64| usize::try_from(number).expect("a plan is in memory") - 1;
    loop {
        when = match when {
            When::After { step, wait } if removed.contains(&position(step)) => match &plan.steps[position(step)].when {
                When::At(at) => When::At(Nanos(at.0 + wait.0)),
                When::After { step, wait: earlier_wait } => {
                    When::After { step: *step, wait: Nanos(earlier_wait.0 + wait.0) }
                }
                When::On(on) => When::On(on.clone()),
            },
            When::On(mut on) if on.after.is_some_and(|step| removed.contains(&position(step))) => {
                let step = on.after.expect("it was just found");
                on.after = match &plan.steps[position(step)].when {
                    When::At(_) => None,
                    When::After { step, .. } => Some(*step),
                    When::On(earlier) => earlier.after,
                };
                When::On(on)
            }
            unaffected => return unaffected,
        };
    }
}

/// Lowers the step number that a schedule refers to, if that step comes after the `removed` ones.
fn renumber(when: When, removed: &Range<usize>) -> When {
    let new_number = |number: u64| if number > removed.end as u64 { number - removed.len() as u64 } else { number };
    match when {
        When::At(at) => When::At(at),
        When::After { step, wait } => When::After { step: new_number(step), wait },
        When::On(mut on) => {
            on.after = on.after.map(new_number);
            When::On(on)
        }
    }
}
