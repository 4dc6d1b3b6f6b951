//! Settings: the combinations of cluster, workload and knobs that particular situations need.
//!
//! Some states can be reached only with a particular cluster, particular knobs and several related steps together.

use harness::Stream;
use node::release::RELEASES;

use crate::plan::{Between, Cluster, Knobs, Mix, Nanos, Ratio, Release, Setup, Size, Workload, builder::one_of, knobs};

/// A cluster, its workload and its knobs.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// Changes the cluster and the workload.
    pub shape: fn(&mut Setup, &mut Stream),
    /// Sets knobs.
    pub tune: fn(&mut Knobs, &mut Stream),
}

/// A region with two voters, which soon elect another leader.
pub const TWO_VOTERS: Setting = Setting {
    shape: |setup, stream| {
        setup.cluster = Cluster { stores: 2, tiflash: 0, regions: 1, ..setup.cluster.clone() };
        setup.workload = writes(stream);
        setup.workload.lasting = Nanos::secs(stream.range(5..=8));
    },
    tune: |knobs, stream| {
        knobs.set(knobs::PD_REPLICAS, 2);
        elections(knobs, stream, &[20, 20, 100]);
    },
};

/// A region with a single voter, which soon gets a learner.
pub const ONE_VOTER: Setting = Setting {
    shape: |setup, stream| {
        setup.cluster = Cluster { stores: 1, tiflash: 1, regions: 1, ..setup.cluster.clone() };
        setup.workload = writes(stream);
        setup.workload.rate = stream.range(20..=60);
        setup.workload.lasting = Nanos::secs(stream.range(3..=4));
    },
    tune: |knobs, stream| {
        knobs.set(knobs::PD_REPLICAS, 1);
        knobs.set(knobs::CLIENT_TIMEOUT, Nanos::millis(100));
        // The region soon has a learner.
        fast_placement(knobs, stream);
        elections(knobs, stream, &[20, 50]);
    },
};

/// The network repeats messages, and leases may be longer than an election takes.
pub const OLD_ANSWERS: Setting = Setting {
    shape: |setup, stream| {
        (setup.cluster.stores, setup.cluster.regions) = (3, 1);
        setup.workload = reads(stream);
        (setup.workload.keys, setup.workload.rate) = (one_of(stream, &[4, 16]), stream.range(40..=100));
        setup.workload.lasting = Nanos::secs(5);
    },
    tune: |knobs, stream| {
        knobs.set(knobs::NET_DUPLICATE, Ratio::percent(one_of(stream, &[50, 100, 100])));
        elections(knobs, stream, &[50, 50, 100]);
        // Usually, the configured lease is longer than an election takes.
        let tick = knobs.get(knobs::RAFT_TICK);
        knobs.set(knobs::RAFT_LEASE, Nanos(tick.0 * one_of(stream, &[8, 20, 20])));
    },
};

/// Clients mostly read, so every follower can win an election.
pub const EARLY_ELECTIONS: Setting = Setting {
    shape: |setup, stream| {
        (setup.cluster.stores, setup.cluster.regions) = (3, stream.range(3..=6));
        setup.workload = reads(stream);
        setup.workload.lasting = Nanos::secs(stream.range(7..=9));
    },
    tune: |knobs, stream| elections(knobs, stream, &[50, 50, 100]),
};

/// Many clients read and write a few keys.
pub const SLOW_SUCCESSORS: Setting = Setting {
    shape: |setup, stream| {
        (setup.cluster.stores, setup.cluster.regions) = (3, stream.range(1..=2));
        setup.workload = writes(stream);
        (setup.workload.clients, setup.workload.keys) = (12, one_of(stream, &[4, 16]));
        setup.workload.rate = stream.range(50..=200);
        setup.workload.mix = Mix { read: 30, read_index: 20, put: 45, ..Mix::NONE };
    },
    tune: |knobs, stream| {
        knobs.set(knobs::CLIENT_TIMEOUT, Nanos::millis(200));
        elections(knobs, stream, &[50, 100]);
    },
};

/// Many clients write, and only steps compact logs.
pub const SNAPSHOTS: Setting = Setting {
    shape: |setup, stream| {
        setup.cluster = Cluster { stores: 3, tiflash: 0, regions: 2, ..setup.cluster.clone() };
        setup.workload = writes(stream);
        setup.workload.lasting = Nanos::millis(stream.range(5_600..=6_200));
        // Many clients write, so that entries wait while apply is slow.
        (setup.workload.clients, setup.workload.rate) = (12, stream.range(150..=250));
    },
    tune: |knobs, stream| {
        knobs.set(knobs::CLIENT_TIMEOUT, Nanos::millis(100));
        // Only steps compact logs.
        knobs.set(knobs::RAFT_LOG_GC_ENTRIES, 1_000_000);
        knobs.set(knobs::SNAPSHOT_GC_TIMEOUT, Nanos::millis(stream.range(30..=50)));
        elections(knobs, stream, &[20, 20, 30]);
    },
};

