//! The programs of the system: their starts, their stops, and whether they listen. `ends` has the ways in which they
//! exit or crash by themselves, `crashes` the reports of crashes, `exits` the exits that `restart` allows, and `errors`
//! those that an error or a watchdog explains.

mod crashes;
mod ends;
mod errors;
mod exits;
mod not_ready;

use std::{collections::BTreeSet, process::ExitStatus};

use harness::{
    event::{Exit, SimulatorEvent, Text},
    plan::Nanos,
};
use machine::{
    Program,
    cluster::{HostId, ProgramId},
    disk::DiskModel,
};

use self::{
    crashes::{End, LateCrash},
    exits::Exits,
};
pub use self::{
    ends::{Around, refuse_read_only},
    errors::Stall,
    not_ready::NotReady,
};
use super::{
    commands,
    logs::Logs,
    programs::{Owner, Programs},
};
use crate::{
    facts::{Fact, excuse::Cause},
    run::core::{Core, LOOK, Phase, Stop, Task, fail},
    spec::settings::Variables,
};

/// The name in reports if an admin table fails without any fault.
pub const ADMIN_WORKS: &str = "admin-works";

/// The labels of the programs of the first release and of the other one, for the files that they use.
pub const LABELS: [u8; 2] = [1, 2];

/// A program without a port is ready when it has run for so long.
pub const QUIET_START: Nanos = Nanos::secs(1);

/// A program that does not stop within this time is killed.
const STOP_MAX: Nanos = Nanos::secs(30);

/// The number of equal failures in a row that is a crash loop.
const CRASH_LOOP: u32 = 3;

/// The kernel chooses ports from this one on.
const FIRST_CHOSEN_PORT: u16 = 32768;

/// The programs of all nodes.
pub struct Servers {
    all: Vec<Server>,
    /// The kinds of machines that have been ready. Their later exits and crashes are no mistakes of the system file.
    worked: BTreeSet<String>,
    /// The first crash after which its program went on or started again.
    late_crash: Option<LateCrash>,
    /// The function in which the crash happened that fails the run.
    crashed_in: Option<String>,
    /// The sites of the exits that a long hold alone causes.
    watchdogs: Vec<String>,
    /// The exit during a long hold that fails the run.
    stall: Option<Stall>,
    /// The time of the last search for the ports of programs that had none.
    looked_ns: u64,
}

#[derive(Default)]
struct Server {
    /// The program, if it runs.
    program: Option<ProgramId>,
    /// Whether the machine has no power.
    is_off: bool,
    /// Whether the next start is one of the other release.
    wants_upgrade: bool,
    /// Whether a procedure keeps the program down.
    is_held: bool,
    /// The variables of a procedure that has started the program, and waits until it is ready.
    awaited: Option<Variables>,
    /// Whether the program has started during the faults, and does not listen yet.
    is_starting: bool,
    /// Whether the program was a job, which has done its work and exited.
    is_done: bool,
    /// The ports on which the program has listened before its first fault.
    ports: Vec<u16>,
    /// Whether the program was ever seen to listen on a port, which no job does.
    has_listened: bool,
    /// A crash during the first start. It counts if the system then works, and otherwise the set-up is wrong.
    early_crash: Option<End>,
    /// Whether the program counted as ready before `early_crash`.
    was_ready: bool,
    /// The exits that `restart` has allowed, with any status.
    exits: Exits,
    /// The longest time that the program has run before a failure which `restart` allows. `failures` counts those
    /// failures.
    longest_life: Nanos,
    failures: u32,
    /// The site of the program's last failure, and how often it came in a row while no fault lasted and all peers were
    /// up.
    repeated: (String, u32),
    /// The time of the present start.
    started_ns: u64,
    /// How long the program stays down after it has stopped, if it was asked to stop.
    stopping: Option<Nanos>,
    /// Whether the program's first process may exit while the others go on.
    is_daemon: bool,
    /// The status of the first process, if others go on without it.
    status: Option<ExitStatus>,
}

