//! Puts `int3` at the entries of functions, counts the entries, and lets threads wait there.
//!
//! An entry that no step awaits takes no time and draws no number. If its breakpoint is still needed, the thread does
//! the first instruction as a single step, and the shim then puts the breakpoint back. One that is no longer needed
//! goes when a thread next meets it. Code with breakpoints stays writable, because two calls of `mprotect` would double
//! the cost of an entry.

mod goroutines;
mod returns;

use self::{goroutines::Parked, returns::Returns};
use crate::{
    calls::limits::exempt,
    kernel::{
        breakpoints::{Entered, MAPPED},
        processor::Key,
        schedule::LISTS_FUNCTIONS,
    },
    patches, places,
    prelude::*,
    spins::{self, TRAP},
    stalls,
};

pub const INT3: u8 = 0xcc;
const PUSHF: u8 = 0x9c;

/// A mapping of a file with breakpoints.
#[derive(Clone, Copy)]
struct Code {
    at: usize,
    length: usize,
    offset: usize,
    protection: u32,
    /// The range of the points of the file.
    points: [usize; 2],
}

/// The breakpoints of a process.
pub struct Armed {
    code: [Code; MAPPED],
    code_used: usize,
    /// The generation of the model whose breakpoints the code has.
    generation: u64,
    /// The counted entries whose breakpoints [`prune`] has looked at.
    pruned: usize,
    /// The breakpoint to put back after a single step, and whether the thread made such steps before.
    stepping: Option<(usize, bool)>,
    parked: Parked,
    returns: Returns,
}

impl Armed {
    pub const NONE: Self = Self {
        code: [Code { at: 0, length: 0, offset: 0, protection: 0, points: [0; 2] }; MAPPED],
        code_used: 0,
        generation: 0,
        pruned: 0,
        stepping: None,
        parked: Parked::NONE,
        returns: Returns::NONE,
    };

    /// Whether the thread is between a breakpoint and the end of its instruction.
    pub fn is_stepping(&self) -> bool {
        self.stepping.is_some()
    }

    /// Whether a step waits for a return to an address.
    pub fn awaits_return(&self, address: usize) -> bool {
        self.returns.has(address)
    }

    /// A range of memory gets another content. Loaders replace the end of a mapping, never its middle.
    pub fn forget(&mut self, begin: usize, end: usize) {
        for position in (0..self.code_used).rev() {
            let code = &mut self.code[position];
            if (begin..end).contains(&code.at) {
                self.code_used -= 1;
                self.code[position] = self.code[self.code_used];
            } else if code.at < begin {
                code.length = code.length.min(begin - code.at);
            }
        }
    }
}

impl Code {
    fn address_of(&self, task: &Task, point: usize) -> Option<usize> {
        let at = (task.breakpoints.points[point].offset as usize).wrapping_sub(self.offset);
        ((self.points[0]..self.points[1]).contains(&point) && at < self.length).then(|| self.at + at)
    }

    /// Sets the breakpoints that are needed now.
    fn arm(&self, task: &Task) {
        let needed = (self.points[0]..self.points[1]).filter(|point| is_needed(task, *point));
        let mut addresses = needed.filter_map(|point| self.address_of(task, point)).peekable();
        if addresses.peek().is_some() {
            // SAFETY: the mapping belongs to the program.
            let _ = exempt(|| unsafe { sys!(__NR_mprotect, self.at, self.length, self.protection | PROT_WRITE) });
            addresses.for_each(|address| put(address, INT3));
        }
    }
}

/// Changes a byte of the code.
pub fn put(address: usize, byte: u8) {
    // SAFETY: the address is in the code of the program.
    let site = unsafe { Ptr::<u8>::at(address) };
    // A store of the same byte would copy a page that the process shares.
    if site.load() != Ok(byte) && site.store(byte).is_err() {
        patches::overwrite(site, &[byte]);
    }
}

fn is_needed(task: &Task, point: usize) -> bool {
    let all = &task.breakpoints;
    all.counts(point)
        || all.points[point].watches != 0
            && (all.waiting(point, task.kernel.schedule.host(), task.now_ns()) != 0
                || task.local.armed.parked.has(point))
}

/// A new private mapping of a file gets its breakpoints.
pub fn add(task: &mut Task, (key, fd): (Key, Fd), mapping: Bytes, offset: usize, protection: u32) {
    if task.breakpoints.hosts >> task.kernel.schedule.host() & 1 == 0 {
        return;
    }
    if task.breakpoints.points_of(key).is_none() {
        task.processor.question = (key, fd.0);
        turn::ask_harness(task, LISTS_FUNCTIONS);
    }
    let Some(points) = task.breakpoints.points_of(key) else { turn::full(task, Table::Breakpoints) };
    if points[0] == points[1] {
        return;
    }
    let code = Code { at: mapping.at.address(), length: mapping.length, offset, protection, points };
    let position = task.local.armed.code_used;
    if position == MAPPED {
        turn::full(task, Table::Libraries);
    }
    (task.local.armed.code[position], task.local.armed.code_used) = (code, position + 1);
    code.arm(task);
}

