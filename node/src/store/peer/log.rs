//! The raft log of one peer, as raft-rs reads it: the terms of all entries, and the entries that
//! are in memory.
//!
//! raft-rs reads synchronously, and the raft loop does no I/O. So all entries that are not applied
//! yet stay in memory, and older ones may be evicted. If a leader needs evicted entries for a slow
//! follower, this log answers "temporarily unavailable". The store fetches the entries, and raft-rs
//! asks again. Snapshots work in the same way.
//!
//! The log writer writes the entries to disk later. raft-rs can read them here before that.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
};

use raft::{
    GetEntriesContext, RaftState, Storage,
    eraftpb::{ConfState, Entry, HardState, Snapshot},
};

/// Entries that raft-rs needs and that are not in memory.
#[derive(Debug)]
pub struct MissingEntries {
    /// The first index.
    pub low: u64,
    /// The exclusive end.
    pub high: u64,
    /// The most bytes to fetch.
    pub bytes_max: u64,
    /// The context of the read. raft-rs needs it back with the entries.
    pub context: GetEntriesContext,
}

/// A snapshot that raft-rs requests for a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotRequest {
    /// The smallest index that the snapshot may have.
    pub index: u64,
    /// The follower.
    pub to: u64,
}

#[derive(Debug)]
pub struct Log {
    hard: HardState,
    conf: ConfState,
    truncated: (u64, u64),
    last: u64,
    /// The first index of each term, and the term. The first pair may begin before the first entry.
    term_starts: Vec<(u64, u64)>,
    /// The newest entries, up to the end of the log.
    cache: VecDeque<Entry>,
    fetched: RefCell<VecDeque<Vec<Entry>>>,
    missing: RefCell<Vec<MissingEntries>>,
    snapshot: RefCell<Option<Snapshot>>,
    snapshot_request: Cell<Option<SnapshotRequest>>,
}

impl Log {
    /// Creates an empty log. `truncated` is the index and the term of the entry before it.
    pub fn new(hard: HardState, conf: ConfState, truncated: (u64, u64)) -> Log {
        Log {
            hard,
            conf,
            truncated,
            last: truncated.0,
            term_starts: Vec::new(),
            cache: VecDeque::new(),
            fetched: RefCell::default(),
            missing: RefCell::default(),
            snapshot: RefCell::default(),
            snapshot_request: Cell::new(None),
        }
    }

    pub fn last_index(&self) -> u64 {
        self.last
    }

    pub fn last_term(&self) -> u64 {
        self.term_starts.last().map_or(self.truncated.1, |start| start.1)
    }

    /// The index and the term of the entry before the first one.
    pub fn truncated(&self) -> (u64, u64) {
        self.truncated
    }

    /// The term of an entry, if the log still knows it.
    pub fn term_of(&self, index: u64) -> Option<u64> {
        if index == self.truncated.0 {
            return Some(self.truncated.1);
        }
        if index < self.truncated.0 || index > self.last {
            return None;
        }
        let at = self.term_starts.partition_point(|start| start.0 <= index);
        Some(self.term_starts[at.checked_sub(1).expect("every entry has a term")].1)
    }

    /// Adds the term of the next entry, without the entry. Recovery uses this.
    pub fn push_term(&mut self, term: u64) {
        self.last += 1;
        if self.term_starts.last().is_none_or(|start| start.1 != term) {
            self.term_starts.push((self.last, term));
        }
    }

    /// Puts recovered entries into memory. The last one must be the last entry of the log.
    pub fn load(&mut self, entries: Vec<Entry>) {
        assert!(entries.last().is_none_or(|entry| entry.index == self.last));
        self.cache = entries.into();
    }

