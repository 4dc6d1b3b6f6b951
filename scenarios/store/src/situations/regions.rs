//! Predicts how a plan's commands change the regions, and corrects commands that would have no effect.
//!
//! Situations choose their keys independently, so they might split twice at the same key, or merge the only region. The
//! prediction is not exact, because faults and the placement driver also change regions. So the cluster may still
//! refuse some commands, which tests the refusals.

use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use super::step_group::{Start, StepGroup, Steps};
use crate::{
    plan::{Action, Key, Nanos, Node, Setup},
    workload,
};

/// The time from a split until its regions can merge.
const SPLIT_TAKES: Nanos = Nanos::millis(100);

/// Corrects the commands of all groups, in the order in which the groups begin.
pub fn aim(setup: &Setup, groups: &mut [(Start, StepGroup)]) {
    let borders = workload::borders(&setup.workload, setup.cluster.regions).into_iter().collect();
    let mut regions = Regions { borders, middle: Key::numbered(setup.workload.keys / 2) };
    let mut groups: Vec<_> = groups.iter_mut().collect();
    groups.sort_by_key(|(start, _)| match start {
        Start::At(at) => *at,
        Start::Fact(..) => Nanos(u64::MAX),
    });
    for (_, group) in groups {
        regions.follow(&mut group.steps);
        group.then.iter_mut().for_each(|(_, steps)| regions.follow(steps));
    }
}

/// The regions that exist if all commands so far have succeeded.
struct Regions {
    /// The first keys of all regions but the first.
    borders: SortedVectorSet<Key>,
    /// The key that halves the workload.
    middle: Key,
}

impl Regions {
    fn follow(&mut self, steps: &mut Steps) {
        let mut by_time: Vec<usize> = (0..steps.len()).collect();
        by_time.sort_by_key(|position| steps[*position].0);
        // The leaders that these steps have chosen, by the border of their region.
        let mut leaders: SortedVectorMap<Option<Key>, Node> = SortedVectorMap::new();
        let (mut repeated, mut splits) = (SortedVectorSet::new(), Steps::new());
        for position in by_time {
            let (at, action) = &mut steps[position];
            match action {
                Action::Split { key } => self.split(key),
                Action::BatchSplit { keys } => {
                    let region = keys.0.first().and_then(|first| self.start(first));
                    keys.0.retain(|key| self.start(key) == region);
                    keys.0.iter_mut().for_each(|key| self.split(key));
                }
                Action::Merge { key, into } => {
                    if self.borders.is_empty() {
                        *at = SPLIT_TAKES.max(*at);
                        splits.push((Nanos(at.0 - SPLIT_TAKES.0), Action::Split { key: self.middle.clone() }));
                        self.borders.insert(self.middle.clone());
                    }
                    self.merge(key, into);
                }
                Action::TransferLeader { key, to } => {
                    let before = leaders.insert(self.start(key), to.clone());
                    repeated.extend((before.as_ref() == Some(to)).then_some(position));
                }
                _ => {}
            }
        }
        let kept = std::mem::take(steps).into_iter().enumerate().filter(|(position, _)| !repeated.contains(position));
        *steps = kept.map(|(_, step)| step).chain(splits).collect();
    }

    /// If a region begins at the key, the same region splits just behind it.
    fn split(&mut self, key: &mut Key) {
        while !self.borders.insert(key.clone()) {
            *key = Key::new(format!("{}a", key.as_str()));
        }
    }

    /// A target that is no neighbour gives way to the usual one.
    fn merge(&mut self, key: &Key, into: &mut Option<Key>) {
        let (start, end) = (self.start(key), self.end(key));
        let border = match into {
            Some(into) if end.is_some() && self.start(into) == end => end,
            Some(into) if start.is_some() && self.end(into) == start => start,
            _ => {
                *into = None;
                end.or(start)
            }
        };
        self.borders.retain(|other| Some(other) != border.as_ref());
    }

    /// The border at which the region of a key begins.
    fn start(&self, key: &Key) -> Option<Key> {
        self.borders.iter().rfind(|border| *border <= key).cloned()
    }

    /// The border at which the region of a key ends.
    fn end(&self, key: &Key) -> Option<Key> {
        self.borders.iter().find(|border| *border > key).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Cluster;

    /// The commands after their correction, in a cluster with these borders.
    fn aimed(borders: &[&str], actions: &[Action]) -> Vec<Action> {
        let borders = borders.iter().map(|border| Key::new(*border)).collect();
        let mut steps = (0..).map(Nanos::secs).zip(actions.iter().cloned()).collect();
        Regions { borders, middle: Key::new("m") }.follow(&mut steps);
        steps.sort_by_key(|(at, _)| *at);
        steps.into_iter().map(|(_, action)| action).collect()
    }

    fn split(key: &str) -> Action {
        Action::Split { key: Key::new(key) }
    }

    fn merge(key: &str, into: Option<&str>) -> Action {
        Action::Merge { key: Key::new(key), into: into.map(Key::new) }
    }

    #[test]
    fn a_region_splits_at_a_border_again_only_after_a_merge() {
        assert_eq!(aimed(&["c"], &[split("c"), split("c")]), [split("ca"), split("caa")]);
        let again = [merge("a", None), split("c")];
        assert_eq!(aimed(&["c"], &again), again);
    }

    #[test]
    fn a_merge_has_a_neighbour() {
        assert_eq!(aimed(&[], &[merge("a", None)]), [split("m"), merge("a", None)]);
        for (into, kept) in [("a", true), ("d", false), ("f", true), ("x", false)] {
            let expected = merge("c", kept.then_some(into));
            assert_eq!(aimed(&["c", "e", "g"], &[merge("c", Some(into))]), [expected]);
        }
    }

    #[test]
    fn a_region_is_not_handed_to_the_same_store_twice_in_a_row() {
        let lead = |key, store| Action::TransferLeader { key: Key::new(key), to: Cluster::store(store) };
        let drawn = [lead("a", 1), lead("b", 1), lead("d", 1), lead("a", 2), lead("a", 1)];
        assert_eq!(aimed(&["c"], &drawn), [lead("a", 1), lead("d", 1), lead("a", 2), lead("a", 1)]);
    }
}
