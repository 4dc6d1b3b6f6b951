//! A set of numbers that is stored as intervals, so that millions of finished seeds fit on one line of a corpus file.

use std::ops::RangeInclusive;

use rangemap::RangeInclusiveSet;
use serde::{Deserialize, Serialize};

/// A set of numbers, stored as inclusive intervals that neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<(u64, u64)>", into = "Vec<(u64, u64)>")]
pub struct Intervals(RangeInclusiveSet<u64>);

impl Intervals {
    /// Adds a number, and returns whether it is new.
    pub fn insert(&mut self, number: u64) -> bool {
        let is_new = !self.contains(number);
        self.0.insert(number..=number);
        is_new
    }

    pub fn contains(&self, number: u64) -> bool {
        self.0.contains(&number)
    }

    /// Returns the number of elements, not of intervals. There are few intervals, because runs finish nearly in order.
    pub fn len(&self) -> u64 {
        self.0.iter().map(element_count).sum()
    }

    /// Returns the greatest element, or `None` if the set is empty.
    pub fn greatest(&self) -> Option<u64> {
        self.0.last().map(|interval| *interval.end())
    }

    /// Returns the first and last number of each interval, in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = (u64, u64)> {
        self.0.iter().map(|interval| (*interval.start(), *interval.end()))
    }

    /// Returns the number of elements that are in both sets.
    pub fn intersection_len(&self, other: &Intervals) -> u64 {
        self.0.intersection(&other.0).map(|interval| element_count(&interval)).sum()
    }

    /// Adds all elements of another set.
    pub fn merge(&mut self, other: &Intervals) {
        self.0.extend(other.0.iter().cloned());
    }
}

/// Returns how many numbers an interval contains, or `u64::MAX` for the full range.
fn element_count(interval: &RangeInclusive<u64>) -> u64 {
    (interval.end() - interval.start()).saturating_add(1)
}

impl From<Vec<(u64, u64)>> for Intervals {
    /// Builds a set from inclusive intervals, which may be unsorted, overlapping or empty.
    fn from(intervals: Vec<(u64, u64)>) -> Self {
        let ranges = intervals.into_iter().map(|(first, last)| first..=last);
        Self(ranges.filter(|range| !range.is_empty()).collect())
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
