//! The steps that run the tests, or the program of `cargo reenact`. They all use the build of that command.

use std::path::Path;
use std::process::Command;

use crate::count::{self, Count};
use crate::{archive, cargo, program, test};

/// The modules with slow tests that need servers or Python.
const OF_SYSTEMS: [&str; 4] = ["guides::", "python::", "races::", "servers::"];

/// The modules with slow tests that need Docker, or other users.
const OF_HOSTS: [&str; 4] = ["container::", "docker::", "examples::", "findings::"];

pub fn tests(root: &Path) -> anyhow::Result<Count> {
    count::tests(&mut test::of_workspace(root, &[])?)
}

/// Runs the scenarios with fixed seeds, so that a new failure comes from the change. The seed of
/// the commit differs from commit to commit, so other seeds are tried over time.
pub fn scenarios(root: &Path) -> anyhow::Result<Count> {
    program::build(root)?;
    let mut count = program::run(root, &["run", "--seeds", "1..4", "--junit", "target/scenarios.xml"])?;
    if let Some(seed) = commit_seed(root) {
        count += program::run(root, &["run", "--seed", &seed.to_string()])?;
    }
    Ok(count)
}

/// Runs all slow tests that no other step has, so that none is left out.
pub fn searches(root: &Path) -> anyhow::Result<Count> {
    let others = OF_SYSTEMS.iter().chain(&OF_HOSTS).flat_map(|module| ["--skip", module]);
    count::tests(test::of_workspace(root, &["--tests", "--", "--ignored"])?.args(others))
}

/// Runs the scenarios with more seeds, and the properties of the checkers with ten
/// times as many cases.
pub fn more_seeds(root: &Path) -> anyhow::Result<Count> {
    let mut properties = test::of_workspace(root, &["--test", "event_files", "properties"])?;
    let mut count = program::run(root, &["run", "--seeds", "5..20"])?;
    count += count::tests(properties.env("PROPTEST_CASES", "50000"))?;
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

/// Tests servers that are installed. One of them is the program that the step `production` builds.
pub fn systems(root: &Path) -> anyhow::Result<Count> {
    let mut count = count::tests(&mut test::of_workspace(root, &["--test", "systems"])?)?;
    count += count::tests(test::of_workspace(root, &["--tests", "--", "--ignored"])?.args(OF_SYSTEMS))?;
    Ok(count)
}

/// The step `tests` has the other tests of this program, and `ci/jobs/hosts` the long one.
pub fn hosts(root: &Path) -> anyhow::Result<Count> {
    let selection = ["--test", "hosts", "--", "--ignored", "--skip", "nightly"];
    count::tests(test::of_workspace(root, &selection)?.args(OF_HOSTS))
}

/// Runs the comparison with the real kernel that only root can run. Fails for other users.
pub fn users(root: &Path) -> anyhow::Result<Count> {
    count::tests(&mut test::of_workspace(root, &["--test", "kernel", "--", "--ignored", "users"])?)
}

/// Judges histories that are not part of the project. Fails if they are missing.
pub fn histories(root: &Path) -> anyhow::Result<Count> {
    count::tests(&mut test::of_workspace(root, &["--test", "public"])?)
}

pub fn compose(root: &Path) -> anyhow::Result<Count> {
    let compose = std::env::var_os("REENACT_COMPOSE").unwrap_or(root.join("target/tools/bin/docker-compose").into());
    count::tests(test::of_workspace(root, &["--test", "oracle"])?.env("REENACT_COMPOSE", compose))
}

/// Opens reports in a browser.
pub fn pages(root: &Path) -> anyhow::Result<Count> {
    count::tests(&mut test::of_workspace(root, &["--test", "browser"])?)
}

/// Packs the crates and the program. Other steps build the same sources, so cargo need not.
pub fn packages(root: &Path) -> anyhow::Result<Count> {
    let mut count = Count::one(cargo::succeeds(root, &["package", "--workspace", "--no-verify", "--allow-dirty"])?);
    program::build(root)?;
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
