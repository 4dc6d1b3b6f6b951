//! The end of a run: everything is healed, every key is read, and a write must succeed again.

use harness::{
    event::{SimulatorEvent, Text},
    plan::Nanos,
};

use super::{
    Stop, World,
    clients::ANSWER_MAX,
    commands::{of_client, operations},
    contents::Question,
    programs::Reply,
    servers::Server,
    workload::key,
    world::Phase,
};
use crate::{
    facts::{Fact, Function},
    last_words::{cause, names_a_mistake},
    ledger::{self, Contents, plain, quoted},
    orders::Kind,
};

/// The most keys that are read at the end although no operation had them.
const UNUSED_KEYS_MAX: u64 = 8;

impl World<'_> {
    /// Heals everything, and lets the checkers see whether the system has recovered.
    pub fn recover(&mut self) -> Result<(), Stop> {
        // A task kills each program that takes too long.
        self.go_on(u64::MAX, &|world| !world.servers.iter().any(Server::is_stopping))?;
        self.lose_damaged()?;
        self.end_rounds()?;
        let recovery = self.system.limits.recovery;
        let until_ns = self.after(recovery);
        for node in self.settings.members().collect::<Vec<_>>() {
            if let Err(why) = self.wait_until_ready(node, until_ns)? {
                let what = why.split([';', ':']).next().unwrap_or_default();
                return self.silent(node, format!("{recovery} after all faults had ended: {why}"), what);
            }
            self.fact(node, Fact::Ready {});
        }
        (0..self.servers.len()).try_for_each(|node| self.demand_rest(node))?;
        self.wait_for_clients()?;
        self.has_talked();
        self.judge_contents()?;
        self.repeat_commands()?;
        self.write_again()?;
        self.judge_workload()?;
        for client in 0..self.clients.all.len() {
            if self.clients.all[client].can.is_some() {
                self.order(client, None)?;
            }
        }
        // The bytes of the run's own questions do not count as talk.
        self.cluster.wire.forget_contacts();
        self.wait_for_clients()?;
        if self.system.client.is_linearizable {
            self.fact(0, Fact::HistoryEnded {});
        }
        self.ask_at_rest()?;
        self.verify()?;
        self.end_template()?;
        self.end_all_lines()?;
        self.happened(0, SimulatorEvent::AtRest {});
        Ok(())
    }

    /// A program that has ended with a failure, as `restart` allows, must now run for longer than it did then.
    fn demand_rest(&mut self, node: usize) -> Result<(), Stop> {
        if self.servers[node].failures == 0 || self.settings.nodes[node].is_absent {
            return Ok(());
        }
        let life = Nanos((self.servers[node].longest_life.0 + Nanos::secs(2).0).min(self.system.limits.recovery.0));
        let stays = self.persist(|world, _| {
            let failures = world.servers[node].failures;
            world.pause(life)?;
            Ok(if world.servers[node].failures == failures { Ok(()) } else { Err(()) })
        })?;
        if stays.is_err() {
            let why = self.with_last_words(node, "it ends again and again, although all faults have ended".to_owned());
            return self.silent(node, why, "it ends again and again");
        }
        self.gaps.push(format!("the ends of `{}` with an error: `restart` allows them", self.kind(node)));
        Ok(())
    }

    /// Ends all faults, and starts the programs that are down.
    pub fn heal(&mut self) -> Result<(), Stop> {
        (self.phase, self.healed_ns) = (Phase::Healed, self.cluster.now_ns());
        self.cluster.set_sync_time(0);
        self.forget_tasks();
        self.hold_clients(false);
        let lasting: Vec<usize> = self.lasting.keys().copied().collect();
        lasting.into_iter().for_each(|position| self.end_fault(position));
        self.cluster.remove_disk_faults();
        // Releases without a way back need not work together for ever.
        if !self.settings.has_rollback && self.servers.iter().any(|server| server.wants_upgrade) {
            for node in (0..self.servers.len()).filter(|node| self.system.nodes[*node].upgrade.is_some()) {
                if !std::mem::replace(&mut self.servers[node].wants_upgrade, true) {
                    self.ask_to_stop(node, Nanos::ZERO);
                }
            }
        }
        (0..self.servers.len()).try_for_each(|node| self.start(node))?;
        self.happened(0, SimulatorEvent::Healed {});
        Ok(())
    }

    /// A machine has not recovered. `words` tell this failure from others.
    pub fn silent(&mut self, node: usize, why: String, words: &str) -> Result<(), Stop> {
        let site = format!("{}: {}", self.kind(node), cause(words));
        self.fact(node, Fact::Silent { why: Text::from(why), site });
        Err(Stop::Violated)
    }

    /// Waits until the clients have done their work. One that goes on for too long makes the run worthless.
    fn wait_for_clients(&mut self) -> Result<(), Stop> {
        // After an early end, their last orders may last until the planned one.
        let ends_ns = self.cluster.now_ns().max(self.began_ns.saturating_add(self.system.limits.time.0));
        let until_ns =
            ends_ns.saturating_add(self.system.client.timeout.0).saturating_add(self.system.limits.recovery.0);
        self.go_on(until_ns, &|world| world.clients.all.iter().all(|client| client.is_idle()))?;
        let Some(client) = self.clients.all.iter().find(|client| !client.is_idle()) else { return Ok(()) };
        let remedy = match (client.open.is_empty(), client.can.is_some()) {
            (false, _) => "an operation never ends; give its connection a timeout",
            (true, true) => "it must end when `reenact.run` returns",
            (true, false) => "it must end by itself after `$SECONDS_TO_RUN`",
        };
        let (name, time) = (self.name(client.host), self.system.limits.time);
        Self::fail("client-ends", format!("`{name}` still runs long after the {time} of the run; {remedy}"))
    }

    /// Lets the checkers see all that each machine has.
    fn judge_contents(&mut self) -> Result<(), Stop> {
        let question = match self.system.client.dump.is_some() {
            true if !self.system.client.has_program() => return Ok(()),
            true => Question::Dump,
            false if self.clients.operations == 0 || self.answering(Kind::Read, false)?.is_none() => return Ok(()),
            false => {
                let used =
                    self.recorder.with_state(|ledger| ledger.keys().into_iter().map(str::to_owned).collect::<Vec<_>>());
                let has_own_keys = self.clients.all[0].can.is_none();
                let numbers = (0..self.system.client.keys).rev().take_while(|_| !has_own_keys);
                Question::Read(numbers.take(UNUSED_KEYS_MAX as usize).map(key).chain(used).collect())
            }
        };
        let name = question.name();
        match self.read_all(question)? {
            Ok(copies) => {
                for (node, contents) in copies {
                    self.fact(node, Fact::Contents { machine: self.name(node), entries: ledger::entries(&contents) });
                }
                self.pause(Nanos::ZERO)
            }
            Err((_, why)) if names_a_mistake(&why) => Self::fail("client-works", format!("`{name}` fails: {why}")),
            Err((node, why)) => {
                self.silent(node, format!("`{name}` fails although all faults have ended: {why}"), &why)
            }
        }
    }

    /// A system that only returns its old data has not recovered.
    fn write_again(&mut self) -> Result<(), Stop> {
        let reply = if self.clients.all.iter().any(|client| client.has(Kind::Write)) {
            self.write_and_read()?
        } else if self
            .clients
            .counts
            .iter()
            .any(|(function, counts)| *function != Function::Read && counts.succeeded > 0)
        {
            self.run_program_again()?
        } else {
            return Ok(());
        };
        let first = self.settings.holders()[0];
        match reply {
            Ok(()) => self.fact(first, Fact::Ready {}),
            Err(why) => self.silent(first, format!("no write works although all faults have ended: {why}"), &why)?,
        }
        Ok(())
    }

    /// Writes a value, and reads it if the client can.
    fn write_and_read(&mut self) -> Result<Reply<()>, Stop> {
        let key = key(0);
        let written = self.persist(|world, is_late| {
            let writer = world.answering(Kind::Write, is_late)?.expect("a client can write");
            world.clients.all[writer].is_recorded = true;
            world.request_of_any(writer, Kind::Write, &key)
        })?;
        let value = match written {
            Ok(value) if self.answering(Kind::Read, false)?.is_some() => value,
            other => return Ok(other.map(drop)),
        };
        self.persist(|world, is_late| {
            let reader = world.answering(Kind::Read, is_late)?.expect("a client can read");
            world.clients.all[reader].is_recorded = false;
            let mut reply = Err(String::new());
            for node in world.settings.holders() {
                reply = world.request_one(reader, Kind::Read, &key, node)?.and_then(|found| {
                    // An earlier write without an answer may have come last.
                    let found = Contents::from([(key.clone(), plain(&found))]);
                    let judged = world.recorder.with_state(|ledger| ledger.judge(&found, ""));
                    let is_wrong = judged.iter().any(|(known, judged)| *known == key && judged.is_err());
                    if is_wrong {
                        Err(format!("{} was confirmed, but no read returns it", quoted(&value)))
                    } else {
                        Ok(())
                    }
                });
                if reply.is_ok() {
                    break;
                }
            }
            Ok(reply)
        })
    }

    /// Asks one machine with data after the other, until an operation succeeds. Replicas may refuse it.
    pub fn request_of_any(&mut self, client: usize, kind: Kind, key: &str) -> Result<Reply<String>, Stop> {
        let mut first = None;
        for node in self.settings.holders() {
            match self.request_one(client, kind, key, node)? {
                Ok(value) => return Ok(Ok(value)),
                Err(why) => first = first.or(Some(why)),
            }
        }
        Ok(Err(first.expect("a machine has data")))
    }

    /// Starts a program that chooses its own operations again, until it has written something. These operations are
    /// no part of the history, because the program may assume that it is the first one.
    fn run_program_again(&mut self) -> Result<Reply<()>, Stop> {
        let (mut attempts, mut has_tried) = (0, false);
        let reply = self.persist(|world, _| {
            attempts += 1;
            let mut program = operations(world.plan, &world.settings, 0);
            let seed = world.plan.seed.wrapping_add(attempts).to_string();
            program.environment.extend([("SECONDS_TO_RUN".to_owned(), "2".to_owned()), ("SEED".to_owned(), seed)]);
            let (client, until_ns) = (world.start_client(0, program)?, world.after(ANSWER_MAX));
            let has_written = |world: &Self| world.clients.all[client].last_write.as_ref().is_some_and(Result::is_ok);
            world.go_on(until_ns, &|world| world.clients.all[client].is_gone() || has_written(world))?;
            let known = &mut world.clients.all[client];
            has_tried |= known.last_write.is_some();
            let reply = known.last_write.take().unwrap_or_else(|| Err(known.end()));
            world.dismiss(client);
            Ok(reply)
        })?;
        match reply {
            Err(why) if !has_tried => {
                Self::fail("client-works", format!("the client makes no write when it starts again at the end: {why}"))
            }
            reply => Ok(reply),
        }
    }

    /// Runs the user's own verdict.
    fn verify(&mut self) -> Result<(), Stop> {
        let Some(verify) = &self.system.client.verify else { return Ok(()) };
        let program = of_client(self.plan, &self.settings, verify, 0);
        let verdict = self.ask(self.servers.len(), &program, ANSWER_MAX)?;
        let objection = verdict.err().map(|why| format!("`verify` fails: {why}")).unwrap_or_default();
        if names_a_mistake(&objection) {
            return Self::fail("client-works", objection);
        }
        self.fact(self.servers.len(), Fact::Judged { objection: Text::from(objection) });
        Ok(())
    }
}
