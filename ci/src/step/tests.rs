//! The steps that run tests. They all use the build of `cargo reenact`.
//!
//! Together they run each test once: `quick` has the chosen ones, `more` the others that are not ignored, `searches`
//! those of the night, and the remaining steps the slow ones.

use std::path::Path;

use crate::count::{self, Count};
use crate::{night, quick, test};

/// The modules with slow tests that need servers or Python.
const OF_SYSTEMS: [&str; 4] = ["guides::", "python::", "races::", "servers::"];

/// The modules with slow tests that need Docker, or other users.
const OF_HOSTS: [&str; 4] = ["container::", "docker::", "examples::", "findings::"];

/// The test program that compares the simulated machine with the real kernel. It ignores no test, but takes `--ignored`
/// as the wish for more seeds.
const KERNEL: &str = "kernel";

pub fn quick(root: &Path) -> anyhow::Result<Count> {
    let mut count = count::tests(test::of_workspace(root, &[])?.args(options(quick::PROGRAMS)))?;
    let mut verdicts = test::of_workspace(root, &["--test", quick::VERDICTS, "--", "--exact"])?;
    let chosen = count::tests(verdicts.args(quick::OF_VERDICTS))?;
    if chosen.failed == 0 && chosen.passed != quick::OF_VERDICTS.len() {
        println!("a chosen test has not run; remedy: correct its name in ci/src/quick.rs");
        count += Count::one(false);
    }
    count += chosen;
    Ok(count)
}

pub fn more(root: &Path) -> anyhow::Result<Count> {
    let mut programs = test::programs(root)?;
    programs.retain(|name| name != quick::VERDICTS && !quick::PROGRAMS.contains(&name.as_str()));
    let mut count = count::tests(test::of_workspace(root, &["--lib", "--bin=ci"])?.args(options(programs)))?;
    let mut verdicts = test::of_workspace(root, &["--test", quick::VERDICTS, "--", "--exact"])?;
    count += count::tests(verdicts.args(skipped(quick::OF_VERDICTS)))?;
    count += count::tests(&mut test::of_workspace(root, &["--doc"])?)?;
    Ok(count)
}

/// Runs all slow tests that no other step has, so that none is left out.
pub fn slow(root: &Path) -> anyhow::Result<Count> {
    let others = skipped(OF_SYSTEMS.into_iter().chain(OF_HOSTS));
    count::tests(ignored(root)?.args(others).args(night::skipped(root)?))
}

/// Tests servers that are installed. One of them is the program that the step `production` builds.
pub fn systems(root: &Path) -> anyhow::Result<Count> {
    let mut count = count::tests(&mut test::of_workspace(root, &["--test", "systems"])?)?;
    count += count::tests(ignored(root)?.args(OF_SYSTEMS).args(night::skipped(root)?))?;
    Ok(count)
}

/// The step `tests` has the other tests of this program, and `ci/jobs/hosts` the long one.
pub fn hosts(root: &Path) -> anyhow::Result<Count> {
    let selection = ["--test", "hosts", "--", "--ignored", "--skip", "nightly"];
    count::tests(test::of_workspace(root, &selection)?.args(OF_HOSTS).args(night::skipped(root)?))
}

pub fn searches(root: &Path) -> anyhow::Result<Count> {
    let mut count = count::tests(&mut test::of_workspace(root, &["--test", "systems", "--", "--ignored"])?)?;
    count += count::tests(ignored(root)?.args(night::tests(root)?))?;
    count += count::tests(oracle(root)?.args(["--", "--ignored"]))?;
    Ok(count)
}

/// Runs the comparison with the real kernel that only root can run. Fails for other users.
pub fn users(root: &Path) -> anyhow::Result<Count> {
    count::tests(&mut test::of_workspace(root, &["--test", KERNEL, "--", "--ignored", "users"])?)
}

/// Checks histories that are not part of the project. Fails if they are missing.
pub fn histories(root: &Path) -> anyhow::Result<Count> {
    count::tests(&mut test::of_workspace(root, &["--test", "public"])?)
}

pub fn compose(root: &Path) -> anyhow::Result<Count> {
    count::tests(&mut oracle(root)?)
}

/// Returns a command for the comparison with Docker Compose. Plain `cargo test` leaves that program out.
fn oracle(root: &Path) -> anyhow::Result<std::process::Command> {
    let compose = std::env::var_os("REENACT_COMPOSE").unwrap_or(root.join("target/tools/bin/docker-compose").into());
    let mut command = test::of_workspace(root, &["--test", "oracle"])?;
    command.env("REENACT_COMPOSE", compose);
    Ok(command)
}

/// Opens reports in a browser.
pub fn pages(root: &Path) -> anyhow::Result<Count> {
    count::tests(&mut test::of_workspace(root, &["--test", "browser"])?)
}

/// Returns a command for the ignored tests of the workspace. Further arguments select among them.
fn ignored(root: &Path) -> anyhow::Result<std::process::Command> {
    let programs = test::programs(root)?.into_iter().filter(|name| name != KERNEL);
    let mut command = test::of_workspace(root, &["--lib", "--bin=ci"])?;
    command.args(options(programs)).args(["--", "--ignored"]);
    Ok(command)
}

/// Returns the options of cargo that select these test programs.
fn options(programs: impl IntoIterator<Item = impl AsRef<str>>) -> impl Iterator<Item = String> {
    programs.into_iter().map(|name| format!("--test={}", name.as_ref()))
}

/// Returns the arguments of a test program that leave these tests out.
fn skipped<'a>(tests: impl IntoIterator<Item = &'a str>) -> impl Iterator<Item = &'a str> {
    tests.into_iter().flat_map(|name| ["--skip", name])
}
