//! Proposes smaller plans for `shrink`, from what is known about installed programs and the failing run.
//!
//! The harness tries these candidates before its general ones, which remove steps and simplify fields.

pub mod anchors;
pub mod delays;
pub mod holds;
mod operations;
pub mod rounds;
mod suspects;
pub mod sweeps;

use harness::{Plan, result::RunResult};

use crate::spec::Installed;

/// Returns the plans that `shrink` tries first, each with a description of what it leaves out.
pub fn candidates(plan: &Plan<Installed>, result: &RunResult) -> Vec<(String, Plan<Installed>)> {
    if let Some(ordinary) = sweeps::ordinary(plan, result) {
        return vec![("one power loss in the place of the sweep".to_owned(), ordinary)];
    }
    let strategies =
        [suspects::first, operations::fewer, rounds::smaller, holds::fewer_holds, suspects::further, delays::fewer];
    strategies.into_iter().flat_map(|strategy| strategy(plan, result)).collect()
}
