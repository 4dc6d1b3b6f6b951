//! Planners: the functions that generate plans for a system file.
//!
//! Unlike a scenario's generator, a planner can keep state. It may first perform *recording runs* of the system to find
//! places to inject faults, so it can also fail.

use super::System;
use crate::{GenerateOptions, Plan};

/// Generates the plan for a scenario name and a seed. The scenario is the one for random plans, or one of
/// [`Setup::scenarios`](super::Setup::scenarios).
pub type Planner<S> = Box<dyn Fn(&str, u64, &GenerateOptions) -> Plan<S> + Send + Sync>;

/// A [`Planner`] that may fail.
pub type FalliblePlanner<S> =
    Box<dyn Fn(&str, u64, &GenerateOptions) -> Result<Plan<S>, Box<Unplanned<S>>> + Send + Sync>;

/// The error when no plan can be generated for a seed, because a recording run (a run that finds places to inject
/// faults) failed.
#[derive(Clone, Debug)]
#[non_exhaustive]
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
