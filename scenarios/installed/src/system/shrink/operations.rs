//! Shrinks the operations of a plan, by removing one half of them, then one quarter, and so on.
//!
//! The steps share the operations of a plan, so a part may lie in several of them.

use harness::{Plan, result::RunResult, shrink::without_step};

use crate::{
    run::used,
    spec::{
        Installed,
        operations::Lines,
        steps::{Action, Kind},
    },
};

/// The most parts into which the operations are cut. Each part costs a run.
const PARTS_MAX: usize = 64;

/// A word is rare if at most one of so many operations has it.
const RARE: usize = 16;

/// The most words of a message that are looked at, and the most rare ones that get a run.
const WORDS_MAX: usize = 40;
const SELECTIONS_MAX: usize = 3;

/// Returns plans with fewer operations than a failing one, the smallest first.
pub fn fewer(plan: &Plan<Installed>, result: &RunResult) -> Vec<(String, Plan<Installed>)> {
    let count: usize = plan.steps.iter().map(|step| step.action.operations().len()).sum();
    if count == 0 {
        return Vec::new();
    }
    let mut all = about_the_failure(plan, result);
    all.extend(until_the_failure(plan, result));
    // Each step `begin` costs a control, and most failures need none.
    for (position, step) in plan.steps.iter().enumerate().filter(|(_, step)| step.action.sort() == Kind::Begin) {
        let mut whole = plan.clone();
        whole.steps[position].action = Action::Apply { operations: Lines(step.action.operations().to_vec()) };
        all.push((format!("step {} waits for its operation", position + 1), whole));
    }
    let mut size = count;
    while size > 1 && count.div_ceil(size.div_ceil(2)) <= PARTS_MAX {
        size = size.div_ceil(2);
        for start in (0..count).step_by(size) {
            let what = format!("with {} operations", count - size.min(count - start));
            all.push((what, only(plan, |position| !(start..start + size).contains(&position))));
        }
    }
    all
}

/// Returns plans with only the operations that share a rare word with what the failure quotes, such as the name of a
/// key. That often saves dozens of runs.
fn about_the_failure(plan: &Plan<Installed>, result: &RunResult) -> Vec<(String, Plan<Installed>)> {
    let words = |text| str::split(text, |c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    let operations: Vec<&str> =
        plan.steps.iter().flat_map(|step| step.action.operations()).map(|it| &it.0[..]).collect();
    let mut selections: Vec<(&str, Vec<bool>)> = Vec::new();
    for word in words(result.quoted()).take(WORDS_MAX) {
        let selected: Vec<bool> = operations.iter().map(|line| words(line).any(|own| own == word)).collect();
        let is_rare = (1..=operations.len() / RARE).contains(&selected.iter().filter(|is| **is).count());
        selections
            .extend((is_rare && selections.iter().all(|(_, known)| *known != selected)).then_some((word, selected)));
    }
    let smaller = |(word, selected): (&str, Vec<bool>)| {
        (format!("with only the operations that have `{word}`"), only(plan, |position| selected[position]))
    };
    selections.into_iter().take(SELECTIONS_MAX).map(smaller).collect()
}

/// Returns the plan without the steps that its failure has prevented. The step in which it has failed stays.
fn until_the_failure(plan: &Plan<Installed>, result: &RunResult) -> Option<(String, Plan<Installed>)> {
    let kept = used::Notes::of(result).effective.into_iter().max().map_or(1, |last| last + 2);
    let steps = plan.steps.get(..kept).filter(|steps| steps.len() < plan.steps.len())?.to_vec();
    Some(("without the steps after the failure".to_owned(), Plan { steps, ..plan.clone() }))
}

/// Returns the plan with only the operations at some positions, and without the steps that had no others.
fn only(plan: &Plan<Installed>, stays: impl Fn(usize) -> bool) -> Plan<Installed> {
    let mut plan = plan.clone();
    let mut positions = 0..;
    let mut empty = Vec::new();
    let mut is_kept = || positions.next().is_some_and(&stays);
    for (position, step) in plan.steps.iter_mut().enumerate() {
        let is_empty = match &mut step.action {
            Action::Apply { operations: Lines(lines) } => {
                lines.retain(|_| is_kept());
                lines.is_empty()
            }
            Action::Begin { .. } => !is_kept(),
            _ => false,
        };
        empty.extend(is_empty.then_some(position));
    }
    empty.into_iter().rev().fold(plan, |plan, position| without_step(&plan, position))
}