    /// Appends entries. They replace all entries from the first new index on.
    pub fn append(&mut self, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        assert!(
            first.index > self.truncated.0 && first.index <= self.last + 1,
            "new entries must follow the log without a gap"
        );
        if first.index <= self.last {
            while self.cache.back().is_some_and(|entry| entry.index >= first.index) {
                self.cache.pop_back();
            }
            while self.term_starts.last().is_some_and(|start| start.0 >= first.index) {
                self.term_starts.pop();
            }
            self.last = first.index - 1;
            self.fetched.borrow_mut().clear();
        }
        if self.cache.back().is_some_and(|entry| entry.index + 1 != first.index) {
            self.cache.clear();
        }
        for entry in entries {
            self.push_term(entry.term);
            self.cache.push_back(entry.clone());
        }
    }

    /// Empties the log. The next entry follows the snapshot at `index`.
    pub fn restart(&mut self, index: u64, term: u64, conf: ConfState) {
        *self = Log::new(self.hard.clone(), conf, (index, term));
    }

    /// Drops entries up to and including `index`.
    pub fn compact(&mut self, index: u64, term: u64) {
        if index <= self.truncated.0 {
            return;
        }
        let at = self.term_starts.partition_point(|start| start.0 <= index + 1);
        self.term_starts.drain(..at.saturating_sub(1));
        self.truncated = (index, term);
        while self.cache.front().is_some_and(|entry| entry.index <= index) {
            self.cache.pop_front();
        }
        if self.last <= index {
            self.last = index;
            self.term_starts.clear();
        }
    }

    /// Evicts applied entries from memory, except the newest `keep`.
    pub fn evict(&mut self, applied: u64, keep: usize) {
        if self.cache.len() < 2 * keep {
            return;
        }
        while self.cache.len() > keep && self.cache.front().is_some_and(|entry| entry.index <= applied) {
            self.cache.pop_front();
        }
    }

    /// Evicts all applied entries and frees their memory.
    pub fn evict_all(&mut self, applied: u64) {
        self.evict(applied, 0);
        self.cache.shrink_to_fit();
        self.fetched.borrow_mut().clear();
    }

    /// Takes the requests for missing entries that raft-rs has made since the last call.
    pub fn take_missing(&self) -> Vec<MissingEntries> {
        std::mem::take(&mut self.missing.borrow_mut())
    }

    /// Stores fetched entries, which serve a single read of raft-rs. Returns whether they are still
    /// the current ones.
    pub fn fetched(&self, entries: Vec<Entry>) -> bool {
        let is_current = |entry: &Entry| self.term_of(entry.index) == Some(entry.term);
        if entries.is_empty() || !entries.iter().all(is_current) {
            return false;
        }
        let mut fetched = self.fetched.borrow_mut();
        fetched.push_back(entries);
        if fetched.len() > 8 {
            fetched.pop_front();
        }
        true
    }

    /// Takes the request for a snapshot that raft-rs has made since the last call.
    pub fn take_snapshot_request(&self) -> Option<SnapshotRequest> {
        self.snapshot_request.take()
    }

    /// Offers a snapshot to the next follower that needs one. `None` withdraws the offer.
    pub fn offer_snapshot(&mut self, snapshot: Option<Snapshot>) {
        *self.snapshot.get_mut() = snapshot;
    }
}

