//! Programs that another program starts by `fork`, which saves the start of an interpreter.
//!
//! The new process says in a note which program it is. Its parent reports its end in the same way.

use std::{os::unix::process::ExitStatusExt as _, process::ExitStatus};

use super::{Cluster, HostId, ProgramId, Running};
use crate::isolate;

/// The beginning of these notes. `ID` follows for a new process, and `ID STATUS` for its end.
const FORK: &str = "\0fork ";

/// The state of such a program.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fork {
    /// It has no process yet.
    Expected,
    /// It was killed before it had one.
    Unwanted,
    /// It has this first process.
    Begun(u32),
}

impl Cluster {
    /// Returns the number for a program that a process of the host is going to fork.
    pub fn expect_fork(&mut self, host: HostId) -> ProgramId {
        self.programs.push(Running { host, pid: 0, has_ended: false, fork: Some(Fork::Expected) });
        self.programs.len() - 1
    }

    /// Sends SIGCHLD to the first process of such a program. Returns false if it has none.
    pub fn wake_fork(&mut self, program: ProgramId) -> bool {
        let Some(Fork::Begun(process)) = self.programs[program].fork else { return false };
        let schedule = &mut self.memory.kernel().schedule;
        let found = schedule.processes[process as usize];
        if found.is_alive {
            isolate::kill(found.pid, libc::SIGCHLD);
            schedule.post(process, None, libc::SIGCHLD as u32);
        }
        found.is_alive
    }

    /// Follows a note of a process. Returns `None` if it is about something else.
    pub(super) fn follow_fork(&mut self, process: u32, note: &str, at_ns: u64) -> Option<()> {
        let mut numbers = note.strip_prefix(FORK)?.split_whitespace().map(str::parse::<u32>);
        let program = numbers.next()?.ok()? as ProgramId;
        let fork = self.programs.get(program).filter(|running| !running.has_ended)?.fork?;
        if let Some(status) = numbers.next() {
            self.end_program(program, at_ns, ExitStatus::from_raw(status.ok()? as i32));
            return Some(());
        }
        self.memory.kernel().schedule.processes[process as usize].program = process;
        self.owners.insert(process, program);
        self.programs[program].fork = Some(Fork::Begun(process));
        if fork == Fork::Unwanted {
            self.kill_program(program);
        }
        Some(())
    }
}
