//! Loads that provoke bugs: concurrent operations on the same keys, and logs that get full.

use harness::{Plan, Stream, plan::Nanos};

use super::{chain::Chain, draw::Draw};
use crate::spec::{Installed, knobs, steps::Action};

/// The most writes that fill the logs.
const FILL_MAX: u64 = 1500;

/// Draws the knobs with which clients begin their bursts together, on the same key.
pub fn draw_hot(plan: &mut Plan<Installed>, stream: &mut Stream) {
    let (pace, crowd) = *stream.pick(&[(1, 1), (1, 2), (2, 1), (2, 2), (3, 3)]).expect("the list is not empty");
    plan.knobs.set(knobs::PACE, pace);
    plan.knobs.set(knobs::CROWD, crowd);
    plan.knobs.set(knobs::HOT_KEYS, *stream.pick(&[2, 4, 8, 40]).expect("the list is not empty"));
}

/// Draws the knobs with which many clients wait at a leader that has lost its peers. Hot keys show stale reads, but
/// hide lost writes.
pub fn draw_pending(plan: &mut Plan<Installed>, stream: &mut Stream) {
    plan.knobs.set(knobs::PACE, 1);
    plan.knobs.set(knobs::CROWD, stream.range(2..=3));
    plan.knobs.set(knobs::BURST, stream.range(1..=2));
    plan.knobs.set(knobs::HOT_KEYS, *stream.pick(&[0, 0, 40, 8]).expect("the list is not empty"));
}

impl Draw<'_> {
    /// Writes many of the longest values, so that small logs roll over, and then crashes.
    pub fn fill(&mut self, plan: &mut Plan<Installed>) {
        // A value is written several times on each machine.
        let bytes = self.system.limits.disk_space.0 / 32 / self.system.holders().len().max(1) as u64;
        let writes = (bytes / self.system.client.value_size.0.max(1)).min(FILL_MAX);
        plan.knobs.set(knobs::FILL, writes);
        plan.knobs.set(knobs::ONLY_KEYS, true);
        plan.knobs.set(knobs::VALUE_SIZE, self.system.client.value_size);
        plan.knobs.set(knobs::PACE, 10);
        plan.knobs.set(knobs::BURST, 16);
        plan.knobs.set(knobs::SYNC_TIME, Nanos::ZERO);
        let members = self.members();
        let lasting = self.time;
        let mut chain = Chain::new(self);
        chain.then(Action::Work { writes, lasting });
        chain.end(&members);
    }
}
