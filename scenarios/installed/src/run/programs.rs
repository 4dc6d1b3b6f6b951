//! The programs that a run has started. Their output and their ends go to their owners.

use std::{
    collections::{BTreeMap, BTreeSet},
    process::ExitStatus,
};

use harness::plan::Nanos;
use machine::{
    Program,
    cluster::{Event, Happened, HostId, ProgramId},
};

use super::{Stop, World};
use crate::last_words;

/// The result of a command or an operation. The error has its last words.
pub type Reply<T> = Result<T, String>;

/// The one whose program it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// A machine of the system.
    Server(usize),
    /// A client, by its position.
    Client(usize),
    /// A worker of the workload, by its position.
    Worker(usize),
    /// The test template.
    Command,
    /// The harness, which waits for the result.
    Harness,
}

/// All programs.
#[derive(Default)]
pub struct Programs {
    started: BTreeMap<ProgramId, Started>,
    /// Calls of programs that the machine does not have.
    missing: BTreeSet<String>,
}

struct Started {
    owner: Owner,
    host: usize,
    /// The unfinished line of standard output, and that of standard error. If the harness waits for the program,
    /// all of both.
    texts: [String; 2],
    ended: Option<ExitStatus>,
}

impl Programs {
    /// Notes a new program.
    pub fn add(&mut self, id: ProgramId, owner: Owner, host: usize) {
        self.started.insert(id, Started { owner, host, texts: Default::default(), ended: None });
    }
}

/// Whether this is the status of a shell that cannot start a program.
pub fn is_not_found(status: ExitStatus) -> bool {
    matches!(status.code(), Some(126 | 127))
}

