//! okaywal, a write-ahead log.

use std::{
    io,
    path::Path,
    process::ExitCode,
    sync::{Arc, Mutex},
};

use okaywal::{Configuration, Entry, EntryId, LogManager, SegmentReader, WriteAheadLog};
use storage::{Batch, Contents, Error, Storage, log};

/// Receives the entries that the log finds when it opens.
#[derive(Clone, Debug, Default)]
struct Entries(Arc<Mutex<Vec<Vec<u8>>>>);

impl LogManager for Entries {
    fn recover(&mut self, entry: &mut Entry<'_>) -> io::Result<()> {
        // An entry without all of its chunks was not committed.
        let chunks = entry.read_all_chunks()?;
        self.0.lock().expect("no thread panics").extend(chunks.into_iter().flatten());
        Ok(())
    }

    fn checkpoint_to(&mut self, _: EntryId, _: &mut SegmentReader, _: &WriteAheadLog) -> io::Result<()> {
        Err(io::Error::other("the log is never so long"))
    }
}

struct OkayWal(WriteAheadLog, Entries);

impl Storage for OkayWal {
    fn open(folder: &Path) -> Result<Self, Error> {
        let entries = Entries::default();
        let options = Configuration::default_for(folder.join("log")).checkpoint_after_bytes(u64::MAX);
        Ok(Self(options.open(entries.clone())?, entries))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        let mut entry = self.0.begin_entry()?;
        entry.write_chunk(&log::encode(batch))?;
        entry.commit()?;
        Ok(())
    }

    fn read(&mut self) -> Result<Contents, Error> {
        log::replay(self.1.0.lock().expect("no thread panics").iter())
    }
}

fn main() -> ExitCode {
    storage::main::<OkayWal>()
}
