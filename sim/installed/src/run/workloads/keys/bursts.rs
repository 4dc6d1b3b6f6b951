//! Generates the random key operations for the clients that let the run choose their operations. The run sends those in
//! batches, which are called *orders*.
//!
//! Operations come in *bursts*: a client performs several back to back, and then pauses. If the plan sets the `pace`
//! knob, all clients start their bursts at the same times, which are called *rounds*.
//!
//! Overwriting a key hides the loss of its previous value. So half of the keys are written at most once, at times that
//! are spread over the run.
//!
//! Saved plans depend on the order in which this module consumes random numbers.

use std::collections::BTreeMap;

use harness::{Plan, Seed, Stream, plan::Nanos, plan::vocabulary::HAND_WRITTEN};

use crate::{
    client::orders::{KeyOperation, Order, OrderStart, Request, RequestAction},
    run::components::clients::{ORDER_LEAD_TIME, ORDER_LIFETIME},
    spec::{Installed, knobs, machines::Machines},
};

/// A client with fewer unfinished orders (batches of operations) than this receives its next burst of operations,
/// however far in the future that burst starts.
const QUEUED_ORDERS_MIN: u32 = 3;

/// A client with this many unfinished orders (batches of operations) receives no more. If it is too slow for the `pace`
/// knob, it skips bursts.
const QUEUED_ORDERS_MAX: u32 = 64;

/// The number of most recent writes whose keys are remembered. With the `pace` knob, reads prefer those keys.
const RECENT_WRITES_MAX: usize = 16;

/// With the `pace` knob, all clients pause for the same random time between two bursts of operations. The upper bound
/// for that pause shrinks as the pace grows, but never below this.
const ROUND_PAUSE_BOUND_MIN: Nanos = Nanos::millis(2);

/// The relative frequency of writes among the generated operations.
const WRITE_WEIGHT: usize = 5;

/// The relative frequency of writes while the plan's `fill` knob asks for full-size values at the start of a run. It is
/// so high that almost nothing else happens.
const FILL_WRITE_WEIGHT: usize = 200;

/// The relative frequency of reads among the generated operations.
const READ_WEIGHT: usize = 4;

/// The relative frequency of compare-and-set operations, for clients that support them.
const CAS_WEIGHT: usize = 3;

/// Generates the key operations of all clients in a run, from one random stream.
pub struct BurstGenerator {
    stream: Stream,
    /// The mean time between two operations of a client, from `every` in `[client]`.
    operation_interval: Nanos,
    /// The length of the fault phase in the system file, over which the write-once keys are spread.
    run_time: Nanos,
    /// The number of keys that are overwritten again and again. They have the lowest key numbers.
    reused_keys: u64,
    /// The number of keys that are written at most once. Their numbers follow those of the reused keys.
    write_once_keys: u64,
    /// The number of write-once keys that were handed out.
    write_once_keys_taken: u64,
    /// The number of values that were generated. Each value contains it, which makes the value unique.
    value_count: u64,
    has_numbers: bool,
    /// The latest value that was generated for each key. The next compare-and-set on that key expects it.
    last_values: BTreeMap<String, String>,
    /// The mean number of operations in a burst. They follow each other without a pause, which makes it likely that a
    /// fault comes soon after an acknowledgement.
    burst_length: u64,
    /// The relative frequency of removals, on the scale of [`WRITE_WEIGHT`] and [`READ_WEIGHT`].
    removal_weight: usize,
    /// The size in bytes up to which values are padded, or 0 for no padding.
    value_size_max: u64,
    /// The `hot-keys` knob, unless it is 0: the number of keys that take turns receiving most operations of a round.
    hot_key_count: Option<u64>,
    /// The number of the key that receives most operations of the round being generated.
    hot_key: Option<u64>,
    /// The keys of the latest writes, newest first.
    recently_written: Vec<String>,
    /// The `fill` knob: the number of values at the start of the run that all have the maximum size.
    fill_values: u64,
    /// The `pace` knob. Unless it is 0, all clients start their bursts together, in rounds, and the pauses are this
    /// many times shorter.
    pace: u64,
    /// The number of processes that share each client's work, from the `crowd` knob.
    processes_per_client: u64,
    /// The start of each round that was scheduled, in nanoseconds since the fault phase began.
    round_starts_ns: Vec<u64>,
    /// For each client, the first round for which it has not received an order.
    next_rounds: BTreeMap<usize, usize>,
}

/// The span of simulated time in which clients perform random operations while faults are injected.
#[derive(Clone, Copy)]
pub struct FaultPhase {
    pub began_ns: u64,
    pub length: Nanos,
}

