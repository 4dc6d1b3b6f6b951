//! A cluster: hosts with a disk, an address and programs of their own, on one simulated network.
//!
//! All threads of all hosts are in one schedule, and the harness is one of them. It gets the turn when
//! the network has something to do, or when the story goes on. While it has the turn, nothing else
//! runs, so it can look at everything and change everything.

mod calls;
mod delays;
mod entries;
mod faults;
mod forks;
mod inputs;
mod libraries;
mod limits;
mod loops;
mod names;
mod notes;
mod pace;
mod power;
mod reading;
mod removals;
mod rewind;
mod roots;
mod shares;
mod stacks;
mod stalls;
mod witness;
mod workspaces;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::ExitStatus,
    time::Duration,
};

use seeds::Seed;

pub(crate) use self::limits::reached;
#[doc(hidden)]
pub use self::{calls::Attempt, stalls::*};
pub use self::{
    delays::Delay,
    entries::Entry,
    inputs::Inputs,
    libraries::add_library,
    limits::Limits,
    notes::{NOTES, Note},
    pace::{FileChange, Message, Watched},
    removals::{Removal, Remover},
    rewind::Past,
    roots::{Content, Files, Mount, OF_MACHINE, Outside, Root},
    stacks::Waiting,
    witness::Lineage,
};
use super::{
    BootOptions, DISK, Machine, MachineError, Program, Tried, attributes, boot, isolate,
    memory::Memory,
    program::Input,
    root::{
        self,
        etc::RealEtc,
        own::{Own, WRITABLE},
    },
    wire::Wire,
};
pub use crate::breakpoints::CodeFile;
use crate::{
    disk::{Disk, Timed},
    kernel::{
        End, Settings,
        costs::Costs,
        full::Table,
        net,
        schedule::{HARNESS, State},
        trace, user,
    },
    output::Decoder,
};

/// The number of a host.
pub type HostId = u32;

/// The number of a program.
pub type ProgramId = usize;

/// After this time without a call, a thread is asked whether it waits in a loop. The question costs more
/// than most programs compute between two calls.
const QUIET: Duration = Duration::from_millis(8);

/// The first question comes so much later. Java often computes for so long while it starts, and with one processor few
/// programs wait in loops.
const GRACE: Duration = Duration::from_millis(40);

struct Host {
    name: String,
    /// The disk when the host started, and what happened to it since.
    disk: Disk,
    operations: Vec<Timed>,
    /// The number of starts.
    boots: u32,
    /// The bytes that the operations keep in memory.
    kept_bytes: u64,
    /// The last time at which a fault of the disk let a call fail.
    disk_error_ns: Option<u64>,
    failed_call_ns: Option<u64>,
    names: pace::Names,
    removals: removals::Removals,
}

/// A program of a host.
struct Running {
    host: HostId,
    /// The number of its first process.
    pid: u32,
    has_ended: bool,
    /// Its state, if another program starts it.
    fork: Option<forks::Fork>,
}

/// Something that a program did, and the time.
#[derive(Clone, Debug)]
pub struct Event {
    /// The simulated time.
    pub at_ns: u64,
    /// The program.
    pub program: ProgramId,
    /// The event.
    pub what: Happened,
}

/// An event of a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Happened {
    /// It printed a text, which may be a part of a line, but has whole characters.
    Printed(String),
    /// The same on standard error.
    Complained(String),
    /// It made a call that the machine does not have, and got an error.
    Missed(String),
    /// Its first process ended.
    Ended(ExitStatus),
}

/// A signal has ended a process.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Death {
    /// The program that the process belongs to.
    pub program: ProgramId,
    /// The number of the signal.
    pub signal: i32,
    /// The file that the process ran.
    pub path: PathBuf,
    /// The function of the system under test in which it crashed, if that has a name.
    pub function: Option<String>,
    /// Its stack, from the innermost frame on, without those of the runtime.
    pub stack: Vec<String>,
}

