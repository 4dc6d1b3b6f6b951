//! Turns the knobs of a plan into options of the simulated machines and of the processes.
//!
//! A test checks that each knob changes some option.

use std::time::Duration;

use node::{cache, client, engine, pd, raftlog, store};

use super::PD_ADDRESS;
use crate::{
    plan::{Knobs, Plan, knobs},
    sim_env::{DiskConfig, Link, runner},
};

/// The longest response time, as a multiple of the slowest message and the slowest sync together. A
/// request passes two stores in both directions and may wait at each.
const RESPONSE_DELAYS: u64 = 8;

/// The disk of every process.
pub fn disk_config(knobs: &Knobs) -> DiskConfig {
    runner::knobs::disk_config(knobs, knobs::TABLE)
}

/// A healthy link between two processes.
pub fn link(knobs: &Knobs) -> Link {
    runner::knobs::link(knobs, knobs::TABLE)
}

fn engine(knobs: &Knobs) -> engine::Options {
    engine::Options {
        memtable_bytes: knobs.get(knobs::ENGINE_MEMTABLE).0 as usize,
        level_zero_files: knobs.get(knobs::ENGINE_LEVEL0_TABLES) as usize,
        level_zero_stall: 4 * knobs.get(knobs::ENGINE_LEVEL0_TABLES) as usize,
        level_base_bytes: knobs.get(knobs::ENGINE_LEVEL1).0,
        level_ratio: knobs.get(knobs::ENGINE_LEVEL_RATIO),
        table_bytes: knobs.get(knobs::ENGINE_TABLE).0,
        block_bytes: knobs.get(knobs::ENGINE_BLOCK).0 as usize,
        blob_bytes_min: knobs.get(knobs::ENGINE_BLOB_THRESHOLD).0 as usize,
        blob_file_bytes: knobs.get(knobs::ENGINE_BLOB_FILE).0,
        blob_dead_per_million: u64::from(knobs.get(knobs::ENGINE_BLOB_GC_RATIO).as_ppm()),
        manifest_bytes: knobs.get(knobs::ENGINE_MANIFEST).0,
        cache_bytes: knobs.get(knobs::ENGINE_BLOCK_CACHE).0 as usize,
        ..engine::Options::default()
    }
}

