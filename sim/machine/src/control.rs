//! The isolated process in which a run happens: its start, its request and its answer.

use std::{
    io::{self, Write as _},
    process::{Command, ExitCode, Stdio},
};

use serde::{Serialize, de::DeserializeOwned};

use crate::{MachineError, Tried, isolate, needs};

/// The variable that tells a process of this program its part in a run.
pub const PART: &str = "REENACT_MACHINE";

/// The part of this process in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// None: a person or a test started it.
    Outside,
    /// It controls a machine. Its input is the job, its output the result.
    Control,
    /// It is a program on the machine.
    Program,
    /// It does the work of such a program on the real system, in its current folder.
    Native,
}

/// The part of this process.
pub fn role() -> Role {
    match std::env::var(PART).as_deref() {
        Ok("control") => Role::Control,
        Ok("program") => Role::Program,
        Ok("native") => Role::Native,
        _ => Role::Outside,
    }
}

/// Gives a process of this program its part.
pub fn set_role(command: &mut Command, role: Role) {
    match role {
        Role::Outside => command.env_remove(PART),
        Role::Control => command.env(PART, "control"),
        Role::Program => command.env(PART, "program"),
        Role::Native => command.env(PART, "native"),
    };
}

/// The line before the answer of an isolated process. The test harness of Rust prints lines of its
/// own.
const ANSWER: &str = "--- the answer of the machine ---\n";

/// Runs a job in an isolated process of this program, and returns its answer. There, [`role`]
/// returns [`Role::Control`], the job is the standard input, and [`answer`] ends the process.
pub fn run_isolated(job: &str, arguments: &[&str]) -> Result<String, MachineError> {
    let mut command = Command::new("/proc/self/exe");
    set_role(&mut command, Role::Control);
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped());
    isolate::isolate(&mut command);
    let mut child = command.spawn().map_err(refused)?;
    // If the process ends early, its exit status says more than the broken pipe.
    let _ = child.stdin.take().expect("it was just made").write_all(job.as_bytes());
    let output = child.wait_with_output().tried("read from the isolated process")?;
    let text = String::from_utf8_lossy(&output.stdout);
    match text.split_once(ANSWER) {
        Some((_, answer)) if output.status.success() => Ok(answer.to_owned()),
        _ => {
            let problem = io::Error::other(format!("it ended with {} and printed `{text}`", output.status));
            Err(MachineError { action: "the isolated process failed".to_owned(), source: problem })
        }
    }
}

/// The error for an isolated process that does not start.
pub(crate) fn refused(error: io::Error) -> MachineError {
    let source = needs::refusal().map_or(error, io::Error::other);
    MachineError { action: "cannot make namespaces".to_owned(), source }
}

/// Sends a request to an isolated process, and returns its answer. Both are JSON.
pub fn ask<T: DeserializeOwned>(request: &impl Serialize, arguments: &[&str]) -> Result<T, String> {
    let request = serde_json::to_string(request).expect("a request is plain data");
    let answer = run_isolated(&request, arguments).map_err(|error| error.to_string())?;
    serde_json::from_str(&answer).map_err(|error| format!("the isolated process answered `{answer}`: {error}"))
}

/// The `main` function of an isolated process: answers the request of [`ask`]. Returns only if there is none.
pub fn serve<Q: DeserializeOwned, A: Serialize>(work: impl FnOnce(Q) -> A) -> ExitCode {
    let Ok(request) = serde_json::from_reader(io::stdin().lock()) else { return ExitCode::FAILURE };
    answer(&serde_json::to_string(&work(request)).expect("an answer is plain data"))
}

/// Answers the job of an isolated process, and ends the process.
pub fn answer(text: &str) -> ! {
    let written = io::stdout().write_all(format!("\n{ANSWER}{text}").as_bytes()).and_then(|()| io::stdout().flush());
    std::process::exit(written.is_err().into())
}
