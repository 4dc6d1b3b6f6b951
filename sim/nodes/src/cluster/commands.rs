//! Runs the command line for a cluster, as a program's `main` or from a `#[test]`.
//!
//! A test starts its own binary again with only itself selected, and that process serves as the command line. So a
//! simulation shares no global state with other tests, and the commands in a report work as printed.

use std::{
    ffi::OsString,
    io::Write as _,
    panic::Location,
    process::{ExitCode, Stdio},
    sync::atomic::Ordering::Relaxed,
};

use cluster::{
    Definition, Entry, Simulator, mistakes,
    test::{self, Expectation, KeptPlans, Runner, Simulation},
};
use env::event::Facts;
use harness::{
    cli, exit,
    invocation::{self, SelectedTest},
    sources::{self, StaleBinary},
};

use super::{
    support,
    system::{self, Declared},
    unserved::IS_SERVING,
};
use crate::entropy;

/// The simulator that runs nodes as tasks on madsim.
#[derive(Debug)]
pub struct Tasks;

impl Simulator for Tasks {
    fn start<F: Facts>(cluster: Definition<F>, entry: Entry<'_>) -> ExitCode {
        match entry {
            Entry::Main => return command_line(cluster, "main"),
            Entry::Test => run_in_child(cluster, None),
            Entry::TestCommand { arguments, status, text } => {
                run_in_child(cluster, Some((arguments, Expectation { status, text })));
            }
        }
        ExitCode::SUCCESS
    }
}

/// `test` is the name of the function that runs the cluster.
#[track_caller]
fn command_line<F: Facts>(mut cluster: Definition<F>, test: &str) -> ExitCode {
    entropy::set_variables();
    let test_name = format!("{}: {}: {test}", cluster.crate_name, Location::caller().file());
    let checked = mistakes::check(&cluster).and_then(|()| support::check_groups(&cluster)).and_then(|()| {
        support::remove_programs(&mut cluster);
        system::install(cluster, test_name);
        support::check_scenarios::<F>()
    });
    match checked {
        Ok(()) => cli::main::<Declared<F>>(),
        Err(mistake) => {
            let _ = writeln!(std::io::stderr(), "error: cannot test the cluster: {mistake}");
            ExitCode::from(exit::USAGE)
        }
    }
}

/// `command` has the arguments of `Cluster::test_command`.
#[track_caller]
fn run_in_child<F: Facts>(mut cluster: Definition<F>, command: Option<(&str, Expectation<'_>)>) {
    let simulation = Simulation::next();
    let Simulation { test: name, earlier } = &simulation;
    let selection = SelectedTest { name: name.clone(), earlier: *earlier };
    match SelectedTest::current() {
        // The commands of one test may share their plans, but two calls of `test` have different clusters.
        Some(selected) if selected == selection && *earlier > 0 && command.is_none() => {
            serve(cluster, &format!("{name} {}", earlier + 1))
        }
        Some(selected) if selected == selection => serve(cluster, name),
        // The process is meant for a later simulation. Unwinding would fail the test, so this one just ends.
        Some(_) => return,
        None => {}
    }

    let workspace = test::Workspace::read();
    let listed = std::env::current_exe().and_then(|binary| workspace.list_test_sources(&binary));
    listed.unwrap_or_else(|error| panic!("cannot list the sources of this test beside its binary: {error}"));
    let run = |mut arguments: Vec<OsString>, expectation: Expectation<'_>| {
        if arguments.first().is_some_and(|command| command == "run" || command == "replay")
            && !arguments.contains(&"--out".into())
        {
            arguments.extend(["--out".into(), simulation.directory(&workspace).into()]);
        }
        let output = selection
            .command()
            .and_then(|mut command| expectation.prepare(&mut command).args(&arguments).stdin(Stdio::null()).output());
        let output = output.unwrap_or_else(|error| panic!("cannot start this test's binary again: {error}"));
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let Some((_, text)) = text.split_once(SERVING) else {
            panic!(
                "the test `{name}` did not reach this simulation when it ran alone; call it on the test's own thread, and unconditionally\n{text}"
            );
        };
        expectation.check(&arguments, output.status, text);
        text.to_owned()
    };
    if let Some((arguments, expectation)) = command {
        run(arguments.split_whitespace().map(OsString::from).collect(), expectation);
        return;
    }

    let mut left_out = support::remove_programs(&mut cluster);
    let mut summary = String::new();
    for directory in &cluster.regressions {
        let plans = KeptPlans::find(directory, Runner::Madsim).unwrap_or_else(|mistake| panic!("{mistake}"));
        left_out.extend(plans.left_out);
        if !plans.arguments.is_empty() {
            summary += &run([vec!["replay".into(), "--present".into()], plans.arguments].concat(), Expectation::PASS);
        }
    }
    let seeds = test::chosen_seeds().unwrap_or(test::SEEDS.into());
    summary += &run(vec!["run".into(), "--fail-fast".into(), "--seeds".into(), seeds], Expectation::PASS);
    simulation.print_summary("madsim", &summary, ("cargo test", &left_out));
}

/// Serves as the command line, and exits.
#[track_caller]
fn serve<F: Facts>(cluster: Definition<F>, test: &str) -> ! {
    IS_SERVING.store(true, Relaxed);
    invocation::follow_parent();
    cli::output::print(SERVING);
    if let Err(stale) = require_current_build() {
        let _ = writeln!(std::io::stderr(), "error: {stale}");
        std::process::exit(exit::USAGE.into());
    }
    let code = command_line(cluster, test);
    std::process::exit((0..=u8::MAX).find(|status| ExitCode::from(*status) == code).unwrap_or(exit::VOID).into())
}

/// Reports print commands with the path of the test's binary, which cargo does not rebuild for them.
#[expect(clippy::disallowed_methods, reason = "no simulation has begun")]
fn require_current_build() -> Result<(), StaleBinary> {
    let is_command = !harness::pool::worker::is_worker() && std::env::var_os("CARGO_MANIFEST_DIR").is_none();
    let binary = std::env::current_exe().ok().filter(|_| is_command);
    binary.map_or(Ok(()), |binary| sources::require_listed_current(&binary))
}

/// The line after which the command's output begins. Without it, status 0 would only mean that no test matched.
const SERVING: &str = "reenact:\n";
