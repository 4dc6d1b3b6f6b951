//! A reference model of every region's data: a map to which each committed entry is applied once.
//!
//! The reference decodes the commands itself, by the rules of `node::wire::command`. It shares no code with the apply
//! worker of the node. It keeps a digest for each recent index, so a checker can verify a hash of the engine's data at
//! the index at which it was computed, even if the hash is reported late. A split divides a map, and a merge joins two
//! maps.
//!
//! The data of a region is certain only if the reference has seen every entry since the cluster was bootstrapped.
//! Checkers skip a region that appears without a known origin, or whose entries have gaps. Only the newest version of
//! each key counts.
//!
//! The submodule `undo` rolls back the entries that unsafe recovery loses.

mod undo;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use node::{
    fact::Digest,
    region::{Epoch, RegionId},
    wire::command::{Body, ChangePeers, Command, CommitMerge, Split, Write},
};
use prost::Message;
use protobuf::Message as _;

/// The number of indexes for which the reference keeps the digest of a region.
const KEPT_INDEXES: usize = 8192;

#[derive(Default)]
pub struct Reference {
    regions: BTreeMap<RegionId, RegionData>,
    /// The first index of every log, if the events do not begin with a new cluster.
    first_index: Option<u64>,
    /// The events begin with a new cluster.
    from_bootstrap: bool,
    /// The entries in which writes took effect, by timestamp.
    applied_writes: BTreeMap<u64, AppliedWrite>,
    /// The data of every region has been certain so far.
    complete: bool,
}

/// The entry in which a write took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppliedWrite {
    pub region: RegionId,
    pub index: u64,
    pub term: u64,
}

/// The data of a region at one index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DataSummary {
    pub digest: Digest,
    /// The number of keys that have a value.
    pub keys: u64,
}

#[derive(Clone, Copy)]
struct KeyVersion {
    timestamp: u64,
    /// The digest of key, timestamp and value; `None` for a tombstone.
    digest: Option<Digest>,
}

struct RegionData {
    keys: BTreeMap<Box<[u8]>, KeyVersion>,
    summary: DataSummary,
    epoch: Epoch,
    safe_point: u64,
    /// The index of the entry that prepared a merge of this region. Until the merge is rolled back,
    /// the region takes no other command.
    prepared: Option<u64>,
    /// `None` before the first entry. A new region may begin at any index.
    applied: Option<u64>,
    /// The summaries after the newest entries. The last one belongs to `applied`.
    recent: VecDeque<DataSummary>,
    /// The summary before the first entry, while `recent` has all summaries since then.
    initial: Option<DataSummary>,
    certain: bool,
    /// The region that has taken over the keys in a merge, and the index of the merge in its log. If
    /// entries still follow here, the data is uncertain.
    merged: Option<(RegionId, u64)>,
    undo: undo::UndoLog,
}

impl RegionData {
    fn new(keys: BTreeMap<Box<[u8]>, KeyVersion>, epoch: Epoch, certain: bool) -> RegionData {
        let summary = summarize(&keys);
        RegionData {
            keys,
            summary,
            epoch,
            safe_point: 0,
            prepared: None,
            applied: None,
            recent: VecDeque::new(),
            initial: Some(summary),
            certain,
            merged: None,
            undo: undo::UndoLog::default(),
        }
    }

    /// Applies a write, and returns its timestamp if it had an effect.
    fn write(&mut self, write: &Write) -> Option<u64> {
        let mut effective = Vec::with_capacity(write.mutations.len());
        for mutation in &write.mutations {
            let newest = self.keys.get(&mutation.key[..]);
            let timestamp = newest.map_or(0, |version| version.timestamp);
            if timestamp == mutation.timestamp {
                continue;
            }
            let current = newest.filter(|version| version.digest.is_some()).map_or(0, |version| version.timestamp);
            if timestamp > mutation.timestamp
                || mutation.timestamp <= self.safe_point
                || mutation.expect.is_some_and(|expect| expect != current)
            {
                return None;
            }
            effective.push(mutation);
        }
        let timestamp = effective.first().map(|mutation| mutation.timestamp);
        for mutation in effective {
            let digest = mutation.value.as_ref().map(|value| Digest::of(&mutation.key, mutation.timestamp, value));
            let version = KeyVersion { timestamp: mutation.timestamp, digest };
            let before = match self.keys.get_mut(&mutation.key[..]) {
                Some(slot) => Some(std::mem::replace(slot, version)),
                None => self.keys.insert(mutation.key[..].into(), version),
            };
            self.undo.key(&mutation.key, before);
            if let Some(before) = before.and_then(|version| version.digest) {
                self.summary = self.summary.without_key(before);
            }
            if let Some(digest) = digest {
                self.summary = self.summary.with_key(digest);
            }
        }
        timestamp
    }

