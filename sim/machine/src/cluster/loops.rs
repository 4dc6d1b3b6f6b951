//! Finds out whether a thread that has computed for too long is in an endless loop, or waits for another thread.
//!
//! The run has ended by then, so real time may affect this experiment. The thread gives away the turn at each
//! interrupt, and all other threads and timers go on. If it still makes no call, nothing will end its loop.

use super::{Cluster, limits::processor_times};
use crate::{
    MachineError, Tried as _, crash,
    kernel::schedule::{HARNESS, State},
    progress::EndlessLoop,
};

/// The most turns of the harness in the experiment. Time stands still if a thread waits for an answer of the caller.
const TURNS_MAX: u32 = 1_000_000;

impl Cluster {
    /// Notes the loop of the thread that has the turn, and returns the function and the file in which the last
    /// interrupt has found it.
    pub(super) fn note_loop(&mut self) -> Option<String> {
        let kernel = self.memory.kernel();
        let (slot, process) = (kernel.schedule.holder, kernel.schedule.process());
        let pid = kernel.schedule.processes[process as usize].pid;
        let place = crash::place(pid, kernel.end_details[0]);

        let (program, name) = (self.owner(process), processor_times(pid).map(|(name, _)| name).unwrap_or_default());
        // A second loop within the experiment starts no further one.
        let patience_ns = std::mem::take(&mut self.limits.loop_patience_ns);
        let is_endless = patience_ns > 0 && slot != HARNESS && self.outlasts(slot, patience_ns).unwrap_or(false);
        self.progress.endless_loop = Some(EndlessLoop { program, process: name, place: place.clone(), is_endless });
        place
    }

    /// Lets all others run for a time. Returns whether the thread in this slot has made no call meanwhile.
    fn outlasts(&mut self, slot: u32, patience_ns: u64) -> Result<bool, MachineError> {
        self.limits.standstill = None;
        let kernel = self.memory.kernel();
        let (tid, until_ns) = (kernel.schedule.threads[slot as usize].tid, kernel.schedule.now_ns + patience_ns);
        kernel.schedule.overdue = Some(slot);
        self.wait()?;
        for _ in 0..TURNS_MAX {
            self.read_record();
            self.notice_ends();
            self.check_limits()?;
            let wire_ns = self.wire.work(&mut self.memory).tried("carry bytes")?;
            let kernel = self.memory.kernel();
            let thread = &kernel.schedule.threads[slot as usize];
            let loops = kernel.schedule.overdue.is_some() && thread.tid == tid && lives(thread.state);
            if !loops || kernel.schedule.now_ns >= until_ns {
                return Ok(loops);
            }
            kernel.schedule.harness_ns = wire_ns.min(until_ns);
            if let Some(next) = kernel.schedule.next_thread().filter(|next| *next != HARNESS) {
                self.memory.hand_to(next);
                self.wait()?;
            }
        }
        Ok(false)
    }
}

fn lives(state: State) -> bool {
    !matches!(state, State::Free | State::Ended)
}
