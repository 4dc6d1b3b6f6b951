//! Checker test cases in which a store deletes files and log entries before or after their replacement is durable.

use node::{engine::fact as engine, raftlog::fact as raftlog, store::fact::apply};
use scenarios::event::SimulatorEvent;

use super::{
    Case, pair,
    run_builder::{RunBuilder, region},
};

const FILES: &str = "durable-before-deleted";
const ENTRIES: &str = "state-durable-before-log-cut";
const SEGMENTS: [&str; 3] = ["raft/1.log", "raft/2.log", "raft/3.log"];
const MANIFEST: &str = "engine/MANIFEST-000002";
const TABLE: &str = "engine/000007.table";
const WRITE_AHEAD_LOG: &str = "engine/000001.log";

pub fn cases() -> Vec<Case> {
    let all = [
        pair(FILES, "rewrite-not-durable", |run, is_wrong| {
            open_log(run, if is_wrong { 99 } else { 100 });
            collect(run, SEGMENTS[0]);
        }),
        pair(FILES, "segment-not-rewritten", |run, is_wrong| {
            open_log(run, 100);
            rewritten(run, SEGMENTS[usize::from(is_wrong)]).removed(1, SEGMENTS[0]);
        }),
        pair(FILES, "deletion-not-durable", |run, is_wrong| {
            open_log(run, 100);
            collect(run, SEGMENTS[0]);
            sync_directory(run, if is_wrong { "engine" } else { "raft" });
            collect(run, SEGMENTS[1]);
        }),
        pair(FILES, "copy-not-durable", |run, is_wrong| {
            let (copy, marker) = ("raft-engine/1.log", "MOVING-RAFT-LOG.tmp");
            run.log_file(1, SEGMENTS[0]);
            run.fact(
                1,
                raftlog::Fact::Moving { from: "raft".into(), to: "raft-engine".into(), release: "6.1.0".into() },
            );
            run.log_file(1, copy);
            if !is_wrong {
                run.synced(1, copy, 100);
            }
            run.created(1, marker).synced(1, marker, 30);
            run.simulator(1, SimulatorEvent::FileRenamed { from: marker.into(), to: "MOVING-RAFT-LOG".into() });
            sync_directory(run, "");
            run.removed(1, SEGMENTS[0]);
        }),
        pair(FILES, "edit-not-durable", |run, is_wrong| {
            run.log_file(1, MANIFEST).synced(1, MANIFEST, if is_wrong { 50 } else { 100 });
            drop_table(run).removed(1, TABLE);
        }),
        pair(FILES, "deleted-before-edit", |run, is_wrong| {
            run.removed(1, if is_wrong { TABLE } else { "engine/000008.table" });
            drop_table(run.log_file(1, MANIFEST).synced(1, MANIFEST, 100));
        }),
        pair(ENTRIES, "applied-state-not-durable", |run, is_wrong| {
            run.fact(1, apply::Fact::Persisted { region: 1, peer: 11, index: 8, synced: !is_wrong });
            run.fact(1, raftlog::Fact::Compacted { region: 1, peer: 11, index: 9 });
        }),
        pair(ENTRIES, "tombstone-not-durable", |run, is_wrong| {
            write_state(run, "tombstone", 0, is_wrong);
            run.fact(1, raftlog::Fact::Cleared { region: 1, peer: 11 });
        }),
        pair(ENTRIES, "applying-not-durable", |run, is_wrong| {
            write_state(run, "applying", 40, is_wrong);
            let file = SEGMENTS[0].into();
            run.fact(1, raftlog::Fact::Restarted { region: 1, peer: 11, index: 40, term: 6, file, end: 100 });
        }),
    ];
    all.into_iter().flatten().collect()
}

/// Store 1 has a raft log of three segments. The last one is synced up to `durable`.
fn open_log(run: &mut RunBuilder, durable: u64) {
    run.fact(1, raftlog::Fact::Opened { regions: 0, records: 0, torn: 0 });
    for segment in SEGMENTS {
        run.log_file(1, segment);
    }
    run.synced(1, SEGMENTS[2], durable);
}

fn rewritten<'a>(run: &'a mut RunBuilder, segment: &'static str) -> &'a mut RunBuilder {
    run.fact(1, raftlog::Fact::Rewritten { path: segment.into(), file: SEGMENTS[2].into(), end: 100 })
}

fn collect(run: &mut RunBuilder, segment: &'static str) {
    rewritten(run, segment).removed(1, segment);
}

fn sync_directory(run: &mut RunBuilder, path: &'static str) {
    run.simulator(1, SimulatorEvent::DirSynced { path: path.into() });
}

fn drop_table(run: &mut RunBuilder) -> &mut RunBuilder {
    run.fact(1, engine::Fact::FileDropped { path: TABLE.into(), manifest: MANIFEST.into(), end: 100 })
}

/// Store 1 writes a state of its peer, and then syncs its write-ahead log or another file.
fn write_state(run: &mut RunBuilder, state: &'static str, index: u64, syncs_other_file: bool) {
    run.state_written(1, &region(1, "", "", 1), state, 6, index);
    run.synced(1, if syncs_other_file { SEGMENTS[0] } else { WRITE_AHEAD_LOG }, 100);
}