    /// Divides the map, and returns the new regions with their data.
    fn split(&mut self, split: &Split) -> Vec<(RegionId, RegionData)> {
        self.epoch.version += split.children.len() as u64;
        let mut children = Vec::with_capacity(split.children.len());
        for child in &split.children {
            let rest = self.keys.split_off(&child.split_key[..]);
            let keys = std::mem::replace(&mut self.keys, rest);
            let mut data = RegionData::new(keys, self.epoch, self.certain);
            data.safe_point = self.safe_point;
            self.summary = self.summary.minus(data.summary);
            children.push((child.region, data));
        }
        children
    }

    fn finish_entry(&mut self, index: u64) {
        self.applied = Some(index);
        self.recent.push_back(self.summary);
        if self.recent.len() > KEPT_INDEXES {
            self.recent.pop_front();
            self.initial = None;
        }
    }

    fn at(&self, index: u64) -> Option<DataSummary> {
        if !self.certain {
            return None;
        }
        let Some(applied) = self.applied else { return self.initial };
        let back = usize::try_from(applied.checked_sub(index)?).ok()?;
        match self.recent.len().checked_sub(back + 1) {
            Some(position) => self.recent.get(position).copied(),
            None => self.initial,
        }
    }
}

impl DataSummary {
    const EMPTY: DataSummary = DataSummary { digest: Digest(0), keys: 0 };

    fn with_key(self, digest: Digest) -> DataSummary {
        DataSummary { digest: self.digest + digest, keys: self.keys + 1 }
    }

    fn without_key(self, digest: Digest) -> DataSummary {
        DataSummary { digest: self.digest - digest, keys: self.keys - 1 }
    }

    fn plus(self, other: DataSummary) -> DataSummary {
        DataSummary { digest: self.digest + other.digest, keys: self.keys + other.keys }
    }

    fn minus(self, other: DataSummary) -> DataSummary {
        DataSummary { digest: self.digest - other.digest, keys: self.keys - other.keys }
    }
}

fn summarize(keys: &BTreeMap<Box<[u8]>, KeyVersion>) -> DataSummary {
    keys.values().filter_map(|version| version.digest).fold(DataSummary::EMPTY, DataSummary::with_key)
}

impl Reference {
    /// An empty reference. `from_bootstrap` says whether the events begin with a new cluster.
    pub fn new(from_bootstrap: bool) -> Reference {
        Reference { from_bootstrap, complete: from_bootstrap, ..Reference::default() }
    }

    /// Adds an empty region: the first one of a cluster, or one that unsafe recovery creates.
    pub fn create(&mut self, region: RegionId, epoch: Epoch) {
        self.regions.entry(region).or_insert_with(|| RegionData::new(BTreeMap::new(), epoch, true));
    }

    /// The data of a region after the entry at `index`. `None` if it is uncertain, too old, or not
    /// applied yet.
    pub fn at(&self, region: RegionId, index: u64) -> Option<DataSummary> {
        self.regions.get(&region)?.at(index)
    }

    /// The entry in which the write with this timestamp took effect.
    pub fn applied_write(&self, timestamp: u64) -> Option<AppliedWrite> {
        self.applied_writes.get(&timestamp).copied()
    }

    /// The keys that have a value or a tombstone in a region.
    pub(crate) fn keys(&self, region: RegionId) -> impl Iterator<Item = &[u8]> {
        self.regions.get(&region).into_iter().flat_map(|data| data.keys.keys().map(|key| &key[..]))
    }

    /// Whether the data of a region is certain.
    pub fn is_certain(&self, region: RegionId) -> bool {
        self.regions.get(&region).is_some_and(|data| data.certain)
    }

    /// Whether a region was merged into another one.
    pub fn is_merged(&self, region: RegionId) -> bool {
        self.regions.get(&region).is_some_and(|data| data.merged.is_some())
    }

    /// Whether the reference has seen every write that took effect.
    pub fn is_complete(&self) -> bool {
        self.complete && !self.regions.is_empty()
    }

    /// Moves the data of the source into the target of a merge. Returns false if the reference does
    /// not know the data of the source at the merge.
    fn merge(&mut self, target: RegionId, index: u64, merge: &CommitMerge) -> bool {
        let Some(source) = self.regions.get_mut(&merge.source.id) else { return false };
        if !source.certain || source.applied.is_none_or(|applied| applied < merge.commit) {
            return false;
        }
        // The source keeps its old summaries, because checkers may still judge a lagging replica.
        source.merged = Some((target, index));
        let (keys, summary, safe_point) = (std::mem::take(&mut source.keys), source.summary, source.safe_point);
        let Some(data) = self.regions.get_mut(&target) else { return false };
        data.keys.extend(keys);
        data.summary = data.summary.plus(summary);
        data.safe_point = data.safe_point.max(safe_point);
        data.epoch.version = data.epoch.version.max(merge.source.epoch.version) + 1;
        true
    }

