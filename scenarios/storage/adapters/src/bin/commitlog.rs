//! commitlog, a log of segments with an index.

use std::{path::Path, process::ExitCode};

use commitlog::{CommitLog, LogOptions, ReadLimit, message::MessageSet};
use storage::{Batch, Contents, Error, Storage, log};

struct Log(CommitLog);

impl Storage for Log {
    fn open(folder: &Path) -> Result<Self, Error> {
        let mut options = LogOptions::new(folder.join("log"));
        options.segment_max_bytes(1 << 19);
        Ok(Self(CommitLog::new(options)?))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        self.0.append_msg(log::encode(batch))?;
        Ok(self.0.flush()?)
    }

    fn read(&mut self) -> Result<Contents, Error> {
        let mut entries = Vec::new();
        while (entries.len() as u64) < self.0.next_offset() {
            let messages = self.0.read(entries.len() as u64, ReadLimit::max_bytes(1 << 20))?;
            if messages.is_empty() {
                return Err("an entry is missing".into());
            }
            entries.extend(messages.iter().map(|message| message.payload().to_vec()));
        }
        log::replay(entries)
    }
}

fn main() -> ExitCode {
    storage::main::<Log>()
}
