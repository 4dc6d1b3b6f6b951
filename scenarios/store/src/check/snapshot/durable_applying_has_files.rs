//! Checks that the files of a snapshot exist while the durable state of its peer is `Applying`.
//!
//! After a restart in this state, the store applies the snapshot again, and it cannot get the files
//! from anywhere else. The store reports the state, and the simulator reports the files. Every file
//! that existed when the store had received the snapshot must still exist. A state that a crash
//! lost does not count.

use node::{
    fact::Fact,
    store::fact::{region, snapshot},
};
use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use harness::verdict::Class;

use super::{
    super::{Check, CheckContext, CheckSpec, Judged, Store, Violation, context::files::file_name},
    name::{self, Key},
};
use crate::event::{Body, Event, NodeId, SimulatorEvent, Topic};

pub const DURABLE_APPLYING_HAS_FILES: CheckSpec<Store> = CheckSpec {
    name: "durable-applying-has-files",
    family: "snapshot",
    class: Class::Safety,
    property: "While the durable state of a peer is Applying, all files of the snapshot exist.",
    source: "tikv#11746",
    topics: &[Topic::Region, Topic::Snapshot, Topic::Disk, Topic::Process],
    make: || Box::new(DurableApplying::default()),
};

#[derive(Default)]
struct DurableApplying {
    stores: SortedVectorMap<NodeId, StoreView>,
    judged: u64,
}

#[derive(Default)]
struct StoreView {
    /// Existing files of received snapshots.
    files: SortedVectorMap<Key, SortedVectorSet<String>>,
    /// The files that each snapshot had when the store had received it.
    complete: SortedVectorMap<Key, SortedVectorSet<String>>,
    /// The events that removed files, by the name of the file.
    removed: SortedVectorMap<String, u64>,
    /// The snapshot that each region applies according to its state, with the event that said so.
    applying: SortedVectorMap<u64, (Key, u64)>,
}

impl StoreView {
    fn state(&mut self, seq: u64, region: u64, state: &str, term: u64, index: u64) {
        match state {
            "applying" => self.applying.insert(region, ((region, term, index), seq)),
            _ => self.applying.remove(&region),
        };
    }

    fn file_created(&mut self, path: &str) {
        if let Some(name) = name::parse(path).filter(|name| name.received && !name.temporary) {
            self.files.entry(name.key).or_default().insert(file_name(path).to_owned());
        }
    }

    /// Returns the snapshot that the removed file belongs to.
    fn file_removed(&mut self, seq: u64, path: &str) -> Option<Key> {
        let name = name::parse(path).filter(|name| name.received && !name.temporary)?;
        let has_existed = self.files.get_mut(&name.key)?.remove(file_name(path));
        has_existed.then(|| {
            self.removed.insert(file_name(path).to_owned(), seq);
            name.key
        })
    }
}

impl Check<Store> for DurableApplying {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let (name, seq) = (context.node_name(event.node), event.seq);
        let store = self.stores.entry(event.node).or_default();
        match &event.body {
            Body::Node(Fact::Region(region::Fact::StateWritten { region, state, index, term, .. })) => {
                self.judged += u64::from(state.as_str() == "applying");
                store.state(seq, region.id, state.as_str(), *term, *index);
            }
            Body::Node(Fact::Region(region::Fact::StateRecovered { region, state, index, term, .. })) => {
                store.state(seq, region.id, state.as_str(), *term, *index);
                let key = (region.id, *term, *index);
                if state.as_str() == "applying"
                    && let Some(complete) = store.complete.get(&key)
                {
                    self.judged += 1;
                    let missing =
                        complete.iter().find(|file| !store.files.get(&key).is_some_and(|has| has.contains(*file)));
                    if let Some(file) = missing {
                        let detail =
                            format!("{name} restarts, region {} is still Applying, but {file} is missing", region.id);
                        let violation = Violation::new("missing-after-restart", detail);
                        return Err(match store.removed.get(file) {
                            Some(removed) => violation.against(*removed, "the file disappears here"),
                            None => violation,
                        });
                    }
                }
            }
            Body::Node(Fact::Snapshot(snapshot::Fact::Received { region, term, index })) => {
                let key = (*region, *term, *index);
                if let Some(files) = store.files.get(&key) {
                    store.complete.insert(key, files.clone());
                }
            }
            Body::Simulator(SimulatorEvent::ProcessStarted { .. }) => store.applying.clear(),
            Body::Simulator(SimulatorEvent::FileCreated { path }) => store.file_created(path.as_str()),
            Body::Simulator(SimulatorEvent::FileRenamed { from, to }) => {
                store.file_removed(seq, from.as_str());
                store.file_created(to.as_str());
            }
            Body::Simulator(SimulatorEvent::FileRemoved { path }) => {
                let Some(key) = store.file_removed(seq, path.as_str()) else { return Ok(()) };
                if let Some((applied, since)) = store.applying.get(&key.0)
                    && *applied == key
                {
                    let detail = format!("{path} is removed on {name} while region {} applies this snapshot", key.0);
                    let why = "from here on, the durable state needs the files";
                    return Err(Violation::new("removed-while-applying", detail).against(*since, why));
                }
            }
            Body::Simulator(SimulatorEvent::DiskCrashed { gone, back, .. }) => {
                for path in gone {
                    store.file_removed(seq, path.as_str());
                }
                for path in back {
                    store.file_created(path.as_str());
                }
            }
            Body::Simulator(SimulatorEvent::DiskWiped {}) => *store = StoreView::default(),
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
