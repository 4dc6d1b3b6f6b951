//! Reports the commands that the processes of a user's test execute, which show the runners inside a script.

use super::Cluster;
use crate::kernel::record::EXECUTED;

/// A call of `execve`.
#[derive(Clone, Debug)]
pub struct Execution {
    /// The process that runs the program.
    pub pid: u32,
    /// The parent of that process.
    pub parent_pid: u32,
    /// The program's name and its first arguments.
    pub words: Vec<String>,
}

impl Execution {
    /// Parses the shim's report. Returns `None` if `note` reports anything else.
    pub(super) fn from_note(note: &str) -> Option<Self> {
        let mut parts = note.strip_prefix(EXECUTED)?.split_terminator('\0');
        let (pid, parent_pid) = parts.next()?.split_once(' ')?;
        let words = parts.map(str::to_owned).collect();
        Some(Self { pid: pid.parse().ok()?, parent_pid: parent_pid.parse().ok()?, words })
    }
}

impl Cluster {
    /// Returns the commands that a user's test has executed since the last call.
    pub fn take_executions(&mut self) -> Vec<Execution> {
        std::mem::take(&mut self.executions)
    }
}
