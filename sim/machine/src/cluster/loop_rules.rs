//! Finds out whether a thread that computed for too long is in an endless loop, or is just waiting for another thread.
//! Only kernel versions 1 to 3 need this, because later ones have the jump counter.
//!
//! In this experiment, the thread yields each time that the harness interrupts it, so all other threads and timers get
//! to run. If it still makes no system call, nothing is going to end its loop. The run has already failed at this
//! point, so it doesn't matter that the interrupts depend on real time.

use std::{thread, time::Duration};

use super::{Cluster, limits::process_name_and_cpu_times};
use crate::{
    ErrorContext as _, MachineError,
    kernel::schedule::{HARNESS, State},
    progress::EndlessLoop,
    watchdog::STUCK_CPU_TIME,
};

/// The most times that the harness lets programs run while it checks whether a loop is endless. A time limit alone is
/// not enough, because the simulated clock stands still while a thread waits for a response from the cluster's caller.
const HARNESS_TURNS_MAX: u32 = 1_000_000;

/// After the experiment, the harness tries at this interval to give the looping thread a last turn.
const LAST_TURN_INTERVAL_NS: u64 = 10_000_000;

/// How often, and how many times, the harness looks whether a looping thread made a system call.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const POLLS_MAX: u32 = 3000;

impl Cluster {
    /// Diagnoses the loop of the running thread, which stops the clock but may make system calls now and then. In
    /// that case, the experiment is skipped, because the thread would stop the clock again.
    pub(super) fn diagnose_standstill(&mut self) -> Option<String> {
        let described = self.describe_loop();
        if self.limits.loop_patience_ns == 0 || !self.reaches_next_call() {
            return self.diagnose_loop();
        }
        self.progress.endless_loop.insert(described).location.clone()
    }

    /// Lets the running thread continue undisturbed, and returns whether it made a system call in time.
    fn reaches_next_call(&mut self) -> bool {
        let schedule = &mut self.memory.kernel().schedule;
        let slot = schedule.holder;
        if slot == HARNESS {
            return false;
        }
        let pid = schedule.processes[schedule.threads[slot as usize].process as usize].pid;
        let cpu_time = || process_name_and_cpu_times(pid).map(|(_, [own_time, _])| own_time);
        let Some(start) = cpu_time() else { return false };
        // The thread's next system call clears this field.
        schedule.looping_thread = Some(slot);
        for _ in 0..POLLS_MAX {
            thread::sleep(POLL_INTERVAL);
            let schedule = &self.memory.kernel().schedule;
            let is_computing = schedule.holder == slot && schedule.looping_thread.is_some();
            if !is_computing || cpu_time().is_none_or(|now| now > start + STUCK_CPU_TIME) {
                break;
            }
        }
        self.memory.kernel().schedule.looping_thread.take().is_none()
    }

    /// Checks whether the running thread, which computed for too long, is in an endless loop, and stores the result for
    /// [`Cluster::endless_loop`]. Returns the function and the file in which the thread was last interrupted, if known.
    pub(super) fn diagnose_loop(&mut self) -> Option<String> {
        let thread = self.memory.kernel().schedule.holder;
        let described = self.describe_loop();
        let location = described.location.clone();

        // Taking the value keeps a second loop during the experiment from starting a nested one.
        let patience_ns = std::mem::take(&mut self.limits.loop_patience_ns);
        let is_endless =
            patience_ns > 0 && thread != HARNESS && self.keeps_looping(thread, patience_ns).unwrap_or(false);
        self.progress.endless_loop = Some(EndlessLoop { is_endless, ..described });
        location
    }

    /// Lets all other threads run for `patience_ns` of simulated time. Returns whether the thread in `slot` stayed
    /// alive and made no system call for all of that time.
    fn keeps_looping(&mut self, slot: u32, patience_ns: u64) -> Result<bool, MachineError> {
        self.limits.standstill = None;
        let schedule = &mut self.memory.kernel().schedule;
        let tid = schedule.threads[slot as usize].tid;
        let until_ns = schedule.now_ns + patience_ns;
        // This makes the thread yield at each interrupt. Its next system call clears the field.
        schedule.looping_thread = Some(slot);
        self.wait_for_harness_turn()?;

        for _ in 0..HARNESS_TURNS_MAX {
            self.drain_record();
            self.reap_programs();
            self.check_limits()?;
            let next_wire_ns = self.wire.work(&mut self.memory).context("carry bytes")?;

            let schedule = &mut self.memory.kernel().schedule;
            let thread = &schedule.threads[slot as usize];
            let is_alive = thread.tid == tid && !matches!(thread.state, State::Free | State::Ended);
            let is_looping = is_alive && schedule.looping_thread.is_some();
            if !is_looping || schedule.now_ns >= until_ns + patience_ns {
                return Ok(is_looping);
            }

            let is_overdue = schedule.now_ns >= until_ns;
            let wake_ns = if is_overdue { schedule.now_ns + LAST_TURN_INTERVAL_NS } else { until_ns };
            schedule.harness_ns = next_wire_ns.min(wake_ns);
            if let Some(next) = schedule.next_thread().filter(|next| *next != HARNESS) {
                self.memory.hand_to(next);
                // The thread may have left its loop, but it runs only a few instructions between two interrupts.
                if is_overdue && next == slot {
                    return Ok(!self.reaches_next_call());
                }
                self.wait_for_harness_turn()?;
            }
        }
        Ok(false)
    }
}
