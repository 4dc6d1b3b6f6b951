//! Rolls back a region's newest entries in the reference model when unsafe recovery loses them.
//!
//! The undo log has a limited length. If the loss reaches further back, the region's data becomes uncertain, and
//! checkers skip it from then on.
//!
//! A region that was merged into another one can come back: a peer that never heard of the merge may
//! be the only survivor. The merge is then lost, with everything that the target did after it.

use std::collections::VecDeque;

use bytes::Bytes;
use node::region::{Epoch, Region, RegionId};

use super::{AppliedWrite, KeyVersion, Reference, RegionData, summarize};

/// The number of changes that the log keeps.
const KEPT_CHANGES: usize = 8192;

/// The newest changes of one region.
#[derive(Default)]
pub(super) struct UndoLog {
    /// The index of the current entry.
    index: u64,
    changes: VecDeque<(u64, Change)>,
    /// The log has dropped changes of entries up to here.
    dropped: u64,
}

/// A change, with the state before it.
enum Change {
    Key {
        key: Bytes,
        before: Option<KeyVersion>,
    },
    Rules(Rules),
    Split(RegionId),
    /// The source of the merge.
    Merge(Box<Region>),
}

/// The state that decides how later entries apply.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Rules {
    epoch: Epoch,
    safe_point: u64,
    prepared: Option<u64>,
}

impl Rules {
    pub(super) fn of(data: &RegionData) -> Rules {
        Rules { epoch: data.epoch, safe_point: data.safe_point, prepared: data.prepared }
    }
}

impl UndoLog {
    /// Starts the entry at `index`, to which all further changes belong.
    pub(super) fn begin(&mut self, index: u64) {
        self.index = index;
    }

    pub(super) fn key(&mut self, key: &Bytes, before: Option<KeyVersion>) {
        self.push(Change::Key { key: key.clone(), before });
    }

    pub(super) fn rules(&mut self, before: Rules) {
        self.push(Change::Rules(before));
    }

    pub(super) fn split(&mut self, child: RegionId) {
        self.push(Change::Split(child));
    }

    pub(super) fn merge(&mut self, source: Region) {
        self.push(Change::Merge(Box::new(source)));
    }

    fn push(&mut self, change: Change) {
        self.changes.push_back((self.index, change));
        if self.changes.len() > KEPT_CHANGES
            && let Some((index, _)) = self.changes.pop_front()
        {
            self.dropped = index;
        }
    }
}

impl RegionData {
    fn restore_key(&mut self, key: &[u8], before: Option<KeyVersion>) {
        let current = match before {
            Some(before) => self.keys.insert(key.into(), before),
            None => self.keys.remove(key),
        };
        if let Some(digest) = current.and_then(|version| version.digest) {
            self.summary = self.summary.without_key(digest);
        }
        if let Some(digest) = before.and_then(|version| version.digest) {
            self.summary = self.summary.with_key(digest);
        }
    }
}

impl Reference {
    /// Takes back the entries of a region from `from` on. Returns the timestamps of the lost
    /// writes.
    pub fn undo_from(&mut self, region: RegionId, from: u64) -> Vec<u64> {
        let mut lost = Vec::new();
        self.undo(region, from, &mut lost);
        self.remove_writes(|_, write| lost.iter().any(|(region, from)| *region == write.region && write.index >= *from))
    }

    /// Takes back the entries of a region from `from` on, and all that followed from them in other
    /// regions. Adds each region with its first lost entry to `lost`.
    fn undo(&mut self, region: RegionId, from: u64, lost: &mut Vec<(RegionId, u64)>) {
        lost.push((region, from));
        if let Some((target, index)) = self.regions.get(&region).and_then(|data| data.merged) {
            self.undo(target, index, lost);
        }
        let Some(mut data) = self.regions.remove(&region) else { return };
        if !self.roll_back(&mut data, from, lost) {
            data.certain = false;
            data.keys.clear();
            self.complete = false;
        }
        self.regions.insert(region, data);
    }

    /// Removes a region with all its data. Returns the timestamps of the lost writes.
    pub fn remove(&mut self, region: RegionId) -> Vec<u64> {
        self.remove_except(region, |_| false)
    }

    /// Removes a region, but keeps each write whose timestamp `survives`. Returns the timestamps of the lost writes.
    pub(crate) fn remove_except(&mut self, region: RegionId, survives: impl Fn(u64) -> bool) -> Vec<u64> {
        self.regions.remove(&region);
        self.remove_writes(|timestamp, write| write.region == region && !survives(timestamp))
    }

    fn remove_writes(&mut self, is_lost: impl Fn(u64, &AppliedWrite) -> bool) -> Vec<u64> {
        let lost = self.applied_writes.iter().filter(|(timestamp, write)| is_lost(**timestamp, write));
        let lost: Vec<u64> = lost.map(|(&timestamp, _)| timestamp).collect();
        for timestamp in &lost {
            self.applied_writes.remove(timestamp);
        }
        lost
    }

