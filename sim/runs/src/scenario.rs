//! Scenarios: named generators that turn a seed into a plan.
//!
//! A scenario can re-enact upstream bugs, each described by a [`History`]. It then picks one of these bugs for each
//! seed, even if no defect is enabled, because the correct system has to survive the same events.

use crate::{plan::Plan, system::System};

/// A named generator that turns a seed into a plan.
pub struct Scenario<S: System> {
    /// The name on the command line and in plans.
    pub name: &'static str,
    /// A one-sentence description.
    pub doc: &'static str,
    /// The upstream issues that the scenario re-enacts.
    pub histories: &'static [History],
    /// Generates the plan for a seed.
    pub generate: fn(seed: u64, options: &GenerateOptions) -> Plan<S>,
}

/// An upstream issue that a scenario re-enacts. This is unrelated to the history of client operations that checkers
/// examine.
#[derive(Debug)]
pub struct History {
    /// The name of the issue, such as `tikv-11746`, which is also the name of the defect that puts the bug back in.
    pub name: &'static str,
    /// The events that lead to the failure, in one sentence.
    pub doc: &'static str,
    /// The checker that must catch the defect.
    pub check: &'static str,
    /// The events that a run must reach to count as a pass. The system also reaches them without the defect.
    pub trigger: &'static [&'static str],
}

/// The inputs to a scenario's generator, other than the seed.
#[derive(Clone, Debug, Default)]
pub struct GenerateOptions {
    /// The historical bugs to enable. If there are any, the generator re-enacts only those bugs.
    pub defects: Vec<String>,
}

/// Returns all of the system's scenarios, ending with the one that generates random plans.
pub fn all<S: System>() -> impl Iterator<Item = &'static Scenario<S>> {
    S::scenarios().iter().copied().chain([S::swarm()])
}

/// Looks up a scenario by name.
pub fn find<S: System>(name: &str) -> Option<&'static Scenario<S>> {
    all::<S>().find(|scenario| scenario.name == name)
}

/// Returns the scenario that re-enacts the historical bug `defect`, and the description of the upstream issue. Returns
/// `None` if no scenario re-enacts it.
pub fn of_defect<S: System>(defect: &str) -> Option<(&'static Scenario<S>, &'static History)> {
    S::scenarios().iter().find_map(|scenario| {
        let history = scenario.histories.iter().find(|history| history.name == defect)?;
        Some((*scenario, history))
    })
}
