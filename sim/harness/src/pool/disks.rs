//! Carries the disks of a failing run to the command as a file, so that no worker holds or sends them.
//!
//! The pool gives a job a temporary directory only if its failure may be saved. The run writes its `.state` file there,
//! and names it in its result.

use std::{
    fs::{File, Permissions},
    io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use parking_lot::Mutex;
use tempfile::TempDir;

/// In a worker, the directory of the current job.
static DIRECTORY: Mutex<Option<PathBuf>> = Mutex::new(None);

/// The `.state` file of a failing run. Unless it is saved, it is removed with this value.
#[derive(Debug)]
pub(crate) struct StateFile(Mutex<(PathBuf, Option<TempDir>)>);

/// Returns the directory for the disks of the current job, or `None` if the command will not save them.
pub fn directory() -> Option<PathBuf> {
    DIRECTORY.lock().clone()
}

/// Creates a temporary directory that only its owner can enter.
pub fn private_directory() -> io::Result<TempDir> {
    tempfile::Builder::new().prefix("reenact-").permissions(Permissions::from_mode(0o700)).tempdir()
}

pub(super) fn set_directory(directory: Option<PathBuf>) {
    *DIRECTORY.lock() = directory;
}

impl StateFile {
    pub fn new(path: PathBuf, directory: TempDir) -> Self {
        Self(Mutex::new((path, Some(directory))))
    }

    pub fn open(&self) -> io::Result<File> {
        File::open(&self.0.lock().0)
    }

    pub fn is_at(&self, path: &Path) -> bool {
        self.0.lock().0 == path
    }

    /// Notes that `path` has a lasting copy, and removes the temporary one.
    pub fn replace_with(&self, path: &Path) {
        *self.0.lock() = (path.to_owned(), None);
    }
}
