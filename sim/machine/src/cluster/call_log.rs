//! Gives access to the system calls that programs made, so that two runs of the same plan can be compared.
//!
//! There are three levels of detail: a hash of all calls shows whether two runs differ, a list of the first calls shows
//! where, and an optional *transcript* with the data of every call shows how.

use std::fs::File;

use super::Cluster;
use crate::{ErrorContext as _, MachineError, kernel::trace};

impl Cluster {
    /// Returns a summary of all system calls so far (their hash and count), and the number of switches between threads.
    /// If two runs of a plan return different values, they diverged.
    pub fn trace(&mut self) -> (trace::Trace, u64) {
        let kernel = self.memory.kernel();
        (kernel.trace, kernel.schedule.switches)
    }

    /// Returns the run's first system calls, as many as the kernel model keeps, for comparison with another run.
    pub fn calls(&mut self) -> Vec<trace::Entry> {
        self.memory.calls().to_vec()
    }

    /// From now on, writes a line to `file` for each system call, including its data. Call it after adding the last
    /// machine, because it copies the machines' names for those lines.
    pub fn transcribe(&mut self, file: File) {
        let transcript = self.memory.transcribe(file);
        for (machine, name_buffer) in self.hosts.iter().zip(&mut transcript.hosts) {
            let length = machine.name.len().min(name_buffer.len());
            name_buffer[..length].copy_from_slice(&machine.name.as_bytes()[..length]);
        }
    }

    /// Flushes and closes the file that was passed to [`Cluster::transcribe`], if any. Fails if any write to it failed.
    pub fn end_transcript(&mut self) -> Result<(), MachineError> {
        self.memory.end_transcript().context("write the trace")
    }
}
