//! Checker test cases for leases, votes and timestamps that violate their time bounds.

use node::{
    env::Instant,
    pd::fact as pd,
    store::fact::{lifecycle, raft},
};

use super::{Case, pair, run_builder::RunBuilder};

pub fn cases() -> Vec<Case> {
    let all = [
        pair("lease-begins-with-round", "lease-begins-late", |run, is_wrong| {
            let began_ns = confirmed_round(run);
            lease(run, began_ns + u64::from(is_wrong), 400);
        }),
        pair("lease-begins-with-round", "lease-not-earned", |run, is_wrong| {
            let began_ns = confirmed_round(run);
            lease(run, began_ns, 300);
            if is_wrong {
                lease(run, began_ns, 400);
            }
        }),
        // The shortest election timeout is 450 ms, and clocks may drift by 5 %.
        pair("lease-ends-before-votes", "lease-too-long", |run, is_wrong| {
            let began_ns = confirmed_round(run);
            lease(run, began_ns, if is_wrong { 408 } else { 407 });
        }),
        pair("lease-ends-before-votes", "vote-after-restart", |run, is_wrong| {
            restart(run).wait_ms(if is_wrong { 400 } else { 500 });
            vote(run);
        }),
        pair("lease-ends-before-votes", "vote-after-restart", |run, is_wrong| {
            let began_ns = confirmed_round(run);
            lease(run, began_ns, 1);
            restart(run);
            if !is_wrong {
                run.fact(2, raft::Fact::EmbargoWaived { region: 1, peer: 12, term: 7, to: 13 });
            }
            vote(run);
        }),
        pair("timestamps-grow", "above-saved-bound", |run, is_wrong| {
            run.fact(0, pd::Fact::TimestampsReserved { upto: 100 });
            run.invoke_write(100 + u64::from(is_wrong), &[("a", Some("1"), None)]);
        }),
    ];
    all.into_iter().flatten().collect()
}

/// A quorum confirms a round of store 1. Returns when the round began.
fn confirmed_round(run: &mut RunBuilder) -> u64 {
    let began_ns = run.next_ns();
    run.fact(1, raft::Fact::RoundBegun { region: 1, peer: 11, round: 1 }).wait_ms(20);
    run.fact(1, raft::Fact::RoundConfirmed { region: 1, peer: 11, round: 1 });
    began_ns
}

fn lease(run: &mut RunBuilder, from_ns: u64, ms: u64) {
    let (from, until) = (Instant(from_ns), Instant(from_ns + ms * 1_000_000));
    run.fact(1, raft::Fact::LeaseRenewed { region: 1, peer: 11, term: 6, from, until });
}

fn restart(run: &mut RunBuilder) -> &mut RunBuilder {
    run.kill(2).start(2).fact(2, lifecycle::Fact::Identified { store: 2 }).peer_recovered(2, 5, (5, 5), (5, 5))
}

/// Store 2 makes its vote durable and sends it.
fn vote(run: &mut RunBuilder) {
    let (region, peer, term, path) = (1, 12, 7, "raft/1.log");
    let (vote, commit, file, end) = (13, 5, path.into(), 40);
    run.log_file(2, path);
    run.fact(2, node::raftlog::fact::Fact::HardStateWritten { region, peer, term, vote, commit, file, end });
    run.synced(2, path, end).fact(2, raft::Fact::VoteSent { region, peer, term, to: vote });
}
