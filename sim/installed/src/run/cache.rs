//! Caches the responses of isolated processes between commands: recording runs, the output of `learn`, and the disks
//! that `once` commands prepare.
//!
//! These runs use a fixed seed, so their inputs determine their response. A stale response would lead to a wrong
//! verdict, so an entry is used only if all of its inputs are unchanged. There are two kinds of inputs:
//!
//! * Those that are known before the run form the key: the request, the variables, the mounts and the Reenact binary.
//! * The host files that the programs look up are known only after the run. The entry stores them as [`Inputs`], and on
//!   each hit, an isolated process compares them with the current files.
//!
//! Nothing is cached if an input changes during the run. The `store` module keeps the entries on disk.
//!
//! Every run starts from the disk of `once`, so a cached disk would hide that the command does not repeat. A disk
//! therefore serves only the Reenact command that prepared it, until the next one gets the same bytes. Recording runs
//! need no such check, because they only help to generate plans.
//!
//! The shim lists only the lookups of programs, so any file that the harness itself reads belongs in the key.

mod store;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use harness::cache::{SIZE, size};
use machine::{
    Attachment, BootOptions, Snapshot,
    cluster::{Cluster, Inputs},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use self::store::Store;
use super::{IsolatedRequest, RunError, components::assertions, test::compile::invocation_id};
use crate::spec::{SystemFile, container::MountSource, project_files, secrets};

/// While another process computes the same cache entry, a request waits at most its time limit divided by this number.
const LOCK_WAIT_DIVISOR: u32 = 4;

/// An isolated process's response to a request that can be cached, along with the host files that it depends on.
#[derive(Serialize, Deserialize)]
pub struct Cacheable<T> {
    pub value: T,
    /// The host files that the run looked up, and their hash. `None` if the value must not be cached.
    pub inputs: Option<Inputs>,
}

#[derive(Serialize, Deserialize)]
struct Entry<T> {
    response: Cacheable<T>,
    /// The ID of the only Reenact command that may use this entry, if no other has confirmed it yet.
    only_for: Option<String>,
}

/// A request to an isolated process that is sent only if the cache has no valid response to it.
pub(super) struct CachedRequest<'a> {
    /// The system under test. Its directory and its container mounts are part of the cache key.
    pub system: &'a SystemFile,
    /// The project files that programs see in `/here`.
    pub here: &'a [PathBuf],
    pub request: &'a IsolatedRequest,
    /// The raw bytes that are sent after the request's JSON, such as the disks that `once` prepared.
    pub attached: &'a [Attachment],
    /// The real time that computing the response may take.
    pub limit: Duration,
}

