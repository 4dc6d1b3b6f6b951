//! Generates the action for a single fault step, with random values for its parameters.
//!
//! The plan families decide which kind of fault to inject, where and when. This module fills in the rest, such as the
//! two sides of a partition or the size of a clock jump.

use harness::plan::{Endpoint, Nanos, Ratio, Sides, SignedNanos, Size};

use super::builder::PlanBuilder;
use crate::spec::steps::{Action, DiskFault, Isolation, StepKind, Target};

impl PlanBuilder<'_> {
    /// Returns a fault of this kind, with random values for its other parameters.
    ///
    /// `node` is the machine to affect. Link faults, partitions and upgrades ignore it, and pick their own machines.
    /// `lasting` is how long the fault lasts, or how long a crashed machine stays down.
    ///
    /// # Panics
    /// If `kind` is not a fault, or is `damage` or `sweep`.
    pub fn fault_action(&mut self, kind: StepKind, node: Target, lasting: Nanos) -> Action {
        match kind {
            StepKind::Kill => Action::Kill { node, down: lasting },
            StepKind::KillProcess => Action::KillProcess { node, younger: self.stream.below(12) },
            StepKind::Restart => Action::Restart { node, down: lasting },
            StepKind::Upgrade => {
                let node = Target::new(self.pick(&self.upgradable_nodes()));
                Action::Upgrade { node, back: self.stream.ratio(1, 3) }
            }
            StepKind::Pause => Action::Pause { node, lasting },
            StepKind::PowerLoss => Action::PowerLoss { node, down: lasting, disk: None, draw: 0 },
            StepKind::Isolate => Action::Isolate { node, lasting, how: Isolation::Alone },
            StepKind::Stall => Action::Stall { node, lasting },
            StepKind::Hold => Action::Hold { lasting },
            StepKind::FailedCall => Action::FailedCall {},
            StepKind::Partition => Action::Partition { sides: self.pick_partition_sides(), lasting },
            StepKind::Cut => {
                let [from, to] = self.pick_link();
                Action::Cut { from, to, lasting }
            }
            StepKind::SlowLink => self.slow_link_action(lasting),
            StepKind::Reset => {
                let [from, to] = self.pick_link();
                Action::Reset { from, to }
            }
            StepKind::Forget => {
                let [from, to] = self.pick_link();
                Action::Forget { from, to }
            }
            StepKind::Clock => self.clock_action(node),
            StepKind::DiskFault => {
                // `enospc` is missing, because the `disk-full` step covers it.
                let kind = self.pick(&[DiskFault::WriteEio, DiskFault::SyncEio, DiskFault::Stall]);
                let skip = self.stream.below(60);
                let count = self.stream.range(1..=3);
                Action::DiskFault { node, kind, skip, count }
            }
            StepKind::DiskFull => Action::DiskFull { node, lasting },
            StepKind::Failpoint => self.random_failpoint_action(node, lasting),
            StepKind::NewAddress => {
                let (node, _) = self.opted_in_target(kind, node);
                Action::NewAddress { node, down: lasting, reuses: self.stream.ratio(1, 2) }
            }
            StepKind::Damage | StepKind::Admin | StepKind::Sweep | StepKind::Start => {
                unreachable!("these steps need more than a machine")
            }
            StepKind::Mark
            | StepKind::Check
            | StepKind::Ask
            | StepKind::Work
            | StepKind::Idle
            | StepKind::Heal
            | StepKind::Await
            | StepKind::Finish
            | StepKind::PauseClients
            | StepKind::Tell
            | StepKind::Expect
            | StepKind::Forbid
            | StepKind::Apply
            | StepKind::Begin
            | StepKind::ReadState
            | StepKind::CompareState => {
                unreachable!("these steps are no faults")
            }
        }
    }

    /// Returns a fault that delays a random link by 1 to 512 ms. It may also drop messages and limit the bandwidth.
    fn slow_link_action(&mut self, lasting: Nanos) -> Action {
        let [from, to] = self.pick_link();
        let delay = Nanos::millis(1 << self.stream.below(10));
        let loss = if self.stream.ratio(1, 2) { Ratio::percent(self.stream.range(1..=30) as u32) } else { Ratio::ZERO };
        let rate = if self.stream.ratio(1, 4) { Some(Size::kib(1 << self.stream.range(3..=10))) } else { None };
        Action::SlowLink { from, to, delay, loss, rate, lasting }
    }

    /// Returns a fault that moves the wall clock of `node` forwards or backwards, by up to about 34 seconds. Half of
    /// these faults also make its clocks drift, by up to 200 ppm.
    fn clock_action(&mut self, node: Target) -> Action {
        let magnitude_bits = self.stream.range(10..=35);
        let jump_ns = self.stream.range(0..=1 << magnitude_bits) as i64;
        let drift = if self.stream.ratio(1, 2) { self.stream.range(0..=400) as i64 - 200 } else { 0 };
        let is_forwards = self.stream.ratio(1, 2);
        Action::Clock { node, by: SignedNanos(if is_forwards { jump_ns } else { -jump_ns }), drift }
    }

    /// Returns one network fault of this kind for each link between `node` and another machine. All of them have the
    /// same parameters and the same direction. Links to servers come before links to clients.
    ///
    /// For a partition, this returns a single step with random sides.
    pub fn faults_on_all_links(&mut self, kind: StepKind, node: &str, lasting: Nanos) -> Vec<Action> {
        use Action::{Cut, Forget, Reset, SlowLink};

        let template = self.fault_action(kind, Target::new(node), lasting);
        let is_outbound = self.stream.ratio(1, 2);
        let mut peers: Vec<&str> = self.endpoints.iter().map(String::as_str).filter(|peer| *peer != node).collect();
        self.stream.shuffle(&mut peers);
        let is_client = |peer: &str| self.system.nodes.iter().all(|server| server.name != peer);
        peers.sort_by_key(|peer| is_client(peer));

        let mut actions = Vec::new();
        for peer in peers {
            let mut action = template.clone();
            let (Cut { from, to, .. } | SlowLink { from, to, .. } | Reset { from, to } | Forget { from, to }) =
                &mut action
            else {
                return vec![template];
            };
            *from = Endpoint::new(if is_outbound { node } else { peer });
            *to = Endpoint::new(if is_outbound { peer } else { node });
            actions.push(action);
        }
        if actions.is_empty() { vec![template] } else { actions }
    }

    /// Picks the two ends of a network link: two different machines, each of which is a server or a client.
    fn pick_link(&mut self) -> [Endpoint; 2] {
        let count = self.endpoints.len();
        let first = self.stream.below(count as u64) as usize;
        let offset = 1 + self.stream.below(count.max(2) as u64 - 1) as usize;
        let second = (first + offset) % count;
        [first, second].map(|index| Endpoint::new(&self.endpoints[index]))
    }

    /// Randomly splits all servers and clients into the two sides of a partition. Neither side is empty.
    fn pick_partition_sides(&mut self) -> Sides {
        let mut sides = vec![Vec::new(), Vec::new()];
        let [first, second] = self.pick_link();
        for name in &self.endpoints {
            let endpoint = Endpoint::new(name);
            let side = if endpoint == first {
                0
            } else if endpoint == second {
                1
            } else {
                self.stream.below(2) as usize
            };
            sides[side].push(endpoint);
        }
        Sides(sides)
    }
}
