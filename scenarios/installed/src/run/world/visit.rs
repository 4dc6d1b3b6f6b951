//! Lets a user run commands on the machines of a replay. Simulated time stands still while the run waits for a line.
//!
//! The run is unchanged until the first command. Afterwards the plan goes on, but its end is no verdict.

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
    core::{Phase, Stop},
    parts::{commands::of_client, programs::Owner},
};

/// The simulated time after which a command is killed.
const COMMAND_MAX: Nanos = Nanos::secs(60);

/// The lines that are no commands.
pub const ORDERS: &str =
    "`:wait TIME` lets simulated time pass, `:on MACHINE` goes to another machine, and `exit` ends";

/// The request of the command `enter`: the machine and the time at which a user wants to run commands.
#[derive(Clone, Serialize, Deserialize)]
pub struct Wish {
    /// The socket with the user's lines. It gets the output.
    pub socket: PathBuf,
    pub machine: String,
    /// The time since the first step. Without one, the visit begins at the end of the run.
    pub at_ns: Option<u64>,
    pub has_prompt: bool,
}

/// The state of the command `enter` inside a run. It exists from the start of the run, before the user's first line.
pub struct Visit {
    wish: Wish,
    user: BufReader<UnixStream>,
    state: State,
    /// Whether the run has ended, so that only the visit lets time pass.
    pub is_after_the_end: bool,
    has_failed: bool,
}

#[derive(Clone, Copy)]
enum State {
    Expected,
    /// Simulated time passes until this time.
    Waiting(u64),
    /// A command runs, at most until this time.
    Running(ProgramId, u64),
}

/// A line of the user that cannot be carried out.
#[derive(Debug, thiserror::Error)]
enum OrderError {
    #[error(":wait: {0}")]
    Time(<Nanos as std::str::FromStr>::Err),
    #[error("unknown `{0}`; {ORDERS}")]
    Unknown(String),
    #[error("there is no machine `{name}`; there are: {}", .names.join(", "))]
    NoMachine { name: String, names: Vec<String> },
    #[error("{0}")]
    Start(Stop),
}

impl Visit {
    /// Connects to the user. The machines hide the socket, so this comes first.
    pub fn new(wish: &Wish) -> io::Result<Self> {
        let user = BufReader::new(UnixStream::connect(&wish.socket)?);
        Ok(Self { wish: wish.clone(), user, state: State::Expected, is_after_the_end: false, has_failed: false })
    }

    /// Does what is due. Returns the time of the next look. The process ends with the user's input.
    fn go_on(&mut self, world: &mut World<'_>) -> u64 {
        loop {
            let now_ns = world.core.now_ns();
            match self.state {
                State::Expected => {
                    let at_ns = self.wish.at_ns.filter(|_| world.core.phase() >= Phase::Work);
                    let due_ns = at_ns.map_or(u64::MAX, |at_ns| world.core.began_ns().saturating_add(at_ns));
                    if now_ns < due_ns && !self.is_after_the_end {
                        return due_ns;
                    }
                }
                State::Waiting(until_ns) if now_ns < until_ns => return until_ns,
                State::Waiting(_) => {}
                State::Running(id, until_ns) => {
                    self.say(&world.programs.take_output(id));
                    match (world.programs.has_ended(id), world.programs.status(id)) {
                        (true, Some(0)) => {}
                        (true, Some(status)) => self.complain(&format!("status {status}")),
                        (true, None) => self.complain("a signal or a step of the plan has ended the command"),
                        (false, _) if now_ns < until_ns => return until_ns,
                        (false, _) => {
                            world.core.cluster.kill_program(id);
                            self.complain(&format!("the command has not ended within {COMMAND_MAX}, and is killed"));
                        }
                    }
                }
            }
            self.state = State::Waiting(now_ns);
            let line = self.next_line(world);
            if let Err(error) = self.obey(world, line.trim()) {
                self.complain(&error.to_string());
            }
        }
    }

    fn next_line(&mut self, world: &mut World<'_>) -> String {
        // The zero byte tells the other side that the visit has begun.
        self.say("\0");
        if self.wish.has_prompt {
            self.say(&format!("{} at {}$ ", self.wish.machine.clone(), time(world)));
        }
        let mut line = Vec::new();
        let has_line = self.user.read_until(b'\n', &mut line).is_ok_and(|length| length > 0);
        let line = String::from_utf8_lossy(&line).into_owned();
        if !has_line || line.trim() == "exit" {
            machine::answer(&self.has_failed.to_string());
        }
        line
    }

