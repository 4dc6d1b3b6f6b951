//! Advances simulated time while a Go test only computes, so that the Go runtime preempts its goroutines.
//!
//! On Linux, Go's monitor thread preempts a goroutine after 10 ms. Here, no time passes without a system call, so a
//! goroutine that works until another one tells it to stop would run forever.
//!
//! The shim therefore counts function entries. The harness replaces the start of each Go function's stack check with a
//! *marker*, an instruction that faults; see `scan` in the `machine` crate. When a marker first executes, the shim
//! replaces it with a jump to a stub that decrements a counter. Time advances only after a whole period of entries
//! without a system call, so programs that make calls are unaffected.

use super::spins;
use crate::{
    calls::time,
    kernel::processor::{GO_COMPARE, GO_COMPARE_MARK, GO_LOAD, GO_LOAD_MARK},
    patches,
    prelude::*,
};

/// The number of Go function entries after which the shim checks whether any system call was made in the meantime.
const ENTRIES_PER_PERIOD: i64 = 1 << 14;

/// The simulated time charged for one Go function entry and the work until the next. A fast CPU needs about this long.
const ENTRY_NS: u64 = 5;

/// `int 0xa7`, which a counting stub executes to enter the shim when its countdown of function entries reaches zero.
const COUNTER_EXPIRED: [u8; 2] = [0xcd, 0xa7];

/// Counts the Go function entries in one process.
pub struct EntryCounter {
    /// The number of entries left in the current period. The stubs in the program's code decrement it directly.
    remaining: i64,
    /// The number of times that the countdown was restarted.
    periods: i64,
    /// The simulation's total system call count at the start of the current period.
    calls_at_period_start: u64,
}

impl EntryCounter {
    /// The state before the first counted entry.
    pub const NONE: Self = Self { remaining: 0, periods: 0, calls_at_period_start: 0 };

    /// Returns a running count of Go function entries. `spins` compares two values to see whether a loop contains any.
    pub fn count(&self) -> i64 {
        self.periods * ENTRIES_PER_PERIOD - self.remaining
    }
}

/// Handles a fault at one of the instructions for counting Go function entries. At the harness's marker, it installs a
/// counting stub. At [`COUNTER_EXPIRED`], it ends the period.
///
/// Returns false if the faulting instruction is neither, or if the marker could not be replaced.
pub fn handle_fault(task: &mut Task) -> bool {
    // SAFETY: the address is the program's instruction pointer.
    let site = unsafe { Ptr::<u8>::from_address(task.context().registers.rip) };
    let Ok(mut code) = site.cast::<[u8; 10]>().load() else { return false };
    let original = match [code[0], code[1]] {
        GO_COMPARE_MARK => GO_COMPARE,
        GO_LOAD_MARK => GO_LOAD,
        COUNTER_EXPIRED => {
            task.context().registers.rip += COUNTER_EXPIRED.len();
            end_period(task);
            return true;
        }
        _ => return false,
    };

    code[..original.len()].copy_from_slice(&original);
    spins::stop_stepping(task);
    // If there is no space for a stub, restore the original instruction, and leave this function uncounted.
    install_counter(task, site, code).or_else(|| patches::overwrite(site, &original)).is_some()
}

/// Redirects the Go function at `site` through a stub that counts the entry, and then runs the displaced start of the
/// stack check. `code` holds the function's original first bytes. Returns `None` if the patch failed.
///
/// The stub may clobber the flags and r12, because they are unused at the start of a Go function.
fn install_counter(task: &mut Task, site: Ptr<u8>, code: [u8; 10]) -> Option<()> {
    let remaining = (&raw mut task.local.go_entries.remaining as usize).to_le_bytes();
    // mov r12, remaining; dec qword [r12]; jg past COUNTER_EXPIRED
    let count: [&[u8]; 4] =
        [&[0x49, 0xbc], &remaining, &[0x49, 0xff, 0x0c, 0x24, 0x7f, COUNTER_EXPIRED.len() as u8], &COUNTER_EXPIRED];
    let (length, distance) = match code {
        // cmp rsp, [r14 + 16]; jbe, in its short and its long form
        [0x49, _, _, _, 0x76, near, ..] => (6, isize::from(near as i8)),
        [0x49, _, _, _, _, _, a, b, c, d] => (10, i32::from_le_bytes([a, b, c, d]) as isize),
        // lea r12, [rsp - FRAME], in its short and its long form
        [_, _, form, ..] => {
            let load = &code[..if form == 0x64 { 5 } else { 8 }];
            return patches::divert(task, site, load.len(), &[count[0], count[1], count[2], count[3], load]);
        }
    };

    // The `jbe` to the code that grows the stack is relative, so the stub needs an absolute jump instead.
    let grow_stack = (site.address() + length).wrapping_add_signed(distance).to_le_bytes();
    // The original cmp; ja past the jump; mov r12, grow_stack; jmp r12
    let check: [&[u8]; 4] = [&code[..4], &[0x77, 13, 0x49, 0xbc], &grow_stack, &[0x41, 0xff, 0xe4]];
    patches::divert(task, site, length, [count, check].as_flattened())
}

/// Restarts the countdown of Go function entries. If no system call was made during the period that just ended, it also
/// advances simulated time for that computation, which may let other threads run.
fn end_period(task: &mut Task) {
    spins::stop_stepping(task);
    let counter = &mut task.local.go_entries;
    counter.remaining = ENTRIES_PER_PERIOD;
    counter.periods += 1;
    if counter.calls_at_period_start == task.kernel.schedule.calls {
        // Count this as a call, so that the harness does not consider the thread stuck.
        task.schedule().calls += 1;
        time::spend_cpu_time(task, ENTRIES_PER_PERIOD as u64 * ENTRY_NS);
    }
    task.local.go_entries.calls_at_period_start = task.kernel.schedule.calls;
}