impl Server {
    /// Returns a port that the program had before, and that is not in `listens`. Ports that the kernel chooses differ
    /// from start to start, so only their number counts.
    fn missing_port(&self, listens: &[u16]) -> Option<u16> {
        let chosen = |ports: &[u16]| ports.iter().filter(|port| **port >= FIRST_CHOSEN_PORT).count();
        let has_others = chosen(listens) >= chosen(&self.ports);
        self.ports.iter().copied().find(|port| !(listens.contains(port) || *port >= FIRST_CHOSEN_PORT && has_others))
    }
}

impl Servers {
    pub fn new(count: usize) -> Self {
        Self {
            all: (0..count).map(|_| Server::default()).collect(),
            worked: BTreeSet::new(),
            late_crash: None,
            crashed_in: None,
            watchdogs: Vec::new(),
            stall: None,
            looked_ns: 0,
        }
    }

    pub fn runs(&self, node: usize) -> bool {
        self.all[node].program.is_some()
    }

    /// Whether the program of a node runs, and was not asked to stop.
    pub fn is_up(&self, node: usize) -> bool {
        self.runs(node) && self.all[node].stopping.is_none()
    }

    /// Whether the program of a node runs, was not asked to stop, and has listened since its start.
    pub fn is_serving(&self, node: usize) -> bool {
        self.is_up(node) && !self.all[node].is_starting
    }

    pub fn is_any_stopping(&self) -> bool {
        self.all.iter().any(|server| server.stopping.is_some())
    }

    pub fn is_off(&self, node: usize) -> bool {
        self.all[node].is_off
    }

    pub fn is_held(&self, node: usize) -> bool {
        self.all[node].is_held
    }

    pub fn is_awaited(&self, node: usize) -> bool {
        self.all[node].awaited.is_some()
    }

    pub fn is_done(&self, node: usize) -> bool {
        self.all[node].is_done
    }

    pub fn wants_upgrade(&self, node: usize) -> bool {
        self.all[node].wants_upgrade
    }

    /// Chooses the release of the next start.
    pub fn choose_release(&mut self, node: usize, is_upgraded: bool) {
        self.all[node].wants_upgrade = is_upgraded;
    }

    /// Keeps faults from starting the program, or allows it again.
    pub fn hold(&mut self, node: usize, is_held: bool) {
        self.all[node].is_held = is_held;
    }

    /// Notes that a procedure waits for the program of a node, whose starts then get these variables. `None` ends the
    /// wait.
    pub fn await_with(&mut self, node: usize, variables: Option<Variables>) {
        self.all[node].awaited = variables;
    }

    /// The number of failures that `restart` has allowed, and the longest time that the program ran before one.
    pub fn failures(&self, node: usize) -> (u32, Nanos) {
        (self.all[node].failures, self.all[node].longest_life)
    }

    /// A program that is down, and has failed in the same way at each of its last starts without a reason outside.
    pub fn crash_loop(&self) -> Option<usize> {
        self.all.iter().position(|server| server.program.is_none() && server.repeated.1 >= CRASH_LOOP)
    }

    /// Whether something may change without an event: a process in the background, or the ports of an awaited start.
    pub fn have_silent_work(&self, awaits_ready: bool) -> bool {
        self.all.iter().any(|server| server.status.is_some() || awaits_ready && server.is_starting)
    }

    /// A command of a node, with the programs of its present release and the variables of a procedure.
    pub fn command(&self, core: &Core<'_>, node: usize, text: &str) -> Program {
        let server = &self.all[node];
        let first = if core.phase() == Phase::Start { "yes" } else { "" };
        let more = [("FIRST".to_owned(), first.to_owned())].into_iter().chain(server.awaited.iter().flatten().cloned());
        commands::of_release(&core.machines, node, text, &more.collect(), server.wants_upgrade)
    }

