//! Runs the command line for a cluster, as a program's `main` or from a `#[test]`.
//!
//! A test starts its own binary again with only itself selected, and that process serves as the command line. So a
//! simulation shares no global state with other tests, and the commands in a report work as printed.

use std::{
    cell::Cell,
    ffi::OsString,
    io::Write as _,
    path::{Path, PathBuf},
    process::{ExitCode, Stdio},
};

use env::event::Facts;
use harness::{cli, exit, invocation::SelectedTest};

use super::{
    Cluster, mistakes,
    system::{self, Declared},
};

/// The variable that replaces the seeds of a test.
const SEEDS_VARIABLE: &str = "REENACT_SEEDS";

/// With this many runs, an invariant that has checked nothing keeps the test from passing.
const SEEDS: &str = "1..200";

thread_local! {
    /// The number of simulations that this test has started.
    static STARTED: Cell<usize> = const { Cell::new(0) };
}

impl<F: Facts> Cluster<F> {
    /// Runs Reenact's command line for this cluster. Call it from `main`.
    pub fn main(self) -> ExitCode {
        let checked = mistakes::check(&self).and_then(|()| {
            system::install(self);
            mistakes::check_scenarios::<F>()
        });
        match checked {
            Ok(()) => cli::main::<Declared<F>>(),
            Err(mistake) => {
                let _ = writeln!(std::io::stderr(), "error: cannot test the cluster: {mistake}");
                ExitCode::from(exit::USAGE)
            }
        }
    }

    /// Replays the [kept plans](Cluster::regressions), then runs 200 seeds of each scenario and of random plans. Call
    /// it from a `#[test]`. `REENACT_SEEDS=1..5000` selects other seeds.
    ///
    /// # Panics
    /// If a run fails, or if the runs prove nothing. The message has the command that reproduces the failure.
    #[track_caller]
    pub fn test(self) {
        #[expect(clippy::disallowed_methods, reason = "no simulation runs in this process")]
        let chosen = std::env::var_os(SEEDS_VARIABLE).filter(|seeds| !seeds.is_empty());
        let mut commands: Vec<Vec<OsString>> = Vec::new();
        if let Some(directory) = &self.regressions {
            let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.clone());
            commands.push(vec!["replay".into(), "--present".into(), directory.into()]);
        }
        commands.push(vec!["run".into(), "--fail-fast".into(), "--seeds".into(), chosen.unwrap_or(SEEDS.into())]);
        self.run_in_child(commands, exit::PASSED, "");
    }

    /// Runs one command in a `#[test]`, such as `run --defect no-sync`. Spaces separate the arguments.
    ///
    /// # Panics
    /// If the exit status is not `status`, or the output lacks `text`. A violation gives 1, and prints its fingerprint.
    #[track_caller]
    pub fn test_command(self, arguments: &str, status: u8, text: &str) {
        self.run_in_child(vec![arguments.split_whitespace().map(OsString::from).collect()], status, text);
    }

    #[track_caller]
    fn run_in_child(self, commands: Vec<Vec<OsString>>, status: u8, expected: &str) {
        let thread = std::thread::current();
        let Some(name) = thread.name().filter(|name| *name != "main") else {
            panic!("this is not the thread of a `#[test]`; call `test` directly in one, or call `main` in a program");
        };
        let test = SelectedTest { name: name.to_owned(), earlier: STARTED.replace(STARTED.get() + 1) };
        match SelectedTest::current() {
            Some(selected) if selected == test => self.serve(),
            // The process is meant for a later simulation. Unwinding would fail the test, so this one just ends.
            Some(_) => return,
            None => {}
        }

        for mut arguments in commands {
            if arguments.first().is_some_and(|command| command == "run") && !arguments.contains(&"--out".into()) {
                arguments.extend(["--out".into(), output_directory(&test).into()]);
            }
            let output = test.command().and_then(|mut it| it.args(&arguments).stdin(Stdio::null()).output());
            let output = output.unwrap_or_else(|error| panic!("cannot start this test's binary again: {error}"));
            let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            let Some((_, text)) = text.split_once(SERVING) else {
                panic!(
                    "the test `{name}` did not reach this simulation when it ran alone; call it on the test's own thread, and unconditionally\n{text}"
                );
            };
            let line = arguments.join(" ".as_ref());
            assert!(
                output.status.code() == Some(status.into()),
                "`{}` ended with {}, instead of {status}:\n{text}",
                line.display(),
                output.status,
            );
            assert!(text.contains(expected), "`{}` did not print `{expected}`:\n{text}", line.display());
        }
    }

    /// Serves as the command line, and exits.
    fn serve(self) -> ! {
        cli::output::print(SERVING);
        let code = self.main();
        std::process::exit((0..=u8::MAX).find(|status| ExitCode::from(*status) == code).unwrap_or(exit::VOID).into())
    }
}

/// The line after which the command's output begins. Without it, status 0 would only mean that no test matched.
const SERVING: &str = "reenact:\n";

/// Returns the directory for a test's failures: `reenact/TEST` in cargo's target directory.
fn output_directory(test: &SelectedTest) -> PathBuf {
    let program = std::env::current_exe().unwrap_or_default();
    let is_of_cargo = program.parent().is_some_and(|directory| directory.ends_with("deps"));
    let target = program.ancestors().nth(3).filter(|_| is_of_cargo).unwrap_or(Path::new("target"));
    let number = if test.earlier == 0 { String::new() } else { format!("-{}", test.earlier) };
    target.join("reenact").join(test.name.replace("::", "-") + &number)
}
