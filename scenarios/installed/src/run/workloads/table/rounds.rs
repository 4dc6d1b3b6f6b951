//! Draws the operations of a workload.
//!
//! Operations take a few milliseconds, so those at independent times would hardly ever overlap. All workers therefore
//! begin their bursts at the same times, the *rounds*. Each run also draws the mix of its operations.

use harness::{Stream, plan::Nanos};
use histories::workload::Kind;
use serde_json::{Value, json};

use crate::{client::orders::What, spec::workloads::Function};

/// The most operations of a worker in a round.
pub const BURST: u64 = 8;

/// The number of keys that one final transaction reads.
const FINAL_KEYS: usize = 16;

/// The operations of a run.
pub struct Rounds {
    kind: Kind,
    pub stream: Stream,
    every: Nanos,
    /// The number of operations of a worker in a round.
    burst: u64,
    /// The beginning of each round so far, counted from the beginning of the work.
    rounds: Vec<u64>,
    /// The number of writes among eight operations, or among eight steps of transactions.
    writes: u64,
    /// The number of keys in the window that transactions use, and the number of a worker's transactions after which
    /// the window moves on. New keys keep the lists short, and databases treat an insert in another way than an update.
    window: (u64, u64),
    /// The keys with lower numbers than this may have been used.
    keys: u64,
    values: u64,
    /// The accounts of a bank, from the richest one on.
    pub accounts: Vec<Value>,
}

impl Rounds {
    pub fn new(kind: Kind, (every, burst): (Nanos, u64), mut stream: Stream) -> Self {
        let writes = if kind == Kind::Queue { stream.range(3..=4) } else { stream.range(3..=6) };
        let window = (stream.range(3..=8), 1 << stream.below(3));
        // The holder of a lease must renew it in time, so it makes no long pauses.
        let burst = if kind == Kind::Lease { 1 } else { burst.min(BURST) };
        Self {
            kind,
            stream,
            every,
            burst,
            rounds: Vec::new(),
            writes,
            window,
            keys: 1,
            values: 0,
            accounts: Vec::new(),
        }
    }

    /// The beginning of a round.
    pub fn time_of(&mut self, round: usize) -> u64 {
        while self.rounds.len() <= round {
            let pause = self.stream.below(self.every.0.saturating_mul(2 * self.burst));
            self.rounds.push(self.rounds.last().map_or(0, |last| last.saturating_add(pause)));
        }
        self.rounds[round]
    }

    /// The operations of one worker in a round.
    pub fn round(&mut self, round: usize) -> Vec<What> {
        (0..self.burst).map(|step| self.operation(round as u64 * self.burst + step)).collect()
    }

    fn operation(&mut self, position: u64) -> What {
        let writes = self.stream.ratio(self.writes, 8);
        match self.kind {
            Kind::Transactions => self.transaction(position),
            Kind::Lease if self.stream.ratio(1, 4 * self.writes) => What::Release { crashes: self.stream.ratio(1, 3) },
            Kind::Bank if writes => {
                let count = self.accounts.len() as u64;
                let from = self.stream.below(count);
                let to = (from + self.stream.range(1..=count - 1)) % count;
                let amount = self.stream.range(1..=5);
                self.transfer(from as usize, to as usize, amount)
            }
            kind if writes || kind == Kind::Lease => self.write(),
            // Some bugs need a follower that stays for long.
            Kind::Log => What::Follow { anew: self.stream.ratio(1, 100) },
            Kind::Queue => What::Take { crashes: self.stream.ratio(1, 40) },
            _ => self.read(),
        }
    }

    fn transaction(&mut self, position: u64) -> What {
        let (width, pace) = self.window;
        self.keys = self.keys.max(position / pace + width);
        let count = self.stream.range(1..=4);
        let step = |_| {
            let key = position / pace + self.stream.below(width);
            if self.stream.ratio(self.writes, 8) {
                json!(["append", key, self.value()])
            } else {
                json!(["r", key, null])
            }
        };
        What::Call { f: Function::Transact, value: (0..count).map(step).collect() }
    }

    fn transfer(&self, from: usize, to: usize, amount: u64) -> What {
        let value = json!({"from": self.accounts[from], "to": self.accounts[to], "amount": amount});
        What::Call { f: Function::Transfer, value }
    }

    /// A number that no other operation has.
    fn value(&mut self) -> u64 {
        self.values += 1;
        self.values
    }

    /// An operation that changes something, and that a system without faults accepts.
    pub fn write(&mut self) -> What {
        let f = Function::of(self.kind)[0];
        match self.kind {
            Kind::Transactions => What::Call { f, value: json!([["append", 0, self.value()], ["r", 0, null]]) },
            Kind::Counter => What::Call { f, value: self.stream.range(1..=5).into() },
            Kind::Bank => self.transfer(0, 1, 1),
            Kind::Lease => What::Hold { holder: self.value() },
            _ => What::Call { f, value: self.value().into() },
        }
    }

    /// An operation that shows what is there.
    pub fn read(&self) -> What {
        match self.kind {
            Kind::Log => What::Follow { anew: false },
            Kind::Queue => What::Take { crashes: false },
            Kind::Jobs => What::Call { f: Function::Completed, value: Value::Null },
            _ => What::Call { f: Function::Read, value: Value::Null },
        }
    }

    /// The operations that show everything. Those of a log or queue are repeated until they give nothing.
    pub fn final_reads(&self) -> Vec<What> {
        let keys: Vec<u64> = (0..self.keys).collect();
        let transaction = |keys: &[u64]| What::Call {
            f: Function::Transact,
            value: keys.iter().map(|key| json!(["r", key, null])).collect(),
        };
        match self.kind {
            Kind::Transactions => keys.chunks(FINAL_KEYS).map(transaction).collect(),
            Kind::Lease => Vec::new(),
            _ => vec![self.read()],
        }
    }
}
