//! Checks that no file of a snapshot is removed while the snapshot is in use.
//!
//! A snapshot is in use while the snapshot manager has registered it for sending or applying. The
//! simulator reports removed files. Temporary files do not count, and neither do files of a failed
//! attempt.

use node::{fact::Fact, store::fact::snapshot};
use sorted_vector_map::SortedVectorMap;

use harness::verdict::Class;

use super::{
    super::{Check, CheckContext, CheckSpec, Judged, Store, Violation},
    name::{self, Key},
};
use crate::event::{Body, Event, NodeId, SimulatorEvent, Topic};

pub const FILE_IN_USE_EXISTS: CheckSpec<Store> = CheckSpec {
    name: "file-in-use-exists",
    family: "snapshot",
    class: Class::Safety,
    property: "No file of a snapshot is removed while a store sends or applies the snapshot.",
    source: "tikv#2923, tikv#3129",
    topics: &[Topic::Snapshot, Topic::Disk, Topic::Process],
    make: || Box::new(FileInUseExists::default()),
};

#[derive(Default)]
struct FileInUseExists {
    /// The number of current uses of each snapshot. The flag says whether the store received it.
    uses: SortedVectorMap<(NodeId, Key, bool), i64>,
    judged: u64,
}

impl FileInUseExists {
    fn add(&mut self, node: NodeId, key: Key, received: bool, by: i64) {
        let uses = self.uses.entry((node, key, received)).or_default();
        *uses = (*uses + by).max(0);
    }
}

impl Check<Store> for FileInUseExists {
    fn on(&mut self, event: &Event, context: &CheckContext) -> Judged {
        let node = event.node;
        match &event.body {
            Body::Node(Fact::Snapshot(fact)) => match fact {
                snapshot::Fact::Registered { region, term, index, purpose } => match purpose.as_str() {
                    "sending" => self.add(node, (*region, *term, *index), false, 1),
                    "applying" => self.add(node, (*region, *term, *index), true, 1),
                    _ => {}
                },
                snapshot::Fact::Sent { region, term, index, .. }
                | snapshot::Fact::SendFailed { region, term, index, .. } => {
                    self.add(node, (*region, *term, *index), false, -1);
                }
                snapshot::Fact::Applied { region, term, index, .. }
                | snapshot::Fact::ApplyFailed { region, term, index, .. } => {
                    self.add(node, (*region, *term, *index), true, -1);
                }
                snapshot::Fact::Deregistered { region, term, index, purpose } => {
                    // The store may have reported the end of this use before. Other purposes do not
                    // change the number.
                    let (key, received) = ((*region, *term, *index), purpose.as_str() == "applying");
                    if matches!(purpose.as_str(), "sending" | "applying") {
                        self.uses.remove(&(node, key, received));
                    }
                }
                _ => {}
            },
            Body::Simulator(SimulatorEvent::ProcessStarted { .. } | SimulatorEvent::ProcessExited { .. }) => {
                self.uses.retain(|(other, ..), _| *other != node);
            }
            Body::Simulator(SimulatorEvent::FileRemoved { path }) => {
                let Some(name) = name::parse(path.as_str()).filter(|name| !name.temporary) else { return Ok(()) };
                self.judged += 1;
                if self.uses.get(&(node, name.key, name.received)).is_some_and(|uses| *uses > 0) {
                    let what = if name.received { "applied" } else { "sent" };
                    let detail =
                        format!("{} removes {path} while the snapshot is being {what}", context.node_name(node));
                    return Err(Violation::new("removed-in-use", detail).at(what));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> u64 {
        self.judged
    }
}