    /// Returns false if the log of changes does not go back far enough.
    fn roll_back(&mut self, data: &mut RegionData, from: u64, lost: &mut Vec<(RegionId, u64)>) -> bool {
        let Some(applied) = data.applied.filter(|applied| *applied >= from) else { return data.certain };
        // Indexes begin at 1, so `dropped` is 0 if the log has dropped nothing.
        if !data.certain || data.merged.is_some() || (data.undo.dropped > 0 && data.undo.dropped >= from) {
            return false;
        }
        while data.undo.changes.back().is_some_and(|(index, _)| *index >= from) {
            let Some((_, change)) = data.undo.changes.pop_back() else { break };
            match change {
                Change::Key { key, before } => data.restore_key(&key, before),
                Change::Rules(rules) => {
                    data.epoch = rules.epoch;
                    data.safe_point = rules.safe_point;
                    data.prepared = rules.prepared;
                }
                Change::Split(child) => {
                    self.undo(child, 0, lost);
                    let Some(mut child) = self.regions.remove(&child).filter(|child| child.certain) else {
                        return false;
                    };
                    data.keys.append(&mut child.keys);
                    data.summary = data.summary.plus(child.summary);
                }
                Change::Merge(source) => self.separate(data, &source),
            }
        }
        let back = usize::try_from(applied + 1 - from.max(1)).unwrap_or(usize::MAX);
        data.recent.truncate(data.recent.len().saturating_sub(back));
        if data.recent.is_empty() {
            data.initial = Some(data.summary);
        }
        data.applied = (from > 0).then(|| from - 1);
        true
    }

    /// Gives the source of a merge its keys back.
    fn separate(&mut self, target: &mut RegionData, source: &Region) {
        let mut keys = target.keys.split_off(&source.start[..]);
        if !source.end.is_empty() {
            target.keys.append(&mut keys.split_off(&source.end[..]));
        }
        target.summary = target.summary.minus(summarize(&keys));
        // Without any peer, unsafe recovery may have removed the source already.
        if let Some(source) = self.regions.get_mut(&source.id) {
            source.keys = keys;
            source.merged = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use node::wire::command::{Body, Command, CommitMerge, Mutation, Split, SplitChild, Write};
    use prost::Message as _;

    use super::*;

    fn command(region: RegionId, version: u64, body: Body) -> Bytes {
        let epoch = Epoch { conf_ver: 1, version };
        Command { region, epoch, body: Some(body) }.encode_to_vec().into()
    }

    fn put(region: RegionId, version: u64, key: &'static str, timestamp: u64) -> Bytes {
        let mutation = Mutation { key: key.into(), timestamp, value: Some("v".into()), expect: None };
        command(region, version, Body::Write(Write { mutations: vec![mutation] }))
    }

    #[test]
    fn undo_takes_back_writes_and_splits() {
        let mut reference = Reference::new(true);
        reference.create(1, Epoch { conf_ver: 1, version: 1 });
        reference.apply(1, 6, 6, "normal", &put(1, 1, "a", 10));
        reference.apply(1, 7, 6, "normal", &put(1, 1, "z", 11));
        let before = reference.at(1, 7);
        let child = SplitChild { split_key: "m".into(), region: 2, peers: vec![21] };
        reference.apply(1, 8, 6, "normal", &command(1, 1, Body::Split(Split { children: vec![child] })));
        reference.apply(2, 6, 6, "normal", &put(2, 2, "a", 12));
        reference.apply(1, 9, 6, "normal", &put(1, 2, "z", 13));
        assert_eq!(reference.undo_from(1, 8), [12, 13]);
        assert_eq!((reference.at(1, 7), reference.at(2, 6)), (before, None));
        reference.apply(1, 8, 7, "normal", &put(1, 1, "b", 14));
        assert_eq!(
            reference.regions[&1].keys.values().map(|version| version.timestamp).collect::<Vec<_>>(),
            [10, 14, 11]
        );
        assert!(reference.is_complete());
    }

    #[test]
    fn a_source_that_comes_back_undoes_its_merge_and_all_that_the_target_did_since() {
        let mut reference = Reference::new(true);
        reference.create(1, Epoch { conf_ver: 1, version: 1 });
        reference.apply(1, 6, 6, "normal", &put(1, 1, "a", 10));
        reference.apply(1, 7, 6, "normal", &put(1, 1, "z", 11));
        let whole = reference.at(1, 7);
        let child = SplitChild { split_key: "m".into(), region: 2, peers: vec![21] };
        reference.apply(1, 8, 6, "normal", &command(1, 1, Body::Split(Split { children: vec![child] })));
        reference.apply(2, 6, 6, "normal", &put(2, 2, "a", 12));
        let small = reference.at(2, 6);
        let source = Region { id: 1, start: "m".into(), epoch: Epoch { conf_ver: 2, version: 3 }, ..Region::default() };
        let merge = CommitMerge { source, commit: 8, entries: Vec::new() };
        reference.apply(2, 7, 6, "normal", &command(2, 2, Body::CommitMerge(merge)));
        reference.apply(2, 8, 6, "normal", &put(2, 4, "z", 13));
        assert_eq!(reference.applied_write(13).map(|write| write.region), Some(2));

        // The cut is after the split, so only the merge is lost.
        assert_eq!(reference.undo_from(1, 9), [13]);
        assert_eq!(reference.at(2, 6), small);
        let keys = |region| reference.regions[&region].keys.keys().map(|key| key[0]).collect::<Vec<_>>();
        assert_eq!((keys(1), keys(2)), (vec![b'z'], vec![b'a']));

        // The cut is before the split, so the source has its old range again.
        assert_eq!(reference.undo_from(1, 8), [12]);
        assert_eq!((reference.at(1, 7), reference.at(2, 6)), (whole, None));
        assert!(reference.is_complete());
    }
}
