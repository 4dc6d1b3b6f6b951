//! A cluster: simulated machines, each with its own disk, address and programs, on one simulated network.
//!
//! Identifiers such as [`HostId`] and `host` refer to such a machine. In comments, "the host" is the real computer.
//!
//! The threads of all machines share one scheduler, and only one of them has *the turn*, which is the right to run. The
//! *harness*, the process that owns the [`Cluster`], is scheduled like one more thread. It gets the turn when the
//! network has work to do, or when it is time for the caller of [`Cluster::go_on`] to continue. Nothing else runs
//! during its turn, so it can inspect and change everything, including the kernel model in shared memory.
//!
//! Processes and threads are identified by their *slots*, which are indices into the scheduler's tables.
//!
//! This file contains the main loop. Each child module adds the methods for one job:
//!
//! | module | job |
//! |---|---|
//! | `machines` | adds machines, and installs their disks |
//! | `names`, `new_addresses` | assign addresses and DNS names, and change them |
//! | `streams` | seeds the random streams of machines and programs |
//! | `roots`, `initial_files` | give a machine the root directory of a container image |
//! | `shares` | creates volumes that several machines mount |
//! | `workspaces` | gives a machine a copy of the user's project |
//! | `libraries` | adds libraries to `/usr/lib` |
//! | `programs`, `forks` | start programs, and report their exits |
//! | `processes` | signals, kills and pauses processes |
//! | `dispatch` | reads the shim's log of what programs did, and passes each entry on |
//! | `executions` | lists the commands that a test executes |
//! | `notes` | collects the lines that programs write to `/machine/notes` |
//! | `watches` | stops the run right after file operations, messages and output |
//! | `function_entries` | stops the run at function entries, or counts them |
//! | `failable_calls` | stops the run before system calls that can fail, and makes them fail |
//! | `file_names`, `removals` | track the paths of files, and why files disappeared |
//! | `power`, `rewind` | simulate a power loss, now or at an earlier time |
//! | `faults` | injects other faults into connections and disks |
//! | `delays`, `stalls` | delay threads, to expose races |
//! | `limits` | ends a run that needs too much time or space |
//! | `counter` | handles busy loops with the jump counter |
//! | `epilogue` | runs a program after the end of the run |
//! | `stacks` | captures the stacks of blocked threads |
//! | `call_log`, `used_files` | record the system calls of a run, and the host files that it used |
//! | `written` | reports hashes of the bytes that programs wrote |
//! | `inputs` | hashes what a run learned about the host's files, for the cache |

mod call_log;
mod counter;
mod delays;
mod dispatch;
mod epilogue;
mod executions;
mod failable_calls;
mod faults;
mod file_names;
mod forks;
mod function_entries;
mod initial_files;
mod inputs;
mod libraries;
mod limits;
mod machines;
mod names;
mod new_addresses;
mod notes;
mod power;
mod processes;
mod programs;
mod removals;
mod rewind;
mod roots;
mod shares;
mod stacks;
mod stalls;
mod streams;
mod used_files;
mod watches;
mod workspaces;
mod written;

