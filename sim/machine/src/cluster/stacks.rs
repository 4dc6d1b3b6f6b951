//! Shows where the threads of a host wait, for the report of a hang.

use std::fs;

use super::{Cluster, HostId};
use crate::{
    crash,
    kernel::{call, schedule::State, signal::Effect},
    root,
};

/// A process whose threads wait.
#[non_exhaustive]
pub struct Waiting {
    /// Its name.
    pub name: String,
    /// The call in which each thread waits, and its frames from the innermost one on.
    pub threads: Vec<(&'static str, Vec<String>)>,
}

impl Cluster {
    /// Returns the stacks of the processes of a host, except those that have a handler for the signal `unless`.
    pub fn stacks(&mut self, host: HostId, unless: i32) -> Vec<Waiting> {
        let mut all = self.alive(host);
        all.retain(|process| !self.handles(*process, unless));
        all.into_iter().map(|process| self.waiting(process)).collect()
    }

    fn waiting(&mut self, process: u32) -> Waiting {
        let schedule = &self.memory.kernel().schedule;
        let pid = schedule.processes[process as usize].pid;
        let threads = schedule.threads[..schedule.threads_used as usize].iter().enumerate();
        let own = threads.filter(|(_, it)| it.process == process && !matches!(it.state, State::Free | State::Ended));
        let slots: Vec<usize> = own.map(|(slot, _)| slot).collect();
        let thread = |slot| {
            let (registers, number) = self.memory.wait_of(slot);
            (call::name(number), crash::waiting_frames(pid, registers).unwrap_or_default())
        };
        let name = root::real_folder(pid).and_then(|folder| fs::read_to_string(folder.join("comm")).ok());
        Waiting {
            name: name.unwrap_or_default().trim_end().to_owned(),
            threads: slots.into_iter().map(thread).collect(),
        }
    }

    /// Sends a signal to the processes of a host that have a handler for it.
    pub fn signal_handlers(&mut self, host: HostId, signal: i32) {
        for process in self.alive(host) {
            if self.handles(process, signal) {
                self.signal_process(process, signal);
            }
        }
    }

    fn handles(&mut self, process: u32, signal: i32) -> bool {
        matches!(self.memory.kernel().schedule.processes[process as usize].effect(signal as u32), Effect::Handled)
    }
}
