//! Checks that a lease renewed by a commit starts no later than the time at which the leader appended the entry.
//!
//! A commit proves only that a quorum heard from the leader at some time after it proposed the entry. So the new lease
//! must start at or before the time at which the entry entered the leader's own log.

use std::ops::RangeInclusive;

use node::{
    env::Instant,
    fact::Fact,
    raftlog::fact as raftlog,
    region::{PeerId, RegionId},
    store::fact::raft,
};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::event::{Body, Event, NodeId, SimulatorEvent, Topic};

pub const LEASE_BEGINS_WITH_COMMIT: CheckSpec<Store> = CheckSpec {
    name: "lease-begins-with-commit",
    family: "lease",
    class: Class::Safety,
    property: "A lease that a committed entry renews does not begin after this entry was proposed.",
    source: "Ongaro's thesis, section 6.4.1",
    topics: &[Topic::Appended, Topic::Committed, Topic::Serving, Topic::Process, Topic::Clock],
    make: || Box::new(LeaseBeginsWithCommit::default()),
};

#[derive(Default)]
struct LeaseBeginsWithCommit {
    /// The entries that each peer has not committed yet.
    appended: SortedVectorMap<(NodeId, RegionId, PeerId), Vec<Written>>,
    /// The last commit of each process, and when its newest entry was written.
    committed: SortedVectorMap<NodeId, Commit>,
    judged: u64,
}

/// Entries by their indexes, and when they were written.
type Written = (RangeInclusive<u64>, u64);

struct Commit {
    seq: u64,
    region: RegionId,
    index: u64,
    written_ns: u64,
}

impl Check<Store> for LeaseBeginsWithCommit {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let node = event.node;
        match &event.body {
            Body::Node(Fact::RaftLog(raftlog::Fact::Appended { region, peer, marks, .. })) => {
                if let (Some(first), Some(last)) = (marks.0.first(), marks.0.last()) {
                    let indexes = first.index..=last.index;
                    let appended = self.appended.entry((node, *region, *peer)).or_default();
                    // They replace all entries from the first one on.
                    appended.retain(|(older, _)| older.end() < indexes.start());
                    appended.push((indexes, event.time_ns));
                }
            }
            Body::Node(Fact::Raft(raft::Fact::Committed { region, peer, index, .. })) => {
                let Some(appended) = self.appended.get_mut(&(node, *region, *peer)) else { return Ok(()) };
                let written = appended.iter().find(|(indexes, _)| indexes.contains(index));
                let written = written.map(|(_, written_ns)| *written_ns);
                appended.retain(|(indexes, _)| indexes.end() > index);
                if let Some(written_ns) = written {
                    let commit = Commit { seq: event.seq, region: *region, index: *index, written_ns };
                    self.committed.insert(node, commit);
                }
            }
            Body::Node(Fact::Raft(raft::Fact::LeaseRenewed { region, from, .. })) => {
                let Some(commit) = self.committed.remove(&node) else { return Ok(()) };
                if commit.seq + 1 != event.seq || commit.region != *region {
                    return Ok(());
                }
                // Without the simulator's report of this clock, nothing can be said.
                let Some(written) = context.local_time(node, commit.written_ns) else { return Ok(()) };
                self.judged += 1;
                return judge(*region, commit.index, *from, written);
            }
            Body::Simulator(SimulatorEvent::ProcessExited { .. } | SimulatorEvent::ClockChanged { .. }) => {
                self.appended.retain(|(other, ..), _| *other != node);
                self.committed.remove(&node);
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

fn judge(region: RegionId, index: u64, from: Instant, written: Instant) -> Judged {
    if from <= written {
        return Ok(());
    }
    let late_us = from.0.saturating_sub(written.0).div_ceil(1_000);
    let detail = format!(
        "the leader of region {region} counts its lease from {late_us} µs after it had written entry {index}, \
         which was committed just now"
    );
    Err(Violation::new("lease-begins-late", detail))
}
