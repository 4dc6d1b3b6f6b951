//! Compares list reads with the appends, and infers the dependencies between transactions.
//!
//! A key's longest read gives the order of its appends, and every other read must be a prefix of it. Appends that no
//! read observed come later, in an unknown order.

use std::collections::BTreeSet;

use super::{
    Analysis, Flaw,
    graph::{READ_WRITE, WRITE_READ, WRITE_WRITE},
    own::Update,
    table::{Action, NONE, Table},
};

/// The orders that the reads show.
pub struct Lists {
    /// The appends of each key in their order. `None` if a read has an element that no single append explains.
    orders: Vec<Option<Vec<u32>>>,
    /// The position of each append in its order.
    positions: Vec<u32>,
    /// The reads that are a prefix of the order.
    reads: Vec<u32>,
    /// The longest read of each key.
    longest: Vec<u32>,
}

impl Lists {
    /// Each append that has a place in an order, with the read that shows it.
    pub fn placed(&self) -> impl Iterator<Item = (u32, u32)> {
        let orders = self.orders.iter().zip(&self.longest);
        orders.flat_map(|(order, read)| order.iter().flatten().map(|append| (*append, *read)))
    }
}

impl Analysis<'_> {
    pub(super) fn read_lists(&mut self) -> Lists {
        let table = self.table;
        let reads = || table.steps_where(|step| step.action == Action::Read && table.is_list(step.key));
        let mut longest = vec![NONE; table.keys.len()];
        for read in reads() {
            let known = &mut longest[table.step(read).key as usize];
            if *known == NONE || table.step(*known).length < table.step(read).length {
                *known = read;
            }
        }
        let mut positions = vec![NONE; table.steps.len()];
        let order = |read: &u32| if *read == NONE { Some(Vec::new()) } else { self.order(*read, &mut positions) };
        let orders = longest.iter().map(order).collect();
        let mut prefixes = Vec::new();
        for read in reads() {
            let longest = longest[table.step(read).key as usize];
            if table.result(longest).starts_with(table.result(read)) {
                prefixes.push(read);
            } else {
                self.judge_stray(read, longest);
            }
        }
        Lists { orders, positions, reads: prefixes, longest }
    }

    /// The appends of the longest read of a key.
    fn order(&mut self, read: u32, positions: &mut [u32]) -> Option<Vec<u32>> {
        let (table, key) = (self.table, self.table.step(read).key);
        let mut order = Vec::with_capacity(table.result(read).len());
        let mut aborted = None;
        for value in table.result(read) {
            let Some(append) = table.writer(key, *value) else {
                self.flag_unwritten(read, *value);
                return None;
            };
            if std::mem::replace(&mut positions[append as usize], order.len() as u32) != NONE {
                self.flag_duplicate(read, *value);
                return None;
            }
            // An append that survives a loss has the same elements before it.
            let last_two = order.len().saturating_sub(1)..=order.len();
            if let Some(&former) = self.losses.places.get(&append)
                && table.result(former).get(last_two.clone()) != table.result(read).get(last_two)
            {
                self.flag_incompatible(former, read);
            }
            order.push(append);
            if !self.observe(append, read) {
                aborted = Some(append);
            } else if let Some(aborted) = aborted.take().filter(|_| table.is_confirmed(table.step(append))) {
                self.flag(Flaw::DirtyUpdate, &[aborted, append], |table| {
                    format!("T2's {} builds on T1's {}, but T1 aborted", table.change(append), table.change(aborted))
                });
            }
            let previous = table.step(append).previous;
            if previous != NONE && positions[previous as usize] == NONE {
                self.flag(Flaw::TornAppends, &[append, read], |table| {
                    let earlier = table.value(table.step(previous).value);
                    format!("a read shows T1's {}, but not its earlier {earlier} before it", table.change(append))
                });
            }
        }
        Some(order)
    }

    fn flag_incompatible(&mut self, read: u32, longest: u32) {
        let key = self.table.step(read).key;
        self.flag(Flaw::IncompatibleOrder, &[read, longest], |table| {
            let mut pairs = table.result(read).iter().zip(table.result(longest)).zip(1..);
            let ((one, other), place) = pairs.find(|((one, other), _)| one != other).expect("it is no prefix");
            let (key, one, other) = (table.key(key), table.value(*one), table.value(*other));
            format!("element {place} of {key} is {one} in one read and {other} in another, but lists only grow")
        });
    }

    /// A read that is no prefix of the longest one.
    fn judge_stray(&mut self, read: u32, longest: u32) {
        let (table, key) = (self.table, self.table.step(read).key);
        self.flag_incompatible(read, longest);
        let mut seen = BTreeSet::new();
        for value in table.result(read) {
            match table.writer(key, *value) {
                None => self.flag_unwritten(read, *value),
                Some(_) if !seen.insert(*value) => self.flag_duplicate(read, *value),
                Some(append) => drop(self.observe(append, read)),
            }
        }
    }

    fn flag_duplicate(&mut self, read: u32, value: u32) {
        let key = self.table.step(read).key;
        let sentence = |table: &Table| format!("T1 finds {} twice in {}", table.value(value), table.key(key));
        self.flag(Flaw::Duplicate, &[read], sentence);
    }

    pub(super) fn link_lists(&mut self, lists: &Lists, updates: &[Update]) {
        let table = self.table;
        for Update { read, write } in updates.iter().filter(|update| table.step(update.write).action == Action::Append)
        {
            let position = lists.positions[*write as usize] as usize;
            if table.result(*read).get(position) == Some(&table.step(*write).value) {
                self.flag_future(*write);
            }
        }
        // The reads of each key that show its whole order, and the committed appends that no read shows.
        let mut ends = vec![(Vec::new(), Vec::new()); table.keys.len()];
        for &read in &lists.reads {
            let step = table.step(read);
            let Some(order) = &lists.orders[step.key as usize] else { continue };
            let (seen, unseen) = order.split_at(step.length as usize);
            if let Some(&last) = seen.iter().rfind(|append| table.step(**append).transaction != step.transaction) {
                self.demand_last(last, read);
                self.link(last, read, WRITE_READ);
            }
            if let Some(&last) =
                seen.last().filter(|last| **last > read && table.step(**last).transaction == step.transaction)
                && table.step(last).previous != NONE
            {
                self.flag_future(last);
            }
            match unseen.first() {
                Some(next) => self.link(read, *next, READ_WRITE),
                None => ends[step.key as usize].0.push(read),
            }
        }
        for append in table.steps_where(|step| step.action == Action::Append) {
            if lists.positions[append as usize] == NONE && self.has_committed(append) {
                ends[table.step(append).key as usize].1.push(append);
            }
        }
        for (order, (reads, unseen)) in lists.orders.iter().zip(&ends) {
            let Some(order) = order else { continue };
            let committed: Vec<u32> = order.iter().copied().filter(|append| self.has_committed(*append)).collect();
            committed.windows(2).for_each(|pair| self.link(pair[0], pair[1], WRITE_WRITE));
            if let Some(last) = committed.last() {
                unseen.iter().for_each(|append| self.link(*last, *append, WRITE_WRITE));
            }
            self.link_all(reads, unseen);
        }
    }
}
