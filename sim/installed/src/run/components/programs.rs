//! Starts every program of a run, buffers its output, and keeps its exit status.
//!
//! The output of servers and clients is passed on line by line. The output of a command that the harness runs for its
//! result, such as a `ready` command, is kept until the harness collects that result.

use std::{
    collections::{BTreeMap, BTreeSet},
    process::ExitStatus,
};

use harness::plan::Nanos;
use machine::{
    Program,
    cluster::{HostId, ProgramId},
};

use super::{
    containers::Containers,
    forks::{ForkServers, Launch},
};
use crate::run::state::{CommandError, OutputTail, RunState, Stop, fail};

/// The part of the run that a program belongs to, which decides where its output and its exit are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The program is the server on this node.
    Server(usize),
    /// The program is a workload's client, to which the run may send requests.
    Client(ClientId),
    /// The program belongs to the workload with this name, but is not one of its clients. The user's own test is an
    /// example.
    Workload(&'static str),
    /// The program is a command, such as a `ready` command, whose whole output and exit status Reenact collects when it
    /// exits.
    Harness,
}

impl Owner {
    /// Returns the role of one of this owner's programs, from which its random streams derive. A server, a client or a
    /// test keeps its role if its command is edited. Other commands have only their text to tell them apart.
    fn role(self, program: &Program) -> String {
        match (self, &program.arguments[..]) {
            (Self::Server(_), _) => "server".to_owned(),
            (Self::Client(ClientId { workload, position }), _) => format!("client {position} of {workload}"),
            (Self::Workload(name), _) => format!("workload {name}"),
            (Self::Harness, [option, script]) if option == "-c" => format!("command {script}"),
            (Self::Harness, _) => "command".to_owned(),
        }
    }
}

/// Identifies a client program among those of all workloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientId {
    /// The name of the client's workload.
    pub workload: &'static str,
    /// The index of the client among those of its workload.
    pub position: usize,
}

/// All programs that a run has started on its machines, including those that have exited.
pub struct Programs {
    started: BTreeMap<ProgramId, StartedProgram>,
    containers: Containers,
    fork_servers: ForkServers,
    /// The system calls that programs tried to make, but that the simulated machine does not implement.
    unsupported_calls: BTreeSet<String>,
    /// The arguments of the [`Owner::Harness`] commands that have succeeded. If one of them fails later, the system
    /// file is not to blame.
    succeeded_commands: BTreeSet<Vec<String>>,
}

/// A program that the run started, with the output that has not been passed on yet.
struct StartedProgram {
    owner: Owner,
    /// The simulated machine on which the program runs.
    host: usize,
    /// The program's arguments, before any changes for a container image or a fork server.
    arguments: Vec<String>,
    /// The buffered text of standard output and of standard error. That is everything for [`Owner::Harness`], and
    /// otherwise only the last, incomplete line.
    buffers: [String; 2],
    /// `None` until the program's first process exits.
    exit_status: Option<ExitStatus>,
    /// Whether the program is a local admin command, which gets failed calls and the stop signal as a server does.
    is_tested_command: bool,
    /// Whether a step made a system call of this command fail.
    has_failed_call: bool,
}

/// Whether `status` is one with which a shell reports that a command is not executable (126) or not found (127).
pub fn is_command_not_found(status: ExitStatus) -> bool {
    matches!(status.code(), Some(126 | 127))
}

/// Stops the run without a verdict, because a command in the system file cannot be started. `command` describes which
/// one, and `output` is the error that the shell printed. The message suggests a fix.
pub fn fail_command_not_found<T>(command: &str, output: &str) -> Result<T, Stop> {
    let remedy = if output.contains("/disk/") {
        "`~` is /disk on every machine, and the folder of the system file is /here"
    } else if output.contains("target/") {
        "build the program first, and name it as in /here/target/debug/NAME, also from a subdirectory of the project"
    } else {
        "name the program with its path, or add its folder to `PATH` with the key `env`"
    };
    fail("commands", format!("{command} cannot be started: {output}; {remedy}"))
}

impl Programs {
    pub fn new(containers: Containers) -> Self {
        Self {
            started: BTreeMap::new(),
            containers,
            fork_servers: ForkServers::default(),
            unsupported_calls: BTreeSet::new(),
            succeeded_commands: BTreeSet::new(),
        }
    }

    /// Returns the container images that are installed on the machines.
    pub fn containers(&mut self) -> &mut Containers {
        &mut self.containers
    }

