//! raft-engine, the log of TiKV's Raft groups, with files so small that a purge finds some.

use std::{path::Path, process::ExitCode};

use raft_engine::{Config, Engine, LogBatch, ReadableSize};
use storage::{Batch, Contents, Error, Storage};

/// The Raft group that holds all keys.
const GROUP: u64 = 1;

struct RaftEngine(Engine);

impl Storage for RaftEngine {
    fn open(folder: &Path) -> Result<Self, Error> {
        let dir = folder.join("log").to_string_lossy().into_owned();
        let (target_file_size, purge_threshold) = (ReadableSize::kb(16), ReadableSize::kb(64));
        Ok(Self(Engine::open(Config { dir, target_file_size, purge_threshold, ..Config::default() })?))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        let mut changes = LogBatch::default();
        for (key, value) in batch {
            match value {
                Some(value) => changes.put(GROUP, key.clone(), value.clone())?,
                None => changes.delete(GROUP, key.clone()),
            }
        }
        self.0.write(&mut changes, true)?;
        Ok(())
    }

    fn read(&mut self) -> Result<Contents, Error> {
        let mut contents = Contents::new();
        self.0.scan_raw_messages(GROUP, None, None, false, |key, value| {
            contents.insert(key.to_vec(), value.to_vec());
            true
        })?;
        Ok(contents)
    }

    fn maintain(&mut self, _: u64) -> Result<(), Error> {
        self.0.purge_expired_files()?;
        Ok(())
    }
}

fn main() -> ExitCode {
    storage::main::<RaftEngine>()
}
