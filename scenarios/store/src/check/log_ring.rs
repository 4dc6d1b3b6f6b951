//! A map from log index to value that keeps only the newest indexes.
//!
//! Logs have no gaps and checkers read them near their ends, so a ring buffer is small and fast. Checkers skip indexes
//! that the ring has dropped.

use std::collections::VecDeque;

/// The ring begins this far before the first index, because other replicas may lag behind it.
const LAG_MAX: u64 = 256;

#[derive(Clone, Debug)]
pub struct LogRing<T> {
    /// The index of the first slot.
    base: u64,
    limit: usize,
    slots: VecDeque<Option<T>>,
}

impl<T> LogRing<T> {
    /// An empty ring that keeps up to `limit` indexes.
    pub fn new(limit: usize) -> LogRing<T> {
        LogRing { base: 0, limit, slots: VecDeque::new() }
    }

    #[inline]
    pub fn get(&self, index: u64) -> Option<&T> {
        let offset = usize::try_from(index.checked_sub(self.base)?).ok()?;
        self.slots.get(offset)?.as_ref()
    }

    /// Drops all values from `index` on.
    pub fn truncate(&mut self, index: u64) {
        let kept = usize::try_from(index.saturating_sub(self.base)).unwrap_or(usize::MAX);
        self.slots.truncate(kept);
    }

    /// Drops all values that do not satisfy `is_kept`.
    pub fn retain(&mut self, mut is_kept: impl FnMut(&mut T) -> bool) {
        for slot in &mut self.slots {
            if !slot.as_mut().is_none_or(&mut is_kept) {
                *slot = None;
            }
        }
    }

    /// The slot of an index, or `None` if the ring has dropped this index. A new index gets a slot.
    #[inline]
    pub fn slot(&mut self, index: u64) -> Option<&mut Option<T>> {
        if self.slots.is_empty() {
            self.base = index.saturating_sub(LAG_MAX);
        }
        let mut offset = usize::try_from(index.checked_sub(self.base)?).ok()?;
        if offset >= self.slots.len() + self.limit {
            self.slots.clear();
            self.base = index;
            offset = 0;
        }
        while self.slots.len() <= offset {
            self.slots.push_back(None);
        }
        while self.slots.len() > self.limit {
            self.slots.pop_front();
            self.base += 1;
            offset -= 1;
        }
        self.slots.get_mut(offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_the_newest_indexes_and_drops_the_oldest() {
        let mut ring = LogRing::new(1000);
        for index in 500..2000 {
            *ring.slot(index).expect("a newer index has a slot") = Some(index);
        }
        assert_eq!(ring.get(1999), Some(&1999));
        assert_eq!(ring.get(1000), Some(&1000));
        assert_eq!((ring.get(999), ring.get(2000)), (None, None));
        assert!(ring.slot(700).is_none());
        *ring.slot(1_000_000).expect("a far index has a slot") = Some(1);
        assert_eq!((ring.get(1_000_000), ring.get(1999)), (Some(&1), None));
    }
}
