//! The raft-rs baseline: raft-rs alone on the simulated network, as an upper bound for the speed of
//! runs.
//!
//! Each store is a process, and each region is a raft group with its log in memory. Stores encode messages into frames
//! and send them over lossy connections. A proposal counts when its leader applies it. The benchmark divides the speed
//! of a full run by that of a baseline with the same cluster size and the same number of proposals. The caller measures
//! the time.

mod log;
mod store;

use std::{collections::VecDeque, sync::Arc, time::Duration};

use harness::Seed;
use parking_lot::Mutex;

use self::store::{Store, Tally};
use crate::{
    plan::{Between, Plan, knobs},
    sim_env::{End, Latency, Link, Simulation, World},
};

/// The size of a baseline run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shape {
    pub seed: u64,
    pub stores: u64,
    /// Raft groups, spread evenly over the stores.
    pub regions: u64,
    /// Voters of each group, at most one on each store.
    pub replicas: u64,
    /// Proposals, spread evenly over `lasting` and randomly over the regions.
    pub proposals: u64,
    /// The least and the greatest length of a proposal. Eight bytes are the minimum.
    pub value_bytes: [u64; 2],
    /// The time in which all proposals are made.
    pub lasting: Duration,
    /// The raft tick.
    pub tick: Duration,
    /// Ticks between two heartbeats of a leader.
    pub heartbeat_ticks: usize,
    /// Ticks without a leader until a follower campaigns.
    pub election_ticks: usize,
    /// The most bytes of entries in one append message.
    pub message_bytes: u64,
    /// The most append messages that are on their way to one follower.
    pub inflight: usize,
    /// How long a frame travels.
    pub delay: Between,
}

impl Shape {
    /// The shape of a plan. Each operation of its clients becomes a proposal.
    pub fn of(plan: &Plan) -> Self {
        let knobs = &plan.knobs;
        let lasting = plan.setup.workload.lasting;
        let proposals = u128::from(plan.setup.workload.rate) * u128::from(lasting.0) / 1_000_000_000;
        Shape {
            seed: plan.seed,
            stores: plan.setup.cluster.stores,
            regions: plan.setup.cluster.regions,
            replicas: knobs.get(knobs::PD_REPLICAS).min(plan.setup.cluster.stores),
            proposals: u64::try_from(proposals).unwrap_or(u64::MAX),
            value_bytes: plan.setup.workload.value_bytes,
            lasting: lasting.duration(),
            tick: knobs.get(knobs::RAFT_TICK).duration(),
            heartbeat_ticks: knobs.get(knobs::RAFT_HEARTBEAT_TICKS) as usize,
            election_ticks: knobs.get(knobs::RAFT_ELECTION_TICKS) as usize,
            message_bytes: knobs.get(knobs::RAFT_MESSAGE).0,
            inflight: knobs.get(knobs::RAFT_INFLIGHT) as usize,
            delay: knobs.get(knobs::NET_DELAY),
        }
    }

    /// The stores with voters of a region. The first one becomes the leader.
    fn voters(&self, region: u64) -> impl Iterator<Item = u64> {
        let stores = self.stores;
        (0..self.replicas.min(stores)).map(move |replica| (region + replica) % stores + 1)
    }
}

/// The results of a baseline run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Done {
    /// Proposals that their leaders applied.
    pub committed: u64,
    /// Raft messages that arrived.
    pub messages: u64,
    /// Frames that carried them.
    pub frames: u64,
    /// The simulated time of the whole run, with elections.
    pub simulated: Duration,
    pub trace_hash: u64,
}

/// A baseline run failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the baseline needs at least one store, one region, one replica, and a tick above zero")]
    EmptyShape,
    #[error("the baseline ended with {end} after {committed} of {proposals} proposals")]
    Ended { end: String, committed: u64, proposals: u64 },
}

/// Runs the baseline on a thread of its own, and waits for it.
pub fn run(shape: &Shape) -> Result<Done, Error> {
    if shape.stores == 0 || shape.regions == 0 || shape.replicas == 0 || shape.tick.is_zero() {
        return Err(Error::EmptyShape);
    }
    let tally = Arc::new(Mutex::new(Tally::new(shape)));
    let (given, counted) = (Arc::new(shape.clone()), tally.clone());
    let outcome = World::new(Seed::new(shape.seed))
        .time_limit(2 * shape.lasting + BOOT_LIMIT)
        .run(move |sim| drive(sim, given, counted));
    let tally = tally.lock();
    match outcome.end {
        End::Finished(()) => Ok(Done {
            committed: tally.committed,
            messages: tally.messages,
            frames: tally.frames,
            simulated: outcome.simulated,
            trace_hash: outcome.trace.hash,
        }),
        end => Err(Error::Ended { end: format!("{end:?}"), committed: tally.committed, proposals: shape.proposals }),
    }
}

/// The time limit of the first elections, which need only a few round trips.
const BOOT_LIMIT: Duration = Duration::from_secs(60);
/// The pause between two checks of a condition.
const POLL: Duration = Duration::from_millis(1);

