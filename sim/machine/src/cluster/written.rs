//! Reports the hashes of the bytes that programs wrote, under labels that name the writer and the destination.
//!
//! A saved plan stores these hashes, and a database can write thousands of files. So if there are too many, files share
//! a label: first those in a crowded directory, and then all files of an executable.

use std::{borrow::Cow, collections::BTreeMap};

use super::{Cluster, machines::Host};
use crate::kernel::{
    trace::mix,
    written::{Destination, Part},
};

/// The most labels that a run reports.
const LABELS_MAX: usize = 48;

/// The numbers of files up to which a directory's files keep their own labels. They are tried in this order.
const FILES_PER_DIRECTORY: [usize; 4] = [usize::MAX, 16, 4, 1];

impl Cluster {
    /// Returns the hash of all bytes that programs have written, and the hashes of parts of them. Each part has a
    /// label, such as `etcd on db-1 to /disk/wal`.
    pub fn written_hashes(&mut self) -> (u64, BTreeMap<String, u64>) {
        let written = self.memory.written();
        let parts: Vec<&Part> = written.parts().collect();
        let mut file_counts = BTreeMap::<String, usize>::new();
        for part in &parts {
            *file_counts.entry(directory_pattern(&until_nul(&part.path))).or_default() += 1;
        }

        for files_max in FILES_PER_DIRECTORY {
            let name_file = |path: &str| {
                let pattern = directory_pattern(path);
                if file_counts[&pattern] > files_max { pattern } else { path.to_owned() }
            };
            let hashes = hashes_by_label(&parts, &self.hosts, &name_file);
            if hashes.len() <= LABELS_MAX {
                return (written.total, hashes);
            }
        }
        let hashes = hashes_by_label(&parts, &self.hosts, &|_| "a file".to_owned());
        (written.total, hashes.into_iter().take(LABELS_MAX).collect())
    }
}

/// Labels the parts, and combines the hashes of those with the same label. `name_file` words a file's path.
fn hashes_by_label(parts: &[&Part], hosts: &[Host], name_file: &dyn Fn(&str) -> String) -> BTreeMap<String, u64> {
    let mut hashes = BTreeMap::new();
    for part in parts {
        let path = until_nul(&part.path);
        let destination = match part.destination {
            // The path of a file without a name can contain its real inode number.
            Destination::File if path.is_empty() || path.ends_with(" (deleted)") => "an unnamed file",
            Destination::File => &name_file(&path),
            Destination::Stdout => "standard output",
            Destination::Stderr => "standard error",
            Destination::Socket => "a socket",
            Destination::Pipe => "a pipe",
        };
        let label = format!("{} on {} to {destination}", until_nul(&part.executable), hosts[part.host as usize].name);
        let hash = hashes.entry(label).or_default();
        *hash = mix(*hash, part.hash);
    }
    hashes
}

/// Returns the pattern for a file and its siblings, such as `/disk/wal/*`.
fn directory_pattern(path: &str) -> String {
    format!("{}/*", path.rsplit_once('/').unwrap_or_default().0)
}

fn until_nul(padded: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&padded[..memchr::memchr(0, padded).unwrap_or(padded.len())])
}
