//! Shrinks plans that have several rounds, each of which ends with a `check`.
//!
//! The data was right at the last check before the failure, so the round after it is often enough. Removing halves and
//! quarters of the steps would cut through that round.

use std::ops::Range;

use harness::{Plan, result::RunResult, shrink::without_step};

use crate::{
    run::used,
    spec::{Installed, steps::Kind},
};

/// The number of seeds that the last round gets, beside that of the plan. Without the earlier rounds, all its times
/// differ.
const OTHER_SEEDS: usize = 2;

/// The fewest checks of a plan whose failing round `run` tries alone. A plan with long rounds has fewer.
const CHECKS_MIN: usize = 6;

/// Returns the last round of a failing plan alone, then that round with the steps before it halved, and then the plan
/// without the steps that only count.
pub fn smaller(plan: &Plan<Installed>, result: &RunResult) -> Vec<(String, Plan<Installed>)> {
    let kinds = kinds(plan);
    let mut all = Vec::new();
    if let Some(round) = last_round(&kinds, &used::Notes::of(result).effective) {
        let alone = only(plan, round.clone());
        let seeds = [plan.seed].into_iter().chain((1..).filter(|seed| *seed != plan.seed).take(OTHER_SEEDS));
        all.extend(seeds.map(|seed| ("the last round alone".to_owned(), Plan { seed, ..alone.clone() })));
        let begins: Vec<usize> =
            (0..round.start).filter(|at| kinds[*at] == Kind::Check).map(|at| at + 1).rev().collect();
        for count in (1..).map(|doublings| 1 << doublings).take_while(|count| *count <= begins.len()) {
            all.push((format!("the last {count} rounds"), only(plan, begins[count - 1]..round.end)));
        }
        all.extend(
            (round.end < kinds.len()).then(|| ("without the later rounds".to_owned(), only(plan, 0..round.end))),
        );
    }
    if kinds.contains(&Kind::Count) {
        all.push(("without the steps that only count".to_owned(), only(plan, 0..kinds.len())));
    }
    all
}

/// Returns the round in which a plan with many rounds has failed, as a plan of its own.
pub fn failing(plan: &Plan<Installed>, result: &RunResult) -> Option<Plan<Installed>> {
    let kinds =
        Some(kinds(plan)).filter(|all| all.iter().filter(|kind| **kind == Kind::Check).count() >= CHECKS_MIN)?;
    Some(only(plan, last_round(&kinds, &used::Notes::of(result).effective)?))
}

fn kinds(plan: &Plan<Installed>) -> Vec<Kind> {
    plan.steps.iter().map(|step| step.action.sort()).collect()
}

/// Returns the plan with the steps at these positions. The subject of its scenario may be gone, and so is its trigger.
fn only(plan: &Plan<Installed>, kept: Range<usize>) -> Plan<Installed> {
    let gone =
        (0..plan.steps.len()).rev().filter(|at| plan.steps[*at].action.sort() == Kind::Count || !kept.contains(at));
    gone.fold(Plan { trigger: Vec::new(), ..plan.clone() }, |plan, at| without_step(&plan, at))
}

/// Returns the positions of the round with the last fault or admin step that took effect, unless it is the only round.
fn last_round(kinds: &[Kind], effective: &[usize]) -> Option<Range<usize>> {
    let last = effective.iter().copied().filter(|at| kinds.get(*at).is_some_and(|kind| !kind.is_passive())).max()?;
    let is_check = |at: &usize| kinds[*at] == Kind::Check;
    let begin = (0..last).rev().find(is_check).map_or(0, |at| at + 1);
    let end = (last..kinds.len()).find(is_check).map_or(kinds.len(), |at| at + 1);
    (end - begin < kinds.len()).then_some(begin..end)
}

#[cfg(test)]
mod tests {
    use super::{Kind::*, last_round};

    #[test]
    fn the_last_round_has_the_last_step_that_took_effect() {
        let kinds = [Mark, Kill, Check, Work, PowerLoss, Count, Check, Kill, Check];
        assert_eq!(last_round(&kinds, &[0, 1, 2, 3, 4, 5, 6]), Some(3..7));
        assert_eq!(last_round(&kinds, &[0, 1, 2, 3]), Some(0..3));
        assert_eq!(last_round(&kinds[3..7], &[0, 1, 2, 3]), None);
        assert_eq!(last_round(&kinds, &[0]), None);
    }
}
