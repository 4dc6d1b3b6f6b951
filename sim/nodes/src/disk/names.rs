//! The names on a disk: those that currently exist, and those that survive a crash.
//!
//! Syncing a directory makes its names durable. After a rename between two directories, syncing either one makes both
//! sides of the rename durable, as in a journaling file system. All other name changes stay in a pending list. A crash
//! applies some of them, in order.
//!
//! Not modelled: hard links, symbolic links, permissions, renames of directories.

use std::{collections::BTreeMap, sync::Arc};

use super::Inode;

/// A file or a directory.
#[derive(Clone)]
pub(crate) enum Node {
    File(Arc<Inode>),
    Dir,
}

impl Node {
    fn is(&self, other: &Node) -> bool {
        match (self, other) {
            (Node::File(a), Node::File(b)) => Arc::ptr_eq(a, b),
            (Node::Dir, Node::Dir) => true,
            _ => false,
        }
    }
}

/// A change of names.
pub(crate) enum Change {
    Create { path: Arc<str>, node: Node },
    Remove { path: Arc<str>, node: Node },
    Rename { from: Arc<str>, to: Arc<str>, node: Node },
}

/// Names and what they name.
pub(crate) type Tree = BTreeMap<Arc<str>, Node>;

/// The names on a disk. The root is the empty path and always exists.
#[derive(Default)]
pub(crate) struct Names {
    visible: Tree,
    durable: Tree,
    pending: Vec<(u64, Change)>,
    /// Grows with each change of `visible` or `durable`.
    version: u64,
}

/// Whether a name exists now, and whether a crash keeps it.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct NameStatus {
    pub(crate) visible: bool,
    pub(crate) durable: bool,
}

/// The directory of a path.
pub(crate) fn parent(path: &str) -> &str {
    path.bytes().rposition(|byte| byte == b'/').map_or("", |slash| &path[..slash])
}

/// Whether a path is relative, without empty parts, `.` and `..`.
pub(crate) fn is_valid(path: &str) -> bool {
    !path.contains('\0') && path.split('/').all(|part| !part.is_empty() && part != "." && part != "..")
}

fn is_dir(tree: &Tree, path: &str) -> bool {
    path.is_empty() || matches!(tree.get(path), Some(Node::Dir))
}

/// The names directly in a directory.
fn children<'a>(tree: &'a Tree, dir: &'a str) -> impl Iterator<Item = (&'a Arc<str>, &'a Node)> {
    let inside =
        move |path: &str| dir.is_empty() || (path.starts_with(dir) && path.as_bytes().get(dir.len()) == Some(&b'/'));
    let from: std::ops::Bound<&str> = std::ops::Bound::Excluded(dir);
    tree.range::<str, _>((from, std::ops::Bound::Unbounded))
        .take_while(move |(path, _)| dir.is_empty() || path.starts_with(dir))
        .filter(move |(path, _)| inside(path) && parent(path).len() == dir.len())
}

/// The names in a directory that differ between two trees, each with its new node, if it has one.
fn differences(old: &Tree, new: &Tree, dir: &str) -> Vec<(Arc<str>, Option<Node>)> {
    let mut old = children(old, dir).peekable();
    let mut differences = Vec::new();
    for (path, node) in children(new, dir) {
        while let Some((gone, _)) = old.next_if(|(other, _)| *other < path) {
            differences.push((gone.clone(), None));
        }
        if old.next_if(|(other, _)| *other == path).is_none_or(|(_, other)| !other.is(node)) {
            differences.push((path.clone(), Some(node.clone())));
        }
    }
    differences.extend(old.map(|(gone, _)| (gone.clone(), None)));
    differences
}

impl Names {
    pub(crate) fn get(&self, path: &str) -> Option<Node> {
        if path.is_empty() { Some(Node::Dir) } else { self.visible.get(path).cloned() }
    }

    pub(crate) fn is_visible(&self, path: &str) -> bool {
        path.is_empty() || self.visible.contains_key(path)
    }

    pub(crate) fn is_durable(&self, path: &str) -> bool {
        path.is_empty() || (self.durable.contains_key(path) && is_reachable(&self.durable, path))
    }

    /// Whether a name exists and is durable.
    pub(crate) fn status(&self, path: &str) -> NameStatus {
        NameStatus { visible: self.is_visible(path), durable: self.is_durable(path) }
    }