/// A cluster.
pub struct Cluster {
    pub(super) memory: Memory,
    /// The network.
    pub wire: Wire,
    /// Whether disks confirm syncs, but write nothing. A test of a system must notice it.
    pub syncs_do_nothing: bool,
    /// The space and the real time that it may use.
    pub limits: Limits,
    /// The power losses, for the explanation of a failure.
    pub losses: disks::Losses,
    /// The time of the last look at the used space.
    looked_ns: u64,
    /// The place of the user's folder below `/tmp` of this computer, if it is there.
    here_in_tmp: Option<PathBuf>,
    real_etc: RealEtc,
    deaths: Vec<Death>,
    notes: notes::Notes,
    roots: roots::Roots,
    workspaces: workspaces::Workspaces,
    delays: Vec<Delay>,
    pub(super) date: crate::clocks::Date,
    pub(super) progress: crate::progress::Reporter,
    /// See [`Cluster::label_next_program`].
    next_labels: u8,
    reported: pace::Reported,
    seed: Seed,
    hosts: Vec<Host>,
    /// All programs that were ever started.
    programs: Vec<Running>,
    /// The program of each process.
    owners: BTreeMap<u32, ProgramId>,
    /// All events since the last call of [`Cluster::take_events`].
    events: Vec<Event>,
    decoder: Decoder,
}

impl Cluster {
    /// A cluster without hosts. The calling process must have the role `Control`.
    ///
    /// Programs see the files and folders `here` in `/here`, read-only.
    pub fn new(options: BootOptions, here: &[PathBuf]) -> Result<Self, MachineError> {
        let folder = here.first().and_then(|path| fs::canonicalize(path.parent()?).ok());
        let here_in_tmp = folder.and_then(|folder| Some(folder.strip_prefix("/tmp").ok()?.to_owned()));
        let machine = Machine::with_files(here)?;
        root::new_disk().tried("mount the disk")?;
        let one = boot::settings(&options)?;
        let settings = Settings { calls_max: u64::MAX, until_ns: u64::MAX, cluster: true, lenient: true, ..one };
        let mut memory = machine.memory;
        memory.clear_turns();
        memory.restart(settings, 100);
        memory.files().clear();
        let schedule = &mut memory.kernel().schedule;
        schedule.set_state(0, State::Free);
        schedule.processes[0].is_alive = false;
        (schedule.threads_used, schedule.holder) = (0, HARNESS);
        schedule.harness_ns = 0;
        let wire = Wire::new(options.seed).tried("make the network")?;
        Ok(Self {
            memory,
            wire,
            syncs_do_nothing: false,
            limits: Limits::default(),
            losses: disks::Losses::default(),
            looked_ns: 0,
            here_in_tmp: here_in_tmp.filter(|path| path.file_name().is_some()),
            real_etc: machine.real_etc,
            deaths: Vec::new(),
            notes: notes::Notes::default(),
            roots: roots::Roots::default(),
            workspaces: <_>::default(),
            delays: Vec::new(),
            date: <_>::default(),
            progress: <_>::default(),
            next_labels: 0,
            reported: <_>::default(),
            seed: Seed::new(options.seed),
            hosts: Vec::new(),
            programs: Vec::new(),
            owners: BTreeMap::new(),
            events: Vec::new(),
            decoder: Decoder::default(),
        })
    }

    /// Adds a host with an empty disk. The first one has the address 10.0.0.1.
    pub fn host(&mut self, name: &str) -> Result<HostId, MachineError> {
        let id = self.hosts.len() as HostId;
        let name = name.to_owned();
        let disk = Disk::new(0);
        let operations = Vec::new();
        self.hosts.push(Host {
            name,
            disk,
            operations,
            boots: 0,
            kept_bytes: 0,
            disk_error_ns: None,
            failed_call_ns: None,
            names: <_>::default(),
            removals: <_>::default(),
        });
        self.lay_out(id, Disk::new(0), &Remover::OtherDisk)?;
        self.wire.hosts = id + 1;
        self.name_hosts(Vec::new()).map(|()| id)
    }

