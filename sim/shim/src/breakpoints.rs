//! Sets `int3` breakpoints at function entries, to count the entries and to stop a thread when a plan step is waiting
//! for that function.
//!
//! The harness lists the functions in `Breakpoints::points`, and a `point` in this module is an index into that table.
//! A *watch* is a plan step that waits for a function. At the entry that a watch is waiting for, the thread yields to
//! the harness. The harness may then *hold* the thread, that is, suspend it while the other threads keep running.
//!
//! An entry that no step is waiting for takes no simulated time and uses no random numbers. To continue, the shim
//! restores the original instruction. If the breakpoint is still needed, it single-steps that instruction and puts the
//! `int3` back. An obsolete breakpoint is thus removed the next time that a thread hits it. Code with breakpoints stays
//! writable, because two `mprotect` calls would double the cost of a hit.

mod goroutines;
mod returns;

use core::ops::Range;

use self::{goroutines::HeldGoroutines, returns::AwaitedReturns};
use crate::{
    calls::limits::without_memory_limits,
    counter,
    kernel::{
        breakpoints::{Entered, MAPPED_FILES_MAX},
        processor::Key,
        schedule::LISTS_FUNCTIONS,
    },
    patches,
    prelude::*,
    stall_points, stalls,
};

/// The opcode of the one-byte breakpoint instruction.
pub const INT3: u8 = 0xcc;

/// The opcode of the instruction that pushes the flags register.
const PUSHF: u8 = 0x9c;

/// An executable mapping of a file that contains functions with breakpoints.
#[derive(Clone, Copy)]
struct CodeMapping {
    address: usize,
    length: usize,
    /// The position in the file of the mapping's first byte.
    file_offset: usize,
    /// The `PROT_*` flags with which the program mapped the file.
    protection: u32,
    /// The start and end of this file's functions in the run's `Breakpoints::points` table.
    points: [usize; 2],
}

/// A single step over an instruction whose breakpoint is temporarily removed.
#[derive(Clone, Copy)]
struct StepOver {
    /// The address at which to put the breakpoint back after the step.
    address: usize,
    /// Whether the CPU's trap flag was already set, in which case it must stay set after the step.
    was_single_stepping: bool,
}

/// One process's state for function breakpoints: where they are mapped, and which threads are stopped at them.
pub struct ProcessBreakpoints {
    /// The mapped files that contain breakpoints. Only the first `mapping_count` entries are valid.
    mappings: [CodeMapping; MAPPED_FILES_MAX],
    mapping_count: usize,
    /// The value of `Breakpoints::generation` when this process last set its breakpoints. The harness increments that
    /// counter when more functions need one.
    generation: u64,
    /// How many entries of the run's log of counted function entries [`prune`] has already processed.
    pruned_entries: usize,
    /// The single step over a breakpoint that is in progress, if any.
    step_over: Option<StepOver>,
    held_goroutines: HeldGoroutines,
    awaited_returns: AwaitedReturns,
}

impl ProcessBreakpoints {
    /// The state of a process without breakpoints.
    pub const NONE: Self = Self {
        mappings: [CodeMapping { address: 0, length: 0, file_offset: 0, protection: 0, points: [0; 2] };
            MAPPED_FILES_MAX],
        mapping_count: 0,
        generation: 0,
        pruned_entries: 0,
        step_over: None,
        held_goroutines: HeldGoroutines::NONE,
        awaited_returns: AwaitedReturns::NONE,
    };

    /// Whether the running thread is single-stepping over an instruction whose breakpoint is temporarily removed.
    pub fn is_stepping(&self) -> bool {
        self.step_over.is_some()
    }

    /// Whether `address` has a breakpoint because a plan step is waiting for a function to return there.
    pub fn awaits_return(&self, address: usize) -> bool {
        self.awaited_returns.contains(address)
    }

    /// Stops tracking the code from `begin` to `end`, because the program is unmapping or replacing it.
    ///
    /// A mapping is either dropped or truncated. Loaders replace the end of a mapping, but never its middle.
    pub fn forget(&mut self, begin: usize, end: usize) {
        for index in (0..self.mapping_count).rev() {
            let mapping = &mut self.mappings[index];
            if (begin..end).contains(&mapping.address) {
                self.mapping_count -= 1;
                self.mappings[index] = self.mappings[self.mapping_count];
            } else if mapping.address < begin {
                mapping.length = mapping.length.min(begin - mapping.address);
            }
        }
    }

    /// The process's mapped files that contain breakpoints.
    fn mappings(&self) -> &[CodeMapping] {
        &self.mappings[..self.mapping_count]
    }
}

impl CodeMapping {
    /// The indices of this file's functions in the run's `Breakpoints::points` table.
    fn point_range(&self) -> Range<usize> {
        self.points[0]..self.points[1]
    }

