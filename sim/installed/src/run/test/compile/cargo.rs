//! The parts of compiling a test that are specific to cargo: its directories, its options and its build scripts.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use machine::native::Confined;
use serde::Deserialize;

use super::{Build, RECORDER_NAME, RecordedCall, ensure_directory, runner, tool_error, with_network};
use crate::{
    run::{state::WithPath as _, workloads::test::compile_error::BuildError},
    runners::{BuildTool, TestPart, rust_program_name},
    spec::test::shell_join,
};

/// The environment variables that tell cargo which program should start the tests for a particular target triple. They
/// take precedence over the `cfg(all())` setting that makes cargo call Reenact's recorder script, so a build overrides
/// them too.
const RUNNER_VARIABLES: [&str; 2] =
    ["CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_RUNNER", "CARGO_TARGET_X86_64_UNKNOWN_LINUX_MUSL_RUNNER"];

/// The options of `cargo test` that select which targets to test. Without one of them, cargo would also run the
/// doctests, and would do so on the host.
const TARGET_SELECTION_OPTIONS: [&str; 9] =
    ["--lib", "--bin", "--bins", "--test", "--tests", "--example", "--examples", "--bench", "--all-targets"];

/// The environment variables that name the cache directories of cargo and rustup, each with its default relative to the
/// user's home directory.
const HOME_VARIABLES: [(&str, &str); 2] = [("CARGO_HOME", ".cargo"), ("RUSTUP_HOME", ".rustup")];

/// The fields of the output of `cargo metadata` that a build needs: the workspace's directories and packages.
#[derive(Deserialize)]
pub struct Metadata {
    workspace_root: PathBuf,
    target_directory: PathBuf,
    /// The directory for intermediate build files. Older releases of cargo keep those in the target directory, and do
    /// not report this field.
    build_directory: Option<PathBuf>,
    packages: Vec<Package>,
}

/// A workspace member in the output of `cargo metadata`.
#[derive(Deserialize)]
struct Package {
    name: String,
    targets: Vec<Target>,
}

/// A library, binary, test or other target of a package in the output of `cargo metadata`.
#[derive(Deserialize)]
struct Target {
    /// Whether `cargo test` runs the target's doctests.
    doctest: bool,
    kind: Vec<String>,
}

impl Metadata {
    /// Runs `cargo metadata` and returns its output. It also lets the build's `sandbox` write to the directories that
    /// cargo needs: the caches of cargo and rustup, the target and build directories, and the workspace root, where
    /// writes are discarded.
    pub fn query(build: &Build<'_>, sandbox: &mut Confined) -> Result<Self, BuildError> {
        allow_cache_writes(build, sandbox);
        // This command may use the network, because rustup may have to download the toolchain first.
        let command = workspace_command(build, &["metadata", "--no-deps", "--format-version=1"]);
        let finished = with_network(sandbox).run(&command)?;
        if !finished.is_success {
            return Err(tool_error(&finished));
        }

        let mut metadata: Self = serde_json::from_str(&finished.output)?;
        if let Some(directory) = build.option_values("--target-dir").last() {
            // Unless it is configured separately, the build directory moves along with the target directory.
            if metadata.build_directory.as_ref() == Some(&metadata.target_directory) {
                metadata.build_directory = None;
            }
            metadata.target_directory = build.project.join(directory);
        }

        for directory in [&metadata.target_directory].into_iter().chain(&metadata.build_directory) {
            sandbox.writable.push(ensure_directory(directory)?);
        }
        // Cargo writes `Cargo.lock` to the workspace root.
        sandbox.scratch.push(metadata.workspace_root.canonicalize().with_path(&metadata.workspace_root)?);
        Ok(metadata)
    }

    /// Returns the shell command that runs the doctests, if the user's command would run any. Only the unsimulated
    /// baseline run executes it.
    pub fn doctest_line(&self, build: &Build<'_>) -> Option<String> {
        let has_doctests = self.packages.iter().flat_map(|package| &package.targets).any(|target| target.doctest);
        if !has_doctests || selects_targets(build) {
            return None;
        }
        let (cargo_test, arguments) = build.test.command_words.split_at(build.subcommand_index + 1);
        Some(format!("CARGO_NET_OFFLINE=true {} --doc {}", shell_join(cargo_test), shell_join(arguments)))
    }

    /// Returns the command that builds the examples, if the user's command would build any. Tests may start them, but
    /// the option that leaves out the doctests also leaves out the examples.
    pub fn examples_command(&self, build: &Build<'_>) -> Option<Command> {
        let mut targets = self.packages.iter().flat_map(|package| &package.targets);
        if build.tool != BuildTool::Cargo || selects_targets(build) || !targets.any(|target| target.kind == ["example"])
        {
            return None;
        }
        let mut command = build.tool_command();
        command.args(["test", "--no-run"]).env("CARGO_NET_OFFLINE", "true");
        command.args(&build.test.command_words[build.subcommand_index + 1..]);
        Some(command)
    }

