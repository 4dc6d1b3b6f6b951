//! Checker test cases for consensus, raft logs and leases.

use bytes::Bytes;
use node::{
    env::Instant,
    fact::{Mark, Marks},
    raftlog::fact as raftlog,
    store::fact::{apply, raft},
};
use scenarios::event::SimulatorEvent;

use super::{
    Case, passes,
    run_builder::{RunBuilder, put, region},
    violates,
};

const LOG: &str = "raft/1.log";

fn hard_state(run: &mut RunBuilder, term: u64, vote: u64, commit: u64, end: u64) {
    run.fact(2, raftlog::Fact::HardStateWritten { region: 1, peer: 12, term, vote, commit, file: LOG.into(), end });
}

/// A snapshot replaces the log.
fn log_restarted(run: &mut RunBuilder, index: u64, term: u64) {
    run.fact(2, raftlog::Fact::Restarted { region: 1, peer: 12, index, term, file: LOG.into(), end: 140 });
}

fn vote(run: &mut RunBuilder, term: u64, to: u64) {
    run.fact(2, raft::Fact::VoteSent { region: 1, peer: 12, term, to });
}

fn lease(run: &mut RunBuilder, node: u16, term: u64, ms: u64) {
    let from = Instant(run.next_ns());
    let until = Instant(run.next_ns() + ms * 1_000_000);
    run.fact(node, raft::Fact::LeaseRenewed { region: 1, peer: 10 + u64::from(node), term, from, until });
}

/// A peer serves a read.
fn read_by(run: &mut RunBuilder, node: u16, by: &'static str) {
    let peer = 10 + u64::from(node);
    run.fact(node, raft::Fact::ReadServed { region: 1, peer, term: 6, by: by.into(), applied: 5 });
}

pub fn cases() -> Vec<Case> {
    let mut all = elections();
    all.extend(logs());
    all.extend(durability());
    all.extend(leases());
    all
}

fn elections() -> Vec<Case> {
    vec![
        violates("election-safety", "two-leaders", "two peers win the same term", |run| {
            run.elected(1, 6, 5).elected(2, 6, 5);
        }),
        passes("election-safety", "peers win other terms and regions", |run| {
            run.elected(1, 6, 5).elected(2, 7, 5);
            run.fact(3, raft::Fact::Elected { region: 2, peer: 23, term: 6, last_index: 5, last_term: 5 });
        }),
        violates("leader-completeness", "committed-entry-missing", "a new leader lacks a committed entry", |run| {
            run.elected(1, 6, 5).committed(1, 6, 9).elected(2, 7, 8);
        }),
        passes("leader-completeness", "a candidate of an old term wins late", |run| {
            run.elected(1, 6, 5).committed(1, 6, 9).elected(3, 8, 9).committed(3, 8, 12);
            // It got its votes before any peer learned of term 8.
            run.elected(2, 7, 9);
        }),
        violates("commit-has-majority", "committed-without-majority", "a leader commits an entry of its own", |run| {
            run.bootstrapped().acknowledged(1, 6, 9).acknowledged(2, 5, 9).committed(1, 6, 9);
        }),
        passes("commit-has-majority", "a majority has the entry, and others learn of it later", |run| {
            run.bootstrapped().log_file(1, LOG).log_file(2, LOG);
            run.acknowledged(1, 6, 9).acknowledged(2, 6, 9).committed(1, 6, 9).committed(2, 7, 9);
        }),
        passes("commit-has-majority", "a leader commits an entry and learns of a later term in one turn", |run| {
            run.bootstrapped().log_file(1, LOG).log_file(2, LOG);
            run.acknowledged(1, 6, 9).acknowledged(2, 6, 9).acknowledged(2, 7, 10).committed(1, 7, 9);
        }),
        passes("commit-has-majority", "a paused leader counts an acknowledgement two terms later", |run| {
            run.bootstrapped().log_file(1, LOG).log_file(2, LOG);
            run.acknowledged(2, 6, 9).acknowledged(2, 7, 10).acknowledged(2, 8, 11);
            run.acknowledged(1, 6, 9).committed(1, 8, 9);
        }),
        violates("state-machine-safety", "entries-differ", "two peers apply different commands", |run| {
            run.applied(1, 6, 6, put(1, "a", 10, Some("x"))).applied(2, 6, 6, put(1, "a", 11, Some("y")));
        }),
        violates("state-machine-safety", "entries-differ", "two peers apply entries of different terms", |run| {
            run.applied(1, 6, 6, Bytes::new()).applied(2, 6, 7, Bytes::new());
        }),
        passes("state-machine-safety", "a restarted peer applies an entry again", |run| {
            run.applied(1, 6, 6, Bytes::new()).applied(2, 6, 6, Bytes::new());
            run.applied(1, 7, 6, put(1, "a", 10, Some("x")));
            run.crash(1).start(1).applied(1, 7, 6, put(1, "a", 10, Some("x")));
        }),
    ]
}

