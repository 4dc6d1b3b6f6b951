//! The run's side of `reenact enter`, which lets a user run shell commands on the machines of a replay.
//!
//! Simulated time stands still while the run waits for a line. The replay is exact up to the user's first command. The
//! plan continues after that, but its outcome does not count as a verdict.

use std::{
    io::{self, BufRead as _, BufReader, Write as _},
    os::unix::net::UnixStream,
    path::PathBuf,
};

use harness::{plan::Nanos, run::Failure};
use machine::cluster::{HostId, ProgramId};
use serde::{Deserialize, Serialize};

use super::World;
use crate::run::{
    components::{commands::client_shell_program, programs::Owner},
    state::{Phase, Stop},
};

/// The simulated time after which a command that the user entered is killed.
const COMMAND_TIMEOUT: Nanos = Nanos::secs(60);

/// Help text for the built-in directives of `reenact enter`, which are handled here instead of by a shell.
pub const DIRECTIVES_HELP: &str =
    "`:wait TIME` lets simulated time pass, `:on MACHINE` goes to another machine, and `exit` ends";

/// The arguments of `reenact enter`: on which machine, and at what point in the replay, the user wants to run commands.
#[derive(Clone, Serialize, Deserialize)]
pub struct EnterRequest {
    /// The Unix socket from which the run reads the user's lines, and to which it writes the output.
    pub socket: PathBuf,
    /// The name of the machine on which commands run. The `:on` directive changes it.
    pub machine: String,
    /// When to accept the first command, measured from the start of the fault phase. `None` means after the run ends.
    pub at_ns: Option<u64>,
    /// Whether to print a prompt before each line, as for a user at a terminal.
    pub has_prompt: bool,
}

/// The run's side of a `reenact enter` session. It exists from the start of the run, before the user's first line.
pub struct EnterSession {
    request: EnterRequest,
    socket: BufReader<UnixStream>,
    state: SessionState,
    /// Whether the script has finished, so that the simulation continues only for the user's commands.
    pub(super) has_run_ended: bool,
    /// Whether any of the user's lines has failed. This decides the exit status of `reenact enter`.
    has_failed: bool,
}

/// The condition that a `reenact enter` session waits for before it reads the user's next line.
#[derive(Clone, Copy)]
enum SessionState {
    /// The replay has not reached the time at which the user wants to enter.
    NotStarted,
    /// The simulation runs until this time, as after a `:wait` directive.
    Waiting { until_ns: u64 },
    /// The user's command is running, and is killed if it has not exited by the deadline.
    Running { program: ProgramId, deadline_ns: u64 },
}

/// The reason why a line that the user typed into `reenact enter` could not be executed.
#[derive(Debug, thiserror::Error)]
enum LineError {
    #[error(":wait: {0}")]
    InvalidDuration(<Nanos as std::str::FromStr>::Err),
    #[error("unknown `{0}`; {DIRECTIVES_HELP}")]
    UnknownDirective(String),
    #[error("there is no machine `{name}`; there are: {}", .names.join(", "))]
    UnknownMachine { name: String, names: Vec<String> },
    #[error("{0}")]
    Spawn(Stop),
}

impl EnterSession {
    /// Connects to the socket of the `reenact enter` process. Call this before the simulated machines are created,
    /// because they hide the socket's path.
    pub fn new(request: &EnterRequest) -> io::Result<Self> {
        let socket = BufReader::new(UnixStream::connect(&request.socket)?);
        Ok(Self {
            request: request.clone(),
            socket,
            state: SessionState::NotStarted,
            has_run_ended: false,
            has_failed: false,
        })
    }

    /// Reads and executes the user's lines until one of them needs simulated time to pass. Returns the simulated time
    /// by which this must be called again. The process exits when the user's input ends.
    fn process_lines(&mut self, world: &mut World<'_>) -> u64 {
        loop {
            let now_ns = world.run.now_ns();
            if let Some(until_ns) = self.busy_until(world, now_ns) {
                return until_ns;
            }

            self.state = SessionState::Waiting { until_ns: now_ns };
            world.cluster().forbid_restart();
            let line = self.read_line(world);
            if let Err(error) = self.execute_line(world, line.trim()) {
                self.report_error(&error.to_string());
            }
        }
    }

    /// Returns the simulated time until which the session is busy, or `None` if it is ready for the user's next line.
    /// If a command is running, this also forwards its output and enforces its timeout.
    fn busy_until(&mut self, world: &mut World<'_>, now_ns: u64) -> Option<u64> {
        match self.state {
            SessionState::NotStarted => {
                let start_ns = match self.request.at_ns {
                    Some(at_ns) if world.run.phase() >= Phase::Work => {
                        world.run.faults_began_ns().saturating_add(at_ns)
                    }
                    _ => u64::MAX,
                };
                (now_ns < start_ns && !self.has_run_ended).then_some(start_ns)
            }
            SessionState::Waiting { until_ns } => (now_ns < until_ns).then_some(until_ns),
            SessionState::Running { program, deadline_ns } => {
                self.send(&world.programs.take_output(program));
                if world.programs.has_exited(program) {
                    match world.programs.exit_code(program) {
                        Some(0) => {}
                        Some(status) => self.report_error(&format!("status {status}")),
                        None => self.report_error("a signal or a step of the plan has ended the command"),
                    }
                } else if now_ns < deadline_ns {
                    return Some(deadline_ns);
                } else {
                    world.run.cluster.kill_program(program);
                    self.report_error(&format!("the command has not ended within {COMMAND_TIMEOUT}, and is killed"));
                }
                None
            }
        }
    }

