//! Compares register reads with the writes, and infers the dependencies between transactions.
//!
//! A read shows only one version, so the version order is only partly known. It follows from three rules. The absent
//! key comes first. A transaction writes a later version than the one that it read. And if the isolation level respects
//! real time, a write comes after those that ended before it began. The general problem is NP-complete, so this module
//! may miss anomalies, but every one that it reports is real.

use std::collections::BTreeMap;

use super::{
    Analysis, demands,
    graph::{READ_WRITE, REAL_TIME, WRITE_READ, WRITE_WRITE},
    own::Update,
    table::{Action, NONE},
};

/// The key, and the last write of a transaction to it. The absent key has none.
type Version = (u32, u32);

/// The reads of each version.
pub type Reads = BTreeMap<Version, Vec<u32>>;

impl Analysis<'_> {
    pub(super) fn read_registers(&mut self) -> Reads {
        let table = self.table;
        let mut reads = Reads::new();
        for read in table.steps_where(|step| step.action == Action::Read && !table.is_list(step.key)) {
            let step = table.step(read);
            let write = match table.result(read).first().map(|value| (*value, table.writer(step.key, *value))) {
                None => NONE,
                Some((_, None)) if self.promise.ignores_unwritten => {
                    self.findings.gap("reads of values that no transaction wrote");
                    continue;
                }
                Some((value, None)) => {
                    self.flag_unwritten(read, value);
                    continue;
                }
                Some((_, Some(write))) if table.step(write).transaction == step.transaction => {
                    if write > read {
                        self.flag_future(write);
                    }
                    continue;
                }
                Some((_, Some(write))) => {
                    self.demand_last(write, read);
                    if !self.observe(write, read) || !table.step(write).is_last {
                        continue;
                    }
                    write
                }
            };
            reads.entry((step.key, write)).or_default().push(read);
        }
        reads
    }

    pub(super) fn link_registers(&mut self, reads: Reads, updates: &[Update]) {
        let table = self.table;
        let mut later: BTreeMap<Version, Vec<u32>> = BTreeMap::new();
        for write in table.steps_where(|step| step.action == Action::Write && step.is_last) {
            if self.has_committed(write) {
                later.entry((table.step(write).key, NONE)).or_default().push(write);
            }
        }
        if demands(self.promise.level).1 == REAL_TIME {
            later.iter().for_each(|((key, _), writes)| self.link_by_time(*key, writes, &reads));
        }
        for Update { read, write } in updates.iter().filter(|update| table.step(update.write).action == Action::Write) {
            let key = table.step(*read).key;
            if let Some(earlier) = table.result(*read).first().and_then(|value| table.writer(key, *value)) {
                later.entry((key, earlier)).or_default().push(*write);
            }
        }
        for (version @ (_, write), reads) in &reads {
            let later = later.get(version).map_or(&[][..], Vec::as_slice);
            self.link_all(reads, later);
            if *write != NONE {
                reads.iter().for_each(|read| self.link(*write, *read, WRITE_READ));
                // At the lowest level, a transaction may read a write that comes after its own.
                if self.promise.level != super::Level::ReadUncommitted {
                    later.iter().for_each(|next| self.link(*write, *next, WRITE_WRITE));
                }
            }
        }
    }

    /// Links the reads of each version to the write that ends first, of those that began after its own had ended.
    fn link_by_time(&mut self, key: u32, writes: &[u32], reads: &Reads) {
        let times = |write: &u32| {
            let span = &self.findings.spans[self.table.step(*write).transaction as usize];
            (span.invoked.event, span.ended.map_or(usize::MAX, |end| end.event), *write)
        };
        let mut writes: Vec<(usize, usize, u32)> = writes.iter().map(times).collect();
        writes.sort_unstable();
        // Of the writes from each one on, the one that ends first.
        let mut first: Vec<(usize, u32)> = writes.iter().map(|(_, ended, write)| (*ended, *write)).collect();
        (1..first.len()).rev().for_each(|position| first[position - 1] = first[position - 1].min(first[position]));
        for (_, ended, write) in &writes {
            let next = first.get(writes.partition_point(|(invoked, ..)| invoked < ended));
            if let Some(((_, next), reads)) = next.zip(reads.get(&(key, *write))) {
                reads.iter().for_each(|read| self.link(*read, *next, READ_WRITE | REAL_TIME));
            }
        }
    }
}
