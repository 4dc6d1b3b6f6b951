//! Draws the operations on keys of the clients that take orders.
//!
//! The next write of a key hides the loss of the one before. So half of the keys are written at most once, at times
//! that are spread over the run.

use std::collections::BTreeMap;

use harness::{Plan, Seed, Stream, plan::Nanos};

use crate::{
    client::orders::{Kind, Order, Request, Start, What},
    run::parts::clients::{AHEAD, ROUND_MAX},
    spec::{Installed, kernel, knobs, machines::Machines},
};

/// The most unfinished orders that a client has. A client that is too slow for its pace skips rounds.
const ORDERS_MAX: u32 = 64;

/// The number of writes whose keys the reads in rounds prefer.
const RECENT_MAX: usize = 16;

/// The lower limit for the longest pause between two rounds.
const PAUSE_MIN: Nanos = Nanos::millis(2);

/// The operations of a run.
pub struct Bursts {
    stream: Stream,
    every: Nanos,
    time: Nanos,
    /// The keys with lower numbers than this are written again and again.
    busy_keys: u64,
    /// The number of keys that are written only once. `used_keys` counts those that have been written.
    once_keys: u64,
    used_keys: u64,
    values: u64,
    /// The value that was drawn last for each key. A compare-and-set expects it.
    last_values: BTreeMap<String, String>,
    /// The mean number of operations between two pauses. They follow each other at once, so that a fault soon after
    /// an answer is likely.
    burst: u64,
    /// The weight of removals, beside 5 for writes and 4 for reads.
    removals: usize,
    value_size: u64,
    /// The number of keys that take turns to get most operations of a round.
    hot_keys: Option<u64>,
    /// The hot key that gets most operations of the present round.
    hot_key: Option<u64>,
    /// The keys of the last writes.
    recent: Vec<String>,
    /// The number of first values that have the longest size.
    fill: u64,
    /// The knob `pace`. From 1 on, all clients begin their bursts together, in rounds, and the pauses are this many
    /// times shorter.
    pace: u64,
    crowd: u64,
    /// The beginning of each round so far, and for each client the first one for which it has no order.
    rounds: Vec<u64>,
    next_rounds: BTreeMap<usize, usize>,
}

fn seconds(ns: u64) -> f64 {
    ns as f64 / 1e9
}

/// The wall-clock time in seconds, `passed_ns` after the beginning of the work.
fn wall(machines: &Machines<'_>, began_ns: u64, passed_ns: u64) -> f64 {
    seconds(machines.system.date_ns) + seconds(began_ns) + seconds(passed_ns)
}

/// The name of a key.
pub fn key(number: u64) -> String {
    format!("k{number}")
}

impl Bursts {
    pub fn new(plan: &Plan<Installed>) -> Self {
        let system = &plan.setup;
        let keys = plan.setup.client.keys;
        let removals = plan.knobs.get(knobs::REMOVALS).as_ppm();
        // A file with one client may rely on that, and commands may share a file on their machine.
        let may_crowd = system.client.count > 1 && system.client.command.is_some();
        Self {
            stream: Seed::new(plan.seed).split("client").stream(),
            every: system.client.every,
            time: system.limits.time,
            busy_keys: keys.div_ceil(2),
            once_keys: keys / 2,
            used_keys: 0,
            values: 0,
            last_values: BTreeMap::new(),
            burst: plan.knobs.get(knobs::BURST),
            removals: (9 * removals / (1_000_000 - removals)) as usize,
            value_size: kernel::value_size(plan).0,
            hot_keys: Some(plan.knobs.get(knobs::HOT_KEYS).min(keys.div_ceil(2))).filter(|keys| *keys > 0),
            hot_key: None,
            recent: Vec::new(),
            fill: plan.knobs.get(knobs::FILL),
            pace: plan.knobs.get(knobs::PACE),
            crowd: if may_crowd { plan.knobs.get(knobs::CROWD) } else { 1 },
            rounds: Vec::new(),
            next_rounds: BTreeMap::new(),
        }
    }

    /// The number of programs that share the work of each client.
    pub fn crowd(&self) -> usize {
        self.crowd as usize
    }

    pub fn are_together(&self) -> bool {
        self.pace > 0
    }

    /// Returns the orders for the next round of a client, unless the client has enough `unfinished` orders or the time
    /// is over. The requests go to `nodes`.
    pub fn round(
        &mut self,
        machines: &Machines<'_>,
        (client, kinds, nodes): (usize, &[Kind], &[String]),
        (began_ns, time): (u64, Nanos),
        now_ns: u64,
        unfinished: u32,
    ) -> Option<[Order; 2]> {
        let passed_ns = now_ns - began_ns;
        let mut next = self.next_rounds.get(&client).copied().unwrap_or(0);
        while self.time_of(next).saturating_add(ROUND_MAX.0) <= passed_ns {
            next += 1;
        }
        let at_ns = self.time_of(next);
        if at_ns >= time.0 || unfinished >= 3 && at_ns > passed_ns + AHEAD.0 || unfinished >= ORDERS_MAX {
            return None;
        }
        self.next_rounds.insert(client, next + 1);
        self.hot_key = self.hot_keys.map(|keys| next as u64 % keys);
        let mut requests = self.burst(machines, client, kinds, (began_ns, time), now_ns).requests;
        if let Some(keys) = self.hot_keys.filter(|_| kinds.contains(&Kind::Cas) && kinds.contains(&Kind::Write)) {
            self.add_race(&mut requests, client, (next as u64, keys));
        }
        for request in requests.iter_mut().filter(|request| !nodes.contains(&request.node)) {
            request.node = self.stream.pick(nodes).unwrap_or(&request.node).clone();
        }
        let until = Some(wall(machines, began_ns, time.0.min(at_ns + ROUND_MAX.0)));
        // A pause ends with its order, so the first order waits for the round.
        let wait = Order {
            start: Start::Pause(seconds(time.0)),
            until: Some(wall(machines, began_ns, at_ns)),
            requests: Vec::new(),
        };
        Some([wait, Order { start: Start::Pause(0.0), until, requests }])
    }

