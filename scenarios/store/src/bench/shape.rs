//! The plans that `bench` measures. They are fixed, so that figures of two builds are comparable.

use std::time::Duration;

use crate::{
    baseline::Shape,
    plan::{Between, Cluster, DEFAULT_CONVERGE_WITHIN, Mix, Nanos, Plan, Release, Setup, Workload, knobs},
};

/// The most operations that all clients begin in a simulated second.
const RATE: u64 = 1_000;

/// The number of clients. With so many, `RATE` is reached although each client waits for its
/// answers.
const CLIENTS: u64 = 32;

/// The least number of keys. So few keys are read quickly at the end, and clients still rarely
/// conflict.
const KEYS: u64 = 256;

/// The range of value sizes. Values are small, because `bench` measures the simulation and not
/// copying.
const VALUE_BYTES: [u64; 2] = [64, 64];

/// A cluster whose clients use every operation.
pub fn mixed(stores: u64, regions: u64, simulated: Nanos) -> Plan {
    loaded(stores, regions, simulated, Mix::default())
}

/// A cluster whose clients only put, so that each operation is a proposal.
pub fn puts(stores: u64, regions: u64, simulated: Nanos) -> Plan {
    loaded(stores, regions, simulated, Mix { put: 1, ..Mix::NONE })
}

/// A cluster without clients, whose regions hibernate. It runs for a hundred times the simulated
/// time, because it needs so little processor time.
pub fn idle(simulated: Nanos) -> Plan {
    let lasting = Nanos(simulated.0.saturating_mul(100));
    let mut plan = plan(3, 10, Workload { clients: 0, rate: 0, lasting, ..Workload::default() });
    plan.knobs.set(knobs::RAFT_HIBERNATE, true);
    plan
}

fn loaded(stores: u64, regions: u64, simulated: Nanos, mix: Mix) -> Plan {
    let workload = Workload {
        clients: CLIENTS,
        rate: RATE,
        keys: KEYS.max(regions),
        value_bytes: VALUE_BYTES,
        lasting: simulated,
        mix,
        ..Workload::default()
    };
    plan(stores, regions, workload)
}

fn plan(stores: u64, regions: u64, workload: Workload) -> Plan {
    let cluster = Cluster { stores, tiflash: 0, spare: 0, release: Release::new("8.1.0"), regions };
    Plan::new("hand-written", 1, Setup { cluster, workload, converge_within: DEFAULT_CONVERGE_WITHIN })
}

/// The shapes in which `bench --baseline` measures: stores, regions, and writes a second in each
/// region.
pub const BASELINES: [(u64, u64, u64); 4] = [(3, 1, 100), (3, 10, 20), (5, 20, 10), (3, 1, 1)];

/// One of these shapes. Every store has a replica of every region.
pub fn baseline((stores, regions, writes): (u64, u64, u64), lasting: Duration) -> Shape {
    Shape {
        seed: 1,
        stores,
        regions,
        replicas: stores,
        proposals: regions * writes * lasting.as_secs(),
        value_bytes: VALUE_BYTES,
        lasting,
        tick: Duration::from_millis(100),
        heartbeat_ticks: 3,
        election_ticks: 10,
        message_bytes: 1 << 20,
        inflight: 256,
        delay: Between::new(Nanos::millis(1), Nanos::millis(10)),
    }
}

#[cfg(test)]
mod tests {
    use crate::Store;
    use harness::plan::Vocabulary;

    use super::*;

    #[test]
    fn the_plans_can_be_printed_and_parsed() {
        let vocabulary = Vocabulary::of::<Store>();
        let time = Nanos::secs(20);
        for plan in [mixed(3, 10, time), puts(30, 1_000, time), idle(time)] {
            assert_eq!(Plan::parse(&plan.to_string(), &vocabulary).as_ref(), Ok(&plan));
        }
    }

    #[test]
    fn the_baseline_has_the_shape_of_the_plan() {
        let shape = Shape::of(&puts(30, 10, Nanos::secs(20)));
        assert_eq!((shape.stores, shape.regions, shape.replicas, shape.proposals), (30, 10, 3, 20_000));
    }
}
