//! Stops a thread when a function returns, for plan steps that wait for the end of a call.
//!
//! When the awaited call starts, the shim sets a breakpoint at its return address. It does not modify the stack,
//! because the C++ and Go unwinders read it. Other threads that hit the breakpoint step over it.

use super::{INT3, goroutines, step_over, write_code_byte};
use crate::{kernel::breakpoints::Entered, prelude::*, stall_points};

/// The maximum number of function returns that plan steps can be waiting for in one process. Further ones are ignored.
const AWAITED_RETURNS_MAX: usize = 16;

/// The encoding of the `syscall` instruction.
const SYSCALL: [u8; 2] = [0x0f, 0x05];

/// The function calls in this process whose returns plan steps are waiting for.
pub struct AwaitedReturns([Option<AwaitedReturn>; AWAITED_RETURNS_MAX]);

/// A function call in progress that has a breakpoint at its return address, because a plan step waits for its return.
#[derive(Clone, Copy)]
struct AwaitedReturn {
    /// The return address.
    address: usize,
    /// The byte of code that `int3` replaced at the return address.
    original_byte: u8,
    /// The called function, as an index into `Breakpoints::points`.
    point: usize,
    caller: Caller,
    /// The plan steps that wait for this return, as a bit set of their watch numbers.
    watches: u64,
}

/// Identifies the thread or goroutine that made an awaited call, to tell its return from others to the same address.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Caller {
    /// A thread, with the stack pointer that it will have after the return.
    Thread { tid: u32, stack_pointer: usize },
    /// The address of a goroutine's `g` structure. A goroutine can change threads, and its stack can move.
    Goroutine(usize),
}

impl AwaitedReturns {
    /// The state in which no return is awaited.
    pub const NONE: Self = Self([None; AWAITED_RETURNS_MAX]);

    /// Whether a function call that a plan step is waiting for will return to `address`.
    pub fn contains(&self, address: usize) -> bool {
        self.find(address).is_some()
    }

    /// Returns the first awaited call that returns to `address`.
    fn find(&self, address: usize) -> Option<AwaitedReturn> {
        self.0.iter().flatten().copied().find(|awaited| awaited.address == address)
    }
}

/// Identifies the running goroutine or thread as the caller of function number `point`. `stack_pointer` is the stack
/// pointer after the return.
fn current_caller(task: &mut Task, point: usize, stack_pointer: usize) -> Caller {
    match goroutines::current(task, point) {
        Some(goroutine) => Caller::Goroutine(goroutine),
        None => Caller::Thread { tid: task.thread().tid, stack_pointer },
    }
}

/// Sets a breakpoint at the return address of function number `point`, which the thread is just entering. `watches` is
/// the bit set of plan steps to notify when the call returns.
///
/// Does nothing if the table is full, or if the return address cannot take a breakpoint.
pub fn await_return(task: &mut Task, point: usize, watches: u64) {
    remove_expired(task);
    let stack_pointer = task.context().registers.rsp;
    // SAFETY: this is the program's stack pointer. At a function's entry, it points to the return address.
    let Ok(address) = unsafe { Ptr::<usize>::from_address(stack_pointer) }.load() else { return };
    // SAFETY: the address comes from the program.
    let Ok(code) = unsafe { Ptr::<[u8; 2]>::from_address(address) }.load() else { return };

    // The address may already have a breakpoint, for another awaited return or for a stall point.
    let original_byte = if let Some(other) = task.local.breakpoints.awaited_returns.find(address) {
        other.original_byte
    } else if let Some(stall_point) = stall_points::find(task, address) {
        task.stall_points.points[stall_point].byte
    } else {
        code[0]
    };
    let caller = current_caller(task, point, stack_pointer + size_of::<usize>());

    // The shim cannot single-step over instructions that trap into the shim themselves.
    if original_byte == INT3 || [original_byte, code[1]] == SYSCALL {
        return;
    }
    if let Some(free) = task.local.breakpoints.awaited_returns.0.iter_mut().find(|entry| entry.is_none()) {
        *free = Some(AwaitedReturn { address, original_byte, point, caller, watches });
        write_code_byte(address, INT3);
    }
}

/// Forgets the awaited returns whose plan steps have all timed out, and removes the breakpoints that only they needed.
fn remove_expired(task: &mut Task) {
    for index in 0..AWAITED_RETURNS_MAX {
        let Some(awaited) = task.local.breakpoints.awaited_returns.0[index] else { continue };
        if task.breakpoints.unexpired_watches(awaited.watches, task.now_ns()) != 0 {
            continue;
        }
        task.local.breakpoints.awaited_returns.0[index] = None;
        if !task.local.breakpoints.awaited_returns.contains(awaited.address) {
            write_code_byte(awaited.address, awaited.original_byte);
        }
    }
}

/// Handles an `int3` trap at the return address of a function call that a plan step is waiting for. If the running
/// thread or goroutine made that call, reports the return to the harness. Returns false if no such call returns to
/// `address`.
pub fn on_trap(task: &mut Task, address: usize) -> bool {
    let Some(AwaitedReturn { original_byte, .. }) = task.local.breakpoints.awaited_returns.find(address) else {
        return false;
    };
    task.context().registers.rip = address;
    remove_expired(task);

    let stack_pointer = task.context().registers.rsp;
    for index in 0..AWAITED_RETURNS_MAX {
        let Some(awaited) = task.local.breakpoints.awaited_returns.0[index] else { continue };
        if awaited.address != address || awaited.caller != current_caller(task, awaited.point, stack_pointer) {
            continue;
        }
        task.local.breakpoints.awaited_returns.0[index] = None;
        if !task.local.breakpoints.awaited_returns.contains(address) {
            write_code_byte(address, original_byte);
        }
        report_return(task, awaited);
    }

    // Keep the breakpoint if other calls are still expected to return here.
    if task.local.breakpoints.awaited_returns.contains(address) {
        write_code_byte(address, original_byte);
        step_over(task, address);
    }
    true
}

/// Tells the harness that an awaited call returned, and then suspends the thread for as long as the harness asks.
///
/// Go has no stack check at a return address, so this blocks the whole thread, with all of its goroutines.
fn report_return(task: &mut Task, awaited: AwaitedReturn) {
    let returned = Entered { at_ns: task.now_ns(), point: awaited.point as u32, host: task.schedule().host() };
    let watches = task.breakpoints.unexpired_watches(awaited.watches, returned.at_ns);
    if task.breakpoints.trigger_watches(returned, watches) {
        let until_ns = record::yield_to_harness(task);
        waits::until_hold_ends(task, until_ns);
    }
}
