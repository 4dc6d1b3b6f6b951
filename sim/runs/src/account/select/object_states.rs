//! Tracks the state of a system's objects, such as replicas, while the rows of an HTML report are built.
//!
//! A report omits most events, but must still show the correct state at each row. So the changes from omitted events
//! accumulate here, and are attached to the next row that is kept.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    account::{Subject, history::Thing},
    event::NodeId,
};

/// The current field values of all stateful objects in a run, such as replicas, and which of them changed since the
/// last row of the report.
#[derive(Default)]
pub(super) struct ObjectStates {
    /// The objects in order of first appearance. An object's ID is its index in this list.
    objects: Vec<Thing>,
    /// Each object's ID, keyed by its process and name.
    ids: BTreeMap<(NodeId, String), u32>,
    /// The current values, keyed by object ID and field name.
    values: BTreeMap<(u32, &'static str), String>,
    /// The keys in `values` that changed since the last call to `take_changes`.
    changed: BTreeSet<(u32, &'static str)>,
}

impl ObjectStates {
    /// Applies the field changes of one event, such as a replica's new role, to the objects of process `node`. An event
    /// without a process is attributed to process 0.
    pub(super) fn apply(&mut self, node: Option<NodeId>, subjects: &[Subject]) {
        let lane = node.unwrap_or(0);
        for Subject { name, fields } in subjects {
            if fields.is_empty() {
                continue;
            }
            let id = *self.ids.entry((lane, name.clone())).or_insert_with(|| {
                self.objects.push(Thing { lane, name: name.clone() });
                self.objects.len() as u32 - 1
            });

            for (field, value) in fields {
                let key = (id, *field);
                if self.values.get(&key) != Some(value) {
                    self.values.insert(key, value.clone());
                    self.changed.insert(key);
                }
            }
        }
    }

    /// Returns the fields that changed since the previous call, each as its object's ID, its name and its new value.
    pub(super) fn take_changes(&mut self) -> Vec<(u32, String, String)> {
        let changed = std::mem::take(&mut self.changed);
        changed.into_iter().map(|(id, field)| (id, field.to_owned(), self.values[&(id, field)].clone())).collect()
    }

    /// Returns all objects that were seen, indexed by the IDs that `take_changes` uses.
    pub(super) fn into_objects(self) -> Vec<Thing> {
        self.objects
    }
}
