//! rustbreak: the whole store is one file, which each save replaces.

use std::{path::Path, process::ExitCode};

use rustbreak::{PathDatabase, deser::Bincode};
use storage::{Batch, Contents, Error, Storage};

struct Rustbreak(PathDatabase<Contents, Bincode>);

impl Storage for Rustbreak {
    fn open(folder: &Path) -> Result<Self, Error> {
        Ok(Self(PathDatabase::load_from_path_or_default(folder.join("database"))?))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        let mut contents = self.0.get_data(false)?;
        for (key, value) in batch {
            match value {
                Some(value) => contents.insert(key.clone(), value.clone()),
                None => contents.remove(key),
            };
        }
        self.0.put_data(contents, true)?;
        Ok(())
    }

    fn read(&mut self) -> Result<Contents, Error> {
        Ok(self.0.get_data(true)?)
    }
}

fn main() -> ExitCode {
    storage::main::<Rustbreak>()
}