    /// Prompts the user of `reenact enter`, blocks until a line arrives, and returns it. On `exit` or at the end of the
    /// input, it exits the process instead, and tells the parent whether any line failed.
    fn read_line(&mut self, world: &mut World<'_>) -> String {
        // The zero byte tells `reenact enter` that the session has begun, so that it starts sending the input.
        self.send("\0");
        if self.request.has_prompt {
            let prompt = format!("{} at {}$ ", self.request.machine, format_time(world));
            self.send(&prompt);
        }

        let mut bytes = Vec::new();
        let has_line = self.socket.read_until(b'\n', &mut bytes).is_ok_and(|length| length > 0);
        let line = String::from_utf8_lossy(&bytes).into_owned();
        if !has_line || line.trim() == "exit" {
            // This sends the response to the parent process, and exits.
            machine::answer(&self.has_failed.to_string());
        }
        line
    }

    /// Executes a `:wait` or `:on` directive, or starts the line as a shell command on the current machine.
    fn execute_line(&mut self, world: &mut World<'_>, line: &str) -> Result<(), LineError> {
        let (first_word, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        let argument = rest.trim();
        match first_word {
            "" => {}
            ":wait" => {
                let duration = argument.parse::<Nanos>().map_err(LineError::InvalidDuration)?;
                self.state = SessionState::Waiting { until_ns: world.run.deadline_after(duration) };
            }
            ":on" => {
                find_machine(world, argument)?;
                argument.clone_into(&mut self.request.machine);
            }
            // A lone `:` is a shell command.
            word if word.len() > 1 && word.starts_with(':') => {
                return Err(LineError::UnknownDirective(word.to_owned()));
            }
            _ => {
                self.ensure_powered_on(world)?;
                let program = spawn_user_command(world, &self.request.machine, line)?;
                self.state = SessionState::Running { program, deadline_ns: world.run.deadline_after(COMMAND_TIMEOUT) };
            }
        }
        Ok(())
    }

    /// Powers on the current machine if it is off, without starting its server. The user can then inspect what survived
    /// on its disk.
    fn ensure_powered_on(&mut self, world: &mut World<'_>) -> Result<(), LineError> {
        let host = find_machine(world, &self.request.machine)?;
        let is_off = host < world.run.system.nodes.len() && world.servers.is_off(host);
        if is_off && world.run.cluster.wire.down.contains(&(host as HostId)) {
            world.run.cluster.power_on(host as HostId);
            let machine = &self.request.machine;
            self.send(&format!("[`{machine}` had no power; it gets power for your commands, without its program]\n"));
        }
        Ok(())
    }

    /// Shows the user an error message in brackets, and marks the session as failed.
    fn report_error(&mut self, message: &str) {
        self.has_failed = true;
        self.send(&format!("[{message}]\n"));
    }

    /// Writes text to the socket, for `reenact enter` to print.
    fn send(&mut self, text: &str) {
        // If the user has disconnected, the next read ends the session.
        let _ = self.socket.get_mut().write_all(text.as_bytes());
    }
}

/// Formats the simulated time since the fault phase began, such as `1.250s`, for the prompt and the messages of
/// `reenact enter`. Before that phase, it returns `set-up`.
fn format_time(world: &mut World<'_>) -> String {
    let seconds = (world.run.now_ns() - world.run.faults_began_ns()) as f64 / 1e9;
    if world.run.phase() < Phase::Work { "set-up".to_owned() } else { format!("{seconds:.3}s") }
}

/// Returns the index of the simulated machine with this name.
fn find_machine(world: &World<'_>, name: &str) -> Result<usize, LineError> {
    let names = world.run.machines.names();
    let index = names.iter().position(|candidate| candidate == name);
    index.ok_or_else(|| LineError::UnknownMachine { name: name.to_owned(), names: names.to_vec() })
}

/// Starts a shell command from `reenact enter` on the named machine. It runs with the same user ID and environment as
/// that machine's own test, server or client.
fn spawn_user_command(world: &mut World<'_>, machine: &str, line: &str) -> Result<ProgramId, LineError> {
    let host = find_machine(world, machine)?;
    if let Some((program, user)) = world.workloads().find_map(|workload| workload.enter_command(world, host, line)) {
        return world.spawn_as(host, user, Owner::Harness, &program).map_err(LineError::Spawn);
    }

    let node_count = world.run.system.nodes.len();
    let program = if host < node_count {
        world.servers.shell_program(&world.run, host, line)
    } else {
        // A `check` step may have left the client machines paused.
        world.run.cluster.pause(host as HostId, false);
        client_shell_program(&world.run.machines, line, host - node_count)
    };
    world.programs.spawn(&mut world.run, host, Owner::Harness, &program).map_err(LineError::Spawn)
}

/// Lets the `reenact enter` session execute the user's lines, if it is ready for them. Returns the simulated time by
/// which this must be called again, or `u64::MAX` if the run has no session.
pub fn poll(world: &mut World<'_>) -> u64 {
    let Some(mut session) = world.enter_session.take() else { return u64::MAX };
    let due_ns = session.process_lines(world);
    world.enter_session = Some(session);
    due_ns
}

/// Keeps the machines running for the user of `reenact enter` after the run has ended. `outcome` describes that end,
/// for example as `has passed`.
///
/// The process exits when the user is done, so this returns only if the simulation cannot continue. The result says
/// why.
pub fn serve_after_run(world: &mut World<'_>, outcome: &str) -> Failure {
    let message = format!("[the run {outcome} at {}]\n", format_time(world));
    if let Some(session) = &mut world.enter_session {
        session.has_run_ended = true;
        session.send(&message);
    }
    loop {
        if let Err(Stop::Failed(failure)) = world.run_until(u64::MAX, &|_| false) {
            return failure;
        }
    }
}
