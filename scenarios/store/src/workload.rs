//! The clients of a run. They treat each key as a register, and every write has a unique value.
//!
//! Each client is a simulated process. It records every operation before it sends a request, each timestamp of a write,
//! and the result. A client runs its operations one after the other, and all clients run concurrently. Checkers verify
//! the results.

pub mod operation;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use node::{
    client::{Change, Client, Error},
    fact::Feed,
    wire::kv::{Got, ReadBy},
};

use crate::{
    cluster::{Cluster, PD_ADDRESS, client_options, scan_limit},
    event::{
        ClientEvent, Edit, OpOutcome, Request, ScanPart, SeenVersion,
        client::{SNAPSHOT, value_digest},
    },
    plan::{Key, Knobs, Workload},
    sim_env::{ContentHash, Handle, Recorder},
};

use self::operation::{Draw, Operation, key};

/// The keys at which the key space is split into this many regions.
pub fn borders(workload: &Workload, regions: u64) -> Vec<Key> {
    let numbers = (1..regions).map(|border| workload.keys * border / regions);
    numbers.filter(|number| *number != 0).map(Key::numbered).collect()
}

/// Every key of a workload.
pub fn keys(workload: &Workload) -> impl Iterator<Item = Bytes> {
    (0..workload.keys).map(key)
}

/// Starts the clients of the plan. They begin no operation after `over` is set.
pub fn start(cluster: &Arc<Cluster>, over: &Arc<AtomicBool>) {
    let plan = cluster.plan();
    for (number, name) in (1..).zip(plan.setup.workload.client_names()) {
        let (plan, recorder, over) = (plan.clone(), cluster.recorder().clone(), over.clone());
        let runner = cluster.runner.clone();
        cluster.start_other(&name, move |handle, env| {
            let client = Client::new(&env, PD_ADDRESS, client_options(&plan.knobs));
            let draw = Draw::new(number, plan.setup.workload.clone(), handle.stream("operations"));
            let log = Log::new(handle, recorder.clone(), number as u32, &plan.knobs);
            let runner = runner.clone();
            work(client, draw, log, env, (over.clone(), move || runner.are_clients_paused()), |_| {})
        });
    }
}

/// Runs the operations of one client until `over` is set, and none while `is_paused`. `done` gets the duration
/// of each.
pub(crate) async fn work(
    client: Client,
    mut draw: Draw,
    mut log: Log,
    env: node::env::Env,
    (over, is_paused): (Arc<AtomicBool>, impl Fn() -> bool),
    done: impl Fn(Duration),
) {
    // The newest timestamp that this client has seen of each key. A compare-and-swap expects it.
    let mut known: BTreeMap<Bytes, u64> = BTreeMap::new();
    loop {
        let pause = draw.pause_ns();
        if pause > 0 {
            env.sleep(Duration::from_nanos(pause)).await;
        }
        if over.load(Ordering::Relaxed) {
            return;
        }
        if is_paused() {
            continue;
        }
        let began = env.now();
        carry_out(&client, draw.operation(), &mut log, &mut known).await;
        done(env.now().since(began));
    }
}

async fn carry_out(client: &Client, operation: Operation, log: &mut Log, known: &mut BTreeMap<Bytes, u64>) {
    match operation {
        Operation::Get { key, by } => {
            drop(get(client, key, by, log, known).await);
        }
        Operation::Scan { start, end } => scan(client, start, end, log).await,
        Operation::SnapshotScan { start, end, by, pause } => snapshot_scan(client, start, end, by, pause, log).await,
        Operation::Put { key, value } => drop(put(client, key, value, log, known).await),
        Operation::Delete { key } => drop(write(client, vec![set(key, None, None)], log, known).await),
        Operation::Cas { key, value } => {
            let expect = known.get(&key).copied().unwrap_or(0);
            drop(write(client, vec![set(key, Some(value), Some(expect))], log, known).await);
        }
        Operation::Batch { pairs } => {
            let changes = pairs.into_iter().map(|(key, value)| set(key, Some(value), None));
            drop(write(client, changes.collect(), log, known).await);
        }
    }
}

fn set(key: Bytes, value: Option<Bytes>, expect: Option<u64>) -> Change {
    Change { key, value, expect }
}

fn by_name(by: ReadBy) -> &'static str {
    match by {
        ReadBy::Lease => "lease",
        ReadBy::ReadIndex => "read-index",
        ReadBy::Replica => "replica",
    }
}

fn seen(key: Bytes, got: &Got) -> SeenVersion {
    SeenVersion { key, timestamp: got.timestamp, value: got.value.as_deref().map(value_digest) }
}

/// Reads a key and records the result. Returns the length of the value.
pub(crate) async fn get(
    client: &Client,
    key: Bytes,
    by: ReadBy,
    log: &mut Log,
    known: &mut BTreeMap<Bytes, u64>,
) -> Result<u64, Error> {
    let op = log.invoked(Request::Get { key: key.clone(), by: by_name(by).into() });
    match client.get(key.clone(), by).await {
        Ok(got) => {
            let expected = if got.value.is_some() { got.timestamp } else { 0 };
            known.insert(key.clone(), expected);
            log.returned(op, OpOutcome::Got(seen(key, &got)));
            Ok(got.value.map_or(0, |value| value.len() as u64))
        }
        Err(error) => {
            log.returned(op, failed(&error));
            Err(error)
        }
    }
}

