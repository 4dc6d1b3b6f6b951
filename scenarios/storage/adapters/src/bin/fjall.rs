//! fjall, a log-structured merge tree.

use std::{path::Path, process::ExitCode};

use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use storage::{Batch, Contents, Error, Storage};

struct Fjall(Database, Keyspace);

impl Storage for Fjall {
    fn open(folder: &Path) -> Result<Self, Error> {
        let database = Database::builder(folder.join("database")).open()?;
        let pairs = database.keyspace("pairs", KeyspaceCreateOptions::default)?;
        Ok(Self(database, pairs))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        let mut changes = self.0.batch().durability(Some(PersistMode::SyncAll));
        for (key, value) in batch {
            match value {
                Some(value) => changes.insert(&self.1, &key[..], &value[..]),
                None => changes.remove(&self.1, &key[..]),
            }
        }
        Ok(changes.commit()?)
    }

    fn read(&mut self) -> Result<Contents, Error> {
        let pair = |guard: fjall::Guard| guard.into_inner().map(|(key, value)| (key.to_vec(), value.to_vec()));
        Ok(self.1.iter().map(pair).collect::<Result<_, _>>()?)
    }

    fn maintain(&mut self, choice: u64) -> Result<(), Error> {
        self.1.rotate_memtable_and_wait()?;
        if choice.is_multiple_of(2) { Ok(self.1.major_compact()?) } else { Ok(()) }
    }
}

fn main() -> ExitCode {
    storage::main::<Fjall>()
}
