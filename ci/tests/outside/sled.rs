//! The adapter of docs/storage.md in release 0.2.0. It must compile and run as it is.

use std::{path::Path, process::ExitCode};

use linux::{Batch, Contents, Error, Storage};

struct Sled(sled::Db);

impl Storage for Sled {
    fn open(folder: &Path) -> Result<Self, Error> {
        Ok(Self(sled::Config::new().path(folder.join("database")).cache_capacity(1 << 20).open()?))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        let mut changes = sled::Batch::default();
        for (key, value) in batch {
            match value {
                Some(value) => changes.insert(&key[..], &value[..]),
                None => changes.remove(&key[..]),
            }
        }
        self.0.apply_batch(changes)?;
        self.0.flush()?;
        Ok(())
    }

    fn read(&mut self) -> Result<Contents, Error> {
        let pairs = self.0.iter().map(|pair| pair.map(|(key, value)| (key.to_vec(), value.to_vec())));
        Ok(pairs.collect::<Result<_, _>>()?)
    }
}

fn main() -> ExitCode {
    linux::main::<Sled>()
}
