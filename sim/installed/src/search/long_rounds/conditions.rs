//! Generates the steps that put the cluster into a long round's condition, such as a partition or mixed releases.

use harness::plan::{Nanos, Node, On};

use super::{LongRounds, Pace, Round};
use crate::{
    search::{
        NANOS_PER_MILLI,
        builder::CRASHES,
        round_options::{Aftermath, Condition},
    },
    spec::{
        faults::LINK_FAULTS,
        steps::{Action, Target},
    },
};

impl LongRounds<'_, '_> {
    /// Adds the steps that put the cluster into the round's condition, such as a paused machine. `age` is how long the
    /// condition will be in effect before the round's activity starts.
    pub(super) fn add_condition(&mut self, round: &Round, age: Nanos) {
        // Each condition also ends by itself, because a procedure may be waiting for it to end.
        let units_after_age = match (round.options.aftermath, self.pace) {
            (Aftermath::KeepCondition, _) => 7,
            (_, Pace::Waiting) => 4,
            (_, Pace::Timed | Pace::Unaimed) => 2,
        };
        let lasting = Nanos::millis((age.0 + self.units(units_after_age).0) / NANOS_PER_MILLI + 1);
        let node = round.condition_target.clone();

        match round.options.condition {
            Condition::Healthy => {
                self.chain.then(Action::Mark {});
            }
            Condition::Isolated(isolation) => {
                self.chain.then(Action::Isolate { node, lasting, how: isolation });
            }
            Condition::Fault(kind) if LINK_FAULTS.contains(&kind) => {
                let actions = self.chain.builder.faults_on_all_links(kind, &round.main_node, lasting);
                let link_count = self.chain.builder.stream.range(1..=actions.len() as u64) as usize;
                for action in actions.into_iter().take(link_count) {
                    self.chain.then(action);
                }
            }
            Condition::Fault(kind) => {
                let action = self.chain.builder.fault_action(kind, node, lasting);
                self.chain.then(action);
            }
            Condition::SeveralDown => self.crash_several_machines(lasting),
            Condition::LeaderChanges => self.force_leader_changes(lasting),
            goal @ (Condition::MixedReleases | Condition::Upgraded | Condition::RolledBack) => {
                self.change_releases(goal);
                self.chain.then(Action::Mark {});
            }
        }
    }

    /// Adds steps that crash at least two machines one after another, so that each misses different writes. Each stays
    /// down for a random time of up to `down_max`, so they return in any order.
    fn crash_several_machines(&mut self, down_max: Nanos) {
        let kinds = self.chain.builder.allowed_among(&CRASHES);
        let mut nodes = self.chain.builder.faultable_nodes();
        self.chain.builder.stream.shuffle(&mut nodes);
        let count = self.chain.builder.stream.range(2..=nodes.len() as u64) as usize;

        for node in nodes.into_iter().take(count) {
            let kind = self.chain.builder.pick(&kinds);
            let down = self.time_between(self.unit, down_max);
            let action = self.chain.builder.fault_action(kind, Target::new(node), down);
            self.chain.then(action);

            let gap = self.time_between(self.unit_divided_by(30), self.unit);
            self.chain.delay(gap);
        }
    }

    /// Adds steps that briefly take one to three leaders out of the cluster, one after another, and then take out the
    /// next leader for the time `lasting`.
    fn force_leader_changes(&mut self, lasting: Nanos) {
        let count = self.chain.builder.stream.range(1..=3);
        for _ in 0..count {
            if self.pace == Pace::Waiting {
                let is_last = false;
                self.chain.rotation_phase(is_last);
            } else {
                self.take_out_leader(self.unit);
                self.chain.delay(self.unit);
            }
        }
        self.chain.then(Action::Mark {});
        self.take_out_leader(lasting);
    }

    /// Adds a step that isolates, crashes or pauses the presumed leader for the time `lasting`. If the system file
    /// allows none of these, the step does nothing.
    fn take_out_leader(&mut self, lasting: Nanos) {
        let leader = self.chain.builder.pick_leader();
        let outage = self.chain.builder.pick_outage(leader, lasting);
        self.chain.then(outage.unwrap_or(Action::Mark {}));
    }

    /// Adds steps that upgrade or roll back machines one at a time, in random order, until the cluster is in the
    /// condition `goal`: mixed releases, upgraded or rolled back. If there is nothing to roll back yet, they upgrade
    /// some machines first.
    pub(super) fn change_releases(&mut self, goal: Condition) {
        if goal == Condition::RolledBack && self.chain.upgraded.is_empty() {
            let first_goal = self.chain.builder.pick(&[Condition::MixedReleases, Condition::Upgraded]);
            self.change_releases(first_goal);
            self.let_clients_work();
        }

        let mut nodes = self.chain.builder.upgradable_nodes();
        self.chain.builder.stream.shuffle(&mut nodes);
        let upgraded_count = match goal {
            Condition::MixedReleases => self.chain.builder.stream.range(1..=(nodes.len() as u64 - 1).max(1)) as usize,
            Condition::Upgraded => nodes.len(),
            _ => 0,
        };

        for (index, node) in nodes.iter().enumerate() {
            let should_be_upgraded = index < upgraded_count;
            if should_be_upgraded == self.chain.upgraded.contains(node) {
                continue;
            }
            let action @ Action::Upgrade { .. } = self.chain.release_change_action(node) else { continue };
            self.chain.then(action);

            // A program may take a long time to stop, and the next change must not overtake this one.
            self.chain.wait_for(On::new("ready", self.chain.builder.fault_phase).by(&Node::new(node)));
            let gap = self.time_between(self.unit_divided_by(50), self.unit_divided_by(3));
            self.chain.delay(gap);
        }
    }
}