/// The client for which [`BurstGenerator::next_round`] generates the next burst of operations.
#[derive(Clone, Copy)]
pub struct RoundClient<'a> {
    pub index: usize,
    /// The kinds of operations that the client supports.
    pub kinds: &'a [KeyOperation],
    /// The names of the nodes that its requests may go to.
    pub reachable_nodes: &'a [String],
    /// The number of orders (batches of operations) that it received and has not finished.
    pub unfinished_orders: u32,
}

impl FaultPhase {
    /// Converts the instant `offset_ns` after the start of the fault phase to a Unix time in seconds, the form in which
    /// clients receive start times and deadlines.
    fn unix_time(self, machines: &Machines<'_>, offset_ns: u64) -> f64 {
        ns_to_seconds(machines.system.date_ns) + ns_to_seconds(self.began_ns) + ns_to_seconds(offset_ns)
    }
}

fn ns_to_seconds(ns: u64) -> f64 {
    ns as f64 / 1e9
}

/// Returns the name under which clients store the key with this number, such as `k7`.
pub fn key_name(number: u64) -> String {
    format!("k{number}")
}

impl BurstGenerator {
    pub fn new(plan: &Plan<Installed>) -> Self {
        let system = &plan.setup;
        let key_count = system.client.keys;
        let reused_keys = key_count.div_ceil(2);
        let hot_key_count = plan.knobs.get(knobs::HOT_KEYS).min(reused_keys);

        // The knob is the share of removals among writes, reads and removals.
        let removals_ppm = plan.knobs.get(knobs::REMOVALS).as_ppm() as usize;
        let removal_weight = (WRITE_WEIGHT + READ_WEIGHT) * removals_ppm / (1_000_000 - removals_ppm);

        // A system file with one client may rely on there being only one, and shell commands may share a file on their
        // machine.
        let allows_extra_processes = system.client.count > 1 && system.client.command.is_some();
        Self {
            stream: Seed::new(plan.seed).split("client").stream(),
            operation_interval: system.client.every,
            run_time: system.limits.time,
            reused_keys,
            write_once_keys: key_count / 2,
            write_once_keys_taken: 0,
            value_count: 0,
            has_numbers: system.client.has_numbers,
            last_values: BTreeMap::new(),
            burst_length: plan.knobs.get(knobs::BURST),
            removal_weight,
            value_size_max: value_size_max(plan),
            hot_key_count: (hot_key_count > 0).then_some(hot_key_count),
            hot_key: None,
            recently_written: Vec::new(),
            fill_values: plan.knobs.get(knobs::FILL),
            pace: plan.knobs.get(knobs::PACE),
            processes_per_client: if allows_extra_processes { plan.knobs.get(knobs::CROWD) } else { 1 },
            round_starts_ns: Vec::new(),
            next_rounds: BTreeMap::new(),
        }
    }

    /// The number of processes that share the work of each client in the system file. It is 1 unless the plan's `crowd`
    /// knob adds more.
    pub fn processes_per_client(&self) -> usize {
        self.processes_per_client as usize
    }

    /// Whether all clients start their bursts of operations at the same times, instead of pausing independently.
    pub fn uses_rounds(&self) -> bool {
        self.pace > 0
    }

    /// Generates a client's share of the next round, in which all clients perform a burst of operations at the same
    /// time. Returns two orders for the client: one that waits until the round starts, and one with the operations.
    /// Returns `None` if the client has enough orders queued, or if no round is left in the fault phase.
    pub fn next_round(
        &mut self,
        machines: &Machines<'_>,
        client: RoundClient<'_>,
        phase: FaultPhase,
        now_ns: u64,
    ) -> Option<[Order; 2]> {
        // Skip the rounds that the client is too late for.
        let elapsed_ns = now_ns - phase.began_ns;
        let mut round = self.next_rounds.get(&client.index).copied().unwrap_or(0);
        while self.round_start_ns(round).saturating_add(ORDER_LIFETIME.0) <= elapsed_ns {
            round += 1;
        }
        let start_ns = self.round_start_ns(round);
        let has_enough = client.unfinished_orders >= QUEUED_ORDERS_MIN && start_ns > elapsed_ns + ORDER_LEAD_TIME.0;
        if start_ns >= phase.length.0 || has_enough || client.unfinished_orders >= QUEUED_ORDERS_MAX {
            return None;
        }
        self.next_rounds.insert(client.index, round + 1);

        self.hot_key = self.hot_key_count.map(|count| round as u64 % count);
        let mut requests = self.next_burst(machines, client.index, client.kinds, phase, now_ns).requests;
        if let Some(hot_key_count) = self.hot_key_count
            && client.kinds.contains(&KeyOperation::Cas)
            && client.kinds.contains(&KeyOperation::Write)
        {
            self.add_cas_race(&mut requests, client.index, round as u64, hot_key_count);
        }
        for request in &mut requests {
            if !client.reachable_nodes.contains(&request.node)
                && let Some(node) = self.stream.pick(client.reachable_nodes)
            {
                request.node = node.clone();
            }
        }

        // A pause ends at its order's deadline, so a very long pause lasts exactly until the round starts.
        let wait = Order {
            start: OrderStart::Pause(ns_to_seconds(phase.length.0)),
            until: Some(phase.unix_time(machines, start_ns)),
            requests: Vec::new(),
        };
        let end_ns = phase.length.0.min(start_ns + ORDER_LIFETIME.0);
        let burst = Order { start: OrderStart::Pause(0.0), until: Some(phase.unix_time(machines, end_ns)), requests };
        Some([wait, burst])
    }

