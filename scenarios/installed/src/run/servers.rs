//! The programs of the system: their starts, and every way in which they end.

use std::{os::unix::process::ExitStatusExt as _, process::ExitStatus};

use harness::{
    event::{Exit, SimulatorEvent, Text},
    plan::Nanos,
};
use machine::cluster::{Death, HostId, ProgramId};

use super::{
    Stop, World,
    faults::Lasting,
    programs::{Owner, is_not_found},
    world::{Phase, Task},
};
use crate::{
    description::settings::{Restart, Variables},
    facts::Fact,
    last_words::{self, LastWords},
};

/// A program that does not stop within this time is killed.
const STOP_MAX: Nanos = Nanos::secs(30);

/// The kernel chooses ports from this one on.
const FIRST_CHOSEN_PORT: u16 = 32768;

/// An end within this time after an error of the disk is its effect. The program starts again after the same time.
const EFFECT: Nanos = Nanos::secs(1);

/// The signals with which processes crash, and whether an error of the disk can be the cause: a program may abort
/// on purpose, and a mapped file reports errors with SIGBUS.
const CRASHES: [(i32, &str, bool); 7] = [
    (libc::SIGSEGV, "SIGSEGV", false),
    (libc::SIGILL, "SIGILL", false),
    (libc::SIGFPE, "SIGFPE", false),
    (libc::SIGTRAP, "SIGTRAP", false),
    (libc::SIGSYS, "SIGSYS", false),
    (libc::SIGABRT, "SIGABRT", true),
    (libc::SIGBUS, "SIGBUS", true),
];

/// A machine with a program.
#[derive(Default)]
pub struct Server {
    /// The program, if it runs.
    pub program: Option<ProgramId>,
    /// Whether the machine has no power.
    pub is_off: bool,
    /// Whether the next start is one of the other release.
    pub wants_upgrade: bool,
    /// Whether the last one was.
    is_upgraded: bool,
    /// Whether a procedure keeps the program down.
    pub is_held: bool,
    /// The variables that a procedure gives it.
    pub variables: Variables,
    /// Whether a procedure has started it, and waits until it is ready.
    pub is_awaited: bool,
    /// Whether a file of it was damaged.
    pub is_damaged: bool,
    /// Whether it has started among the faults, and does not listen yet.
    pub is_starting: bool,
    /// The number of starts.
    pub starts: u32,
    /// The ports on which it has listened before its first fault.
    pub ports: Vec<u16>,
    /// The end of the log of the present start.
    pub words: LastWords,
    /// A crash during the first start. It counts if the system then works, and otherwise the set-up is wrong.
    pub early_crash: Option<Fact>,
    /// The longest time that it has run before a failure which `restart` allows, and the number of those.
    pub longest_life: Nanos,
    pub failures: u32,
    /// The time of the present start.
    pub started_ns: u64,
    /// How long it stays down after it has stopped, if it was asked to stop.
    stopping: Option<Nanos>,
    /// Whether its first process may end while the program goes on.
    is_daemon: bool,
    /// The status of the first process, if others go on without it.
    status: Option<ExitStatus>,
}

impl Server {
    /// One of its ports that is not among these. Ports that the kernel chooses differ from start to start.
    pub fn missing_port(&self, listens: &[u16]) -> Option<u16> {
        let chosen = |ports: &[u16]| ports.iter().filter(|port| **port >= FIRST_CHOSEN_PORT).count();
        let has_others = chosen(listens) >= chosen(&self.ports);
        self.ports.iter().copied().find(|port| !(listens.contains(port) || *port >= FIRST_CHOSEN_PORT && has_others))
    }

    /// Whether only processes run whose end causes no event.
    pub fn is_in_background(&self) -> bool {
        self.status.is_some()
    }

    /// Whether it was asked to stop, and still runs.
    pub fn is_stopping(&self) -> bool {
        self.stopping.is_some()
    }
}