    /// Applies a committed entry. It ignores entries that other replicas or a restarted store apply
    /// again.
    pub fn apply(&mut self, region: RegionId, index: u64, term: u64, kind: &str, command: &Bytes) {
        let data = self
            .regions
            .entry(region)
            .or_insert_with(|| RegionData::new(BTreeMap::new(), Epoch { conf_ver: 0, version: 0 }, false));
        match data.applied {
            Some(applied) if index <= applied => return,
            Some(applied) if index != applied + 1 || data.merged.is_some() => data.certain = false,
            Some(_) => {}
            None if self.from_bootstrap => {}
            None => data.certain &= *self.first_index.get_or_insert(index) == index,
        }
        if !data.certain {
            self.complete = false;
            data.applied = Some(index);
            data.recent.clear();
            data.keys.clear();
            return;
        }
        let mut effects = Effects::default();
        let rules = undo::Rules::of(data);
        data.undo.begin(index);
        let mut is_known = apply_entry(data, index, kind, command, &mut effects);
        if let Some(merge) = &effects.merge {
            is_known &= self.merge(region, index, merge);
        }
        let data =
            self.regions.get_mut(&region).expect("the region is in the map since the beginning of this function");
        if undo::Rules::of(data) != rules {
            data.undo.rules(rules);
        }
        if let Some(merge) = effects.merge {
            data.undo.merge(merge.source);
        }
        effects.children.iter().for_each(|(child, _)| data.undo.split(*child));
        if !is_known {
            data.certain = false;
            self.complete = false;
        }
        data.finish_entry(index);
        if let Some(timestamp) = effects.timestamp {
            self.applied_writes.insert(timestamp, AppliedWrite { region, index, term });
        }
        for (id, child) in effects.children {
            self.regions.entry(id).or_insert(child);
        }
    }
}

/// The effects of an entry outside the data of its region.
#[derive(Default)]
struct Effects {
    /// The timestamp of a write that took effect.
    timestamp: Option<u64>,
    children: Vec<(RegionId, RegionData)>,
    merge: Option<CommitMerge>,
}

/// Applies an entry to the data of its region. Returns false if the entry cannot be decoded or
/// cannot follow from the known data.
fn apply_entry(data: &mut RegionData, index: u64, kind: &str, command: &Bytes, effects: &mut Effects) -> bool {
    match kind {
        "normal" if !command.is_empty() => {
            let Ok(command) = Command::decode(command.clone()) else { return false };
            if command.epoch.version != data.epoch.version {
                return true;
            }
            if let Some(commit) = data.prepared {
                if let Some(Body::RollbackMerge(rollback)) = command.body
                    && command.epoch == data.epoch
                    && rollback.commit == commit
                {
                    data.prepared = None;
                    data.epoch.version += 1;
                }
                return true;
            }
            match command.body {
                Some(Body::Write(write)) => effects.timestamp = data.write(&write),
                Some(Body::Split(split)) if command.epoch.conf_ver == data.epoch.conf_ver => {
                    if !split.children.is_sorted_by(|a, b| a.split_key < b.split_key) {
                        return false;
                    }
                    effects.children = data.split(&split);
                }
                Some(Body::PrepareMerge(_)) if command.epoch == data.epoch => {
                    data.prepared = Some(index);
                    data.epoch = Epoch { conf_ver: data.epoch.conf_ver + 1, version: data.epoch.version + 1 };
                }
                Some(Body::CommitMerge(merge)) if command.epoch == data.epoch => effects.merge = Some(merge),
                Some(Body::Collect(collect)) if command.epoch.conf_ver == data.epoch.conf_ver => {
                    data.safe_point = data.safe_point.max(collect.safe_point);
                }
                _ => {}
            }
            true
        }
        "conf-change" => change_peers(data, command),
        _ => true,
    }
}

fn change_peers(data: &mut RegionData, entry: &Bytes) -> bool {
    let mut change = raft::eraftpb::ConfChangeV2::default();
    if change.merge_from_bytes(entry).is_err() {
        return false;
    }
    if change.context.is_empty() {
        // raft-rs proposes this entry itself to leave a joint configuration.
        data.epoch.conf_ver += 1;
        return true;
    }
    let Ok(command) = Command::decode(&change.context[..]) else { return false };
    if let Some(Body::ChangePeers(ChangePeers { changes })) = &command.body
        && command.epoch == data.epoch
        && data.prepared.is_none()
    {
        data.epoch.conf_ver += (changes.len() as u64).max(1);
    }
    true
}
