//! rusty-leveldb, LevelDB in Rust.

use std::{path::Path, process::ExitCode};

use rusty_leveldb::{DB, LdbIterator as _, Options, WriteBatch};
use storage::{Batch, Contents, Error, Storage};

struct LevelDb(DB);

impl Storage for LevelDb {
    fn open(folder: &Path) -> Result<Self, Error> {
        Ok(Self(DB::open(folder.join("database"), Options { write_buffer_size: 64 << 10, ..Options::default() })?))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        let mut changes = WriteBatch::default();
        for (key, value) in batch {
            match value {
                Some(value) => changes.put(key, value),
                None => changes.delete(key),
            }
        }
        Ok(self.0.write(changes, true)?)
    }

    fn read(&mut self) -> Result<Contents, Error> {
        let mut iterator = self.0.new_iter()?;
        Ok(std::iter::from_fn(|| iterator.next()).map(|(key, value)| (key.to_vec(), value.to_vec())).collect())
    }

    fn maintain(&mut self, _: u64) -> Result<(), Error> {
        Ok(self.0.compact_range(b"key-00", b"key-99")?)
    }

    fn close(mut self) -> Result<(), Error> {
        Ok(self.0.close()?)
    }
}

fn main() -> ExitCode {
    storage::main::<LevelDb>()
}
