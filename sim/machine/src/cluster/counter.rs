//! Turns on the shim's jump counter, and handles the runs that a loop ends.
//!
//! Most processes do not count, because that would slow them down. Real time never ends a loop of theirs, which would
//! make the run unrepeatable. The isolated process exits instead, and its parent starts the run again with the counter
//! in all processes.

use std::{collections::BTreeMap, fs, io, time::Duration};

use super::{Cluster, HostId};
use crate::{
    MachineError, control, isolate,
    kernel::{
        counter::{Counter, CounterEnd, ENDLESS_TICKS, TICK_NS},
        outside::REAL_PROC,
        schedule::HARNESS,
    },
};

/// A run starts again with the counter if a thread that does not count uses this much CPU time without a system call.
/// A loop that is provably idle has the same effect much sooner.
pub(super) const UNCOUNTED_CPU_TIME: Duration = Duration::from_secs(3);

/// The host that replays a plan may be this many times slower than the one that saved it.
const SLOWER_HOST_FACTOR: u32 = 10;

impl Cluster {
    /// Makes each process on a machine count its jumps once it has something to poll, such as a second thread. Call it
    /// before the first program starts.
    pub fn count_jumps_on(&mut self, host: HostId) {
        self.counter().hosts |= 1 << host;
    }

    /// Makes all processes count their jumps. Call it before the first program starts.
    pub fn count_all_jumps(&mut self) {
        self.counter().counts_all = true;
    }

    /// Whether all processes count their jumps, either on request or because the run had to start again.
    pub fn counts_all_jumps(&mut self) -> bool {
        self.counter().counts_all
    }

    /// Declares that the same run has finished before without starting again. Its long computations then get more time,
    /// so that a slower host does not take them for polling loops.
    pub fn expect_no_restart(&mut self) {
        self.memory.stuck_cpu_time = UNCOUNTED_CPU_TIME * SLOWER_HOST_FACTOR;
        self.limits.standstill = self.limits.standstill.and_then(|limit| limit.checked_mul(SLOWER_HOST_FACTOR));
    }

    /// From now on, a loop that needs the counter is an error, because the run has had effects that cannot be repeated.
    pub fn forbid_restart(&mut self) {
        if self.may_restart {
            self.expect_no_restart();
        }
        self.may_restart = false;
    }

    /// Maps each thread's ID to the simulated time that it has spent in what may turn out to be an endless loop.
    pub fn computations_ns(&mut self) -> BTreeMap<u32, u64> {
        self.memory.kernel().schedule.computations_ns().collect()
    }

    /// Returns the total simulated time of the computations that were cut short, because their threads were killed.
    pub fn killed_computations_ns(&mut self) -> u64 {
        self.memory.kernel().schedule.killed_computations_ns()
    }

    /// Handles a thread that has not entered the shim for a long real time. `tid` is its ID, if known. Returns `Ok` if
    /// the harness should keep waiting, because only the host is slow.
    pub(super) fn on_stuck_thread(&mut self, tid: Option<u32>, is_computing: bool) -> Result<(), MachineError> {
        if !is_computing && is_asleep(tid) {
            return Err(self.blocked_thread_error(tid));
        }
        if is_computing && !self.counts_all_jumps() { Err(self.restart_with_counter()) } else { Ok(()) }
    }

    /// Returns the error for a run that the shim ended because of a loop, or `None` if it had another reason.
    pub(super) fn loop_error(&mut self) -> Option<MachineError> {
        if self.counter().end? == CounterEnd::NeedsCounter {
            return Some(self.restart_with_counter());
        }
        let action = format!("{} makes no system call", self.describe_running_process());
        let endless = self.describe_loop();
        let problem = format!(
            "it has computed for {} simulated seconds{}; let it sleep or yield now and then if this loop is meant to end",
            Duration::from_nanos(ENDLESS_TICKS * TICK_NS).as_secs(),
            endless.location.as_ref().map(|location| format!(", last in {location}")).unwrap_or_default()
        );
        self.progress.endless_loop = Some(endless);
        self.memory.kernel().schedule.holder = HARNESS;
        Some(MachineError { action, source: io::Error::other(problem) })
    }

    /// Ends this isolated process, so that the run starts again with the counter in all processes. Returns only if that
    /// is forbidden.
    pub(super) fn restart_with_counter(&mut self) -> MachineError {
        if self.may_restart {
            control::request_restart_with_counter();
        }
        isolate::stop_all_others();
        let action = format!("{} is in a busy loop", self.describe_running_process());
        MachineError { action, source: io::Error::other("add `count-jumps = true` to the knobs of the plan") }
    }

    fn counter(&mut self) -> &mut Counter {
        &mut self.memory.kernel().schedule.counter
    }
}

/// Whether a thread is neither waiting for one of the host's CPUs nor for its disks.
fn is_asleep(tid: Option<u32>) -> bool {
    let stat = fs::read_to_string(format!("{REAL_PROC}/{}/stat", tid.unwrap_or(0))).unwrap_or_default();
    !stat.rsplit_once(") ").is_some_and(|(_, fields)| fields.starts_with(['R', 'D']))
}
