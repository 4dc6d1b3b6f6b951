//! Random plans for a system of installed programs.

use harness::{
    GenerateOptions, Plan, Scenario, Seed, Stream,
    plan::{Endpoint, Nanos, Node, Ratio, Sides, SignedNanos, Size, Step, When},
    system::Setup as _,
};

use crate::{
    description::Description,
    steps::{Action, DiskFault, kinds},
    system::Installed,
};

/// Random faults for the system that the command names.
pub const FAULTS: Scenario<Installed> = Scenario {
    name: "faults",
    doc: "Random faults, then time to recover, and questions to every machine.",
    histories: &[],
    generate: |seed, options| generate(&Description::parse(IDLE, ".").expect("the text is valid"), seed, options),
};

/// The system of a program that asks for a plan without a system file. No command does.
const IDLE: &str = "node.server.command = 'sleep infinity'";

/// The kinds of steps that random plans have.
pub fn drawn(system: &Description) -> Vec<&'static str> {
    if system.settings().has_faults { suitable(system) } else { Vec::new() }
}

/// The kinds of steps that a system can take, of those that its file names.
pub fn suitable(system: &Description) -> Vec<&'static str> {
    // Few programs promise to survive these.
    const ON_DEMAND: [&str; 2] = ["disk-fault", "disk-full"];
    const OF_LINKS: [&str; 5] = ["partition", "cut", "slow-link", "reset", "forget"];
    let is_alone = system.endpoints().len() < 2;
    let suits = |kind: &&str| match *kind {
        kind if is_alone && OF_LINKS.contains(&kind) => false,
        "upgrade" if system.nodes.iter().all(|node| node.upgrade.is_none()) => false,
        kind if system.limits.faults.is_empty() => !ON_DEMAND.contains(&kind),
        kind => system.limits.faults.iter().any(|asked| asked == kind),
    };
    kinds().into_iter().filter(suits).collect()
}

/// The most steps of a random plan.
const STEPS_MAX: u64 = 8;

/// The plan of a seed.
pub fn generate(system: &Description, seed: u64, options: &GenerateOptions) -> Plan<Installed> {
    let mut plan = Plan::new(FAULTS.name, seed, system.clone());
    plan.defects.clone_from(&options.defects);
    let stream = &mut Seed::new(seed).split("faults").stream();
    // Plans with few kinds of steps reach states that plans with all kinds miss.
    let (forgets, all): (Vec<&str>, Vec<&str>) = drawn(system).into_iter().partition(|kind| *kind == "forget");
    let mut kinds = all.clone();
    kinds.retain(|_| stream.ratio(1, 2));
    if kinds.is_empty() {
        kinds.clone_from(&all);
    }
    let draw = Draw { nodes: system.nodes(), endpoints: system.endpoints(), system };
    for _ in 0..stream.range(1..=STEPS_MAX) {
        let Some(kind) = stream.pick(&kinds) else { break };
        let at = Nanos::millis(stream.below(system.limits.time.0 / 1_000_000));
        plan.steps.push(Step { when: When::At(at), action: draw.action(kind, stream) });
    }
    let can_lose_power = all.contains(&"power-loss");
    // A system without open connections has nothing to reset, and the run would prove nothing.
    if plan.steps.iter().all(|step| matches!(step.action, Action::Reset { .. })) {
        let others: Vec<&str> = all.into_iter().filter(|kind| *kind != "reset").collect();
        if let Some(kind) = stream.pick(&others) {
            plan.steps[0].action = draw.action(kind, stream);
        }
    }
    // Replicas hide what a single machine has lost, so only this shows writes that no disk has kept.
    if can_lose_power && plan.steps.iter().all(|step| !matches!(step.action, Action::PowerLoss { .. })) {
        let at = Nanos::millis(stream.below(system.limits.time.0 / 1_000_000));
        let outage = system.nodes().into_iter().map(|name| Action::PowerLoss {
            node: Node::new(name),
            down: Nanos::secs(1),
            disk: None,
        });
        plan.steps.extend(outage.map(|action| Step { when: When::At(at), action }));
    }
    // Own random numbers leave the other steps of a seed as they are.
    let stream = &mut Seed::new(seed).split("forget").stream();
    if let Some(kind) = forgets.first().filter(|_| stream.ratio(1, 3) || plan.steps.is_empty()) {
        let at = Nanos::millis(stream.below(system.limits.time.0 / 1_000_000));
        plan.steps.push(Step { when: When::At(at), action: draw.action(kind, stream) });
    }
    plan.steps.sort_by_key(|step| match step.when {
        When::At(at) => at,
        _ => Nanos::ZERO,
    });
    plan
}

