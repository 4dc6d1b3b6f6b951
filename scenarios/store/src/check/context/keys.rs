//! Numbers the keys that clients try to write, so that checkers can use an index instead of searching for a key.

use std::{
    collections::BTreeMap,
    ops::{Bound, RangeBounds},
};

use bytes::Bytes;

#[derive(Default)]
pub struct Keys {
    numbers: BTreeMap<Bytes, usize>,
    /// The timestamps of all attempted deletions.
    deletions: PerKey<Vec<u64>>,
}

/// A value for each key.
#[derive(Default)]
pub struct PerKey<T>(Vec<T>);

impl Keys {
    /// The number of a key. A new key gets the next one.
    pub(super) fn add(&mut self, key: &Bytes) -> usize {
        if let Some(&number) = self.numbers.get(key) {
            return number;
        }
        let number = self.numbers.len();
        self.numbers.insert(key.clone(), number);
        number
    }

    pub(super) fn add_deletion(&mut self, number: usize, timestamp: u64) {
        self.deletions.at(number).push(timestamp);
    }

    /// The number of a key, or `None` if no client has tried to write it.
    pub fn number(&self, key: &[u8]) -> Option<usize> {
        self.numbers.get(key).copied()
    }

    /// All keys from `start` to before `end`, in order. An empty `end` stands for the end of the key
    /// space.
    pub fn between(&self, start: &[u8], end: &[u8]) -> impl Iterator<Item = (&Bytes, usize)> + use<'_> {
        let end = match end.is_empty() {
            true => Bound::Unbounded,
            // `BTreeMap::range` panics if a range ends before its start.
            false => Bound::Excluded(end.max(start)),
        };
        self.numbers.range::<[u8], _>((Bound::Included(start), end)).map(|(key, number)| (key, *number))
    }

    /// The timestamps of all attempted deletions of a key in a range of timestamps.
    pub fn deletions(&self, key: &[u8], timestamps: impl RangeBounds<u64>) -> impl Iterator<Item = u64> {
        let deletions = self.number(key).and_then(|number| self.deletions.get(number));
        deletions.into_iter().flatten().copied().filter(move |timestamp| timestamps.contains(timestamp))
    }
}

impl<T: Default> PerKey<T> {
    /// The value of the key with this number.
    pub fn at(&mut self, number: usize) -> &mut T {
        if self.0.len() <= number {
            self.0.resize_with(number + 1, T::default);
        }
        &mut self.0[number]
    }

    /// The value of the key with this number, if it was ever asked for with [`PerKey::at`].
    pub fn get(&self, number: usize) -> Option<&T> {
        self.0.get(number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_has_its_start_but_not_its_end() {
        let mut keys = Keys::default();
        let numbers = ["c", "a", "b", "a"].map(|key| keys.add(&key.into()));
        assert_eq!(numbers, [0, 1, 2, 1]);
        let between = |start, end| keys.between(start, end).map(|(_, number)| number).collect::<Vec<_>>();
        assert_eq!(between(b"a", b"c"), [1, 2]);
        assert_eq!(between(b"b", b""), [2, 0]);
        assert!(between(b"b", b"b").is_empty() && between(b"c", b"a").is_empty());
    }
}