/// Regions are in the cache, which soon drops old versions.
pub const CACHES: Setting = Setting {
    shape: |setup, stream| {
        let regions = stream.range(1..=2);
        setup.cluster = Cluster { stores: 3, tiflash: 0, regions, ..setup.cluster.clone() };
        setup.workload = writes(stream);
        setup.workload.lasting = Nanos::secs(5);
        setup.workload.rate = one_of(stream, &[100, 150]);
        setup.workload.keys = one_of(stream, &[16, 32]);
        setup.workload.value_bytes = [16, 64];
        setup.workload.mix = Mix { read: 5, put: 70, delete: 5, scan: 15, ..Mix::NONE };
    },
    tune: |knobs, stream| {
        knobs.set(knobs::CACHE_ENABLED, true);
        knobs.set(knobs::CACHE_AUDIT, 1);
        knobs.set(knobs::CACHE_TICK, Nanos::millis(stream.range(50..=150)));
        // The safe point moves at each tick of the placement driver.
        knobs.set(knobs::PD_TICK, Nanos::millis(stream.range(100..=300)));
        knobs.set(knobs::PD_SAFE_POINT_RETENTION, Nanos::millis(stream.range(100..=200)));
        knobs.set(knobs::PD_STORE_HEARTBEAT, Nanos::millis(stream.range(50..=150)));
        knobs.set(knobs::RAFT_HIBERNATE, false);
    },
};

/// The network repeats and delays messages between the replicas of a region.
pub const SPLITS: Setting = Setting {
    shape: |setup, stream| {
        setup.cluster = Cluster { stores: 3, tiflash: 0, regions: 1, ..setup.cluster.clone() };
        setup.workload = few_writes(stream);
        setup.workload.lasting = Nanos::secs(stream.range(5..=6));
    },
    tune: |knobs, stream| {
        // The second copy of a message often arrives much later than the first one.
        knobs.set(knobs::NET_DUPLICATE, Ratio::percent(100));
        knobs.set(knobs::NET_DELAY, Between::new(Nanos::micros(100), Nanos::millis(stream.range(10..=30))));
        knobs.set(knobs::RAFT_HIBERNATE, false);
    },
};

/// Replicas differ, because messages are slow.
pub const LAGGING_REPLICAS: Setting = Setting {
    shape: |setup, stream| {
        setup.cluster.stores = 3;
        setup.cluster.tiflash = one_of(stream, &[1, 1, 2]);
        setup.cluster.regions = stream.range(1..=3);
        setup.workload = few_writes(stream);
    },
    tune: |knobs, stream| {
        // With four, the store that joins receives a replica of every region.
        knobs.set(knobs::PD_REPLICAS, stream.range(3..=4));
        knobs.set(knobs::PD_REGION_HEARTBEAT, Nanos::millis(stream.range(100..=300)));
        // Messages that are under way are lost with their sender, so replicas differ.
        knobs.set(knobs::NET_DELAY, Between::new(Nanos::micros(100), Nanos::millis(stream.range(5..=30))));
    },
};

/// A store that joins receives a replica of every region.
pub const NEW_STORE: Setting = Setting {
    shape: |setup, stream| {
        (setup.cluster.stores, setup.cluster.tiflash) = (3, one_of(stream, &[1, 1, 2]));
        setup.cluster.regions = stream.range(2..=5);
        setup.workload = few_writes(stream);
    },
    tune: |knobs, stream| {
        // The store that joins receives a replica of every region.
        knobs.set(knobs::PD_REPLICAS, 4);
        fast_placement(knobs, stream);
    },
};

/// A store that joins receives only the replicas that move.
pub const LAST_REPLICAS: Setting = Setting {
    shape: |setup, stream| {
        (setup.cluster.stores, setup.cluster.tiflash) = (3, 0);
        setup.cluster.regions = stream.range(3..=6);
        setup.workload = few_writes(stream);
        setup.workload.lasting = Nanos::secs(stream.range(3..=4));
    },
    tune: |knobs, stream| {
        // The store that joins receives replicas only from regions that move.
        knobs.set(knobs::PD_REPLICAS, 3);
        fast_placement(knobs, stream);
        // A leader ends a joint change at its next tick.
        elections(knobs, stream, &[50, 100, 100]);
    },
};

