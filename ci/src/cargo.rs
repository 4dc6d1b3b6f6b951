//! Runs cargo as a child process.
//!
//! The child does not inherit `RUSTFLAGS`, because this variable replaces the flags in
//! `.cargo/config.toml`.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::Context;

/// An option for tools that run briefly: the profile `dev` would optimise their dependencies.
pub const UNOPTIMISED: &str = "--config=profile.dev.package.'*'.opt-level=0";

/// The command `cargo` with `arguments` in `root`.
pub fn command(root: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(arguments).current_dir(root).stdin(Stdio::null());
    command.env_remove("RUSTFLAGS").env_remove("RUSTDOCFLAGS").env_remove("CARGO_ENCODED_RUSTFLAGS");
    command
}

/// Runs that command, and returns whether it succeeded.
pub fn succeeds(root: &Path, arguments: &[&str]) -> anyhow::Result<bool> {
    run(&mut command(root, arguments), |_| ())
}

/// Runs cargo, and returns whether it succeeded. Its output appears on the terminal. `on_line` also gets each line of
/// its standard output.
pub fn run(cargo: &mut Command, mut on_line: impl FnMut(&str)) -> anyhow::Result<bool> {
    let command = cargo.get_args().fold("cargo".to_owned(), |line, word| format!("{line} {}", word.display()));
    println!("$ {command}");
    let mut child = cargo.stdout(Stdio::piped()).spawn().with_context(|| format!("start `{command}`"))?;
    let output = child.stdout.take().expect("standard output is piped");
    let mut output = BufReader::new(output);
    let mut line = Vec::new();
    while output.read_until(b'\n', &mut line).with_context(|| format!("read the output of `{command}`"))? > 0 {
        std::io::stdout().write_all(&line).context("write to standard output")?;
        on_line(String::from_utf8_lossy(&line).trim_end());
        line.clear();
    }
    Ok(child.wait().with_context(|| format!("wait for `{command}`"))?.success())
}
