//! Reports which of the host's files the programs executed or opened.
//!
//! A run repeats only while those files stay the same, so they can explain a difference between two runs. The caller
//! can also *label* programs, to find out which files belong to which of them, for example before and after an upgrade.
//!
//! A file is identified by its device and inode numbers.

use std::{
    ffi::OsStr,
    io,
    os::unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    path::{Path, PathBuf},
};

use super::{Cluster, HostId};
use crate::{ErrorContext as _, MACHINE_DIR, MachineError};

/// The device number under which the kernel model lists the used files below a directory that was passed to
/// [`Cluster::watch_directory`]. It tells them apart from the host's files.
const WATCHED_FILE_DEVICE: u64 = 0;

/// The chain of executables that led to a live process: those that it and its ancestors ran from the host's files.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lineage {
    /// The executables, most recent first. Each has its device and inode, and the path under which it was first used.
    pub files: Vec<([u64; 2], PathBuf)>,
    /// Whether the process has a network socket, or may have got one.
    pub uses_network: bool,
}

impl Cluster {
    /// Tags the next program that starts, and all of its processes, with the bits of `labels`. The caller chooses their
    /// meaning, and can later pass them to [`Cluster::files_with_labels`].
    pub fn label_next_program(&mut self, labels: u8) {
        self.next_labels = labels;
    }

    /// Returns the host files that programs with these `labels` executed or opened; see
    /// [`Cluster::label_next_program`]. If several bits are set, a file must have been used under every one of them.
    /// Zero selects the files of all programs. Each file has its device and inode, and the path under which it was
    /// first used.
    pub fn files_with_labels(&mut self, labels: u8) -> Vec<([u64; 2], PathBuf)> {
        self.memory.used_files().labelled(labels).map(|(identity, path)| (identity, as_path(path).into())).collect()
    }

    /// Returns the [`Lineage`] of each live process on a machine. Only programs that were tagged with
    /// [`Cluster::label_next_program`] are included.
    pub fn lineages(&mut self, host: HostId) -> Vec<Lineage> {
        let mut lineages = Vec::new();
        for process in self.live_processes(host) {
            let uses_network = self.memory.kernel().schedule.processes[process as usize].uses_network;
            let executables = self.memory.used_files().lineage(process);
            let files: Vec<_> = executables.map(|(identity, path)| (identity, as_path(path).into())).collect();
            if !files.is_empty() {
                lineages.push(Lineage { files, uses_network });
            }
        }
        lineages
    }

    /// Returns the device and inode of each file that was executed by a program tagged with
    /// [`Cluster::label_next_program`].
    pub fn started_files(&mut self) -> Vec<[u64; 2]> {
        self.memory.used_files().started().collect()
    }

    /// From now on, also records the files that programs use below `path`, as they see it, even if those files are
    /// copies on a simulated disk. [`Cluster::watched_files`] returns them.
    pub fn watch_directory(&mut self, path: &str) -> Result<(), MachineError> {
        let had_room = self.memory.used_files().watch(path.as_bytes());
        if !had_room {
            return Err(io::Error::other("there are too many")).context("watch a mount");
        }
        Ok(())
    }

    /// Returns the files that programs used in the directories passed to [`Cluster::watch_directory`], under the paths
    /// that the programs see.
    pub fn watched_files(&mut self) -> Vec<PathBuf> {
        let watched = self.memory.used_files().all().filter(|([device, _], _)| *device == WATCHED_FILE_DEVICE);
        watched.map(|(_, path)| as_path(path).into()).collect()
    }

    /// Returns the executables, libraries and other host files that programs used. Omits the simulator's own files, and
    /// those that only some machines have at their path, such as the files of an image.
    pub fn used_files(&mut self) -> Vec<PathBuf> {
        let mut paths = Vec::new();
        for (identity, path) in self.memory.used_files().all() {
            let path = as_path(path);
            let is_same_for_harness = path.metadata().is_ok_and(|file| [file.dev(), file.ino()] == identity);
            if is_same_for_harness && !path.starts_with(MACHINE_DIR) {
                paths.push(path.components().collect());
            }
        }
        paths
    }

    /// Returns the files whose modification times on the host a user's test has seen, under the paths that it sees.
    pub fn timed_files(&mut self) -> Vec<PathBuf> {
        self.memory.timed_files().all().map(|(_, path)| as_path(path).into()).collect()
    }

    /// Returns the files outside the simulated disks that programs used, under the paths that the programs see. Unlike
    /// [`Cluster::used_files`], this includes files in overlays, which the harness sees elsewhere or not at all.
    pub fn seen_files(&mut self) -> Vec<PathBuf> {
        self.memory.used_files().all().map(|(_, path)| as_path(path).components().collect()).collect()
    }
}

fn as_path(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}
