//! Checker test cases for files that a process relies on, fails to write, or deletes.

use node::{engine::fact as engine, store::fact::snapshot};
use scenarios::event::SimulatorEvent;

use super::{Case, pair, run_builder::RunBuilder};

const LOG: &str = "engine/000001.log";

pub fn cases() -> Vec<Case> {
    let all = [
        pair("files-durable-before-use", "content-not-synced", |run, is_wrong| {
            run.created(1, "engine/CURRENT.tmp");
            if !is_wrong {
                run.synced(1, "engine/CURRENT.tmp", 11);
            }
            run.simulator(
                1,
                SimulatorEvent::FileRenamed { from: "engine/CURRENT.tmp".into(), to: "engine/CURRENT".into() },
            );
        }),
        pair("files-durable-before-use", "name-not-synced", |run, is_wrong| {
            run.created(1, "engine/000007.table").synced(1, "engine/000007.table", 100);
            run.simulator(1, SimulatorEvent::DirSynced { path: if is_wrong { "snap" } else { "engine" }.into() });
            run.fact(1, engine::Fact::Flushed { family: "write".into(), table: 7, entries: 1 });
        }),
        pair("failed-log-ends-process", "log-used-again", |run, is_wrong| {
            log_fails(run, is_wrong).synced(1, LOG, 100);
        }),
        pair("failed-log-ends-process", "process-goes-on", |run, is_wrong| {
            log_fails(run, is_wrong).simulator(0, SimulatorEvent::AtRest {});
        }),
        pair("usable-snapshots-stay", "removed-early", |run, is_wrong| {
            let (path, reason) = ("snap/gen_1_6_9.meta".into(), "collected".into());
            run.fact(1, snapshot::Fact::Generating { region: 1, peer: 11, term: 6, index: 9, attempt: 1 });
            run.wait_ms(if is_wrong { 1_000 } else { 61_000 });
            run.fact(1, snapshot::Fact::RemovingFile { region: 1, term: 6, index: 9, path, reason });
        }),
        pair("usable-snapshots-stay", "received-in-vain", |run, is_wrong| {
            let (region, term, index, reason) = (1, 6, 9, "stale".into());
            run.fact(1, snapshot::Fact::Receiving { region, term, index, from_store: 2 });
            run.wait_ms(if is_wrong { 1_000 } else { 61_000 });
            run.fact(1, snapshot::Fact::CollectWanted { region, term, index, reason, registered: false });
        }),
    ];
    all.into_iter().flatten().collect()
}

fn log_fails(run: &mut RunBuilder, goes_on: bool) -> &mut RunBuilder {
    run.simulator(
        1,
        SimulatorEvent::DiskError { op: "write".into(), path: LOG.into(), kind: "other".into(), injected: true },
    );
    if goes_on { run } else { run.kill(1).start(1) }
}
