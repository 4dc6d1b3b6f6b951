//! persy, a transactional store in one file.

use std::{path::Path, process::ExitCode};

use persy::{ByteVec, Config, OpenOptions, ValueMode};
use storage::{Batch, Contents, Error, Storage};

struct Persy(persy::Persy);

impl Storage for Persy {
    fn open(folder: &Path) -> Result<Self, Error> {
        let store = OpenOptions::new().create(true).config(Config::new()).open(folder.join("database"))?;
        if !store.exists_index("pairs")? {
            let mut transaction = store.begin()?;
            transaction.create_index::<ByteVec, ByteVec>("pairs", ValueMode::Replace)?;
            transaction.prepare()?.commit()?;
        }
        Ok(Self(store))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        let mut transaction = self.0.begin()?;
        for (key, value) in batch {
            let key = ByteVec::new(key.clone());
            match value {
                Some(value) => transaction.put("pairs", key, ByteVec::new(value.clone()))?,
                None => transaction.remove::<ByteVec, ByteVec>("pairs", key, None)?,
            }
        }
        Ok(transaction.prepare()?.commit()?)
    }

    fn read(&mut self) -> Result<Contents, Error> {
        let pairs = self.0.range::<ByteVec, ByteVec, _>("pairs", ..)?;
        Ok(pairs.flat_map(|(key, values)| values.map(move |value| (key.to_vec(), value.to_vec()))).collect())
    }
}

fn main() -> ExitCode {
    storage::main::<Persy>()
}