/// The options of a store. `wipes` is how often its disk was wiped, and each new disk has a new
/// address.
pub(super) fn store(plan: &Plan, name: &str, wipes: u64, release: &str) -> store::Options {
    let knobs = &plan.knobs;
    let host = if wipes == 0 { name.to_owned() } else { format!("{name}-{wipes}") };
    let labels =
        if name.starts_with("tiflash") { vec![("engine".to_owned(), "tiflash".to_owned())] } else { Vec::new() };
    store::Options {
        address: format!("{host}:20160"),
        pd: vec![PD_ADDRESS.to_owned()],
        release: release.to_owned(),
        labels,
        engine: engine(knobs),
        raftlog: raftlog::Options {
            segment_bytes: knobs.get(knobs::RAFT_LOG_SEGMENT).0,
            cache_bytes: knobs.get(knobs::RAFT_LOG_CACHE).0 as usize,
            rewrite_bytes: knobs.get(knobs::RAFT_LOG_SEGMENT).0 / 8,
            ..raftlog::Options::default()
        },
        snapshot: store::snapshot::Options {
            age_limit: knobs.get(knobs::SNAPSHOT_GC_TIMEOUT).duration(),
            gc_tick: knobs.get(knobs::SNAPSHOT_GC_TICK).duration(),
            size_limit_bytes: knobs.get(knobs::SNAPSHOT_MAX_TOTAL).0,
            chunk_bytes: knobs.get(knobs::SNAPSHOT_CHUNK).0 as usize,
            ..store::snapshot::Options::default()
        },
        cache: cache::Options {
            enabled: knobs.get(knobs::CACHE_ENABLED),
            manual_ranges: if knobs.get(knobs::CACHE_MANUAL) { vec![Default::default()] } else { Vec::new() },
            evict_bytes: knobs.get(knobs::CACHE_MEMORY).0 as usize,
            tick: knobs.get(knobs::CACHE_TICK).duration(),
            hot_reads: knobs.get(knobs::CACHE_HOT_READS),
            audit_every: knobs.get(knobs::CACHE_AUDIT),
        },
        raft_base_tick: knobs.get(knobs::RAFT_TICK).duration(),
        raft_election_timeout_ticks: knobs.get(knobs::RAFT_ELECTION_TICKS) as usize,
        raft_heartbeat_ticks: knobs.get(knobs::RAFT_HEARTBEAT_TICKS) as usize,
        raft_store_max_leader_lease: knobs.get(knobs::RAFT_LEASE).duration(),
        raft_max_size_per_msg: knobs.get(knobs::RAFT_MESSAGE).0,
        raft_max_inflight_msgs: knobs.get(knobs::RAFT_INFLIGHT) as usize,
        raft_kept_entries: knobs.get(knobs::RAFT_KEPT_ENTRIES) as usize,
        pending_proposals_max: knobs.get(knobs::RAFT_PROPOSALS) as usize,
        // raft-rs refuses a limit below the size of one message.
        raft_max_uncommitted_bytes: knobs.get(knobs::RAFT_UNCOMMITTED).0.max(knobs.get(knobs::RAFT_MESSAGE).0),
        raft_client_queue: knobs.get(knobs::RAFT_QUEUE) as usize,
        raft_log_purge_tick: knobs.get(knobs::RAFT_LOG_PURGE_TICK).duration(),
        apply_batch_bytes: knobs.get(knobs::APPLY_BATCH).0 as usize,
        merge_log_gap_max: knobs.get(knobs::MERGE_GAP),
        raft_log_gc_tick: knobs.get(knobs::RAFT_LOG_GC_TICK).duration(),
        raft_log_gc_count_limit: knobs.get(knobs::RAFT_LOG_GC_ENTRIES),
        raft_log_gc_threshold: log_cut_threshold(knobs),
        peer_stale_state_check: knobs.get(knobs::RAFT_STALE_PEER_TICK).duration(),
        max_leader_missing: knobs.get(knobs::RAFT_STALE_PEER_TICK).duration(),
        split_region_check_tick: knobs.get(knobs::REGION_SPLIT_TICK).duration(),
        region_split_size: knobs.get(knobs::REGION_SPLIT_SIZE).0,
        hibernate: knobs.get(knobs::RAFT_HIBERNATE),
        store_address_lifetime: knobs.get(knobs::STORE_ADDRESS_LIFETIME).duration(),
        pd_heartbeat_tick: knobs.get(knobs::PD_REGION_HEARTBEAT).duration(),
        pd_store_heartbeat_tick: knobs.get(knobs::PD_STORE_HEARTBEAT).duration(),
        ..store::Options::default()
    }
}

/// The limits of a store's queues.
pub(super) fn queues(knobs: &Knobs) -> store::QueueLimits {
    store::QueueLimits {
        mailbox: knobs.get(knobs::QUEUE_MAILBOX) as usize,
        requests: knobs.get(knobs::QUEUE_REQUESTS) as usize,
        apply: knobs.get(knobs::QUEUE_APPLY) as usize,
        log: knobs.get(knobs::QUEUE_LOG) as usize,
        snapshots: knobs.get(knobs::QUEUE_SNAPSHOTS) as usize,
    }
}

/// The number of entries for which a leader cuts its raft log. The cut itself appends an entry: with a
/// threshold of one, an idle leader would cut for ever.
pub fn log_cut_threshold(knobs: &Knobs) -> u64 {
    knobs.get(knobs::RAFT_LOG_GC_ENTRIES).div_ceil(4).max(2)
}

/// How far the safe point stays behind the newest timestamp, and the steps in which it rises.
pub fn safe_point_distance(knobs: &Knobs) -> (Duration, Duration) {
    let retention = knobs.get(knobs::PD_SAFE_POINT_RETENTION).duration();
    (retention, retention / 4)
}

