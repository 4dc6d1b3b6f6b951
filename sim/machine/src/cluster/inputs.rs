//! Records the *inputs* of a run: everything that its programs learned about the host's files. A cached result of the
//! run is valid as long as those inputs are unchanged.
//!
//! The shim lists every path that programs look up. The harness hashes what is at those paths, and later compares that
//! hash with one from a new cluster. Both hashes are computed inside the machines' root directory, so the rules for
//! what appears in `/here` and `/etc` apply to both, and don't need a second implementation.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    fs,
    os::unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use serde::{Deserialize, Serialize};

use super::{Cluster, HostId};
use crate::{
    Program,
    digest::{Digest, ctime_ns},
    kernel::lookups::Lookup,
    root::{self, etc},
};

/// A little more than the time by which file timestamps can lag behind the real time. Linux takes them from a clock
/// that advances once per tick, and a tick lasts at most 10 ms.
const FILE_CLOCK_LAG: Duration = Duration::from_millis(12);

/// File systems without fractional timestamps, such as FAT, round a file's times down by up to this much.
const TIMESTAMP_ROUNDING_NS: u64 = 2_000_000_000;

/// The host paths that a run looked up, and a hash of what it found there. If a new cluster finds the same, it can
/// reuse the run's cached result.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Inputs {
    /// Each path, with the [`Lookup`] bits that say what programs learned about it, such as its contents.
    paths: BTreeMap<String, u8>,
    /// The hash of what programs found at `paths`.
    hash: String,
}

impl Cluster {
    /// Starts to record which host files the programs look up, for [`Cluster::inputs`]. Call it before the first
    /// program starts.
    pub fn note_inputs(&mut self) {
        self.memory.lookups().began_ns = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_nanos() as u64);
        // After this wait, any file that changes gets a timestamp that is later than the start of the recording.
        std::thread::sleep(FILE_CLOCK_LAG);
    }

    /// Returns the host files that the run has depended on so far. Returns `None` if [`Cluster::note_inputs`] was not
    /// called, if there were too many lookups, if one of the files changed during the run, or if one cannot be hashed.
    pub fn inputs(&mut self) -> Option<Inputs> {
        let recorded = self.memory.lookups();
        let began_ns = recorded.began_ns;
        let records_inputs = began_ns != 0;
        if !records_inputs || recorded.is_incomplete {
            return None;
        }
        let lookups: Vec<_> =
            recorded.all().map(|(lookup, path)| (lookup, PathBuf::from(OsStr::from_bytes(path)))).collect();

        let mut host_lookups = Vec::new();
        let mut paths = BTreeMap::<String, u8>::new();
        for (lookup, path) in lookups {
            if let Some(path) = self.path_outside_image(lookup.host, path)
                && root::depends_on_host(&path)
            {
                *paths.entry(path.to_str()?.to_owned()).or_default() |= lookup.parts;
                host_lookups.push((lookup, path));
            }
        }

        let hash = hash_paths(&paths)?;
        // This check comes last, so that it also catches a file that changed while it was being hashed.
        let are_unchanged = host_lookups.iter().all(|(lookup, path)| is_unchanged(lookup, path, began_ns));
        are_unchanged.then_some(Inputs { paths, hash })
    }

    /// Whether the programs of this new cluster would find the same host files as the earlier run that had `inputs`.
    pub fn has_inputs(&self, inputs: &Inputs) -> bool {
        // Add the real files in `/etc` that the earlier run's commands named, as those commands would.
        for (path, parts) in &inputs.paths {
            if parts & Lookup::SHOWN != 0
                && let Some(name) = path.strip_prefix("/etc/")
            {
                self.real_etc.expose(name);
            }
        }
        hash_paths(&inputs.paths).is_some_and(|hash| hash == inputs.hash)
    }

    /// Adds the host's files that a command names, as in `server -c /etc/mine.conf`, to the machines' otherwise
    /// synthetic `/etc`. If inputs are being recorded, they become inputs too.
    pub(super) fn expose_named_etc_files(&mut self, host: HostId, program: &Program) {
        for name in etc::files_named_by(program) {
            self.real_etc.expose(name);
            let records_inputs = self.memory.lookups().began_ns != 0;
            if records_inputs {
                let path = format!("/etc/{name}");
                let lookup = Lookup {
                    host,
                    parts: Lookup::SHOWN,
                    mode: fs::symlink_metadata(&path).map_or(0, |file| file.mode()),
                    ..Lookup::default()
                };
                self.memory.lookups().add(lookup, path.as_bytes());
            }
        }
    }
}

/// Whether the host file at `path` is still as a program's `lookup` found it, and was not changed after the real time
/// `began_ns`. A lookup that found no file is unchanged if there still is none.
fn is_unchanged(lookup: &Lookup, path: &Path, began_ns: u64) -> bool {
    let Ok(file) = fs::symlink_metadata(path) else { return lookup.mode == 0 };
    let rounding_ns = if file.ctime_nsec() == 0 { TIMESTAMP_ROUNDING_NS } else { 0 };
    let predates_run = lookup.changed_ns.saturating_add(rounding_ns) < began_ns;
    // A zero means that the lookup didn't record the inode or the change time.
    let inode_matches = lookup.inode == 0 || lookup.inode == file.ino();
    let time_matches = lookup.changed_ns == 0 || (ctime_ns(&file) == lookup.changed_ns && predates_run);
    file.mode() == lookup.mode && inode_matches && time_matches
}

/// Hashes everything that programs learned at these paths, according to each path's [`Lookup`] bits. Inode numbers,
/// most timestamps and directory order are left out, because programs see synthetic ones. Returns `None` if the
/// contents of a file cannot be hashed.
fn hash_paths(paths: &BTreeMap<String, u8>) -> Option<String> {
    let mut digest = Digest::default();
    for (path, parts) in paths {
        let path = Path::new(path);
        let Some(file) = digest.add_metadata(path) else { continue };
        if parts & Lookup::MODIFIED != 0 {
            digest.add(file.mtime());
        }
        if parts & Lookup::CONTENTS != 0 && file.is_file() {
            digest.add_contents(path)?;
        }
        if parts & Lookup::NAMES != 0 {
            digest.add_listing(path);
        }
    }
    Some(digest.finish())
}
