//! Checks that a peer acknowledges only durable entries, and that no restart loses them.
//!
//! The raft log reports which bytes of which file hold an entry, and the simulator knows whether
//! these bytes are durable. An append that conflicts replaces the entries from its first index on,
//! and with them their acknowledgements. So does a snapshot that conflicts. Entries that a snapshot
//! or a compaction covers may be missing in the log.
//!
//! The unsynced bytes of a killed process are still not durable in its next incarnation. After a
//! power loss, all remaining bytes are durable.
//!
//! If a store finds the state of a region but no log, the peer has lost all its entries, even if it
//! never starts.

use std::{collections::VecDeque, sync::Arc};

use failpoints::mark;
use node::{
    fact::{Fact, Mark, Text},
    raftlog::fact as raftlog,
    region::{PeerId, RegionId},
    store::fact::{raft, region},
};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation, log_ring::LogRing};
use crate::{
    event::{Body, Event, NodeId, SimulatorEvent, Topic},
    site::check as site,
};

pub const ACKNOWLEDGED_IS_DURABLE: CheckSpec<Store> = CheckSpec {
    name: "acknowledged-is-durable",
    family: "raft",
    class: Class::Safety,
    property: "A peer acknowledges only durable entries, and still has them after a restart.",
    source: "Ongaro's thesis, section 3.8; tikv#994; tikv#12045",
    topics: &[Topic::RaftLog, Topic::Appended, Topic::Raft, Topic::Acknowledged, Topic::Region, Topic::Disk],
    make: || Box::new(AcknowledgedIsDurable::default()),
};

/// The number of indexes for which the checker keeps the entries of a peer.
const KEPT_INDEXES: usize = 4096;

#[derive(Default)]
struct AcknowledgedIsDurable {
    peers: SortedVectorMap<(NodeId, PeerId), Peer>,
    acknowledged: u64,
}

struct Peer {
    /// Appends that were not durable when the checker last looked, by first index.
    pending: VecDeque<Append>,
    /// Term and digest of each entry as it was last written.
    written: LogRing<(u64, u64)>,
    /// The highest acknowledged index that no append has replaced.
    acknowledged: u64,
    /// The log has dropped the entries up to here, because a snapshot or the applied state covers
    /// them.
    covered: u64,
    /// The entries that the last recovery of the log found, with the incarnation.
    recovered: Option<(u32, Arc<[Mark]>)>,
}

struct Append {
    first: u64,
    /// The event.
    seq: u64,
    file: Text,
    end: u64,
}

impl Default for Peer {
    fn default() -> Peer {
        Peer {
            pending: VecDeque::new(),
            written: LogRing::new(KEPT_INDEXES),
            acknowledged: 0,
            covered: 0,
            recovered: None,
        }
    }
}

impl Peer {
    fn append(&mut self, seq: u64, marks: &[Mark], file: &Text, end: u64) {
        let Some(first) = marks.first().map(|mark| mark.index) else { return };
        self.acknowledged = self.acknowledged.min(first.saturating_sub(1));
        while self.pending.back().is_some_and(|append| append.first >= first) {
            self.pending.pop_back();
        }
        self.pending.push_back(Append { first, seq, file: file.clone(), end });
        if self.pending.len() > KEPT_INDEXES {
            self.pending.pop_front();
        }
        for mark in marks {
            if let Some(slot) = self.written.slot(mark.index) {
                *slot = Some((mark.term, mark.digest));
            }
        }
    }

    /// Notes that the log now begins after an entry. If the log had another entry there, all later
    /// ones conflict with the leader's log, and the peer may drop them.
    fn restart(&mut self, index: u64, term: u64, context: &CheckContext) {
        self.covered = self.covered.max(index);
        let before = self.written.slot(index).and_then(|slot| slot.replace((term, 0)));
        if before.is_some_and(|(other, _)| other != term) {
            mark!(context.marks(), site::SNAPSHOT_REPLACES_ACKNOWLEDGED_ENTRIES, self.acknowledged > index);
            self.acknowledged = self.acknowledged.min(index);
        }
    }

    /// The first append at or below `index` that is not durable.
    fn first_unsynced(&mut self, node: NodeId, index: u64, context: &CheckContext) -> Option<&Append> {
        while let Some(append) = self.pending.front().filter(|append| append.first <= index) {
            if context.files().covers(node, append.file.as_str(), append.end) == Some(false) {
                return self.pending.front();
            }
            self.pending.pop_front();
        }
        None
    }

