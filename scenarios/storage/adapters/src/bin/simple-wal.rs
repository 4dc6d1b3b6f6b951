//! simple_wal, a write-ahead log in one file.

use std::{path::Path, process::ExitCode};

use simple_wal::LogFile;
use storage::{Batch, Contents, Error, Storage, log};

struct Wal(LogFile);

impl Storage for Wal {
    fn open(folder: &Path) -> Result<Self, Error> {
        Ok(Self(LogFile::open(folder.join("log"))?))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        self.0.write(&mut log::encode(batch))?;
        Ok(self.0.flush()?)
    }

    fn read(&mut self) -> Result<Contents, Error> {
        log::replay(self.0.iter(..)?.collect::<Result<Vec<_>, _>>()?)
    }
}

fn main() -> ExitCode {
    storage::main::<Wal>()
}
