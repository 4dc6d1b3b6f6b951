//! Tests a tiny store under `cargo test`, and checks that the same test finds a defect in it.

use std::{fs, path::Path, time::Duration};

use storage::{Batch, Contents, Error, Storage};

/// A store that writes everything to a new file and renames it over the old one.
struct Whole<const DEFECT: u8>(Contents);

const SOUND: u8 = 0;
const SKIPS_SYNC: u8 = 1;
const IGNORES_ERRORS: u8 = 2;
/// It waits until the kernel has written its files.
const SLEEPS: u8 = 3;

impl<const DEFECT: u8> Storage for Whole<DEFECT> {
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
        let written = fs::write("new", serde_json::to_vec(&pairs)?).and_then(|()| fs::File::open("new")?.sync_all());
        if DEFECT == IGNORES_ERRORS && written.is_err() {
            *self = Self::open(Path::new("."))?;
            return Ok(());
        }
        written?;
        let wait = |seconds| std::thread::sleep(Duration::from_secs(if DEFECT == SLEEPS { seconds } else { 0 }));
        wait(36);
        fs::rename("new", "data")?;
        if DEFECT != SKIPS_SYNC {
            fs::File::open(".")?.sync_all()?;
        }
        wait(6);
        Ok(())
    }

    fn read(&mut self) -> Result<Contents, Error> {
        Ok(self.0.clone())
    }
}

storage::test!(a_store_that_syncs_survives, Whole<SOUND>);

#[test]
#[should_panic(expected = "lost-commit")]
fn a_store_that_does_not_sync_its_folder_fails() {
    storage::run_test::<Whole<SKIPS_SYNC>>("a_store_that_does_not_sync_its_folder_fails");
}

#[test]
#[should_panic(expected = "disk-fault")]
fn a_store_that_ignores_errors_fails() {
    storage::run_test::<Whole<IGNORES_ERRORS>>("a_store_that_ignores_errors_fails");
}

#[test]
#[should_panic(expected = "syncs-do-nothing")]
fn a_store_that_needs_no_syncs_proves_nothing() {
    storage::run_test::<Whole<SLEEPS>>("a_store_that_needs_no_syncs_proves_nothing");
}