/// A thread has got the turn, so the harness may have asked for further breakpoints.
pub fn keep_up(task: &mut Task) {
    if task.local.armed.code_used > 0 && task.local.armed.generation != task.breakpoints.generation {
        task.local.armed.generation = task.breakpoints.generation;
        task.local.armed.code[..task.local.armed.code_used].iter().for_each(|code| code.arm(task));
    }
}

/// Before a fork, removes the breakpoints that other processes have finished. Each child would meet them again.
pub fn prune(task: &mut Task) {
    let armed = &task.local.armed;
    if armed.code_used == 0 {
        return;
    }
    let counted = task.breakpoints.counted();
    for point in counted[armed.pruned..].iter().map(|entered| entered.point as usize).filter(|it| !is_needed(task, *it))
    {
        let addresses = armed.code[..armed.code_used].iter().filter_map(|code| code.address_of(task, point));
        addresses.for_each(|address| put(address, task.breakpoints.points[point].byte));
    }
    task.local.armed.pruned = counted.len();
}

fn point_at(task: &Task, address: usize) -> Option<usize> {
    let armed = &task.local.armed;
    let code = armed.code[..armed.code_used].iter().find(|code| address.wrapping_sub(code.at) < code.length)?;
    let (offset, [begin, end]) = ((address - code.at + code.offset) as u32, code.points);
    task.breakpoints.points[begin..end].binary_search_by_key(&offset, |point| point.offset).ok().map(|at| begin + at)
}

/// The thread has met `int3`. Returns false if it is the program's own.
pub fn on_trap(task: &mut Task) -> bool {
    let address = task.program().registers.rip - 1;
    let Some(place) = places::at(task, address) else { return at_function(task, address) };
    (task.program().registers.rip, task.is_at_place) = (address, true);
    stalls::at_place(task, place);
    // As on Linux, a signal that has come during the stall arrives before the instruction.
    frames::enter(task);
    if delivery::deliver(task).is_some() {
        return true;
    }
    at_function(task, address);
    if !task.local.armed.is_stepping() && places::at(task, address) == Some(place) {
        put(address, task.places.all[place].byte);
        if places::is_needed(task, place) {
            step_over(task, address);
        }
    }
    true
}

/// Handles a breakpoint at the entry of a function or at its return. Returns false if the address has none.
fn at_function(task: &mut Task, address: usize) -> bool {
    let Some(point) = point_at(task, address) else { return returns::on_trap(task, address) };
    task.program().registers.rip = address;
    if goroutines::is_entry(task, point) {
        enter(task, point);
    }
    put(address, task.breakpoints.points[point].byte);
    if is_needed(task, point) {
        step_over(task, address);
    }
    true
}

/// Lets the thread do the instruction at `address` as a single step, after which its breakpoint returns.
fn step_over(task: &mut Task, address: usize) {
    let flags = &mut task.program().registers.eflags;
    let had_steps = core::mem::replace(flags, *flags | TRAP) & TRAP != 0;
    task.local.armed.stepping = Some((address, had_steps));
}

fn enter(task: &mut Task, point: usize) {
    let host = task.schedule().host();
    let at_ns = task.now_ns();
    // A loop that waits would otherwise be ended after a number of entries that depends on real time.
    if task.breakpoints.waiting(point, host, at_ns) != 0 {
        spins::stop(task);
    }
    let entered = Entered { at_ns, point: point as u32, host };
    let due = task.breakpoints.enter(entered);
    let at_return = due & task.breakpoints.of_returns;
    if at_return != 0 {
        returns::expect(task, point, at_return);
    }
    if !task.breakpoints.announce(entered, due & !at_return) {
        return;
    }
    let until_ns = record::ask_for_hold(task);
    if !goroutines::park(task, point, until_ns) {
        waits::in_hold(task, until_ns);
    }
}

/// The first instruction of a function is done, or has caused a fault. Returns true if a single step was only for this.
pub fn end_step(task: &mut Task) -> bool {
    let Some((address, had_steps)) = task.local.armed.stepping.take() else { return false };
    if !had_steps {
        task.program().registers.eflags &= !TRAP;
        hide_pushed_trap(task, address);
    }
    put(address, INT3);
    !had_steps
}

/// If the instruction at `address` was `pushf`, clears the trap flag in its result. `popf` would begin single steps.
fn hide_pushed_trap(task: &mut Task, address: usize) {
    let Registers { rip, rsp, .. } = task.program().registers;
    // SAFETY: both addresses are the program's: its last instruction, and the top of its stack.
    let (code, pushed) = unsafe { (Ptr::<u8>::at(address), Ptr::<usize>::at(rsp)) };
    if rip == address + 1 && code.load() == Ok(PUSHF) && task.has(Fix::BreakpointInstructions) {
        let _ = pushed.load().and_then(|flags| pushed.store(flags & !TRAP));
    }
}
