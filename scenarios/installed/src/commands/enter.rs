//! `enter`: replays a plan up to a time, and runs the user's commands on its machines.
//!
//! The run is in an isolated process, whose input and output carry its request and its answer. So a socket connects it
//! to the user.

use std::{
    io::{self, IsTerminal as _, Read, Write as _},
    net::Shutdown,
    os::unix::net::{UnixListener, UnixStream},
    path::PathBuf,
    thread,
};

use anyhow::anyhow;
use harness::{
    cli::{exit, input, output},
    plan::{Nanos, Vocabulary},
};

use crate::{
    run::{self, visit},
    spec::{Installed, machines::Machines},
};

const HELP: &str = "\
Each line of the input is a command for the shell of the machine. Simulated time passes only while a command runs.
`:wait TIME` lets time pass, and `:on MACHINE` goes to another machine. Commands get no input and no terminal.

Exit status:
  0    every command succeeded
  1    a command failed
  2    usage error, or a plan that cannot be read
  3    the simulation cannot continue";

/// Arguments of `enter`.
#[derive(clap::Args)]
#[command(after_help = HELP)]
#[non_exhaustive]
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
    /// Runs the plan and the commands.
    pub fn enter(self) -> anyhow::Result<u8> {
        let plan = input::plan_file::<Installed>(&self.file, &Vocabulary::of::<Installed>())?;
        let names = Machines::new(&plan).names().to_vec();
        let machine = self.machine.unwrap_or_else(|| names[0].clone());
        if !names.contains(&machine) {
            let problem = format!("there is no machine `{machine}`; there are: {}", names.join(", "));
            return Err(input::Refused(format!("{}: {problem}", self.file.display())).into());
        }
        if self.command.iter().any(|line| line.trim_end().contains('\n')) {
            return Err(input::Refused("--command takes one line; join the lines with `;`".to_owned()).into());
        }
        let has_prompt = self.command.is_empty() && io::stdin().is_terminal();
        if has_prompt {
            output::print(&format!("Replaying the plan. Each line is a command; {}.\n", visit::ORDERS));
        }
        let folder = tempfile::tempdir()?;
        let wish =
            visit::Wish { socket: folder.path().join("user"), machine, at_ns: self.at.map(|at| at.0), has_prompt };
        let listener = UnixListener::bind(&wish.socket)?;
        let user = thread::spawn(move || talk(&listener, &self.command));
        // The message already includes its source, which `anyhow` would print a second time.
        let has_failed = run::visit(&plan, &wish).map_err(|error| anyhow!("{error}"))?;
        user.join().expect("the thread does not panic")?;
        Ok(if has_failed { exit::VIOLATION } else { exit::PASSED })
    }
}

/// Prints the output of the run, and sends it the user's lines when it asks for them. A run as root may end without
/// asking, and the next run then connects anew.
fn talk(listener: &UnixListener, commands: &[String]) -> io::Result<()> {
    let mut has_begun = false;
    let mut bytes = [0; 4096];
    while !has_begun {
        let mut run = listener.accept()?.0;
        // If lines are left after `exit`, the end of the run is an error.
        while let Ok(length @ 1..) = run.read(&mut bytes) {
            if !has_begun && bytes[..length].contains(&0) {
                has_begun = true;
                send(run.try_clone()?, commands);
            }
            let mut out = io::stdout().lock();
            bytes[..length].split(|byte| *byte == 0).try_for_each(|part| out.write_all(part))?;
            out.flush()?;
        }
    }
    Ok(())
}

fn send(mut run: UnixStream, commands: &[String]) {
    let lines = io::Cursor::new(commands.join("\n"));
    let mut input: Box<dyn Read + Send> = if commands.is_empty() { Box::new(io::stdin()) } else { Box::new(lines) };
    thread::spawn(move || {
        // The run may end before the input does.
        let _ = io::copy(&mut input, &mut run);
        run.shutdown(Shutdown::Write)
    });
}