/// The options of the placement driver.
pub(super) fn placement(plan: &Plan, address: &str) -> pd::Options {
    let knobs = &plan.knobs;
    pd::Options {
        replicas: knobs.get(knobs::PD_REPLICAS) as usize,
        max_store_down: knobs.get(knobs::PD_STORE_DOWN).duration(),
        store_disconnected: knobs.get(knobs::PD_STORE_DISCONNECTED).duration(),
        operator_timeout: knobs.get(knobs::PD_OPERATOR_TIMEOUT).duration(),
        recovery_redispatch: knobs.get(knobs::PD_RECOVERY_REDISPATCH).duration(),
        tick: knobs.get(knobs::PD_TICK).duration(),
        safe_point_retention: safe_point_distance(knobs).0,
        safe_point_step: safe_point_distance(knobs).1,
        balance_regions: knobs.get(knobs::PD_BALANCE_REGIONS),
        balance_leaders: knobs.get(knobs::PD_BALANCE_LEADERS),
        tombstone_kept: knobs.get(knobs::PD_TOMBSTONE_KEPT).duration(),
        split_bytes: Some(knobs.get(knobs::REGION_SPLIT_SIZE).0),
        ..pd::Options::new(address)
    }
}

/// The options of a client.
pub fn client_options(knobs: &Knobs) -> client::Options {
    client::Options {
        attempt: knobs.get(knobs::CLIENT_TIMEOUT).duration(),
        deadline: knobs.get(knobs::CLIENT_DEADLINE).duration(),
        ..client::Options::default()
    }
}

/// The most keys for which a client asks in one part of a scan.
pub fn scan_limit(knobs: &Knobs) -> u64 {
    knobs.get(knobs::CLIENT_SCAN_LIMIT)
}

/// The options of the operator's client. It waits at least as long as a client with default settings, and
/// long enough for the slowest network and disk. A shorter timeout would end an attempt whose raft
/// messages were lost or wait on a slow link, and the client could not tell the result of a write.
pub fn operator_options(knobs: &Knobs) -> client::Options {
    let (options, usual) = (client_options(knobs), client_options(&Knobs::default()));
    let slowest = knobs.get(knobs::NET_DELAY).most.0.saturating_add(knobs.get(knobs::DISK_SYNC).most.0);
    let response = Duration::from_nanos(slowest.saturating_mul(RESPONSE_DELAYS));
    client::Options {
        attempt: options.attempt.max(usual.attempt).max(response),
        deadline: options.deadline.max(usual.deadline),
        ..options
    }
}

/// Whether the steps that follow an operator's step wait until its command has finished.
pub(crate) fn operator_waits(knobs: &Knobs) -> bool {
    knobs.get(knobs::OPERATOR_WAITS)
}

#[cfg(test)]
mod tests {
    use harness::plan::Vocabulary;

    use super::*;

    /// A plan with one line of knobs.
    fn plan(line: &str) -> Plan {
        let text = format!(
            "reenact = 1\nscenario = \"snapshot-gc\"\nseed = \"1\"\n\
             cluster = {{ stores = 3, release = \"8.1.0\" }}\nknobs = {{ {line} }}\n"
        );
        Plan::parse(&text, &Vocabulary::of::<crate::Store>()).unwrap_or_else(|error| panic!("{line}: {error}"))
    }

    /// All options of a plan with one line of knobs, as text.
    fn settings(line: &str) -> String {
        let plan = plan(line);
        let machines = (disk_config(&plan.knobs), link(&plan.knobs));
        let processes =
            (store(&plan, "store-1", 0, "8.1.0"), placement(&plan, PD_ADDRESS), client_options(&plan.knobs));
        let others = (queues(&plan.knobs), scan_limit(&plan.knobs), operator_waits(&plan.knobs));
        format!("{machines:?} {processes:?} {others:?}")
    }

    #[test]
    fn every_knob_changes_an_option() {
        let without = settings("");
        for row in knobs::TABLE {
            let changes = |value| settings(&format!("\"{}\" = {value}", row.name)) != without;
            assert!(changes(row.least) || changes(row.most), "no option depends on the knob `{}`", row.name);
        }
    }

    #[test]
    fn the_operator_waits_longer_on_a_slow_network() {
        for (line, expected_ms) in [
            (r#""client.timeout" = "57ms""#, 1_000),
            (r#""client.timeout" = "57ms", "net.delay" = ["1ms", "140ms"], "disk.sync" = ["1ms", "5ms"]"#, 1_160),
            (r#""client.timeout" = "2s", "net.delay" = ["1ms", "40ms"]"#, 2_000),
        ] {
            let knobs = plan(line).knobs;
            assert_eq!(operator_options(&knobs).attempt, Duration::from_millis(expected_ms), "{line}");
            assert_eq!(client_options(&knobs).attempt, knobs.get(knobs::CLIENT_TIMEOUT).duration(), "{line}");
        }
    }
}