    /// Whether the machine runs its programs in a container image.
    pub fn has_image(&self, host: usize) -> bool {
        self.containers.has_image(host)
    }

    /// Starts a program on the machine `host`, as the user that the system file gives that machine. It does not wait.
    pub fn spawn(
        &mut self,
        run: &mut RunState<'_>,
        host: usize,
        owner: Owner,
        program: &Program,
    ) -> Result<ProgramId, Stop> {
        let login = run.system.nodes.get(host).map_or(&run.system.client.login, |node| &node.login);
        self.spawn_as(run, (host, login.user), owner, program)
    }

    /// Starts a program on the machine `host` with the user id `user`, inside the machine's container image if it has
    /// one. It does not wait.
    pub fn spawn_as(
        &mut self,
        run: &mut RunState<'_>,
        (host, user): (usize, u32),
        owner: Owner,
        program: &Program,
    ) -> Result<ProgramId, Stop> {
        let new_record = |owner| StartedProgram {
            owner,
            host,
            arguments: program.arguments.clone(),
            buffers: Default::default(),
            exit_status: None,
            is_tested_command: false,
            has_failed_call: false,
        };

        let is_server = owner == Owner::Server(host);
        let mut prepared = self.containers.prepare_program(run, host, is_server, program)?;
        let launch =
            if self.has_image(host) { Launch::Direct } else { self.fork_servers.try_fork(run, host, &mut prepared)? };
        if let Launch::WithNewServer(fork_server) = launch {
            self.started.insert(fork_server, new_record(Owner::Harness));
        }

        let id = match launch {
            Launch::Forked(id) => id,
            Launch::Direct | Launch::WithNewServer(_) => {
                run.cluster.set_next_role(&owner.role(program));
                let started = run.cluster.start_as(host as HostId, &prepared, user);
                started.map_err(|error| self.containers.start_error(run, host, &prepared, error))?
            }
        };
        // These programs print the values that the checkers compare.
        if matches!(owner, Owner::Harness | Owner::Client(_)) {
            run.cluster.keep_output_bytes(id);
        }
        self.started.insert(id, new_record(owner));
        Ok(id)
    }

    /// Returns the ids of all programs that the run has started, including those that have exited.
    pub fn ids(&self) -> Vec<ProgramId> {
        self.started.keys().copied().collect()
    }

    /// Returns whether a program is a server, a client or a command, and the simulated machine on which it was started.
    pub fn owner_and_host(&self, id: ProgramId) -> (Owner, usize) {
        let started = &self.started[&id];
        (started.owner, started.host)
    }

    /// Returns whether a program is a server, a client or a command, or `None` if the run has no record of it.
    pub fn owner(&self, id: ProgramId) -> Option<Owner> {
        self.started.get(&id).map(|started| started.owner)
    }

    /// Marks a program as a local admin command, which gets failed calls and the stop signal as a server does.
    pub fn mark_tested_command(&mut self, id: ProgramId) {
        self.started.get_mut(&id).expect("the run has started it").is_tested_command = true;
    }

    /// Whether a program is a local admin command that faults apply to.
    pub fn is_tested_command(&self, id: ProgramId) -> bool {
        self.started[&id].is_tested_command
    }

    /// Returns the local admin commands that are running on a node, and that faults apply to.
    pub fn tested_commands(&self, node: usize) -> impl Iterator<Item = ProgramId> {
        self.started
            .iter()
            .filter(move |(_, started)| {
                started.is_tested_command && started.host == node && started.exit_status.is_none()
            })
            .map(|(id, _)| *id)
    }

    /// Notes that a step made a system call of a local admin command fail.
    pub fn note_failed_call(&mut self, id: ProgramId) {
        self.started.get_mut(&id).expect("the run has started it").has_failed_call = true;
    }

    /// Whether a step made a system call of this local admin command fail.
    pub fn has_failed_call(&self, id: ProgramId) -> bool {
        self.started[&id].has_failed_call
    }

    /// Returns the index of a client program among the clients of its workload. Panics if the program is not a client.
    pub fn client_position(&self, id: ProgramId) -> usize {
        match self.started[&id].owner {
            Owner::Client(client) => client.position,
            _ => unreachable!("the workload starts only clients"),
        }
    }

    /// Whether the program's first process has exited or was killed.
    pub fn has_exited(&self, id: ProgramId) -> bool {
        self.started[&id].exit_status.is_some()
    }

