//! Builds and runs programs that users might write, in an empty directory outside this repository.
//!
//! The guides' programs are compiled against the libraries that the workspace has built, if those suffice. The nightly
//! tests build them as users do, with the newest dependencies, which can start failing without a new commit.

#[path = "outside/libraries.rs"]
mod libraries;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// The folders of the crates that other systems depend on.
const CRATES: [(&str, &str); 2] = [("reenact", "sim/reenact"), ("reenact-storage", "sim/storage")];

/// The address of this repository in the guide.
const ADDRESS: &str = "git = \"URL\"";

/// The arguments that make the binary of the test `simulate` serve as the command line.
const AS_COMMAND_LINE: &str = "--exact --nocapture -q --test-threads=1 -- simulate reenact";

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
#[ignore = "night: it compiles the newest dependencies"]
fn cargo_builds_the_server_of_the_guide() {
    server(Build::Cargo);
}

#[test]
#[ignore = "night: it compiles the newest dependencies"]
fn cargo_builds_the_tokio_service_of_the_guide() {
    let outside = Outside::new(Build::Cargo);
    let first = guide();
    let page = fs::read_to_string(repository().join("docs/tokio.md")).expect("the repository has this page");
    let aliases = files(&first).filter(|(path, _)| path.starts_with(".cargo"));
    aliases.chain(files(&page)).for_each(|(path, text)| outside.write(path, text));
    let command = "cargo reenact run --seeds 1..50";
    assert_shows(&page, command, &outside.shell(command, 0));
    outside.shell("cargo reenact determinism --seeds 1..20", 0);
    outside.shell("cargo check", 0);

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
fn cargo_builds_the_adapter_of_the_guide_that_finds_the_bugs_of_sled() {
    let outside = adapter(Build::Cargo);
    let page = fs::read_to_string(repository().join("docs/storage.md")).expect("the repository has this page");
    let program = page.split("```").find_map(|block| block.strip_prefix("rust\n"));
    outside.write("src/main.rs", program.expect("the page has an adapter"));
    for (scenario, failure) in [("kill", "Read corrupted data"), ("ext4", "were acknowledged, but only")] {
        let found = outside.shell(&format!("cargo run -- run {scenario} --seeds 1..8"), 1);
        assert!(found.contains(failure), "{found}");
    }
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

/// Checks that a command has printed the lines that a page shows for it.
fn assert_shows(page: &str, command: &str, output: &str) {
    let (_, rest) = page.split_once(&format!("$ {command}\n")).expect("the page has the command");
    for line in rest.lines().take_while(|line| *line != "```").filter(|line| !line.contains('…')) {
        assert!(output.contains(line), "`{command}` does not print `{line}`:\n{output}");
    }
}

/// Checks that the commands in the report of a failure of `checker` work when they are copied.
fn assert_commands_work(outside: &Outside, report: &str, checker: &str) {
    for (title, status) in [("Reproduce: ", 1), ("Shrink: ", 0)] {
        let line = report.lines().find_map(|line| line.strip_prefix(title));
        let output = outside.shell(line.unwrap_or_else(|| panic!("`{title}` is missing in:\n{report}")).trim(), status);
        assert!(output.contains(checker) || output.contains("Reproduce: "), "{output}");
    }
}

/// Returns a crate with the dependencies of an adapter for sled.
fn adapter(build: Build) -> Outside {
    let outside = Outside::new(build);
    let package = "[package]\nname = \"adapter\"\nedition = \"2024\"\n";
    outside
        .write("Cargo.toml", &format!("{package}[dependencies]\nreenact-storage = {{ {ADDRESS} }}\nsled = \"0.34\"\n"));
    outside
}

#[test]
fn the_test_macro_fails_for_a_store_that_keeps_nothing() {
    let outside = adapter(Build::Workspace);
    outside.write("tests/forgetful.rs", include_str!("outside/forgetful.rs"));
    libraries::compile(outside.0.path(), &["--test", "tests/forgetful.rs", "-o", "forgetful"]);
    let tests = outside.shell("./forgetful", 101);
    assert!(tests.contains("0 passed; 1 failed") && tests.contains("were acknowledged"), "{tests}");
}