    /// The parts of the root that a host has for itself now.
    fn own(&self, id: HostId) -> Own<'_> {
        let host = &self.hosts[id as usize];
        Own { name: &host.name, boot: host.boots }
    }

    fn folder(&self, id: HostId, name: &str) -> PathBuf {
        self.own(id).path(name)
    }

    /// The place at which the harness can read a file of a host. A relative path begins at its disk. `None` if
    /// programs cannot write there.
    pub fn real_path(&self, id: HostId, path: &Path) -> Option<PathBuf> {
        if let Some(path) = self.path_in_root(id, path) {
            return Some(path);
        }
        let path = Path::new(DISK).join(path);
        WRITABLE.iter().find_map(|(name, to)| Some(self.folder(id, name).join(path.strip_prefix(to).ok()?)))
    }

    /// Gives a host its disk, and new folders for files that do not survive.
    fn lay_out(&mut self, id: HostId, disk: Disk, remover: &Remover) -> Result<(), MachineError> {
        if self.hosts[id as usize].boots > 0 {
            self.own(id).remove().tried("remove the old disk")?;
            self.memory.mapped_files().close_removed();
        }
        self.hosts[id as usize].boots += 1;
        self.own(id).make(self.here_in_tmp.as_deref()).tried("make the folders of a host")?;
        self.begin_boot(id)?;
        let disk = attributes::lay_out(disk, &self.folder(id, "disk")).tried("lay out the disk")?;
        self.memory.allocate(&disk).tried("lay out the disk")?;
        for (inode, user) in disk.owners() {
            self.memory.users().give(user::file(inode, true), [user; 2]);
        }
        self.give_first_owners(id);
        let now_ns = self.now_ns();
        let names = pace::Names::of(&disk);
        let host = &mut self.hosts[id as usize];
        host.removals.compare(&host.names, &names, now_ns, remover);
        (host.names, host.disk, host.operations, host.kept_bytes) = (names, disk, Vec::new(), 0);
        Ok(())
    }

    /// The simulated time.
    pub fn now_ns(&mut self) -> u64 {
        self.memory.kernel().schedule.now_ns
    }

    /// The hash and the number of all calls, and of all switches.
    pub fn trace(&mut self) -> (trace::Trace, u64) {
        let kernel = self.memory.kernel();
        (kernel.trace, kernel.schedule.switches)
    }

    /// Ends all programs. Returns the time of the processor that the cluster has used, and how often a
    /// thread waited in a loop without calls.
    pub fn stop(&mut self) -> ([f64; 2], u64) {
        for host in 0..self.hosts.len() as u32 {
            self.kill(host);
        }
        isolate::reap();
        (isolate::processor_seconds(), self.memory.kernel().spins)
    }

    /// The first calls, for a comparison with another run.
    pub fn calls(&mut self) -> Vec<trace::Entry> {
        self.memory.calls().to_vec()
    }

    /// Starts a program.
    pub fn start(&mut self, host: HostId, program: &Program) -> Result<ProgramId, MachineError> {
        self.start_as(host, program, 0)
    }

    /// The same, as the user with this number. A [`Root`] has a user of its own.
    pub fn start_as(&mut self, host: HostId, program: &Program, user: u32) -> Result<ProgramId, MachineError> {
        self.start_in_root(host, program).unwrap_or_else(|| {
            self.show_named(host, program);
            let identity = user::Identity { users: [user; 3], groups: [user; 3], ..Default::default() };
            let identity = self.workspaces.identity(host).filter(|own| own.users[0] == user).unwrap_or(identity);
            self.start_with(host, program, Input::Text, identity, self.view(host))
        })
    }

    fn start_with(
        &mut self,
        host: HostId,
        program: &Program,
        input: Input,
        identity: user::Identity,
        view: isolate::View,
    ) -> Result<ProgramId, MachineError> {
        let schedule = &mut self.memory.kernel().schedule;
        let Some(slot) = schedule.add_program(host) else {
            return Err(limits::reached(Table::Threads as u64)).tried("start a program");
        };
        let process = schedule.threads[slot as usize].process;
        let pid = schedule.threads[slot as usize].tid;
        schedule.holder = slot;
        self.memory.used().label(process, std::mem::take(&mut self.next_labels));
        let users = self.memory.users();
        users.identities[process as usize] = identity;
        users.has_others |= identity != user::Identity::default();
        let schedule = &mut self.memory.kernel().schedule;
        schedule.harness_ns = schedule.now_ns + 1;
        let turn = self.memory.turn(slot);
        turn.go.store(0, std::sync::atomic::Ordering::Relaxed);
        turn.selector.store(0, std::sync::atomic::Ordering::Relaxed);
        let id = self.programs.len();
        program.start(pid, (&format!("input.{id}"), input), Some(view))?;
        self.programs.push(Running { host, pid, has_ended: false, fork: None });
        self.owners.insert(process, id);
        self.wait()?;
        Ok(id)
    }

    /// Waits until the harness has the turn again.
    fn wait(&mut self) -> Result<(), MachineError> {
        let limits = self.limits;
        let is_exceeded = std::cell::Cell::new(false);
        let now_ns = self.memory.kernel().schedule.now_ns;
        let progress = &self.progress;
        progress.report_if_due(now_ns);
        let is_over = |now_ns| {
            progress.report_if_due(now_ns);
            is_exceeded.set(limits.are_far_exceeded() || limits.is_standing_still(progress));
            is_exceeded.get()
        };
        if let Err(thread) = self.memory.wait([GRACE, QUIET], is_over) {
            let error = self.stuck(thread);
            self.read_record();
            return Err(error);
        }
        if is_exceeded.get() {
            return Err(self.exceeded());
        }
        if self.memory.kernel().end != End::Open {
            let error = self.ended_early();
            self.read_record();
            return Err(error);
        }
        Ok(())
    }

    /// Goes on until a time, or until something has happened.
    pub fn go_on(&mut self, until_ns: u64) -> Result<(), MachineError> {
        loop {
            // The last words of a program come before its end.
            if self.memory.kernel().recorded > 0 {
                self.read_record();
            }
            self.notice_ends();
            self.check_limits()?;
            let wire_ns = self.wire.work(&mut self.memory).tried("carry bytes")?;
            let has_entry = self.memory.breakpoints().0.has_news();
            let schedule = &mut self.memory.kernel().schedule;
            let has_news = !(self.events.is_empty() && self.deaths.is_empty() && self.reported.is_empty());
            if schedule.now_ns >= until_ns || has_news || has_entry || !self.notes.lines.is_empty() {
                return Ok(());
            }
            schedule.harness_ns = wire_ns.min(until_ns);
            match schedule.next_thread() {
                Some(HARNESS) | None => continue,
                Some(next) => self.memory.hand_to(next),
            }
            self.wait()?;
        }
    }

    /// Notices programs whose first process has ended.
    fn notice_ends(&mut self) {
        if !self.memory.net().has_closed {
            return;
        }
        let at_ns = self.now_ns();
        for (pid, status) in isolate::reap() {
            if let Some(program) = self.programs.iter().position(|running| running.pid == pid && !running.has_ended) {
                self.end_program(program, at_ns, status);
            }
        }
    }

    fn end_program(&mut self, program: ProgramId, at_ns: u64, status: ExitStatus) {
        self.programs[program].has_ended = true;
        // A process that lives on may still complete a character.
        if self.processes(program).is_empty() {
            self.notes.end(program);
            for descriptor in self.decoder.end(program) {
                self.print(at_ns, program, descriptor, char::REPLACEMENT_CHARACTER.into());
            }
        }
        self.events.push(Event { at_ns, program, what: Happened::Ended(status) });
    }

    /// The events since the last call.
    pub fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }

    /// The processes that a signal has ended since the last call. Kills by the harness do not count.
    pub fn take_deaths(&mut self) -> Vec<Death> {
        std::mem::take(&mut self.deaths)
    }

    /// The last time at which a fault of a host's disk let a call fail.
    pub fn disk_error_ns(&self, host: HostId) -> Option<u64> {
        self.hosts[host as usize].disk_error_ns
    }

    /// The costs of the programs of a host since the beginning.
    pub fn costs(&mut self, host: HostId) -> Costs {
        self.read_record();
        self.memory.kernel().costs[host as usize]
    }

    /// Sends a signal to all processes of a host. Returns how many there are.
    pub fn signal(&mut self, host: HostId, signal: i32) -> usize {
        let alive = self.alive(host);
        alive.iter().for_each(|process| self.signal_process(*process, signal));
        alive.len()
    }

    /// Sends a signal to the first process of a program. Returns false if that process has ended.
    #[doc(hidden)]
    pub fn signal_first(&mut self, program: ProgramId, signal: i32) -> bool {
        let processes = self.processes(program);
        let pid = self.programs[program].pid;
        let all = &self.memory.kernel().schedule.processes;
        let first = processes.into_iter().find(|process| all[*process as usize].pid == pid);
        first.inspect(|process| self.signal_process(*process, signal)).is_some()
    }

    fn signal_process(&mut self, process: u32, signal: i32) {
        let schedule = &mut self.memory.kernel().schedule;
        isolate::kill(schedule.processes[process as usize].pid, signal);
        schedule.post(process, None, signal as u32);
    }

    /// The processes of a host, as positions.
    fn alive(&mut self, host: HostId) -> Vec<u32> {
        let schedule = &self.memory.kernel().schedule;
        let is_alive = |process: &u32| {
            let found = schedule.processes[*process as usize];
            found.is_alive && found.host == host
        };
        (0..schedule.processes_used).filter(is_alive).collect()
    }

    /// Whether a process of the host runs.
    pub fn is_running(&mut self, host: HostId) -> bool {
        !self.alive(host).is_empty()
    }

    /// Kills all processes of a host at once. Its disk and its address stay. Returns how many there
    /// were.
    pub fn kill(&mut self, host: HostId) -> usize {
        let alive = self.alive(host);
        self.kill_all(&alive);
        alive.len()
    }

    /// Kills a program and everything that it has started.
    pub fn kill_program(&mut self, program: ProgramId) {
        if self.programs[program].fork == Some(forks::Fork::Expected) {
            self.programs[program].fork = Some(forks::Fork::Unwanted);
        }
        let processes = self.processes(program);
        self.kill_all(&processes);
    }

    /// Kills the `nth` youngest process of a program, counted from 0, and round and round. Returns false, and kills
    /// nothing, if that is its oldest one.
    pub fn kill_process(&mut self, program: ProgramId, nth: u64) -> bool {
        let mut processes = self.processes(program);
        let all = &self.memory.kernel().schedule.processes;
        processes.sort_by_key(|process| std::cmp::Reverse(all[*process as usize].pid));
        let at = nth.checked_rem(processes.len() as u64).map(|at| at as usize).filter(|at| at + 1 < processes.len());
        at.inspect(|at| self.kill_all(&processes[*at..=*at])).is_some()
    }

    /// The processes of a program, as positions.
    fn processes(&mut self, program: ProgramId) -> Vec<u32> {
        let alive = self.alive(self.programs[program].host);
        alive.into_iter().filter(|process| self.owner(*process) == Some(program)).collect()
    }

    fn kill_all(&mut self, processes: &[u32]) {
        for process in processes {
            let schedule = &mut self.memory.kernel().schedule;
            isolate::kill(schedule.processes[*process as usize].pid, libc::SIGKILL);
            schedule.end_process(*process);
            self.memory.wait_for_leaving();
        }
        self.notice_ends();
    }

    /// The program that a process belongs to.
    fn owner(&mut self, process: u32) -> Option<ProgramId> {
        let first = self.memory.kernel().schedule.processes.get(process as usize)?.program;
        self.owners.get(&first).copied()
    }

    /// Gives the kernel the fixes of a [version](crate::kernel::version), before any program runs. Two fixes need a
    /// call of their own, because old plans can have them alone: [`Self::serve_names`] and [`Self::wake_at_epoll_ctl`].
    #[doc(hidden)]
    pub fn set_kernel_version(&mut self, version: u32) {
        self.memory.kernel().schedule.set_version(version);
    }

    /// Lets `epoll_ctl` wake a thread in `epoll_wait`, as Linux does.
    pub fn wake_at_epoll_ctl(&mut self) {
        self.memory.kernel().schedule.wake_at_epoll_ctl();
    }

    /// The processes of a host make no progress from now on, or go on.
    pub fn pause(&mut self, host: HostId, stands: bool) {
        self.memory.kernel().schedule.pause(host, stands);
    }

    /// The TCP ports on which programs of a host listen.
    pub fn listens(&mut self, host: HostId) -> Vec<u16> {
        let net = self.memory.net();
        let sockets = net.sockets[..net.used as usize].iter();
        let listens = sockets.filter(|socket| socket.state == net::State::Listening && socket.host == host);
        let mut ports: Vec<u16> = listens.map(|socket| socket.local.port).collect();
        ports.sort_unstable();
        ports.dedup();
        ports
    }
}
