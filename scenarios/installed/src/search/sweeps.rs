//! Plans that check many power losses after one run.
//!
//! The clients work, and all commands run in between. Plans that go through the crash points test more after each
//! crash, but never crash at a write.

use harness::Plan;

use super::{chain::Chain, draw::Draw};
use crate::spec::{
    Installed, knobs,
    settings::SearchPart,
    steps::{Action, Kind, Target},
};

/// The number of states that a plan checks. They cost about as much as two or three other plans.
const STATES: u64 = 40;

/// The states of a plan if the file leaves out rounds and crash points. No other plans wait then, and a longer sweep
/// spends less of its time on the run before it.
const STATES_ALONE: u64 = 200;

/// The most commands of a plan.
const COMMANDS_MAX: usize = 8;

impl Draw<'_> {
    /// The steps of the plan with this number.
    pub fn sweep(&mut self, plan: &mut Plan<Installed>, number: u64) {
        // A sweep checks only keys.
        if self.system.client.has_program() && !self.system.workload_tables.is_empty() {
            plan.knobs.set(knobs::ONLY_KEYS, true);
        }
        let members = self.members();
        let mut commands = self.commands();
        self.stream.shuffle(&mut commands);
        // Replicas hide what a single machine has lost, but not that it cannot start.
        let node = (number % 3 == 2 && members.len() > 1).then(|| Target::new(self.pick(&members)));
        let is_alone = [SearchPart::Rounds, SearchPart::CrashPoints].iter().all(|it| !self.system.searches_with(*it));
        let states = if is_alone { STATES_ALONE } else { STATES };
        let mut chain = Chain::new(self);
        if number % 2 == 1 && chain.draw.allows(Kind::Kill) {
            // The sweep then has the file operations of a recovery, too.
            chain.work(8);
            chain.crash(Kind::Kill, &members);
        }
        chain.work(32);
        for admin in commands.into_iter().take(COMMANDS_MAX) {
            chain.admin(admin, "");
            chain.live();
        }
        chain.work(32);
        chain.then(Action::Sweep { states, node });
        chain.end(&members);
    }
}
