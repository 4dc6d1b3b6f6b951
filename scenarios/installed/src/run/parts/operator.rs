//! The operator: the admin steps that wait, and the commands that run beside each other.
//!
//! A command runs once, and faults may interrupt it. The operator repeats it only after the data has been checked, so
//! that the repair hides nothing. A procedure runs alone, and to its end.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use harness::{Seed, event::Text};
use machine::cluster::ProgramId;

use super::{
    commands::of_client,
    invariants::OBJECTION,
    programs::{Owner, Programs},
    servers::Servers,
};
use crate::{
    facts::{Fact, frozen::FrozenText as _},
    last_words::cause_with_files,
    run::core::{CommandError, Core, Stop},
    spec::operator::Command,
};

/// The state of the operator.
#[derive(Default)]
pub struct Operator {
    /// The steps of the plan that wait for the operator.
    queue: VecDeque<usize>,
    /// Whether a procedure runs.
    is_busy: bool,
    /// Whether a step keeps the clients from their work.
    holds_clients: bool,
    running: Vec<Running>,
    /// The last command for each table and node, if it has failed.
    failed: BTreeMap<(usize, usize), Errand>,
    /// The admin steps that have succeeded: the position of the table, the number of the step, and the node.
    worked: BTreeSet<(usize, u64, usize)>,
    /// The number of commands so far.
    commands: u64,
}

/// One use of an admin table: the table, and the node that it works on.
#[derive(Clone, Copy)]
pub struct Errand {
    /// The position of the table.
    pub admin: usize,
    pub node: usize,
    /// Whether the table has chosen the node, and not the plan. The table may have chosen it by a role.
    pub is_chosen: bool,
}

/// A command that runs beside others.
struct Running {
    program: ProgramId,
    errand: Errand,
    until_ns: u64,
}

impl Operator {
    pub fn queue(&mut self, position: usize) {
        self.queue.push_back(position);
    }

    /// Takes the next step that waits.
    pub fn next(&mut self) -> Option<usize> {
        self.queue.pop_front()
    }

    pub fn queued(&self) -> impl Iterator<Item = usize> {
        self.queue.iter().copied()
    }

    /// Takes a step before its turn.
    pub fn dequeue(&mut self, position: usize) {
        self.queue.retain(|other| *other != position);
    }

    pub fn has_queue(&self) -> bool {
        !self.queue.is_empty()
    }

    pub fn has_commands(&self) -> bool {
        !self.running.is_empty()
    }

    pub fn is_busy(&self) -> bool {
        self.is_busy
    }

    pub fn set_busy(&mut self, is_busy: bool) {
        self.is_busy = is_busy;
    }

    pub fn holds_clients(&self) -> bool {
        self.holds_clients
    }

    pub fn set_holds_clients(&mut self, holds_clients: bool) {
        self.holds_clients = holds_clients;
    }

    /// Whether the operator has nothing to do.
    pub fn is_idle(&self) -> bool {
        !(self.has_queue() || self.is_busy || self.has_commands())
    }

    /// Notes that a step of a table has succeeded for a node. A command has only the step 1.
    pub fn note_success(&mut self, admin: usize, step: u64, node: usize) {
        self.worked.insert((admin, step, node));
    }

    /// Whether a step of an admin table has succeeded for `node`. With `None`, a success for any node counts.
    pub fn has_worked(&self, admin: usize, step: u64, node: Option<usize>) -> bool {
        self.worked.iter().any(|known| (known.0, known.1) == (admin, step) && node.is_none_or(|node| node == known.2))
    }

    /// Follows the command of a table, which has just been started or has failed to start.
    pub fn watch(&mut self, errand: Errand, program: Result<ProgramId, CommandError>, until_ns: u64) {
        match program {
            Ok(program) => self.running.push(Running { program, errand, until_ns }),
            Err(_) => drop(self.failed.insert((errand.admin, errand.node), errand)),
        }
    }

    /// Notices the ends of the commands that run beside each other.
    pub fn follow(&mut self, core: &mut Core<'_>, programs: &mut Programs) -> Result<(), Stop> {
        for running in std::mem::take(&mut self.running) {
            let Some(reply) = programs.reply(core, running.program, running.until_ns)? else {
                self.running.push(running);
                continue;
            };
            let Errand { admin, node, .. } = running.errand;
            let name = Text::from(&core.system.operator.admins[admin].name[..]);
            match reply {
                Ok(_) => {
                    self.failed.remove(&(admin, node));
                    self.note_success(admin, 1, node);
                    core.fact(node, Fact::AdminEnded { name });
                }
                Err(why) if programs.status(running.program) == Some(OBJECTION) => {
                    return objects(core, admin, node, &why);
                }
                Err(why) => {
                    core.log(Some(node), || format!("<`{name}` fails> {why}"));
                    self.failed.insert((admin, node), running.errand);
                }
            }
        }
        Ok(())
    }

    /// The commands that have failed, and must be repeated.
    pub fn take_failed(&mut self) -> Vec<Errand> {
        std::mem::take(&mut self.failed).into_values().collect()
    }

    /// Starts a command about a node.
    pub fn start(
        &mut self,
        core: &mut Core<'_>,
        programs: &mut Programs,
        servers: &Servers,
        command: &Command,
        node: usize,
    ) -> Result<Result<ProgramId, CommandError>, Stop> {
        if command.is_local && servers.is_off(node) {
            return Ok(Err(CommandError::NoPower { machine: core.name(node) }));
        }
        let (host, mut program) = match command.is_local {
            true => (node, servers.command(core, node, &command.text)),
            false => (core.machines.operator(), of_client(&core.machines, &command.text, 0)),
        };
        self.commands += 1;
        let seed = Seed::new(core.plan.seed).split("operator").split(self.commands).value() >> 33;
        let others = core.machines.names_of(core.machines.others(node));
        let own = [("NODE", core.name(node)), ("OTHERS", others.join(" ")), ("SEED", seed.to_string())];
        program.environment.extend(own.map(|(name, value)| (name.to_owned(), value)));
        programs.run(core, host, Owner::Harness, &program).map(Ok)
    }
}

/// Records that a command of the admin table at a position has exited with [`OBJECTION`], and ends the run. Another
/// attempt might cover up what it has seen.
pub fn objects<T>(core: &mut Core<'_>, admin: usize, node: usize, why: &CommandError) -> Result<T, Stop> {
    let name = &core.system.operator.admins[admin].name;
    let site = format!("{name}: {}", cause_with_files(&why.frozen_text()));
    let why = format!("for {}: {why}", core.name(node)).into();
    core.fact(node, Fact::AdminFailed { name: Text::from(&name[..]), why, site, is_check: true });
    Err(Stop::Violated)
}