    /// Returns the entry address of function number `point`, or `None` if it is not in this mapping.
    fn entry_address(&self, task: &Task, point: usize) -> Option<usize> {
        let offset = (task.breakpoints.points[point].offset as usize).wrapping_sub(self.file_offset);
        (self.point_range().contains(&point) && offset < self.length).then(|| self.address + offset)
    }

    /// Writes `int3` at each function in this mapping that currently needs a breakpoint. If any function does, the
    /// mapping is left writable.
    fn set_breakpoints(&self, task: &Task) {
        let needed = self.point_range().filter(|point| is_needed(task, *point));
        let mut addresses = needed.filter_map(|point| self.entry_address(task, point)).peekable();
        if addresses.peek().is_none() {
            return;
        }
        // SAFETY: the mapping belongs to the program.
        let _ = without_memory_limits(|| unsafe {
            sys!(__NR_mprotect, self.address, self.length, self.protection | PROT_WRITE)
        });
        for address in addresses {
            write_code_byte(address, INT3);
        }
    }
}

/// Overwrites one byte of the program's code, to set or remove a breakpoint. This works even if the page is read-only.
pub fn write_code_byte(address: usize, byte: u8) {
    // SAFETY: the address is in the program's code.
    let site = unsafe { Ptr::<u8>::from_address(address) };
    // Skip redundant writes, because they would make the kernel copy a page that is shared with other processes.
    if site.load() == Ok(byte) {
        return;
    }
    counter::copy::on_code_patched(address, 1);
    if site.store(byte).is_err() {
        patches::overwrite(site, &[byte]);
    }
}

/// Whether function number `point` needs a breakpoint in this process: its entries are still being counted, a plan step
/// is waiting for it on this machine, or a goroutine is suspended at its entry.
fn is_needed(task: &Task, point: usize) -> bool {
    let breakpoints = &task.breakpoints;
    if breakpoints.counts_next_entry(point) {
        return true;
    }
    if breakpoints.points[point].watches == 0 {
        return false;
    }
    let is_awaited = breakpoints.waiting_watches(point, task.kernel.schedule.host(), task.now_ns()) != 0;
    is_awaited || task.local.breakpoints.held_goroutines.any_at(point)
}

/// Registers a new private, executable mapping of a file, and sets the function breakpoints that it needs. Does nothing
/// unless breakpoints are enabled on this machine.
///
/// `key` identifies the file. The first time that a run maps the file, the harness reads its functions through `fd`.
pub fn add_mapping(task: &mut Task, key: Key, fd: Fd, range: Bytes, file_offset: usize, protection: u32) {
    let is_enabled = task.breakpoints.hosts >> task.kernel.schedule.host() & 1 != 0;
    if !is_enabled {
        return;
    }

    if task.breakpoints.point_range(key).is_none() {
        task.processor.question = (key, fd.0);
        turn::ask_harness(task, LISTS_FUNCTIONS);
    }
    let Some(points) = task.breakpoints.point_range(key) else { turn::table_full(task, Table::Breakpoints) };
    let mapping = CodeMapping { address: range.at.address(), length: range.length, file_offset, protection, points };
    if mapping.point_range().is_empty() {
        return;
    }

    let index = task.local.breakpoints.mapping_count;
    if index == MAPPED_FILES_MAX {
        turn::table_full(task, Table::Libraries);
    }
    task.local.breakpoints.mappings[index] = mapping;
    task.local.breakpoints.mapping_count += 1;
    mapping.set_breakpoints(task);
}

/// Sets any function breakpoints that the harness requested since this process last ran.
pub fn refresh(task: &mut Task) {
    if task.local.breakpoints.mapping_count > 0 && task.local.breakpoints.generation != task.breakpoints.generation {
        task.local.breakpoints.generation = task.breakpoints.generation;
        for mapping in task.local.breakpoints.mappings() {
            mapping.set_breakpoints(task);
        }
    }
}

/// Removes this process's breakpoints from functions whose entries other processes have finished counting. This runs
/// before a `fork`, because every child would otherwise inherit the obsolete breakpoints and hit them again.
pub fn prune(task: &mut Task) {
    let state = &task.local.breakpoints;
    if state.mapping_count == 0 {
        return;
    }

    let counted = task.breakpoints.counted();
    for entered in &counted[state.pruned_entries..] {
        let point = entered.point as usize;
        if is_needed(task, point) {
            continue;
        }
        for address in state.mappings().iter().filter_map(|mapping| mapping.entry_address(task, point)) {
            write_code_byte(address, task.breakpoints.points[point].byte);
        }
    }
    task.local.breakpoints.pruned_entries = counted.len();
}

