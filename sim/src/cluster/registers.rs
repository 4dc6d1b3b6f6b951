//! The clients of `Cluster::linearizable`, which read and write random keys through the user's client.

use std::{
    fmt::Display,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use env::{BoxFuture, Env, event::Facts};
use harness::plan::{Nanos, Ratio};
use spin::Mutex;

use super::{
    linearizable::Operation,
    system::{Declared, installed},
};
use crate::{
    Handle,
    runner::{Runner, progress::QUIET},
};

harness::knobs! {
    /// The number of keys that clients use, up to the cluster's limit.
    KEYS "clients.keys": u64 = 1_000, 1 => 1_000;
    /// The average pause between two operations of a client.
    PAUSE "clients.pause": Nanos = Nanos::millis(50), Nanos::micros(100) => Nanos::secs(10);
    /// The share of operations that are writes.
    WRITES "clients.writes": Ratio = Ratio::percent(50), Ratio::ZERO => Ratio::ONE;
}

/// The time after which an operation is cancelled. It doubles after the faults, so that it suits any client's retries.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The pause before a final operation is repeated.
const AGAIN: Duration = Duration::from_millis(50);

/// Creates the user's client.
pub(super) type Connect<F> = Box<dyn Fn(Env<F>, Vec<String>) -> Box<dyn Registers> + Send + Sync>;

/// The user's client, without its type.
pub(super) trait Registers: Send {
    /// Writes `value` if there is one, and otherwise reads.
    fn perform(&mut self, key: u64, value: Option<u64>) -> BoxFuture<'_, Result<Option<u64>, String>>;
}

type Read<C, E> = for<'a> fn(&'a mut C, u64) -> BoxFuture<'a, Result<Option<u64>, E>>;
type Write<C, E> = for<'a> fn(&'a mut C, u64, u64) -> BoxFuture<'a, Result<(), E>>;

pub(super) fn erase<C, E>(client: C, read: Read<C, E>, write: Write<C, E>) -> Box<dyn Registers>
where
    C: Send + 'static,
    E: Display + 'static,
{
    Box::new((client, read, write))
}

impl<C: Send, E: Display> Registers for (C, Read<C, E>, Write<C, E>) {
    fn perform(&mut self, key: u64, value: Option<u64>) -> BoxFuture<'_, Result<Option<u64>, String>> {
        let (client, read, write) = self;
        Box::pin(async move {
            match value {
                Some(value) => write(client, key, value).await.map(|()| None).map_err(|error| error.to_string()),
                None => read(client, key).await.map_err(|error| error.to_string()),
            }
        })
    }
}

/// The state that the clients of a run share.
#[derive(Default)]
pub(super) struct Workload {
    /// Whether the faults have ended.
    pub(super) is_ending: AtomicBool,
    /// The number of operations so far. It also makes each written value unique.
    operations: AtomicU64,
    /// The number of final operations that have succeeded.
    pub(super) final_successes: AtomicU64,
    /// The last failure of a final operation.
    pub(super) last_error: Mutex<Option<String>>,
}

/// One client.
pub(super) struct Client<F: Facts> {
    pub(super) runner: Arc<Runner<Declared<F>>>,
    pub(super) workload: Arc<Workload>,
    pub(super) handle: Handle,
    pub(super) env: Env<F>,
    pub(super) connection: Option<Box<dyn Registers>>,
}

impl<F: Facts> Client<F> {
    /// Works until the faults end. Then it reads each key, so that no write hides a lost one, and writes each key.
    pub(super) async fn work(mut self) {
        let knobs = &self.runner.run.plan.knobs;
        let (keys, pause, writes) =
            (knobs.get(KEYS).min(installed::<F>().cluster.keys), knobs.get(PAUSE), knobs.get(WRITES));
        let mut stream = self.handle.stream("operations");
        loop {
            self.env.sleep(Duration::from_nanos(stream.range(1..=2 * pause.0))).await;
            if self.workload.is_ending.load(Relaxed) {
                break;
            }
            if !self.runner.are_clients_paused() {
                let is_write = stream.ratio(writes.as_ppm().into(), 1_000_000);
                // The checker sees the outcome.
                let _ = self.perform(stream.below(keys), is_write, TIMEOUT).await;
            }
        }

        self.env.sleep(QUIET).await;
        let mut timeout = TIMEOUT;
        for (is_write, key) in [false, true].into_iter().flat_map(|is_write| (0..keys).map(move |key| (is_write, key)))
        {
            while let Err(error) = self.perform(key, is_write, timeout).await {
                let verb = if is_write { "write" } else { "read" };
                *self.workload.last_error.lock() =
                    Some(format!("{} cannot {verb} key {key}: {error}", self.handle.name()));
                if self.connection.is_none() {
                    timeout *= 2;
                }
                self.env.sleep(AGAIN).await;
            }
            self.workload.final_successes.fetch_add(1, Relaxed);
        }
    }

    async fn perform(&mut self, key: u64, is_write: bool, timeout: Duration) -> Result<(), String> {
        let number = self.workload.operations.fetch_add(1, Relaxed) + 1;
        let value = is_write.then_some(number);
        let mut connection = self.connection.take().unwrap_or_else(|| {
            let (_, connect) = installed::<F>().cluster.registers.as_ref().expect("the cluster has such clients");
            connect(self.env.clone(), self.runner.run.plan.setup.node_names())
        });

        self.report(Operation::Begins { number, key, value });
        let answer = self.env.timeout(timeout, connection.perform(key, value)).await;
        // A cancelled operation may leave the client in any state, such as with a late reply on its connection.
        self.connection = answer.is_some().then_some(connection);
        let answer = answer.unwrap_or_else(|| Err(format!("no answer within {timeout:?}")));
        self.report(match &answer {
            Ok(found) => Operation::Succeeds { number, key, is_write, value: value.or(*found) },
            Err(error) => Operation::Fails { number, error: error.clone() },
        });
        answer.map(drop)
    }

    fn report(&self, event: Operation) {
        let (name, digest) = match &event {
            Operation::Begins { number, key, .. } => ("begins", number ^ key.rotate_left(32)),
            Operation::Succeeds { number, value, .. } => ("succeeds", number ^ value.unwrap_or(0).rotate_left(32)),
            Operation::Fails { number, .. } => ("fails", *number),
        };
        self.runner.run.recorder.client(&self.handle, name, digest, event);
    }
}
