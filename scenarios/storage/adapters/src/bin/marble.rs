//! marble, a garbage-collecting object store.

use std::{path::Path, process::ExitCode};

use marble::{Config, Marble};
use storage::{Batch, Contents, Error, Storage};

struct Objects(Marble);

impl Storage for Objects {
    fn open(folder: &Path) -> Result<Self, Error> {
        let options = Config { path: folder.join("objects"), fsync_each_batch: true, ..Config::default() };
        Ok(Self(options.open()?))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        let object = |(key, value): &(Vec<u8>, Option<Vec<u8>>)| Ok((number(key)?, value.clone()));
        Ok(self.0.write_batch(batch.iter().map(object).collect::<Result<Vec<_>, Error>>()?)?)
    }

    fn read(&mut self) -> Result<Contents, Error> {
        let mut contents = Contents::new();
        for object in self.0.allocated_object_ids() {
            let value = self.0.read(object)?;
            contents.extend(value.map(|value| (format!("key-{object:02}").into_bytes(), value.into_vec())));
        }
        Ok(contents)
    }

    fn maintain(&mut self, _: u64) -> Result<(), Error> {
        self.0.maintenance()?;
        Ok(())
    }
}

/// The number in a key. Objects have numbers, not names.
fn number(key: &[u8]) -> Result<u64, Error> {
    Ok(std::str::from_utf8(key)?.trim_start_matches("key-").parse()?)
}

fn main() -> ExitCode {
    storage::main::<Objects>()
}
