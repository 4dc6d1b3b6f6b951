//! Starts the system for the first time.

use std::{fs, path::Path};

use harness::plan::Nanos;
use machine::{Program, cluster::HostId, disk::DiskModel};

use super::{
    Stop, World,
    commands::{PYTHON, of_client},
    programs::Reply,
    world::Phase,
};
use crate::{facts::Fact, last_words::shown};

/// The time that a command may take before the run begins.
pub const SETUP_MAX: Nanos = Nanos::secs(600);

/// The time between two questions whether a program is ready.
const AGAIN: Nanos = Nanos::millis(250);

/// The time that the question itself may take.
const ANSWER_MAX: Nanos = Nanos::secs(10);

/// The longest wait for further ports after `setup` of the client has failed.
const MORE_PORTS_MAX: Nanos = Nanos::secs(20);

/// A program without a port is ready when it has run for so long.
const QUIET_START: Nanos = Nanos::secs(1);

impl World<'_> {
    /// Starts all programs, and waits until they can be used.
    pub fn start_all(&mut self) -> Result<(), Stop> {
        let module = Path::new(PYTHON).join("reenact.py");
        let written = fs::create_dir(PYTHON).and_then(|()| fs::write(module, super::MODULE));
        if let Err(error) = written {
            return Self::fail("files", format!("cannot write the module for Python: {error}"));
        }
        if let Err(error) = super::assertions::make_files() {
            return Self::fail("files", format!("cannot make the files for assertions: {error}"));
        }
        let members: Vec<usize> = self.settings.members().collect();
        for spare in (0..self.servers.len()).filter(|node| !members.contains(node)) {
            self.cluster.lose_power(spare as HostId, DiskModel::Kill)?;
            self.servers[spare].is_off = true;
        }
        self.find_paths(members[0])?;
        self.start_in_order()?;
        let until_ns = self.after(self.system.limits.recovery);
        for node in members.clone() {
            self.check_start(node, until_ns)?;
        }
        // A part of a program may fail a moment later, for example because its port is taken.
        self.pause(QUIET_START)?;
        for node in members {
            self.check_start(node, until_ns)?;
            self.note_ports(node);
            self.fact(node, Fact::Ready {});
        }
        self.phase = Phase::Trial;
        for node in 0..self.servers.len() {
            self.servers[node].early_crash.take().into_iter().for_each(|crash| self.fact(node, crash));
        }
        for number in 0..self.system.client.count as usize + usize::from(self.settings.operator.is_needed()) {
            self.give_disk(self.servers.len() + number, self.settings.client.user)?
                .or_else(|why| Self::fail("files", why))?;
        }
        let Some(setup) = &self.system.client.setup else { return Ok(()) };
        let program = of_client(self.plan, &self.settings, setup, 0);
        let mut reply = self.ask(self.servers.len(), &program, SETUP_MAX)?;
        while reply.is_err() && self.wait_for_more_ports()? {
            reply = self.ask(self.servers.len(), &program, SETUP_MAX)?;
        }
        match reply {
            Ok(_) => Ok(()),
            Err(why) => {
                let is_unsure =
                    |node: &usize| self.system.nodes[*node].ready.is_none() && self.servers[*node].ports.is_empty();
                let hint = (0..self.servers.len()).find(is_unsure).map(|node| {
                    format!(
                        "; `{}` listened on no port when it counted as ready; give it the key `ready`",
                        self.name(node)
                    )
                });
                Self::fail("client-setup", format!("`setup` of the client fails: {why}{}", hint.unwrap_or_default()))
            }
        }
    }

    /// Waits a while for programs without `ready` to open further ports. Returns whether one has: it was not ready
    /// before, as RabbitMQ, which listens for its peers long before it does for clients.
    fn wait_for_more_ports(&mut self) -> Result<bool, Stop> {
        let until_ns = self.after(self.system.limits.recovery.min(MORE_PORTS_MAX));
        let mut has_more = false;
        while self.cluster.now_ns() < until_ns {
            self.pause(QUIET_START)?;
            let before = self.servers.iter().map(|server| server.ports.len()).sum::<usize>();
            for node in (0..self.servers.len()).filter(|node| self.system.nodes[*node].ready.is_none()) {
                let listens = self.cluster.listens(node as HostId);
                if listens.len() > self.servers[node].ports.len() {
                    self.servers[node].ports = listens;
                }
            }
            match self.servers.iter().map(|server| server.ports.len()).sum::<usize>() > before {
                true => has_more = true,
                false if has_more => break,
                false => {}
            }
        }
        Ok(has_more)
    }

    /// Machines must see the folders of the releases. Otherwise, they would run the programs of other folders.
    fn find_paths(&mut self, node: usize) -> Result<(), Stop> {
        for folder in self.settings.paths.clone().all() {
            let environment = vec![("FOLDER".to_owned(), folder.clone())];
            if self
                .ask(node, &Program { environment, ..Program::shell(r#"test -x "$FOLDER""#, "") }, SETUP_MAX)?
                .is_err()
            {
                let remedy = "install the release there, in a place that all users can read, such as /opt";
                return Self::fail("commands", format!("the machines do not see the folder {folder}; {remedy}"));
            }
        }
        Ok(())
    }

    fn check_start(&mut self, node: usize, until_ns: u64) -> Result<(), Stop> {
        let name = &self.system.nodes[node].name;
        self.wait_until_ready(node, until_ns)?.or_else(|why| {
            let crash = match &self.servers[node].early_crash {
                Some(Fact::Ended { how, .. }) => format!("; {how}"),
                _ => String::new(),
            };
            Self::fail("system-starts", format!("`{name}` cannot be used, although no fault occurred: {why}{crash}"))
        })
    }

    /// Writes the files of a machine, and runs its set-up.
    pub fn prepare(&mut self, node: usize) -> Result<Reply<()>, Stop> {
        self.copy_kept_disk(node)?;
        if let Err(why) = self.give_disk(node, self.settings.nodes[node].login.user)? {
            return Ok(Err(why));
        }
        let description = &self.system.nodes[node];
        for (path, text) in &description.files {
            let write = r#"mkdir -p "$(dirname "$FILE")" && cat > "$FILE""#;
            let environment = vec![("FILE".to_owned(), path.clone())];
            if let Err(why) = self.ask(node, &Program { environment, ..Program::shell(write, text) }, SETUP_MAX)? {
                return Ok(Err(format!("cannot write `{path}`: {why}")));
            }
        }
        if let Some(setup) = &description.setup
            && let Err(why) = self.ask(node, &self.of_release(node, setup), SETUP_MAX)?
        {
            return Ok(Err(format!("`setup` of `{}` fails: {why}", description.name)));
        }
        self.cluster.sync_disk(node as HostId);
        Ok(Ok(()))
    }

    /// Gives the disk of a machine to its user.
    fn give_disk(&mut self, host: usize, user: u32) -> Result<Reply<()>, Stop> {
        if user == 0 {
            return Ok(Ok(()));
        }
        let reply = self.ask_as_root(host, &Program::shell(&format!("chown {user}:{user} ."), ""), SETUP_MAX)?;
        Ok(reply.map(drop).map_err(|why| format!("cannot give the disk to its user: {why}")))
    }

    /// Waits until a program can be used.
    pub fn wait_until_ready(&mut self, node: usize, until_ns: u64) -> Result<Reply<()>, Stop> {
        loop {
            let Err(why) = self.check_ready(node)? else { return Ok(Ok(())) };
            let left_ns = until_ns.saturating_sub(self.cluster.now_ns());
            if left_ns == 0 || self.servers[node].program.is_none() && !self.will_start(node) {
                return Ok(Err(self.with_last_words(node, why)));
            }
            self.pause(Nanos(left_ns.min(AGAIN.0)))?;
        }
    }

    /// The reason why a program cannot be used, with the end of its log.
    pub fn with_last_words(&self, node: usize, why: String) -> String {
        let last = self.servers[node].words.reason().map(|line| format!("; its log ends with `{}`", shown(&line)));
        why + &last.unwrap_or_default()
    }

    /// Reports the programs that listen again after a start among the faults, and asks them the invariants.
    pub fn notice_starts(&mut self) -> Result<(), Stop> {
        for node in 0..self.servers.len() {
            if self.servers[node].is_starting && self.phase == Phase::Work && self.is_listening(node).is_ok() {
                self.servers[node].is_starting = false;
                self.fact(node, Fact::Ready {});
                (0..self.settings.operator.invariants.len())
                    .try_for_each(|number| self.ask_invariant(number, Some(node)))?;
            }
        }
        Ok(())
    }

    /// Whether a program can be used now.
    pub fn check_ready(&mut self, node: usize) -> Result<Reply<()>, Stop> {
        let Some(ready) = self.system.nodes[node].ready.as_ref().filter(|_| self.servers[node].program.is_some())
        else {
            return Ok(self.is_listening(node));
        };
        let reply = self.ask(node, &self.of_release(node, ready), ANSWER_MAX)?;
        Ok(reply.map(drop).map_err(|why| format!("`{}` fails: {why}", shown(ready))))
    }

    /// Whether a program listens on its ports. With the key `ready`, one of them is enough.
    fn is_listening(&mut self, node: usize) -> Reply<()> {
        let (server, listens) = (&self.servers[node], self.cluster.listens(node as HostId));
        match server.missing_port(&listens).filter(|_| self.system.nodes[node].ready.is_none()) {
            _ if self.containers.done.contains(&node) => Ok(()),
            _ if server.program.is_none() => Err("the program has ended".to_owned()),
            Some(port) => Err(format!(
                "it does not listen on port {port}; if only some machines do, the key `ready` can say when it works"
            )),
            None if listens.is_empty() && self.cluster.now_ns() < server.started_ns + QUIET_START.0 => {
                Err("it listens on no port".to_owned())
            }
            None => Ok(()),
        }
    }
}
