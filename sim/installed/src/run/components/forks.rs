//! Starts the Python scripts of clients and of admin commands by forking an interpreter that has already imported their
//! libraries.
//!
//! A run has dozens of such commands, and each start of Python costs as much real time as simulating a cluster for a
//! second. So a machine's first script runs through `fork.py`, which stays behind as a *fork server* for later scripts.
//! This works only for plain commands such as `python3 etcd.py compact`. Anything else needs the shell.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Write as _},
};

use machine::{
    HERE, Program,
    cluster::{HostId, ProgramId},
};

use crate::{
    run::state::{RunState, Stop, fail},
    spec::knobs,
};

/// The directory that contains `fork.py`, and one file of requests for each fork server.
const FORKS_DIR: &str = "/machine/forks";

/// The Python processes that stay running to fork later scripts, which saves the cost of starting Python. They are
/// keyed by machine and by interpreter command, such as `python3 -S`.
#[derive(Default)]
pub struct ForkServers(BTreeMap<(usize, String), ForkServer>);

/// A Python process that forks a child for each script that it is asked to run.
struct ForkServer {
    program: ProgramId,
    /// The file to which the run appends one line of JSON for each script to run.
    requests: File,
}

/// Whether a Python fork server has started a program, or the caller must start it.
pub enum Launch {
    /// No fork server is involved. The caller must start the program as usual.
    Direct,
    /// A fork server is starting the program, under this id.
    Forked(ProgramId),
    /// The caller must start the program. Its command was rewritten to leave behind a fork server with this id.
    WithNewServer(ProgramId),
}

impl ForkServers {
    /// Hands `program` to the machine's fork server if it is a plain Python script that does not run on a node, and the
    /// plan allows forking. A fork is much cheaper than starting Python again. If there is no such server yet, this
    /// rewrites `program` to create one. The result says whether the caller must still start the program. The machine
    /// must not have a container image.
    pub fn try_fork(&mut self, run: &mut RunState<'_>, host: usize, program: &mut Program) -> Result<Launch, Stop> {
        let is_node = run.machines.nodes().contains(&host);
        if is_node || !program.input.is_empty() || !run.plan.knobs.get(knobs::FORKS) {
            return Ok(Launch::Direct);
        }
        // The program is `sh -c SCRIPT`, and the scripts of clients begin with this `cd`.
        let command = program.arguments.get(1).and_then(|script| script.strip_prefix(&format!("cd {HERE}; ")));
        let Some((python, arguments)) = command.and_then(parse_script_command) else { return Ok(Launch::Direct) };

        if let Some(server) = self.0.get_mut(&(host, python.clone())) {
            // No program runs during this function, so the server can be woken before the request is written.
            if !run.cluster.wake_fork(server.program) {
                return Ok(Launch::Direct);
            }
            let id = run.cluster.expect_fork(host as HostId);
            let request = serde_json::json!([id, arguments, program.variables()]).to_string() + "\n";
            server.requests.write_all(request.as_bytes()).or_else(fail_to_write)?;
            return Ok(Launch::Forked(id));
        }

        let server = run.cluster.expect_fork(host as HostId);
        let path = format!("{FORKS_DIR}/{server}");
        let requests = create_server_files(&path).or_else(fail_to_write)?;
        self.0.insert((host, python.clone()), ForkServer { program: server, requests });
        program.arguments[1] =
            format!("cd {HERE}; {python} {FORKS_DIR}/fork.py {server} {path} {}", arguments.join(" "));
        Ok(Launch::WithNewServer(server))
    }
}

/// Writes `fork.py`, and creates the empty file from which a new fork server reads its requests.
fn create_server_files(requests_path: &str) -> io::Result<File> {
    fs::create_dir_all(FORKS_DIR)?;
    fs::write(format!("{FORKS_DIR}/fork.py"), include_str!("fork.py"))?;
    File::create(requests_path)
}

/// Stops the run without a verdict, because a fork server's file cannot be written.
fn fail_to_write<T>(error: io::Error) -> Result<T, Stop> {
    fail("files", format!("cannot write to {FORKS_DIR}: {error}"))
}

/// Splits a command such as `python3 -S a.py --dump` into the interpreter command, and the script with its arguments.
/// Returns `None` if the command needs a shell, passes Python an option other than `-S`, or runs anything else.
fn parse_script_command(command: &str) -> Option<(String, Vec<String>)> {
    let is_plain = command.trim().chars().all(|c| c.is_ascii_alphanumeric() || " -_./".contains(c));
    let words: Vec<String> = command.split_whitespace().map(str::to_owned).collect();
    let interpreter_words = if words.get(1)? == "-S" { 2 } else { 1 };
    let (python, arguments) = words.split_at_checked(interpreter_words)?;

    let is_python = python[0].rsplit('/').next()?.starts_with("python3");
    let is_script = arguments.first().is_some_and(|name| name.ends_with(".py") && !name.starts_with('-'));
    (is_plain && is_python && is_script).then(|| (python.join(" "), arguments.to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_script_commands_are_forked() {
        let expected = ("/usr/bin/python3 -S".to_owned(), vec!["a.py".to_owned(), "--dump".to_owned()]);
        assert_eq!(parse_script_command("/usr/bin/python3 -S a.py --dump\n"), Some(expected));
        for other in ["python3", "python3 -S", "python3 -u a.py", "python3 a.py $NODE", "python3 a.py\nls", "sh a.py"] {
            assert_eq!(parse_script_command(other), None, "{other}");
        }
    }
}