fn logs() -> Vec<Case> {
    let append = |run: &mut RunBuilder, node: u16, marks: &[(u64, u64, u64)]| {
        let marks = Marks(marks.iter().map(|&(index, term, digest)| Mark { index, term, digest }).collect());
        let peer = 10 + u64::from(node);
        run.fact(node, raftlog::Fact::Appended { region: 1, peer, marks, file: LOG.into(), end: 100 });
    };
    vec![
        violates("log-matching", "entries-differ", "two entries with the same index and term differ", move |run| {
            append(run, 1, &[(6, 6, 1), (7, 6, 2)]);
            append(run, 2, &[(6, 6, 1), (7, 6, 3)]);
        }),
        violates("log-matching", "predecessors-differ", "the entries before two equal entries differ", move |run| {
            append(run, 1, &[(6, 6, 1), (7, 8, 2)]);
            append(run, 2, &[(6, 7, 9), (7, 8, 2)]);
        }),
        violates(
            "log-matching",
            "entries-differ",
            "a restarted leader replaces an entry that it has sent",
            move |run| {
                append(run, 1, &[(6, 6, 1), (7, 7, 2)]);
                append(run, 2, &[(6, 6, 1), (7, 7, 2)]);
                run.crash(1).start(1).fact(1, raftlog::Fact::Opened { regions: 1, records: 1, torn: 100 });
                append(run, 1, &[(7, 7, 3)]);
            },
        ),
        passes("log-matching", "a power loss takes an entry that no other peer has", move |run| {
            append(run, 1, &[(6, 6, 1), (7, 7, 2)]);
            append(run, 2, &[(6, 6, 1)]);
            run.crash(1).start(1).fact(1, raftlog::Fact::Opened { regions: 1, records: 1, torn: 100 });
            append(run, 1, &[(7, 7, 3)]);
        }),
        passes("log-matching", "a peer replaces conflicting entries", move |run| {
            append(run, 1, &[(6, 6, 1), (7, 6, 2)]);
            append(run, 2, &[(6, 6, 1), (7, 7, 3), (8, 7, 4)]);
            append(run, 1, &[(7, 7, 3), (8, 7, 4)]);
            run.fact(
                3,
                raftlog::Fact::Recovered {
                    region: 1,
                    peer: 13,
                    first: 7,
                    marks: Marks([Mark { index: 7, term: 7, digest: 3 }].into()),
                    term: 7,
                    vote: 0,
                    commit: 6,
                },
            );
        }),
        violates("commit-and-apply-monotone", "commit-went-back", "the commit index goes back", |run| {
            run.committed(1, 6, 9).committed(1, 6, 8);
        }),
        violates("commit-and-apply-monotone", "applied-before-commit", "an applied entry is not committed", |run| {
            run.committed(1, 6, 6).applied(1, 6, 6, Bytes::new()).applied(1, 7, 6, Bytes::new());
        }),
        violates("commit-and-apply-monotone", "resumed-below-durable", "a restart loses a synced index", |run| {
            run.committed(1, 6, 9).applied(1, 6, 6, Bytes::new());
            run.fact(1, apply::Fact::Persisted { region: 1, peer: 11, index: 8, synced: true });
            run.crash(1).start(1).peer_recovered(1, 7, (5, 5), (9, 6));
        }),
        passes("commit-and-apply-monotone", "a restart loses the unsynced applied index", |run| {
            run.committed(1, 6, 9);
            run.fact(1, apply::Fact::Persisted { region: 1, peer: 11, index: 7, synced: true });
            run.fact(1, apply::Fact::Persisted { region: 1, peer: 11, index: 9, synced: false });
            run.crash(1).start(1).peer_recovered(1, 7, (5, 5), (9, 6)).committed(1, 6, 8);
            run.applied(1, 8, 6, Bytes::new());
            run.snapshot_applied(1, 6, 20).committed(1, 6, 21).applied(1, 21, 6, Bytes::new());
        }),
        passes("commit-and-apply-monotone", "a peer restarts while it applies a snapshot", |run| {
            run.fact(1, apply::Fact::Persisted { region: 1, peer: 11, index: 7, synced: true });
            run.crash(1).start(1).state_recovered(1, &region(1, "", "", 1), "applying", 6, 20);
            run.peer_recovered(1, 0, (20, 6), (20, 6));
        }),
        violates("apply-once", "applied-again", "a peer applies an entry twice", |run| {
            run.applied(1, 6, 6, Bytes::new()).applied(1, 6, 6, Bytes::new());
        }),
        violates("apply-once", "applied-out-of-order", "a peer skips an entry", |run| {
            run.applied(1, 6, 6, Bytes::new()).applied(1, 8, 6, Bytes::new());
        }),
        passes("apply-once", "a peer continues after a snapshot and after a restart", |run| {
            run.applied(1, 6, 6, Bytes::new()).snapshot_applied(1, 6, 20).committed(1, 6, 21);
            run.applied(1, 21, 6, Bytes::new());
            run.crash(1).start(1).peer_recovered(1, 20, (20, 6), (21, 6)).committed(1, 6, 21);
            run.applied(1, 21, 6, Bytes::new());
        }),
        violates("hard-state-monotone", "term-went-back", "the term goes back", |run| {
            hard_state(run, 7, 11, 5, 40);
            hard_state(run, 6, 0, 5, 80);
        }),
        violates("hard-state-monotone", "vote-changed", "the vote changes within a term", |run| {
            hard_state(run, 7, 11, 5, 40);
            hard_state(run, 7, 13, 5, 80);
        }),
        violates("hard-state-monotone", "commit-went-back", "the commit index goes back", |run| {
            hard_state(run, 7, 11, 8, 40);
            hard_state(run, 8, 0, 5, 80);
        }),
        passes("hard-state-monotone", "a power loss takes back the unsynced hard state", |run| {
            hard_state(run, 6, 0, 5, 40);
            hard_state(run, 6, 11, 5, 80);
            hard_state(run, 7, 13, 9, 120);
            run.crash(2).start(2);
            hard_state(run, 6, 11, 5, 80);
        }),
    ]
}

