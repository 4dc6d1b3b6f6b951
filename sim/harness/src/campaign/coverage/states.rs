//! Counts the distinct abstract states that a campaign reached, and estimates the chance that the next seed adds one.
//!
//! The chance is a Good-Turing estimate: the fraction of seeds that reached a state which no other seed reached. So for
//! each state, it is enough to record either its only seed, or the fact that several seeds reached it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The abstract states that the system under test was in during a campaign. Each is a hash of a coarse summary of the
/// system, which runs report. They show whether more seeds are still likely to find new behaviour.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Text", into = "Text")]
pub struct States {
    /// For each state hash, the only seed that reached it, or `None` if several did.
    reached_by: BTreeMap<u64, Option<u64>>,
}

impl States {
    /// Adds the states that one seed reached.
    pub fn add(&mut self, seed: u64, states: impl IntoIterator<Item = u64>) {
        for state in states {
            self.insert(state, Some(seed));
        }
    }

    /// Adds the states that the seeds of another shard or corpus reached.
    pub fn merge(&mut self, other: &States) {
        for (state, only_seed) in &other.reached_by {
            self.insert(*state, *only_seed);
        }
    }

    /// Records that `state` was reached by one seed, or by several if `seed` is `None`.
    fn insert(&mut self, state: u64, seed: Option<u64>) {
        let only_seed = self.reached_by.entry(state).or_insert(seed);
        if *only_seed != seed {
            *only_seed = None;
        }
    }

    /// Returns the number of distinct states.
    pub fn distinct(&self) -> usize {
        self.reached_by.len()
    }

    /// Returns the number of seeds that reached a state which no other seed reached.
    pub fn seeds_with_unique_state(&self) -> u64 {
        let seeds: BTreeSet<_> = self.reached_by.values().flatten().collect();
        seeds.len() as u64
    }

    /// Estimates the chance that the next seed reaches a new state, given the number of `seeds` so far. Returns `None`
    /// before the first seed, and for systems that report no abstract states.
    pub fn chance_of_new(&self, seeds: u64) -> Option<f64> {
        if seeds == 0 || self.reached_by.is_empty() {
            return None;
        }
        Some(self.seeds_with_unique_state() as f64 / seeds as f64)
    }
}

/// The form in which a corpus stores [`States`] as JSON.
#[derive(Clone, Serialize, Deserialize)]
struct Text {
    /// The hashes of the states that several seeds reached.
    #[serde(rename = "several")]
    shared: Vec<u64>,
    /// For each seed, the hashes of the states that only this seed reached.
    #[serde(rename = "one")]
    unique_by_seed: BTreeMap<u64, Vec<u64>>,
}

impl From<Text> for States {
    fn from(stored: Text) -> Self {
        let shared = stored.shared.into_iter().map(|state| (state, None));
        let unique = stored
            .unique_by_seed
            .into_iter()
            .flat_map(|(seed, states)| states.into_iter().map(move |state| (state, Some(seed))));
        Self { reached_by: shared.chain(unique).collect() }
    }
}

impl From<States> for Text {
    fn from(states: States) -> Self {
        let mut stored = Text { shared: Vec::new(), unique_by_seed: BTreeMap::new() };
        for (state, only_seed) in states.reached_by {
            match only_seed {
                None => stored.shared.push(state),
                Some(seed) => stored.unique_by_seed.entry(seed).or_default().push(state),
            }
        }
        stored
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chance_of_new_state_is_the_fraction_of_seeds_with_a_unique_state() {
        let mut states = States::default();
        assert_eq!(states.chance_of_new(0), None);
        states.add(1, [10, 11]);
        assert_eq!(states.chance_of_new(1), Some(1.0));
        states.add(2, [10, 12, 12]);
        states.add(3, [10]);
        states.add(4, [10, 11]);
        assert_eq!((states.distinct(), states.seeds_with_unique_state()), (3, 1));
        assert_eq!(states.chance_of_new(4), Some(0.25));
    }

    #[test]
    fn merged_states_equal_the_states_of_all_seeds() {
        let mut a = States::default();
        let mut b = States::default();
        let mut whole = States::default();
        for (part, seed, states) in [(&mut a, 1, [1, 2, 3]), (&mut b, 2, [3, 4, u64::MAX])] {
            part.add(seed, states);
            whole.add(seed, states);
        }
        a.merge(&b);
        assert_eq!(a, whole);
        let text = serde_json::to_string(&whole).expect("states are valid JSON");
        assert_eq!(serde_json::from_str::<States>(&text).expect("the text was just written"), whole);
    }
}
