//! Tracks which bytes and file names are durable on each process's disk, based on the simulator's events.

use sorted_vector_map::SortedVectorMap;

use crate::event::{NodeId, SimulatorEvent};

#[derive(Default)]
pub struct Files {
    nodes: Vec<SortedVectorMap<Box<str>, File>>,
}

#[derive(Clone, Copy)]
struct File {
    /// The number of bytes that survive a power loss.
    durable: u64,
    /// The name survives a power loss.
    has_durable_name: bool,
}

impl Files {
    /// Whether the first `end` bytes of a file would survive a power loss now. `None` if the
    /// simulator has not reported this file.
    pub fn covers(&self, node: NodeId, path: &str, end: u64) -> Option<bool> {
        let file = self.nodes.get(usize::from(node))?.get(path)?;
        Some(file.has_durable_name && file.durable >= end)
    }

    pub(super) fn on(&mut self, node: NodeId, event: &SimulatorEvent) {
        let node = usize::from(node);
        if self.nodes.len() <= node {
            self.nodes.resize_with(node + 1, SortedVectorMap::new);
        }
        let files = &mut self.nodes[node];
        match event {
            SimulatorEvent::FileCreated { path } => {
                files.insert(path.as_str().into(), File { durable: 0, has_durable_name: false });
            }
            SimulatorEvent::FileSynced { path, durable } => match files.get_mut(path.as_str()) {
                Some(file) => file.durable = file.durable.max(*durable),
                // The file existed before the first event.
                None => drop(files.insert(path.as_str().into(), File { durable: *durable, has_durable_name: true })),
            },
            SimulatorEvent::FileTruncated { path, len } => {
                if let Some(file) = files.get_mut(path.as_str()) {
                    file.durable = file.durable.min(*len);
                }
            }
            SimulatorEvent::FileRemoved { path } => drop(files.remove(path.as_str())),
            SimulatorEvent::FileRenamed { from, to } => {
                let unknown = File { durable: u64::MAX, has_durable_name: false };
                let file = files.remove(from.as_str()).unwrap_or(unknown);
                files.insert(to.as_str().into(), File { has_durable_name: false, ..file });
            }
            SimulatorEvent::DirSynced { path } => {
                for (name, file) in files.iter_mut().filter(|(_, file)| !file.has_durable_name) {
                    file.has_durable_name = directory(name) == path.as_str();
                }
            }
            SimulatorEvent::DiskCrashed { kept, gone, back } => {
                for name in gone {
                    files.remove(name.as_str());
                }
                for name in back {
                    files.insert(name.as_str().into(), File { durable: u64::MAX, has_durable_name: true });
                }
                for left in kept {
                    files.insert(left.path.as_str().into(), File { durable: left.len, has_durable_name: true });
                }
                files.values_mut().for_each(|file| file.has_durable_name = true);
            }
            SimulatorEvent::DiskWiped {} => files.clear(),
            _ => {}
        }
    }
}

/// The directory of a path; empty for the root.
pub fn directory(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(directory, _)| directory)
}

/// The last part of a path.
pub fn file_name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}
