//! A set of pages that is stored as ranges, so that the cost of an operation does not grow with the size of a file.

use std::{collections::BTreeMap, ops::Range};

/// A set of page numbers, stored as ranges that neither overlap nor touch.
#[derive(Default)]
pub struct Extents {
    /// The start of each range, keyed by its exclusive end.
    start_by_end: BTreeMap<u64, u64>,
}

impl Extents {
    /// Adds a range of pages, and merges it with the ranges that it overlaps or touches.
    pub fn add(&mut self, Range { mut start, mut end }: Range<u64>) {
        if start >= end {
            return;
        }
        while let Some(other) = self.first_ending_from(start)
            && other.start <= end
        {
            self.start_by_end.remove(&other.end);
            start = start.min(other.start);
            end = end.max(other.end);
        }
        self.start_by_end.insert(end, start);
    }

    /// Removes a range of pages, and trims or splits the ranges that it partly overlaps.
    pub fn remove(&mut self, Range { start, end }: Range<u64>) {
        while start < end
            && let Some(other) = self.first_ending_from(start + 1)
            && other.start < end
        {
            self.start_by_end.remove(&other.end);
            self.add(other.start..start);
            self.add(end..other.end);
        }
    }

    /// Returns the intersection of the set with a range, in ascending order.
    pub fn within(&self, Range { start, end }: Range<u64>) -> impl Iterator<Item = Range<u64>> {
        self.start_by_end
            .range(start + 1..)
            .map(move |(other_end, other_start)| start.max(*other_start)..end.min(*other_end))
            .take_while(|clipped| !clipped.is_empty())
    }

    /// Returns the first page at or after `page` that is not in the set.
    pub fn next_missing(&self, page: u64) -> u64 {
        match self.first_ending_from(page + 1) {
            Some(range) if range.start <= page => range.end,
            _ => page,
        }
    }

    /// Returns the first stored range whose exclusive end is at least `end_min`.
    fn first_ending_from(&self, end_min: u64) -> Option<Range<u64>> {
        self.start_by_end.range(end_min..).next().map(|(end, start)| *start..*end)
    }
}