    /// Returns how the program's first process exited, or `None` if it is still running.
    pub fn exit_status(&self, id: ProgramId) -> Option<ExitStatus> {
        self.started[&id].exit_status
    }

    /// Returns a program's exit code, or `None` if it is still running or a signal killed it.
    pub fn exit_code(&self, id: ProgramId) -> Option<i32> {
        self.started[&id].exit_status?.code()
    }

    /// Returns the signal that killed a program, if any.
    pub fn exit_signal(&self, id: ProgramId) -> Option<i32> {
        std::os::unix::process::ExitStatusExt::signal(&self.started[&id].exit_status?)
    }

    /// Returns the result of a background command, as `take_result` does, if it has exited or `deadline_ns` has come.
    /// Returns `None` while it may keep running.
    pub fn poll_result(
        &mut self,
        run: &mut RunState<'_>,
        id: ProgramId,
        deadline_ns: u64,
    ) -> Result<Option<Result<String, CommandError>>, Stop> {
        if !self.has_exited(id) && run.now_ns() < deadline_ns {
            return Ok(None);
        }
        self.take_result(run, id, None).map(Some)
    }

    /// Returns the standard output of a command that the harness started, or the reason why it failed. A command that
    /// is still running is killed. `limit` is how long the caller waited, or `None` for a background command.
    ///
    /// If the shell cannot start a command that has never succeeded, the run stops without a verdict.
    pub fn take_result(
        &mut self,
        run: &mut RunState<'_>,
        id: ProgramId,
        limit: Option<Nanos>,
    ) -> Result<Result<String, CommandError>, Stop> {
        let started = self.started.get_mut(&id).expect("it was just started");
        let [stdout, stderr] = std::mem::take(&mut started.buffers);
        let tail = || OutputTail::new(&format!("{stdout}\n{stderr}"));
        match started.exit_status {
            None => {
                run.cluster.kill_program(id);
                Ok(Err(match limit {
                    Some(limit) => CommandError::TimedOut { limit, output: tail() },
                    None => CommandError::MissedDeadline(tail()),
                }))
            }
            Some(status) if status.success() => {
                self.succeeded_commands.insert(started.arguments.clone());
                Ok(Ok(stdout))
            }
            Some(status)
                if is_command_not_found(status)
                    && !started.has_failed_call
                    && !self.succeeded_commands.contains(&started.arguments) =>
            {
                fail_command_not_found("a command", &tail().to_string())
            }
            Some(_) => Ok(Err(CommandError::Failed(tail()))),
        }
    }

    /// Removes and returns what an [`Owner::Harness`] command has printed since the last call: first its standard
    /// output, then its standard error.
    pub fn take_output(&mut self, id: ProgramId) -> String {
        std::mem::take(&mut self.started.get_mut(&id).expect("the run has started it").buffers).concat()
    }

    /// Adds `text` to a program's standard output (`stream` 0) or standard error (1).
    ///
    /// Returns the lines that are now complete, without the final newline. If there are none, this returns the number
    /// of buffered bytes as `Err`, which is not a failure. It always does that for an [`Owner::Harness`] command, whose
    /// whole output is kept.
    pub fn buffer_output(&mut self, id: ProgramId, stream: usize, text: &str) -> Result<String, usize> {
        let started = self.started.get_mut(&id).expect("the run has started it");
        let buffer = &mut started.buffers[stream];
        if started.owner != Owner::Harness
            && let Some((complete, partial)) = text.rsplit_once('\n')
        {
            return Ok(std::mem::replace(buffer, partial.to_owned()) + complete);
        }
        buffer.push_str(text);
        Err(buffer.len())
    }

    /// Whether a program's standard output (`stream` 0) or standard error (1) ends in a line without a newline. This is
    /// never true for an [`Owner::Harness`] command, whose output is not split into lines.
    pub fn has_partial_line(&self, id: ProgramId, stream: usize) -> bool {
        let started = &self.started[&id];
        started.owner != Owner::Harness && !started.buffers[stream].is_empty()
    }

    /// Records the status with which a program's first process exited.
    pub fn note_exit(&mut self, id: ProgramId, status: ExitStatus) {
        self.started.get_mut(&id).expect("the run has started it").exit_status = Some(status);
    }

    /// Notes that a program made a system call that the simulated machine does not implement. Returns true the first
    /// time that any program makes this call.
    pub fn note_unsupported_call(&mut self, call: &str) -> bool {
        self.unsupported_calls.insert(call.to_owned())
    }
}
