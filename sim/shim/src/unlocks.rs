//! Traps at mutex unlocks, so that `delays` can switch threads there.
//!
//! The harness replaces the first instruction of `pthread_mutex_unlock` with a *marker*, an instruction that faults;
//! see `scan` in the `machine` crate. When the marker first executes, the shim restores the instruction. If the run
//! switches threads at unlocks, it writes a jump to a stub that decrements a counter instead.

use crate::{
    delays,
    kernel::processor::{UNLOCK, UNLOCK_MARK},
    patches,
    prelude::*,
};

/// Each trap costs microseconds, so the gap between traps grows by one unlock after every this many unlocks.
const UNLOCKS_PER_GAP_INCREASE: i64 = 100_000;

/// `int 0xa4`, which the counting stub executes to enter the shim when its countdown of unlocks reaches zero.
const COUNTER_EXPIRED: [u8; 2] = [0xcd, 0xa4];

/// Counts one process's calls to `pthread_mutex_unlock`.
pub struct UnlockCounter {
    /// The number of unlocks until the next trap into the shim. The stub in the program's code decrements it directly.
    remaining: i64,
    /// The total unlock count at which `remaining` reaches zero.
    next_trap_at: i64,
}

impl UnlockCounter {
    /// The state before the first unlock.
    pub const NONE: Self = Self { remaining: 0, next_trap_at: 0 };

    fn schedule_trap(&mut self) {
        let count = self.next_trap_at - self.remaining;
        self.remaining = 1 + count / UNLOCKS_PER_GAP_INCREASE;
        self.next_trap_at = count + self.remaining;
    }
}

/// Handles a fault at the harness's marker, or at [`COUNTER_EXPIRED`]. Returns false if the faulting instruction is
/// neither, or if the marker could not be replaced.
pub fn handle_fault(task: &mut Task) -> bool {
    // SAFETY: the address is the program's instruction pointer.
    let site = unsafe { Ptr::<u8>::from_address(task.context().registers.rip) };
    let Ok(code) = site.cast::<[u8; UNLOCK.len()]>().load() else { return false };
    if code == UNLOCK_MARK {
        task.local.unlocks.schedule_trap();
        // If there is no space for a stub, the unlocks stay uncounted.
        let is_counted = delays::allows_extra_switches(task) && install_counter(task, site).is_some();
        return is_counted || patches::overwrite(site, &UNLOCK).is_some();
    }
    if !code.starts_with(&COUNTER_EXPIRED) {
        return false;
    }

    task.context().registers.rip += COUNTER_EXPIRED.len();
    delays::at_unlock(task);
    task.local.unlocks.schedule_trap();
    true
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
