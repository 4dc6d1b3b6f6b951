//! The operator: begins the admin steps of a plan, and follows the commands that run beside each other.
//!
//! A command runs once, and faults may interrupt it. The operator repeats it only after the data has been judged, so
//! that the repair hides nothing. A procedure runs alone, and to its end.

use std::collections::{BTreeSet, VecDeque};

use harness::{Seed, event::Text, plan::Nanos};
use machine::{Program, cluster::ProgramId};

use super::{
    Stop, World,
    commands::of_client,
    programs::{Owner, Reply},
    world::{Phase, Task},
};
use crate::{
    description::operator::{Admin, Command, Do},
    facts::Fact,
    knobs,
    last_words::{cause, names_a_mistake},
    steps::Action,
};

/// The name in reports if a command fails without any fault.
pub const ADMIN_WORKS: &str = "admin-works";

/// The state of the operator.
#[derive(Default)]
pub struct Operator {
    /// The steps of the plan that wait for it.
    pub queue: VecDeque<usize>,
    /// Whether a procedure runs.
    pub is_busy: bool,
    running: Vec<Running>,
    /// The tables and machines for which the last command has failed.
    failed: BTreeSet<(usize, usize)>,
    /// The number of commands so far.
    commands: u64,
}

impl Operator {
    /// Whether it has nothing to do.
    pub fn is_idle(&self) -> bool {
        self.queue.is_empty() && !self.is_busy && self.running.is_empty()
    }
}

/// A command that runs beside others.
struct Running {
    program: ProgramId,
    admin: usize,
    node: usize,
    until_ns: u64,
}

