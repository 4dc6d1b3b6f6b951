//! Generates the operations of a `[workload.KIND]` table.
//!
//! An operation takes a few milliseconds, so operations at independent times would hardly ever overlap. All workers
//! therefore start their bursts of operations at the same times, which are called *rounds*. The share of writes is also
//! chosen at random for each run.
//!
//! Saved plans depend on the order in which this module consumes random numbers.

use harness::{Stream, plan::Nanos};
use histories::workload::Kind;
use serde_json::{Value, json};

use crate::{client::orders::RequestAction, spec::workloads::Function};

/// The maximum number of operations that a worker process performs back to back, before all workers pause. It is also
/// the default.
pub const BURST_LENGTH_MAX: u64 = 8;

/// The number of keys that each read-only transaction covers in the final reads of the `transactions` workload.
const KEYS_PER_FINAL_TRANSACTION: usize = 16;

/// Generates the operations for all workers of a `[workload.KIND]` table, and the times at which they start together.
pub struct RoundGenerator {
    kind: Kind,
    stream: Stream,
    /// The mean time between two operations of a worker, averaged over bursts and pauses.
    operation_interval: Nanos,
    /// The number of operations that each worker performs in a round.
    burst_length: u64,
    /// The start of each round that was scheduled, in nanoseconds since the fault phase began.
    round_starts_ns: Vec<u64>,
    /// The mean number of writes among eight operations, or among eight steps of transactions.
    writes_per_eight: u64,
    key_window: KeyWindow,
    /// An upper bound for the key numbers that transactions have used. The final reads cover all keys below it.
    key_count: u64,
    /// The latest unique number that was used as a value or as the holder of a lease.
    last_value: u64,
    /// The accounts of a bank, richest first as of the last time that the run read them.
    accounts: Vec<Value>,
}

/// The sliding range of keys that the `transactions` workload uses. Moving on to new keys keeps the lists short, and it
/// tests inserts, which databases treat differently from updates.
#[derive(Clone, Copy)]
struct KeyWindow {
    /// The number of keys in the range.
    width: u64,
    /// The number of transactions per worker after which the range moves on by one key.
    transactions_per_shift: u64,
}

impl RoundGenerator {
    /// Creates a generator, and picks the run's share of writes and its range of keys from `stream`.
    pub fn new(kind: Kind, operation_interval: Nanos, burst_length: u64, mut stream: Stream) -> Self {
        let writes_per_eight = if kind == Kind::Queue { stream.range(3..=4) } else { stream.range(3..=6) };
        let key_window = KeyWindow { width: stream.range(3..=8), transactions_per_shift: 1 << stream.below(3) };
        // Longer bursts come with longer pauses, but the holder of a lease must renew it in time.
        let burst_length = if kind == Kind::Lease { 1 } else { burst_length.min(BURST_LENGTH_MAX) };
        Self {
            kind,
            stream,
            operation_interval,
            burst_length,
            round_starts_ns: Vec::new(),
            writes_per_eight,
            key_window,
            key_count: 1,
            last_value: 0,
            accounts: Vec::new(),
        }
    }

    /// Sets the accounts between which a bank's transfers move money. The richest must come first.
    pub fn set_accounts(&mut self, accounts: Vec<Value>) {
        self.accounts = accounts;
    }

    /// Picks at random the node that an operation is sent to, and returns its name. The name is empty if there is no
    /// node.
    pub fn pick_node(&mut self, node_names: &[String]) -> String {
        self.stream.pick(node_names).cloned().unwrap_or_default()
    }

    /// Returns when a round (a burst of operations that all workers start together) starts, in nanoseconds since the
    /// fault phase began. The time is chosen at random on first use, and is then the same for all workers.
    pub fn round_start_ns(&mut self, round: usize) -> u64 {
        while self.round_starts_ns.len() <= round {
            let pause_ns = self.stream.below(self.operation_interval.0.saturating_mul(2 * self.burst_length));
            let start_ns = self.round_starts_ns.last().map_or(0, |previous| previous.saturating_add(pause_ns));
            self.round_starts_ns.push(start_ns);
        }
        self.round_starts_ns[round]
    }

    /// Generates the random operations that one worker process performs in a round, which is a burst that all workers
    /// start together.
    pub fn operations_for_round(&mut self, round: usize) -> Vec<RequestAction> {
        let first = round as u64 * self.burst_length;
        (first..first + self.burst_length).map(|sequence_number| self.random_operation(sequence_number)).collect()
    }

