//! The inputs of a run: all that its programs have learnt about the files of the host, for a cache of results.
//!
//! The shim lists the lookups. The harness hashes their answers in the root of the machines, and compares them later in
//! the root of another cluster. So the rules of `/here` and `/etc` apply to both sides, and need no second copy.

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
    digest::{Digest, changed_ns},
    kernel::lookups::Lookup,
    root::{self, etc},
};

/// The kernel takes the times of files from a clock that lags by up to one tick, which is at most 10 ms.
const TICK: Duration = Duration::from_millis(12);

/// File systems whose times have no fractions, such as FAT, round them down by up to two seconds.
const ROUNDING_NS: u64 = 2_000_000_000;

/// The paths that a run has looked up, and a hash of what it found.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Inputs {
    /// Each path with its [`Lookup::parts`].
    paths: BTreeMap<String, u8>,
    hash: String,
}

impl Cluster {
    /// Notes the inputs from now on. Call it before the first program starts.
    pub fn note_inputs(&mut self) {
        self.memory.lookups().began_ns = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_nanos() as u64);
        // From then on, a change gives its file a later time.
        std::thread::sleep(TICK);
    }

    /// The inputs so far. `None` if they were not noted, if they are too many, or if one has changed during the run.
    pub fn inputs(&mut self) -> Option<Inputs> {
        let list = self.memory.lookups();
        let began_ns = Some(list.began_ns).filter(|began_ns| *began_ns != 0 && !list.is_incomplete)?;
        let all: Vec<_> = list.all().map(|(lookup, path)| (lookup, PathBuf::from(OsStr::from_bytes(path)))).collect();
        let of_host = |(lookup, path): (Lookup, PathBuf)| {
            let path = self.outside_of_image(lookup.host, path).filter(|path| root::depends_on_host(path))?;
            Some((lookup, path))
        };
        let all: Vec<_> = all.into_iter().filter_map(of_host).collect();
        let mut paths = BTreeMap::<String, u8>::new();
        for (lookup, path) in &all {
            *paths.entry(path.to_str()?.to_owned()).or_default() |= lookup.parts;
        }
        let hash = hash(&paths)?;
        // This comes last, so that it also notices a change during the hashing.
        all.iter().all(|(lookup, path)| is_unchanged(lookup, path, began_ns)).then_some(Inputs { paths, hash })
    }

    /// Whether programs of this new cluster would find the same as those of an earlier one.
    pub fn has_inputs(&self, inputs: &Inputs) -> bool {
        let shown = inputs.paths.iter().filter(|(_, parts)| *parts & Lookup::SHOWN != 0);
        shown.filter_map(|(path, _)| path.strip_prefix("/etc/")).for_each(|name| self.real_etc.show(name));
        hash(&inputs.paths).is_some_and(|hash| hash == inputs.hash)
    }

    /// Gives the machines the real files of `/etc` that a command names.
    pub(super) fn show_named(&mut self, host: HostId, program: &Program) {
        for name in etc::named(program) {
            self.real_etc.show(name);
            if self.memory.lookups().began_ns != 0 {
                let (mut lookup, path) = (Lookup::default(), format!("/etc/{name}"));
                (lookup.host, lookup.parts) = (host, Lookup::SHOWN);
                lookup.mode = fs::symlink_metadata(&path).map_or(0, |file| file.mode());
                self.memory.lookups().add(lookup, path.as_bytes());
            }
        }
    }
}

/// Whether a file is still as a program has found it, and has been so since the run began.
fn is_unchanged(lookup: &Lookup, path: &Path, began_ns: u64) -> bool {
    let Ok(file) = fs::symlink_metadata(path) else { return lookup.mode == 0 };
    let rounding_ns = if file.ctime_nsec() == 0 { ROUNDING_NS } else { 0 };
    let is_old = changed_ns(&file) == lookup.changed_ns && lookup.changed_ns.saturating_add(rounding_ns) < began_ns;
    file.mode() == lookup.mode && [0, file.ino()].contains(&lookup.inode) && (lookup.changed_ns == 0 || is_old)
}

/// Hashes all that programs can learn at these paths. Inodes, most times and the order of names are synthetic.
fn hash(paths: &BTreeMap<String, u8>) -> Option<String> {
    let mut digest = Digest::default();
    for (path, parts) in paths {
        let path = Path::new(path);
        let Some(file) = digest.entry(path) else { continue };
        if parts & Lookup::MODIFIED != 0 {
            digest.add(file.mtime());
        }
        if parts & Lookup::CONTENTS != 0 && file.is_file() {
            digest.contents(path)?;
        }
        if parts & Lookup::NAMES != 0 {
            digest.names(path);
        }
    }
    Some(digest.finish())
}
