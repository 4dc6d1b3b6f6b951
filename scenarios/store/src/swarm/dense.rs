//! Dense plans: many operations overlap on two neighbouring regions, and each has mishaps of its own.
//!
//! An operation starts by the clock, or at an event of the one before it. Nothing waits for it, and nothing heals in
//! between. The cluster is small and has little load, so a plan costs half as much as a long one.

mod changes;
mod mishaps;
mod operations;
mod setup;

use harness::{Seed, Stream};

use self::{
    changes::Change,
    operations::{NOWHERE, OPERATIONS, Places},
};
use crate::{
    plan::{
        Action, Cluster, General, Key, Nanos, Node, Plan, PlanBuilder,
        builder::{one_of, restart},
    },
    sim_env::runner::random::time,
    situations::{
        commands::role,
        focus::Focus,
        step_group::{self, Start, StepGroup},
    },
    workload,
};

/// The time that a store needs to join, and a TiFlash store to get its replicas.
const JOIN_TAKES: Nanos = Nanos::millis(1_200);

/// How long a step waits for an event of an operation.
const EVENT_WITHIN: Nanos = Nanos::millis(800);

pub(super) fn generate(seed: u64) -> Plan {
    let root = Seed::new(seed).split("dense");
    let change = Change::draw(&mut root.split("change").stream());
    let mut builder = setup::draw(seed, change, root);
    let focus = Focus::draw(&builder);
    let mut plan = DensePlan::new(&focus, change, &builder);
    plan.begin();
    if change.takes_a_store() {
        plan.add_round(1..=7);
        plan.add_change();
        plan.add_operations(0..=4);
    } else {
        (0..plan.stream.range(1..=3)).for_each(|_| plan.add_round(3..=8));
    }
    plan.end();
    let groups = plan.groups;
    step_group::place(&mut builder, groups.into_iter());
    builder.plan
}

struct DensePlan<'a> {
    focus: &'a Focus<'a>,
    change: Change,
    stream: Stream,
    groups: Vec<(Start, StepGroup)>,
    now: Nanos,
    /// The first stores that are not lost. The last one leads at first.
    stores: Vec<Node>,
    /// The store that most steps concern.
    victim: Node,
    /// The keys on the two sides of a border. The current operation is about the first.
    keys: [Key; 2],
    /// The weight of each operation in this plan.
    weights: Vec<u64>,
    /// How many times an operation may get each kind of mishap.
    intensity: u64,
    /// The places of the last operation, and when its events begin.
    last: (Places, Nanos),
    /// The stores that have left the first release.
    upgraded: Vec<Node>,
    /// The store that the placement driver has been asked to drain.
    drained: Option<Node>,
    /// The number of disk errors. Each may stop a store, and the supervisor gives up after a few.
    disk_errors: u64,
}

impl<'a> DensePlan<'a> {
    fn new(focus: &'a Focus<'a>, change: Change, builder: &PlanBuilder) -> Self {
        let mut stream = builder.stream("steps");
        let (stores, intensity) = (focus.shuffled_stores(&mut stream), one_of(&mut stream, &[1, 1, 2, 2, 4]));
        let mut plan = Self {
            focus,
            change,
            stream,
            groups: Vec::new(),
            now: Nanos::ZERO,
            victim: stores[0].clone(),
            stores,
            keys: [0, 1].map(Key::numbered),
            weights: Vec::new(),
            intensity,
            last: (NOWHERE, Nanos::ZERO),
            upgraded: Vec::new(),
            drained: None,
            disk_errors: 0,
        };
        // A few kinds repeat, and so meet each other.
        for operation in OPERATIONS {
            let weight = operation.weight * one_of(&mut plan.stream, &[1, 1, 30, 30, 90]);
            plan.weights.push(if (operation.suits)(&plan) { weight } else { 0 });
        }
        plan
    }

    fn begin(&mut self) {
        let tiflash = self.cluster().tiflash;
        if tiflash > 0 {
            let count = self.stream.range(1..=tiflash);
            self.add(Action::SetTiflashReplica { table: 1, start: None, end: None, count });
        }
        if let Some(spare) = self.spare() {
            self.add(restart(&spare, None));
        }
        self.mix_releases();
        if !self.groups.is_empty() {
            self.wait(JOIN_TAKES);
        }
        let is_spread = self.stream.ratio(1, 4);
        for key in [Key::numbered(0)].into_iter().chain(self.borders()) {
            let to = if is_spread { self.any_store() } else { self.stores[self.stores.len() - 1].clone() };
            self.add(Action::TransferLeader { key, to });
        }
        self.wait(Nanos::millis(60));
    }

