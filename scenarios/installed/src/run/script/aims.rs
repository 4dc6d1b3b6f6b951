//! Says which pairs a run has had. In plans of earlier releases, the steps `count` name its crash points and pairs.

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

/// Returns the rows of a run for the summary of a search.
pub fn rows(world: &World<'_>) -> Vec<(Row, u64)> {
    let counted = counted(world.core());
    let is_of_search = world.plan().scenario != HAND_WRITTEN && world.system().has_faults;
    if counted.is_empty() && is_of_search { world.pairs().rows(world.system()) } else { counted }
}

/// Returns a row for each crash point whose situation has begun, and for each pair that the run has hit.
fn counted(core: &Core<'_>) -> Vec<(Row, u64)> {
    // Each aim as a miss, with the number of steps that still have to count.
    let mut aims: BTreeMap<Aim, u64> = BTreeMap::new();
    for (position, step) in core.plan.steps.iter().enumerate() {
        let Action::Count { situation, subject, way, is_pair, times, subjects, situations } = &step.action else {
            continue;
        };
        let chain = || std::iter::successors(Some(position), |position| core.earlier(*position));
        let awaited = chain().find(|position| matches!(core.plan.steps[*position].when, When::On(_)));
        let is_hit = chain().take(3).all(|position| core.has_had_effect(position));
        // A run that has ended before it began to wait says nothing about the point.
        if !is_hit
            && awaited.and_then(|position| core.earlier(position)).is_some_and(|first| !core.has_had_effect(first))
        {
            continue;
        }
        let mut aim = Aim::default();
        (aim.is_pair, aim.situations, aim.subjects) = (*is_pair, *situations, *subjects);
        (aim.situation, aim.subject, aim.way) = (situation.clone(), subject.clone(), way.clone());
        let left = aims.entry(aim).or_insert(*times);
        *left = left.saturating_sub(u64::from(is_hit));
    }
    let row = |(mut aim, left): (Aim, u64)| {
        aim.is_hit = left == 0;
        (Row::Aim(aim), 1)
    };
    // A round may miss its pair only because the run has ended before it.
    aims.into_iter().filter(|(aim, left)| !aim.is_pair || *left == 0).map(row).collect()
}
