//! Detects busy-wait loops that lock and unlock a mutex, after a fixed number of unlocks.
//!
//! Such a loop may count its iterations, as MongoDB's lock statistics do. It must therefore not be ended after a span
//! of real time, as `spins` would do, or the count would differ between runs.
//!
//! The harness replaces the first instruction of `pthread_mutex_unlock` with a *marker*, an instruction that faults;
//! see `scan` in the `machine` crate. When the marker first executes, the shim replaces it with a jump to a stub that
//! decrements a counter. If a thread is in the same state after many unlocks without a system call, it is waiting for
//! another thread. `delays` uses the same counter to switch threads at unlocks.

use super::spins::{self, Snapshot};
use crate::{
    delays,
    kernel::processor::{UNLOCK, UNLOCK_MARK},
    patches,
    prelude::*,
};

/// The number of mutex unlocks between two checks for a busy-wait loop. Most loops whose progress shows only in memory,
/// and not in the registers or on the stack, finish sooner than that.
const UNLOCKS_PER_CHECK: i64 = 1 << 15;

/// When checking for a busy-wait loop, a thread whose state differs from its snapshot is compared again at up to this
/// many further mutex unlocks. A loop that unlocks several times per iteration returns to the same state only after
/// some unlocks.
const MISMATCHES_MAX: u32 = 128;

/// `int 0xa4`, which the counting stub executes to enter the shim when its countdown of unlocks reaches zero.
const COUNTER_EXPIRED: [u8; 2] = [0xcd, 0xa4];

/// Counts one process's calls to `pthread_mutex_unlock`, and keeps the state for detecting a busy-wait loop from them.
pub struct UnlockCounter {
    /// The number of unlocks until the next trap into the shim. The stub in the program's code decrements it directly.
    remaining: i64,
    /// The total unlock count at which `remaining` reaches zero.
    next_trap_at: i64,
    /// The total unlock count at which the next loop check is due. Traps can come earlier, for `delays`.
    next_check_at: i64,
    /// The state from an earlier check, with which the next check compares the thread.
    baseline: Option<Baseline>,
    /// The number of checks at which the thread's state differed from `baseline`.
    mismatches: u32,
}

/// A thread's state at a mutex unlock. If it recurs without a system call in between, the thread is busy-waiting.
struct Baseline {
    snapshot: Snapshot,
    /// The simulation's total system call count when the snapshot was taken.
    calls: u64,
}

impl UnlockCounter {
    /// The state before the first unlock.
    pub const NONE: Self = Self { remaining: 0, next_trap_at: 0, next_check_at: 0, baseline: None, mismatches: 0 };

    /// The total number of mutex unlocks in this process so far.
    pub fn count(&self) -> i64 {
        self.next_trap_at - self.remaining
    }

    /// Schedules the next check for a busy-wait loop, and its trap, after `unlocks` more mutex unlocks.
    fn check_after(&mut self, unlocks: i64) {
        self.next_check_at = self.count() + unlocks;
        self.trap_after(unlocks);
    }

    /// Makes the counting stub enter the shim after `unlocks` more mutex unlocks, without changing the total count.
    fn trap_after(&mut self, unlocks: i64) {
        self.next_trap_at = self.count() + unlocks;
        self.remaining = unlocks;
    }
}

/// Handles a fault at one of the instructions for counting mutex unlocks. At the harness's marker, it installs the
/// counting stub. At [`COUNTER_EXPIRED`], it checks for a busy-wait loop or lets `delays` act.
///
/// Returns false if the faulting instruction is neither, or if the marker could not be replaced.
pub fn handle_fault(task: &mut Task) -> bool {
    // SAFETY: the address is the program's instruction pointer.
    let site = unsafe { Ptr::<u8>::from_address(task.context().registers.rip) };
    let Ok(code) = site.cast::<[u8; UNLOCK.len()]>().load() else { return false };
    if code == UNLOCK_MARK {
        if !super::apply(task) && !task.delays.switches {
            return patches::overwrite(site, &UNLOCK).is_some();
        }
        task.local.unlocks.check_after(UNLOCKS_PER_CHECK);
        trap_early_for_switches(task);
        // If there is no space for a stub, restore the original instruction, and leave unlocks uncounted.
        return install_counter(task, site).or_else(|| patches::overwrite(site, &UNLOCK)).is_some();
    }
    if !code.starts_with(&COUNTER_EXPIRED) {
        return false;
    }

    task.context().registers.rip += COUNTER_EXPIRED.len();
    if task.local.unlocks.count() >= task.local.unlocks.next_check_at {
        check_for_loop(task);
    } else {
        delays::at_unlock(task);
    }
    trap_early_for_switches(task);
    true
}

/// If this run switches threads at mutex unlocks, makes one of the next unlocks trap into the shim, instead of only the
/// one at which the next loop check is due.
fn trap_early_for_switches(task: &mut Task) {
    /// Each trap costs microseconds, so the gap between traps grows by one unlock after every this many unlocks.
    const UNLOCKS_PER_GAP_INCREASE: i64 = 100_000;

    if delays::allows_extra_switches(task) {
        let counter = &mut task.local.unlocks;
        let gap = 1 + counter.count() / UNLOCKS_PER_GAP_INCREASE;
        let until_check = counter.next_check_at - counter.count();
        counter.trap_after(gap.min(until_check));
    }
}

/// Redirects `pthread_mutex_unlock` at `site` through a stub that counts the call, and then runs the displaced first
/// instruction. Returns `None` if the patch failed.
///
/// The stub may clobber the flags and r11, because they are unused at the start of a function.
fn install_counter(task: &mut Task, site: Ptr<u8>) -> Option<()> {
    let remaining = (&raw mut task.local.unlocks.remaining as usize).to_le_bytes();
    // mov r11, remaining; dec qword [r11]; jg past COUNTER_EXPIRED
    let parts = [
        &[0x49, 0xbb],
        &remaining[..],
        &[0x49, 0xff, 0x0b, 0x7f, COUNTER_EXPIRED.len() as u8],
        &COUNTER_EXPIRED,
        &UNLOCK,
    ];
    patches::divert(task, site, UNLOCK.len(), &parts)
}

/// Compares the thread's registers and stack at this mutex unlock with an earlier snapshot. If they match, and no
/// system call was made in between, the thread is busy-waiting and is made to yield. Also schedules the next check.
fn check_for_loop(task: &mut Task) {
    let snapshot = Snapshot::capture(task);
    let calls = task.kernel.schedule.calls;
    let may_yield = super::apply(task);
    let counter = &mut task.local.unlocks;
    match counter.baseline.as_ref().filter(|baseline| baseline.calls == calls) {
        Some(baseline) if baseline.snapshot == snapshot && may_yield => {
            counter.baseline = None;
            counter.check_after(UNLOCKS_PER_CHECK);
            spins::yield_soon(task);
        }
        // The thread may be at a different unlock in the same loop, so try the next one.
        Some(_) if counter.mismatches < MISMATCHES_MAX => {
            counter.mismatches += 1;
            counter.check_after(1);
        }
        _ => {
            counter.baseline = Some(Baseline { snapshot, calls });
            counter.mismatches = 0;
            counter.check_after(UNLOCKS_PER_CHECK);
        }
    }
}