use std::{
    cell::Cell,
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use seeds::Seed;

pub(crate) use self::limits::table_full_error;
pub use self::{
    delays::Delay,
    function_entries::Entry,
    initial_files::{Content, Files},
    inputs::Inputs,
    libraries::add_library,
    limits::Limits,
    notes::{NOTES, Note},
    programs::{Death, Event, Happened},
    removals::{Removal, Remover},
    rewind::Past,
    roots::{Mount, OF_MACHINE, Outside, Root},
    stacks::ProcessStacks,
    used_files::Lineage,
    watches::{FileChange, Message, Watched},
};
pub use self::{epilogue::Epilogue, executions::Execution};
pub use self::{failable_calls::CallAttempt, stalls::*};
use self::{machines::Host, programs::ProgramState};
pub use crate::breakpoints::CodeFile;
use crate::{
    BootOptions, ErrorContext as _, Machine, MachineError, boot, control, isolate,
    kernel::{
        End, Settings,
        costs::Costs,
        schedule::{HARNESS, State},
        sources::Seeds,
    },
    memory::Memory,
    output::Decoder,
    root::{self, etc::RealEtc},
    wire::Wire,
};

/// The number of a simulated machine, not of the real host. Machines are numbered from 0, in the order in which they
/// were added.
pub type HostId = u32;

/// The number of a program that the harness started, on any machine. A program consists of its first process and all
/// descendants of that process.
pub type ProgramId = usize;

/// A thread that uses this much CPU time without a system call is interrupted, to check whether it is spinning in a
/// loop that waits for another thread. The check takes longer than most programs compute between two system calls.
const SPIN_CHECK_INTERVAL: Duration = Duration::from_millis(8);

/// The extra CPU time that a thread may use without a system call before it is first checked for spinning. Java often
/// computes this long while it starts, and few programs spin on a machine with one CPU.
const SPIN_CHECK_GRACE: Duration = Duration::from_millis(40);

/// The PID with which the kernel model starts. The cluster's processes and threads get the numbers after it.
const INITIAL_PID: u32 = 100;

/// A set of simulated machines that run real programs on a simulated network, one thread at a time.
///
/// Add machines with [`Cluster::host`], and start programs with [`Cluster::start`]. Then call [`Cluster::go_on`] to let
/// them run, and collect the results with the `take_` methods. Faults are injected between those calls.
pub struct Cluster {
    /// The kernel model, in the memory that the harness shares with the programs.
    pub(super) memory: Memory,
    /// The simulated network.
    pub wire: Wire,
    /// Whether the disks report syncs as successful without making anything durable. This shows whether a test is able
    /// to detect data loss.
    pub syncs_do_nothing: bool,
    /// Whether a power loss drops all unsynced changes, instead of a random set.
    loses_all: bool,
    /// The disk space and the real time that the run may use.
    pub limits: Limits,
    /// Describes the run's power losses, and overrides what they lose, when a failure is being explained.
    pub losses: disks::Losses,
    /// The simulated time at which the used disk space was last measured.
    last_space_check_ns: u64,
    /// The path of the directory behind `/here`, relative to the host's `/tmp`, if it is below that. Each machine gets
    /// a symlink there, because its own `/tmp` hides the host's.
    here_in_tmp: Option<PathBuf>,
    /// The host's real `/etc`, from which machines get the files that their commands name.
    real_etc: RealEtc,
    /// The processes that died of a signal since the last call of [`Cluster::take_deaths`].
    deaths: Vec<Death>,
    failed_exits: Vec<(ProgramId, u64)>,
    executions: Vec<Execution>,
    /// The lines that programs wrote to [`NOTES`].
    notes: notes::Notes,
    /// The root directories, initial files and shared volumes of the machines that run container images.
    roots: roots::Roots,
    /// The copies of the user's project, on the machines that run the user's tests.
    workspaces: workspaces::Workspaces,
    /// The thread delays that [`Cluster::take_delays`] has not returned yet, in order.
    delays: Vec<Delay>,
    pub(super) date: crate::clocks::DateOffset,
    pub(super) progress: crate::progress::ProgressReporter,
    /// Whether the run may start again with the jump counter.
    may_restart: bool,
    /// The label bits for the next program that starts. See [`Cluster::label_next_program`].
    next_labels: u8,
    /// The role of the next program that starts. See [`Cluster::set_next_role`].
    next_role: String,
    /// The system calls that the caller asked to be told about, and has not taken yet.
    watch_reports: watches::WatchReports,
    seed: Seed,
    /// The simulated machines, indexed by [`HostId`].
    hosts: Vec<Host>,
    /// All programs of the run, including those that exited, indexed by [`ProgramId`].
    programs: Vec<ProgramState>,
    /// Maps the slot of each program's first process to that program.
    program_by_first_process: BTreeMap<u32, ProgramId>,
    /// The events since the last call of [`Cluster::take_events`].
    events: Vec<Event>,
    /// Decodes the programs' output as UTF-8, even if a character is split across writes.
    decoder: Decoder,
}

impl Cluster {
    /// Creates a cluster without any machines. The calling process must be a run's isolated process, which has the role
    /// `Control`.
    ///
    /// Programs see the files and directories listed in `here` under `/here`, read-only.
    pub fn new(options: BootOptions, here: &[PathBuf]) -> Result<Self, MachineError> {
        let here_in_tmp = parent_below_tmp(here);
        let machine = Machine::with_files(here)?;
        root::mount_empty_disk().context("mount the disk")?;

        let defaults = boot::kernel_settings(&options)?;
        let settings = Settings { calls_max: u64::MAX, until_ns: u64::MAX, cluster: true, lenient: true, ..defaults };
        let mut memory = machine.memory;
        memory.reset_threads_and_users();
        memory.reset_kernel(settings, INITIAL_PID);
        memory.files().clear();

        // A fresh kernel model has one running process. A cluster starts with none, and the harness has the turn.
        let schedule = &mut memory.kernel().schedule;
        schedule.set_state(0, State::Free);
        schedule.processes[0].is_alive = false;
        schedule.threads_used = 0;
        schedule.holder = HARNESS;
        schedule.harness_ns = 0;
        schedule.counter.counts_all = control::is_restart_with_counter();
        memory.stuck_cpu_time = counter::UNCOUNTED_CPU_TIME;

        let wire = Wire::new(Seeds::new(options.seed)).context("make the network")?;
        Ok(Self {
            memory,
            wire,
            syncs_do_nothing: false,
            loses_all: false,
            limits: Limits::default(),
            losses: disks::Losses::default(),
            last_space_check_ns: 0,
            here_in_tmp,
            real_etc: machine.real_etc,
            deaths: Vec::new(),
            failed_exits: Vec::new(),
            executions: Vec::new(),
            notes: notes::Notes::default(),
            roots: roots::Roots::default(),
            workspaces: workspaces::Workspaces::default(),
            delays: Vec::new(),
            date: Default::default(),
            progress: Default::default(),
            may_restart: true,
            next_labels: 0,
            next_role: String::new(),
            watch_reports: watches::WatchReports::default(),
            seed: Seed::new(options.seed),
            hosts: Vec::new(),
            programs: Vec::new(),
            program_by_first_process: BTreeMap::new(),
            events: Vec::new(),
            decoder: Decoder::default(),
        })
    }

    /// Runs the programs and the network until the simulated time `until_ns`. Returns earlier if one of the `take_`
    /// methods has something to report: a program's output, exit or crash, a line in [`NOTES`], or a system call or
    /// function entry that the caller is watching for.
    pub fn go_on(&mut self, until_ns: u64) -> Result<(), MachineError> {
        loop {
            // Read the shim's log first, so that a program's last output is reported before its exit.
            if self.memory.kernel().recorded > 0 {
                self.drain_record();
            }
            self.reap_programs();
            self.check_limits()?;
            let next_wire_ns = self.wire.work(&mut self.memory).context("carry bytes")?;
            if self.now_ns() >= until_ns || self.has_pending_results() {
                return Ok(());
            }

            let schedule = &mut self.memory.kernel().schedule;
            schedule.harness_ns = next_wire_ns.min(until_ns);
            match schedule.next_thread() {
                Some(HARNESS) | None => continue,
                Some(thread) => self.memory.hand_to(thread),
            }
            self.wait_for_harness_turn()?;
        }
    }

    /// Whether something happened that makes [`Cluster::go_on`] return early, and that the caller has not taken yet.
    fn has_pending_results(&mut self) -> bool {
        let (breakpoints, _) = self.memory.breakpoints();
        breakpoints.has_news()
            || !self.events.is_empty()
            || !self.deaths.is_empty()
            || !self.watch_reports.is_empty()
            || !self.notes.lines.is_empty()
    }

    /// Blocks while programs run, until the scheduler lets the harness run again. Fails if a thread gets stuck, if the
    /// run exceeds one of its [`Limits`], or if a program needs something that the kernel model doesn't support.
    fn wait_for_harness_turn(&mut self) -> Result<(), MachineError> {
        if self.counts_all_jumps() {
            // Computation advances the clock, however slowly it does so on this host.
            self.limits.standstill = None;
        }
        let limits = self.limits;
        let now_ns = self.now_ns();
        self.progress.report_if_due(now_ns);

        let exceeded_limit = Cell::new(false);
        loop {
            let progress = &self.progress;
            let should_stop_waiting = |now_ns| {
                progress.report_if_due(now_ns);
                exceeded_limit.set(limits.are_far_exceeded() || limits.is_clock_standing_still(progress));
                exceeded_limit.get()
            };
            let Err(stuck) = self.memory.wait([SPIN_CHECK_GRACE, SPIN_CHECK_INTERVAL], should_stop_waiting) else {
                break;
            };
            self.on_stuck_thread(stuck.tid, stuck.is_computing).inspect_err(|_| self.drain_record())?;
        }
        if exceeded_limit.get() {
            return Err(self.exceeded_limit_error());
        }
        if self.memory.kernel().end != End::Open {
            let error = self.loop_error().unwrap_or_else(|| self.kernel_model_error());
            self.drain_record();
            return Err(error);
        }
        Ok(())
    }

    /// Returns the simulated time since the start of the run.
    pub fn now_ns(&mut self) -> u64 {
        self.memory.kernel().schedule.now_ns
    }

    /// Returns the resources that a machine's programs have used so far, such as system calls, writes and syncs.
    pub fn costs(&mut self, host: HostId) -> Costs {
        self.drain_record();
        self.memory.kernel().costs[host as usize]
    }

    /// Kills all programs. Returns the real CPU seconds, as `[user, system]`, that the harness and the programs used.
    pub fn stop(&mut self) -> [f64; 2] {
        for host in 0..self.hosts.len() as HostId {
            self.kill(host);
        }
        isolate::reap();
        isolate::cpu_seconds()
    }
}

/// Returns the directory that contains the first of `paths`, relative to the host's `/tmp`. Returns `None` unless that
/// directory is strictly below `/tmp`.
fn parent_below_tmp(paths: &[PathBuf]) -> Option<PathBuf> {
    let directory = fs::canonicalize(paths.first()?.parent()?).ok()?;
    let relative = directory.strip_prefix("/tmp").ok().filter(|relative| relative.file_name().is_some());
    relative.map(Path::to_owned)
}

/// Returns a bit mask of machines in which those numbered `0..count` are set.
fn first_hosts_mask(count: usize) -> u64 {
    (0..count).map(|host| 1 << host).sum()
}
