//! Holds (suspends) one goroutine at a function entry while the others keep running.
//!
//! Go sees a single CPU here, so blocking the thread would stop all goroutines. But most Go functions start with a
//! stack check, which is also where the runtime preempts goroutines. The shim requests preemption the way the runtime
//! does, by overwriting the goroutine's stack guard. The goroutine yields, later restarts the function, and hits the
//! breakpoint again. This repeats in *rounds* until the hold ends.

use core::arch::asm;

use crate::{
    kernel::breakpoints::{Goroutine, WATCHES},
    prelude::*,
};

/// The offset of `stackguard0` in the Go runtime's `g` structure, which describes a goroutine.
const STACK_GUARD_OFFSET: usize = 16;

/// Go's `stackPreempt`: a stack guard value that fails every stack check, and makes the goroutine yield.
const STACK_PREEMPT: usize = -1314_isize as usize;

/// The target number of rounds into which a goroutine's suspension is divided. In each round, the goroutine's thread
/// sleeps, and then the goroutine yields so that others can run.
const ROUNDS_PER_HOLD: u64 = 64;

/// The shortest time that a suspended goroutine's thread sleeps before it lets other goroutines run.
const ROUND_NS_MIN: u64 = 20_000;

/// The longest time that a suspended goroutine's thread sleeps before it lets other goroutines run, unless
/// [`LONG_HOLD_ROUND_NS`] applies.
const ROUND_NS_MAX: u64 = 1_000_000;

/// The time that a suspended goroutine's thread sleeps before it lets other goroutines run, if the suspension lasts
/// over about two seconds. It exceeds [`ROUND_NS_MAX`] because each such round costs two real signals.
const LONG_HOLD_ROUND_NS: u64 = 4_000_000;

/// The goroutines in this process that plan steps have suspended at a function entry. Each step holds at most one.
pub struct HeldGoroutines([Hold; WATCHES]);

/// The suspension of one goroutine at a function entry.
#[derive(Clone, Copy)]
struct Hold {
    /// The address of the goroutine's `g` structure, or zero if this entry is unused.
    goroutine: usize,
    /// The function at which the goroutine is held, as an index into `Breakpoints::points`.
    point: usize,
    /// The simulated time at which the hold ends.
    until_ns: u64,
    /// How long the thread sleeps each time that the goroutine hits the breakpoint again.
    round_ns: u64,
    /// The value of `Kernel::hold_release_count` when the hold started. It changes if a plan step ends the machine's
    /// holds early.
    releases_at_start: u32,
}

impl Hold {
    /// Whether the goroutine may continue, because its suspension expired or a plan step released it.
    fn is_over(&self, task: &Task) -> bool {
        task.now_ns() >= self.until_ns || task.kernel.hold_release_count() != self.releases_at_start
    }
}

impl HeldGoroutines {
    /// The state in which no goroutine is held.
    pub const NONE: Self =
        Self([Hold { goroutine: 0, point: 0, until_ns: 0, round_ns: 0, releases_at_start: 0 }; WATCHES]);

    /// Whether any goroutine is held at the entry of function number `point`.
    pub fn any_at(&self, point: usize) -> bool {
        self.0.iter().any(|hold| hold.goroutine != 0 && hold.point == point)
    }
}

/// Returns the address of the running goroutine's `g` structure, for a thread that is entering or leaving function
/// number `point`. Returns `None` unless that is a Go function with a stack check.
pub fn current(task: &mut Task, point: usize) -> Option<usize> {
    let goroutine = match task.breakpoints.points[point].goroutine {
        Goroutine::None => 0,
        Goroutine::Register => task.context().registers.r14,
        Goroutine::Local => {
            let found;
            // SAFETY: the function's own first instruction reads the same thread-local word.
            unsafe { asm!("mov {}, fs:[-8]", out(reg) found, options(nostack, readonly, preserves_flags)) };
            found
        }
    };
    (goroutine != 0).then_some(goroutine)
}

/// Returns a pointer to a goroutine's `stackguard0`, which its functions compare with the stack pointer on entry.
fn stack_guard(goroutine: usize) -> Ptr<usize> {
    // SAFETY: the address comes from the program.
    unsafe { Ptr::from_address(goroutine.wrapping_add(STACK_GUARD_OFFSET)) }
}

/// Handles the Go-specific part of a breakpoint hit at function number `point`. Returns whether the hit counts as a new
/// call of the function, which it always does outside Go.
///
/// One Go call can hit the breakpoint repeatedly, because the function restarts after each failed stack check: when the
/// stack must grow, and while the goroutine is held. For a held goroutine, this also continues or ends the hold.
pub fn on_hit(task: &mut Task, point: usize) -> bool {
    let Some(goroutine) = current(task, point) else { return true };
    let frame_bottom = task.context().registers.rsp.wrapping_sub(task.breakpoints.points[point].frame as usize);
    let will_restart = stack_guard(goroutine).load().is_ok_and(|guard| frame_bottom <= guard);
    if will_restart {
        return false;
    }

    let holds = &task.local.breakpoints.held_goroutines.0;
    let Some(index) = holds.iter().position(|hold| hold.goroutine == goroutine && hold.point == point) else {
        return true;
    };
    if holds[index].is_over(task) {
        task.local.breakpoints.held_goroutines.0[index].goroutine = 0;
    } else {
        sleep_and_preempt(task, index);
    }
    false
}

/// Suspends the running goroutine at the entry of function number `point` until `until_ns`, while its thread goes on to
/// run other goroutines.
///
/// Returns false if the function has no Go stack check, the table is full or the time has passed. The caller then has
/// to suspend the whole thread instead.
pub fn try_hold(task: &mut Task, point: usize, until_ns: u64) -> bool {
    let Some(goroutine) = current(task, point) else { return false };
    let Some(index) = task.local.breakpoints.held_goroutines.0.iter().position(|hold| hold.goroutine == 0) else {
        return false;
    };
    if until_ns <= task.now_ns() {
        return false;
    }

    let duration_ns = until_ns - task.now_ns();
    let is_long = duration_ns / LONG_HOLD_ROUND_NS > 8 * ROUNDS_PER_HOLD;
    let round_ns =
        if is_long { LONG_HOLD_ROUND_NS } else { (duration_ns / ROUNDS_PER_HOLD).clamp(ROUND_NS_MIN, ROUND_NS_MAX) };
    let releases_at_start = task.kernel.hold_release_count();
    task.local.breakpoints.held_goroutines.0[index] = Hold { goroutine, point, until_ns, round_ns, releases_at_start };
    let _ = stack_guard(goroutine).store(STACK_PREEMPT);
    true
}

/// Keeps the held goroutine at `index` suspended for one more round: sleeps for a short simulated time, and then makes
/// the Go runtime preempt it, so that other goroutines can run.
fn sleep_and_preempt(task: &mut Task, index: usize) {
    let Hold { goroutine, until_ns, round_ns, .. } = task.local.breakpoints.held_goroutines.0[index];
    // Show the harness that the thread is not stuck.
    task.breakpoints.progress += 1;
    waits::until(task, until_ns.min(task.now_ns() + round_ns));
    let _ = stack_guard(goroutine).store(STACK_PREEMPT);
}
