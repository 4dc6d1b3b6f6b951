//! jammdb, a memory-mapped copy-on-write B-tree.

use std::{path::Path, process::ExitCode};

use jammdb::DB;
use storage::{Batch, Contents, Error, Storage};

struct Jamm(DB);

impl Storage for Jamm {
    fn open(folder: &Path) -> Result<Self, Error> {
        Ok(Self(DB::open(folder.join("database"))?))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        let transaction = self.0.tx(true)?;
        let bucket = transaction.get_or_create_bucket("pairs")?;
        for (key, value) in batch {
            match value {
                Some(value) => drop(bucket.put(key.clone(), value.clone())?),
                None if bucket.get(key).is_some() => drop(bucket.delete(key)?),
                None => {}
            }
        }
        drop(bucket);
        Ok(transaction.commit()?)
    }

    fn read(&mut self) -> Result<Contents, Error> {
        self.0.check()?;
        let transaction = self.0.tx(false)?;
        let Ok(bucket) = transaction.get_bucket("pairs") else { return Ok(Contents::new()) };
        Ok(bucket.kv_pairs().map(|pair| (pair.key().to_vec(), pair.value().to_vec())).collect())
    }
}

fn main() -> ExitCode {
    storage::main::<Jamm>()
}
