//! The steps that bring the condition of a round about.

use harness::plan::{Nanos, Node, On};

use super::{Pace, Round, Rounds};
use crate::{
    search::{
        draw::ENDS,
        letters::{Aftermath, Condition},
    },
    spec::{
        faults::OF_LINKS,
        steps::{Action, Target},
    },
};

impl Rounds<'_, '_> {
    /// Adds the steps of the condition, which begins the time `age` before the activity. Returns its first step.
    pub(super) fn condition(&mut self, round: &Round, age: Nanos) -> u64 {
        // A procedure may wait for the end of the condition, so each has a longest time.
        let units = match (round.letters.aftermath, self.pace) {
            (Aftermath::Leave, _) => 7,
            (_, Pace::Waiting) => 4,
            (_, Pace::Timed | Pace::Blind) => 2,
        };
        let node = round.victim.clone();
        let lasting = Nanos::millis((age.0 + units * self.unit.0) / 1_000_000 + 1);
        match round.letters.condition {
            Condition::Healthy => self.chain.then(Action::Mark {}),
            Condition::Isolated(how) => self.chain.then(Action::Isolate { node, lasting, how }),
            Condition::Fault(kind) if OF_LINKS.contains(&kind) => {
                let mut actions = self.chain.draw.of_links(kind, &round.center, lasting);
                actions.truncate(self.chain.draw.stream.range(1..=actions.len() as u64) as usize);
                actions.into_iter().map(|action| self.chain.then(action)).collect::<Vec<u64>>()[0]
            }
            Condition::Fault(kind) => {
                let action = self.chain.draw.action(kind, node, lasting);
                self.chain.then(action)
            }
            Condition::SeveralDown => self.several_down(lasting),
            Condition::Series => self.series(lasting),
            change @ (Condition::Mixed | Condition::Upgraded | Condition::RolledBack) => {
                self.change_releases(change);
                self.chain.then(Action::Mark {})
            }
        }
    }

    /// Machines go down one after the other, so each misses other writes. They return in any order.
    fn several_down(&mut self, lasting: Nanos) -> u64 {
        let mut nodes = self.chain.draw.members();
        let kinds = self.chain.draw.allowed_of(&ENDS);
        self.chain.draw.stream.shuffle(&mut nodes);
        nodes.truncate(self.chain.draw.stream.range(2..=nodes.len() as u64) as usize);
        let mut steps = Vec::new();
        for node in nodes {
            let kind = self.chain.draw.pick(&kinds);
            let down = super::spread(&mut self.chain.draw.stream, self.unit, lasting);
            let action = self.chain.draw.action(kind, Target::new(node), down);
            steps.push(self.chain.then(action));
            let pause = self.time_between(Nanos(self.unit.0 / 30), self.unit);
            self.chain.pause(pause);
        }
        steps[0]
    }

    /// A few leaders are away in turn, and the last one stays away.
    fn series(&mut self, lasting: Nanos) -> u64 {
        for _ in 0..self.chain.draw.stream.range(1..=3) {
            if self.pace == Pace::Waiting {
                self.chain.phase(false);
            } else {
                self.take_leader(self.unit);
                self.chain.pause(self.unit);
            }
        }
        self.chain.then(Action::Mark {});
        self.take_leader(lasting)
    }

    fn take_leader(&mut self, lasting: Nanos) -> u64 {
        let leader = self.chain.draw.leader();
        let action = self.chain.draw.away(leader, lasting);
        self.chain.then(action.unwrap_or(Action::Mark {}))
    }

    /// Changes the releases of machines in any order. A rollback needs an upgrade before it.
    pub(super) fn change_releases(&mut self, change: Condition) {
        if change == Condition::RolledBack && self.upgraded.is_empty() {
            let first = self.chain.draw.pick(&[Condition::Mixed, Condition::Upgraded]);
            self.change_releases(first);
            self.live();
        }
        let mut nodes = self.chain.draw.upgradable();
        self.chain.draw.stream.shuffle(&mut nodes);
        let wanted = match change {
            Condition::Mixed => self.chain.draw.stream.range(1..=(nodes.len() as u64 - 1).max(1)) as usize,
            Condition::Upgraded => nodes.len(),
            _ => 0,
        };
        for (place, node) in nodes.iter().enumerate() {
            if (place < wanted) != self.upgraded.contains(node)
                && let action @ Action::Upgrade { .. } = self.change_of_one(node)
            {
                self.chain.then(action);
                // A program may take long to stop, and the next change must not overtake this one.
                self.chain.wait_for(On::new("ready", self.chain.draw.time).by(&Node::new(node)));
                let pause = self.time_between(Nanos(self.unit.0 / 50), Nanos(self.unit.0 / 3));
                self.chain.pause(pause);
            }
        }
    }

    /// The step that changes the release of `node`, or of another machine if `node` has only one release.
    pub(super) fn change_of_one(&mut self, node: &str) -> Action {
        let all = self.chain.draw.upgradable();
        let node = if all.iter().any(|it| it == node) { node.to_owned() } else { self.chain.draw.pick(&all) };
        let back = self.upgraded.contains(&node);
        if back && !self.chain.draw.system.has_rollback {
            return Action::Mark {};
        }
        if !self.upgraded.remove(&node) {
            self.upgraded.insert(node.clone());
        }
        Action::Upgrade { node: Target::new(node), back }
    }
}
