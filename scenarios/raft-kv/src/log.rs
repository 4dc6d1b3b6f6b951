//! The raft log of one group: a file of checksummed records, with a copy in memory.

use std::{io, sync::Arc};

use raft::{GetEntriesContext, RaftState, Storage, StorageError, prelude::*};
use reenact::{File, Open};
use serde::{Deserialize, Serialize};

use crate::{Env, files, state::State};

pub const SUFFIX: &str = ".log";

pub struct Log {
    path: String,
    file: Arc<dyn File>,
    voters: Vec<u64>,
    pub header: Header,
    /// The entries after the snapshot.
    entries: Vec<Entry>,
}

/// Raft's hard state, and the position of the snapshot that precedes the log.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Header {
    pub snapshot_index: u64,
    snapshot_term: u64,
    term: u64,
    vote: u64,
    commit: u64,
}

/// One atomic change. Its entries replace any earlier ones from the same index on.
#[derive(Serialize, Deserialize)]
struct Record {
    header: Header,
    /// The index, term and data of each entry.
    entries: Vec<(u64, u64, Vec<u8>)>,
}

impl Log {
    /// Creates the log of a new group, whose snapshot must be on disk already.
    pub async fn create(env: &Env, state: &State) -> io::Result<()> {
        let State { index, term, .. } = *state;
        let header = Header { snapshot_index: index, snapshot_term: term, term, vote: 0, commit: index };
        files::replace(env, &path(state.group()), encode(header, &[])).await
    }

    pub async fn open(env: &Env, group: u64, voters: Vec<u64>) -> io::Result<Self> {
        let path = path(group);
        let mut bytes = &files::read(env, &path).await?[..];
        let file = env.disk.open(&path, Open::Read).await?;
        let mut log = Self { path, file, voters, header: Header::default(), entries: Vec::new() };
        while let Some(Record { header, entries }) = files::decode(&mut bytes) {
            log.header = header;
            for (index, term, data) in entries {
                log.push(Entry { index, term, data: data.into(), ..Entry::default() });
            }
        }
        if log.header.snapshot_index == 0 {
            return Err(files::damaged(&log.path));
        }
        // Rewriting drops a torn tail, and persists records that were only in the page cache.
        log.rewrite(env).await?;
        Ok(log)
    }

    /// Takes over the hard state and the entries of `ready`, in memory only.
    pub fn stage(&mut self, ready: &Ready) {
        if !ready.snapshot().is_empty() {
            let SnapshotMetadata { index, term, .. } = *ready.snapshot().get_metadata();
            self.header = Header { snapshot_index: index, snapshot_term: term, ..self.header };
            self.entries.clear();
        }
        if let Some(&HardState { term, vote, commit, .. }) = ready.hs() {
            self.header = Header { term, vote, commit, ..self.header };
        }
        ready.entries().iter().for_each(|entry| self.push(entry.clone()));
    }

    /// Persists the hard state and the staged `entries`.
    pub async fn append(&self, entries: &[Entry]) -> io::Result<()> {
        self.file.append(encode(self.header, entries).into()).await?;
        self.file.sync().await
    }

    /// Drops the entries that `state` has applied. Its snapshot must be on disk already.
    pub async fn compact(&mut self, env: &Env, state: &State) -> io::Result<()> {
        self.entries.retain(|entry| entry.index > state.index);
        let commit = self.header.commit.max(state.index);
        self.header = Header { snapshot_index: state.index, snapshot_term: state.term, commit, ..self.header };
        self.rewrite(env).await
    }

    async fn rewrite(&mut self, env: &Env) -> io::Result<()> {
        files::replace(env, &self.path, encode(self.header, &self.entries)).await?;
        self.file = env.disk.open(&self.path, Open::Write).await?;
        Ok(())
    }

    fn push(&mut self, entry: Entry) {
        self.entries.truncate((entry.index - self.header.snapshot_index - 1) as usize);
        self.entries.push(entry);
    }

    fn conf_state(&self) -> ConfState {
        ConfState { voters: self.voters.clone(), ..ConfState::default() }
    }

    fn position(&self, index: u64) -> raft::Result<usize> {
        Ok(index.checked_sub(self.header.snapshot_index + 1).ok_or(StorageError::Compacted)? as usize)
    }
}

fn path(group: u64) -> String {
    format!("{group}{SUFFIX}")
}

fn encode(header: Header, entries: &[Entry]) -> Vec<u8> {
    let entries = entries.iter().map(|entry| (entry.index, entry.term, entry.data.to_vec())).collect();
    files::encode(&Record { header, entries })
}

impl Storage for Log {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let Header { term, vote, commit, .. } = self.header;
        Ok(RaftState::new(HardState { term, vote, commit, ..HardState::default() }, self.conf_state()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        bytes_max: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        let mut entries = self.entries[self.position(low)?..self.position(high)?].to_vec();
        raft::util::limit_size(&mut entries, bytes_max.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.header.snapshot_index {
            return Ok(self.header.snapshot_term);
        }
        Ok(self.entries.get(self.position(index)?).ok_or(StorageError::Unavailable)?.term)
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.header.snapshot_index + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.header.snapshot_index + self.entries.len() as u64)
    }

    /// Returns only the metadata. The node adds the contents of the file when it sends the snapshot.
    fn snapshot(&self, _request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        let mut snapshot = Snapshot::default();
        let metadata = snapshot.mut_metadata();
        metadata.index = self.header.snapshot_index;
        metadata.term = self.header.snapshot_term;
        metadata.set_conf_state(self.conf_state());
        Ok(snapshot)
    }
}