/// A few regions with a voter on every store, so that any two neighbours can merge.
pub const NEIGHBOURS: Setting = Setting {
    shape: |setup, stream| {
        setup.cluster.stores = one_of(stream, &[3, 3, 3, 4, 5]);
        setup.cluster.tiflash = one_of(stream, &[0, 0, 1]);
        setup.cluster.regions = stream.range(2..=3);
        setup.workload = few_writes(stream);
    },
    tune: |knobs, stream| {
        // Only a slow placement driver leaves a removed replica missing until the loss.
        if stream.ratio(1, 2) {
            fast_placement(knobs, stream);
        }
        elections(knobs, stream, &[50, 100]);
    },
};

/// Three stores and two TiFlash stores. The placement driver soon replaces a store.
pub const REMOVALS: Setting = Setting {
    shape: |setup, stream| {
        (setup.cluster.stores, setup.cluster.tiflash) = (3, 2);
        setup.cluster.regions = stream.range(2..=4);
        setup.workload = few_writes(stream);
    },
    tune: fast_placement,
};

/// Three stores, and at least one TiFlash store.
pub const RESTORES: Setting = Setting {
    shape: |setup, stream| {
        (setup.cluster.stores, setup.cluster.tiflash) = (3, stream.range(1..=2));
        setup.cluster.regions = stream.range(1..=3);
        setup.workload = few_writes(stream);
    },
    tune: fast_placement,
};

/// Few stores, which restart fast. Larger values are in blob files.
pub const UPGRADES: Setting = Setting {
    shape: |setup, stream| {
        // From the oldest release, stores can run most of the others. Few stores restart fast.
        let oldest = RELEASES.iter().reduce(|one, other| if one.is_later_than(other) { other } else { one });
        let any = stream.pick(RELEASES);
        let first = oldest.filter(|_| stream.ratio(3, 4)).or(any).expect("the table is not empty");
        (setup.cluster.stores, setup.cluster.tiflash) = (one_of(stream, &[1, 1, 1, 2, 3]), 0);
        setup.cluster.regions = 1;
        setup.cluster.release = Release::new(first.name);
        setup.workload = writes(stream);
        setup.workload.lasting = Nanos::secs(stream.range(3..=5));
        setup.workload.rate = stream.range(20..=60);
        setup.workload.value_bytes = [64, 1_024];
    },
    tune: |knobs, stream| {
        knobs.set(knobs::ENGINE_BLOB_THRESHOLD, Size(256));
        knobs.set(knobs::ENGINE_MEMTABLE, Size::kib(one_of(stream, &[4, 16, 32])));
    },
};

/// Several clients that mostly write.
fn writes(stream: &mut Stream) -> Workload {
    Workload {
        clients: stream.range(4..=6),
        rate: stream.range(10..=40),
        keys: 64,
        lasting: Nanos::secs(stream.range(3..=6)),
        mix: Mix { read: 10, read_index: 10, put: 80, ..Mix::NONE },
        ..Workload::default()
    }
}

/// Few operations, so that long plans run fast.
fn few_writes(stream: &mut Stream) -> Workload {
    let lasting = Nanos::secs(stream.range(5..=7));
    Workload { clients: 4, rate: stream.range(5..=15), lasting, ..writes(stream) }
}

/// Several clients that mostly read. Without writes, every follower can win an election.
fn reads(stream: &mut Stream) -> Workload {
    let put = one_of(stream, &[0, 2, 30]);
    Workload { mix: Mix { read: 20, read_index: 20, follower_read: 30, put, ..Mix::NONE }, ..writes(stream) }
}

/// The placement driver notices changes soon, and soon gives up what does not succeed.
fn fast_placement(knobs: &mut Knobs, stream: &mut Stream) {
    knobs.set(knobs::PD_OPERATOR_TIMEOUT, Nanos::millis(stream.range(500..=1_500)));
    knobs.set(knobs::PD_STORE_DISCONNECTED, Nanos::secs(1));
    for heartbeat in [knobs::PD_STORE_HEARTBEAT, knobs::PD_REGION_HEARTBEAT, knobs::PD_TICK] {
        knobs.set(heartbeat, Nanos::millis(stream.range(100..=250)));
    }
}

/// Ten ticks of one of these durations are an election timeout, and no region hibernates.
fn elections(knobs: &mut Knobs, stream: &mut Stream, ticks_ms: &[u64]) {
    let tick = Nanos::millis(one_of(stream, ticks_ms));
    knobs.set(knobs::RAFT_TICK, tick);
    knobs.reset(knobs::RAFT_ELECTION_TICKS.name());
    // A store corrects a lease that is too long.
    knobs.set(knobs::RAFT_LEASE, Nanos(tick.0 * one_of(stream, &[8, 8, 20])));
    knobs.set(knobs::RAFT_HIBERNATE, false);
}
