//! The results of the monitor that go on in a run without faults. Only their silence is a failure.

use std::collections::BTreeSet;

use harness::plan::Nanos;
use serde::{Deserialize, Serialize};

use super::{Running, properties};
use crate::run::{state::Phase, workloads::programs, world::World};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Baseline {
    /// The names of the properties whose results go on.
    pub(super) properties: BTreeSet<String>,
    /// The positions of the client's `programs` that finish, or whose events an invariant keeps checking.
    pub(super) programs: BTreeSet<usize>,
    /// The names of the properties that keep checking the events of those programs.
    pub(super) of_programs: BTreeSet<String>,
    /// Whether all of those programs keep getting answers.
    pub(super) are_all_answered: bool,
}

/// Fewer results do not show that they recur.
const STEADY_RESULTS_MIN: u64 = 3;

impl Baseline {
    /// The length of that run. A result goes on if one comes in the second half.
    pub const LENGTH: Nanos = Nanos::secs(32);

    /// Returns the result of [`received`], if the second half of such a run has begun.
    pub(super) fn received_at_half(world: &mut World<'_>) -> Option<Vec<u64>> {
        let is_late =
            world.phase() >= Phase::Work && world.now_ns() >= world.run().faults_began_ns() + Self::LENGTH.0 / 2;
        is_late.then(|| received(world))
    }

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
        baseline.are_all_answered =
            running.received_at_half.as_ref().is_some_and(|before| first_unanswered(world, before).is_none());
        baseline
    }
}

/// Returns the number of bytes that the machine of each program has received.
pub(super) fn received(world: &World<'_>) -> Vec<u64> {
    programs::states(world).into_iter().map(|(host, _)| programs::received_bytes(world, host)).collect()
}

/// Returns the machine of a running program that has received nothing since the numbers `before`.
pub(super) fn first_unanswered(world: &World<'_>, before: &[u64]) -> Option<usize> {
    let mut all = programs::states(world).into_iter().zip(before);
    let ((host, _), _) =
        all.find(|((host, is_running), bytes)| *is_running && programs::received_bytes(world, *host) == **bytes)?;
    Some(host)
}
