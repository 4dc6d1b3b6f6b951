//! Chooses the knobs of a random plan.
//!
//! Each knob is set in some of the plans, to a value that takes effect within a few simulated seconds. Some code is
//! reached only with several knobs together, such as small raft log segments and frequent purges. So for each area of
//! related knobs, one plan in four sets most of them. In one plan in five, one or two knobs get extreme values.

use harness::{
    Seed, Stream,
    plan::{Knob, KnobType},
};

use crate::plan::{Between, Knobs, Nanos, Plan, PlanBuilder, Ratio, Size, builder::one_of, knobs};

/// Draws knobs. Each knob has a random stream that is named after it.
struct KnobDraw {
    knobs: Knobs,
    root: Seed,
    /// Whether the plan sets most knobs of the current area.
    is_dense: bool,
}

impl KnobDraw {
    fn area(&mut self, name: &str) -> &mut Self {
        self.is_dense = self.root.split("area").split(name).stream().ratio(1, 4);
        self
    }

    /// Sets the knob in one of `one_in` plans, or in most of those in which its area is dense.
    fn one_in<T: KnobType>(&mut self, one_in: u64, knob: Knob<T>, value: impl FnOnce(&mut Stream) -> T) {
        let mut stream = self.root.split(knob.name()).stream();
        let (chance, of) = if self.is_dense { (3, 4) } else { (1, one_in) };
        if stream.ratio(chance, of) {
            let value = value(&mut stream);
            self.knobs.set(knob, value);
        }
    }
}

pub(super) fn draw(builder: &PlanBuilder) -> Knobs {
    let mut draw = KnobDraw { knobs: Knobs::default(), root: builder.seed("knobs"), is_dense: false };
    network_and_disks(&mut draw);
    raft_and_clients(draw.area("raft"));
    storage(draw.area("storage"));
    cache(draw.area("cache"));
    placement(draw.area("placement"), &builder.plan);
    queues(draw.area("queues"));
    let mut extremes = builder.stream("extremes");
    if extremes.ratio(1, 5) {
        extreme(&mut draw.knobs, &mut extremes);
    }
    draw.knobs
}

/// Gives an operator the time to move a replica, if the load has to become even. A move takes about 20 syncs in a row.
pub(super) fn allow_moves(all: &mut Knobs) {
    let move_time = Nanos(25 * (all.get(knobs::DISK_SYNC).most.0 + all.get(knobs::NET_DELAY).most.0));
    if all.get(knobs::PD_BALANCE_REGIONS) && all.get(knobs::PD_OPERATOR_TIMEOUT) < move_time {
        all.set(knobs::PD_OPERATOR_TIMEOUT, move_time);
    }
}

fn ms(stream: &mut Stream, least: u64, most: u64) -> Nanos {
    Nanos::millis(stream.range(least..=most))
}

fn raft_and_clients(draw: &mut KnobDraw) {
    draw.one_in(2, knobs::RAFT_TICK, |stream| Nanos::millis(one_of(stream, &[20, 50, 100, 200])));
    draw.one_in(4, knobs::RAFT_HEARTBEAT_TICKS, |stream| stream.range(1..=4));
    draw.one_in(4, knobs::RAFT_ELECTION_TICKS, |stream| stream.range(6..=16));
    let timeout = knobs::election_timeout(&draw.knobs).0;
    // Usually below the election timeout. A store corrects a lease that is too long.
    draw.knobs.set(knobs::RAFT_LEASE, Nanos(timeout * 8 / 10));
    draw.one_in(4, knobs::RAFT_LEASE, |stream| {
        let (least, most) = one_of(stream, &[(20, 100), (100, 200)]);
        Nanos(timeout * stream.range(least..=most) / 100)
    });
    draw.one_in(2, knobs::RAFT_HIBERNATE, |_| true);
    draw.one_in(6, knobs::RAFT_MESSAGE, |stream| Size::kib(one_of(stream, &[1, 4, 16])));
    draw.one_in(6, knobs::RAFT_INFLIGHT, |stream| stream.range(1..=16));
    // Either early, or only when a step compacts the log.
    draw.one_in(2, knobs::RAFT_LOG_GC_ENTRIES, |stream| one_of(stream, &[4, 8, 16, 32, 64, 1_000_000]));
    draw.one_in(2, knobs::RAFT_LOG_GC_TICK, |stream| ms(stream, 100, 1_000));
    draw.one_in(4, knobs::RAFT_LOG_SEGMENT, |stream| Size::kib(one_of(stream, &[4, 16, 64])));
    draw.one_in(3, knobs::RAFT_LOG_CACHE, |stream| Size::kib(one_of(stream, &[1, 16])));
    draw.one_in(4, knobs::RAFT_KEPT_ENTRIES, |stream| one_of(stream, &[0, 1, 4, 16]));
    draw.one_in(8, knobs::RAFT_PROPOSALS, |stream| one_of(stream, &[4, 16, 64]));
    draw.one_in(8, knobs::RAFT_UNCOMMITTED, |stream| Size::kib(one_of(stream, &[32, 128])));
    draw.one_in(8, knobs::RAFT_QUEUE, |stream| one_of(stream, &[16, 64, 256]));
    draw.one_in(4, knobs::RAFT_LOG_PURGE_TICK, |stream| ms(stream, 50, 1_000));
    draw.one_in(8, knobs::APPLY_BATCH, |stream| Size(one_of(stream, &[1_024, 16_384, 65_536])));
    draw.one_in(4, knobs::MERGE_GAP, |stream| one_of(stream, &[1, 8, 1_024]));
    draw.one_in(2, knobs::RAFT_STALE_PEER_TICK, |stream| ms(stream, 200, 3_000));
    draw.one_in(3, knobs::CLIENT_SCAN_LIMIT, |stream| one_of(stream, &[2, 4, 16]));
    draw.one_in(2, knobs::CLIENT_TIMEOUT, |stream| ms(stream, 50, 500));
    draw.one_in(6, knobs::CLIENT_DEADLINE, |stream| ms(stream, 500, 4_000));
}

