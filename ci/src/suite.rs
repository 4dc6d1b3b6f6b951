//! Builds the test binaries of the workspace, and lists their tests, so that each test can run as a job of its own.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde::Deserialize;

use crate::metadata::{LIBRARY, Metadata, Target};
use crate::{program, test, timeout};

/// The only variables that tests inherit, so that a shell or a CI server cannot change a result. A final `*` matches
/// any text.
const INHERITED: &[&[&str]] = &[
    // The host's programs and toolchains.
    &["PATH", "HOME", "CARGO", "CARGO_HOME", "RUSTUP_*", "PYENV_ROOT", "PYENV_VERSION", "DOCKER_*"],
    // Some tests call cargo. It must reach its registry, and must reuse the build of this check.
    &["CARGO_REGISTR*", "CARGO_HTTP_*", "CARGO_NET_*", "CARGO_PROFILE_*", "CARGO_INCREMENTAL", "SSL_CERT_*"],
    &["http_proxy", "https_proxy", "no_proxy", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "CURL_CA_BUNDLE"],
    // The inputs and the budgets of tests.
    &["REENACT_HISTORIES", "REENACT_TRANSACTIONS", "REENACT_COMPOSE*", "PROPTEST_CASES"],
    &["REENACT_FIRST_*", "REENACT_FILES", "REENACT_KEEP_FILES", "REENACT_SEQUENCES", "REENACT_PROJECTS"],
];

fn is_inherited(name: &str) -> bool {
    INHERITED.iter().copied().flatten().any(|pattern| match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => name == *pattern,
    })
}

/// Moves the directories of version managers such as pyenv to the end of a `PATH`. Their shims are shell scripts that
/// start dozens of processes, which triples the cost of a simulated Python test.
fn with_shims_last(path: &OsStr) -> OsString {
    let mut directories: Vec<PathBuf> = std::env::split_paths(path).collect();
    directories.sort_by_key(|directory| directory.ends_with("shims"));
    std::env::join_paths(directories).expect("the directories come from a `PATH`")
}

/// A compiled test binary.
#[derive(Debug, Default)]
pub struct Binary {
    pub package: String,
    /// The name of the cargo target, such as `verdicts`.
    pub target: String,
    pub is_integration_test: bool,
    pub has_unit_tests: bool,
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
    /// Returns a command that runs only this test, in the directory that `cargo test` would use.
    pub fn command(&self, root: &Path, limit: Duration) -> Command {
        let mut command = timeout::command(limit, &self.binary.path);
        command.env_clear().env("REENACT_COMPOSE", root.join("target/tools/bin/docker-compose"));
        command.envs(std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_inherited)));
        command.envs(std::env::var_os("PATH").map(|path| ("PATH", with_shims_last(&path))));
        command.args(["--exact", &self.name]).args(self.is_ignored.then_some("--ignored"));
        command.current_dir(&self.binary.package_directory).env("CARGO_MANIFEST_DIR", &self.binary.package_directory);
        command.env(test::TESTED, root.join(program::PATH));
        command
    }

    /// Makes a test from the name of its integration test binary, for the tests of this crate.
    #[cfg(test)]
    pub fn example(target: &str, name: &str, is_ignored: bool) -> Self {
        let binary = Binary { target: target.to_owned(), is_integration_test: true, ..Binary::default() };
        Self { binary: Rc::new(binary), name: name.to_owned(), is_ignored }
    }

    /// Makes a unit test of a crate, for the tests of this crate.
    #[cfg(test)]
    pub fn unit_example(package: &str, is_ignored: bool) -> Self {
        let binary = Binary { package: package.to_owned(), has_unit_tests: true, ..Binary::default() };
        Self { binary: Rc::new(binary), name: "tests::a_rule".to_owned(), is_ignored }
    }
}

impl fmt::Display for Test {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{} {}", self.binary.package, self.binary.target, self.name)
    }
}

/// Builds the test binaries that `is_wanted` accepts, given a crate's name and a target. Returns all their tests.
pub fn build(root: &Path, metadata: &Metadata, is_wanted: impl Fn(&str, &Target) -> bool) -> anyhow::Result<Vec<Test>> {
    let mut named_targets = BTreeSet::new();
    let mut libraries = BTreeSet::new();
    for package in metadata.default_members() {
        let targets = package.targets.iter().filter(|target| target.is_tested() || target.is_integration_test());
        for target in targets.filter(|target| is_wanted(&package.name, target)) {
            match target.option().as_str() {
                LIBRARY => libraries.insert(format!("--package={}", package.name)),
                option => named_targets.insert(option.to_owned()),
            };
        }
    }
    // `--lib` cannot name a library, so it needs a command that selects only the wanted crates.
    if !libraries.is_empty() {
        libraries.extend(["--package=reenact".to_owned(), LIBRARY.to_owned()]);
    }
    let mut tests = Vec::new();
    for options in [named_targets, libraries].iter().filter(|options| !options.is_empty()) {
        tests.extend(build_selection(root, metadata, options, &is_wanted)?);
    }
    Ok(tests)
}

/// `options` must select no crate, or also `reenact`. Then cargo reuses the libraries of `cargo reenact`.
fn build_selection(
    root: &Path,
    metadata: &Metadata,
    options: &BTreeSet<String>,
    is_wanted: impl Fn(&str, &Target) -> bool,
) -> anyhow::Result<Vec<Test>> {
    let mut tests = Vec::new();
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
            has_unit_tests: target.has_unit_tests(),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_listed_variables_are_inherited() {
        for name in ["PATH", "CARGO_HOME", "CARGO_REGISTRIES_MIRROR_INDEX", "REENACT_HISTORIES"] {
            assert!(is_inherited(name), "{name}");
        }
        for name in ["PATHS", "TMPDIR", "GITHUB_ACTIONS", "RUSTFLAGS", "REENACT_CACHE", "REENACT_WRITE_GUIDES"] {
            assert!(!is_inherited(name), "{name}");
        }
    }

    #[test]
    fn a_test_runs_with_its_timeout_and_a_cleared_environment() {
        let command = Test::example("verdicts", "a_replay", false).command(Path::new("/clone"), Duration::from_secs(7));
        assert_eq!(command.get_args().take(2).collect::<Vec<_>>(), ["supervise", "7"]);
        // `Command` has no stable getter for `env_clear`.
        assert!(format!("{command:?}").contains("env -i "), "{command:?}");
        assert!(command.get_envs().any(|(name, value)| name == "PATH" && value.is_some()));
    }

    #[test]
    fn the_programs_of_the_host_come_before_shims() {
        let path = with_shims_last("/home/ann/.pyenv/shims:/usr/local/bin:/usr/bin".as_ref());
        assert_eq!(path, "/usr/local/bin:/usr/bin:/home/ann/.pyenv/shims");
    }
}