impl World<'_> {
    /// Starts a program, as the user of its machine.
    pub fn run(&mut self, host: usize, owner: Owner, program: &Program) -> Result<ProgramId, Stop> {
        let user = self.settings.nodes.get(host).map_or(&self.settings.client, |node| &node.login).user;
        self.run_as(host, owner, program, user)
    }

    fn run_as(&mut self, host: usize, owner: Owner, program: &Program, user: u32) -> Result<ProgramId, Stop> {
        let program = &mut self.in_container(host, owner, program)?;
        let id = match self.fork(host, program)? {
            Some(id) => id,
            None => {
                let started = self.cluster.start_as(host as HostId, program, user);
                started.map_err(|error| self.cannot_start(host, program, error))?
            }
        };
        self.programs.add(id, owner, host);
        Ok(id)
    }

    /// Runs a command to its end, at most for a time. Returns its output.
    pub fn ask(&mut self, host: usize, program: &Program, time: Nanos) -> Result<Reply<String>, Stop> {
        let id = self.run(host, Owner::Harness, program)?;
        self.wait_for(id, time)
    }

    /// The same as root.
    pub fn ask_as_root(&mut self, host: usize, program: &Program, time: Nanos) -> Result<Reply<String>, Stop> {
        let id = self.run_as(host, Owner::Harness, program, 0)?;
        self.wait_for(id, time)
    }

    /// Waits for the end of a program of the harness, at most for a time. Returns its output.
    pub fn wait_for(&mut self, id: ProgramId, time: Nanos) -> Result<Reply<String>, Stop> {
        let until_ns = self.after(time);
        self.go_on(until_ns, &|world| world.programs.started[&id].ended.is_some())?;
        self.result(id, &format!("within {time}"))
    }

    /// The same without waiting. `None` if the program still runs, and may do so.
    pub fn reply(&mut self, id: ProgramId, until_ns: u64) -> Result<Option<Reply<String>>, Stop> {
        let is_over = self.programs.started[&id].ended.is_some() || self.cluster.now_ns() >= until_ns;
        is_over.then(|| self.result(id, "in time")).transpose()
    }

    /// The exit status of a program, if it has one.
    pub fn status(&self, id: ProgramId) -> Option<i32> {
        self.programs.started[&id].ended?.code()
    }

    fn result(&mut self, id: ProgramId, in_time: &str) -> Result<Reply<String>, Stop> {
        let started = self.programs.started.get_mut(&id).expect("it was just started");
        let [output, errors] = std::mem::take(&mut started.texts);
        let words = || last_words::of_output(&format!("{output}\n{errors}"));
        match started.ended {
            None => {
                self.cluster.kill_program(id);
                Ok(Err(format!("it did not end {in_time}; {}", words())))
            }
            Some(status) if status.success() => Ok(Ok(output)),
            Some(status) if is_not_found(status) => Self::not_found("a command", &words()),
            Some(_) => Ok(Err(words())),
        }
    }

    /// A command names a program that does not exist.
    pub fn not_found<T>(command: &str, words: &str) -> Result<T, Stop> {
        let remedy = match words.contains("/disk/") {
            true => "`~` is /disk on every machine, and the folder of the system file is /here",
            false => "name the program with its path, or add its folder to `PATH` with the key `env`",
        };
        Self::fail("commands", format!("{command} cannot be started: {words}; {remedy}"))
    }

    /// Passes on everything that programs have done since the last call.
    pub fn take_events(&mut self) -> Result<(), Stop> {
        let mut ends = Vec::new();
        for Event { at_ns, program, what } in self.cluster.take_events() {
            match what {
                Happened::Printed(text) => self.printed(program, 0, &text, at_ns)?,
                Happened::Complained(text) => self.printed(program, 1, &text, at_ns)?,
                Happened::Missed(call) if self.programs.missing.insert(call.clone()) => {
                    let line = format!("(the simulated machine does not know the call `{call}`)");
                    self.log_line(self.programs.started[&program].host, &line, at_ns)?;
                }
                Happened::Missed(_) => {}
                Happened::Ended(status) => ends.push((program, status)),
            }
        }
        for note in self.cluster.take_notes() {
            self.noted(self.programs.started[&note.program].host, &note.line)?;
        }
        for death in self.cluster.take_deaths() {
            if let Owner::Server(node) = self.programs.started[&death.program].owner {
                self.end_lines(death.program)?;
                self.died(node, &death)?;
            }
        }
        for (program, status) in ends {
            self.end_lines(program)?;
            let started = self.programs.started.get_mut(&program).expect("the run has started it");
            started.ended = Some(status);
            match started.owner {
                Owner::Server(node) if self.servers[node].program == Some(program) => self.ended(node, status)?,
                Owner::Server(_) | Owner::Harness => {}
                Owner::Command => self.command_ended(program, status)?,
                Owner::Client(client) => self.client_ended(client, status)?,
                Owner::Worker(worker) => self.worker_ended(worker, status)?,
            }
        }
        Ok(())
    }

    /// A program has written to standard output (0) or standard error (1).
    fn printed(&mut self, program: ProgramId, stream: usize, text: &str, at_ns: u64) -> Result<(), Stop> {
        let started = self.programs.started.get_mut(&program).expect("the run has started it");
        let (owner, host, kept) = (started.owner, started.host, &mut started.texts[stream]);
        let Some((end, rest)) = text.rsplit_once('\n').filter(|_| owner != Owner::Harness) else {
            kept.push_str(text);
            let bytes = kept.len();
            return self.check_log_space(host, bytes);
        };
        let lines = std::mem::replace(kept, rest.to_owned()) + end;
        for line in lines.split('\n').map(|line| line.trim_end_matches('\r')) {
            match owner {
                Owner::Client(client) if self.client_printed(client, line, at_ns)? => {}
                Owner::Worker(worker) if self.worker_printed(worker, line, at_ns)? => {}
                Owner::Command => {
                    self.command_printed(program, line, at_ns);
                    self.log_line(host, line, at_ns)?;
                }
                _ => self.log_line(host, line, at_ns)?,
            }
        }
        Ok(())
    }

    /// Takes the unfinished lines of a program as they are.
    fn end_lines(&mut self, program: ProgramId) -> Result<(), Stop> {
        for stream in 0..2 {
            let started = &self.programs.started[&program];
            if started.owner != Owner::Harness && !started.texts[stream].is_empty() {
                let now_ns = self.cluster.now_ns();
                self.printed(program, stream, "\n", now_ns)?;
            }
        }
        Ok(())
    }

    /// The run is over, so no line gets longer.
    pub fn end_all_lines(&mut self) -> Result<(), Stop> {
        let all: Vec<ProgramId> = self.programs.started.keys().copied().collect();
        all.into_iter().try_for_each(|program| self.end_lines(program))?;
        self.follow_log_files(true)
    }
}
