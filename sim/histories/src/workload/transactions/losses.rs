//! Finds the transactions that survived an allowed loss, such as restoring a backup.
//!
//! An older state contains whole transactions, along with everything that they read. So an earlier transaction survived
//! if a kept read, a later transaction or another survivor observed one of its writes. It then counts as if there had
//! been no loss. The other transactions count as having no response, so lists may fork after the survivors' appends.

use std::collections::BTreeSet;

use super::{
    Transactions,
    lists::Lists,
    table::{Action, Map, NONE},
};
use crate::{event::Phase, workload::Level};

#[derive(Default)]
pub struct Losses {
    /// The first transaction after the last loss.
    pub first_new: usize,
    /// The reads that the last loss had to keep, and those that the next one must.
    kept: Vec<usize>,
    pub next_kept: Vec<usize>,
    /// All reads that began as kept ones. They keep neither the order of real time nor that of their client.
    pub lagging: BTreeSet<usize>,
    /// For an append: a read from before a loss that shows its place.
    pub places: Map<u32, u32>,
    /// The confirmed transactions that a loss has excused.
    excused: BTreeSet<usize>,
}

impl Transactions {
    /// For each write that surely exists: its transaction if that was confirmed since the last loss, or one that shows
    /// it. The other steps have [`NONE`].
    pub(super) fn witnesses(&self) -> Vec<u32> {
        let (table, losses) = (&self.table, &self.losses);
        let is_confirmed = |id: &usize| table.transactions[*id].phase == Phase::Ok;
        let steps = |id: usize| table.transactions[id].steps.clone();
        let mut witnesses = vec![NONE; table.steps.len()];
        let new = (losses.first_new..table.transactions.len()).filter(is_confirmed);
        new.clone().for_each(|id| steps(id).for_each(|step| witnesses[step as usize] = id as u32));
        // The lowest level shows parts of transactions, and writes that abort later.
        let is_atomic = self.promise.level != Level::ReadUncommitted;
        let mut readers: Vec<usize> = losses.kept.iter().copied().chain(new).rev().collect();
        while let Some(reader) = readers.pop() {
            for read in steps(reader).filter(|step| table.step(*step).action == Action::Read) {
                for write in table.result(read).iter().filter_map(|value| table.writer(table.step(read).key, *value)) {
                    let writer = table.step(write).transaction as usize;
                    if witnesses[write as usize] != NONE || table.transactions[writer].phase == Phase::Fail {
                        continue;
                    }
                    if is_atomic {
                        steps(writer).for_each(|step| witnesses[step as usize] = reader as u32);
                        readers.extend(Some(writer).filter(is_confirmed));
                    } else if is_confirmed(&writer) {
                        witnesses[write as usize] = reader as u32;
                    }
                }
            }
        }
        witnesses
    }

    /// The confirmed transactions before the last loss that are not known to have survived it.
    pub(super) fn undone(&self) -> Vec<usize> {
        if self.losses.first_new == 0 {
            return Vec::new();
        }
        let (witnesses, kept) = (self.witnesses(), BTreeSet::from_iter(&self.losses.kept));
        let is_undone = |id: &usize| {
            let transaction = &self.table.transactions[*id];
            let is_shown = transaction.steps.clone().all(|step| witnesses[step as usize] != NONE);
            transaction.phase == Phase::Ok && !is_shown && !kept.contains(id)
        };
        (0..self.losses.first_new).filter(is_undone).collect()
    }

    /// Begins the time after a loss. Returns the number of confirmed transactions with writes that it excuses.
    pub(super) fn excuse(&mut self, lists: &Lists) -> u64 {
        self.losses.places.extend(lists.placed());
        self.losses.kept = std::mem::take(&mut self.losses.next_kept);
        self.losses.first_new = self.table.transactions.len();
        let (table, undone, before) = (&self.table, self.undone(), self.losses.excused.len());
        let writes = |id: &usize| table.transactions[*id].steps.clone().any(|step| table.step(step).is_write());
        self.losses.excused.extend(undone.into_iter().filter(writes));
        (self.losses.excused.len() - before) as u64
    }
}
