//! A set of keys, stored as ranges that do not overlap.

use bytes::Bytes;

/// Ranges of keys that do not overlap. The end of a range is exclusive; an empty one stands for the end
/// of the key space.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ranges(Vec<(Bytes, Bytes)>);

impl Ranges {
    pub(super) fn add(&mut self, start: &Bytes, end: &Bytes) {
        let contains = |(from, to): &(Bytes, Bytes)| from <= start && (to.is_empty() || !end.is_empty() && end <= to);
        if !self.0.iter().any(contains) {
            self.remove(start, end);
            self.0.push((start.clone(), end.clone()));
        }
    }

    pub(super) fn remove(&mut self, start: &Bytes, end: &Bytes) {
        for (from, to) in std::mem::take(&mut self.0) {
            let (is_before, is_after) = (!to.is_empty() && to <= *start, !end.is_empty() && *end <= from);
            if is_before || is_after {
                self.0.push((from, to));
                continue;
            }
            if from < *start {
                self.0.push((from, start.clone()));
            }
            if !end.is_empty() && (to.is_empty() || *end < to) {
                self.0.push((end.clone(), to));
            }
        }
    }

    /// Any range of the set.
    pub(super) fn first(&self) -> Option<&(Bytes, Bytes)> {
        self.0.iter().min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ranges(all: &[(&'static str, &'static str)]) -> Ranges {
        let mut ranges = Ranges::default();
        all.iter().for_each(|(start, end)| ranges.add(&(*start).into(), &(*end).into()));
        ranges
    }

    #[test]
    fn a_removed_range_leaves_up_to_two_parts() {
        for (whole, removed, left) in [
            (("b", "f"), ("c", "d"), vec![("b", "c"), ("d", "f")]),
            (("b", "f"), ("a", "c"), vec![("c", "f")]),
            (("b", "f"), ("d", ""), vec![("b", "d")]),
            (("b", "f"), ("", ""), vec![]),
            (("", ""), ("c", "d"), vec![("", "c"), ("d", "")]),
            (("b", "f"), ("f", ""), vec![("b", "f")]),
            (("f", ""), ("b", "f"), vec![("f", "")]),
        ] {
            let mut set = ranges(&[whole]);
            set.remove(&removed.0.into(), &removed.1.into());
            assert_eq!(set, ranges(&left), "{whole:?} without {removed:?}");
        }
    }

    #[test]
    fn a_range_counts_once() {
        let mut set = ranges(&[("b", "d"), ("a", "c"), ("a", "b")]);
        set.remove(&"a".into(), &"d".into());
        assert_eq!(set.first(), None);
    }
}