/// The running stores by number.
type Stores = Mutex<Vec<Option<Arc<Mutex<Store>>>>>;

/// Boots the stores, makes all proposals, and returns when every proposal is applied.
async fn drive(sim: Simulation, shape: Arc<Shape>, tally: Arc<Mutex<Tally>>) {
    let delay = Latency::between(shape.delay.least.0, shape.delay.most.0);
    sim.fabric().set_default_link(Link { delay, ..Link::default() });
    let stores: Arc<Stores> = Arc::new(Mutex::new((0..=shape.stores).map(|_| None).collect()));
    for number in 1..=shape.stores {
        let (shape, tally, stores) = (shape.clone(), tally.clone(), stores.clone());
        sim.process(&format!("store-{number}")).start(move |handle| {
            let store = Arc::new(Mutex::new(Store::new(&handle, number, &shape, &tally)));
            stores.lock()[number as usize] = Some(store.clone());
            store::run(handle, store, shape.clone())
        });
    }
    while tally.lock().connected < shape.stores {
        sim.sleep(POLL).await;
    }
    let connected: Vec<_> = stores.lock().iter().flatten().cloned().collect();
    connected.iter().for_each(|store| store.lock().campaign(&shape));
    while !tally.lock().all_have_leaders() {
        sim.sleep(POLL).await;
    }
    let began_ns = sim.true_ns();
    let mut stream = sim.stream("proposals");
    // Proposals whose regions have no leader.
    let mut waiting: VecDeque<(u64, Vec<u8>)> = VecDeque::new();
    let [least, most] = shape.value_bytes.map(|len| len.max(8));
    for number in 0..shape.proposals {
        let due = u128::from(shape.lasting.as_nanos() as u64) * u128::from(number) / u128::from(shape.proposals);
        let wait_ns = (began_ns + due as u64).saturating_sub(sim.true_ns());
        if wait_ns > 0 {
            sim.sleep(Duration::from_nanos(wait_ns)).await;
        }
        let mut data = vec![b'.'; stream.range(least..=most.max(least)) as usize];
        data[..8].copy_from_slice(&number.to_le_bytes());
        waiting.push_back((stream.below(shape.regions), data));
        propose(&stores, &tally, &mut waiting);
    }
    let end_ns = began_ns + shape.lasting.as_nanos() as u64;
    sim.sleep(Duration::from_nanos(end_ns.saturating_sub(sim.true_ns()))).await;
    while tally.lock().committed < shape.proposals {
        sim.sleep(POLL).await;
        propose(&stores, &tally, &mut waiting);
    }
}

/// Hands waiting proposals to the leaders of their regions, if there are any.
fn propose(stores: &Stores, tally: &Mutex<Tally>, waiting: &mut VecDeque<(u64, Vec<u8>)>) {
    for _ in 0..waiting.len() {
        let Some((region, data)) = waiting.pop_front() else { return };
        let leader = tally.lock().leader_of(region);
        match leader.and_then(|leader| stores.lock()[leader as usize].clone()) {
            Some(store) => store.lock().propose(region, data),
            None => waiting.push_back((region, data)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Nanos;

    fn shape() -> Shape {
        Shape {
            seed: 7,
            stores: 4,
            regions: 6,
            replicas: 3,
            proposals: 500,
            value_bytes: [16, 64],
            lasting: Duration::from_secs(2),
            tick: Duration::from_millis(50),
            heartbeat_ticks: 2,
            election_ticks: 10,
            message_bytes: 64 << 10,
            inflight: 64,
            delay: Between::new(Nanos::micros(200), Nanos::millis(2)),
        }
    }

    #[test]
    fn every_proposal_is_committed_and_runs_repeat() {
        let [one, other] = [(); 2].map(|()| run(&shape()).expect("there are no faults"));
        assert_eq!(one.committed, 500);
        // A proposal needs at least two appends and two responses, and so does its commit index.
        assert!(one.messages >= 500 * 4 && one.frames <= one.messages, "{one:?}");
        assert_eq!(one, other);
        let unlike = run(&Shape { seed: 8, ..shape() }).expect("there are no faults");
        assert_ne!(one.trace_hash, unlike.trace_hash);
    }

    #[test]
    fn long_logs_are_compacted_and_one_store_is_enough() {
        let done = run(&Shape { regions: 1, proposals: 9_000, ..shape() }).expect("there are no faults");
        assert_eq!(done.committed, 9_000);
        let alone = run(&Shape { stores: 1, ..shape() }).expect("there are no faults");
        assert_eq!((alone.committed, alone.messages), (500, 0));
    }

    #[test]
    fn an_empty_shape_is_refused() {
        for empty in
            [Shape { stores: 0, ..shape() }, Shape { regions: 0, ..shape() }, Shape { tick: Duration::ZERO, ..shape() }]
        {
            assert!(matches!(run(&empty), Err(Error::EmptyShape)));
        }
    }
}
