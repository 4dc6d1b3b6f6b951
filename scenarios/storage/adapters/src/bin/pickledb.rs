//! pickledb: the whole store is one file, which each change replaces.

use std::{path::Path, process::ExitCode};

use pickledb::{PickleDb, PickleDbDumpPolicy::AutoDump, SerializationMethod::Json};
use storage::{Batch, Contents, Error, Storage};

/// Only the change of a single key is atomic, so one key has the whole contents.
const KEY: &str = "contents";

struct Pickle(PickleDb);

impl Storage for Pickle {
    fn open(folder: &Path) -> Result<Self, Error> {
        let path = folder.join("database");
        let exists = path.exists();
        Ok(Self(if exists { PickleDb::load(path, AutoDump, Json)? } else { PickleDb::new(path, AutoDump, Json) }))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        let mut contents = self.read()?;
        for (key, value) in batch {
            match value {
                Some(value) => contents.insert(key.clone(), value.clone()),
                None => contents.remove(key),
            };
        }
        Ok(self.0.set(KEY, &contents.into_iter().collect::<Vec<_>>())?)
    }

    fn read(&mut self) -> Result<Contents, Error> {
        Ok(self.0.get::<Vec<_>>(KEY).unwrap_or_default().into_iter().collect())
    }
}

fn main() -> ExitCode {
    storage::main::<Pickle>()
}