    /// Generates one operation for the fault phase. `sequence_number` is its position among one worker's operations,
    /// and selects the keys of a transaction.
    fn random_operation(&mut self, sequence_number: u64) -> RequestAction {
        let is_write = self.stream.ratio(self.writes_per_eight, 8);
        match self.kind {
            Kind::Transactions => self.random_transaction(sequence_number),
            Kind::Lease if self.stream.ratio(1, 4 * self.writes_per_eight) => {
                RequestAction::Release { crashes: self.stream.ratio(1, 3) }
            }
            Kind::Lease => self.write_operation(),
            Kind::Bank if is_write => self.random_transfer(),
            _ if is_write => self.write_operation(),
            // A follower rarely starts over, because some bugs need one that stays connected for a long time.
            Kind::Log => RequestAction::Follow { anew: self.stream.ratio(1, 100) },
            Kind::Queue => RequestAction::Take { crashes: self.stream.ratio(1, 40) },
            _ => self.read_operation(),
        }
    }

    /// Generates a transaction of one to four appends and reads. `sequence_number` counts a worker's operations, and
    /// decides which range of keys they use.
    fn random_transaction(&mut self, sequence_number: u64) -> RequestAction {
        let KeyWindow { width, transactions_per_shift } = self.key_window;
        let first_key = sequence_number / transactions_per_shift;
        self.key_count = self.key_count.max(first_key + width);

        let mut steps = Vec::new();
        for _ in 0..self.stream.range(1..=4) {
            let key = first_key + self.stream.below(width);
            let is_append = self.stream.ratio(self.writes_per_eight, 8);
            steps.push(if is_append { json!(["append", key, self.unique_value()]) } else { json!(["r", key, null]) });
        }
        RequestAction::Call { f: Function::Transact, value: Value::Array(steps) }
    }

    /// Generates a transfer of a small amount between two different accounts of a bank.
    fn random_transfer(&mut self) -> RequestAction {
        let count = self.accounts.len() as u64;
        let from = self.stream.below(count);
        let to = (from + self.stream.range(1..=count - 1)) % count;
        let amount = self.stream.range(1..=5);
        self.transfer(from as usize, to as usize, amount)
    }

    /// Builds a call to a bank's `transfer` function. `from` and `to` are indices into the list of accounts.
    fn transfer(&self, from: usize, to: usize, amount: u64) -> RequestAction {
        let value = json!({"from": self.accounts[from], "to": self.accounts[to], "amount": amount});
        RequestAction::Call { f: Function::Transfer, value }
    }

    /// Returns a number that no other operation uses as its value or as the holder of a lease.
    fn unique_value(&mut self) -> u64 {
        self.last_value += 1;
        self.last_value
    }

    /// Generates an operation that changes the workload's data, and that a healthy system accepts. For a lease, it
    /// renews the lease if the worker holds it, and otherwise tries to acquire it.
    pub fn write_operation(&mut self) -> RequestAction {
        let f = write_function(self.kind);
        match self.kind {
            Kind::Transactions => {
                RequestAction::Call { f, value: json!([["append", 0, self.unique_value()], ["r", 0, null]]) }
            }
            Kind::Counter => RequestAction::Call { f, value: self.stream.range(1..=5).into() },
            // Move 1 from the first account, which is the richest and can pay, to the second.
            Kind::Bank => self.transfer(0, 1, 1),
            Kind::Lease => RequestAction::Hold { holder: self.unique_value() },
            _ => RequestAction::Call { f, value: self.unique_value().into() },
        }
    }

    /// Returns the operation that reads the workload's data. For a log it fetches the next entries, and for a queue it
    /// removes one message.
    pub fn read_operation(&self) -> RequestAction {
        match self.kind {
            Kind::Log => RequestAction::Follow { anew: false },
            Kind::Queue => RequestAction::Take { crashes: false },
            Kind::Jobs => RequestAction::Call { f: Function::Completed, value: Value::Null },
            _ => RequestAction::Call { f: Function::Read, value: Value::Null },
        }
    }

    /// Returns the operations that together read all of the workload's data. For a log or a queue, the caller must
    /// repeat the one operation until it returns nothing. A lease has no data to read.
    pub fn full_read_operations(&self) -> Vec<RequestAction> {
        match self.kind {
            Kind::Transactions => {
                let keys: Vec<u64> = (0..self.key_count).collect();
                keys.chunks(KEYS_PER_FINAL_TRANSACTION).map(read_only_transaction).collect()
            }
            Kind::Lease => Vec::new(),
            _ => vec![self.read_operation()],
        }
    }
}

/// Builds a transaction that reads the lists at these keys.
fn read_only_transaction(keys: &[u64]) -> RequestAction {
    RequestAction::Call { f: Function::Transact, value: keys.iter().map(|key| json!(["r", key, null])).collect() }
}

/// Returns the user's function with which a kind of workload changes its data, such as `put` for a queue.
pub fn write_function(kind: Kind) -> Function {
    // The write function is listed first.
    Function::for_workload(kind)[0]
}