    /// Starts the program of a node, unless it runs.
    pub fn start(
        &mut self,
        core: &mut Core<'_>,
        programs: &mut Programs,
        logs: &mut Logs,
        node: usize,
    ) -> Result<(), Stop> {
        let server = &mut self.all[node];
        let description = &core.system.nodes[node];
        if server.program.is_some() || core.machines.is_absent(node) {
            return Ok(());
        }
        if std::mem::take(&mut server.is_off) {
            core.cluster.power_on(node as HostId);
        }
        if server.is_held {
            return Ok(());
        }
        logs.begin_anew(node);
        (server.started_ns, server.is_starting) = (core.now_ns(), core.phase() == Phase::Work);
        server.exits.note_start(server.started_ns);
        let was_upgraded = core.is_upgraded(node);
        let upgrade = description.upgrade.as_ref().filter(|_| server.wants_upgrade);
        let program = self.command(core, node, upgrade.unwrap_or(&description.command));
        let release = Text::from(if upgrade.is_some() { "the other release" } else { "" });
        core.happened(node, SimulatorEvent::ProcessStarted { release });
        if was_upgraded != upgrade.is_some() {
            core.fact(node, if was_upgraded { Fact::RolledBack {} } else { Fact::Upgraded {} });
        }
        core.cluster.label_next_program(LABELS[usize::from(upgrade.is_some())]);
        programs.containers().switch(node, upgrade.is_some());
        self.all[node].program = Some(programs.run(core, node, Owner::Server(node), &program)?);
        Ok(())
    }

    /// Asks the program of a node to stop, and to start again after `down`. Returns false if it does not run.
    pub fn ask_to_stop(&mut self, core: &mut Core<'_>, programs: &mut Programs, node: usize, down: Nanos) -> bool {
        if !self.is_up(node) {
            return false;
        }
        self.note_ports(core, node);
        self.all[node].stopping = Some(down);
        let signal = programs.containers().stop_signal(node);
        let grace = core.system.nodes[node].stop_grace;
        let program = self.all[node].program.filter(|_| grace.is_some());
        // A daemon has no first process any more.
        if !program.is_some_and(|program| core.cluster.signal_first(program, signal)) {
            core.cluster.signal(node as HostId, signal);
        }
        core.at(grace.unwrap_or(STOP_MAX), Task::Kill(node, core.starts(node)));
        true
    }

    /// Programs that are stopping start again at once.
    pub fn shorten_stops(&mut self) {
        self.all.iter_mut().for_each(|server| server.stopping = server.stopping.map(|_| Nanos::ZERO));
    }

    /// Kills all processes of a node. Returns the time for which it was to stay down, if it was asked to stop.
    pub fn kill(&mut self, core: &mut Core<'_>, node: usize, cause: Exit) -> Option<Nanos> {
        self.note_ports(core, node);
        // The rest of a program would keep its ports and files.
        core.cluster.kill(node as HostId);
        core.happened(node, SimulatorEvent::ProcessExited { cause });
        let server = &mut self.all[node];
        (server.program, server.status, server.is_starting) = (None, None, false);
        server.stopping.take()
    }

    /// Kills one process of a node's program. Returns false, and kills nothing, if the choice falls on its oldest one.
    pub fn kill_process(&self, core: &mut Core<'_>, node: usize, younger: u64) -> bool {
        self.all[node].program.is_some_and(|program| core.cluster.kill_process(program, younger))
    }

    /// Takes the power of a node. Returns the numbers of its pending changes, and of the lost ones.
    pub fn cut_power(
        &mut self,
        core: &mut Core<'_>,
        node: usize,
        (disk, draw): (DiskModel, u64),
    ) -> Result<(usize, usize), Stop> {
        self.all[node].is_off = true;
        Ok(core.cluster.lose_power_with(node as HostId, disk, draw)?)
    }

    /// Takes a node out of the system, with its disk.
    pub fn lose(&mut self, core: &mut Core<'_>, node: usize) -> Result<(), Stop> {
        if self.runs(node) {
            self.kill(core, node, Exit::Killed);
        }
        self.cut_power(core, node, (DiskModel::Kill, 0))?;
        core.machines.set_absent(node, true);
        core.excuse(Cause::EmptyDisk, &[node]);
        core.fact(node, Fact::Lost {});
        Ok(())
    }

