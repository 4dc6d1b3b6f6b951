//! Tests a tiny store under `cargo test`, and checks that the same test finds a defect in it.

use std::{fs, path::Path};

use storage::{Batch, Contents, Error, Storage};

/// A store that writes everything to a new file and renames it over the old one.
struct Whole<const SYNCS: bool>(Contents);

impl<const SYNCS: bool> Storage for Whole<SYNCS> {
    fn open(folder: &Path) -> Result<Self, Error> {
        match fs::read(folder.join("data")) {
            Ok(bytes) => Ok(Self(serde_json::from_slice::<Vec<_>>(&bytes)?.into_iter().collect())),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Self(Contents::new())),
            Err(error) => Err(error.into()),
        }
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), Error> {
        for (key, value) in batch {
            match value {
                Some(value) => self.0.insert(key.clone(), value.clone()),
                None => self.0.remove(key),
            };
        }
        let pairs: Vec<_> = self.0.iter().collect();
        fs::write("new", serde_json::to_vec(&pairs)?)?;
        fs::File::open("new")?.sync_all()?;
        fs::rename("new", "data")?;
        if SYNCS {
            fs::File::open(".")?.sync_all()?;
        }
        Ok(())
    }

    fn read(&mut self) -> Result<Contents, Error> {
        Ok(self.0.clone())
    }
}

storage::test!(a_store_that_syncs_survives, Whole<true>);

mod without_sync {
    use super::Whole;

    #[test]
    #[should_panic(expected = "lost-commit")]
    fn a_store_that_does_not_sync_its_folder_fails() {
        storage::run_test::<Whole<false>>(concat!(module_path!(), "::a_store_that_does_not_sync_its_folder_fails"));
    }
}
