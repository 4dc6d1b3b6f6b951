//! Proposes smaller versions of a failing plan for `shrink`, based on what happened in the failing run.
//!
//! The harness tries these candidates before its generic ones, which remove steps and simplify fields. Each child
//! module is one strategy, except for `anchors`, which makes an already shrunk plan less sensitive to timing.

pub mod anchors;
pub mod delays;
pub mod holds;
mod operations;
pub mod rounds;
mod suspects;
pub mod sweeps;

use harness::{Outcome, Plan};

use crate::spec::Installed;

/// A variant of a failing plan for `shrink` to try, preceded by a short description of the change, such as "with only 2
/// faults".
pub type Candidate = (String, Plan<Installed>);

/// Returns the smaller plans that `shrink` tries before its generic search, in the order in which to try them.
///
/// If a `sweep` step, which tries a power loss at many points, found the failure, the only candidate replaces that step
/// with the one power loss that fails.
pub fn candidates(plan: &Plan<Installed>, result: &Outcome) -> Vec<Candidate> {
    if let Some(without_sweep) = sweeps::with_single_power_loss(plan, result) {
        return vec![("one power loss in the place of the sweep".to_owned(), without_sweep)];
    }

    let strategies = [
        suspects::damaging_fault,
        suspects::likeliest_faults,
        operations::fewer_operations,
        rounds::fewer_rounds,
        holds::fewer_holds,
        suspects::fault_ranges,
        delays::fewer_delays,
    ];
    strategies.into_iter().flat_map(|strategy| strategy(plan, result)).collect()
}

/// Returns the plan's own seed, followed by the first `other_count` different seeds. Removing steps shifts a run's
/// timing, so a smaller plan may need another seed to fail again.
fn seeds_to_try(plan: &Plan<Installed>, other_count: usize) -> impl Iterator<Item = u64> {
    let other_seeds = (1..).filter(|seed| *seed != plan.seed).take(other_count);
    [plan.seed].into_iter().chain(other_seeds)
}