/// The limits are small enough for a held task or a slow disk to fill the queues, but not for the workload alone.
fn queues(draw: &mut KnobDraw) {
    draw.one_in(8, knobs::QUEUE_MAILBOX, |stream| one_of(stream, &[32, 128]));
    draw.one_in(8, knobs::QUEUE_REQUESTS, |stream| one_of(stream, &[8, 32]));
    draw.one_in(8, knobs::QUEUE_APPLY, |stream| one_of(stream, &[8, 32]));
    draw.one_in(8, knobs::QUEUE_LOG, |stream| one_of(stream, &[8, 32]));
    draw.one_in(8, knobs::QUEUE_SNAPSHOTS, |stream| stream.range(1..=3));
}

fn network_and_disks(draw: &mut KnobDraw) {
    let between = |stream: &mut Stream, most_ms| Between::new(Nanos::micros(100), ms(stream, 1, most_ms));
    draw.one_in(3, knobs::NET_DELAY, |stream| between(stream, 8));
    draw.one_in(6, knobs::NET_LOSS, |stream| Ratio::ppm(stream.range(1..=20_000) as u32));
    draw.one_in(4, knobs::NET_DUPLICATE, |stream| {
        let most = one_of(stream, &[20_000, 300_000]);
        Ratio::ppm(stream.range(1..=most) as u32)
    });
    draw.one_in(6, knobs::NET_REORDER, |stream| Ratio::ppm(stream.range(1..=50_000) as u32));
    draw.one_in(8, knobs::NET_CAPACITY, |stream| Size::kib(one_of(stream, &[1_024, 10_240])));
    draw.one_in(6, knobs::DISK_READ, |stream| between(stream, 3));
    draw.one_in(2, knobs::DISK_WRITE, |stream| {
        Between::new(Nanos::micros(5), Nanos::micros(one_of(stream, &[50, 2_000])))
    });
    draw.one_in(6, knobs::DISK_NAMES, |stream| between(stream, 2));
    draw.one_in(3, knobs::DISK_SYNC, |stream| between(stream, 20));
}

fn storage(draw: &mut KnobDraw) {
    draw.one_in(2, knobs::ENGINE_MEMTABLE, |stream| Size::kib(one_of(stream, &[4, 8, 16, 32, 64])));
    draw.one_in(8, knobs::ENGINE_BLOCK, |stream| Size(stream.range(256..=2_048)));
    draw.one_in(6, knobs::ENGINE_TABLE, |stream| Size::kib(one_of(stream, &[4, 16])));
    draw.one_in(4, knobs::ENGINE_LEVEL0_TABLES, |stream| stream.range(1..=3));
    draw.one_in(8, knobs::ENGINE_LEVEL_RATIO, |stream| stream.range(2..=8));
    draw.one_in(6, knobs::ENGINE_LEVEL1, |stream| Size::kib(one_of(stream, &[8, 32])));
    draw.one_in(2, knobs::ENGINE_BLOB_THRESHOLD, |stream| Size(stream.range(256..=1_024)));
    draw.one_in(3, knobs::ENGINE_BLOB_FILE, |stream| Size::kib(one_of(stream, &[8, 64])));
    draw.one_in(3, knobs::ENGINE_BLOB_GC_RATIO, |stream| Ratio::percent(one_of(stream, &[10, 20, 80])));
    draw.one_in(3, knobs::ENGINE_MANIFEST, |stream| Size(one_of(stream, &[256, 1_024, 8_192])));
    draw.one_in(6, knobs::ENGINE_BLOCK_CACHE, |stream| Size::kib(one_of(stream, &[1, 16, 256])));
    draw.one_in(2, knobs::SNAPSHOT_GC_TICK, |stream| ms(stream, 50, 2_000));
    draw.one_in(2, knobs::SNAPSHOT_GC_TIMEOUT, |stream| ms(stream, 30, 3_000));
    draw.one_in(6, knobs::SNAPSHOT_MAX_TOTAL, |stream| Size::kib(one_of(stream, &[16, 128])));
    draw.one_in(4, knobs::SNAPSHOT_CHUNK, |stream| Size(one_of(stream, &[256, 1_024, 4_096])));
    draw.one_in(3, knobs::REGION_SPLIT_SIZE, |stream| Size::kib(stream.range(16..=256)));
    draw.one_in(3, knobs::REGION_SPLIT_TICK, |stream| ms(stream, 200, 1_500));
}

