//! A set of numbers that is stored as intervals, so that millions of finished seeds fit on one line of a corpus file.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A set of numbers, stored as inclusive intervals that neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<(u64, u64)>", into = "Vec<(u64, u64)>")]
pub struct Intervals {
    /// Maps the first number of each interval to its last.
    last_by_first: BTreeMap<u64, u64>,
    /// The number of elements in all intervals together.
    len: u64,
}

impl Intervals {
    /// Adds a number, and returns whether it is new.
    pub fn insert(&mut self, number: u64) -> bool {
        if self.contains(number) {
            return false;
        }
        self.len += 1;

        // Join the intervals that end just before the number and start just after it.
        let first = match self.last_by_first.range(..number).next_back() {
            Some((first, last)) if *last + 1 == number => *first,
            _ => number,
        };
        let last = number.checked_add(1).and_then(|next| self.last_by_first.remove(&next)).unwrap_or(number);
        self.last_by_first.insert(first, last);
        true
    }

    pub fn contains(&self, number: u64) -> bool {
        self.last_by_first.range(..=number).next_back().is_some_and(|(_, last)| *last >= number)
    }

    /// Returns the number of elements, not of intervals.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Returns the greatest element, or `None` if the set is empty.
    pub fn greatest(&self) -> Option<u64> {
        self.last_by_first.values().next_back().copied()
    }

    /// Returns the first and last number of each interval, in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = (u64, u64)> {
        self.last_by_first.iter().map(|(first, last)| (*first, *last))
    }

    /// Returns the number of elements that are in both sets.
    pub fn intersection_len(&self, other: &Intervals) -> u64 {
        // Comparing all pairs is cheap: runs finish nearly in order, so there are few intervals.
        self.iter().flat_map(|ours| other.iter().map(move |theirs| overlap_len(ours, theirs))).sum()
    }

    /// Adds all elements of another set.
    pub fn merge(&mut self, other: &Intervals) {
        let intervals: Vec<(u64, u64)> = self.iter().chain(other.iter()).collect();
        *self = Self::from(intervals);
    }
}

/// Returns how many numbers lie in both inclusive intervals.
fn overlap_len((first, last): (u64, u64), (other_first, other_last): (u64, u64)) -> u64 {
    let start = first.max(other_first);
    let end = last.min(other_last);
    if start <= end { end - start + 1 } else { 0 }
}

impl From<Vec<(u64, u64)>> for Intervals {
    /// Builds a set from inclusive intervals, which may be unsorted, overlapping or empty.
    fn from(mut intervals: Vec<(u64, u64)>) -> Self {
        intervals.retain(|(first, last)| first <= last);
        intervals.sort_unstable();

        let mut joined: Vec<(u64, u64)> = Vec::new();
        for (first, last) in intervals {
            match joined.last_mut() {
                Some((_, end)) if first <= end.saturating_add(1) => *end = last.max(*end),
                _ => joined.push((first, last)),
            }
        }

        let len = joined.iter().map(|(first, last)| (last - first).saturating_add(1)).sum();
        Self { last_by_first: joined.into_iter().collect(), len }
    }
}

impl From<Intervals> for Vec<(u64, u64)> {
    fn from(intervals: Intervals) -> Self {
        intervals.iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn insertion_order_does_not_matter() {
        let mut set = Intervals::default();
        for number in [5, 1, 3, 2, u64::MAX, 0, 9, 8] {
            assert!(set.insert(number));
            assert!(!set.insert(number));
        }
        assert_eq!(set.iter().collect::<Vec<_>>(), [(0, 3), (5, 5), (8, 9), (u64::MAX, u64::MAX)]);
        assert_eq!((set.len(), set.contains(4), set.contains(8)), (8, false, true));
        let text = serde_json::to_string(&set).expect("numbers are valid JSON");
        assert_eq!(serde_json::from_str::<Intervals>(&text).expect("the text was just written"), set);
    }

    #[test]
    fn sets_can_be_intersected_and_merged() {
        let a = Intervals::from(vec![(1, 5), (8, 9)]);
        let b = Intervals::from(vec![(6, 7), (9, 10)]);
        assert_eq!(a.intersection_len(&b), 1);
        let mut both = a.clone();
        both.merge(&b);
        assert_eq!((both.iter().collect::<Vec<_>>(), both.len()), (vec![(1, 10)], 10));
    }
}
