//! Checks that the steps within each committed transaction are consistent with each other, and finds lost updates.

use super::{
    Analysis, Flaw,
    table::{Action, Map, NONE, Table},
};

/// A transaction reads a key, and then writes it for the first time.
#[derive(Clone, Copy)]
pub struct Update {
    pub read: u32,
    pub write: u32,
}

impl Analysis<'_> {
    /// Returns the updates.
    pub(super) fn compare_own_steps(&mut self) -> Vec<Update> {
        let table = self.table;
        let mut last_reads = vec![NONE; table.keys.len()];
        let mut updates = Vec::new();
        // The first update of each version: its key, and the length and the last value of the result.
        let mut versions: Map<(u32, u32, u32), u32> = Map::default();
        for position in table.steps_where(|step| table.is_confirmed(step)) {
            let step = table.step(position);
            let is_own = |read: &u32| *read != NONE && table.step(*read).transaction == step.transaction;
            let earlier = Some(last_reads[step.key as usize]).filter(is_own);
            if step.action == Action::Read {
                self.compare_read(position, earlier);
                last_reads[step.key as usize] = position;
            } else if let Some(read) = earlier.filter(|_| step.previous == NONE) {
                updates.push(Update { read, write: position });
                let version = (step.key, table.step(read).length, table.result(read).last().copied().unwrap_or(0));
                let first = *versions.entry(version).or_insert(read);
                if first != read && table.result(first) == table.result(read) {
                    self.flag(Flaw::LostUpdate, &[first, read], |table| {
                        let (found, key) = (table.found(read), table.key(step.key));
                        format!("T1 and T2 both read {found} from {key} and both write it, so one overlooks the other")
                    });
                }
            }
        }
        updates
    }

    /// A read returns the transaction's earlier result, changed by its own writes alone.
    fn compare_read(&mut self, read: u32, earlier: Option<u32>) {
        let (table, step) = (self.table, self.table.step(read));
        let result = table.result(read);
        let own = || own_writes(table, read).take(if table.is_list(step.key) { usize::MAX } else { 1 });
        let mut found = result.iter().rev();
        if let Some(missed) = own().find(|write| found.next() != Some(&table.step(*write).value)) {
            return self.flag(Flaw::Internal, &[read], |table| {
                format!("T1 reads {} after its own {}", table.found(read), table.change(missed))
            });
        }
        let Some(earlier) = earlier.filter(|_| table.is_list(step.key) || step.previous == NONE) else { return };
        let added = own().take_while(|write| *write > earlier).count();
        if result[..result.len() - added] != *table.result(earlier) {
            self.flag(Flaw::Internal, &[read], |table| {
                let (first, key, second) = (table.found(earlier), table.key(step.key), table.found(read));
                format!("T1 reads {first} from {key} and then {second}, which its own writes do not explain")
            });
        }
    }
}

/// The writes of a step's transaction to its key before it, from the last one back.
pub fn own_writes(table: &Table, step: u32) -> impl Iterator<Item = u32> {
    let previous = |step: &u32| Some(table.step(*step).previous).filter(|previous| *previous != NONE);
    std::iter::successors(previous(&step), previous)
}
