//! rkv, the key-value store of Firefox: the whole store is one file, which each commit replaces.

use std::{path::Path, process::ExitCode};

use rkv::{
    Rkv, SingleStore, StoreError, StoreOptions, Value,
    backend::{SafeMode, SafeModeDatabase, SafeModeEnvironment},
};
use storage::{Batch, Contents, Error, Storage};

struct Store(Rkv<SafeModeEnvironment>, SingleStore<SafeModeDatabase>);

impl Storage for Store {
    fn open(folder: &Path) -> Result<Self, Error> {
        let environment = Rkv::new::<SafeMode>(folder)?;
        let store = environment.open_single("store", StoreOptions::create())?;
        Ok(Self(environment, store))
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        let mut writer = self.0.write()?;
        for (key, value) in batch {
            match value {
                Some(value) => self.1.put(&mut writer, key, &Value::Blob(value))?,
                None => match self.1.delete(&mut writer, key) {
                    Err(StoreError::KeyValuePairNotFound) => {}
                    result => result?,
                },
            }
        }
        Ok(writer.commit()?)
    }

    fn read(&mut self) -> Result<Contents, Error> {
        let reader = self.0.read()?;
        let pairs = self.1.iter_start(&reader)?.map(|pair| match pair? {
            (key, Value::Blob(value)) => Ok((key.to_vec(), value.to_vec())),
            (_, value) => Err(format!("{value:?} is not a blob").into()),
        });
        pairs.collect()
    }
}

fn main() -> ExitCode {
    storage::main::<Store>()
}
