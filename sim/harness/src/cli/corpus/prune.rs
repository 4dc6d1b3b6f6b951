//! `corpus prune`: removes resolved failures, and damaged files that were renamed.
//!
//! New, ongoing and rare failures stay. A rare failure may still exist.

use std::path::PathBuf;

use super::{
    NamedCorpus,
    folder::Folder,
    print_notes,
    reader::{DAMAGED, Reader, paths_in},
    sorted::{Overview, Status},
};
use crate::{
    any::Systems,
    cli::{exit, input::Refused, output},
};

/// Arguments of `corpus prune`.
#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    corpus: NamedCorpus,
    /// Only shows what would be removed
    #[arg(long)]
    dry_run: bool,
}

/// Removes the files.
pub fn prune(systems: Systems, args: &Args) -> anyhow::Result<u8> {
    let folder = Folder::open(systems, &args.corpus.dir(systems)?)?;
    let lock = folder.lock()?;
    let mut reader = Reader::read_only();
    let overview = Overview::of(&folder, &mut reader)?;
    print_notes(&reader);
    let resolved = overview.failures.iter().filter(|sorted| sorted.status == Status::Resolved);
    let mut removed: Vec<PathBuf> = resolved.map(|sorted| sorted.failure.folder.clone()).collect();
    let mut folders = ["", "failures", "shards", "campaigns"].map(|name| folder.dir().join(name)).to_vec();
    folders.extend(paths_in(&folder.failures_dir())?.into_iter().filter(|path| path.is_dir()));
    for folder in folders {
        removed
            .extend(paths_in(&folder)?.into_iter().filter(|path| path.extension().is_some_and(|end| end == DAMAGED)));
    }
    for path in &removed {
        if !args.dry_run {
            let result = if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) };
            result.map_err(|error| Refused(format!("cannot remove {}: {error}", path.display())))?;
        }
        output::print(&format!("{} {}\n", if args.dry_run { "would remove" } else { "removed" }, path.display()));
    }
    if removed.is_empty() {
        output::print("nothing to remove\n");
    }
    drop(lock);
    Ok(exit::PASSED)
}
