//! The `enter` command, which replays a plan up to a given time, and runs the user's commands on its machines.
//!
//! The replay runs in an isolated process, whose standard input and output already carry the run's request and result.
//! So this command listens on a Unix socket, and relays the user's lines and their output through it. The other end is
//! in `run/world/enter`.
//!
//! The user's commands change the run, so Reenact bases no verdict on anything that happens after them.

use std::{
    io::{self, IsTerminal as _, Read, Write as _},
    net::Shutdown,
    os::unix::net::{UnixListener, UnixStream},
    path::PathBuf,
    thread,
};

use anyhow::anyhow;
use harness::{
    cli::{input, output},
    error::Refused,
    exit,
    plan::{Nanos, Vocabulary},
    pool::disks,
};

use crate::{
    run::{self, enter},
    spec::{Installed, machines::Machines},
};

/// The byte that the run sends when it is ready to read a line from the user. It is not part of the output.
const READY_BYTE: u8 = 0;

/// The text that `enter --help` prints below the options.
const AFTER_HELP: &str = "\
Each line of the input is a command for the shell of the machine. Simulated time passes only while a command runs.
`:wait TIME` lets time pass, and `:on MACHINE` goes to another machine. Commands get no input and no terminal.

Exit status:
  0    every command succeeded
  1    a command failed
  2    usage error, or a plan that cannot be read
  3    the simulation cannot continue";

/// Arguments of `enter`.
#[derive(clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct Args {
    /// The plan
    #[arg(value_name = "FILE.toml")]
    file: PathBuf,
    /// The machine [default: the first one of the system file]
    machine: Option<String>,
    /// The time since the first step, as in reports and logs [default: the failure, or the end of the run]
    #[arg(long, value_name = "TIME")]
    at: Option<Nanos>,
    /// Runs this command instead of reading standard input; repeatable
    #[arg(short, long, value_name = "LINE")]
    command: Vec<String>,
}

impl Args {
    /// Runs the `enter` command: replays the plan, and runs the user's commands on its machines. Returns the exit
    /// status.
    pub fn enter(self) -> anyhow::Result<u8> {
        let plan = input::plan_file::<Installed>(&self.file, &Vocabulary::of::<Installed>())?;
        let names = Machines::new(&plan).names().to_vec();
        let machine = self.machine.unwrap_or_else(|| names[0].clone());
        if !names.contains(&machine) {
            let problem = format!("there is no machine `{machine}`; there are: {}", names.join(", "));
            return Err(Refused(format!("{}: {problem}", self.file.display())).into());
        }
        if self.command.iter().any(|line| line.trim_end().contains('\n')) {
            return Err(Refused("--command takes one line; join the lines with `;`".to_owned()).into());
        }

        let has_prompt = self.command.is_empty() && io::stdin().is_terminal();
        if has_prompt {
            output::print(&format!("Replaying the plan. Each line is a command; {}.\n", enter::DIRECTIVES_HELP));
        }

        let socket_directory = disks::private_directory()?;
        let request = enter::EnterRequest {
            socket: socket_directory.path().join("user"),
            machine,
            at_ns: self.at.map(|at| at.0),
            has_prompt,
        };
        let listener = UnixListener::bind(&request.socket)?;
        let relay_thread = thread::spawn(move || relay(&listener, &self.command));

        // The message already includes its source, which `anyhow` would print a second time.
        let has_failed = run::enter(&plan, &request).map_err(|error| anyhow!("{error}"))?;
        relay_thread.join().expect("the thread does not panic")?;
        Ok(if has_failed { exit::VIOLATION } else { exit::PASSED })
    }
}

/// Connects the user's terminal to the process that replays the plan. Accepts that process's connection, and copies its
/// output to standard output until it disconnects. Once it is ready, sends it the `commands`, or standard input if
/// there are none.
///
/// If the programs refuse to run as root, the first run disconnects before it gets ready, and a second run as an
/// ordinary user connects in its place.
fn relay(listener: &UnixListener, commands: &[String]) -> io::Result<()> {
    let mut is_sending = false;
    let mut buffer = [0; 4096];
    while !is_sending {
        let (mut connection, _) = listener.accept()?;
        // An error counts as the end of the output, because the read fails if the run leaves lines unread after `exit`.
        while let Ok(length @ 1..) = connection.read(&mut buffer) {
            let received = &buffer[..length];
            if !is_sending && received.contains(&READY_BYTE) {
                is_sending = true;
                spawn_input_sender(connection.try_clone()?, commands);
            }

            let mut stdout = io::stdout().lock();
            for part in received.split(|byte| *byte == READY_BYTE) {
                stdout.write_all(part)?;
            }
            stdout.flush()?;
        }
    }
    Ok(())
}

/// Starts a thread that sends the `--command` lines to the run, or standard input if there are none. The thread then
/// shuts down the writing side of the socket, which ends the session.
fn spawn_input_sender(mut connection: UnixStream, commands: &[String]) {
    let lines = io::Cursor::new(commands.join("\n"));
    let mut input: Box<dyn Read + Send> = if commands.is_empty() { Box::new(io::stdin()) } else { Box::new(lines) };
    thread::spawn(move || {
        // Ignore errors, because the run may end before the input does.
        let _ = io::copy(&mut input, &mut connection);
        connection.shutdown(Shutdown::Write)
    });
}