    /// Changes a client's requests for one round (a burst that all clients start together), so that all clients race to
    /// replace the same value.
    ///
    /// Client 0 writes that value at the end of each even round. In the odd round that follows, every client begins
    /// with a compare-and-set that expects it.
    fn add_cas_race(&mut self, requests: &mut Vec<Request>, client: usize, round: u64, hot_key_count: u64) {
        // This is the round itself if it is odd, and otherwise the next one.
        let race_round = round | 1;
        let node = requests[0].node.clone();
        let key = key_name(race_round % hot_key_count);
        let contested = Some(format!("r{race_round}"));
        if round == race_round {
            let what = RequestAction::Key {
                kind: KeyOperation::Cas,
                key,
                value: Some(self.unique_value(client)),
                old: contested,
            };
            requests[0] = Request { what, node };
        } else if client == 0 {
            requests.push(Request {
                what: RequestAction::Key { kind: KeyOperation::Write, key, value: contested, old: None },
                node,
            });
        }
    }

    /// Returns when a round (a burst of operations that all clients start together) starts, in nanoseconds since the
    /// fault phase began. The time is chosen at random on first use, and is then the same for all clients.
    fn round_start_ns(&mut self, round: usize) -> u64 {
        while self.round_starts_ns.len() <= round {
            let operations_per_round = self.burst_length * self.processes_per_client;
            let pause_bound_ns = self.operation_interval.0.saturating_mul(2 * operations_per_round) / self.pace;
            let pause_ns = self.stream.below(pause_bound_ns.max(ROUND_PAUSE_BOUND_MIN.0));
            let start_ns = self.round_starts_ns.last().map_or(0, |previous| previous.saturating_add(pause_ns));
            self.round_starts_ns.push(start_ns);
        }
        self.round_starts_ns[round]
    }

    /// Generates a value that no other write uses, such as `v0-15`. If the plan has a value size, the value is padded
    /// to a random fraction of it.
    pub fn unique_value(&mut self, client: usize) -> String {
        self.value_count += 1;
        if self.has_numbers {
            return self.value_count.to_string();
        }
        let mut value = format!("v{client}-{}", self.value_count);
        if self.value_size_max > 0 {
            let halvings = self.stream.below(u64::from(self.value_size_max.ilog2()) + 1);
            let is_filling = self.value_count <= self.fill_values;
            let size = if is_filling { self.value_size_max } else { self.value_size_max >> halvings };
            // Random letters cannot be compressed much.
            value += &self.stream.letters((size as usize).saturating_sub(value.len()));
        }
        value
    }

    /// Reserves a key that no other operation will write, so that no later write can hide the loss of its value.
    /// Returns `None` if all such keys are taken.
    pub fn take_write_once_key(&mut self) -> Option<String> {
        if self.write_once_keys_taken >= self.write_once_keys {
            return None;
        }
        let key = key_name(self.reused_keys + self.write_once_keys_taken);
        self.write_once_keys_taken += 1;
        Some(key)
    }

    /// Generates one order (a batch of operations) for a client: a random pause, followed by at least one operation of
    /// the given `kinds`. The client drops whatever is left of it when the fault phase ends.
    pub fn next_burst(
        &mut self,
        machines: &Machines<'_>,
        client: usize,
        kinds: &[KeyOperation],
        phase: FaultPhase,
        now_ns: u64,
    ) -> Order {
        let mut weighted_kinds = Vec::new();
        for &kind in kinds {
            weighted_kinds.resize(weighted_kinds.len() + self.weight(kind), kind);
        }

        // Write-once keys become available evenly over the run. An order is generated about one pause before it starts.
        let pause_bound_ns = self.operation_interval.0.saturating_mul(2 * self.burst_length);
        let start_ns = u128::from((now_ns - phase.began_ns).saturating_add(pause_bound_ns));
        let write_once_quota =
            (u128::from(self.write_once_keys) * start_ns / u128::from(self.run_time.0.max(1))) as u64;

        let mut data_nodes = machines.data_nodes();
        if data_nodes.is_empty() {
            // A procedure may remove all machines before it starts new ones.
            data_nodes = machines.system.data_nodes();
        }
        let node_names = machines.names_of(data_nodes);

        let mut requests = Vec::new();
        // After each operation, the burst ends with a chance of 1 in `burst_length`.
        while requests.is_empty() || !self.stream.ratio(1, self.burst_length) {
            let kind = *self.stream.pick(&weighted_kinds).expect("the client has an operation");
            let key = self.choose_key(kind, write_once_quota);
            let node = self.stream.pick(&node_names).expect("a machine has data").clone();
            requests.push(Request { what: self.operation_on_key(client, kind, key), node });
        }

        let pause_ns = self.stream.below(pause_bound_ns.max(1));
        let until = Some(phase.unix_time(machines, phase.length.0));
        Order { start: OrderStart::Pause(ns_to_seconds(pause_ns)), until, requests }
    }

