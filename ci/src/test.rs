//! Builds `cargo test` commands. The workspace-wide ones reuse the libraries that `cargo reenact` compiled.
//!
//! Cargo compiles a crate once for each set of features, and that set depends on which crates a command selects. So
//! these commands include `reenact`, and leave out the `metrics` feature of `node`. `ci/rustc-for-tests` keeps the test
//! binaries themselves cheap to compile.

use std::path::Path;
use std::process::Command;

use anyhow::Context;

use crate::count::{self, Count};
use crate::metadata::{Metadata, Target};
use crate::{cargo, program};

/// The variable that tells the tests of `installed` which program they start.
pub const TESTED: &str = "REENACT_TESTED_PROGRAM";

/// Crates that only the tests of storage libraries compile. A user who runs an adapter gets the level of the profile.
const UNOPTIMISED: [&str; 3] = ["adapters", "libsqlite3-sys", "rusqlite"];

/// The command `cargo test`, for tests that do not start the program.
pub fn command(root: &Path) -> Command {
    let mut command = cargo::command(root, &["test", "--profile", "sim", "--no-default-features", "--no-fail-fast"]);
    // The program has none of these crates, and their tests spend little time in them.
    command.args(UNOPTIMISED.map(|name| format!("--config=profile.sim.package.{name}.opt-level=0")));
    command.env("NEXT_RUSTC_WRAPPER", std::env::var_os("RUSTC_WRAPPER").unwrap_or_default());
    command.env("RUSTC_WRAPPER", root.join("ci/rustc-for-tests")).env_remove(TESTED);
    command
}

/// Returns a command that tests the program `reenact`, which must be built already. `selection` has further arguments.
pub fn of_workspace(root: &Path, selection: &[&str]) -> Command {
    let mut command = command(root);
    // The tools `mutator` and `interface` are no default members, because they need other features.
    command.args(selection).env(TESTED, root.join(program::PATH));
    command
}

/// Runs the tests of one crate that have `filter` in their names. It builds no crate that depends on this one, and
/// compiles only the changed parts of the crate again. The tests of `installed` start its own small program.
pub fn of_crate(root: &Path, name: &str, filter: Option<&str>) -> anyhow::Result<Count> {
    let mut command = command(root);
    command.args(["-p", "reenact", "-p", name]).args(targets(root, name)?);
    // With other settings, cargo keeps this build beside that of `cargo reenact`.
    let settings = ["incremental=true", "codegen-units=256"];
    command.args(settings.map(|setting| format!("--config=profile.sim.package.{name}.{setting}")));
    // A name also selects ignored tests.
    command.args(filter.into_iter().flat_map(|filter| ["--", "--include-ignored", filter]));
    count::tests(&mut command)
}

/// The options of cargo that select the test programs of a crate.
fn targets(root: &Path, name: &str) -> anyhow::Result<Vec<String>> {
    let Metadata { packages, .. } = Metadata::read(root)?;
    let names = || packages.iter().map(|package| &package.name[..]).collect::<Vec<_>>().join(", ");
    let package = packages.iter().find(|package| package.name == name);
    let package = package.with_context(|| format!("there is no crate `{name}`; name one of {}", names()))?;
    let tested = package.targets.iter().filter(|target| target.is_tested());
    let options: Vec<String> = tested.map(Target::option).collect();
    anyhow::ensure!(
        !options.is_empty(),
        "`{name}` has no tests that need only a clone; `check --list` shows the slow steps"
    );
    Ok(options)
}
