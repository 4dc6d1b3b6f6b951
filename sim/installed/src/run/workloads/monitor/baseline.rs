//! The results of the monitor that go on in a run without faults. Only their silence is a failure.

use std::collections::BTreeSet;

use harness::plan::Nanos;
use serde::{Deserialize, Serialize};

use super::{Running, properties};
use crate::run::{workloads::programs, world::World};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Baseline {
    /// The names of the properties whose results go on.
    pub(super) properties: BTreeSet<String>,
    /// The positions of the client's `programs` that finish, or whose events an invariant keeps checking.
    pub(super) programs: BTreeSet<usize>,
    /// The names of the properties that keep checking the events of those programs.
    pub(super) of_programs: BTreeSet<String>,
}

/// Fewer results do not show that they recur.
const STEADY_RESULTS_MIN: u64 = 3;

impl Baseline {
    /// The length of that run. A result goes on if one comes in the second half.
    pub const LENGTH: Nanos = Nanos::secs(32);

    pub fn observed_in(world: &World<'_>) -> Self {
        let mut baseline = Self::default();
        let Some(running) = world.find_state::<Running>() else { return baseline };
        let goes_on = |at_ns: u64| at_ns >= world.run().faults_began_ns() + Self::LENGTH.0 / 2;
        for ((name, _), results) in properties(world).iter().zip(&running.results) {
            if results.active_ns.is_some_and(goes_on) {
                baseline.properties.insert(name.clone());
            }
            if results.of_client_ns.is_some_and(goes_on) && results.client_results >= STEADY_RESULTS_MIN {
                baseline.of_programs.insert(name.clone());
            }
        }
        for (position, (host, is_running)) in programs::states(world).into_iter().enumerate() {
            if !is_running || running.checked_ns.get(&host).is_some_and(|at_ns| goes_on(*at_ns)) {
                baseline.programs.insert(position);
            }
        }
        baseline
    }
}
