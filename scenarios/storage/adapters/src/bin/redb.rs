//! redb, a copy-on-write B-tree in one file.

use std::{path::Path, process::ExitCode};

use redb::{CompactionMode, Database, ReadableDatabase as _, ReadableTable as _, TableDefinition};
use storage::{Batch, Contents, Error, Storage};

const TABLE: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("table");

struct Redb(Database);

impl Storage for Redb {
    fn open(folder: &Path) -> Result<Self, Error> {
        let database = Database::create(folder.join("database"))?;
        let transaction = database.begin_write()?;
        transaction.open_table(TABLE)?;
        transaction.commit()?;
        Ok(Self(database))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        let transaction = self.0.begin_write()?;
        let mut table = transaction.open_table(TABLE)?;
        for (key, value) in batch {
            match value {
                Some(value) => table.insert(&key[..], &value[..])?,
                None => table.remove(&key[..])?,
            };
        }
        drop(table);
        Ok(transaction.commit()?)
    }

    fn read(&mut self) -> Result<Contents, Error> {
        let table = self.0.begin_read()?.open_table(TABLE)?;
        let pairs = table.iter()?.map(|pair| pair.map(|(key, value)| (key.value().to_vec(), value.value().to_vec())));
        Ok(pairs.collect::<Result<_, _>>()?)
    }

    fn maintain(&mut self, choice: u64) -> Result<(), Error> {
        if choice.is_multiple_of(2) {
            self.0.compact(CompactionMode::default())?;
        } else if !self.0.check_integrity()? {
            return Err("the integrity check had to repair something".into());
        }
        Ok(())
    }
}

fn main() -> ExitCode {
    storage::main::<Redb>()
}
