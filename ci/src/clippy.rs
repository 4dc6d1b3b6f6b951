//! Runs clippy so that `cargo doc` can reuse its results.
//!
//! `cargo clippy` is `cargo check` with a compiler wrapper, and cargo caches the results of each wrapper separately.
//! The interface check needs the same crates checked, so it uses the same wrapper instead of checking them again.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::Context;
use serde::Deserialize;

use crate::cargo;

/// Makes a cargo command compile the crates of the workspace with clippy.
pub fn wrap(command: &mut Command) -> &mut Command {
    command.env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver").env_remove("CLIPPY_ARGS")
}

/// Checks the targets that the arguments select, and prints the diagnostics. Returns whether there were none.
pub fn is_clean(root: &Path, arguments: &[&str]) -> anyhow::Result<bool> {
    println!("$ cargo clippy {}", arguments.join(" "));
    let mut check = cargo::command(root, &["check", "--keep-going", "--message-format=json"]);
    let output = wrap(check.args(arguments)).stderr(Stdio::inherit()).output().context("start `cargo check`")?;
    let mut diagnostics = Vec::new();
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        let message = serde_json::from_str(line).with_context(|| format!("parse this message of cargo: {line}"))?;
        // A library and its unit tests report the same diagnostics.
        if let Message::CompilerMessage { message } = message
            && !diagnostics.contains(&message.rendered)
        {
            print!("{}", message.rendered);
            diagnostics.push(message.rendered);
        }
    }
    Ok(output.status.success() && diagnostics.is_empty())
}

/// A line of cargo's JSON output.
#[derive(Deserialize)]
#[serde(tag = "reason", rename_all = "kebab-case")]
enum Message {
    CompilerMessage {
        message: Diagnostic,
    },
    #[serde(other)]
    Other,
}

#[derive(Deserialize)]
struct Diagnostic {
    rendered: String,
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    #[ignore = "slow: it needs clippy"]
    fn a_warning_of_clippy_fails_also_when_cargo_has_cached_it() {
        let root = tempfile::tempdir().expect("a temporary directory");
        let write = |name: &str, text: &str| fs::write(root.path().join(name), text).expect("it is writable");
        write("Cargo.toml", "[package]\nname = 'sample'\nedition = '2024'\n[lib]\npath = 'lib.rs'\n[workspace]\n");
        let check = |target| is_clean(root.path(), &["--target-dir", target]).expect("cargo starts");
        write("lib.rs", "pub fn one() -> u8 { 1 }");
        assert!(check("clean"));
        write("lib.rs", "pub fn one() -> u8 { return 1; }");
        assert!(!check("warned") && !check("warned"));
    }
}
