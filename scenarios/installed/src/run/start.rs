//! Starts the system for the first time.

use std::{fs, path::Path};

use harness::plan::Nanos;
use machine::{Program, cluster::HostId};

use super::{
    Stop, World,
    commands::{PYTHON, of_client, of_node},
    programs::Reply,
    world::Phase,
};
use crate::{facts::Fact, last_words::shown};

/// The time that a command may take before the run begins.
const SETUP_MAX: Nanos = Nanos::secs(600);

/// The time between two questions whether a program is ready.
const AGAIN: Nanos = Nanos::millis(250);

/// The time that the question itself may take.
const ANSWER_MAX: Nanos = Nanos::secs(10);

/// A program without a port is ready when it has run for so long.
const QUIET_START: Nanos = Nanos::secs(1);

impl World<'_> {
    /// Starts all programs, and waits until they can be used.
    pub fn start_all(&mut self) -> Result<(), Stop> {
        let module = Path::new(PYTHON).join("reenact.py");
        let written = fs::create_dir(PYTHON).and_then(|()| fs::write(module, include_str!("../reenact.py")));
        if let Err(error) = written {
            return Self::fail("files", format!("cannot write the module for Python: {error}"));
        }
        for node in 0..self.servers.len() {
            self.prepare(node)?;
            self.start(node)?;
        }
        let until_ns = self.after(self.system.limits.recovery);
        for node in 0..self.servers.len() {
            self.check_start(node, until_ns)?;
        }
        // A part of a program may fail a moment later, for example because its port is taken.
        self.pause(QUIET_START)?;
        for node in 0..self.servers.len() {
            self.check_start(node, until_ns)?;
            self.note_ports(node);
            self.fact(node, Fact::Ready {});
        }
        self.phase = Phase::Trial;
        for node in 0..self.servers.len() {
            self.servers[node].early_crash.take().into_iter().for_each(|crash| self.fact(node, crash));
        }
        for number in 0..self.system.client.count as usize {
            self.give_disk(self.servers.len() + number, self.settings.client.user)?;
        }
        let Some(setup) = &self.system.client.setup else { return Ok(()) };
        let program = of_client(self.plan, &self.settings, setup, 0);
        match self.ask(self.servers.len(), &program, SETUP_MAX)? {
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
    fn prepare(&mut self, node: usize) -> Result<(), Stop> {
        self.give_disk(node, self.settings.nodes[node].login.user)?;
        let description = &self.system.nodes[node];
        for (path, text) in &description.files {
            let write = r#"mkdir -p "$(dirname "$FILE")" && cat > "$FILE""#;
            let environment = vec![("FILE".to_owned(), path.clone())];
            if let Err(why) = self.ask(node, &Program { environment, ..Program::shell(write, text) }, SETUP_MAX)? {
                return Self::fail("files", format!("cannot write `{path}`: {why}"));
            }
        }
        if let Some(setup) = &description.setup
            && let Err(why) = self.ask(node, &of_node(self.system, &self.settings, node, setup), SETUP_MAX)?
        {
            return Self::fail("node-setup", format!("`setup` of `{}` fails: {why}", description.name));
        }
        self.cluster.sync_disk(node as HostId);
        Ok(())
    }

    /// Gives the disk of a machine to its user.
    fn give_disk(&mut self, host: usize, user: u32) -> Result<(), Stop> {
        if user == 0 {
            return Ok(());
        }
        let reply = self.ask_as_root(host, &Program::shell(&format!("chown {user}:{user} ."), ""), SETUP_MAX)?;
        reply.map(drop).or_else(|why| Self::fail("files", format!("cannot give the disk to its user: {why}")))
    }

    /// Waits until a program can be used.
    pub fn wait_until_ready(&mut self, node: usize, until_ns: u64) -> Result<Reply<()>, Stop> {
        loop {
            let Err(why) = self.is_ready(node)? else { return Ok(Ok(())) };
            let left_ns = until_ns.saturating_sub(self.cluster.now_ns());
            if left_ns == 0 || self.servers[node].program.is_none() && !self.will_start(node) {
                let last =
                    self.servers[node].words.reason().map(|line| format!("; its log ends with `{}`", shown(&line)));
                return Ok(Err(why + &last.unwrap_or_default()));
            }
            self.pause(Nanos(left_ns.min(AGAIN.0)))?;
        }
    }

    /// Whether a program can be used now.
    fn is_ready(&mut self, node: usize) -> Result<Reply<()>, Stop> {
        let (server, listens) = (&self.servers[node], self.cluster.listens(node as HostId));
        let missing = server.missing_port(&listens);
        Ok(match (&self.system.nodes[node].ready, missing) {
            _ if server.program.is_none() => Err("the program has ended".to_owned()),
            (Some(ready), _) => {
                let reply = self.ask(node, &of_node(self.system, &self.settings, node, ready), ANSWER_MAX)?;
                reply.map(drop).map_err(|why| format!("`{}` fails: {why}", shown(ready)))
            }
            (None, Some(port)) => Err(format!(
                "it does not listen on port {port}; if only some machines do, the key `ready` can say when it works"
            )),
            (None, None) if listens.is_empty() && self.cluster.now_ns() < server.started_ns + QUIET_START.0 => {
                Err("it listens on no port".to_owned())
            }
            (None, None) => Ok(()),
        })
    }
}
