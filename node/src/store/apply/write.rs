//! Applies write commands. The module comment of `wire::command` defines the rules.

use std::collections::VecDeque;

use bytes::Bytes;
use raft::eraftpb::{Entry, EntryType};

use super::{Apply, Delegate};
use crate::{
    cache,
    engine::{Error, Family, record::Record},
    key,
    region::RegionId,
    wire::{
        command::{Body, Command, Mutation, Write},
        kv::{Answer, Outcome, Written},
    },
};

/// The newest version of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct NewestVersion {
    /// The timestamp, or 0 if there is no version.
    pub timestamp: u64,
    /// Whether the version is a value, and not a tombstone.
    pub is_value: bool,
}

/// The result of checking a mutation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteCheck {
    Write,
    Repeated,
    Conflict,
    Unexpected,
}

fn check_mutation(newest: NewestVersion, timestamp: u64, expect: Option<u64>, safe_point: u64) -> WriteCheck {
    if newest.timestamp == timestamp {
        return WriteCheck::Repeated;
    }
    if newest.timestamp > timestamp || timestamp <= safe_point {
        return WriteCheck::Conflict;
    }
    match expect {
        Some(0) if newest.is_value => WriteCheck::Unexpected,
        Some(expected) if expected != 0 && !(newest.is_value && newest.timestamp == expected) => WriteCheck::Unexpected,
        _ => WriteCheck::Write,
    }
}

/// The command of an entry. `None` for an empty entry and for a membership change.
pub(super) fn command_of(region: RegionId, entry: &Entry) -> Option<Command> {
    if entry.data.is_empty() || entry.get_entry_type() != EntryType::EntryNormal {
        return None;
    }
    match prost::Message::decode(entry.data.clone()) {
        Ok(command) => Some(command),
        Err(error) => panic!("region {region}: cannot decode the command at index {}: {error}", entry.index),
    }
}

/// The latest writes of a region. For most mutations they prove that the key has no newer version,
/// which saves a read from the engine.
#[derive(Debug)]
pub(super) struct RecentWrites {
    /// Keys and timestamps, in the order of the writes.
    writes: VecDeque<(Bytes, u64)>,
    /// No version outside of `writes` has a larger timestamp.
    floor: u64,
}

impl RecentWrites {
    const MAX: usize = 32;

    /// Starts without writes. No version of the region is newer than `newest`.
    pub(super) fn new(newest: u64) -> RecentWrites {
        RecentWrites { writes: VecDeque::new(), floor: newest }
    }

    fn add(&mut self, key: &Bytes, timestamp: u64) {
        if self.writes.len() == RecentWrites::MAX
            && let Some((_, oldest)) = self.writes.pop_front()
        {
            self.floor = self.floor.max(oldest);
        }
        self.writes.push_back((key.clone(), timestamp));
    }

    /// Whether the timestamp is certainly larger than those of all versions of the key.
    fn is_newest(&self, key: &Bytes, timestamp: u64) -> bool {
        timestamp > self.floor && !self.writes.iter().any(|(known, stamp)| *stamp >= timestamp && known == key)
    }
}

/// Whether a mutation succeeds for certain, without a read from the engine.
fn can_write_without_reads(mutation: &Mutation, delegate: &Delegate) -> bool {
    let (state, timestamp) = (&delegate.state, mutation.timestamp);
    let is_newest = || timestamp > state.newest || delegate.recent.is_newest(&mutation.key, timestamp);
    mutation.expect.is_none() && timestamp > state.safe_point && is_newest()
}

impl Apply {
    /// Applies all mutations of a write, or none of them.
    pub(super) async fn write(&mut self, region: RegionId, write: &Write) -> Result<Answer, Error> {
        for mutation in &write.mutations {
            let delegate = &self.delegates[&region];
            if can_write_without_reads(mutation, delegate) {
                continue;
            }
            let safe_point = delegate.state.safe_point;
            let newest = self.newest(&mutation.key).await?;
            let outcome = match check_mutation(newest, mutation.timestamp, mutation.expect, safe_point) {
                WriteCheck::Write => continue,
                WriteCheck::Repeated => Outcome::Ok,
                WriteCheck::Conflict => Outcome::Conflict,
                WriteCheck::Unexpected => Outcome::Unexpected,
            };
            let found = if outcome == Outcome::Unexpected { newest.timestamp } else { 0 };
            return Ok(Answer::Written(Written { outcome: outcome as i32, found }));
        }
        Ok(self.put(region, write))
    }

