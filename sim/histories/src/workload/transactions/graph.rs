//! The dependency graph between transactions.
//!
//! Some relations, such as "ended before the other began", link many transactions to many others. These edges pass
//! through *hubs*, which are nodes that are not transactions, so that the graph grows no faster than the history. An
//! edge into a hub carries the relation's kind, and the edges out of it carry none.

use std::collections::BTreeSet;

use super::{Analysis, table::NONE};
use crate::workload::anomaly::Span;

/// The second transaction writes a later version.
pub const WRITE_WRITE: u8 = 1;
/// The second transaction reads what the first one wrote.
pub const WRITE_READ: u8 = 2;
/// The first transaction reads an earlier version than the second one writes.
pub const READ_WRITE: u8 = 4;
/// One client ran both, in this order.
pub const PROCESS: u8 = 8;
/// The first one ended before the second one began. With another kind: real time shows the order of the versions.
pub const REAL_TIME: u8 = 16;

/// The first node must come before the second one.
#[derive(Clone, Copy)]
pub struct Edge {
    pub from: u32,
    pub to: u32,
    pub kinds: u8,
    /// The step of each of the two that shows it.
    pub steps: [u32; 2],
}

pub struct Graph {
    /// The nodes below this number are transactions.
    pub transactions: u32,
    pub nodes: u32,
    pub edges: Vec<Edge>,
}

impl Graph {
    pub fn new(transactions: usize) -> Self {
        Self { transactions: transactions as u32, nodes: transactions as u32, edges: Vec::new() }
    }

    fn hub(&mut self) -> u32 {
        self.nodes += 1;
        self.nodes - 1
    }

    fn add(&mut self, from: u32, to: u32, kinds: u8) {
        self.edges.push(Edge { from, to, kinds, steps: [NONE; 2] });
    }

    /// Adds the order of each client, or that of real time. A transaction without an answer precedes no other.
    pub fn add_order(
        &mut self,
        kind: u8,
        spans: &[Span],
        has_committed: impl Fn(usize) -> bool,
        is_confirmed: impl Fn(usize) -> bool,
    ) {
        if kind == 0 {
            return;
        }
        let mut events = Vec::new();
        for (id, span) in spans.iter().enumerate().filter(|(id, _)| has_committed(*id)) {
            let line = if kind == PROCESS { span.process } else { 0 };
            events.push((line, span.invoked.event, id as u32, false));
            events.extend(span.ended.filter(|_| is_confirmed(id)).map(|end| (line, end.event, id as u32, true)));
        }
        events.sort_unstable();
        for line in events.chunk_by(|one, other| one.0 == other.0) {
            // Ends that follow each other share a hub.
            let (mut last, mut is_open) = (None, false);
            for &(.., transaction, is_end) in line {
                if is_end && !is_open {
                    let hub = self.hub();
                    last.replace(hub).into_iter().for_each(|before| self.add(before, hub, 0));
                }
                is_open = is_end;
                match last {
                    Some(hub) if is_end => self.add(transaction, hub, kind),
                    Some(hub) => self.add(hub, transaction, 0),
                    None => {}
                }
            }
        }
    }
}

impl Analysis<'_> {
    /// Links the transactions of two steps, if they differ and have committed.
    pub(super) fn link(&mut self, first: u32, second: u32, kinds: u8) {
        let [from, to] = [first, second].map(|step| self.table.step(step).transaction);
        if from != to && self.is_committed[from as usize] && self.is_committed[to as usize] {
            self.graph.edges.push(Edge { from, to, kinds, steps: [first, second] });
        }
    }

    /// Links each read to each of the committed writes, all of which it has missed.
    pub(super) fn link_all(&mut self, reads: &[u32], writes: &[u32]) {
        if reads.len().min(writes.len()) <= 2 {
            return reads.iter().for_each(|read| writes.iter().for_each(|write| self.link(*read, *write, READ_WRITE)));
        }
        let table = self.table;
        let transaction = |step: &u32| table.step(*step).transaction;
        let writers: BTreeSet<u32> = writes.iter().map(transaction).collect();
        let hub = self.graph.hub();
        let into = |read: &u32| Edge { from: transaction(read), to: hub, kinds: READ_WRITE, steps: [*read, NONE] };
        let out = |write: &u32| Edge { from: hub, to: transaction(write), kinds: 0, steps: [NONE, *write] };
        let (mut updates, others): (Vec<u32>, Vec<u32>) =
            reads.iter().partition(|read| writers.contains(&transaction(read)));
        self.graph.edges.extend(others.iter().map(into).chain(writes.iter().map(out)));
        // The hub would lead a reader that also writes back to itself. Two such readers are a lost update already.
        updates.dedup_by_key(|read| transaction(read));
        self.link_all(&updates[..updates.len().min(2)], writes);
    }
}
