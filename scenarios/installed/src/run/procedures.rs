//! Carries out the steps of a procedure, as a patient operator does: each until it has succeeded.
//!
//! Faults go on meanwhile, and end at their time. A step fails only if the time of recovery has passed after that.

use harness::{
    event::{Exit, SimulatorEvent, Text},
    plan::Nanos,
};
use machine::{cluster::HostId, disk::DiskModel};

use super::{Stop, World, programs::Reply, world::Phase};
use crate::{
    description::{
        operator::{Admin, Command, Do, Move, SAME},
        settings::{Holds, Variables},
    },
    facts::{Entries, Fact},
    ledger,
};

/// The pauses between the attempts of a step: the first one, and the longest.
const PAUSES: [Nanos; 2] = [Nanos::millis(250), Nanos::secs(2)];

/// A procedure that runs.
struct Procedure<'a> {
    admin: &'a Admin,
    /// The machine that it works on, and the other members of its kind at the beginning.
    node: usize,
    others: Vec<usize>,
    /// The present step in words, and whether it is a `check`.
    step: (String, bool),
    /// The contents at the last `remember`.
    remembered: Option<Entries>,
}

impl World<'_> {
    /// Carries out a whole procedure for a machine.
    pub fn carry_out(&mut self, admin: &Admin, node: usize) -> Result<(), Stop> {
        self.operator.is_busy = true;
        self.procedure(admin, node)?;
        for held in 0..self.servers.len() {
            if std::mem::take(&mut self.servers[held].is_held) {
                self.start(held)?;
            }
        }
        self.operator.is_busy = false;
        self.fact(node, Fact::AdminEnded { name: Text::from(&admin.name[..]) });
        self.resume_workload()
    }

    fn procedure(&mut self, admin: &Admin, node: usize) -> Result<(), Stop> {
        let mut procedure =
            Procedure { admin, node, others: self.others(node), step: <_>::default(), remembered: None };
        for (number, step) in (1..).zip(&admin.moves) {
            if !admin.is_command {
                let (name, does) = (Text::from(&admin.name[..]), step.action.word());
                procedure.step = (format!("step {number}, `{does}`: "), matches!(step.action, Do::Check(_)));
                self.fact(node, Fact::AdminStep { name, step: number, does: Text::from(does) });
            }
            self.make(&mut procedure, step)?;
        }
        Ok(())
    }

    fn make(&mut self, procedure: &mut Procedure<'_>, step: &Move) -> Result<(), Stop> {
        let nodes = self.machines_of(procedure, &step.node)?;
        match &step.action {
            Do::Run(command) | Do::Check(command) => {
                nodes.into_iter().try_for_each(|node| self.run_step(procedure, command, node))
            }
            Do::Stop => self.stop_all(&nodes),
            Do::Kill => {
                nodes.into_iter().for_each(|node| self.hold_down(node));
                Ok(())
            }
            Do::Start(variables) => self.start_again(procedure, &nodes, variables),
            Do::Restart(variables) => nodes.into_iter().try_for_each(|node| {
                self.stop_all(&[node])?;
                self.start_again(procedure, &[node], variables)
            }),
            Do::Lose { may_lose } => {
                self.allow_loss(procedure, &nodes, *may_lose)?;
                nodes.into_iter().try_for_each(|node| self.lose(node))
            }
            Do::Wipe { may_lose } => {
                self.allow_loss(procedure, &nodes, *may_lose)?;
                nodes.iter().for_each(|node| self.hold_down(*node));
                nodes.into_iter().try_for_each(|node| self.renew(procedure, node))
            }
            Do::Remember => {
                procedure.remembered = self.contents_of(procedure, &nodes)?;
                Ok(())
            }
            Do::Wait(time) => self.pause(*time),
            Do::Admin(earlier) => {
                let tables = self.settings.operator.clone();
                nodes.into_iter().try_for_each(|node| self.procedure(&tables.admins[*earlier], node))
            }
        }
    }

    /// The machines that a step names. Those of a kind are its members, if it has any.
    fn machines_of(&mut self, procedure: &Procedure<'_>, name: &str) -> Result<Vec<usize>, Stop> {
        let called = self.machines_called(name);
        let members: Vec<usize> = self.settings.members().filter(|node| called.contains(node)).collect();
        Ok(match name {
            _ if !members.is_empty() => members,
            _ if !called.is_empty() => called,
            SAME => vec![procedure.node],
            "others" => procedure.others.clone(),
            "all" => self.settings.members().collect(),
            role => vec![self.insist(procedure, procedure.node, |world| world.role(role))?],
        })
    }

    /// Makes attempts until one succeeds.
    fn insist<T>(
        &mut self,
        procedure: &Procedure<'_>,
        node: usize,
        mut attempt: impl FnMut(&mut Self) -> Result<Reply<T>, Stop>,
    ) -> Result<T, Stop> {
        let (began_ns, mut pause) = (self.cluster.now_ns(), PAUSES[0]);
        loop {
            let why = match attempt(self)? {
                Ok(result) => return Ok(result),
                Err(why) => why,
            };
            self.log(Some(node), || format!("<`{}` tries again> {why}", procedure.admin.name));
            let until_ns = began_ns.max(self.healed_ns).saturating_add(self.system.limits.recovery.0);
            if self.phase == Phase::Healed && self.cluster.now_ns() >= until_ns {
                return self.give_up(procedure.admin, node, (&procedure.step.0, procedure.step.1), &why);
            }
            self.pause(pause)?;
            pause = Nanos(PAUSES[1].0.min(pause.0 * 3 / 2));
        }
    }

    fn run_step(&mut self, procedure: &Procedure<'_>, command: &Command, node: usize) -> Result<(), Stop> {
        self.insist(procedure, node, |world| match world.start_command(command, node)? {
            Ok(program) => world.wait_for(program, procedure.admin.timeout),
            Err(why) => Ok(Err(why)),
        })?;
        // An operator who changes the files of a stopped program lets them reach the disk.
        if command.is_local && self.servers[node].is_held {
            self.cluster.sync_disk(node as HostId);
        }
        Ok(())
    }

    fn stop_all(&mut self, nodes: &[usize]) -> Result<(), Stop> {
        for node in nodes {
            self.servers[*node].is_held = true;
            self.ask_to_stop(*node, Nanos::ZERO);
        }
        self.go_on(u64::MAX, &|world| nodes.iter().all(|node| world.servers[*node].program.is_none()))
    }

    /// Kills the program of a machine, and keeps faults from starting it.
    fn hold_down(&mut self, node: usize) {
        self.servers[node].is_held = true;
        if self.servers[node].program.is_some() {
            self.kill(node, Exit::Killed);
        }
    }

    /// Starts programs, and waits until they can be used. Until then, each start has the variables.
    fn start_again(&mut self, procedure: &Procedure<'_>, nodes: &[usize], variables: &Variables) -> Result<(), Stop> {
        for node in nodes {
            if self.settings.nodes[*node].is_absent {
                self.renew(procedure, *node)?;
            }
        }
        for node in nodes {
            let server = &mut self.servers[*node];
            (server.is_held, server.is_awaited, server.variables) = (false, true, variables.clone());
            self.start(*node)?;
        }
        for node in nodes {
            self.insist(procedure, *node, |world| {
                Ok(world.check_ready(*node)?.map_err(|why| world.with_last_words(*node, why)))
            })?;
            (self.servers[*node].is_awaited, self.servers[*node].variables) = (false, Vec::new());
        }
        Ok(())
    }

    /// Gives a machine an empty disk with its files and its set-up. Its program stays down.
    fn renew(&mut self, procedure: &Procedure<'_>, node: usize) -> Result<(), Stop> {
        self.hold_down(node);
        self.set_absent(node, false);
        self.insist(procedure, node, |world| {
            world.wipe(node)?;
            // The program is held, so this only brings back the power.
            world.start(node)?;
            world.prepare(node)
        })
    }

    fn wipe(&mut self, node: usize) -> Result<(), Stop> {
        self.read_log_files(node, true)?;
        self.cluster.wipe(node as HostId)?;
        self.reopen_log_files(node);
        self.servers[node].is_damaged = false;
        self.happened(node, SimulatorEvent::DiskWiped {});
        Ok(())
    }

    /// Takes a machine out of the system, with its disk.
    pub fn lose(&mut self, node: usize) -> Result<(), Stop> {
        if self.settings.holders() == [node] {
            let remedy = "use `wipe` for a machine that starts again, or `machines` for a larger system";
            let problem = format!("`{}` is lost, and was the last machine with data", self.name(node));
            return Self::fail(super::operator::ADMIN_WORKS, format!("{problem}; {remedy}"));
        }
        if self.servers[node].program.is_some() {
            self.kill(node, Exit::Killed);
        }
        self.cluster.lose_power(node as HostId, DiskModel::Kill)?;
        self.servers[node].is_off = true;
        self.set_absent(node, true);
        self.fact(node, Fact::Lost {});
        Ok(())
    }

    fn set_absent(&mut self, node: usize, is_absent: bool) {
        self.settings.nodes[node].is_absent = is_absent;
        self.clients.workload.nodes = self.settings.holders().into_iter().map(|node| self.name(node)).collect();
    }

    /// Tells the checkers what must stay, if the loss of these machines may lose writes. By default that is so if no
    /// majority of the copies is left.
    fn allow_loss(&mut self, procedure: &Procedure<'_>, lost: &[usize], may_lose: Option<bool>) -> Result<(), Stop> {
        let (lost, left): (Vec<usize>, Vec<usize>) =
            self.settings.holders().iter().partition(|node| lost.contains(node));
        let has_part = lost.iter().any(|node| self.settings.nodes[*node].holds == Holds::Part);
        if !may_lose.unwrap_or(!lost.is_empty() && left.len() <= lost.len() && !has_part) {
            return Ok(());
        }
        let survivor = left.iter().find(|node| **node == procedure.node).or(left.first());
        let kept = match (&procedure.remembered, survivor) {
            (None, Some(survivor)) => self.contents_of(procedure, &[*survivor])?,
            (remembered, _) => remembered.clone(),
        };
        if kept.is_none() {
            let remedy = "that needs `dump`, and a survivor or the step `remember`";
            self.gaps.push(format!("the writes that `{}` must keep: {remedy}", procedure.admin.name));
        }
        if self.system.client.is_linearizable {
            self.fact(0, Fact::HistoryEnded {});
        }
        self.fact(procedure.node, Fact::MayLose { kept });
        self.conclude_workload()
    }

    /// All that these machines have, if the system file has `dump`.
    fn contents_of(&mut self, procedure: &Procedure<'_>, nodes: &[usize]) -> Result<Option<Entries>, Stop> {
        if self.system.client.dump.is_none() {
            return Ok(None);
        }
        let mut contents = ledger::Contents::new();
        for node in nodes {
            let output = self.insist(procedure, *node, |world| world.dump_from(world.operator_host(), *node))?;
            contents.extend(self.parse_dump(&output)?);
        }
        Ok(Some(ledger::entries(&contents)))
    }
}