    /// Makes cargo rerun the workspace's build scripts next time, if the build wrote any project file other than
    /// `Cargo.lock`. `discarded` lists those files, which the sandbox threw away.
    ///
    /// Otherwise the next build, which may be the user's own, would assume that those files exist. Any build script may
    /// have written them, so this removes cargo's fingerprint files for all build scripts.
    pub fn invalidate_build_scripts(&self, discarded: &[PathBuf]) {
        if discarded.iter().all(|file| file.ends_with("Cargo.lock")) {
            return;
        }
        let build_directory = self.build_directory.as_ref().unwrap_or(&self.target_directory);
        for package in &self.packages {
            // With `--target`, the profile directories lie one level deeper, so search both levels.
            let profiles = list_directory(build_directory).flat_map(|path| list_directory(&path).chain([path]));
            let units = profiles.flat_map(|profile| {
                // A tested project may pin a toolchain that keeps all fingerprints in one directory.
                let flat = list_directory(&profile.join(".fingerprint"))
                    .filter(|unit| without_hash(file_name(unit)) == Some(&package.name));
                list_directory(&profile.join("build").join(&package.name))
                    .map(|unit| unit.join("fingerprint"))
                    .chain(flat)
            });
            for file in units.flat_map(|unit| list_directory(&unit)) {
                if file_name(&file).starts_with("run-build-script") {
                    // Another cargo process may have removed the file already.
                    let _ = fs::remove_file(file);
                }
            }
        }
    }
}

/// Lets the build's `sandbox` write to the cache directories of cargo and rustup.
fn allow_cache_writes(build: &Build<'_>, sandbox: &mut Confined) {
    for (variable, default) in HOME_VARIABLES {
        let home = build.variable(variable).map(PathBuf::from).or_else(|| Some(std::env::home_dir()?.join(default)));
        let Some(home) = home else { continue };
        let home = build.project.join(home);
        // The host may not use rustup, so only cargo's directory is created if it is missing.
        if (variable == "CARGO_HOME" || home.exists())
            && let Ok(home) = ensure_directory(&home)
        {
            sandbox.writable.push(home);
        }
    }
}

/// Returns a cargo command with these `arguments`, plus those of the user's options that select the workspace, its
/// configuration, and whether cargo may use the network or change `Cargo.lock`.
pub fn workspace_command(build: &Build<'_>, arguments: &[&str]) -> Command {
    let mut command = build.tool_command();
    command.args(arguments);
    for option in ["--manifest-path", "--config"] {
        command.args(build.option_values(option).flat_map(|value| [option, value]));
    }
    command.args(build.tool_words().filter(|word| ["--frozen", "--locked", "--offline"].contains(word)));
    command
}

/// Configures a `cargo test` command to call the recorder script instead of each test program, to stay offline, and to
/// skip the doctests.
pub fn add_recorder(build: &Build<'_>, command: &mut Command) {
    command.envs(RUNNER_VARIABLES.map(|name| (name, RECORDER_NAME)));
    // The sandbox has no network, and cargo would keep retrying for a long time.
    command.env("CARGO_NET_OFFLINE", "true");
    command.arg("--config").arg(format!("target.'cfg(all())'.runner='{RECORDER_NAME}'"));
    if !selects_targets(build) {
        command.arg("--tests");
    }
}

/// Whether the user's `cargo test` command has an option, such as `--lib`, that selects which targets to test.
fn selects_targets(build: &Build<'_>) -> bool {
    let mut options = build.tool_words().filter_map(|word| word.split('=').next());
    options.any(|option| TARGET_SELECTION_OPTIONS.contains(&option))
}

/// Turns each recorded call of a Rust test program into a part of the test, which a run can start on its own. A program
/// that has a custom test harness instead of libtest counts as a single test case.
pub fn test_parts(build: &Build<'_>, calls: Vec<RecordedCall>) -> Vec<TestPart> {
    let wrapper = runner::configured_runner(build);
    let mut parts = Vec::new();
    for mut call in calls {
        let package = call.variables.iter().find_map(|variable| variable.strip_prefix("CARGO_PKG_NAME="));
        let program = file_name(Path::new(&call.words[0]));
        let name = rust_program_name(package.unwrap_or_default(), without_hash(program).unwrap_or(program));

        let source = root_source(Path::new(&call.words[0])).filter(|source| !source.ends_with("lib.rs"));
        let uses_libtest = call.record.join("libtest").exists();
        if uses_libtest {
            request_json_events(&mut call);
        }
        call.words.splice(..0, wrapper.clone());
        parts.push(TestPart { source, ..build.test_part(name, &call, uses_libtest) });
    }
    parts
}

/// Returns the root source file of a program, which comes first in the dependency file that rustc writes next to it.
fn root_source(program: &Path) -> Option<String> {
    let dependencies = fs::read_to_string(program.with_extension("d")).ok()?;
    dependencies.split_once(": ")?.1.split_whitespace().next().map(str::to_owned)
}

/// Changes the call of a libtest program so that it prints its events as JSON. libtest rejects repeated options, so
/// this also removes the user's own `--format` and `-Z` options.
fn request_json_events(call: &mut RecordedCall) {
    let mut arguments = call.words.split_off(1).into_iter();
    call.words.extend(["-Zunstable-options", "--format=json"].map(str::to_owned));
    while let Some(argument) = arguments.next() {
        match &*argument {
            "--format" | "-Z" => {
                // Skip the option's value too.
                arguments.next();
            }
            _ if argument.starts_with("--format=") || argument.starts_with("-Z") => {}
            _ => call.words.push(argument),
        }
    }

    // libtest allows unstable options if this variable has any value. A compiler that the test starts reads the value
    // as a crate name instead. No such crate exists, so the compiler enables no unstable features.
    if std::env::var_os("RUSTC_BOOTSTRAP").is_none() {
        call.variables.push("RUSTC_BOOTSTRAP=reenact_asks_for_json".to_owned());
    }
}

/// Removes the hash from a name that cargo generated, such as `my-crate-1f2e3d`. Returns `None` if it has no hyphen.
fn without_hash(name: &str) -> Option<&str> {
    name.rsplit_once('-').map(|(name, _hash)| name)
}

/// Returns the paths of a directory's entries, or nothing if it cannot be read.
fn list_directory(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Returns the last component of `path`, or an empty string if there is none or it is not valid UTF-8.
fn file_name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}
