//! parity-db, hash tables behind a log. Only closing makes the batches durable.

use std::{path::Path, process::ExitCode};

use parity_db::{Db, Options};
use storage::{Batch, Contents, Error, Storage};

struct Parity(Option<Db>, Options);

impl Storage for Parity {
    fn open(folder: &Path) -> Result<Self, Error> {
        let mut options = Options::with_columns(&folder.join("database"), 1);
        options.columns[0].btree_index = true;
        Ok(Self(Some(Db::open_or_create(&options)?), options))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        let store = self.0.take().ok_or("the store did not open")?;
        store.commit(batch.iter().map(|(key, value)| (0, key, value.clone())))?;
        drop(store);
        self.0 = Some(Db::open(&self.1)?);
        Ok(())
    }

    fn read(&mut self) -> Result<Contents, Error> {
        let mut pairs = self.0.as_ref().ok_or("the store did not open")?.iter(0)?;
        Ok(std::iter::from_fn(|| pairs.next().transpose()).collect::<Result<_, _>>()?)
    }
}

fn main() -> ExitCode {
    storage::main::<Parity>()
}