async fn scan(client: &Client, start: Bytes, end: Bytes, log: &mut Log) {
    let op = log.invoked(Request::Scan { start: start.clone(), end: end.clone(), by: by_name(ReadBy::Lease).into() });
    scan_regions(client, op, start, end, (0, ReadBy::Lease), Duration::ZERO, log).await;
}

/// Reads a range as of a new timestamp. The pauses give garbage collection time to pass the
/// timestamp, and regions time to change.
async fn snapshot_scan(client: &Client, start: Bytes, end: Bytes, by: ReadBy, pause: Duration, log: &mut Log) {
    let op = log.invoked(Request::Scan { start: start.clone(), end: end.clone(), by: SNAPSHOT.into() });
    match client.pd().timestamp().await {
        Ok(at) => {
            log.stamped(op, at);
            scan_regions(client, op, start, end, (at, by), pause, log).await;
        }
        Err(error) => log.returned(op, OpOutcome::Failed { reason: error.to_string().into(), found: None }),
    }
}

/// Scans one region after the other, with a pause before each.
async fn scan_regions(
    client: &Client,
    op: u64,
    start: Bytes,
    end: Bytes,
    (at, by): (u64, ReadBy),
    pause: Duration,
    log: &mut Log,
) {
    let (mut parts, mut from) = (Vec::new(), Some(start));
    while let Some(start) = from {
        if pause > Duration::ZERO {
            log.handle.clock().sleep(pause).await;
        }
        match client.scan_region_at(start.clone(), end.clone(), log.scan_limit, at, by).await {
            Ok(scanned) => {
                let end = scanned.next.clone().unwrap_or_else(|| end.clone());
                let seen = scanned.pairs.iter().map(|pair| seen(pair.key.clone(), &pair.got)).collect();
                parts.push(ScanPart { region: scanned.region, start, end, seen });
                from = scanned.next;
            }
            Err(error) => {
                log.returned(op, failed(&error));
                return;
            }
        }
    }
    log.returned(op, OpOutcome::Scanned { parts: parts.into() });
}

/// Writes a key and records the result.
pub(crate) async fn put(
    client: &Client,
    key: Bytes,
    value: Bytes,
    log: &mut Log,
    known: &mut BTreeMap<Bytes, u64>,
) -> Result<(), Error> {
    write(client, vec![set(key, Some(value), None)], log, known).await
}

async fn write(
    client: &Client,
    changes: Vec<Change>,
    log: &mut Log,
    known: &mut BTreeMap<Bytes, u64>,
) -> Result<(), Error> {
    let edits = changes.iter().map(|change| Edit {
        key: change.key.clone(),
        value: change.value.as_deref().map(value_digest),
        expect: change.expect,
    });
    let op = log.invoked(Request::Write { edits: edits.collect() });
    let written: Vec<(Bytes, bool)> = changes.iter().map(|c| (c.key.clone(), c.value.is_some())).collect();
    match client.write_stamped(changes, &mut |timestamp| log.stamped(op, timestamp)).await {
        Ok(timestamp) => {
            for (key, has_value) in written {
                known.insert(key, if has_value { timestamp } else { 0 });
            }
            log.returned(op, OpOutcome::Written { timestamp });
            Ok(())
        }
        Err(error) => {
            if let Error::Unexpected { found } = &error {
                known.insert(written[0].0.clone(), *found);
            }
            log.returned(op, failed(&error));
            Err(error)
        }
    }
}

fn failed(error: &Error) -> OpOutcome {
    match error {
        Error::Unexpected { found } => OpOutcome::Failed { reason: "unexpected".into(), found: Some(*found) },
        Error::Failed(_) => OpOutcome::Failed { reason: "failed".into(), found: None },
        Error::Unknown { .. } => OpOutcome::Unknown,
    }
}

/// Records the operations of one client.
pub(crate) struct Log {
    handle: Handle,
    recorder: Arc<Recorder>,
    /// The number of the client.
    client: u32,
    /// The number of operations that the client has begun.
    next: u64,
    /// The most keys in one part of a scan.
    scan_limit: u64,
}

impl Log {
    pub fn new(handle: Handle, recorder: Arc<Recorder>, client: u32, knobs: &Knobs) -> Self {
        Self { handle, recorder, client, next: 0, scan_limit: scan_limit(knobs) }
    }

    fn invoked(&mut self, ask: Request) -> u64 {
        self.next += 1;
        let op = u64::from(self.client) << 40 | self.next;
        self.record(0, op, 0, ClientEvent::Invoked { client: self.client, op, ask });
        op
    }

    fn stamped(&self, op: u64, timestamp: u64) {
        self.record(1, op, timestamp, ClientEvent::Stamped { client: self.client, op, timestamp });
    }

    fn returned(&self, op: u64, outcome: OpOutcome) {
        let digest = match &outcome {
            OpOutcome::Written { timestamp } => *timestamp,
            OpOutcome::Got(seen) => seen.timestamp ^ seen.value.unwrap_or(0),
            OpOutcome::Scanned { parts } => parts.iter().map(|part| part.seen.len() as u64).sum(),
            OpOutcome::Failed { found, .. } => found.unwrap_or(1),
            OpOutcome::Unknown => 2,
        };
        self.record(2, op, digest, ClientEvent::Returned { client: self.client, op, outcome });
    }

    fn record(&self, kind: u64, op: u64, digest: u64, event: ClientEvent) {
        let mut hash = ContentHash::default();
        [kind, op, digest].into_iter().for_each(|number| hash.number(number));
        let name = ["client-invoked", "client-stamped", "client-returned"][kind as usize];
        self.recorder.client(&self.handle, name, hash.value(), event);
    }
}
