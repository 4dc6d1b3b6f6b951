//! Client loads that provoke bugs: concurrent operations on the same keys, and enough writes to make logs roll over.

use harness::{Plan, Stream, plan::Nanos};

use super::{builder::PlanBuilder, chain::Chain};
use crate::spec::{Installed, knobs, steps::Action};

/// The maximum number of client writes in a plan that tries to make the system's logs roll over.
const FILL_WRITES_MAX: u64 = 1500;

/// Sets the knobs for a hot load, in which all clients start their bursts at the same time, mostly on the same key.
pub fn generate_hot_load_knobs(plan: &mut Plan<Installed>, stream: &mut Stream) {
    // `pace` multiplies the rate of the bursts, and `crowd` the number of client processes.
    let (pace, crowd) = *stream.pick(&[(1, 1), (1, 2), (2, 1), (2, 2), (1, 3)]).expect("the list is not empty");
    plan.knobs.set(knobs::PACE, pace);
    plan.knobs.set(knobs::CROWD, crowd);
    plan.knobs.set(knobs::HOT_KEYS, *stream.pick(&[2, 4, 8, 40]).expect("the list is not empty"));
}

/// Sets the client knobs for a plan that repeatedly takes out the leader, so that many requests are pending at a leader
/// that lost its peers. Only half of these plans concentrate on a few hot keys, which reveals stale reads but hides
/// lost writes.
pub fn generate_rotation_load_knobs(plan: &mut Plan<Installed>, stream: &mut Stream) {
    plan.knobs.set(knobs::PACE, 1);
    plan.knobs.set(knobs::CROWD, stream.range(2..=3));
    plan.knobs.set(knobs::BURST, stream.range(1..=2));
    plan.knobs.set(knobs::HOT_KEYS, *stream.pick(&[0, 0, 40, 8]).expect("the list is not empty"));
}

impl PlanBuilder<'_> {
    /// Adds the steps and knobs of a plan in the `FullLogs` family. It writes many values of the maximum size, so that
    /// small logs roll over, and then crashes all machines.
    pub fn add_full_log_steps(&mut self, plan: &mut Plan<Installed>) {
        // Each replica writes a value several times, so the values may only use a small part of the disk space.
        let replicas = self.system.data_nodes().len().max(1) as u64;
        let total_bytes = self.system.limits.disk_space.0 / 32 / replicas;
        let writes = (total_bytes / self.system.client.value_size.0.max(1)).min(FILL_WRITES_MAX);

        plan.knobs.set(knobs::FILL, writes);
        plan.knobs.set(knobs::ONLY_KEYS, true);
        plan.knobs.set(knobs::VALUE_SIZE, self.system.client.value_size);
        plan.knobs.set(knobs::PACE, 10);
        plan.knobs.set(knobs::BURST, 16);
        plan.knobs.set(knobs::SYNC_TIME, Nanos::ZERO);

        let nodes = self.faultable_nodes();
        let lasting = self.fault_phase;
        let mut chain = Chain::new(self);
        chain.then(Action::Work { writes, lasting });
        chain.finish_with_crash(&nodes);
    }
}
