//! A test of a store that keeps nothing, as docs/storage.md describes it.

use storage::{Batch, Contents, Error, Storage};

struct Forgetful;

impl Storage for Forgetful {
    fn open(_: &std::path::Path) -> Result<Self, Error> {
        Ok(Self)
    }

    fn commit(&mut self, _: &Batch) -> Result<(), Error> {
        Ok(())
    }

    fn read(&mut self) -> Result<Contents, Error> {
        Ok(Contents::new())
    }
}

storage::test!(forgetful, Forgetful);