    /// Applies a write that needs no read from the engine and whose epoch is current. Most entries
    /// are of this kind.
    pub(super) fn apply_plain_write(&mut self, region: RegionId, command: Option<&Command>) -> Option<Answer> {
        let Command { epoch, body: Some(Body::Write(write)), .. } = command? else { return None };
        let delegate = &self.delegates[&region];
        let fits = delegate.region.epoch.version == epoch.version && delegate.merges.prepared.is_none();
        if fits { self.write_without_reads(region, write) } else { None }
    }

    /// Applies a write if it needs no read from the engine.
    fn write_without_reads(&mut self, region: RegionId, write: &Write) -> Option<Answer> {
        let delegate = &self.delegates[&region];
        write
            .mutations
            .iter()
            .all(|mutation| can_write_without_reads(mutation, delegate))
            .then(|| self.put(region, write))
    }

    fn put(&mut self, region: RegionId, write: &Write) -> Answer {
        let delegate = self.delegates.get_mut(&region).expect("the caller has checked that it exists");
        for mutation in &write.mutations {
            let version = key::version_key(&mutation.key, mutation.timestamp);
            let record = Record::of(mutation.value.as_ref());
            delegate.keys += 1;
            delegate.bytes += (version.len() + mutation.value.as_ref().map_or(0, Bytes::len)) as u64;
            delegate.state.newest = delegate.state.newest.max(mutation.timestamp);
            delegate.recent.add(&mutation.key, mutation.timestamp);
            if let (Record::Indirect, Some(value)) = (&record, &mutation.value) {
                self.batch.put(Family::Default, version.clone(), value.clone());
            }
            let stored = record.encode();
            if delegate.cached {
                let large = mutation.value.clone().filter(|_| matches!(record, Record::Indirect));
                let version = cache::memory::Version { key: version.clone(), record: stored.clone(), large };
                self.cached.push(cache::Write { user_key: mutation.key.clone(), version });
            }
            self.batch.put(Family::Write, version, stored);
            let newest = NewestVersion { timestamp: mutation.timestamp, is_value: mutation.value.is_some() };
            self.pending.push((mutation.key.clone(), newest));
        }
        Answer::Written(Written { outcome: Outcome::Ok as i32, found: 0 })
    }

    async fn newest(&self, user_key: &Bytes) -> Result<NewestVersion, Error> {
        if let Some((_, newest)) = self.pending.iter().rev().find(|(key, _)| key == user_key) {
            return Ok(*newest);
        }
        let (start, end) = (key::data_key(user_key), key::versions_end(user_key));
        let Some((version, stored)) = self.shared.engine.first(Family::Write, &start, &end).await? else {
            return Ok(NewestVersion::default());
        };
        let (_, timestamp) = key::parse_version(&version).expect("the range of a key has only versions");
        Ok(NewestVersion { timestamp, is_value: !Record::is_tombstone(&stored) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overtaken_write_can_still_be_the_newest_of_its_key() {
        let (a, b) = (Bytes::from_static(b"a"), Bytes::from_static(b"b"));
        let mut recent = RecentWrites::new(10);
        recent.add(&a, 20);
        recent.add(&b, 15);
        assert!(recent.is_newest(&a, 21) && recent.is_newest(&b, 16));
        assert!(!recent.is_newest(&a, 20) && !recent.is_newest(&a, 16), "it has a version as new or newer");
        assert!(!recent.is_newest(&Bytes::from_static(b"c"), 10), "an older write may have this timestamp");
        (30..).take(RecentWrites::MAX).for_each(|timestamp| recent.add(&b, timestamp));
        assert!(!recent.is_newest(&a, 20) && recent.is_newest(&a, 21), "the floor covers forgotten writes");
    }

    #[test]
    fn mutations_are_checked_against_the_newest_version() {
        use WriteCheck::*;
        let value = NewestVersion { timestamp: 5, is_value: true };
        let tombstone = NewestVersion { timestamp: 5, is_value: false };
        let none = NewestVersion::default();
        for (newest, timestamp, expect, safe_point, expected) in [
            (none, 1, None, 0, Write),
            (value, 6, None, 0, Write),
            (value, 5, None, 0, Repeated),
            (value, 5, Some(3), 9, Repeated),
            (value, 4, None, 0, Conflict),
            (value, 6, None, 6, Conflict),
            (value, 6, Some(5), 0, Write),
            (value, 6, Some(4), 0, Unexpected),
            (value, 6, Some(0), 0, Unexpected),
            (tombstone, 6, Some(0), 0, Write),
            (tombstone, 6, Some(5), 0, Unexpected),
            (none, 6, Some(0), 0, Write),
            (none, 6, Some(5), 0, Unexpected),
        ] {
            assert_eq!(
                check_mutation(newest, timestamp, expect, safe_point),
                expected,
                "{newest:?} {timestamp} {expect:?}"
            );
        }
    }
}
