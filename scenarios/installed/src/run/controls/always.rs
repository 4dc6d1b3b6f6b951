//! Finds out why a test fails with every seed: by its own fault, or because the simulation lacks something.
//!
//! The experiments are runs without delays, and one run on the real kernel. That one has the same copy of the project,
//! and a network without a way out.

use std::{
    thread,
    time::{Duration, Instant},
};

use harness::{
    Plan, RunOptions,
    any::AnyPlan,
    cli::{interrupt, test::Always},
    result::RunResult,
    verdict::Class,
};
use machine::native::RealKernel;

use super::blame::without_faults;
use crate::{
    run::{Job, Purpose, RunError, used::Notes, workloads},
    spec::{Installed, machines::Machines, test::MACHINE},
};

/// The number of seeds that run without delays, to show that the test can pass.
const CALM_SEEDS: u64 = 3;

/// The longest time for the run on the real kernel, and the time between two looks at it.
const REAL_TIME_MAX: Duration = Duration::from_secs(120);
const LOOK: Duration = Duration::from_millis(20);

/// Messages about things that neither the simulation nor the run on the real kernel has.
const OF_ISOLATION: [(&[&str], &str); 3] = [
    (
        &[
            "name or service not known",
            "failure in name resolution",
            "no such host",
            "network is unreachable",
            "enotfound",
            "eai_again",
        ],
        "the simulated network has no way to other hosts; start that server in the test, or leave the case out",
    ),
    (
        &["docker.sock", "docker daemon"],
        "the machine has no Docker; let `test compose.yaml -- COMMAND` start the containers",
    ),
    (
        &["read-only file system"],
        "it can write only to `$HOME`, new paths in /tmp, and its project, except for files of over 32 MiB",
    ),
];

/// The status and the message of a shell that has not found a program.
const NOT_FOUND: i32 = 127;
const OF_SHELL: [(&[&str], &str); 1] = [(
    &["not found", "no such file"],
    "so it cannot start a program; correct its name, or add its directory to `PATH`",
)];

/// Messages about differences from Linux.
const OF_KERNEL: [(&[&str], &str); 3] = [
    (&["pty", "/dev/ptmx", "/dev/tty"], "the machine has no terminals"),
    (&["operation not permitted"], "the machine refuses `mount`, `unshare`, raw sockets and similar calls"),
    (
        &["function not implemented", "operation not supported"],
        "the machine refuses some calls, such as those of io_uring",
    ),
];

/// Finds out why a test without a system has failed with every seed. `plan` and `result` are those of one failing run.
pub fn diagnose(plan: &AnyPlan, result: &RunResult) -> Always {
    let plan: &Plan<Installed> = &plan.typed();
    let calm = |number: u64| Plan { seed: plan.seed.wrapping_add(number), ..without_faults(plan) };
    let passes =
        |plan: Plan<Installed>| crate::run::outside(&plan, &RunOptions::default(), None).verdict.class == Class::Pass;
    if (0..CALM_SEEDS).map(calm).any(passes) {
        return Always::CanPass;
    }
    let notes = Notes::of(result).test.unwrap_or_default();
    let cause = |table: &[(&[&str], &str)]| {
        let of_line = |line: &String| {
            let has_message =
                |messages: &[&str]| messages.iter().any(|message| has_words(&line.to_lowercase(), message));
            let (_, cause) = table.iter().find(|(messages, _)| has_message(messages))?;
            Some(format!("it prints `{}`, and {cause}", line.trim()))
        };
        notes.lines.iter().rev().find_map(of_line)
    };
    let exit_status = result.about().and_then(|about| about.exit_status);
    if let Some(cause) = cause(&OF_SHELL).filter(|_| exit_status == Some(NOT_FOUND)) {
        return Always::Lacks(cause);
    }
    if let Some(cause) = cause(&OF_ISOLATION) {
        return Always::Lacks(cause);
    }
    let job = Job::new(plan, Purpose::TestRealKernel, false, None);
    match job.ask::<Result<bool, RunError>>(plan, &RunOptions::default()).flatten() {
        Ok(false) => Always::Fails,
        Ok(true) => {
            let calls = Vec::from_iter(notes.missing.iter().map(|call| format!("`{call}`"))).join(", ");
            let missing = (!calls.is_empty()).then(|| format!("the machine does not have the system call {calls}"));
            let cause = missing.or_else(|| cause(&OF_KERNEL));
            cause.map_or(Always::OnlySimulated, |cause| Always::Lacks(format!("it passes on the real kernel; {cause}")))
        }
        Err(_) if interrupt::happened() => Always::Unknown("the command was interrupted".to_owned()),
        Err(why) => Always::Unknown(why.to_string()),
    }
}

/// Whether a text has these words, and not only a longer word such as `empty` for `pty`.
fn has_words(text: &str, words: &str) -> bool {
    text.match_indices(words)
        .any(|(at, _)| !words.starts_with(char::is_alphabetic) || !text[..at].ends_with(char::is_alphabetic))
}

/// Runs the test on the real kernel, in this isolated process. Returns whether it passes.
pub fn on_real_kernel(plan: &Plan<Installed>, job: &Job) -> Result<bool, RunError> {
    let test = plan.setup.lone_test().ok_or(RunError::NoTest)?;
    let line = job.compiled.clone().unwrap_or_else(|| Ok(test.line.clone())).map_err(RunError::Compile)?;
    let workspace = workloads::test::state::workspace(&plan.setup, test, &line)?;
    let started = RealKernel::new(&[MACHINE.to_owned()], &plan.setup.here()).and_then(|kernel| {
        let directory = kernel.add_workspace(workspace)?;
        kernel.start(MACHINE, &workloads::test::state::program(&Machines::new(plan), &directory, &line))
    });
    let mut child = started?;
    let ends = Instant::now() + REAL_TIME_MAX.min(test.timeout.duration());
    while Instant::now() < ends {
        match child.try_wait()? {
            Some(status) => return Ok(status.success()),
            None => thread::sleep(LOOK),
        }
    }
    match test.timeout.duration() <= REAL_TIME_MAX {
        true => Ok(false),
        false => Err(RunError::TooLongOnRealKernel { seconds: REAL_TIME_MAX.as_secs() }),
    }
}