    /// Adds operations with one victim. In some rounds, a fault lasts during the first of them.
    fn add_round(&mut self, count: std::ops::RangeInclusive<u64>) {
        self.choose_victim();
        self.choose_keys();
        if self.stream.ratio(1, 2) {
            return self.add_operations(count);
        }
        let began = self.now;
        let pause = self.time(10, 1_500);
        self.wait(pause);
        self.add_operations(count);
        self.add_lag(began);
        self.add_operations(0..=3);
    }

    fn add_operations(&mut self, count: std::ops::RangeInclusive<u64>) {
        for _ in 0..self.stream.range(count) {
            let mut drawn = self.stream.below(self.weights.iter().sum());
            let is_drawn = |weight: &u64| drawn.checked_sub(*weight).map(|rest| drawn = rest).is_none();
            let operation = &OPERATIONS[self.weights.iter().position(is_drawn).expect("it is below the sum")];
            if self.stream.ratio(1, 2) {
                self.choose_keys();
            }
            let store = if self.stream.ratio(3, 4) { self.victim.clone() } else { self.any_store() };
            if self.stream.ratio(1, 4) && !self.last.0.events.is_empty() {
                let (first, last) = (self.groups.len(), self.last);
                (operation.add)(self, store);
                self.last = last;
                self.move_to_last_event(first);
                continue;
            }
            // An operation takes only milliseconds unless it is held.
            let pause =
                if self.stream.ratio(1, 4) { Nanos::micros(self.stream.below(8_000)) } else { self.time(10, 600) };
            self.wait(pause);
            self.add_mishaps(&operation.places, EVENT_WITHIN);
            self.wait(Nanos::micros(10));
            self.last = (operation.places, self.now);
            (operation.add)(self, store);
        }
    }

    /// Lets the groups from position `first` on begin at an event of the last operation instead of now.
    fn move_to_last_event(&mut self, first: usize) {
        let (places, began) = self.last;
        let on = self.event(&places, EVENT_WITHIN);
        let wait = if self.stream.ratio(1, 2) { Nanos::ZERO } else { self.time(1, 200) };
        for (start, group) in &mut self.groups[first..] {
            if group.then.is_empty() {
                let steps = step_group::delayed(wait, std::mem::take(&mut group.steps));
                (*start, group.then) = (Start::At(began), vec![(on.clone(), steps)]);
            }
        }
    }

    /// Lets the last operations run for a while. A restart then shows what the processes have saved.
    fn end(&mut self) {
        let pause = one_of(&mut self.stream, &[50, 300, 1_000]);
        self.wait(Nanos::millis(pause));
        let mut nodes = match self.stream.below(8) {
            0 => self.stores.clone(),
            1 | 2 => vec![self.victim.clone()],
            _ => Vec::new(),
        };
        nodes.extend(self.stream.ratio(1, 4).then(|| Node::new(Cluster::PD)));
        for node in nodes {
            let keep = step_group::keep(&mut self.stream);
            self.add(General::PowerLoss { node, keep, down: Nanos::millis(10) }.into());
        }
        self.add(General::Note {}.into());
    }

    /// Each kind of store is the victim of some rounds.
    fn choose_victim(&mut self) {
        let tiflash = (self.cluster().tiflash > 0).then(|| Cluster::tiflash(1));
        let others = [self.spare(), tiflash.clone(), tiflash, self.stores.last().cloned()];
        let other = one_of(&mut self.stream, &others).filter(|_| self.stream.ratio(2, 3));
        self.victim = other.unwrap_or_else(|| self.stores[0].clone());
    }

    fn choose_keys(&mut self) {
        let borders = self.borders();
        let border = one_of(&mut self.stream, &borders);
        let number = (1..setup::KEYS).find(|number| Key::numbered(*number) == border).expect("a border is a key");
        self.keys = [number - 1, number].map(Key::numbered);
        self.stream.shuffle(&mut self.keys);
    }

    fn add(&mut self, action: Action) {
        self.add_group(action.into());
    }

    fn add_group(&mut self, group: StepGroup) {
        self.groups.push((Start::At(self.now), group));
    }

    fn wait(&mut self, time: Nanos) {
        self.now.0 += time.0;
    }

    /// Draws a time between these milliseconds, on a logarithmic scale.
    fn time(&mut self, least_ms: u64, most_ms: u64) -> Nanos {
        time(&mut self.stream, Nanos::millis(least_ms), Nanos::millis(most_ms))
    }

    fn cluster(&self) -> &'a Cluster {
        &self.focus.plan.setup.cluster
    }

    fn borders(&self) -> Vec<Key> {
        workload::borders(&self.focus.plan.setup.workload, self.cluster().regions)
    }

    fn key(&self) -> Key {
        self.keys[0].clone()
    }

    fn leader(&self) -> Node {
        role("leader", &self.keys[0])
    }

    fn any_store(&mut self) -> Node {
        one_of(&mut self.stream, &self.stores)
    }

    fn spare(&self) -> Option<Node> {
        (self.cluster().spare > 0).then(|| Cluster::store(self.cluster().stores + 1))
    }
}
