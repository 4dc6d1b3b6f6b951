//! Planners: the functions that generate plans for a system file.
//!
//! Unlike a scenario's generator, a planner can keep state. It may first perform *recording runs* of the system to find
//! places to inject faults, so it can also fail.

use super::System;
use crate::{GenerateOptions, Plan, evidence::Row};

/// Generates the plan for a scenario name and a seed. The scenario is the one for random plans, or one of
/// [`Setup::scenarios`](super::Setup::scenarios). Each plan comes with rows of evidence, such as the crash points that
/// it aims at.
pub type Planner<S> =
    Box<dyn Fn(&str, u64, &GenerateOptions) -> Result<(Plan<S>, Vec<Row>), Box<Unplanned<S>>> + Send + Sync>;

/// The purpose for which a planner generates plans.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlansFor {
    /// To find failures.
    Failures,
    /// To compare costs with `compare`. The plans must cause the same faults and the same load with another setup or
    /// build.
    Costs,
}

/// The error when no plan can be generated for a seed, because a recording run (a run that finds places to inject
/// faults) failed.
#[derive(Clone, Debug)]
pub struct Unplanned<S: System> {
    /// The plan of the recording run that failed.
    pub plan: Plan<S>,
    /// The error message of the recording run.
    pub why: String,
}

impl<S: System> Unplanned<S> {
    /// Creates the error for the recording run `plan`, which failed because of `why`.
    pub fn new(plan: Plan<S>, why: impl Into<String>) -> Self {
        Self { plan, why: why.into() }
    }
}