    fn obey(&mut self, world: &mut World<'_>, line: &str) -> Result<(), OrderError> {
        match line.split_once(char::is_whitespace).map_or((line, ""), |(word, rest)| (word, rest.trim())) {
            ("", _) => {}
            (":wait", time) => {
                let time = time.parse::<Nanos>().map_err(OrderError::Time)?;
                self.state = State::Waiting(world.core.after(time));
            }
            (":on", name) => {
                host(world, name)?;
                name.clone_into(&mut self.wish.machine);
            }
            (word, _) if word.len() > 1 && word.starts_with(':') => return Err(OrderError::Unknown(word.to_owned())),
            _ => {
                self.give_power(world)?;
                self.state = State::Running(start(world, &self.wish.machine, line)?, world.core.after(COMMAND_MAX));
            }
        }
        Ok(())
    }

    /// Switches on a machine that has no power, so that the user can see what its disk has kept.
    fn give_power(&mut self, world: &mut World<'_>) -> Result<(), OrderError> {
        let host = host(world, &self.wish.machine)?;
        let is_off = host < world.core.system.nodes.len() && world.servers.is_off(host);
        if is_off && world.core.cluster.wire.down.contains(&(host as HostId)) {
            world.core.cluster.power_on(host as HostId);
            let machine = self.wish.machine.clone();
            self.say(&format!("[`{machine}` had no power; it gets power for your commands, without its program]\n"));
        }
        Ok(())
    }

    fn complain(&mut self, text: &str) {
        self.has_failed = true;
        self.say(&format!("[{text}]\n"));
    }

    fn say(&mut self, text: &str) {
        // If the user has gone, the next read ends the visit.
        let _ = self.user.get_mut().write_all(text.as_bytes());
    }
}

fn time(world: &mut World<'_>) -> String {
    let seconds = (world.core.now_ns() - world.core.began_ns()) as f64 / 1e9;
    if world.core.phase() < Phase::Work { "set-up".to_owned() } else { format!("{seconds:.3}s") }
}

fn host(world: &World<'_>, name: &str) -> Result<usize, OrderError> {
    let names = world.core.machines.names();
    let unknown = || OrderError::NoMachine { name: name.to_owned(), names: names.to_vec() };
    names.iter().position(|known| known == name).ok_or_else(unknown)
}

/// Starts a command with the user and the variables of the machine's own program.
fn start(world: &mut World<'_>, machine: &str, line: &str) -> Result<ProgramId, OrderError> {
    let host = host(world, machine)?;
    let nodes = world.core.system.nodes.len();
    let program = match host.checked_sub(nodes) {
        _ if let Some((program, user)) = world.workloads().find_map(|workload| workload.shell(world, host, line)) => {
            return world.run_as(host, user, Owner::Harness, &program).map_err(OrderError::Start);
        }
        None => world.servers.command(&world.core, host, line),
        Some(client) => {
            // A check may have left the clients standing.
            world.core.cluster.pause(host as HostId, false);
            of_client(&world.core.machines, line, client)
        }
    };
    world.programs.run(&mut world.core, host, Owner::Harness, &program).map_err(OrderError::Start)
}

/// Carries out the lines of `enter` that are due, if the run has a user. Returns the time at which to call it again.
pub fn serve(world: &mut World<'_>) -> u64 {
    let Some(mut visit) = world.visit.take() else { return u64::MAX };
    let due_ns = visit.go_on(world);
    world.visit = Some(visit);
    due_ns
}

/// Lets the user of `enter` go on after the end of the run, which `how` describes. Returns only if the simulation
/// cannot go on.
pub fn stay(world: &mut World<'_>, how: &str) -> Failure {
    let text = format!("[the run {how} at {}]\n", time(world));
    if let Some(visit) = &mut world.visit {
        visit.is_after_the_end = true;
        visit.say(&text);
    }
    loop {
        if let Err(Stop::Failed(failure)) = world.go_on(u64::MAX, &|_| false) {
            return failure;
        }
    }
}
