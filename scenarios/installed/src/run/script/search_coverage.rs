//! Reports which of the search's targets a run reached, for the summary of a campaign.
//!
//! A *pair* is a combination of a cluster condition and an activity, such as an upgrade during a partition. The run
//! tracks the pairs that occur. Plans from earlier releases instead name their pairs and crash points in `count` steps.

use std::collections::BTreeMap;

use harness::{
    evidence::Row,
    explored::Aim,
    plan::{When, vocabulary::HAND_WRITTEN},
};

use crate::{
    run::{core::Core, world::World},
    spec::steps::Action,
};

/// A plan's `count` step reports its crash point or combination of faults as reached if this many steps had an effect:
/// the step itself, and the two that it follows.
const STEPS_PER_HIT: usize = 3;

/// Returns the summary rows, each with a count, that say which of the search's targets this run reached, such as crash
/// points. They come from the plan's `count` steps if those yield any. Otherwise, a generated plan reports the
/// combinations of cluster condition and activity that occurred.
pub fn rows(world: &World<'_>) -> Vec<(Row, u64)> {
    let counted_rows = rows_from_count_steps(world.core());
    let is_generated = world.plan().scenario != HAND_WRITTEN && world.system().has_faults;
    if counted_rows.is_empty() && is_generated { world.pairs().rows(world.system()) } else { counted_rows }
}

/// Evaluates the `count` steps with which plans from earlier releases mark their targets. Returns a summary row for
/// each crash point that the run hit or waited for in vain, and for each combination of cluster condition and activity
/// that it hit.
fn rows_from_count_steps(core: &Core<'_>) -> Vec<(Row, u64)> {
    // For each target, how many more of its `count` steps must be hits. `is_hit` is false in all keys.
    let mut missing_hits: BTreeMap<Aim, u64> = BTreeMap::new();
    for (position, step) in core.plan.steps.iter().enumerate() {
        let Action::Count { situation, subject, way, is_pair, times, subjects, situations } = &step.action else {
            continue;
        };
        let is_hit = step_chain(core, position).take(STEPS_PER_HIT).all(|step| core.took_effect(step));
        // A run that never began to wait for the crash point says nothing about it.
        if !is_hit && never_began_waiting(core, position) {
            continue;
        }

        let mut aim = Aim::default();
        aim.is_pair = *is_pair;
        aim.situations = *situations;
        aim.subjects = *subjects;
        aim.situation = situation.clone();
        aim.subject = subject.clone();
        aim.way = way.clone();
        let missing = missing_hits.entry(aim).or_insert(*times);
        *missing = missing.saturating_sub(u64::from(is_hit));
    }

    let mut rows = Vec::new();
    for (mut aim, missing) in missing_hits {
        aim.is_hit = missing == 0;
        // A missed pair is not reported, because the run may simply have ended before that part of the plan.
        if aim.is_hit || !aim.is_pair {
            rows.push((Row::Aim(aim), 1));
        }
    }
    rows
}

/// Yields the plan step at `position`, then the step that it is timed after, and so on backwards, as positions in the
/// plan.
fn step_chain(core: &Core<'_>, position: usize) -> impl Iterator<Item = usize> {
    std::iter::successors(Some(position), |step| core.preceding_step(*step))
}

/// Whether the run never started to wait for the event that leads up to the plan step at `position`.
///
/// It goes back from that step to the closest one that waits for an event. That wait never began if the step before it
/// had no effect.
fn never_began_waiting(core: &Core<'_>, position: usize) -> bool {
    let waiting_step = step_chain(core, position).find(|step| matches!(core.plan.steps[*step].when, When::On(_)));
    let predecessor = waiting_step.and_then(|step| core.preceding_step(step));
    predecessor.is_some_and(|step| !core.took_effect(step))
}
