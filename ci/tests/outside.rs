//! Builds and runs programs that users might write, in an empty directory outside this repository.
//!
//! CI compiles them against the libraries that the workspace already built. The nightly workflow builds them as users
//! do, with cargo's default profile and the newest dependencies. That takes minutes, and can start failing without a
//! new commit.

#[path = "outside/libraries.rs"]
mod libraries;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// The folders of the crates that other systems depend on.
const CRATES: [(&str, &str); 4] =
    [("env", "sim/env"), ("harness", "sim/harness"), ("linux", "scenarios/storage/linux"), ("sim", "sim")];

/// The address of this repository in the guide.
const ADDRESS: &str = "{ git = \"URL\" }";

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the crate is in a folder").to_owned()
}

/// The guide to own systems.
fn guide() -> String {
    fs::read_to_string(repository().join("docs/your-system.md")).expect("the repository has a guide")
}

/// The files of a page: blocks of code whose first line is a comment with a path.
fn files(page: &str) -> impl Iterator<Item = (&str, &str)> {
    let blocks = page.split("\n```").skip(1).step_by(2);
    let file = |block| {
        let (_language, text) = str::split_once(block, '\n')?;
        let path = text.lines().next()?.trim_start_matches(['#', '/', ' ']);
        path.ends_with(".toml").then_some(()).or(path.ends_with(".rs").then_some(()))?;
        Some((path, text))
    };
    blocks.filter_map(file)
}

/// The way in which a crate is built.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Build {
    /// rustc gets the libraries of the workspace.
    Workspace,
    /// Cargo chooses and compiles all dependencies.
    Cargo,
}

/// A crate in a folder of its own.
struct Outside(tempfile::TempDir, Build);

impl Outside {
    fn new(build: Build) -> Self {
        Self(tempfile::tempdir().expect("a temporary folder"), build)
    }

    /// The crate that the guide describes, with another name. The tests share a folder for programs.
    fn of_guide(name: &str, build: Build) -> Self {
        let outside = Self::new(build);
        for (path, text) in files(&guide()) {
            outside.write(path, &text.replace("name = \"counter\"", &format!("name = {name:?}")));
        }
        outside
    }

    /// Writes a file. Crates of this repository come from here and not from the network.
    fn write(&self, path: &str, text: &str) {
        let mut text = text.to_owned();
        for (name, folder) in CRATES {
            let local = format!("{name} = {{ path = {:?} }}", repository().join(folder));
            text = text.replace(&format!("{name} = {ADDRESS}"), &local);
        }
        let path = self.0.path().join(path);
        fs::create_dir_all(path.parent().expect("a file is in a folder")).expect("the folder is writable");
        fs::write(path, text).expect("the folder is writable");
    }

    /// Returns the command that runs the program as it is now.
    fn program(&self) -> &'static str {
        if self.1 == Build::Cargo {
            return "cargo run --";
        }
        libraries::compile(self.0.path(), &["src/main.rs", "-o", "program"]);
        "./program"
    }

    /// Returns the command that runs the tests in `tests/paths.rs`.
    fn tests(&self) -> &'static str {
        if self.1 == Build::Cargo {
            return "cargo test --test paths";
        }
        libraries::compile(self.0.path(), &["--test", "tests/paths.rs", "-o", "paths"]);
        "./paths"
    }

    /// Runs a line of the shell and returns its output, after a check of the exit status.
    fn shell(&self, line: &str, status: i32) -> String {
        let mut command = Command::new("sh");
        command.args(["-c", line]).current_dir(self.0.path());
        // The build takes minutes, so that of the last test is used again.
        command.env("CARGO_TARGET_DIR", repository().join("target/outside"));
        // No test reads debug information, and the state of incremental builds costs more than it saves.
        command.env("CARGO_PROFILE_DEV_DEBUG", "false").env("CARGO_INCREMENTAL", "0");
        // These variables belong to the cargo that runs this test.
        let of_cargo = |name: &String| name.starts_with("CARGO_PKG") || name == "CARGO_MANIFEST_DIR";
        for name in std::env::vars().map(|(name, _)| name).filter(of_cargo) {
            command.env_remove(name);
        }
        let output = command.output().expect("Linux has a shell");
        let (out, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        assert_eq!(output.status.code(), Some(status), "{line}\n{out}{errors}");
        out.into_owned()
    }
}

