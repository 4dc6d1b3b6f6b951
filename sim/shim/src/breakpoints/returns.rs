//! Stops a thread when a function returns.
//!
//! At the awaited entry, the shim puts a breakpoint at the return address. It does not change the stack, which the
//! unwinders of C++ and Go read. Other threads that meet the breakpoint step over it.

use super::{INT3, goroutines, put, step_over};
use crate::{kernel::breakpoints::Entered, places, prelude::*, spins};

/// The most calls of a process whose returns steps wait for.
const CALLS: usize = 16;

const SYSCALL: [u8; 2] = [0x0f, 0x05];

/// The awaited returns of a process.
pub struct Returns([Option<Call>; CALLS]);

#[derive(Clone, Copy)]
struct Call {
    /// The return address, and the byte that `int3` replaces there.
    address: usize,
    byte: u8,
    point: usize,
    caller: Caller,
    /// The watches that wait for this return, as bits.
    watches: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Caller {
    /// A thread, with its stack pointer after the return.
    Thread { id: u32, stack: usize },
    /// A goroutine changes its thread, and its stack moves.
    Goroutine(usize),
}

impl Returns {
    pub const NONE: Self = Self([None; CALLS]);

    pub fn has(&self, address: usize) -> bool {
        self.at(address).is_some()
    }

    fn at(&self, address: usize) -> Option<Call> {
        self.0.iter().flatten().copied().find(|call| call.address == address)
    }
}

fn caller(task: &mut Task, point: usize, stack: usize) -> Caller {
    goroutines::running(task, point).map_or(Caller::Thread { id: task.thread().tid, stack }, Caller::Goroutine)
}

/// The thread is at the entry of a function, and these watches wait for its return.
pub fn expect(task: &mut Task, point: usize, watches: u64) {
    forget_late(task);
    let stack = task.program().registers.rsp;
    // SAFETY: at the entry of a function, the top of the program's stack has an address in its code.
    let Ok(address) = unsafe { Ptr::<usize>::at(stack) }.load() else { return };
    // SAFETY: the address comes from the program.
    let Ok(code) = unsafe { Ptr::<[u8; 2]>::at(address) }.load() else { return };
    let of_place = places::at(task, address).map_or(code[0], |place| task.places.all[place].byte);
    let byte = task.local.armed.returns.at(address).map_or(of_place, |other| other.byte);
    let caller = caller(task, point, stack + size_of::<usize>());
    // No single step can pass the instructions that the shim answers.
    if byte != INT3
        && [byte, code[1]] != SYSCALL
        && let Some(free) = task.local.armed.returns.0.iter_mut().find(|call| call.is_none())
    {
        *free = Some(Call { address, byte, point, caller, watches });
        put(address, INT3);
    }
}

/// Removes the breakpoints of the returns that no step waits for any more.
fn forget_late(task: &mut Task) {
    for place in 0..CALLS {
        let is_late = |call: &Call| task.breakpoints.in_time(call.watches, task.now_ns()) == 0;
        let Some(call) = task.local.armed.returns.0[place].filter(is_late) else { continue };
        task.local.armed.returns.0[place] = None;
        if task.local.armed.returns.at(call.address).is_none() {
            put(call.address, call.byte);
        }
    }
}

/// The thread has met `int3` at an address that is no entry. Returns false if it is the program's own.
pub fn on_trap(task: &mut Task, address: usize) -> bool {
    let Some(Call { byte, .. }) = task.local.armed.returns.at(address) else { return false };
    task.program().registers.rip = address;
    forget_late(task);
    let stack = task.program().registers.rsp;
    for place in 0..CALLS {
        let Some(call) = task.local.armed.returns.0[place].filter(|call| call.address == address) else { continue };
        if call.caller == caller(task, call.point, stack) {
            task.local.armed.returns.0[place] = None;
            if task.local.armed.returns.at(address).is_none() {
                put(address, byte);
            }
            report(task, call);
        }
    }
    if task.local.armed.returns.at(address).is_some() {
        put(address, byte);
        step_over(task, address);
    }
    true
}

/// Gives the harness the turn. Go checks no stack here, so a hold stops the thread with all its goroutines.
fn report(task: &mut Task, call: Call) {
    spins::stop(task);
    let returned = Entered { at_ns: task.now_ns(), point: call.point as u32, host: task.schedule().host() };
    let watches = task.breakpoints.in_time(call.watches, returned.at_ns);
    if task.breakpoints.announce(returned, watches) {
        let until_ns = record::ask_for_hold(task);
        waits::in_hold(task, until_ns);
    }
}