    /// The status of a name can change only together with this version.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    pub(crate) fn list(&self, dir: &str) -> Vec<String> {
        let skip = if dir.is_empty() { 0 } else { dir.len() + 1 };
        children(&self.visible, dir).map(|(path, _)| path[skip..].to_owned()).collect()
    }

    pub(crate) fn is_empty_dir(&self, dir: &str) -> bool {
        children(&self.visible, dir).next().is_none()
    }

    pub(crate) fn create(&mut self, sequence: u64, path: Arc<str>, node: Node) {
        self.version += 1;
        self.visible.insert(path.clone(), node.clone());
        self.pending.push((sequence, Change::Create { path, node }));
    }

    pub(crate) fn remove(&mut self, sequence: u64, path: &Arc<str>) {
        self.version += 1;
        if let Some(node) = self.visible.remove(path) {
            self.pending.push((sequence, Change::Remove { path: path.clone(), node }));
        }
    }

    pub(crate) fn rename(&mut self, sequence: u64, from: &Arc<str>, to: Arc<str>) {
        self.version += 1;
        if let Some(node) = self.visible.remove(from) {
            self.visible.insert(to.clone(), node.clone());
            self.pending.push((sequence, Change::Rename { from: from.clone(), to, node }));
        }
    }

    /// Makes the names in a directory durable.
    pub(crate) fn sync_dir(&mut self, dir: &str) {
        self.version += 1;
        // A rename into or out of this directory becomes durable in the other directory, too.
        let mut kept = Vec::new();
        let mut carried: Vec<(Arc<str>, Node)> = Vec::new();
        for (sequence, change) in self.pending.drain(..) {
            let touched = match &change {
                Change::Create { path, .. } | Change::Remove { path, .. } => parent(path) == dir,
                Change::Rename { from, to, node } => {
                    let touched = parent(from) == dir || parent(to) == dir;
                    if touched && parent(from) != parent(to) {
                        if self.durable.get(from).is_some_and(|durable| durable.is(node)) {
                            self.durable.remove(from);
                        }
                        carried.push((from.clone(), node.clone()));
                        if is_dir(&self.durable, parent(to)) {
                            self.durable.insert(to.clone(), node.clone());
                        }
                    }
                    touched
                }
            };
            if !touched {
                kept.push((sequence, change));
            }
        }
        kept.retain(|(_, change)| match change {
            Change::Create { path, node } => !carried.iter().any(|(from, moved)| from == path && moved.is(node)),
            _ => true,
        });
        self.pending = kept;
        for (path, node) in differences(&self.durable, &self.visible, dir) {
            match node {
                Some(node) => self.durable.insert(path, node),
                None => self.durable.remove(&path),
            };
        }
    }

    /// All files that exist or that a crash may bring back, in the order of their paths.
    pub(crate) fn files(&self) -> Vec<Arc<Inode>> {
        let mut files: Vec<Arc<Inode>> = Vec::new();
        for node in self.visible.values().chain(self.durable.values()) {
            if let Node::File(inode) = node
                && !files.iter().any(|known| Arc::ptr_eq(known, inode))
            {
                files.push(inode.clone());
            }
        }
        files
    }

    /// The number of the last pending change in a directory.
    pub(crate) fn last_change_in(&self, dir: &str) -> Option<u64> {
        let is_inside = |path: &Arc<str>| parent(path) == dir;
        let concerns = |change: &Change| match change {
            Change::Create { path, .. } | Change::Remove { path, .. } => is_inside(path),
            Change::Rename { from, to, .. } => is_inside(from) || is_inside(to),
        };
        self.pending.iter().rev().find(|(_, change)| concerns(change)).map(|(sequence, _)| *sequence)
    }

    /// The durable names.
    pub(crate) fn durable(&self) -> impl Iterator<Item = (&Arc<str>, &Node)> {
        self.durable.iter()
    }

    /// The changes that a crash may lose, with their numbers.
    pub(crate) fn pending(&self) -> &[(u64, Change)] {
        &self.pending
    }

    /// Only these names are left.
    pub(crate) fn replace(&mut self, names: Tree) {
        self.version += 1;
        self.pending.clear();
        self.durable.clone_from(&names);
        self.visible = names;
    }

    pub(crate) fn visible_paths(&self) -> Vec<Arc<str>> {
        self.visible.keys().cloned().collect()
    }

    pub(crate) fn durable_paths(&self) -> Vec<Arc<str>> {
        self.durable.keys().filter(|path| is_reachable(&self.durable, path)).cloned().collect()
    }
}

fn is_reachable(tree: &Tree, path: &str) -> bool {
    let dir = parent(path);
    dir.is_empty() || (is_dir(tree, dir) && is_reachable(tree, dir))
}
