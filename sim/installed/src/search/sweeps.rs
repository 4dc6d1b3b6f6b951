//! Sweeps: plans that test a power loss at many file operations of a single run.
//!
//! The clients work, and the admin commands run in between. A `sweep` step then revisits their file operations,
//! including ordinary writes. Short rounds test more after each crash, but they need a whole round for each one.

use harness::Plan;

use super::{
    builder::{ANY_NODE, PlanBuilder},
    chain::Chain,
};
use crate::spec::{
    Installed, knobs,
    settings::SearchPart,
    steps::{Action, StepKind, Target},
};

/// The number of earlier points in a run at which a `sweep` step tests a power loss of a cluster. The plan then costs
/// about as much as one with rounds. A single machine gets twice as many.
const SWEEP_STATES: u64 = 8;

/// The number of power losses that a `sweep` step tests if the system file turns off both `rounds` and `crash-points`.
/// No plans with rounds compete for the time then, and a longer sweep spends a smaller share of it on the initial run.
const SWEEP_STATES_WITHOUT_ROUNDS: u64 = 200;

/// The maximum number of admin commands that a plan runs before its `sweep` step, which then tests a power loss at
/// their file operations.
const COMMANDS_MAX: usize = 4;

impl PlanBuilder<'_> {
    /// Adds the steps of a plan in the `Sweep` family: client writes, admin commands, and then a `sweep` step that
    /// tests a power loss at many of their file operations. `number` counts the plans in this family.
    pub fn add_sweep_steps(&mut self, plan: &mut Plan<Installed>, number: u64) {
        let system = self.system;
        // A sweep checks only the key operations of `[client]`, so there is no point in running other workloads.
        if system.client.has_program() && !system.workload_tables.is_empty() {
            plan.knobs.set(knobs::ONLY_KEYS, true);
        }

        let nodes = self.faultable_nodes();
        let mut commands = self.runnable_commands();
        self.stream.shuffle(&mut commands);
        // In every third plan, only one machine loses power. Replicas hide what it lost, but not that it cannot start.
        let node = if number % 3 == 2 && nodes.len() > 1 { Some(Target::new(self.pick(&nodes))) } else { None };
        let has_rounds = system.searches_with(SearchPart::Rounds) || system.searches_with(SearchPart::CrashPoints);
        let usual_states = if nodes.len() > 1 { SWEEP_STATES } else { 2 * SWEEP_STATES };
        let states = if has_rounds { usual_states } else { SWEEP_STATES_WITHOUT_ROUNDS };

        let mut chain = Chain::new(self);
        if number % 2 == 1 && chain.builder.allows(StepKind::Kill) {
            // The sweep then also covers the file operations of a recovery.
            chain.work(8);
            chain.crash(StepKind::Kill, &nodes);
        }
        chain.work(16);
        for admin in commands.into_iter().take(COMMANDS_MAX) {
            chain.add_admin(admin, ANY_NODE);
            chain.work_briefly();
        }
        chain.work(16);
        chain.then(Action::Sweep { states, node });
        chain.finish_with_crash(&nodes);
    }
}
