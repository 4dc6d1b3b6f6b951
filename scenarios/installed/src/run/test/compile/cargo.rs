//! The parts of a build that are special to cargo: its directories, its options and its build scripts.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use machine::native::Confined;
use serde::Deserialize;

use super::{Build, Call, RECORD, failure, runner};
use crate::{
    run::{core::WithPath as _, workloads::test::compile_error::BuildError},
    runners::{Part, program_of_rust},
    spec::test::line,
};

/// The variables that name cargo's runner for a single target. They take precedence over the runner for all targets.
const RUNNERS: [&str; 2] =
    ["CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_RUNNER", "CARGO_TARGET_X86_64_UNKNOWN_LINUX_MUSL_RUNNER"];

/// The options of cargo that choose targets. Without one, it would also run the doctests, on the host.
const TARGETS: [&str; 9] =
    ["--lib", "--bin", "--bins", "--test", "--tests", "--example", "--examples", "--bench", "--all-targets"];

/// The variables that name the caches of cargo and rustup, each with its default in the home directory.
const HOMES: [(&str, &str); 2] = [("CARGO_HOME", ".cargo"), ("RUSTUP_HOME", ".rustup")];

/// A part of the output of `cargo metadata`.
#[derive(Deserialize)]
pub struct Metadata {
    workspace_root: PathBuf,
    target_directory: PathBuf,
    /// Older releases of cargo have only the target directory.
    build_directory: Option<PathBuf>,
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    targets: Vec<Target>,
}

#[derive(Deserialize)]
struct Target {
    doctest: bool,
}

impl Metadata {
    /// Asks cargo for its directories, and adds them to the limits of the build.
    pub fn ask(build: &Build<'_>, limits: &mut Confined) -> Result<Self, BuildError> {
        for (name, default) in HOMES {
            let home = build.variable(name).map(PathBuf::from).or_else(|| Some(std::env::home_dir()?.join(default)));
            // A host may have no rustup.
            let home = home.map(|home| build.project.join(home)).filter(|home| name == "CARGO_HOME" || home.exists());
            limits.writable.extend(home.and_then(|home| super::created(&home).ok()));
        }
        // Rustup may have to download the toolchain first.
        let finished = super::online(limits).run(&command(build, &["metadata", "--no-deps", "--format-version=1"]))?;
        if !finished.is_success {
            return Err(failure(&finished));
        }
        let mut metadata: Self = serde_json::from_str(&finished.output)?;
        if let Some(directory) = build.values("--target-dir").last() {
            metadata.build_directory.take_if(|own| *own == metadata.target_directory);
            metadata.target_directory = build.project.join(directory);
        }
        for directory in [&metadata.target_directory].into_iter().chain(&metadata.build_directory) {
            limits.writable.push(super::created(directory)?);
        }
        // Cargo writes `Cargo.lock` there.
        limits.scratch.push(metadata.workspace_root.canonicalize().with_path(&metadata.workspace_root)?);
        Ok(metadata)
    }

    /// Returns the line that runs the doctests, if the user's command would run any.
    pub fn doctests(&self, build: &Build<'_>) -> Option<String> {
        let has_any = self.packages.iter().flat_map(|package| &package.targets).any(|target| target.doctest);
        let (before, after) = build.test.words.split_at(build.at + 1);
        (has_any && !has_target(build))
            .then(|| format!("CARGO_NET_OFFLINE=true {} --doc {}", line(before), line(after)))
    }

    /// Lets cargo forget that it ran the build scripts of the workspace, if new files were discarded. Otherwise the
    /// next build, which may be the user's own, would miss those files. Any script may have written them.
    pub fn forget_scripts(&self, discarded: &[PathBuf]) {
        if discarded.iter().all(|file| file.ends_with("Cargo.lock")) {
            return;
        }
        let top = self.build_directory.as_ref().unwrap_or(&self.target_directory);
        for package in &self.packages {
            // With `--target`, the directories of the profiles lie one level deeper.
            let profiles = entries(top).flat_map(|path| entries(&path).chain([path]));
            let units = profiles.flat_map(|profile| entries(&profile.join(".fingerprint")));
            let units = units.filter(|unit| name(unit).rsplit_once('-').is_some_and(|(own, _)| own == package.name));
            for file in units.flat_map(|unit| entries(&unit)).filter(|file| name(file).starts_with("run-build-script"))
            {
                // Another cargo may have removed it.
                let _ = fs::remove_file(file);
            }
        }
    }
}

/// Returns a command of cargo for the same workspace as the user's command.
pub fn command(build: &Build<'_>, arguments: &[&str]) -> Command {
    let mut command = build.tool();
    command.args(arguments);
    for option in ["--manifest-path", "--config"] {
        command.args(build.values(option).flat_map(|value| [option, value]));
    }
    command.args(build.options().filter(|word| ["--frozen", "--locked", "--offline"].contains(word)));
    command
}

/// Adds the options of `cargo test` with which the recorder takes the place of each test program.
pub fn add_recorder(build: &Build<'_>, command: &mut Command) {
    command.envs(RUNNERS.map(|name| (name, RECORD)));
    // The build has no network, and cargo would try for a long time.
    command.env("CARGO_NET_OFFLINE", "true");
    command.arg("--config").arg(format!("target.'cfg(all())'.runner='{RECORD}'"));
    command.args((!has_target(build)).then_some("--tests"));
}

fn has_target(build: &Build<'_>) -> bool {
    build.options().filter_map(|word| word.split('=').next()).any(|option| TARGETS.contains(&option))
}

/// Returns a part for each test program. One with a harness of its own counts as a single case.
pub fn parts(build: &Build<'_>, calls: Vec<Call>) -> Vec<Part> {
    let wrapper = runner::of(build);
    let part = |mut call: Call| {
        let package = call.variables.iter().find_map(|variable| variable.strip_prefix("CARGO_PKG_NAME="));
        let file = name(Path::new(&call.words[0]));
        let name =
            program_of_rust(package.unwrap_or_default(), file.rsplit_once('-').map_or(file, |(target, _)| target));
        let has_cases = call.record.join("libtest").exists();
        if has_cases {
            ask_for_events(&mut call);
        }
        call.words.splice(..0, wrapper.clone());
        build.part(name, &call, has_cases)
    };
    calls.into_iter().map(part).collect()
}

/// Lets libtest print its events as JSON. It refuses an option that comes twice, so these replace the user's.
fn ask_for_events(call: &mut Call) {
    let mut words = call.words.split_off(1).into_iter();
    call.words.extend(["-Zunstable-options", "--format=json"].map(str::to_owned));
    while let Some(word) = words.next() {
        match &*word {
            "--format" | "-Z" => _ = words.next(),
            _ if word.starts_with("--format=") || word.starts_with("-Z") => {}
            _ => call.words.push(word),
        }
    }
    // libtest accepts any value. For a compiler that a test starts, this one names a crate that does not exist.
    if std::env::var_os("RUSTC_BOOTSTRAP").is_none() {
        call.variables.push("RUSTC_BOOTSTRAP=reenact_asks_for_json".to_owned());
    }
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}