fn durability() -> Vec<Case> {
    vec![
        violates("acknowledged-is-durable", "acknowledged-before-durable", "the entries are not synced", |run| {
            run.log_file(2, LOG).appended(2, 6, 7, 6, 100).synced(2, LOG, 100).acknowledged(2, 6, 7);
            run.appended(2, 8, 9, 6, 200).synced(2, LOG, 150).acknowledged(2, 6, 9);
        }),
        violates("acknowledged-is-durable", "acknowledged-before-durable", "the file name is not durable", |run| {
            run.created(2, LOG).appended(2, 6, 7, 6, 100).synced(2, LOG, 100).acknowledged(2, 6, 7);
        }),
        violates("acknowledged-is-durable", "acknowledged-before-durable", "a kill leaves unsynced entries", |run| {
            run.log_file(2, LOG).appended(2, 6, 7, 6, 100).kill(2).start(2).log_recovered(2, 6, 7, 6);
            run.peer_recovered(2, 5, (5, 5), (7, 6)).acknowledged(2, 6, 7);
        }),
        violates("acknowledged-is-durable", "acknowledged-entry-lost", "a restarted peer lacks an entry", |run| {
            run.log_file(2, LOG).appended(2, 6, 9, 6, 100).synced(2, LOG, 100).acknowledged(2, 6, 9);
            run.crash(2).start(2).log_recovered(2, 6, 8, 6).peer_recovered(2, 5, (5, 5), (8, 6));
        }),
        violates("acknowledged-is-durable", "acknowledged-entry-lost", "the new snapshot is not durable", |run| {
            run.log_file(2, LOG).appended(2, 6, 9, 6, 100).synced(2, LOG, 100).acknowledged(2, 6, 9);
            run.fact(2, raftlog::Fact::Cleared { region: 1, peer: 12 });
            run.crash(2).start(2).peer_recovered(2, 5, (5, 5), (5, 5));
        }),
        violates("acknowledged-is-durable", "log-lost", "a store finds the region but no log", |run| {
            run.log_file(2, LOG).appended(2, 6, 9, 6, 100).synced(2, LOG, 100).acknowledged(2, 6, 9);
            run.kill(2).start(2).state_recovered(2, &region(1, "", "", 1), "normal", 0, 0);
        }),
        violates("acknowledged-is-durable", "acknowledged-entry-lost", "a removed file had an entry", |run| {
            run.log_file(2, LOG).appended(2, 6, 9, 6, 100).synced(2, LOG, 100).acknowledged(2, 6, 9);
            run.kill(2).start(2).removed(2, LOG).log_file(2, LOG).log_recovered(2, 6, 8, 6);
            run.peer_recovered(2, 5, (5, 5), (8, 6));
        }),
        passes("acknowledged-is-durable", "the entries move to a new, shorter file", |run| {
            run.log_file(2, LOG).appended(2, 6, 9, 6, 100).kill(2).start(2);
            run.removed(2, LOG).log_file(2, LOG).synced(2, LOG, 60).log_recovered(2, 6, 9, 6);
            run.peer_recovered(2, 5, (5, 5), (9, 6))
                .appended(2, 10, 10, 6, 80)
                .synced(2, LOG, 80)
                .acknowledged(2, 6, 10);
        }),
        passes("acknowledged-is-durable", "a snapshot conflicts with acknowledged entries", |run| {
            run.log_file(2, LOG).appended(2, 6, 9, 6, 100).synced(2, LOG, 100).acknowledged(2, 6, 9);
            log_restarted(run, 7, 7);
            run.crash(2).start(2).peer_recovered(2, 7, (7, 7), (7, 7));
        }),
        violates("acknowledged-is-durable", "acknowledged-entry-lost", "a restart drops newer entries", |run| {
            run.log_file(2, LOG).appended(2, 6, 9, 6, 100).synced(2, LOG, 100).acknowledged(2, 6, 9);
            log_restarted(run, 7, 7);
            run.appended(2, 8, 9, 7, 200).synced(2, LOG, 200).acknowledged(2, 7, 9).crash(2).start(2);
            log_restarted(run, 7, 7);
            run.peer_recovered(2, 7, (7, 7), (7, 7));
        }),
        passes("acknowledged-is-durable", "a snapshot covers all acknowledged entries", |run| {
            run.log_file(2, LOG).appended(2, 6, 9, 6, 100).synced(2, LOG, 100).acknowledged(2, 6, 9);
            log_restarted(run, 50, 7);
            run.crash(2).start(2).state_recovered(2, &region(1, "", "", 1), "normal", 0, 0);
        }),
        passes("acknowledged-is-durable", "a new leader replaces entries, and compaction drops others", |run| {
            run.log_file(2, LOG).appended(2, 6, 9, 6, 100).synced(2, LOG, 100).acknowledged(2, 6, 9);
            // A new leader replaces entries 8 and 9, and the power fails before the sync.
            run.appended(2, 8, 8, 7, 200).crash(2).start(2).log_recovered(2, 6, 9, 6);
            run.peer_recovered(2, 5, (5, 5), (9, 6));
            run.appended(2, 8, 8, 7, 200).synced(2, LOG, 200).acknowledged(2, 7, 8);
            run.fact(2, raftlog::Fact::Compacted { region: 1, peer: 12, index: 8 });
            run.crash(2).start(2).log_recovered(2, 8, 8, 7).peer_recovered(2, 7, (7, 6), (8, 7));
        }),
        passes("acknowledged-is-durable", "entries go to the next segment, and a snapshot follows", |run| {
            run.log_file(2, LOG).appended(2, 6, 9, 6, 100).synced(2, LOG, 100).acknowledged(2, 6, 9);
            let marks = Marks([Mark { index: 10, term: 6, digest: 1006 }].into());
            run.log_file(2, "raft/2.log");
            run.fact(2, raftlog::Fact::Appended { region: 1, peer: 12, marks, file: "raft/2.log".into(), end: 30 });
            // The peer acknowledges old entries again while the new one waits for its sync.
            run.acknowledged(2, 6, 9).synced(2, "raft/2.log", 30).acknowledged(2, 6, 10);
            run.snapshot_applied(2, 7, 50).acknowledged(2, 7, 50);
            run.crash(2).start(2).peer_recovered(2, 50, (50, 7), (50, 7));
        }),
        violates("votes-durable", "vote-not-durable", "a peer sends a vote that is not synced", |run| {
            run.log_file(2, LOG);
            hard_state(run, 7, 11, 5, 40);
            vote(run, 7, 11);
        }),
        violates("votes-durable", "vote-not-durable", "no write of the vote is synced", |run| {
            run.log_file(2, LOG);
            hard_state(run, 7, 11, 5, 40);
            hard_state(run, 7, 11, 6, 80);
            vote(run, 7, 11);
        }),
        passes("votes-durable", "a second write, for the commit index, is not synced", |run| {
            run.log_file(2, LOG);
            hard_state(run, 7, 11, 5, 40);
            run.synced(2, LOG, 40);
            vote(run, 7, 11);
            hard_state(run, 7, 11, 6, 80);
            vote(run, 7, 11);
        }),
        violates("votes-durable", "vote-not-written", "the written vote is for another candidate", |run| {
            run.log_file(2, LOG);
            hard_state(run, 7, 11, 5, 40);
            run.synced(2, LOG, 40);
            vote(run, 7, 13);
        }),
        violates("votes-durable", "vote-not-written", "the other vote comes before a later term", |run| {
            run.log_file(2, LOG);
            hard_state(run, 7, 11, 5, 40);
            hard_state(run, 9, 0, 5, 80);
            run.synced(2, LOG, 80);
            vote(run, 7, 13);
        }),
        violates("votes-durable", "vote-not-durable", "the later term is not synced", |run| {
            run.log_file(2, LOG);
            hard_state(run, 7, 0, 5, 40);
            run.synced(2, LOG, 40);
            hard_state(run, 9, 0, 5, 80);
            vote(run, 7, 11);
        }),
        passes("votes-durable", "the later term is synced", |run| {
            run.log_file(2, LOG);
            hard_state(run, 7, 0, 5, 40);
            run.synced(2, LOG, 40);
            hard_state(run, 9, 0, 5, 80);
            run.synced(2, LOG, 80);
            vote(run, 7, 11);
        }),
        violates("votes-durable", "vote-forgotten", "a restarted peer forgets its vote", |run| {
            run.log_file(2, LOG);
            hard_state(run, 7, 11, 5, 40);
            run.synced(2, LOG, 40);
            vote(run, 7, 11);
            run.crash(2).start(2).peer_recovered(2, 5, (5, 5), (6, 6));
        }),
        passes("votes-durable", "one write contains the votes of two terms", |run| {
            run.log_file(2, LOG);
            hard_state(run, 7, 11, 5, 40);
            hard_state(run, 8, 11, 5, 40);
            run.synced(2, LOG, 40);
            vote(run, 7, 11);
            vote(run, 8, 11);
        }),
        passes("votes-durable", "a restarted peer knows its synced vote", |run| {
            run.log_file(2, LOG);
            hard_state(run, 7, 11, 5, 40);
            run.synced(2, LOG, 40);
            vote(run, 7, 11);
            hard_state(run, 8, 0, 5, 80);
            run.crash(2).start(2);
            run.fact(
                2,
                raft::Fact::PeerRecovered {
                    region: 1,
                    peer: 12,
                    term: 7,
                    vote: 11,
                    commit: 5,
                    applied: 5,
                    truncated_index: 5,
                    truncated_term: 5,
                    last_index: 5,
                    last_term: 5,
                },
            );
        }),
    ]
}