#[test]
fn the_counter_of_the_guide_has_the_bug_that_the_guide_shows() {
    counter(Build::Workspace);
}

#[test]
fn a_program_for_the_first_release_runs_unchanged() {
    tickets(Build::Workspace);
}

#[test]
fn the_paths_of_the_crate_linux_work_as_released() {
    paths(&adapter(Build::Workspace));
}

#[test]
#[ignore = "night: it compiles the newest dependencies"]
fn cargo_builds_the_counter_and_the_program_for_the_first_release() {
    counter(Build::Cargo);
    tickets(Build::Cargo);
}

#[test]
#[ignore = "night: it compiles the newest dependencies"]
fn cargo_builds_a_released_adapter_that_finds_the_bugs_of_sled() {
    let outside = adapter(Build::Cargo);
    outside.write("src/main.rs", include_str!("outside/sled.rs"));
    for (scenario, failure) in [("kill", "Read corrupted data"), ("ext4", "were acknowledged, but only")] {
        let found = outside.shell(&format!("cargo run -- run {scenario} --seeds 1..8"), 1);
        assert!(found.contains(failure), "{found}");
    }
    paths(&outside);
}

fn counter(build: Build) {
    let outside = Outside::of_guide("counter", build);
    let command = outside.program();
    let found = outside.shell(&format!("{command} run"), 1);
    assert!(found.contains("Expected: each read returns at least the last confirmed total."), "{found}");
    let lines = ["Reproduce: ", "Shrink: "].map(|title| {
        let line = found.lines().find_map(|line| line.strip_prefix(title));
        line.unwrap_or_else(|| panic!("`{title}` is missing in:\n{found}"))
    });
    // Each line works when it is copied.
    for line in lines {
        let output = outside.shell(line.trim(), 0);
        assert!(output.contains("nothing-lost") || output.contains("Reproduce: "), "{output}");
    }

    let page = guide();
    let steps = outside.shell(&format!("{command} list steps"), 0);
    for step in steps.lines().filter(|line| line.starts_with(|first: char| first.is_ascii_lowercase())) {
        assert!(page.contains(&format!("\n| `{step}` | ")), "the guide does not list the step `{step}`");
    }

    let (_, program) = files(&page).find(|(path, _)| *path == "src/main.rs").expect("the guide has a program");
    let correct = program.replace("QUORUM: usize = 1", "QUORUM: usize = 2");
    assert_ne!(program, correct);
    outside.write("src/main.rs", &correct);
    let command = outside.program();
    outside.shell(&format!("{command} run --seeds 1..30"), 0);
    outside.shell(&format!("{command} replay plan.toml"), 0);
}

fn tickets(build: Build) {
    let outside = Outside::of_guide("tickets", build);
    outside.write("src/main.rs", include_str!("outside/tickets.rs"));
    let run = outside.shell(&format!("{} run --seeds 1..50", outside.program()), 0);
    assert!(run.contains("50"), "{run}");
}

/// Returns a crate with the dependencies of an adapter for sled.
fn adapter(build: Build) -> Outside {
    let outside = Outside::new(build);
    let package = "[package]\nname = \"adapter\"\nedition = \"2024\"\n";
    outside.write("Cargo.toml", &format!("{package}[dependencies]\nlinux = {ADDRESS}\nsled = \"0.34\"\n"));
    outside
}

fn paths(outside: &Outside) {
    outside.write("tests/paths.rs", include_str!("outside/paths.rs"));
    // The store of the macro `test!` keeps nothing.
    let tests = outside.shell(outside.tests(), 101);
    assert!(tests.contains("1 passed; 1 failed") && tests.contains("were acknowledged"), "{tests}");
}
