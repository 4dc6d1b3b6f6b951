//! The parts of `Cluster::test` that both simulators share.

use std::{
    cell::Cell,
    ffi::OsString,
    io::Write as _,
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
};

use serde_json::Value;

/// With this many random plans, a declaration that no run has exercised keeps the test from passing.
pub const SEEDS: &str = "1..200";

thread_local! {
    /// The number of simulations that this test has started.
    static STARTED: Cell<usize> = const { Cell::new(0) };
}

/// Returns the seeds that the user chose instead of the default.
pub fn chosen_seeds() -> Option<OsString> {
    std::env::var_os("REENACT_SEEDS").filter(|seeds| !seeds.is_empty())
}

/// One call of `test` or `test_command`.
#[derive(Debug)]
pub struct Simulation {
    /// The name of the test, with its modules.
    pub test: String,
    /// The number of simulations that the test starts before this one.
    pub earlier: usize,
}

impl Simulation {
    /// Returns the simulation that the current test starts now.
    #[track_caller]
    pub fn next() -> Self {
        let thread = std::thread::current();
        let Some(name) = thread.name().filter(|name| *name != "main") else {
            panic!("this is not the thread of a `#[test]`; call `test` directly in one, or call `main` in a program");
        };
        Self { test: name.to_owned(), earlier: STARTED.replace(STARTED.get() + 1) }
    }

    /// Returns the directory for its failures: `reenact/PACKAGE/TEST` in cargo's target directory.
    pub fn directory(&self, workspace: &Workspace) -> PathBuf {
        let number = if self.earlier == 0 { String::new() } else { format!("-{}", self.earlier) };
        let package = std::env::var_os("CARGO_PKG_NAME").unwrap_or_default();
        workspace.target.join("reenact").join(package).join(self.test.replace("::", "-") + &number)
    }

    /// Prints the output of a passing test, and the parts of it that only the `other` command runs.
    pub fn print_summary(&self, simulator: &str, output: &str, (other, left_out): (&str, &[String])) {
        let mut text = format!("\n{}, on {simulator}:\n{output}", self.test);
        text.extend(left_out.iter().map(|part| format!("only with `{other}`: {part}\n")));
        // The test runner captures only `print!`.
        let _ = std::io::stdout().write_all(text.as_bytes());
    }
}

/// The workspace of the cargo that runs this test.
#[derive(Debug)]
pub struct Workspace {
    /// The target directory, or `target` without a cargo.
    pub target: PathBuf,
    /// The names of its libraries and programs.
    pub crates: Vec<String>,
}

impl Workspace {
    /// Asks cargo.
    pub fn read() -> Self {
        let ask = |cargo| {
            let output = Command::new(cargo).args(["metadata", "--no-deps", "--format-version=1"]).output().ok()?;
            serde_json::from_slice::<Value>(&output.stdout).ok()
        };
        let metadata = std::env::var_os("CARGO").and_then(ask).unwrap_or_default();
        let is_product = |target: &&Value| ["lib", "rlib", "bin"].map(Value::from).contains(&target["kind"][0]);
        let targets = items(&metadata["packages"]).flat_map(|package| items(&package["targets"]));
        let mut crates: Vec<String> =
            targets.filter(is_product).filter_map(|target| Some(target["name"].as_str()?.replace('-', "_"))).collect();
        crates.sort();
        crates.dedup();
        Self { target: metadata["target_directory"].as_str().unwrap_or("target").into(), crates }
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// How a command must end.
#[derive(Clone, Copy, Debug)]
pub struct Expectation<'a> {
    /// Its exit status.
    pub status: u8,
    /// A part of its output.
    pub text: &'a str,
}

impl Expectation<'_> {
    /// The command passes.
    pub const PASS: Self = Self { status: 0, text: "" };

    /// Keeps an expected failure out of GitHub's job summary.
    pub fn prepare(self, command: &mut Command) -> &mut Command {
        if self.status == 0 { command } else { command.env_remove("GITHUB_STEP_SUMMARY") }
    }

    /// Panics unless the command with these arguments has ended as expected.
    pub fn check(self, arguments: &[OsString], status: ExitStatus, output: &str) {
        let (line, expected) = (arguments.join(" ".as_ref()), self.status);
        let line = line.display();
        assert!(
            status.code() == Some(expected.into()),
            "`{line}` ended with {status}, instead of {expected}:\n{output}"
        );
        assert!(output.contains(self.text), "`{line}` did not print `{}`:\n{output}", self.text);
    }
}

/// The plans in one directory of `Cluster::regressions`.
#[derive(Debug)]
pub struct KeptPlans {
    /// The paths to replay.
    pub arguments: Vec<OsString>,
    /// A description of each plan of the other simulator.
    pub left_out: Vec<String>,
}

impl KeptPlans {
    /// Finds the plans for real processes, or those for madsim. `replay` reports a missing or empty directory.
    pub fn find(directory: &Path, is_for_processes: bool) -> Self {
        let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).into_os_string();
        let is_own = |path: &PathBuf| {
            let text = std::fs::read_to_string(path).unwrap_or_default();
            text.lines().any(|line| line.starts_with("tests = \"installed\"")) == is_for_processes
        };
        let (own, others): (Vec<_>, Vec<_>) = toml_files(directory).into_iter().partition(is_own);
        Self {
            arguments: if others.is_empty() {
                vec![absolute(directory)]
            } else {
                own.iter().map(|it| absolute(it)).collect()
            },
            left_out: others.iter().map(|path| format!("the plan {}", path.display())).collect(),
        }
    }
}

fn toml_files(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> = std::fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path()).collect();
    paths.sort();
    let expand = |path: PathBuf| match path.is_dir() && !path.is_symlink() {
        true => toml_files(&path),
        false => Vec::from_iter(path.extension().is_some_and(|it| it.eq_ignore_ascii_case("toml")).then_some(path)),
    };
    paths.into_iter().flat_map(expand).collect()
}
