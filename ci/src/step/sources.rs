//! The steps that only read the sources.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};

use crate::changed::git;
use crate::count::Count;
use crate::finding::Finding;
use crate::workspace::Workspace;
use crate::{cargo, clippy};
use crate::{layers, style, version};

/// The target directory of the crates `interface` and `mutator`, whose dependencies have other features than ours.
pub const TOOLS: &str = "target/own-tools";

/// Selects both of these crates. Cargo compiles their dependencies only once if every command names both.
pub const OWN_TOOLS: [&str; 4] = ["-p", "interface", "-p", "mutator"];

pub fn format(root: &Path) -> anyhow::Result<Count> {
    let formatted = cargo::succeeds(root, &["fmt", "--all", "--check"])?;
    if !formatted {
        println!("remedy: cargo fmt --all");
    }
    Ok(Count::one(formatted))
}

pub fn style(root: &Path) -> anyhow::Result<Count> {
    Ok(report(&style::check(&Workspace::read(root)?)))
}

pub fn layers(root: &Path) -> anyhow::Result<Count> {
    Ok(report(&layers::check(&Workspace::read(root)?)))
}

pub fn version(root: &Path) -> anyhow::Result<Count> {
    Ok(report(&version::check(root)?))
}

fn report(findings: &[Finding]) -> Count {
    for finding in findings {
        println!("{finding}");
    }
    Count::one(findings.is_empty())
}

/// Checks the default members, which share their macros and build scripts with `cargo reenact`. The step `tools` checks
/// the other two crates.
pub fn lints(root: &Path) -> anyhow::Result<Count> {
    // This has the adapters without a library. The features of the others would take many minutes to compile.
    let mut arguments = vec!["--all-targets", "--profile", "sim"];
    // These test binaries are not part of `--all-targets`.
    arguments.extend([
        "--test=systems",
        "--test=outside",
        "--test=oracle",
        "--test=browser",
        "--test=public",
        "--test=sim",
    ]);
    Ok(Count::one(clippy::is_clean(root, &arguments)?))
}

pub fn interface(root: &Path) -> anyhow::Result<Count> {
    let build = [&["build", cargo::UNOPTIMISED, "--target-dir", TOOLS][..], &OWN_TOOLS].concat();
    ensure!(cargo::succeeds(root, &build)?, "the tools do not build");
    let mut check = Command::new(root.join(TOOLS).join("debug/interface"));
    let status = clippy::wrap(check.arg("check").current_dir(root)).status().context("start `interface`")?;
    Ok(Count::one(status.success()))
}

/// Checks the Python files, and the types of the module for clients.
pub fn python(root: &Path) -> anyhow::Result<Count> {
    // The clients use libraries without types, and that of memcached is older than the check.
    let options = ["--strict", "--cache-dir=target/mypy", "--ignore-missing-imports", "--exclude=memcached.py"];
    // The sealed bugs have clients with the same names, which mypy refuses.
    let sealed = ["--exclude=ci/benchmark/bugs/sealed"];
    let mypy = [&options[..], &sealed, &["scenarios/installed/src", "scenarios/installed/systems", "ci"]].concat();
    let mut count = Count::default();
    for (name, arguments) in [("ruff", &["check"][..]), ("ruff", &["format", "--check"]), ("mypy", &mypy)] {
        count += tool(root, &format!("target/python-tools/bin/{name}"), arguments)?;
    }
    Ok(count)
}

/// Checks the workflows, and all shell scripts.
pub fn workflows(root: &Path) -> anyhow::Result<Count> {
    const SHELLCHECK: &str = "target/tools/bin/shellcheck";
    let mut count = tool(root, "target/tools/bin/actionlint", &["-shellcheck", SHELLCHECK])?;
    let scripts = shell_scripts(root)?;
    count += tool(root, SHELLCHECK, &scripts.iter().map(String::as_str).collect::<Vec<_>>())?;
    Ok(count)
}

/// Lists the shell scripts that git tracks or would add.
fn shell_scripts(root: &Path) -> anyhow::Result<Vec<String>> {
    let paths = git(root, &["ls-files", "-z", "--cached", "--others", "--exclude-standard"])?;
    let mut scripts = Vec::new();
    for path in paths.split_terminator('\0') {
        let file = root.join(path);
        // The list also has links, and files that were deleted since the last commit.
        if file.is_symlink() || !file.is_file() {
            continue;
        }
        let bytes = fs::read(file).with_context(|| format!("read {path}"))?;
        if is_shell_script(path, &bytes) {
            scripts.push(path.to_owned());
        }
    }
    Ok(scripts)
}

fn is_shell_script(path: &str, bytes: &[u8]) -> bool {
    let first_line = String::from_utf8_lossy(bytes.split(|byte| *byte == b'\n').next().unwrap_or_default());
    let names_shell = first_line.split(['/', ' ']).any(|word| ["sh", "bash", "dash"].contains(&word));
    path.ends_with(".sh") || path.ends_with(".bash") || (first_line.starts_with("#!") && names_shell)
}

/// Builds the manual in `target/book`, and checks the links of all Markdown files.
pub fn book(root: &Path) -> anyhow::Result<Count> {
    tool(root, "ci/book.py", &[])
}

fn tool(root: &Path, program: &str, arguments: &[&str]) -> anyhow::Result<Count> {
    println!("$ {program} {}", arguments.join(" "));
    let status = Command::new(root.join(program)).args(arguments).current_dir(root).status();
    Ok(Count::one(status.with_context(|| format!("start {program}; ci/install-tools installs it"))?.success()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_script_has_its_extension_or_its_first_line() {
        for (path, text, is_script) in [
            ("systems/nginx.sh", "end=1", true),
            ("findings/server.bash", "", true),
            ("ci/package", "#!/bin/bash\n", true),
            ("ci/replay", "#!/usr/bin/env sh\n", true),
            ("ci/book", "#!/usr/bin/env python3\n# sh", false),
            ("README.md", "Run sh first", false),
        ] {
            assert_eq!(is_shell_script(path, text.as_bytes()), is_script, "{path}");
        }
    }
}
