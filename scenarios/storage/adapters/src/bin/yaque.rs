//! yaque, a queue in a directory.

use std::{path::Path, process::ExitCode};

use storage::{Batch, Contents, Error, Storage, log};
use yaque::{QueueIter, Sender, TrySendError, recovery};

struct Queue(Sender, Vec<Vec<u8>>);

impl Storage for Queue {
    fn open(folder: &Path) -> Result<Self, Error> {
        let folder = folder.join("queue");
        if folder.exists() {
            recovery::recover(&folder)?;
        }
        let entries = QueueIter::open(&folder)?.collect::<Result<_, _>>()?;
        Ok(Self(Sender::open(&folder)?, entries))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        Ok(self.0.try_send(log::encode(batch)).map_err(TrySendError::unwrap_io)?)
    }

    fn read(&mut self) -> Result<Contents, Error> {
        log::replay(&self.1)
    }
}

fn main() -> ExitCode {
    storage::main::<Queue>()
}