    /// Takes a damaged node out of the system, with its disk. No procedure replaces it, so the run ends if it was the
    /// last node with data.
    pub fn abandon(&mut self, core: &mut Core<'_>, node: usize) -> Result<(), Stop> {
        let had_data = core.machines.holders().contains(&node);
        self.lose(core, node)?;
        if had_data { demand_data(core, node) } else { Ok(()) }
    }

    /// Notes the ports of a program, unless it had some before. It may have opened them long after its start.
    pub fn note_ports(&mut self, core: &mut Core<'_>, node: usize) {
        let listens = core.cluster.listens(node as HostId);
        if !listens.is_empty() {
            core.witness.serves(node);
        }
        if !self.has_ports(node) {
            self.all[node].ports = listens;
        }
    }

    pub fn has_ports(&self, node: usize) -> bool {
        !self.all[node].ports.is_empty()
    }

    /// Notices the programs that open their first port long after their start.
    pub fn watch_ports(&mut self, core: &mut Core<'_>) {
        let now_ns = core.now_ns();
        if now_ns < self.looked_ns + LOOK.0 {
            return;
        }
        self.looked_ns = now_ns;
        for (node, server) in self.all.iter_mut().enumerate().filter(|(_, server)| server.ports.is_empty()) {
            server.has_listened = server.has_listened || !core.cluster.listens(node as HostId).is_empty();
        }
    }

    /// Whether a program has never listened on a port, so that it may be a job.
    fn may_be_job(&self, node: usize) -> bool {
        !self.has_ports(node) && !self.all[node].has_listened
    }

    /// Notes further ports of a program. Returns whether it has some.
    pub fn note_more_ports(&mut self, core: &mut Core<'_>, node: usize) -> bool {
        let listens = core.cluster.listens(node as HostId);
        let has_more = listens.len() > self.all[node].ports.len();
        if has_more {
            self.all[node].ports = listens;
        }
        has_more
    }

    /// Whether a program of this kind and release has been ready.
    pub fn has_worked(&self, core: &Core<'_>, node: usize) -> bool {
        self.worked.contains(&core.kind(node))
    }

    /// Notes that a program can be used.
    pub fn note_ready(&mut self, core: &mut Core<'_>, node: usize) {
        self.worked.insert(core.kind(node));
        if !self.has_ports(node) {
            core.witness.serves(node);
        }
        core.fact(node, Fact::Ready {});
    }

    /// Records the fact `ready` if a program listens again after a start during the faults. Returns whether it has
    /// recorded it.
    pub fn notice_start(&mut self, core: &mut Core<'_>, node: usize) -> bool {
        let is_new = self.all[node].is_starting && core.phase() == Phase::Work && self.is_listening(core, node).is_ok();
        if is_new {
            self.all[node].is_starting = false;
            self.note_ready(core, node);
        }
        is_new
    }

    /// Whether a program listens on its ports. With the key `ready`, one of them is enough, or else some time.
    pub fn is_listening(&self, core: &mut Core<'_>, node: usize) -> Result<(), NotReady> {
        let server = &self.all[node];
        let listens = core.cluster.listens(node as HostId);
        match server.missing_port(&listens).filter(|_| core.system.nodes[node].ready.is_none()) {
            _ if server.is_done => Ok(()),
            _ if server.program.is_none() => Err(NotReady::Exited),
            Some(port) => Err(NotReady::MissingPort(port)),
            None if listens.is_empty() && core.cluster.now_ns() < server.started_ns + QUIET_START.0 => {
                Err(NotReady::NoPort)
            }
            None => Ok(()),
        }
    }
}

/// Ends the run if no machine with data is left after the loss of the node `lost`.
pub fn demand_data(core: &Core<'_>, lost: usize) -> Result<(), Stop> {
    if !core.machines.holders().is_empty() {
        return Ok(());
    }
    let remedy = "let the procedure `start` a machine, or use `machines` for a larger system";
    fail(ADMIN_WORKS, format!("`{}` is lost, and was the last machine with data; {remedy}", core.name(lost)))
}