struct Draw<'a> {
    nodes: Vec<String>,
    endpoints: Vec<String>,
    system: &'a Description,
}

impl Draw<'_> {
    fn action(&self, kind: &str, stream: &mut Stream) -> Action {
        let node = Node::new(stream.pick(&self.nodes).expect("a system has a node"));
        let lasting = Nanos::millis(100 << stream.below(8));
        match kind {
            "kill" => Action::Kill { node, down: lasting },
            "restart" => Action::Restart { node, down: lasting },
            "upgrade" => {
                let can: Vec<&str> =
                    self.system.nodes.iter().filter(|node| node.upgrade.is_some()).map(|node| &node.name[..]).collect();
                Action::Upgrade {
                    node: Node::new(*stream.pick(&can).expect("the kind suits")),
                    back: stream.ratio(1, 3),
                }
            }
            "pause" => Action::Pause { node, lasting },
            "power-loss" => Action::PowerLoss { node, down: lasting, disk: None },
            "partition" => Action::Partition { sides: self.sides(stream), lasting },
            "cut" => {
                let [from, to] = self.pair(stream);
                Action::Cut { from, to, lasting }
            }
            "slow-link" => {
                let [from, to] = self.pair(stream);
                let delay = Nanos::millis(1 << stream.below(10));
                let loss = if stream.ratio(1, 2) { Ratio::percent(stream.range(1..=30) as u32) } else { Ratio::ZERO };
                let rate = stream.ratio(1, 4).then(|| Size::kib(1 << stream.range(3..=10)));
                Action::SlowLink { from, to, delay, loss, rate, lasting }
            }
            "reset" => {
                let [from, to] = self.pair(stream);
                Action::Reset { from, to }
            }
            "forget" => {
                let [from, to] = self.pair(stream);
                Action::Forget { from, to }
            }
            "clock" => {
                let bits = stream.range(10..=35);
                let by = stream.range(0..=1 << bits) as i64;
                let drift = if stream.ratio(1, 2) { stream.range(0..=400) as i64 - 200 } else { 0 };
                Action::Clock { node, by: SignedNanos(if stream.ratio(1, 2) { by } else { -by }), drift }
            }
            "disk-fault" => {
                let kind = *stream.pick(DiskFault::ALL).expect("the list is not empty");
                Action::DiskFault { node, kind, skip: stream.below(60), count: stream.range(1..=3) }
            }
            "disk-full" => Action::DiskFull { node, lasting },
            other => unreachable!("the table has no kind of step {other}"),
        }
    }

    /// Two different machines.
    fn pair(&self, stream: &mut Stream) -> [Endpoint; 2] {
        let first = stream.below(self.endpoints.len() as u64) as usize;
        let others = self.endpoints.len().max(2) as u64 - 1;
        let second = (first + 1 + stream.below(others) as usize) % self.endpoints.len();
        [first, second].map(|position| Endpoint::new(&self.endpoints[position]))
    }

    /// Two sides, each with a machine.
    fn sides(&self, stream: &mut Stream) -> Sides {
        let mut sides = vec![Vec::new(), Vec::new()];
        let [first, second] = self.pair(stream);
        for name in &self.endpoints {
            let end = Endpoint::new(name);
            let side = if end == first {
                0
            } else if end == second {
                1
            } else {
                stream.below(2) as usize
            };
            sides[side].push(end);
        }
        Sides(sides)
    }
}
