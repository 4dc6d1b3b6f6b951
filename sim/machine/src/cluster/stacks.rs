//! Captures the stacks of a machine's threads, so that the report of a hang can show where they are blocked.
//!
//! Some language runtimes print their own stacks when they get a signal. The caller can send that signal to the
//! processes that handle it, and have the harness unwind the stacks of the rest.

use std::fs;

use super::{Cluster, HostId};
use crate::{
    crash,
    kernel::{call, counter::NO_CALL, schedule::State, signal::Effect},
    root,
};

/// The stacks of all live threads of one process.
pub struct ProcessStacks {
    /// The name of the process.
    pub name: String,
    /// For each thread, the system call that it is waiting in, and its stack, innermost frame first. The call is empty
    /// if the thread is computing.
    pub threads: Vec<(&'static str, Vec<String>)>,
}

impl Cluster {
    /// Returns the stacks of a machine's processes, except for the processes that have a handler for the signal
    /// `unless_handled`. The caller can send those the signal, to make them print their own stacks.
    pub fn stacks(&mut self, host: HostId, unless_handled: i32) -> Vec<ProcessStacks> {
        let mut processes = self.live_processes(host);
        processes.retain(|process| !self.has_signal_handler(*process, unless_handled));
        processes.into_iter().map(|process| self.capture_stacks(process)).collect()
    }

    /// Unwinds the stack of each live thread of the process in slot `process`.
    fn capture_stacks(&mut self, process: u32) -> ProcessStacks {
        let schedule = &self.memory.kernel().schedule;
        let pid = schedule.processes[process as usize].pid;
        let is_live_thread = |slot: &usize| {
            let thread = &schedule.threads[*slot];
            thread.process == process && !matches!(thread.state, State::Free | State::Ended)
        };
        let slots: Vec<usize> = (0..schedule.threads_used as usize).filter(is_live_thread).collect();

        let comm = root::real_proc_dir(pid).and_then(|directory| fs::read_to_string(directory.join("comm")).ok());
        let name = comm.unwrap_or_default().trim_end().to_owned();
        let mut threads = Vec::new();
        for slot in slots {
            let (registers, call_number) = self.memory.blocked_call(slot);
            let call = if call_number == NO_CALL { "" } else { call::name(call_number) };
            threads.push((call, crash::blocked_frame_names(pid, registers).unwrap_or_default()));
        }
        ProcessStacks { name, threads }
    }

    /// Sends a signal to those processes of a machine that have a handler for it.
    pub fn signal_if_handled(&mut self, host: HostId, signal: i32) {
        for process in self.live_processes(host) {
            if self.has_signal_handler(process, signal) {
                self.signal_process(process, signal);
            }
        }
    }

    /// Whether the process in slot `process` installed a handler for `signal`.
    fn has_signal_handler(&mut self, process: u32, signal: i32) -> bool {
        matches!(self.memory.kernel().schedule.processes[process as usize].effect(signal as u32), Effect::Handled)
    }
}
