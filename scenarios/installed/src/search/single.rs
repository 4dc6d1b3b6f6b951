//! Draws single steps.

use harness::plan::{Endpoint, Nanos, Ratio, Sides, SignedNanos, Size};

use super::draw::Draw;
use crate::spec::steps::{Action, DiskFault, Isolation, Kind, Target};

impl Draw<'_> {
    /// A fault of this kind. If it is about a machine, that is `node`.
    pub fn action(&mut self, kind: Kind, node: Target, lasting: Nanos) -> Action {
        match kind {
            Kind::Kill => Action::Kill { node, down: lasting },
            Kind::KillProcess => Action::KillProcess { node, younger: self.stream.below(12) },
            Kind::Restart => Action::Restart { node, down: lasting },
            Kind::Upgrade => {
                let node = Target::new(self.pick(&self.upgradable()));
                Action::Upgrade { node, back: self.stream.ratio(1, 3) }
            }
            Kind::Pause => Action::Pause { node, lasting },
            Kind::PowerLoss => Action::PowerLoss { node, down: lasting, disk: None, draw: 0 },
            Kind::Isolate => Action::Isolate { node, lasting, how: Isolation::Alone },
            Kind::Stall => Action::Stall { node, lasting },
            Kind::Hold => Action::Hold { lasting },
            Kind::FailedCall => Action::FailedCall {},
            Kind::Partition => Action::Partition { sides: self.sides(), lasting },
            Kind::Cut => {
                let [from, to] = self.pair();
                Action::Cut { from, to, lasting }
            }
            Kind::SlowLink => {
                let [from, to] = self.pair();
                let delay = Nanos::millis(1 << self.stream.below(10));
                let loss = if self.stream.ratio(1, 2) {
                    Ratio::percent(self.stream.range(1..=30) as u32)
                } else {
                    Ratio::ZERO
                };
                let rate = self.stream.ratio(1, 4).then(|| Size::kib(1 << self.stream.range(3..=10)));
                Action::SlowLink { from, to, delay, loss, rate, lasting }
            }
            Kind::Reset => {
                let [from, to] = self.pair();
                Action::Reset { from, to }
            }
            Kind::Forget => {
                let [from, to] = self.pair();
                Action::Forget { from, to }
            }
            Kind::Clock => {
                let bits = self.stream.range(10..=35);
                let by = self.stream.range(0..=1 << bits) as i64;
                let drift = if self.stream.ratio(1, 2) { self.stream.range(0..=400) as i64 - 200 } else { 0 };
                Action::Clock { node, by: SignedNanos(if self.stream.ratio(1, 2) { by } else { -by }), drift }
            }
            Kind::DiskFault => {
                // The step `disk-full` stands for `enospc`.
                let kinds = [DiskFault::WriteEio, DiskFault::SyncEio, DiskFault::Stall];
                let kind = *self.stream.pick(&kinds).expect("the list is not empty");
                Action::DiskFault { node, kind, skip: self.stream.below(60), count: self.stream.range(1..=3) }
            }
            Kind::DiskFull => Action::DiskFull { node, lasting },
            Kind::Damage | Kind::Admin | Kind::Sweep => unreachable!("these steps need more than a machine"),
            Kind::Mark
            | Kind::Check
            | Kind::Ask
            | Kind::Work
            | Kind::Idle
            | Kind::Heal
            | Kind::Count
            | Kind::Await
            | Kind::Finish
            | Kind::Apply
            | Kind::Begin
            | Kind::ReadState
            | Kind::CompareState => {
                unreachable!("these steps are no faults")
            }
        }
    }

    /// Equal faults of the links between a machine and each other one, all in one direction. Those to nodes come first.
    /// A partition is one step.
    pub fn of_links(&mut self, kind: Kind, node: &str, lasting: Nanos) -> Vec<Action> {
        let pattern = self.action(kind, Target::new(node), lasting);
        let is_outward = self.stream.ratio(1, 2);
        let mut peers: Vec<&String> = self.endpoints.iter().filter(|peer| *peer != node).collect();
        self.stream.shuffle(&mut peers);
        peers.sort_by_key(|peer| self.system.nodes.iter().all(|known| known.name != **peer));
        let link = |peer: &str| {
            use Action::{Cut, Forget, Reset, SlowLink};
            let mut action = pattern.clone();
            let (Cut { from, to, .. } | SlowLink { from, to, .. } | Reset { from, to } | Forget { from, to }) =
                &mut action
            else {
                return None;
            };
            [*from, *to] = if is_outward { [node, peer] } else { [peer, node] }.map(Endpoint::new);
            Some(action)
        };
        let all: Option<Vec<Action>> = peers.into_iter().map(|peer| link(peer)).collect();
        all.filter(|all| !all.is_empty()).unwrap_or_else(|| vec![pattern])
    }

    /// Two different machines.
    fn pair(&mut self) -> [Endpoint; 2] {
        let first = self.stream.below(self.endpoints.len() as u64) as usize;
        let others = self.endpoints.len().max(2) as u64 - 1;
        let second = (first + 1 + self.stream.below(others) as usize) % self.endpoints.len();
        [first, second].map(|position| Endpoint::new(&self.endpoints[position]))
    }

    /// Two sides, each with a machine.
    fn sides(&mut self) -> Sides {
        let mut sides = vec![Vec::new(), Vec::new()];
        let [first, second] = self.pair();
        for name in &self.endpoints {
            let end = Endpoint::new(name);
            let side = if end == first {
                0
            } else if end == second {
                1
            } else {
                self.stream.below(2) as usize
            };
            sides[side].push(end);
        }
        Sides(sides)
    }
}
