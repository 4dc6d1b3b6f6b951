//! Checks that the snapshot collector keeps a snapshot as long as a follower can use it.
//!
//! If the snapshot were deleted early, the leader would build and send it again, so the only symptom would be extra
//! disk and network traffic.

use harness::verdict::Class;
use node::{
    fact::Fact,
    region::RegionId,
    store::{
        fact::{apply, raft, region, snapshot},
        state::{INIT_INDEX, INIT_TERM},
    },
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::{
    check::snapshot::name::{self, Key},
    event::{Body, Event, NodeId, Topic},
    plan::{Knobs, knobs},
};

pub const USABLE_SNAPSHOTS_STAY: CheckSpec<Store> = CheckSpec {
    name: "usable-snapshots-stay",
    family: "snapshot",
    class: Class::Safety,
    property: "The collector deletes a snapshot only if it is old or the raft log has moved past it.",
    source: "TiKV's snapshot GC",
    topics: &[Topic::Snapshot, Topic::Serving, Topic::Applied, Topic::Region, Topic::Raft],
    make: || Box::new(UsableSnapshotsStay::default()),
};

#[derive(Default)]
struct UsableSnapshotsStay {
    /// When each store first began to build each snapshot, in true time.
    begun_ns: SortedVectorMap<(NodeId, Key), u64>,
    /// The regions whose raft log may have been compacted.
    compacted: SortedVectorSet<RegionId>,
    /// The index of the last snapshot that each store has received for a region.
    received: SortedVectorMap<(NodeId, RegionId), u64>,
    /// When each store first began to receive each snapshot, in true time.
    receiving_ns: SortedVectorMap<(NodeId, Key), u64>,
    /// The greatest term and the greatest index at which the raft log of a peer may begin.
    reached: SortedVectorMap<(NodeId, RegionId), (u64, u64)>,
    judged: u64,
}

impl Check<Store> for UsableSnapshotsStay {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let node = event.node;
        match &event.body {
            Body::Node(Fact::Raft(raft::Fact::Proposed { region, kind, .. })) if kind.as_str() == "compact-log" => {
                self.compacted.insert(*region);
            }
            Body::Node(
                Fact::Apply(apply::Fact::Applied { region, term, index, .. })
                | Fact::Raft(raft::Fact::PeerRecovered { region, truncated_term: term, truncated_index: index, .. }),
            ) => self.reach(node, (*region, *term, *index)),
            Body::Node(Fact::Region(region::Fact::StateWritten { region, term, index, .. })) => {
                self.reach(node, (region.id, *term, *index));
            }
            Body::Node(Fact::Snapshot(fact)) => match fact {
                snapshot::Fact::Receiving { region, term, index, .. } => {
                    self.receiving_ns.entry((node, (*region, *term, *index))).or_insert(event.time_ns);
                }
                snapshot::Fact::CollectWanted { region, term, index, reason, .. } if reason.as_str() != "leftover" => {
                    return self.wants_to_remove((*region, *term, *index), event, context);
                }
                snapshot::Fact::Generating { region, term, index, .. } => {
                    self.begun_ns.entry((node, (*region, *term, *index))).or_insert(event.time_ns);
                }
                // A received snapshot replaces the log.
                snapshot::Fact::Received { region, index, .. } => {
                    if self.has_built(node, *region) {
                        self.compacted.insert(*region);
                    }
                    self.received.insert((node, *region), *index);
                }
                snapshot::Fact::RemovingFile { path, reason, .. }
                    if matches!(reason.as_str(), "stale" | "collected") =>
                {
                    return self.removing(path.as_str(), reason.as_str(), event, context);
                }
                _ => {}
            },
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}

impl UsableSnapshotsStay {
    fn has_built(&self, node: NodeId, region: RegionId) -> bool {
        self.begun_ns.range((node, (region, 0, 0))..=(node, (region, u64::MAX, u64::MAX))).next().is_some()
    }

    fn reach(&mut self, node: NodeId, (region, term, index): Key) {
        let reached = self.reached.entry((node, region)).or_default();
        *reached = (reached.0.max(term), reached.1.max(index));
    }

    /// Judges the decision about a received snapshot. The snapshot is usually still in use, and then stays.
    fn wants_to_remove(&mut self, key: Key, event: &Event, context: &CheckContext) -> Judged {
        let received = self.receiving_ns.get(&(event.node, key));
        let received = received.filter(|_| !self.begun_ns.contains_key(&(event.node, key)));
        let Some((begun_ns, knobs)) = received.zip(context.knobs()) else { return Ok(()) };
        self.judged += 1;
        let (region, term, index) = key;
        let reached = self.reached.get(&(event.node, region)).copied().unwrap_or_default();
        let is_passed = term < reached.0.max(INIT_TERM) || index <= reached.1.max(INIT_INDEX);
        if is_passed || is_old(event.time_ns - begun_ns, knobs) {
            return Ok(());
        }
        let detail = format!("the collector gives up the new snapshot of region {region} at index {index}");
        Err(Violation::new("received-in-vain", detail))
    }

    fn removing(&mut self, path: &str, reason: &str, event: &Event, context: &CheckContext) -> Judged {
        let Some(name) = name::parse(path).filter(|name| !name.received) else { return Ok(()) };
        let Some((begun_ns, knobs)) = self.begun_ns.get(&(event.node, name.key)).zip(context.knobs()) else {
            return Ok(());
        };
        self.judged += 1;
        let (age_ns, limit) = (event.time_ns - begun_ns, knobs.get(knobs::SNAPSHOT_GC_TIMEOUT));
        let (region, _, index) = name.key;
        // A destroyed peer's snapshot may be built only after the store's new peer has received a later one.
        let is_overtaken = self.received.get(&(event.node, region)).is_some_and(|received| *received > index);
        if is_old(age_ns, knobs) || (reason == "stale" && (self.compacted.contains(&region) || is_overtaken)) {
            return Ok(());
        }
        let detail = format!("{path} is removed as {reason} after {} ms, not {limit}", age_ns / 1_000_000);
        Err(Violation::new("removed-early", detail).at(reason))
    }
}

/// Whether a snapshot may be old by the clock of its store, which may run fast.
fn is_old(age_ns: u64, knobs: &Knobs) -> bool {
    2 * age_ns >= knobs.get(knobs::SNAPSHOT_GC_TIMEOUT).0
}
