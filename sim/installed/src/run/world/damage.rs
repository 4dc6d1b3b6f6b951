//! The `damage` step, which corrupts a file while its server is down.
//!
//! The server may detect the corruption and refuse to work. Its node then counts as lost, and the other nodes must hold
//! all the data. If the server does respond, it must return correct data like any other server.

use std::{
    fs,
    path::{Path, PathBuf},
};

use harness::{
    Seed,
    event::Text,
    plan::{Nanos, Ratio},
};
use machine::cluster::HostId;

use super::World;
use crate::{
    facts::{
        Fact,
        excuse::{ExcuseReason, Excused},
    },
    run::{
        components::logs::expand_glob,
        state::{NoEffect, RunState, Stop, Task},
    },
    spec::{obligations::ObligationKind, steps::Damage},
};

/// The size of the aligned block that [`Damage::Zeros`] and [`Damage::Garbage`] overwrite.
const BLOCK_BYTES: usize = 4096;

/// How long a server stays down after it was killed so that one of its files could be corrupted.
const DOWNTIME: Nanos = Nanos::millis(500);

/// A file on a node's disk that the `damage` step can corrupt.
pub struct DataFile {
    /// The file's real path on the host.
    path: PathBuf,
    /// The contents without trailing zeros. Never empty.
    bytes: Vec<u8>,
}

/// Kills a node's server, corrupts one of the files that match `pattern`, and schedules a restart.
///
/// `position` selects a byte within the concatenation of all matching files. The step has no effect while an admin
/// procedure is running, if fewer than two undamaged nodes store data, or if no file matches. The inner error gives
/// that reason.
pub fn corrupt_file(
    world: &mut World<'_>,
    node: usize,
    pattern: &str,
    position: Ratio,
    kind: Damage,
) -> Result<Result<(), NoEffect>, Stop> {
    let data_nodes = world.run.machines.data_nodes();
    // A node may refuse requests (`Excused::Silence`) exactly if one of its files was corrupted.
    let intact_replicas = data_nodes.iter().filter(|other| !world.run.is_excused(**other, Excused::Silence)).count();
    if intact_replicas < 2 || world.operator.is_in_procedure() {
        return Ok(Err(NoEffect::NoSafeReplica));
    }

    let files = matching_files(&world.run, node, pattern);
    let Some((DataFile { path, bytes }, index)) = locate_byte(&files, position) else {
        return Ok(Err(NoEffect::NoMatchingFile));
    };
    let block_start = index / BLOCK_BYTES * BLOCK_BYTES;
    let block = block_start..bytes.len().min(block_start + BLOCK_BYTES);
    let stream = &mut Seed::new(world.run.plan.seed).split("damage").stream();
    let (offset, corrupted): (usize, Vec<u8>) = match kind {
        Damage::Bit => (index, vec![bytes[index] ^ (1 << stream.below(8))]),
        Damage::Zeros => (block_start, vec![0; block.len()]),
        Damage::Garbage => (block_start, block.map(|_| stream.below(256) as u8).collect()),
    };

    if world.servers.is_running(node) {
        world.kill_server(node)?;
        world.run.schedule(DOWNTIME, Task::StartServer(node));
    }
    world.run.cluster.overwrite(node as HostId, path, offset as u64, &corrupted)?;

    world.run.excuse(ExcuseReason::Damage, &[node]);
    let node_kind = &world.run.system.nodes[node].kind;
    world.run.obligations.meet(ObligationKind::Damage.qualified(pattern, node_kind));
    world.run.obligations.meet(ObligationKind::DamagePattern.qualified(pattern, node_kind));
    let disk_root = world.run.cluster.real_path(node as HostId, Path::new("")).expect("a machine has a disk");
    let path = Text::from(&*path.strip_prefix(&disk_root).unwrap_or(path).to_string_lossy());
    world.run.record_fact(node, Fact::Damaged { path, offset: offset as u64 });
    Ok(Ok(()))
}

/// Finds the byte at a relative `position` within the concatenation of `files`. Returns its file and its offset there.
/// Returns `None` if there are no files.
fn locate_byte(files: &[DataFile], position: Ratio) -> Option<(&DataFile, usize)> {
    let total_bytes: usize = files.iter().map(|file| file.bytes.len()).sum();
    let mut offset = (total_bytes.saturating_sub(1) as u64 * u64::from(position.as_ppm()) / 1_000_000) as usize;
    for file in files {
        if offset < file.bytes.len() {
            return Some((file, offset));
        }
        offset -= file.bytes.len();
    }
    None
}

/// Reads the regular files on a node's disk that match a glob pattern, as candidates for a `damage` step. It skips
/// files that contain only zeros, and symbolic links that lead out of the disk.
pub fn matching_files(run: &RunState<'_>, node: usize, pattern: &str) -> Vec<DataFile> {
    let host_path = |path: &str| run.cluster.real_path(node as HostId, Path::new(path.trim_start_matches("~/")));
    let disk_root = host_path("").expect("a machine has a disk");
    let Some(pattern) = host_path(pattern) else { return Vec::new() };

    let is_on_disk = |path: &Path| fs::canonicalize(path).is_ok_and(|path| path.starts_with(&disk_root));
    expand_glob(&pattern).into_iter().filter(|path| is_on_disk(path) && path.is_file()).filter_map(read_data).collect()
}

/// Reads a file without its trailing zeros, because many programs preallocate their files. Returns `None` if the file
/// is unreadable, or contains only zeros.
fn read_data(path: PathBuf) -> Option<DataFile> {
    let bytes = fs::read(&path).ok()?;
    let last_nonzero = bytes.iter().rposition(|byte| *byte != 0)?;
    Some(DataFile { path, bytes: bytes[..=last_nonzero].to_vec() })
}
