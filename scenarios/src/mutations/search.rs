//! Runs random plans to search for many mutations at once.
//!
//! All mutations share one run of each plan; see `forks`. Each mutation is charged the CPU time that a separate search
//! for it would have used.
//!
//! A mutation counts as found only if the plan and three variations of it pass without the mutation.

use std::collections::BTreeMap;

use harness::{
    GenerateOptions, Outcome,
    cli::defects::{CONTROLS, with_other_details},
    costs::Comparison,
    fact_shares::FactShares,
    verdict::Class,
};
use serde::{Deserialize, Serialize};

use super::Results;
use crate::{
    forks::{self, Runs, Variant},
    plan::Plan,
    run, swarm,
};

/// A build whose costs have grown by more than this share is conspicuous.
pub const GROWTH_MAX: f64 = 0.05;

/// The shares of the facts in a campaign of the sound store.
const BASELINE: &str = include_str!("../../../facts-baseline.toml");

/// The state of the searches for one mutation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Mutation {
    /// Its number.
    pub number: u32,
    /// The plans that ran.
    pub runs: u64,
    /// The runs that reached it.
    pub reached: u64,
    /// The runs that it changed.
    pub differed: u64,
    /// The processor time of a search for it alone, in seconds.
    pub cpu_seconds: f64,
    /// The checker that found it.
    pub found: Option<String>,
    /// The costs that have grown, compared with the store without it.
    pub grown: Vec<String>,
    /// The kinds of facts that have vanished or are far rarer than in the baseline.
    #[serde(default)]
    pub rarer: Vec<String>,
    #[serde(skip)]
    facts: FactShares,
    #[serde(skip)]
    costs: Comparison,
}

fn fails(outcome: &Outcome) -> bool {
    outcome.verdict.class.is_violation() || outcome.verdict.class == Class::Harness
}

/// Whether a plan passes without a mutation, also with other random details.
fn is_sound(plan: &Plan) -> bool {
    (1..=CONTROLS).all(|control| !fails(&run::run(plan, &with_other_details(control))))
}

/// Searches for all these mutations, until each has used up its time.
pub fn search(numbers: Vec<u32>, seconds: u64) -> anyhow::Result<Results> {
    let mut all: BTreeMap<u32, Mutation> =
        numbers.into_iter().map(|number| (number, Mutation { number, ..Mutation::default() })).collect();
    let mut fails_sound = Vec::new();
    for seed in 1.. {
        let is_open = |mutation: &&Mutation| mutation.found.is_none() && mutation.cpu_seconds < seconds as f64;
        let open: Vec<u32> = all.values().filter(is_open).map(|mutation| mutation.number).collect();
        if open.is_empty() {
            break;
        }
        let plan = (swarm::SWARM.generate)(seed, &GenerateOptions::default());
        let Runs { sound, cpu, children } = forks::run_all(&plan, &[], &open);
        if fails(&sound) {
            fails_sound.push(seed);
        }
        let mut controlled = None;
        for number in open {
            let mutation = all.get_mut(&number).expect("all open mutations are in the list");
            mutation.runs += 1;
            let child = children.get(&Variant::Mutation(number));
            mutation.cpu_seconds += child.map_or(cpu, |child| child.cpu).as_secs_f64();
            let passing = child.map_or(Some(&sound), |child| child.outcome.as_ref().filter(|outcome| !fails(outcome)));
            if let Some(passing) = passing.filter(|_| !fails(&sound)) {
                mutation.costs.add(&sound.stats, &passing.stats);
                mutation.facts.add(&passing.stats.coverage);
            }
            let Some(child) = child else { continue };
            mutation.reached += 1;
            mutation.differed +=
                u64::from(child.outcome.as_ref().is_none_or(|outcome| outcome.trace_hash != sound.trace_hash));
            let check = match &child.outcome {
                Some(outcome) if !fails(outcome) => continue,
                Some(outcome) => outcome.verdict.check.clone(),
                None => "the end of the process".to_owned(),
            };
            if !fails(&sound) && *controlled.get_or_insert_with(|| is_sound(&plan)) {
                mutation.found = Some(check);
            }
        }
    }
    let (_, baseline) = FactShares::parse(BASELINE).map_err(anyhow::Error::msg)?;
    for mutation in all.values_mut() {
        mutation.rarer = mutation.facts.rarer_than(&baseline).into_iter().map(|(fact, _)| fact).collect();
        let grown = mutation.costs.changes().filter(|change| change.exceeds(GROWTH_MAX));
        mutation.grown = grown.map(|change| change.cost).collect();
    }
    Ok(Results { mutations: all.into_values().collect(), fails_sound })
}
