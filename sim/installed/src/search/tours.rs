//! Tours: plans that run all admin tables, one after another.
//!
//! One operator task often breaks on what another has left behind. Rounds combine only a few tables, so with many
//! tables they rarely reach a given pair. Every second tour reverses the previous one, so that the two together run
//! each table both before and after each other one.

use harness::{Plan, Seed, plan::Nanos};

use super::{NANOS_PER_MILLI, builder::PlanBuilder, chain::Chain, long_rounds::Pace};
use crate::spec::{Installed, knobs};

/// The maximum number of admin tables in one plan. If the system has more, each pair of tours picks its own.
const TABLES_MAX: usize = 24;

/// Each table lets the plan's steps outlast the system file's `time` by this much more.
const TABLE_TIME_BUDGET: Nanos = Nanos::secs(8);

impl PlanBuilder<'_> {
    /// Adds the steps of a plan in the `Tour` family. `number` counts the plans in this family.
    pub fn add_tour_steps(&mut self, plan: &mut Plan<Installed>, number: u64, pace: Pace) {
        let mut tables = self.runnable_admins();
        Seed::new(number / 2).split("tour").stream().shuffle(&mut tables);
        tables.truncate(TABLES_MAX);
        if number % 2 == 1 {
            tables.reverse();
        }

        // Tasks that work on files interact only if they run on the same machine.
        let node = self.pick(&self.faultable_nodes());
        if pace == Pace::Waiting {
            self.set_cheap_round_knobs(plan);
            // Each check follows another procedure, so none may skip the invariants.
            if !self.system.operator.invariants.is_empty() {
                plan.knobs.set(knobs::INVARIANTS_EVERY, 1);
            }
            self.add_checked_tour(&tables, node);
        } else {
            self.add_timed_tour(&tables, &node);
        }
    }

    /// Adds a tour for clients that cannot pause. The plan stops at `time`, so the gaps use only a third of it.
    fn add_timed_tour(&mut self, tables: &[usize], node: &str) {
        let gap = Nanos::millis(self.fault_phase.0 / NANOS_PER_MILLI / 3 / tables.len() as u64);
        let mut chain = Chain::new(self);
        for &admin in tables {
            chain.delay(gap);
            chain.add_admin(admin, node);
        }
        chain.finish();
        self.add_final_fault();
    }

    /// Adds a tour that waits for writes and checks between its tables.
    fn add_checked_tour(&mut self, tables: &[usize], node: String) {
        let mut chain = Chain::new(self);
        chain.work(8);
        for &admin in tables {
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
