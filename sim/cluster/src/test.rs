//! The parts of `Cluster::test` that both simulators share.

mod kept_plans;
mod workspace;

use std::{
    cell::Cell,
    ffi::OsString,
    io::Write as _,
    path::PathBuf,
    process::{Command, ExitStatus},
};

pub use self::{
    kept_plans::{KeptPlans, Runner},
    workspace::Workspace,
};

/// The seeds of a default test.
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
