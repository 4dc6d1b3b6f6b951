//! queue-file, a queue in one file.

use std::{path::Path, process::ExitCode};

use queue_file::QueueFile;
use storage::{Batch, Contents, Error, Storage, log};

struct Queue(QueueFile);

impl Storage for Queue {
    fn open(folder: &Path) -> Result<Self, Error> {
        let mut queue = QueueFile::open(folder.join("queue"))?;
        queue.set_sync_writes(true);
        Ok(Self(queue))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        Ok(self.0.add(&log::encode(batch))?)
    }

    fn read(&mut self) -> Result<Contents, Error> {
        log::replay(self.0.iter())
    }
}

fn main() -> ExitCode {
    storage::main::<Queue>()
}
