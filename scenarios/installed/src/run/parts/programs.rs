//! The programs that a run has started, with their output and their exits.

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
    forks::{Forks, Way},
};
use crate::run::core::{CommandError, Core, OutputTail, Stop, fail};

/// The part of the run to which a program belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// A node.
    Server(usize),
    /// A client that may take orders.
    Client(ClientId),
    /// Another program of the workload with this name.
    Workload(&'static str),
    /// The harness, which waits for the result.
    Harness,
}

/// A client, by its workload and its position in that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientId {
    pub workload: &'static str,
    pub position: usize,
}

/// All programs.
pub struct Programs {
    started: BTreeMap<ProgramId, Started>,
    containers: Containers,
    forks: Forks,
    /// Calls of programs that the machine does not have.
    missing: BTreeSet<String>,
    /// The commands that have succeeded. Their later failures are no mistakes of the system file.
    worked: BTreeSet<Vec<String>>,
}

struct Started {
    owner: Owner,
    host: usize,
    command: Vec<String>,
    /// The unfinished line of standard output, and that of standard error. If the harness waits for the program,
    /// all of both.
    texts: [String; 2],
    ended: Option<ExitStatus>,
}

/// Whether this is the status of a shell that cannot start a program.
pub fn is_not_found(status: ExitStatus) -> bool {
    matches!(status.code(), Some(126 | 127))
}

/// A command names a program that does not exist.
pub fn not_found<T>(command: &str, words: &str) -> Result<T, Stop> {
    let remedy = match words.contains("/disk/") {
        true => "`~` is /disk on every machine, and the folder of the system file is /here",
        false => "name the program with its path, or add its folder to `PATH` with the key `env`",
    };
    fail("commands", format!("{command} cannot be started: {words}; {remedy}"))
}

impl Programs {
    pub fn new(containers: Containers) -> Self {
        let (started, forks, missing, worked) = Default::default();
        Self { started, containers, forks, missing, worked }
    }

    pub fn containers(&mut self) -> &mut Containers {
        &mut self.containers
    }

    pub fn has_image(&self, host: usize) -> bool {
        self.containers.has(host)
    }

    /// Starts a program, as the user of its machine.
    pub fn run(
        &mut self,
        core: &mut Core<'_>,
        host: usize,
        owner: Owner,
        program: &Program,
    ) -> Result<ProgramId, Stop> {
        let user = core.system.nodes.get(host).map_or(&core.system.client.login, |node| &node.login).user;
        self.run_as(core, (host, user), owner, program)
    }

    /// Starts a program on a machine, as the given user.
    pub fn run_as(
        &mut self,
        core: &mut Core<'_>,
        (host, user): (usize, u32),
        owner: Owner,
        program: &Program,
    ) -> Result<ProgramId, Stop> {
        let command = program.arguments.clone();
        let program = &mut self.containers.enter(core, host, owner == Owner::Server(host), program)?;
        let started = |owner| Started { owner, host, command: command.clone(), texts: Default::default(), ended: None };
        let way = if self.has_image(host) { Way::Own } else { self.forks.fork(core, host, program)? };
        if let Way::Leaves(server) = way {
            self.started.insert(server, started(Owner::Harness));
        }
        let id = match way {
            Way::Forked(id) => id,
            Way::Own | Way::Leaves(_) => {
                let started = core.cluster.start_as(host as HostId, program, user);
                started.map_err(|error| self.containers.cannot_start(core, host, program, error))?
            }
        };
        self.started.insert(id, started(owner));
        Ok(id)
    }

    pub fn all(&self) -> Vec<ProgramId> {
        self.started.keys().copied().collect()
    }

    /// The owner and the machine of a program.
    pub fn place(&self, id: ProgramId) -> (Owner, usize) {
        (self.started[&id].owner, self.started[&id].host)
    }

    /// The owner of a program, unless a step has made the run forget it.
    pub fn owner(&self, id: ProgramId) -> Option<Owner> {
        self.started.get(&id).map(|started| started.owner)
    }

    /// The position of the client whose program this is, among those of its workload.
    pub fn client(&self, id: ProgramId) -> usize {
        match self.started[&id].owner {
            Owner::Client(client) => client.position,
            _ => unreachable!("the workload starts only clients"),
        }
    }

    pub fn has_ended(&self, id: ProgramId) -> bool {
        self.started[&id].ended.is_some()
    }

    /// The way in which a program ended, if it has.
    pub fn exit_status(&self, id: ProgramId) -> Option<ExitStatus> {
        self.started[&id].ended
    }

    /// The exit status of a program, if it has one.
    pub fn status(&self, id: ProgramId) -> Option<i32> {
        self.started[&id].ended?.code()
    }

    /// The result of a program of the harness. `None` if it still runs, and may do so.
    pub fn reply(
        &mut self,
        core: &mut Core<'_>,
        id: ProgramId,
        until_ns: u64,
    ) -> Result<Option<Result<String, CommandError>>, Stop> {
        let is_over = self.has_ended(id) || core.now_ns() >= until_ns;
        is_over.then(|| self.result(core, id, None)).transpose()
    }

    /// Returns the output of a program that the harness waits for, or its error. The program is killed if it still
    /// runs. `limit` is the time that the caller waited, or `None` for a program in the background.
    pub fn result(
        &mut self,
        core: &mut Core<'_>,
        id: ProgramId,
        limit: Option<Nanos>,
    ) -> Result<Result<String, CommandError>, Stop> {
        let started = self.started.get_mut(&id).expect("it was just started");
        let [output, errors] = std::mem::take(&mut started.texts);
        let tail = || OutputTail::new(&format!("{output}\n{errors}"));
        match started.ended {
            None => {
                core.cluster.kill_program(id);
                Ok(Err(match limit {
                    Some(limit) => CommandError::TimedOut { limit, output: tail() },
                    None => CommandError::MissedDeadline(tail()),
                }))
            }
            Some(status) if status.success() => {
                self.worked.insert(started.command.clone());
                Ok(Ok(output))
            }
            Some(status) if is_not_found(status) && !self.worked.contains(&started.command) => {
                not_found("a command", &tail().to_string())
            }
            Some(_) => Ok(Err(CommandError::Failed(tail()))),
        }
    }

    /// Takes all that a program of the harness has printed since the last call.
    pub fn take_output(&mut self, id: ProgramId) -> String {
        std::mem::take(&mut self.started.get_mut(&id).expect("the run has started it").texts).concat()
    }

    /// A program has written to standard output (0) or standard error (1). Returns its finished lines, or else the
    /// number of bytes that wait.
    pub fn printed(&mut self, id: ProgramId, stream: usize, text: &str) -> Result<String, usize> {
        let started = self.started.get_mut(&id).expect("the run has started it");
        let kept = &mut started.texts[stream];
        let Some((end, rest)) = text.rsplit_once('\n').filter(|_| started.owner != Owner::Harness) else {
            kept.push_str(text);
            return Err(kept.len());
        };
        Ok(std::mem::replace(kept, rest.to_owned()) + end)
    }

    /// Whether a stream of a program ends within a line.
    pub fn is_within_line(&self, id: ProgramId, stream: usize) -> bool {
        self.started[&id].owner != Owner::Harness && !self.started[&id].texts[stream].is_empty()
    }

    pub fn ended(&mut self, id: ProgramId, status: ExitStatus) {
        self.started.get_mut(&id).expect("the run has started it").ended = Some(status);
    }

    /// Notes that a program has made a system call that the machine does not have. Returns whether no program has made
    /// that call before.
    pub fn misses(&mut self, call: &str) -> bool {
        self.missing.insert(call.to_owned())
    }
}