impl World<'_> {
    /// Lets the time of operations and faults pass, and carries out the admin steps meanwhile.
    pub fn work(&mut self) -> Result<(), Stop> {
        while self.phase == Phase::Work {
            match self.operator.queue.pop_front() {
                Some(position) => self.operate(position)?,
                None => {
                    let until_ns = self.skip_idle_time();
                    self.go_on(until_ns, &|world| world.phase != Phase::Work || !world.operator.queue.is_empty())?;
                }
            }
        }
        self.wait_for_commands()
    }

    fn wait_for_commands(&mut self) -> Result<(), Stop> {
        self.go_on(u64::MAX, &|world| world.operator.running.is_empty())
    }

    fn operate(&mut self, position: usize) -> Result<(), Stop> {
        let Action::Admin { name, node } = &self.plan.steps[position].action else { unreachable!("only these wait") };
        let tables = self.settings.operator.clone();
        let number = tables.admins.iter().position(|admin| admin.name == *name).expect("the parser knows the name");
        let admin = &tables.admins[number];
        if !admin.is_command {
            self.wait_for_commands()?;
            self.hold_clients(false);
        }
        let node = match node.as_ref().map(|node| node.as_str()).or(admin.node.as_deref()) {
            Some(name) => self.target(position, name)?,
            None => Ok(self.settings.holders().into_iter().chain(self.settings.members()).next().unwrap_or(0)),
        };
        let node = node.and_then(|node| self.may_work_on(admin, node));
        if self.phase != Phase::Work {
            return Ok(());
        }
        self.begin_step(position);
        self.end_step(position, node.clone().map(Some));
        let Ok(node) = node else { return Ok(()) };
        self.fact(node, Fact::AdminBegan { name: Text::from(&name[..]) });
        match &admin.moves[0].action {
            Do::Run(command) if admin.is_command => {
                let (until_ns, quiet) = (self.after(admin.timeout), self.plan.knobs.get(knobs::QUIET));
                // The next write would cover the state that the command leaves.
                if quiet > Nanos::ZERO {
                    self.hold_clients(true);
                    self.at(quiet, Task::Resume);
                }
                match self.start_command(command, node)? {
                    Ok(program) => self.operator.running.push(Running { program, admin: number, node, until_ns }),
                    Err(_) => drop(self.operator.failed.insert((number, node))),
                }
                Ok(())
            }
            _ => self.carry_out(admin, node),
        }
    }

    fn may_work_on(&self, admin: &Admin, node: usize) -> Reply<usize> {
        let settings = &self.settings.nodes[node];
        if settings.is_absent && !settings.is_spare {
            return Err(format!("{} was lost", self.name(node)));
        }
        let has_enough = self.settings.members().count() as u64 >= admin.machines;
        if has_enough { Ok(node) } else { Err(format!("`{}` needs {} machines", admin.name, admin.machines)) }
    }

    /// Notices the ends of the commands that run beside each other.
    pub fn follow_commands(&mut self) -> Result<(), Stop> {
        for running in std::mem::take(&mut self.operator.running) {
            let Some(reply) = self.reply(running.program, running.until_ns)? else {
                self.operator.running.push(running);
                continue;
            };
            let name = Text::from(&self.settings.operator.admins[running.admin].name[..]);
            match reply {
                Ok(_) => {
                    self.operator.failed.remove(&(running.admin, running.node));
                    self.fact(running.node, Fact::AdminEnded { name });
                }
                Err(why) => {
                    self.log(Some(running.node), || format!("<`{name}` fails> {why}"));
                    self.operator.failed.insert((running.admin, running.node));
                }
            }
        }
        Ok(())
    }

    /// Repeats the commands that have failed. Each must succeed now.
    pub fn repeat_commands(&mut self) -> Result<(), Stop> {
        let tables = self.settings.operator.clone();
        for (admin, node) in std::mem::take(&mut self.operator.failed) {
            if self.may_work_on(&tables.admins[admin], node).is_ok() {
                self.carry_out(&tables.admins[admin], node)?;
            }
        }
        Ok(())
    }

    /// Starts a command about a machine.
    pub fn start_command(&mut self, command: &Command, node: usize) -> Result<Reply<ProgramId>, Stop> {
        if command.is_local && self.servers[node].is_off {
            return Ok(Err(format!("{} has no power", self.name(node))));
        }
        let (host, mut program): (usize, Program) = match command.is_local {
            true => (node, self.of_release(node, &command.text)),
            false => (self.operator_host(), of_client(self.plan, &self.settings, &command.text, 0)),
        };
        self.operator.commands += 1;
        let seed = Seed::new(self.plan.seed).split("operator").split(self.operator.commands).value() >> 33;
        let others: Vec<String> = self.others(node).into_iter().map(|other| self.name(other)).collect();
        let own = [("NODE", self.name(node)), ("OTHERS", others.join(" ")), ("SEED", seed.to_string())];
        program.environment.extend(own.map(|(name, value)| (name.to_owned(), value)));
        self.run(host, Owner::Harness, &program).map(Ok)
    }

    /// The other members of the same kind.
    pub fn others(&self, node: usize) -> Vec<usize> {
        let nodes = &self.settings.nodes;
        self.settings.members().filter(|other| *other != node && nodes[*other].kind == nodes[node].kind).collect()
    }

    /// A step of a procedure has failed for the whole time of recovery.
    pub fn give_up<T>(
        &mut self,
        admin: &Admin,
        node: usize,
        (step, is_check): (&str, bool),
        why: &str,
    ) -> Result<T, Stop> {
        let (name, machine) = (&admin.name, self.name(node));
        if names_a_mistake(why) || !(is_check || self.has_faulted) {
            let problem = format!("`{name}` fails for `{machine}`, although no fault is the cause: {step}{why}");
            return Self::fail(ADMIN_WORKS, problem);
        }
        let (site, why) = (format!("{name}: {}", cause(why)), format!("for {machine}: {step}{why}"));
        self.fact(node, Fact::AdminFailed { name: Text::from(&name[..]), why: Text::from(why), site, is_check });
        Err(Stop::Violated)
    }
}
