//! Checks that the collector keeps a generated snapshot while a follower can use it.
//!
//! The leader would build the snapshot again, so only its disk notices.

use std::collections::{BTreeMap, BTreeSet};

use harness::verdict::Class;
use node::{
    fact::Fact,
    region::RegionId,
    store::fact::{raft, snapshot},
};

use super::super::{Check, CheckContext, CheckSpec, Judged, Store, Violation};
use crate::{
    check::snapshot::name::{self, Key},
    event::{Body, Event, NodeId, Topic},
    plan::knobs,
};

pub const USABLE_SNAPSHOTS_STAY: CheckSpec<Store> = CheckSpec {
    name: "usable-snapshots-stay",
    family: "snapshot",
    class: Class::Safety,
    property: "The collector deletes a generated snapshot only if it is old or the raft log has moved past it.",
    source: "TiKV's snapshot GC",
    topics: &[Topic::Snapshot, Topic::Serving],
    make: || Box::new(UsableSnapshotsStay::default()),
};

#[derive(Default)]
struct UsableSnapshotsStay {
    /// When each store first began to build each snapshot, in true time.
    begun_ns: BTreeMap<(NodeId, Key), u64>,
    /// The regions whose raft log may have been compacted.
    compacted: BTreeSet<RegionId>,
    judged: u64,
}

impl Check<Store> for UsableSnapshotsStay {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let node = event.node;
        match &event.body {
            Body::Node(Fact::Raft(raft::Fact::Proposed { region, kind, .. })) if kind.as_str() == "compact-log" => {
                self.compacted.insert(*region);
            }
            Body::Node(Fact::Snapshot(fact)) => match fact {
                snapshot::Fact::Generating { region, term, index, .. } => {
                    self.begun_ns.entry((node, (*region, *term, *index))).or_insert(event.time_ns);
                }
                // A received snapshot replaces the log.
                snapshot::Fact::Received { region, .. } if self.has_built(node, *region) => {
                    self.compacted.insert(*region);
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

    fn removing(&mut self, path: &str, reason: &str, event: &Event, context: &CheckContext) -> Judged {
        let Some(name) = name::parse(path).filter(|name| !name.received) else { return Ok(()) };
        let Some((begun_ns, knobs)) = self.begun_ns.get(&(event.node, name.key)).zip(context.knobs()) else {
            return Ok(());
        };
        self.judged += 1;
        let (age_ns, limit) = (event.time_ns - begun_ns, knobs.get(knobs::SNAPSHOT_GC_TIMEOUT));
        // The clock of the store may run fast.
        if 2 * age_ns >= limit.0 || (reason == "stale" && self.compacted.contains(&name.key.0)) {
            return Ok(());
        }
        let detail = format!("{path} is removed as {reason} after {} ms, not {limit}", age_ns / 1_000_000);
        Err(Violation::new("removed-early", detail).at(reason))
    }
}
