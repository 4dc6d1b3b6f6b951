//! Generates the plans of a Rust system. A worker gets this as data, so that it parses no plan for a run.

use serde::{Deserialize, Serialize};

use super::{AnyPlan, AnySystem};
use crate::{aiming::Recording, plan::PlanError, scenario::GenerateOptions};

/// All that a plan depends on, besides its system, scenario and seed.
#[derive(Default, Serialize, Deserialize)]
pub struct Generator {
    /// The texts of plans that take turns. If there are any, they replace the scenarios.
    pub(crate) plans: Vec<String>,
    /// The recording run of a system that aims its faults.
    pub(crate) recording: Option<Recording>,
    /// The defects at which the plans aim.
    pub(crate) defects: Vec<String>,
    /// The defects that are enabled in the finished plans.
    pub(crate) added_defects: Vec<String>,
}

impl Generator {
    /// Returns a function that gives the plan for a scenario and a seed.
    pub(crate) fn planner(self, system: &'static AnySystem) -> Result<impl Fn(&str, u64) -> AnyPlan, PlanError> {
        let Self { plans, recording, defects, added_defects } = self;
        let plans: Vec<_> = plans.iter().map(|text| system.typed.parse(system, text)).collect::<Result<_, _>>()?;
        let options = GenerateOptions { defects };
        Ok(move |scenario: &str, seed: u64| {
            let plan = match (seed.checked_rem(plans.len() as u64), &recording) {
                (Some(position), _) => AnyPlan { seed, recorded: None, ..plans[position as usize].clone() },
                (None, Some(recording)) => system.typed.aim(system, scenario, seed, &options, recording),
                (None, None) => system.typed.generate(system, (scenario, None, seed), &options),
            };
            plan.with_defects(&added_defects)
        })
    }
}