/// Returns the index in `Breakpoints::points` of the function that starts at `address` in this process, if any.
fn function_at(task: &Task, address: usize) -> Option<usize> {
    let mappings = task.local.breakpoints.mappings();
    let mapping = mappings.iter().find(|mapping| address.wrapping_sub(mapping.address) < mapping.length)?;
    let file_offset = (address - mapping.address + mapping.file_offset) as u32;
    let points = &task.breakpoints.points[mapping.point_range()];
    let index = points.binary_search_by_key(&file_offset, |point| point.offset).ok()?;
    Some(mapping.points[0] + index)
}

/// Handles an `int3` trap at one of the shim's breakpoints. These are at instructions where threads stall, at function
/// entries, and at the return addresses that plan steps wait for. Returns false if the `int3` is the program's own.
pub fn on_trap(task: &mut Task) -> bool {
    // The trap leaves `rip` just after the one-byte `int3`.
    let address = task.context().registers.rip - 1;
    let Some(stall_point) = stall_points::find(task, address) else { return on_function_trap(task, address) };

    task.context().registers.rip = address;
    task.is_between_instructions = true;
    stalls::at_stall_point(task, stall_point);

    // As on Linux, a signal that arrived during the stall is delivered before the instruction executes.
    frames::unwind_abandoned_handlers(task);
    if delivery::deliver(task).is_some() {
        return true;
    }

    // A stall point can also be a function entry or an awaited return address.
    on_function_trap(task, address);
    if !task.local.breakpoints.is_stepping() && stall_points::find(task, address) == Some(stall_point) {
        write_code_byte(address, task.stall_points.points[stall_point].byte);
        if stall_points::is_needed(task, stall_point) {
            step_over(task, address);
        }
    }
    true
}

/// Handles a breakpoint at a function's entry, or at a return address that a plan step is waiting for. Then prepares
/// the thread to execute the original instruction. Returns false if `address` is neither.
fn on_function_trap(task: &mut Task, address: usize) -> bool {
    let Some(point) = function_at(task, address) else { return returns::on_trap(task, address) };
    task.context().registers.rip = address;
    let is_new_entry = goroutines::on_hit(task, point);
    if is_new_entry {
        on_function_entry(task, point);
    }

    write_code_byte(address, task.breakpoints.points[point].byte);
    if is_needed(task, point) {
        step_over(task, address);
    }
    true
}

/// Makes the thread execute the instruction at `address` as a single step, after which [`finish_step`] puts its
/// breakpoint back. The caller must already have restored the original byte.
fn step_over(task: &mut Task, address: usize) {
    let flags = &mut task.context().registers.eflags;
    let was_single_stepping = *flags & TRAP_FLAG != 0;
    *flags |= TRAP_FLAG;
    task.local.breakpoints.step_over = Some(StepOver { address, was_single_stepping });
}

/// Counts an entry into function number `point`. If a plan step was waiting for this very entry, yields to the harness,
/// and then suspends the thread or goroutine for as long as the harness asks.
fn on_function_entry(task: &mut Task, point: usize) {
    let host = task.schedule().host();
    let at_ns = task.now_ns();

    let entered = Entered { at_ns, point: point as u32, host };
    let due_watches = task.breakpoints.record_entry(entered);
    let due_at_return = due_watches & task.breakpoints.return_watches;
    if due_at_return != 0 {
        returns::await_return(task, point, due_at_return);
    }
    if !task.breakpoints.trigger_watches(entered, due_watches & !due_at_return) {
        return;
    }

    let until_ns = record::yield_to_harness(task);
    if !goroutines::try_hold(task, point, until_ns) {
        waits::until_hold_ends(task, until_ns);
    }
}

/// Puts a breakpoint back after the thread single-stepped over its instruction, or faulted on it. Does nothing if no
/// such step is in progress.
///
/// Returns true if the thread was single-stepping only for this breakpoint, so that the trap needs no further handling.
pub fn finish_step(task: &mut Task) -> bool {
    let Some(StepOver { address, was_single_stepping }) = task.local.breakpoints.step_over.take() else { return false };
    if !was_single_stepping {
        task.context().registers.eflags &= !TRAP_FLAG;
        hide_pushed_trap_flag(task, address);
    }
    write_code_byte(address, INT3);
    !was_single_stepping
}

/// If the instruction just stepped over at `address` was `pushf`, clears the trap flag in the value that it pushed. A
/// later `popf` would otherwise turn single-stepping back on.
fn hide_pushed_trap_flag(task: &mut Task, address: usize) {
    let Registers { rip, rsp, .. } = task.context().registers;
    // SAFETY: both addresses are the program's: its last instruction, and the top of its stack.
    let (opcode, pushed) = unsafe { (Ptr::<u8>::from_address(address), Ptr::<usize>::from_address(rsp)) };
    if rip == address + 1 && opcode.load() == Ok(PUSHF) {
        let _ = pushed.load().and_then(|flags| pushed.store(flags & !TRAP_FLAG));
    }
}