impl Storage for Log {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState { hard_state: self.hard.clone(), conf_state: self.conf.clone() })
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.truncated.0 {
            return Err(raft::Error::Store(raft::StorageError::Compacted));
        }
        let max = max_size.into().unwrap_or(u64::MAX);
        let cached = self.cache.front().filter(|entry| entry.index <= low);
        if let Some(front) = cached {
            let from = (low - front.index) as usize;
            let mut bytes = 0;
            let mut out = Vec::with_capacity((high - low).min(1024) as usize);
            for entry in self.cache.range(from..(high - front.index) as usize) {
                bytes += (entry.data.len() + entry.context.len() + 16) as u64;
                if bytes > max && !out.is_empty() {
                    break;
                }
                out.push(entry.clone());
            }
            return Ok(out);
        }
        let mut fetched = self.fetched.borrow_mut();
        if let Some(at) = fetched.iter().position(|entries| entries[0].index == low) {
            let mut entries = fetched.remove(at).expect("the position was found above");
            entries.truncate((high - low) as usize);
            return Ok(entries);
        }
        if !context.can_async() {
            // This should not happen: entries stay in memory until they are applied.
            return Err(raft::Error::Store(raft::StorageError::Unavailable));
        }
        self.missing.borrow_mut().push(MissingEntries { low, high, bytes_max: max, context });
        Err(raft::Error::Store(raft::StorageError::LogTemporarilyUnavailable))
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        match self.term_of(index) {
            Some(term) => Ok(term),
            None if index < self.truncated.0 => Err(raft::Error::Store(raft::StorageError::Compacted)),
            None => Err(raft::Error::Store(raft::StorageError::Unavailable)),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.truncated.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last)
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        // The snapshot's files are deleted once they are sent, so an offer serves one follower. A
        // peer that the snapshot does not list cannot use it.
        if let Some(snapshot) = self.snapshot.take() {
            let metadata = snapshot.get_metadata();
            let conf = metadata.get_conf_state();
            let named = [&conf.voters, &conf.learners, &conf.voters_outgoing].iter().any(|ids| ids.contains(&to));
            if named && metadata.index >= request_index.max(self.truncated.0) {
                return Ok(snapshot);
            }
        }
        self.snapshot_request.set(Some(SnapshotRequest { index: request_index, to }));
        Err(raft::Error::Store(raft::StorageError::SnapshotTemporarilyUnavailable))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(from: u64, terms: &[u64]) -> Vec<Entry> {
        let entry = |(at, &term): (usize, &u64)| Entry { index: from + at as u64, term, ..Entry::default() };
        terms.iter().enumerate().map(entry).collect()
    }

    fn terms(log: &Log) -> Vec<Option<u64>> {
        (4..=12).map(|index| log.term_of(index)).collect()
    }

    #[test]
    fn terms_follow_appends_conflicts_and_compaction() {
        let mut log = Log::new(HardState::default(), ConfState::default(), (5, 5));
        log.append(&entries(6, &[5, 5, 6, 6]));
        assert_eq!(terms(&log), [None, Some(5), Some(5), Some(5), Some(6), Some(6), None, None, None]);
        log.append(&entries(8, &[7]));
        assert_eq!(terms(&log), [None, Some(5), Some(5), Some(5), Some(7), None, None, None, None]);
        log.compact(7, 5);
        assert_eq!(terms(&log), [None, None, None, Some(5), Some(7), None, None, None, None]);
        assert_eq!((log.first_index().unwrap(), log.last_index(), log.last_term()), (8, 8, 7));
        log.compact(8, 7);
        log.append(&entries(9, &[7, 8]));
        assert_eq!(terms(&log), [None, None, None, None, Some(7), Some(7), Some(8), None, None]);
    }

    #[test]
    fn evicted_entries_are_cold_until_fetched() {
        let mut log = Log::new(HardState::default(), ConfState::default(), (5, 5));
        log.append(&entries(6, &[5, 5, 5]));
        log.evict_all(7);
        let ask = |log: &Log| log.entries(6, 8, None, GetEntriesContext::empty(true));
        assert!(ask(&log).is_err());
        let missing = log.take_missing();
        assert_eq!((missing.len(), missing[0].low, missing[0].high), (1, 6, 8));
        assert!(!log.fetched(entries(6, &[4, 5])) && !log.fetched(Vec::new()), "raft-rs must not ask again at once");
        assert!(log.fetched(entries(6, &[5, 5])));
        assert_eq!(ask(&log).unwrap().len(), 2);
        assert_eq!(log.entries(8, 9, None, GetEntriesContext::empty(false)).unwrap().len(), 1);
    }
}
