//! agdb, a graph database with a write-ahead log.

use std::{path::Path, process::ExitCode};

use agdb::{Db, QueryBuilder, SyncMode};
use storage::{Batch, Contents, Error, Storage};

struct Agdb(Db);

impl Storage for Agdb {
    fn open(folder: &Path) -> Result<Self, Error> {
        let mut store = Db::new(folder.join("database").to_str().ok_or("the name is not UTF-8")?)?;
        store.set_sync_mode(SyncMode::Commit);
        Ok(Self(store))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        self.0.transaction_mut(|transaction| {
            for (key, value) in batch {
                let key = str::from_utf8(key)?;
                match value {
                    Some(value) => {
                        let pair = ("value", value.clone()).into();
                        transaction.exec_mut(QueryBuilder::insert().nodes().aliases(key).values([[pair]]).query())?
                    }
                    None => transaction.exec_mut(QueryBuilder::remove().ids(key).query())?,
                };
            }
            Ok(())
        })
    }

    fn read(&mut self) -> Result<Contents, Error> {
        let mut contents = Contents::new();
        for node in self.0.exec(QueryBuilder::select().aliases().query())?.elements {
            let key = node.values[0].value.string()?.clone();
            let pairs = self.0.exec(QueryBuilder::select().ids(&key).query())?.elements;
            let pair = pairs[0].values.first().ok_or("a node has lost its value")?;
            contents.insert(key.into_bytes(), pair.value.bytes()?.clone());
        }
        Ok(contents)
    }
}

fn main() -> ExitCode {
    storage::main::<Agdb>()
}
