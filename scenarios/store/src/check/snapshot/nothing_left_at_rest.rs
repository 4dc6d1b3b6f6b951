//! Checks that snapshots leave nothing behind.
//!
//! The collector must not keep a snapshot for a use that has ended.
//!
//! When the run is at rest, there must be no temporary snapshot file and no registered snapshot.
//! The collector must have removed every received snapshot that was applied before its last two
//! runs. A generated snapshot may still wait until it is old enough. So may a received snapshot of a
//! region that has no peer on the store any more, because a message may be about to create the peer.
//! Such files come back if a store loses power before their removal is durable.

use failpoints::mark;
use node::{
    fact::Fact,
    store::fact::{raft, snapshot},
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use harness::verdict::Class;

use super::{
    super::{Check, CheckContext, CheckSpec, Judged, Store, Violation},
    name::{self, Key, Name},
};
use crate::{
    event::{Body, Event, NodeId, SimulatorEvent, Topic},
    site::check as site,
};

pub const NOTHING_LEFT_AT_REST: CheckSpec<Store> = CheckSpec {
    name: "nothing-left-at-rest",
    family: "snapshot",
    class: Class::Safety,
    property: "At rest, no temporary snapshot file, registered snapshot or applied snapshot is left.",
    source: "tikv#3129, tikv#3215",
    topics: &[Topic::Snapshot, Topic::Raft, Topic::Disk, Topic::Process, Topic::Plan],
    make: || Box::new(NothingLeft::default()),
};

#[derive(Default)]
struct NothingLeft {
    stores: SortedVectorMap<NodeId, StoreView>,
    rests: u64,
}

#[derive(Default)]
struct StoreView {
    files: SortedVectorMap<String, Name>,
    registered: SortedVectorMap<(Key, String), i64>,
    /// Snapshots whose use has ended since the collector last finished. Its runs never overlap, so only the current
    /// one can have listed them as used.
    released: SortedVectorSet<Key>,
    /// Applied snapshots, and how often the collector has run since.
    applied: SortedVectorMap<Key, u32>,
    alive: bool,
}

impl StoreView {
    fn left(&self) -> Option<(&'static str, String)> {
        if let Some(((key, purpose), _)) = self.registered.iter().find(|(_, count)| **count > 0) {
            return Some((
                "registration-left",
                format!(
                    "the snapshot of region {} with term {} and index {} is still registered for {purpose}",
                    key.0, key.1, key.2
                ),
            ));
        }
        if let Some((path, _)) = self.files.iter().find(|(_, name)| name.temporary) {
            return Some(("temporary-file-left", format!("the temporary file {path} is left")));
        }
        let old: SortedVectorSet<&Key> =
            self.applied.iter().filter(|(_, collections)| **collections >= 2).map(|(key, _)| key).collect();
        let (path, _) = self.files.iter().find(|(_, name)| name.received && old.contains(&name.key))?;
        Some((
            "applied-file-left",
            format!("{path} is left, but its snapshot was applied before the last two runs of the collector"),
        ))
    }
}

impl Check<Store> for NothingLeft {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        if let Body::Simulator(SimulatorEvent::AtRest {}) = &event.body {
            self.rests += 1;
            let left = self.stores.iter().filter(|(_, store)| store.alive);
            let Some((node, (rule, what))) =
                left.map(|(node, store)| (node, store.left())).find_map(|(n, l)| Some((n, l?)))
            else {
                return Ok(());
            };
            return Err(Violation::new(rule, format!("{}: {what}", context.node_name(*node))));
        }
        let store = self.stores.entry(event.node).or_default();
        match &event.body {
            Body::Node(Fact::Snapshot(fact)) => match fact {
                snapshot::Fact::Registered { region, term, index, purpose } => {
                    *store.registered.entry(((*region, *term, *index), purpose.as_str().to_owned())).or_default() += 1;
                }
                snapshot::Fact::Deregistered { region, term, index, purpose } => {
                    *store.registered.entry(((*region, *term, *index), purpose.as_str().to_owned())).or_default() -= 1;
                    store.released.insert((*region, *term, *index));
                }
                snapshot::Fact::CollectWanted { region, term, index, registered: true, .. } => {
                    let key = (*region, *term, *index);
                    let is_used = store.registered.iter().any(|((other, _), count)| *other == key && *count > 0);
                    if !is_used && !store.released.contains(&key) {
                        let detail = format!(
                            "{} keeps the snapshot of region {region} with term {term} and index {index} for a use \
                             that has ended",
                            context.node_name(event.node)
                        );
                        return Err(Violation::new("kept-without-use", detail));
                    }
                }
                snapshot::Fact::Applied { region, term, index, .. } => {
                    store.applied.insert((*region, *term, *index), 0);
                }
                snapshot::Fact::Received { region, term, index } => {
                    store.applied.remove(&(*region, *term, *index));
                }
                snapshot::Fact::Collected { .. } => {
                    store.applied.values_mut().for_each(|collections| *collections += 1);
                    store.released.clear();
                }
                _ => {}
            },
            Body::Node(Fact::Raft(raft::Fact::PeerDestroyed { region, .. })) => {
                let is_left =
                    |name: &Name| name.received && name.key.0 == *region && store.applied.contains_key(&name.key);
                mark!(context.marks(), site::APPLIED_SNAPSHOT_OUTLIVES_ITS_PEER, store.files.values().any(is_left));
                store.applied.retain(|key, _| key.0 != *region);
            }
            Body::Simulator(SimulatorEvent::ProcessStarted { .. }) => {
                store.alive = true;
                store.registered.clear();
            }
            Body::Simulator(SimulatorEvent::ProcessExited { .. }) => store.alive = false,
            Body::Simulator(SimulatorEvent::DiskWiped {}) => *store = StoreView::default(),
            Body::Simulator(SimulatorEvent::FileRemoved { path }) => {
                store.files.remove(path.as_str());
            }
            Body::Simulator(SimulatorEvent::FileCreated { path }) => store.file_created(path.as_str()),
            Body::Simulator(SimulatorEvent::FileRenamed { from, to }) => {
                store.files.remove(from.as_str());
                store.file_created(to.as_str());
            }
            Body::Simulator(SimulatorEvent::DiskCrashed { gone, back, .. }) => {
                store.files.retain(|path, _| gone.iter().all(|gone| gone.as_str() != path));
                back.iter().for_each(|path| store.file_created(path.as_str()));
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.rests
    }
}

impl StoreView {
    fn file_created(&mut self, path: &str) {
        if let Some(name) = name::parse(path) {
            self.files.insert(path.to_owned(), name);
        }
    }
}
