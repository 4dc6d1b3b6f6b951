//! Builds and runs the `reenact` binary, exactly as `cargo reenact` does.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};

use crate::cargo;
use crate::count::Count;

/// The program, after [`build`].
pub const PATH: &str = "target/sim/reenact";

pub fn build(root: &Path) -> anyhow::Result<()> {
    ensure!(cargo::succeeds(root, &["build", "--profile", "sim", "-p", "reenact"])?, "the program does not build");
    Ok(())
}

/// Runs the program, which must exit with status 0.
pub fn run(root: &Path, arguments: &[&str]) -> anyhow::Result<Count> {
    println!("$ {PATH} {}", arguments.join(" "));
    let status = Command::new(root.join(PATH)).args(arguments).current_dir(root).status();
    Ok(Count::one(status.with_context(|| format!("run {PATH}"))?.success()))
}
