//! Tracks programs that another program starts with `fork`, which saves the cost of starting a new interpreter.
//!
//! The harness reserves a [`ProgramId`] and passes it to the *fork server*, the program that does the forking. The new
//! process claims that ID by writing a note to [`NOTES`](super::NOTES). It is not a child of the harness, so the fork
//! server reports its exit in another note.

use std::{os::unix::process::ExitStatusExt as _, process::ExitStatus};

use super::{Cluster, HostId, ProgramId, programs::ProgramState};

/// The prefix of the text in [`NOTES`](super::NOTES) that reports on a program that another program forked. It is
/// followed by `ID` when a new process starts, and by `ID STATUS` when it exits.
const FORK_NOTE_PREFIX: &str = "\0fork ";

/// The progress of a program that another program forks on the harness's behalf.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ForkState {
    /// The program has an ID, but no process yet.
    Expected,
    /// The harness killed the program before it had a process. That process is killed as soon as it appears.
    Cancelled,
    /// The program started, and its first process has this scheduler slot.
    Started(u32),
}

/// A report, written to [`NOTES`](super::NOTES), of the start or the exit of a program that another program forked.
struct ForkNote {
    program: ProgramId,
    /// The program's exit status, or `None` if the note reports its start.
    exit_status: Option<ExitStatus>,
}

impl ForkNote {
    /// Returns `None` if the note is not about a forked program, or is malformed.
    fn parse(note: &str) -> Option<Self> {
        let mut fields = note.strip_prefix(FORK_NOTE_PREFIX)?.split_whitespace();
        let program = fields.next()?.parse::<u32>().ok()? as ProgramId;
        let exit_status = match fields.next() {
            Some(status) => Some(ExitStatus::from_raw(status.parse::<u32>().ok()? as i32)),
            None => None,
        };
        Some(Self { program, exit_status })
    }
}

impl Cluster {
    /// Reserves and returns the ID for a program that a process on this machine is about to fork. The harness then
    /// tracks the new process as a program of its own, although it did not start it.
    pub fn expect_fork(&mut self, host: HostId) -> ProgramId {
        self.programs.push(ProgramState { host, pid: 0, has_exited: false, fork: Some(ForkState::Expected) });
        self.programs.len() - 1
    }

    /// Sends SIGCHLD to the first process of a forked program. If that process is itself waiting for requests to fork,
    /// the signal wakes it. Returns false if the process has not started yet, or has exited.
    pub fn wake_fork(&mut self, program: ProgramId) -> bool {
        let Some(ForkState::Started(process)) = self.programs[program].fork else { return false };
        let is_alive = self.memory.kernel().schedule.processes[process as usize].is_alive;
        if is_alive {
            self.signal_process(process, libc::SIGCHLD);
        }
        is_alive
    }

    /// Handles a note from the process in slot `process` that reports the start or the exit of a forked program.
    /// Returns false, and does nothing, if the note is about anything else or names no such program.
    pub(super) fn handle_fork_note(&mut self, process: u32, note: &str, at_ns: u64) -> bool {
        let Some(ForkNote { program, exit_status }) = ForkNote::parse(note) else { return false };
        let Some(&ProgramState { has_exited: false, fork: Some(fork), .. }) = self.programs.get(program) else {
            return false;
        };
        if let Some(status) = exit_status {
            self.report_exit(program, at_ns, status);
            return true;
        }

        // The process leaves its parent's program, and becomes the first process of the new one.
        self.memory.kernel().schedule.processes[process as usize].program = process;
        self.program_by_first_process.insert(process, program);
        self.programs[program].fork = Some(ForkState::Started(process));
        if fork == ForkState::Cancelled {
            self.kill_program(program);
        }
        true
    }
}
