//! Tours: plans that run all admin tables, one after another.
//!
//! One operator task often breaks on what another has left behind. Rounds combine only a few tables, so with many
//! tables they rarely reach a given pair. Every second tour reverses the previous one, so that the two together run
//! each table both before and after each other one.

use harness::{Plan, Seed, plan::Nanos};

use super::{builder::PlanBuilder, chain::Chain};
use crate::spec::Installed;

/// The maximum number of admin tables in one plan. If the system has more, each pair of tours picks its own.
const TABLES_MAX: usize = 24;

/// Each table lets the plan's steps outlast the system file's `time` by this much more.
const TABLE_TIME_BUDGET: Nanos = Nanos::secs(8);

impl PlanBuilder<'_> {
    /// Adds the steps of a plan in the `Tour` family. `number` counts the plans in this family.
    pub fn add_tour_steps(&mut self, plan: &mut Plan<Installed>, number: u64) {
        let mut tables = self.runnable_admins();
        Seed::new(number / 2).split("tour").stream().shuffle(&mut tables);
        tables.truncate(TABLES_MAX);
        if number % 2 == 1 {
            tables.reverse();
        }
        self.set_cheap_round_knobs(plan);

        // Tasks that work on files interact only if they run on the same machine.
        let node = self.pick(&self.faultable_nodes());
        let mut chain = Chain::new(self);
        chain.work(8);
        for admin in tables {
            chain.builder.add_overtime(TABLE_TIME_BUDGET);
            chain.add_admin(admin, &node);
            // Later writes and tasks may repair the damage, but a check costs more than most commands do.
            if !chain.builder.is_command(admin) {
                chain.check();
            }
            chain.work(1);
        }
        chain.finish_with_crash(&[node]);
    }
}
