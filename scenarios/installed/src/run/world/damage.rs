//! Damages a file of a stopped machine.
//!
//! The program may notice it, and refuse to work: the machine is then lost, and the others must have all data. If it
//! works, it must return the right data, as every machine must.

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
        excuse::{Cause, Excused},
    },
    run::{
        core::{Core, NoEffect, Stop, Task},
        parts::logs::matching,
    },
    spec::{obligations::Sort, steps::Damage},
};

const BLOCK: usize = 4096;

/// Kills a machine, damages one of the files that match, and starts it again.
pub fn damage(
    world: &mut World<'_>,
    node: usize,
    pattern: &str,
    place: Ratio,
    kind: Damage,
) -> Result<Result<(), NoEffect>, Stop> {
    let copies = world
        .core
        .machines
        .holders()
        .into_iter()
        .filter(|other| !world.core.is_excused(*other, Excused::Silence))
        .count();
    if copies < 2 || world.operator.is_busy() {
        return Ok(Err(NoEffect::NoSafeReplica));
    }
    let files = files(&world.core, node, pattern);
    let all: usize = files.iter().map(|(bytes, _)| bytes.len()).sum();
    let mut at = (all.saturating_sub(1) as u64 * u64::from(place.as_ppm()) / 1_000_000) as usize;
    let contains = |(bytes, _): &&(Vec<u8>, _)| at.checked_sub(bytes.len()).inspect(|rest| at = *rest).is_none();
    let Some((bytes, path)) = files.iter().find(contains) else { return Ok(Err(NoEffect::NoMatchingFile)) };
    let block = at / BLOCK * BLOCK..bytes.len().min((at / BLOCK + 1) * BLOCK);
    let stream = &mut Seed::new(world.core.plan.seed).split("damage").stream();
    let (offset, new): (usize, Vec<u8>) = match kind {
        Damage::Bit => (at, vec![bytes[at] ^ 1 << stream.below(8)]),
        Damage::Zeros => (block.start, vec![0; block.len()]),
        Damage::Garbage => (block.start, block.map(|_| stream.below(256) as u8).collect()),
    };
    if world.servers.runs(node) {
        world.kill(node);
        world.core.at(Nanos::millis(500), Task::Start(node));
    }
    world.core.cluster.overwrite(node as HostId, path, offset as u64, &new)?;
    world.core.excuse(Cause::Damage, &[node]);
    world.core.witness.meet(Sort::Damage.of(pattern, &world.core.system.nodes[node].kind));
    world.core.witness.meet(Sort::Pattern.of(pattern, &world.core.system.nodes[node].kind));
    let disk = world.core.cluster.real_path(node as HostId, Path::new("")).expect("a machine has a disk");
    let path = Text::from(&*path.strip_prefix(&disk).unwrap_or(path).to_string_lossy());
    world.core.fact(node, Fact::Damaged { path, offset: offset as u64 });
    Ok(Ok(()))
}

/// The files with data that match a pattern, each with its bytes.
pub fn files(core: &Core<'_>, node: usize, pattern: &str) -> Vec<(Vec<u8>, PathBuf)> {
    let real = |path: &str| core.cluster.real_path(node as HostId, Path::new(path.trim_start_matches("~/")));
    let disk = real("").expect("a machine has a disk");
    let pattern = real(pattern);
    // Many programs fill their files with zeros before they use them.
    let used = |bytes: Vec<u8>| bytes.iter().rposition(|byte| *byte != 0).map(|last| bytes[..=last].to_vec());
    let is_on_disk = |path: &PathBuf| fs::canonicalize(path).is_ok_and(|path| path.starts_with(&disk));
    let files = pattern.map(|pattern| matching(&pattern)).unwrap_or_default().into_iter().filter(is_on_disk);
    let files = files.filter(|path| path.is_file());
    files.filter_map(|path| Some((used(fs::read(&path).ok()?)?, path))).collect()
}
