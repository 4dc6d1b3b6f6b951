//! A set of pages as ranges, so that the cost of an operation does not grow with the size of a file.

use std::{collections::BTreeMap, ops::Range};

/// The start of each range, by its end. No two ranges overlap or touch.
#[derive(Default)]
pub struct Extents(BTreeMap<u64, u64>);

impl Extents {
    /// Joins a range with those that it overlaps or touches.
    pub fn add(&mut self, Range { mut start, mut end }: Range<u64>) {
        if start >= end {
            return;
        }
        while let Some((&other_end, &other_start)) = self.0.range(start..).next().filter(|(_, it)| **it <= end) {
            self.0.remove(&other_end);
            (start, end) = (start.min(other_start), end.max(other_end));
        }
        self.0.insert(end, start);
    }

    pub fn remove(&mut self, Range { start, end }: Range<u64>) {
        while start < end
            && let Some((&other_end, &other_start)) = self.0.range(start + 1..).next().filter(|(_, it)| **it < end)
        {
            self.0.remove(&other_end);
            self.add(other_start..start);
            self.add(end..other_end);
        }
    }

    /// The parts of the set that lie in a range, in ascending order.
    pub fn within(&self, Range { start, end }: Range<u64>) -> impl Iterator<Item = Range<u64>> {
        let parts = self.0.range(start + 1..).map(move |(to, from)| start.max(*from)..end.min(*to));
        parts.take_while(|part| !part.is_empty())
    }

    /// The first page from this one on that is not in the set.
    pub fn next_missing(&self, page: u64) -> u64 {
        self.0.range(page + 1..).next().filter(|(_, start)| **start <= page).map_or(page, |(end, _)| *end)
    }
}