fn cache(draw: &mut KnobDraw) {
    draw.one_in(2, knobs::CACHE_ENABLED, |_| true);
    draw.one_in(2, knobs::CACHE_MANUAL, |_| true);
    draw.one_in(6, knobs::CACHE_MEMORY, |stream| Size::kib(one_of(stream, &[8, 32, 128])));
    draw.one_in(2, knobs::CACHE_TICK, |stream| ms(stream, 50, 800));
    draw.one_in(3, knobs::CACHE_HOT_READS, |stream| stream.range(1..=20));
    draw.one_in(2, knobs::CACHE_AUDIT, |_| 1);
}

fn placement(draw: &mut KnobDraw, plan: &Plan) {
    draw.one_in(3, knobs::PD_REPLICAS, |stream| stream.range(1..=plan.setup.cluster.stores.max(3)));
    draw.one_in(2, knobs::PD_REGION_HEARTBEAT, |stream| ms(stream, 50, 400));
    draw.one_in(2, knobs::PD_STORE_HEARTBEAT, |stream| ms(stream, 50, 400));
    draw.one_in(2, knobs::PD_TICK, |stream| ms(stream, 100, 500));
    draw.one_in(2, knobs::PD_STORE_DOWN, |stream| ms(stream, 1_500, 5_000));
    // A shorter time would disconnect each store between two of its heartbeats.
    let heartbeats = Nanos(2 * draw.knobs.get(knobs::PD_STORE_HEARTBEAT).0);
    draw.one_in(2, knobs::PD_STORE_DISCONNECTED, |stream| ms(stream, 800, 1_500).max(heartbeats));
    draw.one_in(2, knobs::PD_OPERATOR_TIMEOUT, |stream| ms(stream, 500, 4_000));
    draw.one_in(4, knobs::PD_RECOVERY_REDISPATCH, |stream| ms(stream, 500, 3_000));
    draw.one_in(2, knobs::PD_SAFE_POINT_RETENTION, |stream| ms(stream, 100, 5_000));
    draw.one_in(4, knobs::PD_BALANCE_REGIONS, |_| true);
    draw.one_in(4, knobs::PD_BALANCE_LEADERS, |_| true);
    draw.one_in(4, knobs::PD_TOMBSTONE_KEPT, |stream| ms(stream, 1_000, 4_000));
    draw.one_in(3, knobs::STORE_ADDRESS_LIFETIME, |stream| ms(stream, 100, 5_000));
}

/// Sets one or two knobs to extreme values.
fn extreme(knobs: &mut Knobs, stream: &mut Stream) {
    let slow = |stream: &mut Stream, most| Between::new(Nanos::micros(100), ms(stream, 10, most));
    for _ in 0..stream.range(1..=2) {
        match stream.below(9) {
            0 => knobs.set(knobs::ENGINE_MEMTABLE, Size::kib(1)),
            1 => knobs.set(knobs::NET_DELAY, slow(stream, 40)),
            2 => knobs.set(knobs::DISK_SYNC, slow(stream, 60)),
            3 => knobs.set(knobs::RAFT_MESSAGE, Size(256)),
            4 => knobs.set(knobs::RAFT_INFLIGHT, 1),
            5 => knobs.set(knobs::SNAPSHOT_CHUNK, Size(256)),
            6 => knobs.set(knobs::RAFT_LOG_SEGMENT, Size::kib(2)),
            7 => knobs.set(knobs::RAFT_LOG_GC_ENTRIES, 1),
            _ => knobs.set(knobs::CACHE_MEMORY, Size::kib(1)),
        }
    }
}
