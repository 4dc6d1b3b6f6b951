//! Checker test cases for panics, exits, crash loops and convergence.

use node::{
    cache::fact as cache,
    engine::fact as engine,
    store::fact::{lifecycle, raft},
};
use scenarios::event::{Exit, OpOutcome, SimulatorEvent};

use super::{Case, passes, violates};

pub fn cases() -> Vec<Case> {
    let exited = |cause: Exit| SimulatorEvent::ProcessExited { cause };
    vec![
        violates("no-panic", "panicked", "a task panics", |run| {
            let message = "called `Result::unwrap()` on an `Err` value".into();
            run.simulator(2, exited(Exit::Panicked { message, location: "node/src/store/snapshot.rs:227:9".into() }));
        }),
        passes("no-panic", "processes are killed and stopped", |run| {
            run.kill(1).start(1).simulator(2, exited(Exit::Stopped));
        }),
        violates("no-crash-loop", "crash-loop", "a process without disk faults keeps ending", |run| {
            run.kill(2)
                .start(2)
                .simulator(2, exited(Exit::Killed))
                .simulator(2, SimulatorEvent::CrashLoop { restarts: 5 });
        }),
        passes("no-crash-loop", "the last incarnation met an injected error", |run| {
            run.start(2).simulator(2, failed_sync()).simulator(2, exited(Exit::Exited("the disk failed".into())));
            run.simulator(2, SimulatorEvent::CrashLoop { restarts: 5 });
        }),
        violates("no-crash-loop", "crash-loop", "only an earlier incarnation met an injected error", |run| {
            run.start(2).simulator(2, failed_sync()).simulator(2, exited(Exit::Exited("the disk failed".into())));
            run.start(2).simulator(2, exited(Exit::Killed)).simulator(2, SimulatorEvent::CrashLoop { restarts: 5 });
        }),
        passes("no-crash-loop", "the disk is full", |run| {
            run.simulator(2, SimulatorEvent::DiskFault { kind: "no-space".into(), path: "".into() });
            run.simulator(
                2,
                SimulatorEvent::DiskError {
                    op: "write".into(),
                    path: "db/1.log".into(),
                    kind: "storage-full".into(),
                    injected: true,
                },
            );
            run.simulator(2, exited(Exit::Exited("the disk is full".into())))
                .simulator(2, SimulatorEvent::CrashLoop { restarts: 5 });
        }),
        violates("errors-match-faults", "exit-without-fault", "a process exits without a disk fault", |run| {
            run.simulator(2, exited(Exit::Exited("sync failed".into())));
        }),
        passes("errors-match-faults", "a process exits because it does not read a format", |run| {
            let refused = lifecycle::Fact::FormatRefused {
                path: "engine/000007.blob".into(),
                format: "blob-header".into(),
                version: 3,
                release: "8.1.0".into(),
            };
            run.fact(2, refused).fact(2, lifecycle::Fact::Failed { store: 0, cause: "a header of version 3".into() });
            run.simulator(2, exited(Exit::Exited("a header of version 3".into())));
        }),
        violates("errors-match-faults", "corruption-without-fault", "a file without a fault is corrupt", |run| {
            run.simulator(2, SimulatorEvent::DiskFault { kind: "rot".into(), path: "db/000004.sst".into() });
            run.fact(2, engine::Fact::Corruption { path: "db/000007.sst".into(), detail: "checksum".into() });
        }),
        violates("errors-match-faults", "error-without-fault", "a write fails without a fault", |run| {
            run.simulator(
                2,
                SimulatorEvent::DiskError {
                    op: "write".into(),
                    path: "db/1.log".into(),
                    kind: "other".into(),
                    injected: false,
                },
            );
        }),
        passes("errors-match-faults", "the errors match the faults", |run| {
            run.simulator(
                1,
                SimulatorEvent::DiskError {
                    op: "open".into(),
                    path: "CURRENT".into(),
                    kind: "not-found".into(),
                    injected: false,
                },
            );
            run.simulator(2, SimulatorEvent::DiskFault { kind: "rot".into(), path: "db/000004.sst".into() });
            run.fact(2, engine::Fact::Corruption { path: "db/000004.sst".into(), detail: "checksum".into() });
            run.fact(2, lifecycle::Fact::Failed { store: 2, cause: "corrupt data".into() });
            run.simulator(2, exited(Exit::Exited("corrupt data".into())));
        }),
        violates("converges", "not-converged", "a region has no leader", |run| {
            let reasons = vec!["no leader: region 4".into(), "replicas differ: region 2".into()];
            run.simulator(0, SimulatorEvent::Healed {})
                .simulator(0, SimulatorEvent::ConvergeStarted {})
                .simulator(0, SimulatorEvent::ConvergeEnded { reasons });
        }),
        passes("converges", "the cluster converges", |run| {
            run.simulator(0, SimulatorEvent::Healed {}).simulator(0, SimulatorEvent::ConvergeStarted {});
            run.simulator(0, SimulatorEvent::ConvergeEnded { reasons: Vec::new() });
        }),
        violates("caches-keep-their-limits", "too-many-blocks", "the block cache never evicts", |run| {
            run.fact(1, engine::Fact::BlocksCached { bytes: 4097, capacity: 4096 });
        }),
        violates("caches-keep-their-limits", "too-many-regions", "the region cache never evicts", |run| {
            run.simulator(0, SimulatorEvent::Healed {});
            for round in 0..25 {
                run.fact(1, cache::Fact::MemoryUsed { bytes: 1100 + round, limit: 1000 });
            }
        }),
        passes(
            "caches-keep-their-limits",
            "a fault delays the cache, and snapshots keep an evicted region for a while",
            |run| {
                run.fact(1, engine::Fact::BlocksCached { bytes: 4096, capacity: 4096 });
                for _ in 0..60 {
                    run.fact(1, cache::Fact::MemoryUsed { bytes: 1100, limit: 1000 });
                }
                run.simulator(0, SimulatorEvent::Healed {});
                for round in 0..60 {
                    run.fact(
                        1,
                        cache::Fact::MemoryUsed { bytes: if round % 15 == 0 { 900 } else { 1100 }, limit: 1000 },
                    );
                }
            },
        ),
        violates("available-at-rest", "no-answer", "a write fails without any fault", |run| {
            run.simulator(0, SimulatorEvent::ConvergeEnded { reasons: Vec::new() });
            let write = run.invoke_write(10, &[("a", Some("x"), None)]);
            run.returned(write, OpOutcome::Failed { reason: "server-is-busy".into(), found: None });
        }),
        violates("available-at-rest", "slow-answer", "a region answers after five seconds", |run| {
            run.simulator(0, SimulatorEvent::ConvergeEnded { reasons: Vec::new() });
            let write = run.invoke_write(10, &[("a", Some("x"), None)]);
            run.wait_ms(5_000).returned(write, OpOutcome::Written { timestamp: 10 });
        }),
        violates("available-at-rest", "many-refusals", "a leader refuses most requests", |run| {
            run.simulator(0, SimulatorEvent::ConvergeEnded { reasons: Vec::new() });
            for _ in 0..50 {
                run.fact(1, raft::Fact::Refused { region: 1, peer: 11, reason: "server-is-busy".into() });
            }
            run.simulator(0, SimulatorEvent::AtRest {});
        }),
        passes("available-at-rest", "requests fail before the cluster has converged", |run| {
            let write = run.invoke_write(10, &[("a", Some("x"), None)]);
            run.returned(write, OpOutcome::Unknown);
            run.simulator(0, SimulatorEvent::ConvergeEnded { reasons: Vec::new() });
            run.fact(1, raft::Fact::Refused { region: 1, peer: 11, reason: "not-leader".into() });
            run.get("b", 0, None).simulator(0, SimulatorEvent::AtRest {});
        }),
    ]
}

fn failed_sync() -> SimulatorEvent {
    SimulatorEvent::DiskError { op: "sync".into(), path: "db/1.log".into(), kind: "other".into(), injected: true }
}
