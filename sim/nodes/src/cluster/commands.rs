//! Runs the command line for a cluster, as a program's `main` or from a `#[test]`.
//!
//! A test starts its own binary again with only itself selected, and that process serves as the command line. So a
//! simulation shares no global state with other tests, and the commands in a report work as printed.

use std::{
    cell::Cell,
    ffi::OsString,
    io::Write as _,
    panic::Location,
    path::PathBuf,
    process::{ExitCode, Stdio},
    sync::atomic::Ordering::Relaxed,
};

use cluster::{Definition, Entry, Simulator};
use env::event::Facts;
use harness::{
    cli, exit,
    invocation::{self, SelectedTest},
};

use super::{
    mistakes,
    system::{self, Declared},
    unserved::IS_SERVING,
};
use crate::entropy;

/// The variable that replaces the seeds of a test.
const SEEDS_VARIABLE: &str = "REENACT_SEEDS";

/// With this many random plans, a declaration that no run has exercised keeps the test from passing.
const SEEDS: &str = "1..200";

/// The variable with GitHub's job summary, in which an expected failure has no place.
const JOB_SUMMARY_VARIABLE: &str = "GITHUB_STEP_SUMMARY";

thread_local! {
    /// The number of simulations that this test has started.
    static STARTED: Cell<usize> = const { Cell::new(0) };
}

/// The simulator that runs nodes as tasks on madsim.
#[derive(Debug)]
pub struct Tasks;

impl Simulator for Tasks {
    fn start<F: Facts>(cluster: Definition<F>, entry: Entry<'_>) -> ExitCode {
        match entry {
            Entry::Main => return command_line(cluster, "main"),
            Entry::Test => run_in_child(test_commands(&cluster.regressions), cluster, None),
            Entry::TestCommand { arguments, status, text } => {
                let arguments = arguments.split_whitespace().map(OsString::from).collect();
                run_in_child(vec![arguments], cluster, Some((status, text)));
            }
        }
        ExitCode::SUCCESS
    }
}

/// `test` is the name of the function that runs the cluster.
#[track_caller]
fn command_line<F: Facts>(cluster: Definition<F>, test: &str) -> ExitCode {
    entropy::set_variables();
    let test_name = format!("{}: {}: {test}", cluster.crate_name, Location::caller().file());
    let checked = mistakes::check(&cluster).and_then(|()| {
        system::install(cluster, test_name);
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

fn test_commands(regressions: &[PathBuf]) -> Vec<Vec<OsString>> {
    #[expect(clippy::disallowed_methods, reason = "no simulation runs in this process")]
    let chosen = std::env::var_os(SEEDS_VARIABLE).filter(|seeds| !seeds.is_empty());
    let mut commands: Vec<Vec<OsString>> = Vec::new();
    for directory in regressions {
        let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.clone());
        commands.push(vec!["replay".into(), "--present".into(), directory.into()]);
    }
    commands.push(vec!["run".into(), "--fail-fast".into(), "--seeds".into(), chosen.unwrap_or(SEEDS.into())]);
    commands
}

/// `expectation` has the status and the text of `Cluster::test_command`.
#[track_caller]
fn run_in_child<F: Facts>(commands: Vec<Vec<OsString>>, cluster: Definition<F>, expectation: Option<(u8, &str)>) {
    let (status, expected) = expectation.unwrap_or((exit::PASSED, ""));
    let thread = std::thread::current();
    let Some(name) = thread.name().filter(|name| *name != "main") else {
        panic!("this is not the thread of a `#[test]`; call `test` directly in one, or call `main` in a program");
    };
    let test = SelectedTest { name: name.to_owned(), earlier: STARTED.replace(STARTED.get() + 1) };
    match SelectedTest::current() {
        // The commands of one test may share their plans, but two calls of `test` have different clusters.
        Some(selected) if selected == test && test.earlier > 0 && expectation.is_none() => {
            serve(cluster, &format!("{name} {}", test.earlier + 1))
        }
        Some(selected) if selected == test => serve(cluster, name),
        // The process is meant for a later simulation. Unwinding would fail the test, so this one just ends.
        Some(_) => return,
        None => {}
    }

    for mut arguments in commands {
        if arguments.first().is_some_and(|command| command == "run") && !arguments.contains(&"--out".into()) {
            arguments.extend(["--out".into(), output_directory(&test).into()]);
        }
        let output = test.command().and_then(|mut command| {
            if status != exit::PASSED {
                command.env_remove(JOB_SUMMARY_VARIABLE);
            }
            command.args(&arguments).stdin(Stdio::null()).output()
        });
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
        if expectation.is_none() {
            // The test runner captures only `print!`.
            cli::output::print(&format!("\n{name}:\n{text}"));
        }
    }
}

/// Serves as the command line, and exits.
#[track_caller]
fn serve<F: Facts>(cluster: Definition<F>, test: &str) -> ! {
    IS_SERVING.store(true, Relaxed);
    invocation::follow_parent();
    cli::output::print(SERVING);
    let code = command_line(cluster, test);
    std::process::exit((0..=u8::MAX).find(|status| ExitCode::from(*status) == code).unwrap_or(exit::VOID).into())
}

/// The line after which the command's output begins. Without it, status 0 would only mean that no test matched.
const SERVING: &str = "reenact:\n";

/// Returns the directory for a test's failures: `reenact/PACKAGE/TEST` in cargo's target directory.
fn output_directory(test: &SelectedTest) -> PathBuf {
    let number = if test.earlier == 0 { String::new() } else { format!("-{}", test.earlier) };
    #[expect(clippy::disallowed_methods, reason = "no simulation runs in this process")]
    let package = std::env::var_os("CARGO_PKG_NAME").unwrap_or_default();
    invocation::target_directory().join("reenact").join(package).join(test.name.replace("::", "-") + &number)
}
