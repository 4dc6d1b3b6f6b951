//! Draws single steps.

use harness::plan::{Endpoint, Nanos, Ratio, Sides, SignedNanos, Size};

use super::situations::Draw;
use crate::steps::{Action, DiskFault, Target};

impl Draw<'_> {
    /// A fault of this kind. If it is about a machine, that is `node`.
    pub fn action(&mut self, kind: &str, node: Target, lasting: Nanos) -> Action {
        match kind {
            "kill" => Action::Kill { node, down: lasting },
            "restart" => Action::Restart { node, down: lasting },
            "upgrade" => {
                let node = Target::new(self.pick(&self.upgradable()));
                Action::Upgrade { node, back: self.stream.ratio(1, 3) }
            }
            "pause" => Action::Pause { node, lasting },
            "power-loss" => Action::PowerLoss { node, down: lasting, disk: None },
            "isolate" => Action::Isolate { node, lasting },
            "stall" => Action::Stall { node, lasting },
            "hold" => Action::Hold { lasting },
            "partition" => Action::Partition { sides: self.sides(), lasting },
            "cut" => {
                let [from, to] = self.pair();
                Action::Cut { from, to, lasting }
            }
            "slow-link" => {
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
            "reset" => {
                let [from, to] = self.pair();
                Action::Reset { from, to }
            }
            "forget" => {
                let [from, to] = self.pair();
                Action::Forget { from, to }
            }
            "clock" => {
                let bits = self.stream.range(10..=35);
                let by = self.stream.range(0..=1 << bits) as i64;
                let drift = if self.stream.ratio(1, 2) { self.stream.range(0..=400) as i64 - 200 } else { 0 };
                Action::Clock { node, by: SignedNanos(if self.stream.ratio(1, 2) { by } else { -by }), drift }
            }
            "disk-fault" => {
                // The step `disk-full` stands for `enospc`.
                let kinds = [DiskFault::WriteEio, DiskFault::SyncEio, DiskFault::Stall];
                let kind = *self.stream.pick(&kinds).expect("the list is not empty");
                Action::DiskFault { node, kind, skip: self.stream.below(60), count: self.stream.range(1..=3) }
            }
            "disk-full" => Action::DiskFull { node, lasting },
            other => unreachable!("the table has no kind of step {other}"),
        }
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
