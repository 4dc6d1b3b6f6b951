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
const CRATES: [(&str, &str); 5] = [
    ("env", "sim/env"),
    ("failpoints", "failpoints"),
    ("harness", "sim/harness"),
    ("linux", "scenarios/storage/linux"),
    ("sim", "sim"),
];

/// The address of this repository in the guide.
const ADDRESS: &str = "git = \"URL\"";

/// The arguments that make the binary of the test `simulate` serve as the command line.
const AS_COMMAND_LINE: &str = "--exact --nocapture -q -- simulate reenact";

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

    /// A program with the dependencies and the flags that the guide of 0.7.0 describes.
    fn released(name: &str, program: &str, build: Build) -> Self {
        let outside = Self::new(build);
        let crates = ["env", "harness", "sim"].map(|name| format!("{name} = {{ {ADDRESS} }}\n")).concat();
        outside
            .write("Cargo.toml", &format!("[package]\nname = {name:?}\nedition = \"2024\"\n[dependencies]\n{crates}"));
        outside.write(".cargo/config.toml", "[build]\nrustflags = [\"--cfg\", \"madsim\"]\n");
        outside.write("src/main.rs", program);
        outside
    }

    /// Writes a file. Crates of this repository come from here and not from the network.
    fn write(&self, path: &str, text: &str) {
        let mut text = text.to_owned();
        for (name, folder) in CRATES {
            let local = format!("{name} = {{ path = {:?}", repository().join(folder));
            text = text.replace(&format!("{name} = {{ {ADDRESS}"), &local);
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

    /// Returns the commands `cargo sim` and `cargo reenact` for the library `name`.
    fn simulation(&self, name: &str) -> [String; 2] {
        if self.1 == Build::Cargo {
            return ["cargo sim".to_owned(), "cargo reenact".to_owned()];
        }
        let library = format!("lib{name}.rlib");
        libraries::compile(self.0.path(), &["src/lib.rs", "--crate-type=lib", "--crate-name", name, "-o", &library]);
        libraries::compile(self.0.path(), &["--test", "tests/sim.rs", "--extern", name, "-L.", "-o", "simulation"]);
        ["./simulation".to_owned(), format!("./simulation {AS_COMMAND_LINE}")]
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
fn the_server_of_the_guide_has_the_bug_that_the_guide_shows() {
    server(Build::Workspace);
}

#[test]
fn the_counter_of_the_released_guide_runs_unchanged() {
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
fn cargo_builds_the_programs_of_the_guides_and_of_the_first_release() {
    server(Build::Cargo);
    counter(Build::Cargo);
    tickets(Build::Cargo);
}

#[test]
#[ignore = "night: it compiles the newest dependencies"]
fn cargo_builds_the_tokio_service_of_the_guide() {
    let (outside, first) = (Outside::new(Build::Cargo), guide());
    let page = fs::read_to_string(repository().join("docs/tokio.md")).expect("the repository has this page");
    let aliases = files(&first).filter(|(path, _)| path.starts_with(".cargo"));
    aliases.chain(files(&page)).for_each(|(path, text)| outside.write(path, text));
    let command = "cargo reenact run --seeds 1..50";
    assert_shows(&page, command, &outside.shell(command, 0));
    outside.shell("cargo reenact determinism --seeds 1..20 && cargo check", 0);

    let (_, program) = files(&page).find(|(path, _)| *path == "src/lib.rs").expect("the page has a server");
    outside.write("src/lib.rs", &program.replace("        disk.sync_dir(\"\").await?;\n", ""));
    assert!(outside.shell("cargo sim", 101).contains("linearizable/no-order"));
}

#[test]
#[ignore = "night: it compiles the newest dependencies"]
fn cargo_builds_a_copy_of_the_example_for_simulation_and_for_production() {
    let (outside, example) = (Outside::new(Build::Cargo), repository().join("scenarios/raft-kv"));
    outside.shell(&format!("cp -r {example:?}/. ."), 0);
    let manifest = fs::read_to_string(example.join("Cargo.toml")).expect("the example has a manifest");
    outside.write("Cargo.toml", &manifest.replace("../..", &repository().to_string_lossy()));
    assert!(outside.shell("cargo sim", 0).contains("2 passed"));
    assert!(outside.shell("cargo test --test real", 0).contains("1 passed"));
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

fn server(build: Build) {
    let (outside, page) = (Outside::new(build), guide());
    files(&page).for_each(|(path, text)| outside.write(path, text));
    let [test, reenact] = outside.simulation("kv");
    // With several seeds, the one that fails first depends on the speed of the workers.
    let found = outside.shell(&format!("REENACT_SEEDS=1 {test}"), 101);
    assert_shows(&page, "REENACT_SEEDS=1 cargo sim", &found);
    assert_commands_work(&outside, &found, "no-order");
    let plan = found.lines().find(|line| line.starts_with("Reproduce: ")).and_then(|line| line.rsplit(' ').next());
    let plan = plan.expect("a plan is saved");
    outside.shell(&format!("mkdir regressions && {reenact} shrink {plan} -o regressions/lost-rename.toml"), 0);
    outside.shell(&format!("{reenact} replay --present regressions"), 1);

    let (_, program) = files(&page).find(|(path, _)| *path == "src/lib.rs").expect("the guide has a server");
    outside.write("src/lib.rs", &program.replace("// env.disk.sync_dir", "env.disk.sync_dir"));
    let [test, reenact] = outside.simulation("kv");
    assert!(outside.shell(&format!("REENACT_SEEDS=1..20 {test}"), 0).contains("1 passed"));
    outside.shell(&format!("{reenact} replay --present regressions"), 0);
}

fn counter(build: Build) {
    let program = include_str!("outside/counter.rs");
    let outside = Outside::released("counter", program, build);
    let found = outside.shell(&format!("{} run", outside.program()), 1);
    assert!(found.contains("Expected: each read returns at least the last confirmed total."), "{found}");
    assert_commands_work(&outside, &found, "nothing-lost");

    outside.write("src/main.rs", &program.replace("QUORUM: usize = 1", "QUORUM: usize = 2"));
    outside.write("plan.toml", include_str!("outside/counter.toml"));
    let command = outside.program();
    outside.shell(&format!("{command} run --seeds 1..30"), 0);
    outside.shell(&format!("{command} replay plan.toml"), 0);
}

/// Checks that a command has printed the lines that a page shows for it.
fn assert_shows(page: &str, command: &str, output: &str) {
    let (_, rest) = page.split_once(&format!("$ {command}\n")).expect("the page has the command");
    for line in rest.lines().take_while(|line| *line != "```").filter(|line| !line.contains('…')) {
        assert!(output.contains(line), "`{command}` does not print `{line}`:\n{output}");
    }
}

/// Checks that the commands in the report of a failure of `checker` work when they are copied.
fn assert_commands_work(outside: &Outside, report: &str, checker: &str) {
    for title in ["Reproduce: ", "Shrink: "] {
        let line = report.lines().find_map(|line| line.strip_prefix(title));
        let output = outside.shell(line.unwrap_or_else(|| panic!("`{title}` is missing in:\n{report}")).trim(), 0);
        assert!(output.contains(checker) || output.contains("Reproduce: "), "{output}");
    }
}

fn tickets(build: Build) {
    let outside = Outside::released("tickets", include_str!("outside/tickets.rs"), build);
    let run = outside.shell(&format!("{} run --seeds 1..50", outside.program()), 0);
    assert!(run.contains("50"), "{run}");
}

/// Returns a crate with the dependencies of an adapter for sled.
fn adapter(build: Build) -> Outside {
    let outside = Outside::new(build);
    let package = "[package]\nname = \"adapter\"\nedition = \"2024\"\n";
    outside.write("Cargo.toml", &format!("{package}[dependencies]\nlinux = {{ {ADDRESS} }}\nsled = \"0.34\"\n"));
    outside
}

fn paths(outside: &Outside) {
    outside.write("tests/paths.rs", include_str!("outside/paths.rs"));
    // The store of the macro `test!` keeps nothing.
    let tests = outside.shell(outside.tests(), 101);
    assert!(tests.contains("1 passed; 1 failed") && tests.contains("were acknowledged"), "{tests}");
}
