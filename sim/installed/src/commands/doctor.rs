//! The `doctor` command, which checks whether this host can run system files, and says how to fix what is missing.
//!
//! It first probes each kernel feature that the simulated machines need. It then runs a small plan twice, to check
//! that runs work and are reproducible.

use harness::{
    Plan, RunOptions,
    cli::output,
    error::Refused,
    exit,
    plan::Vocabulary,
    verdict::{Class, Verdict},
};
use machine::needs;

use crate::{
    run::{self, test::baseline},
    spec::Installed,
};

/// The plan that `doctor` runs to try out the host. Its one machine loses power and restarts. The machine's command
/// uses a pipe, a child process and the disk.
const SMOKE_TEST_PLAN: &str = r#"
reenact = 1
scenario = "faults"
seed = "1"
system = '''
[node.machine]
command = "echo test | cat > file && exec sleep 1000"
[run]
time = "3s"
'''
steps = [{ at = "1s", do = "power-loss", node = "machine", down = "100ms" }]
"#;

/// Runs the `doctor` command: checks each requirement on the host, and prints the results. Returns exit status 0 if
/// runs work here.
pub fn check_host() -> Result<u8, Refused> {
    let (met_requirements, probe_result) = needs::try_all();
    for requirement in &met_requirements {
        output::print(&format!("ok       {requirement}\n"));
    }

    let result = probe_result.map_err(HostProblem::MissingRequirement).and_then(|()| run_smoke_test());
    if result.is_ok() {
        output::print(&check_overlays());
    }
    for difference in needs::differences() {
        output::print(&format!("warning  plans may run differently than elsewhere: {difference}\n"));
    }

    match result {
        Ok(()) => {
            output::print(
                "ok       a test run with a power loss gave the same trace twice\nThis host can run system files.\n",
            );
            Ok(exit::PASSED)
        }
        Err(problem) => {
            output::print(&format!("failed   {problem}\n"));
            Ok(exit::VOID)
        }
    }
}

/// Checks whether a test can replace a directory under the overlay mounts that protect the user's files, and returns
/// the line to print. Only `reenact test` needs that, so a problem is just a warning.
fn check_overlays() -> String {
    match baseline::can_replace_directories() {
        Ok(true) => "ok       overlays in which a test can replace directories\n".to_owned(),
        Ok(false) => format!("warning  `reenact test` cannot replace directories: {}\n", baseline::OVERLAY_REMEDY),
        Err(error) => format!("warning  `reenact test` cannot run a baseline: {error}\n"),
    }
}

/// The reason why runs do not work on this host.
#[derive(Debug, thiserror::Error)]
enum HostProblem {
    /// The host lacks or forbids a feature that runs need. The text names it, and says how to enable it.
    #[error("{0}")]
    MissingRequirement(String),
    #[error("cannot create a directory: {0}; set TMPDIR")]
    CreateTempDirectory(#[source] std::io::Error),
    #[error("a small test run failed: {}", .0.detail)]
    SmokeTestFailed(Box<Verdict>),
    #[error("a small test run was not reproducible; report this, with the output of `uname -a`")]
    NotReproducible,
}

/// Runs [`SMOKE_TEST_PLAN`] twice, and checks that it passes and that both runs are identical, judging by their trace
/// hashes.
fn run_smoke_test() -> Result<(), HostProblem> {
    let mut plan =
        Plan::<Installed>::parse(SMOKE_TEST_PLAN, &Vocabulary::of::<Installed>()).expect("the plan is valid");
    // Use an empty project directory, because the current one may be large, or inaccessible to this user.
    let directory = tempfile::tempdir().map_err(HostProblem::CreateTempDirectory)?;
    plan.setup.directory = directory.path().display().to_string();

    let first = run::run_plan(&plan, &RunOptions::default(), None);
    let second = run::run_plan(&plan, &RunOptions::default(), None);
    if first.verdict.class != Class::Pass {
        return Err(HostProblem::SmokeTestFailed(Box::new(first.verdict.clone())));
    }
    if first.trace_hash != second.trace_hash {
        return Err(HostProblem::NotReproducible);
    }
    Ok(())
}