impl World<'_> {
    /// Starts the program of a machine, unless it runs.
    pub fn start(&mut self, node: usize) -> Result<(), Stop> {
        let (server, description) = (&mut self.servers[node], &self.system.nodes[node]);
        if server.program.is_some() || self.settings.nodes[node].is_absent {
            return Ok(());
        }
        if std::mem::take(&mut server.is_off) {
            self.cluster.power_on(node as HostId);
        }
        if server.is_held {
            return Ok(());
        }
        (server.starts, server.started_ns, server.words) =
            (server.starts + 1, self.cluster.now_ns(), LastWords::default());
        server.is_starting = self.phase == Phase::Work;
        let was_upgraded = std::mem::replace(&mut server.is_upgraded, server.wants_upgrade);
        let upgrade = description.upgrade.as_ref().filter(|_| server.is_upgraded);
        let program = self.of_release(node, upgrade.unwrap_or(&description.command));
        let release = Text::from(if upgrade.is_some() { "the other release" } else { "" });
        self.happened(node, SimulatorEvent::ProcessStarted { release });
        if was_upgraded != upgrade.is_some() {
            self.fact(node, if was_upgraded { Fact::RolledBack {} } else { Fact::Upgraded {} });
        }
        self.servers[node].program = Some(self.run(node, Owner::Server(node), &program)?);
        Ok(())
    }

    /// Asks the program of a machine to stop, and to start again after `down`. Returns false if it does not run.
    pub fn ask_to_stop(&mut self, node: usize, down: Nanos) -> bool {
        if self.servers[node].program.is_none() || self.servers[node].is_stopping() {
            return false;
        }
        self.note_ports(node);
        self.servers[node].stopping = Some(down);
        self.cluster.signal(node as HostId, self.containers.stop_signal(node));
        self.at(STOP_MAX, Task::Kill(node, self.servers[node].starts));
        true
    }

    /// Kills all processes of a machine. Returns the time for which it was to stay down, if it was asked to stop.
    pub fn kill(&mut self, node: usize, cause: Exit) -> Option<Nanos> {
        self.note_ports(node);
        // The rest of a program would keep its ports and files.
        self.cluster.kill(node as HostId);
        self.happened(node, SimulatorEvent::ProcessExited { cause });
        let server = &mut self.servers[node];
        (server.program, server.status, server.is_starting) = (None, None, false);
        server.stopping.take()
    }

    /// Notes the ports of a program, unless it had some before. It may have opened them long after its start.
    pub fn note_ports(&mut self, node: usize) {
        if self.servers[node].ports.is_empty() {
            self.servers[node].ports = self.cluster.listens(node as HostId);
        }
    }

    /// The time to stop is over, for the start with this number.
    pub fn end_stop(&mut self, node: usize, start: u32) -> Result<(), Stop> {
        if self.servers[node].starts != start || !self.servers[node].is_stopping() {
            return Ok(());
        }
        self.fact(node, Fact::NotStopped {});
        self.stopped(node, Exit::Killed)
    }

    /// The first process of a machine's program has ended, and no step has killed it.
    pub fn ended(&mut self, node: usize, status: ExitStatus) -> Result<(), Stop> {
        if self.ends_its_work(node, status)? {
            return Ok(());
        }
        let server = &mut self.servers[node];
        let is_first = self.settings.nodes[node].is_spare && server.starts == 1;
        // A daemon goes to the background at each start. Another program has ended, whatever helpers it leaves.
        server.is_daemon |= !server.is_stopping() && (self.phase == Phase::Start || server.is_upgraded || is_first);
        let is_serving =
            !server.ports.is_empty() && server.missing_port(&self.cluster.listens(node as HostId)).is_none();
        // The first process of a program that stops may be just a shell.
        if !server.is_stopping() && !(status.success() && (server.is_daemon || is_serving)) {
            return self.exited(node, status);
        }
        server.status = Some(status);
        self.watch_background()
    }

    /// Notices programs whose last process has ended after the first one.
    pub fn watch_background(&mut self) -> Result<(), Stop> {
        for node in 0..self.servers.len() {
            match self.servers[node].status.filter(|_| !self.cluster.is_running(node as HostId)) {
                Some(_) if self.servers[node].is_stopping() => self.stopped(node, Exit::Stopped)?,
                Some(status) => self.exited(node, status)?,
                None => {}
            }
        }
        Ok(())
    }

    /// A program that was asked to stop is gone. Its status means nothing, because many report the signal with it.
    fn stopped(&mut self, node: usize, cause: Exit) -> Result<(), Stop> {
        let reason = self.reason(node, LastWords::error)?.filter(|_| self.servers[node].words.has_panic());
        let has_failed = self.servers[node].status.is_some_and(|status| !status.success());
        if let Some(reason) = reason.filter(|reason| has_failed && !self.is_effect_of_disk(node, reason)) {
            let fact = self.end(node, "it panics while it stops", "panic while it stops", Some(reason));
            self.fact(node, fact);
        }
        let down = self.kill(node, cause).filter(|_| self.phase != Phase::Healed);
        self.at(down.unwrap_or(Nanos::ZERO), Task::Start(node));
        Ok(())
    }

    /// A program has ended although no step asked it to.
    fn exited(&mut self, node: usize, status: ExitStatus) -> Result<(), Stop> {
        let reason = self.reason(node, LastWords::reason)?;
        let (words, name) = (reason.as_deref().map(last_words::shown).unwrap_or_default(), self.name(node));
        if self.servers[node].is_upgraded && (is_not_found(status) || last_words::names_a_mistake(&words)) {
            return Self::not_found(&format!("`upgrade` of `{name}`"), &words);
        }
        if is_not_found(status) {
            return Self::not_found(&format!("`command` of `{name}`"), &words);
        }
        self.kill(node, Exit::Exited(Text::from(status.to_string())));
        let (policy, server) = (self.settings.nodes[node].restart, &self.servers[node]);
        // A program that joins a cluster may give up while faults keep it from its peers. Its operator tries again.
        let is_retried = server.is_awaited && self.has_faulted && !server.words.has_panic();
        let may_end = is_retried || policy == Restart::Always || policy == Restart::OnFailure && !status.success();
        if self.servers[node].is_damaged {
            self.lose(node)?;
        } else if may_end || self.is_effect_of_disk(node, &words) {
            if policy != Restart::Never && !status.success() {
                let (now_ns, server) = (self.cluster.now_ns(), &mut self.servers[node]);
                server.longest_life = server.longest_life.max(Nanos(now_ns - server.started_ns));
                server.failures += 1;
            }
            self.at(EFFECT, Task::Start(node));
        } else if self.phase != Phase::Start {
            // Without words, only the status tells ends apart.
            let kind = if reason.is_some() { "exit".to_owned() } else { format!("silent exit, {}", spelled(status)) };
            let fact = self.end(node, &status.to_string(), &kind, reason);
            self.fact(node, fact);
        }
        Ok(())
    }

    /// A signal has ended a process of a machine's program.
    pub fn died(&mut self, node: usize, death: &Death) -> Result<(), Stop> {
        let Some((_, signal, may_be_of_disk)) = CRASHES.into_iter().find(|(signal, ..)| *signal == death.signal) else {
            return Ok(());
        };
        let reason = self.reason(node, LastWords::error)?;
        if self.servers[node].is_damaged
            || may_be_of_disk && self.is_effect_of_disk(node, reason.as_deref().unwrap_or_default())
        {
            return Ok(());
        }
        let name = last_words::shown(&death.path.file_name().unwrap_or_default().to_string_lossy());
        let plain = name.replace(char::is_numeric, "");
        let kind = format!("{signal} in {}", plain.trim_end_matches(['.', '-']));
        let fact = self.end(node, &format!("`{name}` dies of {signal}"), &kind, reason);
        match self.phase {
            Phase::Start => drop(self.servers[node].early_crash.get_or_insert(fact)),
            _ => self.fact(node, fact),
        }
        Ok(())
    }

    /// The line of a machine's log that `choose` finds among those just before now.
    fn reason(&mut self, node: usize, choose: fn(&LastWords) -> Option<String>) -> Result<Option<String>, Stop> {
        self.read_log_files(node, true)?;
        self.servers[node].words.keep_if_recent(self.cluster.now_ns());
        Ok(choose(&self.servers[node].words))
    }

    /// The fact of an end. `how` is for people, and `kind` for the fingerprint.
    fn end(&self, node: usize, how: &str, kind: &str, reason: Option<String>) -> Fact {
        let site = format!("{}: {kind}", self.kind(node));
        let Some(reason) = reason else { return Fact::Ended { how: Text::from(how), site } };
        let how = Text::from(format!("{how}: {}", last_words::shown(&reason)));
        Fact::Ended { how, site: format!("{site}: {}", last_words::cause(&reason)) }
    }

    /// Whether no fault lasts, no procedure runs, and all programs do.
    pub fn is_calm(&self) -> bool {
        let is_up = |node: usize| self.servers[node].program.is_some() && !self.servers[node].is_stopping();
        self.lasting.is_empty() && !self.operator.is_busy && self.settings.members().all(is_up)
    }

    /// The kind of a machine, for fingerprints. Two releases are two programs, with bugs of their own.
    pub fn kind(&self, host: usize) -> String {
        match self.settings.nodes.get(host) {
            Some(node) if self.servers[host].is_upgraded => format!("upgraded {}", node.kind),
            Some(node) => node.kind.clone(),
            None => "client".to_owned(),
        }
    }

    /// Whether a fault of the disk can have caused an end with these words. A call must have failed since the start.
    /// Once the fault is healed, the program must end at once, or name the error.
    fn is_effect_of_disk(&mut self, node: usize, words: &str) -> bool {
        let started_ns = self.servers[node].started_ns;
        let Some(error_ns) = self.cluster.disk_error_ns(node as HostId).filter(|at_ns| *at_ns >= started_ns) else {
            return false;
        };
        let lasts = self.lasting.values().any(|fault| matches!(fault, Lasting::Disk(full, _) if *full == node));
        let lower = words.to_lowercase();
        let is_named = ["no space left", "input/output error", "i/o error"].iter().any(|error| lower.contains(error));
        let passed_ns = self.cluster.now_ns() - error_ns;
        lasts || passed_ns <= EFFECT.0 || is_named && passed_ns <= STOP_MAX.0
    }
}

/// A status in words, because fingerprints have no numbers.
fn spelled(status: ExitStatus) -> String {
    const DIGITS: [&str; 10] = ["zero", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine"];
    let (kind, number) = status.code().map_or(("signal", status.signal().unwrap_or(0)), |code| ("status", code));
    let digits: Vec<&str> = number.to_string().bytes().map(|digit| DIGITS[usize::from(digit - b'0')]).collect();
    format!("{kind} {}", digits.join("-"))
}
