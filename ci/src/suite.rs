//! Builds the test binaries of the workspace, and lists their tests, so that each test can run as a job of its own.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::rc::Rc;

use anyhow::{Context, ensure};
use serde::Deserialize;

use crate::metadata::{Metadata, Target};
use crate::{cargo, program, test};

/// A compiled test binary.
#[derive(Debug, Default)]
pub struct Binary {
    pub package: String,
    /// The name of the cargo target, such as `verdicts`.
    pub target: String,
    pub is_integration_test: bool,
    path: PathBuf,
    package_directory: PathBuf,
}

#[derive(Debug)]
pub struct Test {
    pub binary: Rc<Binary>,
    /// The path of the test within its binary, such as `guides::a_race_shrinks_to_its_line`.
    pub name: String,
    pub is_ignored: bool,
}

impl Test {
    /// Returns a command that runs only this test, in the directory and environment that `cargo test` would use.
    pub fn command(&self, root: &Path) -> Command {
        let mut command = Command::new(&self.binary.path);
        command.args(["--exact", &self.name]).args(self.is_ignored.then_some("--ignored"));
        command.current_dir(&self.binary.package_directory).env("CARGO_MANIFEST_DIR", &self.binary.package_directory);
        command.env(test::TESTED, root.join(program::PATH));
        cargo::remove_flags(&mut command);
        if std::env::var_os("REENACT_COMPOSE").is_none() {
            command.env("REENACT_COMPOSE", root.join("target/tools/bin/docker-compose"));
        }
        command
    }

    /// Makes a test from the name of its integration test binary, for the tests of this crate.
    #[cfg(test)]
    pub fn example(target: &str, name: &str, is_ignored: bool) -> Self {
        let binary = Binary { target: target.to_owned(), is_integration_test: true, ..Binary::default() };
        Self { binary: Rc::new(binary), name: name.to_owned(), is_ignored }
    }
}

impl fmt::Display for Test {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{} {}", self.binary.package, self.binary.target, self.name)
    }
}

/// Builds the test binaries that `is_wanted` accepts, given a crate's name and a target. Returns all their tests.
pub fn build(root: &Path, metadata: &Metadata, is_wanted: impl Fn(&str, &Target) -> bool) -> anyhow::Result<Vec<Test>> {
    let mut options = BTreeSet::new();
    for package in metadata.default_members() {
        let targets = package.targets.iter().filter(|target| target.is_tested() || target.is_integration_test());
        options.extend(targets.filter(|target| is_wanted(&package.name, target)).map(Target::option));
    }
    let mut tests = Vec::new();
    if options.is_empty() {
        return Ok(tests);
    }
    // Without `-p`, cargo chooses the features of `cargo reenact`, and reuses its libraries.
    let mut cargo = test::command(root);
    cargo.args(["--no-run", "--message-format=json-render-diagnostics"]).args(options);
    let output = cargo.stderr(Stdio::inherit()).output().context("start `cargo test`")?;
    ensure!(output.status.success(), "the tests do not build");
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        let Message::CompilerArtifact { package_id, target, profile, executable: Some(path) } =
            serde_json::from_str(line).with_context(|| format!("parse this message of cargo: {line}"))?
        else {
            continue;
        };
        let package = metadata.packages.iter().find(|package| package.id == package_id);
        let package = package.with_context(|| format!("`cargo metadata` does not list {package_id}"))?;
        if !profile.test || !is_wanted(&package.name, &target) {
            continue;
        }
        tests.extend(list(Binary {
            package: package.name.clone(),
            is_integration_test: target.is_integration_test(),
            target: target.name,
            path,
            package_directory: package.directory().to_owned(),
        })?);
    }
    Ok(tests)
}

/// A line of cargo's JSON output.
#[derive(Deserialize)]
#[serde(tag = "reason", rename_all = "kebab-case")]
enum Message {
    CompilerArtifact {
        package_id: String,
        target: Target,
        profile: Profile,
        executable: Option<PathBuf>,
    },
    #[serde(other)]
    Other,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

fn list(binary: Binary) -> anyhow::Result<Vec<Test>> {
    let all = names(&binary.path, &["--list"])?;
    let ignored = names(&binary.path, &["--list", "--ignored"])?;
    let binary = Rc::new(binary);
    Ok(all.into_iter().map(|name| Test { binary: binary.clone(), is_ignored: ignored.contains(&name), name }).collect())
}

fn names(binary: &Path, arguments: &[&str]) -> anyhow::Result<Vec<String>> {
    let output = Command::new(binary).args(arguments).output().with_context(|| format!("run {}", binary.display()))?;
    ensure!(output.status.success(), "{} cannot list its tests: {output:?}", binary.display());
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
}
