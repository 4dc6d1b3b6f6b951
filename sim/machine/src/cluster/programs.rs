//! Starts programs on simulated machines, and reports their output, exits and crashes as events.
//!
//! A *program* is a command that the harness started, along with all processes that descend from it. It counts as
//! exited once its first process has exited, even if other processes live on.

use std::{path::PathBuf, process::ExitStatus, sync::atomic::Ordering};

use super::{Cluster, HostId, ProgramId, forks::ForkState, limits};
use crate::{
    ErrorContext as _, MachineError, Program,
    isolate::{self, MachineView},
    kernel::{full::Table, user::Identity},
    program::Input,
};

/// The user ID of root.
const ROOT_UID: u32 = 0;

/// The harness's state for a program that it started, or that it expects another program to fork.
pub(super) struct ProgramState {
    pub host: HostId,
    /// The PID of the program's first process. It is 0 for a forked program, which is not a child of the harness.
    pub pid: u32,
    pub has_exited: bool,
    /// The progress of the fork, if another program starts this one.
    pub fork: Option<ForkState>,
}

/// Something that a program did, such as printing or exiting, and when it did so.
#[derive(Clone, Debug)]
pub struct Event {
    /// The simulated time.
    pub at_ns: u64,
    /// The program that caused the event.
    pub program: ProgramId,
    /// The kind of event, with its details.
    pub what: Happened,
}

/// The kinds of [`Event`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Happened {
    /// The program wrote to standard output. The text may be part of a line, but consists of whole characters.
    Printed(String),
    /// The program wrote to standard error. The text may be part of a line, but consists of whole characters.
    Complained(String),
    /// The program made a system call that the simulated kernel doesn't implement, and got an error.
    Missed(String),
    /// The program's first process exited, or was killed.
    Ended(ExitStatus),
}

/// A process that died of a signal, or whose handler for a crash signal never returned.
#[derive(Clone, Debug)]
pub struct Death {
    /// The program that the process belonged to.
    pub program: ProgramId,
    /// The number of the signal.
    pub signal: i32,
    /// The executable that the process was running.
    pub path: PathBuf,
    /// The function of the system under test in which it crashed, if its name is known.
    pub function: Option<String>,
    /// The stack, innermost frame first, without the frames of the language runtime.
    pub stack: Vec<String>,
    /// The simulated time at which a handler caught the signal, if one did.
    pub caught_ns: Option<u64>,
    /// Whether a kill or the end of the run interrupted that handler, which might still have returned.
    pub is_interrupted: bool,
}

impl Cluster {
    /// Starts a program on a machine. It runs as root, unless the machine's [`Root`](super::Root) sets another user.
    pub fn start(&mut self, host: HostId, program: &Program) -> Result<ProgramId, MachineError> {
        self.start_as(host, program, ROOT_UID)
    }

    /// Starts a program on a machine, with `user` as its user and group ID. If the machine has a [`Root`](super::Root),
    /// the user of that root applies instead.
    pub fn start_as(&mut self, host: HostId, program: &Program, user: u32) -> Result<ProgramId, MachineError> {
        if let Some(result) = self.start_in_root(host, program) {
            return result;
        }
        self.expose_named_etc_files(host, program);
        let identity = match self.workspaces.identity(host) {
            // A test that runs as the user of the recorded shell keeps that user's groups.
            Some(identity) if identity.users[0] == user => identity,
            _ => Identity { users: [user; 3], groups: [user; 3], ..Default::default() },
        };
        self.spawn(host, program, Input::Text, identity, self.default_view(host))
    }

    /// Registers a program's first process with the scheduler, and starts it with the given standard input, user and
    /// view of the file system. The new process runs at once. Returns the program's ID when the scheduler lets the
    /// harness run again.
    pub(super) fn spawn(
        &mut self,
        host: HostId,
        program: &Program,
        input: Input,
        identity: Identity,
        view: MachineView,
    ) -> Result<ProgramId, MachineError> {
        let schedule = &mut self.memory.kernel().schedule;
        let Some(thread) = schedule.add_program(host) else {
            return Err(limits::table_full_error(Table::Threads as u64)).context("start a program");
        };
        let process = schedule.threads[thread as usize].process;
        let pid = schedule.threads[thread as usize].tid;
        // The new thread runs first, but the harness gets the turn back as soon as any simulated time has passed.
        schedule.holder = thread;
        schedule.harness_ns = schedule.now_ns + 1;

        self.start_program_streams(host, thread);
        self.memory.used_files().label(process, std::mem::take(&mut self.next_labels));
        let users = self.memory.users();
        users.identities[process as usize] = identity;
        users.has_others |= identity != Identity::default();

        // An earlier thread may have used the same slot, so reset its futex word and its system call interception.
        let shared_thread = self.memory.shared_thread(thread);
        shared_thread.go.store(0, Ordering::Relaxed);
        shared_thread.selector.store(0, Ordering::Relaxed);

        let id = self.programs.len();
        program.start(pid, (&format!("input.{id}"), input), Some(view))?;
        self.programs.push(ProgramState { host, pid, has_exited: false, fork: None });
        self.program_by_first_process.insert(process, id);
        self.wait_for_harness_turn()?;
        Ok(id)
    }

    /// Reaps the harness's exited child processes, and reports an exit for each one that was a program's first process.
    pub(super) fn reap_programs(&mut self) {
        // Every exit of a process sets this flag, because it may close sockets.
        if !self.memory.net().has_closed {
            return;
        }
        let at_ns = self.now_ns();
        for (pid, status) in isolate::reap() {
            if let Some(program) = self.programs.iter().position(|state| state.pid == pid && !state.has_exited) {
                self.report_exit(program, at_ns, status);
            }
        }
    }

    /// Emits the event for the exit of a program's first process. If no other process of the program is left, first
    /// flushes its unfinished notes and output.
    pub(super) fn report_exit(&mut self, program: ProgramId, at_ns: u64, status: ExitStatus) {
        self.programs[program].has_exited = true;
        // A process that lives on may still complete a line or a UTF-8 character.
        if self.program_processes(program).is_empty() {
            self.notes.flush(program);
            for (descriptor, text) in self.decoder.finish_writer(program) {
                self.report_output(at_ns, program, descriptor, text);
            }
        }
        self.events.push(Event { at_ns, program, what: Happened::Ended(status) });
    }

    /// Keeps the bytes of a program's standard output apart that are not UTF-8; see [`crate::decode_exactly`].
    pub fn keep_output_bytes(&mut self, program: ProgramId) {
        self.decoder.keep_bytes(program);
    }

    /// Emits the event for text that a program wrote to standard output or standard error, unless the text is empty.
    pub(super) fn report_output(&mut self, at_ns: u64, program: ProgramId, descriptor: u64, text: String) {
        if text.is_empty() {
            return;
        }
        let is_stderr = descriptor == libc::STDERR_FILENO as u64;
        let what = if is_stderr { Happened::Complained(text) } else { Happened::Printed(text) };
        self.events.push(Event { at_ns, program, what });
    }

    /// Returns the output, the exits and the unsupported system calls of programs since the last call.
    pub fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }

    /// Returns the program and the time of each process that has exited with a status other than 0 since the last call.
    pub fn take_failed_exits(&mut self) -> Vec<(ProgramId, u64)> {
        std::mem::take(&mut self.failed_exits)
    }

    /// Returns the processes that died of a signal since the last call. Those that the harness killed are not included.
    pub fn take_deaths(&mut self) -> Vec<Death> {
        std::mem::take(&mut self.deaths)
    }
}
