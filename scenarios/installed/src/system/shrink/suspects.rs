//! The first guesses of `shrink`: plans that have only the faults near the subject of the failure.

use harness::{Plan, result::RunResult};

use crate::{
    spec::{Installed, steps::Kind},
    system::faults::Faults,
};

/// The most suspects that get a plan of their own.
const SINGLES_MAX: usize = 2;

/// The most faults of a plan that has only the last ones.
const LAST_MAX: usize = 5;

type Guess = (String, Plan<Installed>);

/// Returns each of the likeliest suspects alone, and then the plan that ends with the first of them.
pub fn first(plan: &Plan<Installed>, result: &RunResult) -> Vec<Guess> {
    let faults = Faults::of(plan, result);
    let single = |number: &usize| ("with only the likeliest fault".to_owned(), faults.only(*number..=*number));
    let singles = faults.suspects.iter().take(SINGLES_MAX).filter(|_| can_drop_waits(plan)).map(single);
    let cut =
        |number: &usize| ("without the steps after the likeliest fault".to_owned(), faults.cut_before(number + 1));
    shorter(plan, singles.chain(faults.suspects.first().map(cut)))
}

/// Returns plans with the likeliest suspect and the faults just before it, and then those that end earlier.
pub fn further(plan: &Plan<Installed>, result: &RunResult) -> Vec<Guess> {
    let faults = Faults::of(plan, result);
    let Some(end) = faults.suspects.first().map(|number| number + 1) else { return Vec::new() };
    let last = |count: usize| (format!("with only {count} faults"), faults.only(end - count..end));
    let lasts = (2..=end.min(LAST_MAX)).chain([end]).filter(|_| can_drop_waits(plan)).map(last);
    let cut = |count: usize| (format!("with the first {count} faults"), faults.cut_before(count));
    let counts = [faults.count() / 2, faults.count() * 3 / 4].into_iter().filter(|count| *count > 0);
    shorter(plan, lasts.chain(counts.map(cut)))
}

/// Whether the steps between the faults only wait. Operations and sweeps are needed for a failure.
fn can_drop_waits(plan: &Plan<Installed>) -> bool {
    plan.steps.iter().map(|step| step.action.sort()).all(|kind| !kind.is_of_state() && kind != Kind::Sweep)
}

fn shorter(plan: &Plan<Installed>, guesses: impl Iterator<Item = Guess>) -> Vec<Guess> {
    guesses.filter(|(_, guess)| guess.steps.len() < plan.steps.len()).collect()
}
