//! The steps that only read the sources.

use std::path::Path;
use std::process::Command;

use anyhow::Context;

use crate::cargo;
use crate::count::Count;
use crate::finding::Finding;
use crate::workspace::Workspace;
use crate::{layers, style, version};

/// The target directory of the steps `lints`, `interface` and `tools`.
pub const LINTS: &str = "target/lints";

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

pub fn lints(root: &Path) -> anyhow::Result<Count> {
    // This has the adapters without a library. The features of the others would take many minutes to compile.
    let mut clippy = cargo::command(root, &["clippy", "--workspace", "--all-targets", "--profile", "sim"]);
    // These test programs are not part of `--all-targets`. With a directory of its own, clippy waits for no other step.
    clippy.args(["systems", "outside", "oracle", "browser", "public"].map(|name| format!("--test={name}")));
    clippy.args(["--target-dir", LINTS, "--", "-D", "warnings"]);
    Ok(Count::one(cargo::run(&mut clippy, |_| ())?))
}

pub fn interface(root: &Path) -> anyhow::Result<Count> {
    let mut check = cargo::command(root, &["run", cargo::UNOPTIMISED, "-p", "interface", "--", "check"]);
    // Rustdoc uses the dependencies that clippy has checked.
    Ok(Count::one(cargo::run(check.env("CARGO_TARGET_DIR", root.join(LINTS)), |_| ())?))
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

/// Checks the workflows, and the scripts that their jobs call.
pub fn workflows(root: &Path) -> anyhow::Result<Count> {
    const SHELLCHECK: &str = "target/tools/bin/shellcheck";
    let mut count = tool(root, "target/tools/bin/actionlint", &["-shellcheck", SHELLCHECK])?;
    let search = ["--recursive", "--files-with-matches", "--extended-regexp", "^#!/bin/(ba)?sh", "ci", ".ci"];
    let scripts = Command::new("grep").args(search).current_dir(root).output().context("start grep")?.stdout;
    count += tool(root, SHELLCHECK, &String::from_utf8_lossy(&scripts).lines().collect::<Vec<_>>())?;
    Ok(count)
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
