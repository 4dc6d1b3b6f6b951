//! Keeps the answers of isolated processes between commands: recording runs, and the disks of `once`.
//!
//! Such a run has a fixed seed, so its inputs decide its answer. A stale answer would give a wrong verdict, so an entry
//! counts only while all inputs are the same. There are two kinds:
//!
//! * Those that are known before the run make the key: the request, the variables, the mounts, and this program.
//! * The files that programs look up are known only afterwards. The entry has their [`Inputs`], and an isolated process
//!   compares these with the present files.
//!
//! The module `store` keeps the entries in files.

mod store;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use harness::cli::cache::{SIZE, size};
use machine::{
    BootOptions, Snapshot,
    cluster::{Cluster, Inputs},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use xxhash_rust::xxh3::xxh3_128;

use self::store::Store;
use super::{RunError, Work, parts::assertions};
use crate::spec::{SystemFile, container::Source, files, secrets};

/// The answer of an isolated process.
#[derive(Serialize, Deserialize)]
pub struct Computed<T> {
    pub value: T,
    /// `None` if the value must not be kept.
    pub inputs: Option<Inputs>,
}

/// A request whose answer may be in the cache.
pub(super) struct Question<'a> {
    pub system: &'a SystemFile,
    /// The files that programs see in `/here`.
    pub here: &'a [PathBuf],
    pub work: &'a Work,
    /// The bytes that follow the request, such as the disks of `once`.
    pub attached: &'a [&'a [u8]],
    /// The real time that the answer may take.
    pub limit: Duration,
}

impl Question<'_> {
    /// Returns the answer and the bytes behind it. `request` has all parts of the work that the answer depends on.
    pub fn answer<T: Serialize + DeserializeOwned>(&self, request: &impl Serialize) -> Result<(T, Vec<u8>), RunError> {
        let compute = || {
            machine::ask_watched::<Computed<T>>(self.work, self.attached, &[], super::WATCHER)
                .map_err(RunError::IsolatedProcess)
        };
        let cache = Store::of_user().and_then(|store| Some((store, self.snapshot()?)));
        let Some((store, before)) = cache else { return compute().map(|(computed, bytes)| (computed.value, bytes)) };
        let key = self.key(request, &before);
        // Workers begin together, and need the same disk. One makes it, and the others find it.
        let _lock = store.lock(&key, self.limit / 4);
        if let Some((Computed { value, inputs: Some(inputs) }, bytes)) = store.load(&key)
            && self.has(inputs)
        {
            return Ok((value, bytes));
        }
        let (computed, bytes) = compute()?;
        if computed.inputs.is_some() && self.snapshot() == Some(before) {
            store.save(&key, &computed, &bytes);
        }
        Ok((computed.value, bytes))
    }

    /// The name of the entry. It is a hash, because requests and variables can have secrets.
    fn key(&self, request: &impl Serialize, snapshot: &Snapshot) -> String {
        // Command clients inherit Reenact's own variables. The inputs cover the listing of `/here` where it matters.
        let is_input = |name: &str| name.starts_with("REENACT_") && ![SIZE, files::LISTING].contains(&name);
        let variables: BTreeMap<_, _> = secrets::environment().into_iter().filter(|(name, _)| is_input(name)).collect();
        // Below `/tmp`, machines have a link at the real place of the directory.
        let directory = format!("{:?}", fs::canonicalize(&self.system.folder).ok());
        let attached: Vec<u128> = self.attached.iter().map(|bytes| xxh3_128(bytes)).collect();
        let all = serde_json::to_vec(&(request, attached, variables, directory, &snapshot.hash));
        images::digest_of(&all.expect("a request is plain data")).replace(':', "-")
    }

    /// The snapshot of the host with all that machines with an image mount.
    fn snapshot(&self) -> Option<Snapshot> {
        let system = self.system;
        let folder = Path::new(&system.folder);
        let logins = system.nodes.iter().map(|node| &node.login).chain([&system.client.login]);
        let mut trees = Vec::new();
        for mount in logins.flat_map(|login| &login.container).flat_map(|container| &container.mounts) {
            let Source::Path(path) = &mount.source else { continue };
            let path = folder.join(path);
            if real(&path) == real(folder) {
                // This mount is `/here`. Commands write their results to `target`, so only lookups count there.
                trees.extend(self.here.iter().filter(|path| !path.ends_with(files::OUTPUT)).map(|path| real(path)));
            } else {
                trees.push(real(&path));
            }
        }
        Snapshot::take(&trees)
    }

    /// Whether the host has these inputs now.
    fn has(&self, inputs: Inputs) -> bool {
        machine::ask(&Work::Compare(Comparison { here: self.here.to_vec(), inputs }), &[]) == Ok(true)
    }
}

/// A path without links, if it exists.
fn real(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

/// Lets a new cluster note its inputs, unless the command bypasses the cache.
pub(super) fn note_inputs(cluster: &mut Cluster) {
    if matches!(size(), Ok(1..)) {
        cluster.note_inputs();
    }
}

/// The request to compare the inputs of an entry with the present files.
#[derive(Serialize, Deserialize)]
pub(super) struct Comparison {
    here: Vec<PathBuf>,
    inputs: Inputs,
}

/// Compares the inputs of a cache entry with the present files, and answers whether they are equal. It runs in the
/// isolated process, with the root that a run would have.
pub(super) fn compare(Comparison { here, inputs }: &Comparison) -> ! {
    let cluster = Cluster::new(BootOptions::default(), here);
    super::answer(&cluster.is_ok_and(|cluster| assertions::make_files().is_ok() && cluster.has_inputs(inputs)))
}
