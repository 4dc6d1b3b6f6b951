//! Remembers which nodes have answered during one check, so that its retries can skip them.

use std::collections::BTreeMap;

use super::World;

/// The nodes that have answered, each with the epoch in which it was asked.
#[derive(Default)]
pub struct Answers(BTreeMap<usize, Epoch>);

/// A period in which no server starts. A restart can change the data on any node, so it invalidates all answers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Epoch(u32);

impl Answers {
    /// Returns the current epoch. Call it before asking a node.
    pub fn epoch(world: &World<'_>) -> Epoch {
        Epoch(world.machines().nodes().map(|node| world.run().start_count(node)).sum())
    }

    /// Notes that a node answered a query from the epoch `asked`.
    pub fn add(&mut self, node: usize, asked: Epoch) {
        self.0.insert(node, asked);
    }

    /// Forgets a node's answer.
    pub fn remove(&mut self, node: usize) {
        self.0.remove(&node);
    }

    /// Whether a retry may rely on the node's earlier answer.
    pub fn is_valid(&self, world: &World<'_>, node: usize) -> bool {
        world.servers().is_up(node) && self.0.get(&node) == Some(&Self::epoch(world))
    }
}