    /// The first index above `covered` that was acknowledged and that the recovered log does not
    /// hold.
    fn lost(&self, incarnation: u32, covered: u64) -> Option<u64> {
        let marks = self
            .recovered
            .as_ref()
            .filter(|(recovered_by, _)| *recovered_by == incarnation)
            .map_or(&[][..], |(_, marks)| marks);
        let base = marks.first().map_or(u64::MAX, |mark| mark.index);
        (covered + 1..=self.acknowledged).find(|&index| {
            let Some(&(term, digest)) = self.written.get(index) else { return false };
            let found = index.checked_sub(base).and_then(|at| marks.get(at as usize));
            found.is_none_or(|mark| (mark.term, mark.digest) != (term, digest))
        })
    }
}

impl Check<Store> for AcknowledgedIsDurable {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let node = event.node;
        match &event.body {
            Body::Node(Fact::RaftLog(raftlog::Fact::Appended { peer, marks, file, end, .. })) => {
                self.peers.entry((node, *peer)).or_default().append(event.seq, &marks.0, file, *end);
                Ok(())
            }
            Body::Node(Fact::Raft(raft::Fact::Acknowledged { region, peer, index, .. })) => {
                self.acknowledged += 1;
                let state = self.peers.entry((node, *peer)).or_default();
                state.acknowledged = state.acknowledged.max(*index);
                let Some(append) = state.first_unsynced(node, *index, context) else { return Ok(()) };
                Err(acknowledged_before_durable(*region, *peer, *index, append))
            }
            Body::Node(Fact::RaftLog(raftlog::Fact::Recovered { peer, marks, .. })) => {
                let state = self.peers.entry((node, *peer)).or_default();
                state.recovered = Some((event.incarnation, marks.0.clone()));
                Ok(())
            }
            Body::Node(Fact::Raft(raft::Fact::PeerRecovered { region, peer, truncated_index, .. })) => {
                let Some(state) = self.peers.get_mut(&(node, *peer)) else { return Ok(()) };
                let lost = state.lost(event.incarnation, *truncated_index);
                let acknowledged = state.acknowledged;
                state.recovered = None;
                let Some(index) = lost else { return Ok(()) };
                let detail = format!(
                    "peer {peer} of region {region} restarts without entry {index}, but it had acknowledged entries up \
                     to {acknowledged}, and its state covers only entries up to {truncated_index}"
                );
                Err(Violation::new("acknowledged-entry-lost", detail))
            }
            Body::Node(Fact::RaftLog(raftlog::Fact::Compacted { peer, index, .. })) => {
                let state = self.peers.entry((node, *peer)).or_default();
                state.covered = state.covered.max(index.saturating_sub(1));
                Ok(())
            }
            Body::Node(Fact::RaftLog(raftlog::Fact::Restarted { peer, index, term, .. })) => {
                self.peers.entry((node, *peer)).or_default().restart(*index, *term, context);
                Ok(())
            }
            Body::Node(Fact::Region(region::Fact::StateRecovered { region, peer, state, .. }))
                if state.as_str() == "normal" =>
            {
                let Some(found) = self.peers.get(&(node, *peer)) else { return Ok(()) };
                if found.recovered.as_ref().is_some_and(|(incarnation, _)| *incarnation == event.incarnation) {
                    return Ok(());
                }
                let Some(index) = found.lost(event.incarnation, found.covered) else { return Ok(()) };
                let detail = format!(
                    "peer {peer} of region {} restarts without its log and loses entry {index}, but it had \
                     acknowledged entries up to {}",
                    region.id, found.acknowledged
                );
                Err(Violation::new("log-lost", detail))
            }
            Body::Node(Fact::Raft(raft::Fact::PeerDestroyed { peer, .. })) => {
                self.peers.remove(&(node, *peer));
                Ok(())
            }
            Body::Simulator(SimulatorEvent::DiskCrashed { .. }) => {
                self.peers.range_mut((node, 0)..=(node, u64::MAX)).for_each(|(_, state)| state.pending.clear());
                Ok(())
            }
            // A new file with this name has other bytes. If the store moved the entries, the next
            // recovery shows them.
            Body::Simulator(SimulatorEvent::FileRemoved { path }) => {
                let peers = self.peers.range_mut((node, 0)..=(node, u64::MAX));
                peers.for_each(|(_, state)| state.pending.retain(|append| append.file.as_str() != path.as_str()));
                Ok(())
            }
            Body::Simulator(SimulatorEvent::DiskWiped {}) => {
                self.peers.retain(|(other, _), _| *other != node);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn reached(&self) -> u64 {
        self.acknowledged
    }
}

fn acknowledged_before_durable(region: RegionId, peer: PeerId, index: u64, append: &Append) -> Box<Violation> {
    let detail = format!(
        "peer {peer} of region {region} acknowledges entries up to {index}, but the entries from {} on are not \
         synced",
        append.first
    );
    let why = "the store wrote these entries here, and has not synced them since";
    Violation::new("acknowledged-before-durable", detail).against(append.seq, why)
}
