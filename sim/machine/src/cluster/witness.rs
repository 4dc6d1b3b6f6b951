//! The transcript of all calls, and the files that programs have used. Both explain a difference between two runs.

use std::{
    ffi::OsStr,
    fs::File,
    os::unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    path::{Path, PathBuf},
};

use super::{Cluster, HostId};
use crate::{MachineError, Tried};

/// The files of this computer that a process and its ancestors have run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Lineage {
    /// The files, from the last one back, each as in [`Cluster::files_with_labels`].
    pub files: Vec<([u64; 2], PathBuf)>,
    /// Whether the process has, or may have got, a socket with an address.
    pub uses_network: bool,
}

impl Cluster {
    /// Writes each further call to a file, as a line with its bytes. Call it after the last host is added.
    pub fn transcribe(&mut self, file: File) {
        let transcript = self.memory.transcribe(file);
        for (host, room) in self.hosts.iter().zip(&mut transcript.hosts) {
            room.iter_mut().zip(host.name.bytes()).for_each(|(place, byte)| *place = byte);
        }
    }

    /// Writes the rest of the transcript, if there is one.
    pub fn end_transcript(&mut self) -> Result<(), MachineError> {
        self.memory.end_transcript().tried("write the trace")
    }

    /// Gives labels, which are bits, to the next program that starts and to all its processes.
    pub fn label_next_program(&mut self, labels: u8) {
        self.next_labels = labels;
    }

    /// The files of this computer that programs with these labels, or else any, have run or opened. Each has its device
    /// and inode, and the path by which a program has first found it.
    pub fn files_with_labels(&mut self, labels: u8) -> Vec<([u64; 2], PathBuf)> {
        self.memory.used().labelled(labels).map(|(identity, path)| (identity, OsStr::from_bytes(path).into())).collect()
    }

    /// The lineages of the living processes of a host, as far as their programs have labels.
    pub fn lineages(&mut self, host: HostId) -> Vec<Lineage> {
        let mut all = Vec::new();
        for process in self.alive(host) {
            let uses_network = self.memory.kernel().schedule.processes[process as usize].uses_network;
            let files = self.memory.used().lineage(process);
            let files: Vec<_> = files.map(|(identity, path)| (identity, OsStr::from_bytes(path).into())).collect();
            all.extend((!files.is_empty()).then_some(Lineage { files, uses_network }));
        }
        all
    }

    /// The device and the inode of each file that a program with labels has run.
    pub fn started_files(&mut self) -> Vec<[u64; 2]> {
        self.memory.used().started().collect()
    }

    /// Notes the files that programs use below this path of their root, even if these are copies on a disk.
    pub fn watch_directory(&mut self, path: &str) -> Result<(), MachineError> {
        let has_room = self.memory.used().watch(path.as_bytes());
        has_room.then_some(()).ok_or_else(|| std::io::Error::other("there are too many")).tried("watch a mount")
    }

    /// Those files, by their paths in the roots of the programs.
    pub fn watched_files(&mut self) -> Vec<PathBuf> {
        let watched = self.memory.used().all().filter(|([device, _], _)| *device == 0);
        watched.map(|(_, path)| OsStr::from_bytes(path).into()).collect()
    }

    /// The programs, libraries and other files of this computer that programs have used. Those that only some hosts
    /// have at their path are left out.
    pub fn used_files(&mut self) -> Vec<PathBuf> {
        let all = self.memory.used().all().map(|(identity, path)| (identity, Path::new(OsStr::from_bytes(path))));
        let is_there = |identity, path: &Path| path.metadata().is_ok_and(|file| [file.dev(), file.ino()] == identity);
        let known = all.filter(|(identity, path)| is_there(*identity, path) && !path.starts_with(crate::SYSTEM));
        known.map(|(_, path)| path.components().collect()).collect()
    }
}