    /// In every second round, all clients first try to replace the same value. The first client has written it.
    fn add_race(&mut self, requests: &mut Vec<Request>, client: usize, (round, keys): (u64, u64)) {
        let race = round | 1;
        let node = requests[0].node.clone();
        let key = key(race % keys);
        let expected = Some(format!("r{race}"));
        if round == race {
            let what = What::Key { kind: Kind::Cas, key, value: Some(self.value(client)), old: expected };
            requests[0] = Request { what, node };
        } else if client == 0 {
            requests.push(Request { what: What::Key { kind: Kind::Write, key, value: expected, old: None }, node });
        }
    }

    /// The time from the beginning of the work to the beginning of a round.
    fn time_of(&mut self, round: usize) -> u64 {
        while self.rounds.len() <= round {
            let pause = self
                .stream
                .below((self.every.0.saturating_mul(2 * self.burst * self.crowd) / self.pace).max(PAUSE_MIN.0));
            self.rounds.push(self.rounds.last().map_or(0, |last| last.saturating_add(pause)));
        }
        self.rounds[round]
    }

    /// A value that no other write has.
    pub fn value(&mut self, client: usize) -> String {
        self.values += 1;
        let mut value = format!("v{client}-{}", self.values);
        if self.value_size > 0 {
            let halvings = self.stream.below(u64::from(self.value_size.ilog2()) + 1);
            let size = if self.values <= self.fill { self.value_size } else { self.value_size >> halvings };
            // Random letters cannot be compressed much.
            value += &self.stream.letters((size as usize).saturating_sub(value.len()));
        }
        value
    }

    /// A key that no other write has, if one is left.
    pub fn unused_key(&mut self) -> Option<String> {
        (self.used_keys < self.once_keys).then(|| {
            self.used_keys += 1;
            key(self.busy_keys + self.used_keys - 1)
        })
    }

    /// The next order of a client with these kinds of operations. The work has begun at `began_ns`, and lasts `time`.
    pub fn burst(
        &mut self,
        machines: &Machines<'_>,
        client: usize,
        kinds: &[Kind],
        (began_ns, time): (u64, Nanos),
        now_ns: u64,
    ) -> Order {
        let weight = |kind: &Kind| match kind {
            Kind::Write if self.values < self.fill => 200,
            Kind::Write => 5,
            Kind::Read => 4,
            Kind::Cas => 3,
            Kind::Remove => self.removals,
        };
        let kinds = kinds.iter().map(|kind| [*kind].repeat(weight(kind))).collect::<Vec<_>>().concat();
        let pause_max = self.every.0.saturating_mul(2 * self.burst);
        // An order is drawn about one pause before its time.
        let passed = u128::from((now_ns - began_ns).saturating_add(pause_max));
        let allowed = (u128::from(self.once_keys) * passed / u128::from(self.time.0.max(1))) as u64;
        // A procedure may lose all machines before it starts new ones.
        let holders = Some(machines.holders()).filter(|holders| !holders.is_empty());
        let mut requests = Vec::new();
        let nodes = machines.names_of(holders.unwrap_or_else(|| machines.system.holders()));
        while requests.is_empty() || !self.stream.ratio(1, self.burst) {
            let kind = *self.stream.pick(&kinds).expect("the client has an operation");
            let is_once = kind == Kind::Write && self.used_keys <= allowed && self.stream.ratio(1, 2);
            let keys = self.busy_keys + if kind == Kind::Read { self.used_keys } else { 0 };
            let hot = self.hot_key.filter(|_| self.stream.ratio(7, 8)).map(key);
            let once = if is_once { self.unused_key() } else { None };
            // A read of a key that was just written shows a stale copy, and a loss before the next write hides it.
            let follows = kind == Kind::Read && self.are_together() && self.stream.ratio(2, 3);
            let recent = follows.then(|| self.stream.pick(&self.recent).cloned()).flatten();
            let key = once.or(recent).or(hot).unwrap_or_else(|| key(self.stream.below(keys)));
            if kind == Kind::Write {
                self.recent.insert(0, key.clone());
                self.recent.truncate(RECENT_MAX);
            }
            let node = self.stream.pick(&nodes).expect("a machine has data").clone();
            let value = matches!(kind, Kind::Write | Kind::Cas).then(|| self.value(client));
            let last = value.as_ref().map(|value| self.last_values.insert(key.clone(), value.clone()));
            let old = last.filter(|_| kind == Kind::Cas).map(|last| last.unwrap_or_else(|| self.value(client)));
            requests.push(Request { what: What::Key { kind, key, value, old }, node });
        }
        let until = Some(wall(machines, began_ns, time.0));
        Order { start: Start::Pause(seconds(self.stream.below(pause_max.max(1)))), until, requests }
    }

    /// As many operations as a client makes in a run, without pauses.
    pub fn whole(&mut self, machines: &Machines<'_>, client: usize, kinds: &[Kind]) -> Vec<Order> {
        let bursts = (self.time.0 / self.every.0.max(1_000_000)).div_ceil(self.burst);
        let burst = |_| Order {
            start: Start::Pause(0.0),
            until: Some(f64::MAX),
            ..self.burst(machines, client, kinds, (0, self.time), self.time.0)
        };
        (0..bursts).map(burst).collect()
    }
}