impl CachedRequest<'_> {
    /// Returns the response and the raw bytes that follow it. On a cache miss, it runs an isolated process, and stores
    /// the response if it may be cached.
    ///
    /// `identity` goes into the cache key, and must include every part of the request that affects the response.
    pub fn get_or_compute<T: Serialize + DeserializeOwned>(
        &self,
        identity: &impl Serialize,
    ) -> Result<(T, Attachment), RunError> {
        let compute = || {
            machine::ask_attached::<Cacheable<T>>(self.request, self.attached, &[], super::PROGRESS_WATCHER)
                .map_err(RunError::IsolatedProcess)
        };
        let cache = Store::open().and_then(|store| {
            let snapshot = self.host_snapshot()?;
            Some((store, self.key(identity, &snapshot)?, snapshot, invocation_id().ok()?))
        });
        let Some((store, key, snapshot, command)) = cache else {
            let (response, bytes) = compute()?;
            return Ok((response.value, bytes));
        };

        // Workers start together and need the same entry. One of them computes it, while the others wait and load it.
        let _lock = store.lock(&key, self.limit / LOCK_WAIT_DIVISOR);
        let mut earlier_hash = None;
        if let Some((Entry { response: Cacheable { value, inputs: Some(inputs) }, only_for }, bytes)) = store.load(&key)
            && self.are_inputs_unchanged(inputs)
        {
            if only_for.is_none_or(|owner| owner == command) {
                return Ok((value, bytes));
            }
            earlier_hash = bytes.hash().ok();
        }

        let (response, bytes) = compute()?;
        let has_repeated = earlier_hash.is_some() && earlier_hash == bytes.hash().ok();
        let is_unconfirmed = matches!(self.request, IsolatedRequest::Once(_)) && !has_repeated;
        let entry = Entry { response, only_for: is_unconfirmed.then_some(command) };
        // If the host changed during the run, the response may not match the snapshot in the key.
        if entry.response.inputs.is_some() && self.host_snapshot() == Some(snapshot) {
            store.save(&key, &entry, &bytes);
        }
        Ok((entry.response.value, bytes))
    }

    /// Returns the file name of the cache entry. It is a hash, because the request and the variables can contain
    /// secrets.
    fn key(&self, identity: &impl Serialize, snapshot: &Snapshot) -> Option<String> {
        // Command clients inherit the `REENACT_` variables. The listing of `/here` is left out, because the entry's
        // `Inputs` cover it wherever it matters.
        let is_input =
            |name: &str| name.starts_with("REENACT_") && ![SIZE, project_files::LISTING_VARIABLE].contains(&name);
        let variables: BTreeMap<_, _> =
            secrets::process_environment().into_iter().filter(|(name, _)| is_input(name)).collect();
        // If the project is below `/tmp`, the machines have a link at its real path, so programs can see that path.
        let directory = format!("{:?}", fs::canonicalize(&self.system.directory).ok());
        let attached_hashes: Vec<u128> = self.attached.iter().map(|bytes| bytes.hash().ok()).collect::<Option<_>>()?;

        // A reference may stay the same when its value changes.
        let revealed = secrets::expand_in_toml(&self.system.text, Path::new(&self.system.directory)).ok();

        Some(entry_name(&(identity, attached_hashes, variables, directory, revealed, &snapshot.hash)))
    }

    /// Hashes the parts of the host that affect a run although no program looks them up, including everything that is
    /// mounted into containers. Returns `None` if the mounts are too large, in which case nothing is cached. The hash
    /// goes into the cache key.
    fn host_snapshot(&self) -> Option<Snapshot> {
        let system = self.system;
        let project = Path::new(&system.directory);
        let logins = system.nodes.iter().map(|node| &node.login).chain([&system.client.login]);
        let mounts = logins.flat_map(|login| &login.container).flat_map(|container| &container.mounts);

        let mut trees = Vec::new();
        for mount in mounts {
            let MountSource::Path(path) = &mount.source else { continue };
            let path = project.join(path);
            if resolve_links(&path) == resolve_links(project) {
                // This mount is `/here`. Reenact writes its results to `target`, so the snapshot leaves that directory
                // out, and only the files that programs look up in it count.
                let entries = self.here.iter().filter(|entry| !entry.ends_with(project_files::OUTPUT_DIRECTORY));
                trees.extend(entries.map(|entry| resolve_links(entry)));
            } else {
                trees.push(resolve_links(&path));
            }
        }
        Snapshot::take(&trees)
    }

    /// Asks an isolated process whether the host files that a cache entry depends on still have the same contents.
    fn are_inputs_unchanged(&self, inputs: Inputs) -> bool {
        let request = IsolatedRequest::Compare(InputCheck { here: self.here.to_vec(), inputs });
        machine::ask(&request, &[]) == Ok(true)
    }
}

/// Lets the processes of one command share a value and its raw bytes. No inputs are checked, so `identity` must name
/// the command. Without a cache, each process computes the value itself.
pub(super) fn share<T: Serialize + DeserializeOwned, E>(
    identity: &impl Serialize,
    compute: impl FnOnce() -> Result<(T, Attachment), E>,
) -> Result<(T, Attachment), E> {
    let Some(store) = Store::open() else { return compute() };
    let key = entry_name(identity);
    let _lock = store.lock(&key, Duration::MAX);
    match store.load(&key) {
        Some(stored) => Ok(stored),
        None => compute().inspect(|(value, bytes)| store.save(&key, value, bytes)),
    }
}

fn entry_name(identity: &impl Serialize) -> String {
    images::digest_of(&serde_json::to_vec(identity).expect("a request is plain data")).replace(':', "-")
}

/// Returns the canonical form of `path`, or `path` itself if it does not exist.
fn resolve_links(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

/// Tells a new cluster to track the host files that its programs look up, so that the run's response can be cached. It
/// does nothing if the cache is disabled.
pub(super) fn track_inputs(cluster: &mut Cluster) {
    let is_cache_enabled = size().is_ok_and(|bytes_max| bytes_max > 0);
    if is_cache_enabled {
        cluster.note_inputs();
    }
}

/// Asks an isolated process whether the host files that a cache entry depends on are unchanged.
#[derive(Serialize, Deserialize)]
pub(super) struct InputCheck {
    /// The project files that programs see in `/here`.
    here: Vec<PathBuf>,
    /// The paths that the cached run looked up, and a hash of what it found.
    inputs: Inputs,
}

/// Responds with whether a cache entry's input files are unchanged, and exits. It runs in an isolated process, because
/// the paths must be resolved in the root file system that a run would have.
pub(super) fn serve_input_check(InputCheck { here, inputs }: &InputCheck) -> ! {
    let cluster = Cluster::new(BootOptions::default(), here);
    let is_unchanged =
        cluster.is_ok_and(|cluster| assertions::create_sdk_files().is_ok() && cluster.has_inputs(inputs));
    super::respond_and_exit(&is_unchanged)
}
