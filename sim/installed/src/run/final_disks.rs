//! Hands over the disks of a failing run, for its `.state` file.

use std::{
    fs::File,
    io::{self, BufWriter, Write as _},
    path::PathBuf,
};

use harness::Outcome;
use machine::disk::Image;
use serde::{Deserialize, Serialize};

use super::used::FailureState;

/// Where a failing run leaves its disks.
#[derive(Clone, Default, Serialize, Deserialize)]
pub enum FinalDisks {
    /// Nowhere, because the run will not be saved.
    #[default]
    Dropped,
    /// In a new file in this directory, which the result names.
    InDirectory(PathBuf),
    /// In the result itself.
    InResult,
}

/// The opened destination of the disks.
pub enum Destination {
    Nowhere,
    File(File, PathBuf),
    Result,
}

impl FinalDisks {
    pub fn is_dropped(&self) -> bool {
        matches!(self, Self::Dropped)
    }

    /// Call this while the process can still reach the host's files.
    pub fn open(&self) -> Destination {
        match self {
            Self::Dropped => Destination::Nowhere,
            Self::InResult => Destination::Result,
            // A job may take several runs, and any of them may become its result.
            Self::InDirectory(directory) => match tempfile::NamedTempFile::new_in(directory).map(|file| file.keep()) {
                Ok(Ok((file, path))) => Destination::File(file, path),
                _ => Destination::Nowhere,
            },
        }
    }
}

impl Destination {
    /// Stores `state` with these `disks`. If the host has no room for them, the verdict stands without a file.
    pub fn store(self, state: FailureState, disks: impl Iterator<Item = (String, Image)>, result: &mut Outcome) {
        match self {
            Self::Nowhere => {}
            Self::Result => result.set_state(&FailureState { disks: disks.collect(), ..state }),
            Self::File(file, path) => result.state_file = write(file, &state, disks).ok().map(|()| path),
        }
    }
}

/// Writes the JSON of a [`FailureState`], with only one disk in memory at a time.
fn write(file: File, state: &FailureState, disks: impl Iterator<Item = (String, Image)>) -> io::Result<()> {
    let mut out = BufWriter::with_capacity(1 << 20, file);
    let (plan, failed) = (serde_json::json!(state.plan), serde_json::json!(state.failed));
    write!(out, r#"{{"plan":{plan},"failed":{failed},"disks":{{"#)?;
    for (index, (name, disk)) in disks.enumerate() {
        write!(out, "{}{}:", if index == 0 { "" } else { "," }, serde_json::json!(name))?;
        disk.write_json(&mut out)?;
    }
    out.write_all(b"}}")?;
    out.flush()
}
