//! The steps that run the binary that `cargo reenact` builds.

use std::path::Path;
use std::process::Command;

use crate::count::{self, Count};
use crate::{archive, cargo, program, test};

pub fn build(root: &Path) -> anyhow::Result<Count> {
    program::build(root).map(|()| Count::one(true))
}

/// Runs the scenarios with fixed seeds, so that a new failure comes from the change. The seed of
/// the commit differs from commit to commit, so other seeds are tried over time.
pub fn scenarios(root: &Path) -> anyhow::Result<Count> {
    let mut count = program::run(root, &["run", "--seeds", "1..4", "--junit", "target/scenarios.xml"])?;
    if let Some(seed) = commit_seed(root) {
        count += program::run(root, &["run", "--seed", &seed.to_string()])?;
    }
    Ok(count)
}

/// Runs the scenarios and the comparison with the real kernel with more seeds, and the properties of the checkers with
/// ten times as many cases.
pub fn more_seeds(root: &Path) -> anyhow::Result<Count> {
    let mut properties = test::of_workspace(root, &["--test", "event_files", "properties"]);
    let mut count = program::run(root, &["run", "--seeds", "5..20"])?;
    count += count::tests(properties.env("PROPTEST_CASES", "50000"))?;
    count += count::tests(&mut test::of_workspace(root, &["--test", "kernel", "--", "--ignored"]))?;
    Ok(count)
}

/// Returns the seed of the checked-out commit, or `None` if this is not a git repository.
fn commit_seed(root: &Path) -> Option<u64> {
    let output = Command::new("git").args(["rev-parse", "HEAD"]).current_dir(root).output().ok()?;
    seed_from_hash(&String::from_utf8(output.stdout).ok()?)
}

/// Makes a seed from the first 12 digits, as `ci/jobs/scenarios` does.
fn seed_from_hash(hash: &str) -> Option<u64> {
    u64::from_str_radix(hash.get(..12)?, 16).ok()
}

/// Packs the crates and the program. Other steps build the same sources, so cargo need not.
pub fn packages(root: &Path) -> anyhow::Result<Count> {
    let mut count = Count::one(cargo::succeeds(root, &["package", "--workspace", "--no-verify", "--allow-dirty"])?);
    archive::check(root, program::PATH)?;
    count += Count::one(true);
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_hash_gives_a_seed() {
        assert_eq!(seed_from_hash("00000000002a91d0f00d\n"), Some(42));
        assert_eq!(seed_from_hash("no hash"), None);
    }
}