/// The cluster has converged, and a leader commits four entries.
fn leads_at_rest(run: &mut RunBuilder) {
    run.fact(1, raft::Fact::RoleChanged { region: 1, peer: 11, term: 6, role: "leader".into() });
    run.simulator(0, SimulatorEvent::ConvergeEnded { reasons: Vec::new() });
    for index in 6..10 {
        run.committed(1, 6, index);
    }
}

/// A read waits for apply. The leader serves a read, revokes its lease, and serves another one after `wait_ms`.
fn overtaken(run: &mut RunBuilder, wait_ms: u64) {
    lease(run, 1, 6, 500);
    run.fact(1, raft::Fact::LeaseReadWaits { region: 1, peer: 11, index: 5 });
    read_by(run, 1, "lease");
    run.fact(1, raft::Fact::LeaseRevoked { region: 1, peer: 11, term: 6, reason: "transfer".into() });
    read_by(run.wait_ms(wait_ms), 1, "lease");
}

fn leases() -> Vec<Case> {
    vec![
        violates("one-lease", "two-leases", "a second leader gets a lease too early", |run| {
            lease(run, 1, 6, 500);
            run.wait_ms(100).elected(2, 7, 5);
            lease(run, 2, 7, 500);
        }),
        violates("one-lease", "two-leases", "the first lease lasts longer on a slow clock", |run| {
            // The clock runs at nine tenths of true time, so 500 ms last 555 ms.
            let true_ns = run.next_ns();
            run.simulator(1, SimulatorEvent::ClockChanged { true_ns, local_ns: true_ns, rate_ppm: -100_000 });
            lease(run, 1, 6, 500);
            run.wait_ms(530);
            lease(run, 2, 7, 500);
        }),
        violates("lease-covers-reads", "read-without-lease", "a leader has revoked its lease", |run| {
            lease(run, 1, 6, 500);
            run.fact(1, raft::Fact::LeaseRevoked { region: 1, peer: 11, term: 6, reason: "split".into() });
            read_by(run, 1, "lease");
        }),
        violates("lease-covers-reads", "read-after-lease", "a leader reads after the end of its lease", |run| {
            lease(run, 1, 6, 500);
            run.wait_ms(510);
            read_by(run, 1, "lease");
        }),
        passes("lease-covers-reads", "reads with a lease, and others without", |run| {
            lease(run, 1, 6, 500);
            run.wait_ms(400);
            read_by(run, 1, "lease");
            run.wait_ms(400);
            read_by(run, 1, "read-index");
            lease(run, 1, 6, 500);
            read_by(run, 1, "lease");
            run.fact(1, raft::Fact::LeaseReadWaits { region: 1, peer: 11, index: 5 });
            run.fact(1, raft::Fact::LeaseRevoked { region: 1, peer: 11, term: 6, reason: "transfer".into() });
            read_by(run, 1, "lease");
        }),
        passes("lease-covers-reads", "a new read overtakes one that has waited, and then the lease ends", |run| {
            overtaken(run, 0);
        }),
        violates("lease-covers-reads", "read-without-lease", "more reads follow the lease than have waited", |run| {
            overtaken(run, 0);
            read_by(run, 1, "lease");
        }),
        violates("lease-covers-reads", "read-without-lease", "the read that waited was served long ago", |run| {
            overtaken(run, 50);
        }),
        violates("lease-begins-with-commit", "lease-begins-late", "a lease counts from a later proposal", |run| {
            run.appended(1, 6, 8, 6, 40).wait_ms(20).committed(1, 6, 8);
            lease(run, 1, 6, 500);
        }),
        passes("lease-begins-with-commit", "a lease counts from the proposal, or a heartbeat renews it", |run| {
            let from = Instant(run.next_ns());
            let until = Instant(from.0 + 500_000_000);
            run.wait_ms(1).appended(1, 6, 8, 6, 40).wait_ms(20).committed(1, 6, 8);
            run.fact(1, raft::Fact::LeaseRenewed { region: 1, peer: 11, term: 6, from, until });
            run.appended(1, 9, 9, 6, 80).wait_ms(20).committed(1, 6, 9).acknowledged(1, 6, 9);
            lease(run, 1, 6, 500);
        }),
        violates("leases-used-at-rest", "no-lease", "a leader commits and gets no lease", |run| {
            leads_at_rest(run);
            run.simulator(0, SimulatorEvent::AtRest {});
        }),
        violates("leases-used-at-rest", "lease-unused", "all reads ask a quorum", |run| {
            leads_at_rest(run);
            lease(run, 1, 6, 500);
            lease(run, 1, 6, 500);
            (0..14).for_each(|_| read_by(run, 1, "read-index"));
            run.simulator(0, SimulatorEvent::AtRest {});
        }),
        passes("leases-used-at-rest", "a leader has tried to hand over", |run| {
            leads_at_rest(run);
            run.fact(1, raft::Fact::TransferStarted { region: 1, peer: 11, to: 12 });
            run.simulator(0, SimulatorEvent::AtRest {});
        }),
        passes("leases-used-at-rest", "a read has used the lease", |run| {
            leads_at_rest(run);
            lease(run, 1, 6, 500);
            lease(run, 1, 6, 500);
            (0..14).for_each(|_| read_by(run, 1, "read-index"));
            read_by(run, 1, "lease");
            run.simulator(0, SimulatorEvent::AtRest {});
        }),
        passes("one-lease", "the first lease ends, is revoked, or its process exits", |run| {
            lease(run, 1, 6, 500);
            run.wait_ms(500);
            lease(run, 2, 7, 500);
            run.fact(2, raft::Fact::LeaseRevoked { region: 1, peer: 12, term: 7, reason: "transfer".into() });
            lease(run, 3, 8, 500);
            run.kill(3);
            lease(run, 1, 9, 500);
            lease(run, 1, 9, 900);
        }),
    ]
}