    /// The relative frequency with which the next burst of random operations uses this kind of operation.
    fn weight(&self, kind: KeyOperation) -> usize {
        match kind {
            KeyOperation::Write if self.value_count < self.fill_values => FILL_WRITE_WEIGHT,
            KeyOperation::Write => WRITE_WEIGHT,
            KeyOperation::Read => READ_WEIGHT,
            KeyOperation::Cas => CAS_WEIGHT,
            KeyOperation::Remove => self.removal_weight,
        }
    }

    /// Picks the key for an operation: one that is written only once, a recently written one, the one that all clients
    /// currently favour, or any other. A new write-once key is used only if at most `write_once_quota` were taken so
    /// far.
    fn choose_key(&mut self, kind: KeyOperation, write_once_quota: u64) -> String {
        let wants_write_once =
            kind == KeyOperation::Write && self.write_once_keys_taken <= write_once_quota && self.stream.ratio(1, 2);
        // Only reads may return to a write-once key.
        let key_count = self.reused_keys + if kind == KeyOperation::Read { self.write_once_keys_taken } else { 0 };
        let hot = match self.hot_key {
            Some(number) if self.stream.ratio(7, 8) => Some(key_name(number)),
            _ => None,
        };
        let write_once = if wants_write_once { self.take_write_once_key() } else { None };
        // Reading a key that was just written reveals a stale replica, or a loss that the next write would hide.
        let wants_recent = kind == KeyOperation::Read && self.uses_rounds() && self.stream.ratio(2, 3);
        let recent = if wants_recent { self.stream.pick(&self.recently_written).cloned() } else { None };

        let key = write_once.or(recent).or(hot).unwrap_or_else(|| key_name(self.stream.below(key_count)));
        if kind == KeyOperation::Write {
            self.recently_written.insert(0, key.clone());
            self.recently_written.truncate(RECENT_WRITES_MAX);
        }
        key
    }

    /// Builds an operation on one of the keys that are overwritten again and again.
    pub fn random_operation(&mut self, client: usize, kind: KeyOperation) -> RequestAction {
        let key = key_name(self.stream.below(self.reused_keys));
        self.operation_on_key(client, kind, key)
    }

    /// Builds an operation on `key`, with a new value if it writes one. A compare-and-set expects the latest value that
    /// was generated for the key, or one that no client wrote if there is none.
    fn operation_on_key(&mut self, client: usize, kind: KeyOperation, key: String) -> RequestAction {
        if !matches!(kind, KeyOperation::Write | KeyOperation::Cas) {
            return RequestAction::Key { kind, key, value: None, old: None };
        }
        let value = self.unique_value(client);
        let previous = self.last_values.insert(key.clone(), value.clone());
        let old =
            if kind == KeyOperation::Cas { Some(previous.unwrap_or_else(|| self.unique_value(client))) } else { None };
        RequestAction::Key { kind, key, value: Some(value), old }
    }

    /// Generates, up front, about as many operations as a client performs in a whole run, for `bench` on the real
    /// kernel. The orders (batches of operations) have no pauses and no deadlines.
    pub fn orders_for_whole_run(
        &mut self,
        machines: &Machines<'_>,
        client: usize,
        kinds: &[KeyOperation],
    ) -> Vec<Order> {
        let operation_count = self.run_time.0 / self.operation_interval.0.max(Nanos::millis(1).0);
        let phase = FaultPhase { began_ns: 0, length: self.run_time };
        let mut orders = Vec::new();
        for _ in 0..operation_count.div_ceil(self.burst_length) {
            let requests = self.next_burst(machines, client, kinds, phase, phase.length.0).requests;
            orders.push(Order { start: OrderStart::Pause(0.0), until: Some(f64::MAX), requests });
        }
        orders
    }
}

/// Returns the `value-size` knob. A hand-written plan without it uses its system file's key.
fn value_size_max(plan: &Plan<Installed>) -> u64 {
    match knobs::explicit_value(&plan.knobs, knobs::VALUE_SIZE) {
        None if plan.scenario == HAND_WRITTEN => plan.setup.client.value_size.0,
        _ => plan.knobs.get(knobs::VALUE_SIZE).0,
    }
}
