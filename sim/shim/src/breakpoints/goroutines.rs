//! Holds a goroutine, and lets the others go on.
//!
//! Go has one processor here, so a thread that stands still stops all goroutines. But most functions begin with a check
//! of the stack, which is also where the runtime preempts. The shim asks for that as the runtime does, by one word. The
//! goroutine yields and later begins the function again. That repeats until the hold ends.

use core::arch::asm;

use crate::{
    kernel::breakpoints::{Goroutine, WATCHES},
    prelude::*,
    spins,
};

/// The place of `stackguard0` in a goroutine, and its value `stackPreempt`.
const GUARD: usize = 16;
const PREEMPT: usize = -1314_isize as usize;

/// A hold has about so many rounds, each within these bounds. Other goroutines run between two rounds.
const ROUNDS: u64 = 64;
const ROUND_NS: [u64; 2] = [20_000, 1_000_000];

/// The longest round of a hold that lasts for seconds. Each round costs two signals.
const LONG_ROUND_NS: u64 = 4_000_000;

/// The held goroutines of a process. Each step holds at most one.
pub struct Parked([Held; WATCHES]);

#[derive(Clone, Copy)]
struct Held {
    /// Its address, or zero if the place is free.
    goroutine: usize,
    point: usize,
    until_ns: u64,
    round_ns: u64,
    /// The value of `Kernel::releases` when the hold began.
    releases: u32,
}

impl Held {
    fn is_over(&self, task: &Task) -> bool {
        task.now_ns() >= self.until_ns || task.kernel.releases() != self.releases
    }
}

impl Parked {
    pub const NONE: Self = Self([Held { goroutine: 0, point: 0, until_ns: 0, round_ns: 0, releases: 0 }; WATCHES]);

    /// Whether a goroutine is held at this function.
    pub fn has(&self, point: usize) -> bool {
        self.0.iter().any(|held| held.goroutine != 0 && held.point == point)
    }
}

/// The goroutine that is at a function which checks its stack.
pub fn running(task: &mut Task, point: usize) -> Option<usize> {
    let found = match task.breakpoints.points[point].goroutine {
        Goroutine::None => 0,
        Goroutine::Register => task.program().registers.r14,
        Goroutine::Local => {
            let found;
            // SAFETY: the first instruction of the function reads the same word.
            unsafe { asm!("mov {}, fs:[-8]", out(reg) found, options(nostack, readonly, preserves_flags)) };
            found
        }
    };
    Some(found).filter(|found| *found != 0)
}

fn guard(goroutine: usize) -> Ptr<usize> {
    // SAFETY: the address comes from the program.
    unsafe { Ptr::at(goroutine.wrapping_add(GUARD)) }
}

/// Whether a thread at a breakpoint makes a new entry. A goroutine comes again while it is held, and after each check
/// that fails because the stack must grow.
pub fn is_entry(task: &mut Task, point: usize) -> bool {
    let Some(goroutine) = running(task, point) else { return true };
    let lowest = task.program().registers.rsp.wrapping_sub(task.breakpoints.points[point].frame as usize);
    let comes_again = guard(goroutine).load().is_ok_and(|guard| lowest <= guard);
    let place = task.local.armed.parked.0.iter().position(|held| held.goroutine == goroutine && held.point == point);
    match place.filter(|_| !comes_again) {
        Some(place) if task.local.armed.parked.0[place].is_over(task) => {
            task.local.armed.parked.0[place].goroutine = 0;
        }
        Some(place) => give_way(task, place),
        None => return !comes_again,
    }
    false
}

/// Holds the goroutine at a function until a time. Returns false if only its thread can wait.
pub fn park(task: &mut Task, point: usize, until_ns: u64) -> bool {
    let free = task.local.armed.parked.0.iter().position(|held| held.goroutine == 0);
    let Some((goroutine, place)) = running(task, point).zip(free).filter(|_| until_ns > task.now_ns()) else {
        return false;
    };
    let lasting_ns = until_ns - task.now_ns();
    let is_long = lasting_ns / LONG_ROUND_NS > 8 * ROUNDS && task.has(Fix::LongHolds);
    let round_ns = if is_long { LONG_ROUND_NS } else { (lasting_ns / ROUNDS).clamp(ROUND_NS[0], ROUND_NS[1]) };
    task.local.armed.parked.0[place] = Held { goroutine, point, until_ns, round_ns, releases: task.kernel.releases() };
    let _ = guard(goroutine).store(PREEMPT);
    true
}

/// One round of a hold: a little time passes, and the runtime then preempts the goroutine.
fn give_way(task: &mut Task, place: usize) {
    let Held { goroutine, until_ns, round_ns, .. } = task.local.armed.parked.0[place];
    spins::stop(task);
    task.breakpoints.progress += 1;
    waits::until(task, until_ns.min(task.now_ns() + round_ns));
    let _ = guard(goroutine).store(PREEMPT);
}
