//! Sets and removes the breakpoints at which threads stall.
//!
//! A *stall point* is an instruction before which a thread can stall. A run is divided into *rounds*, and the kernel
//! model makes a different [`Selection`] of stall points for each. This module writes `int3` over the selected points,
//! and `stalls` decides what happens at a hit.
//!
//! A process gets no breakpoints while it is single-threaded and shares no memory. An obsolete breakpoint is removed
//! the next time that a thread hits it.
//!
//! These breakpoints can coincide with those in `breakpoints`. Only a `pause` instruction can be both a stall point and
//! a function entry, but a plan step can wait for a return to any stall point.

use crate::{
    breakpoints::{INT3, write_code_byte},
    calls::limits::without_memory_limits,
    counter,
    kernel::{
        schedule::LISTS_STALL_POINTS,
        stall_points::{Kind, Mapping, Mappings, Selection, StallPoint},
    },
    prelude::*,
};

/// Checking whether this many instructions need a breakpoint for stalls costs about as much real time as one system
/// call. The next selection of breakpoints is postponed by one call for each such batch, to amortise the cost.
const CHECKS_PER_CALL: usize = 500;

/// Setting or removing this many breakpoints costs about as much real time as one system call. The next selection of
/// breakpoints for stalls is postponed by one call for each such batch, to amortise the cost.
const WRITES_PER_CALL: usize = 20;

/// One process's state for stall points, the instructions before which its threads can stall: where they are mapped,
/// and which of them have breakpoints.
pub struct ProcessStallPoints {
    /// The process's code mappings that contain stall points, as the harness last listed them.
    mappings: Mappings,
    /// Whether `mappings` is up to date, that is, the process has mapped no code since the harness listed them.
    are_mappings_current: bool,
    /// The selection of stall points for which this process last set its breakpoints.
    applied_selection: Selection,
    /// Whether every `pause` instruction has a breakpoint, to catch threads that spin while another thread is stalled.
    pub traps_pauses: bool,
    /// Whether the process may have more than one thread.
    pub has_threads: bool,
    /// Whether the process has mapped writable memory that it may share with other processes.
    pub shares_memory: bool,
}

impl ProcessStallPoints {
    /// The state of a new, single-threaded program without breakpoints.
    pub const NONE: Self = Self {
        mappings: Mappings::NONE,
        are_mappings_current: false,
        applied_selection: Selection::NONE,
        traps_pauses: false,
        has_threads: false,
        shares_memory: false,
    };

    /// Whether another thread or process may access this process's memory, so that stalls could expose a race.
    pub fn may_race(&self) -> bool {
        self.has_threads || self.shares_memory
    }

    /// Notes that the process mapped new code, so that the next [`refresh`] asks the harness for its stall points.
    pub fn on_code_mapped(&mut self) {
        self.are_mappings_current = false;
    }

    /// Notes that the process created a thread. If it was single-threaded, the next [`refresh`] sets all breakpoints
    /// again, because some may have been removed in the meantime.
    pub fn on_thread_created(&mut self) {
        if !self.has_threads {
            self.has_threads = true;
            // Rounds count from 1, so this differs from any current selection.
            self.applied_selection.round = 0;
        }
    }

    /// Stops tracking the stall points from `begin` to `end`, because the program is unmapping or replacing that code.
    /// Any mapping that overlaps the range is truncated at `begin`.
    pub fn forget(&mut self, begin: usize, end: usize) {
        for Mapping { addresses: [mapping_begin, mapping_end], .. } in &mut self.mappings.entries[..self.mappings.count]
        {
            if begin < *mapping_end && *mapping_begin < end {
                *mapping_end = begin.max(*mapping_begin);
            }
        }
    }

    /// Whether the process runs CPython. That is known only once its threads can stall.
    pub fn is_python(&self) -> bool {
        self.mappings.python_runtime != [0; 2]
    }

    /// Whether an address is in a mapping that contains stall points.
    pub fn covers(&self, address: usize) -> bool {
        self.mappings().iter().any(|mapping| (mapping.addresses[0]..mapping.addresses[1]).contains(&address))
    }

    /// Whether an address is inside CPython's runtime state, which contains the global interpreter lock.
    pub fn is_in_python_runtime(&self, address: usize) -> bool {
        let [begin, end] = self.mappings.python_runtime;
        (begin..end).contains(&address)
    }

    /// The process's code mappings that contain stall points.
    fn mappings(&self) -> &[Mapping] {
        &self.mappings.entries[..self.mappings.count]
    }
}

/// Returns the address in this process of one of `mapping`'s stall points, or `None` if that part is not mapped.
fn address_in(mapping: &Mapping, stall_point: &StallPoint) -> Option<usize> {
    let [begin, end] = mapping.addresses;
    let address = begin + stall_point.offset as usize - mapping.offset;
    (address < end).then_some(address)
}

/// Updates this process's breakpoints to match the instructions that are currently selected for stalls, if the
/// selection or the mapped code changed. The next selection is postponed to amortise the cost of the update.
pub fn refresh(task: &mut Task) {
    let selection = task.stalls.selection;
    if !task.local.stall_points.are_mappings_current {
        reload_mappings(task);
    } else if task.local.stall_points.applied_selection == selection {
        return;
    }

    let previous_selection = core::mem::replace(&mut task.local.stall_points.applied_selection, selection);
    let mut checks = 0;
    let mut writes = 0;
    for mapping in task.local.stall_points.mappings() {
        let [first, end] = mapping.point_range;
        for stall_point in &task.stall_points.points[first..end] {
            let Some(address) = address_in(mapping, stall_point) else { continue };
            let was_written = if needs_breakpoint(task, stall_point) {
                replace_byte(task, address, stall_point.byte, INT3)
            } else if previous_selection.includes(stall_point) {
                replace_byte(task, address, INT3, stall_point.byte)
            } else {
                false
            };
            writes += usize::from(was_written);
        }
        checks += end - first;
    }
    task.stalls.extend_round((checks / CHECKS_PER_CALL + writes / WRITES_PER_CALL) as u64);
}

/// Sets or removes a breakpoint, by changing the code byte at `address` from `old` to `new`. Returns whether it did.
/// The byte stays as it is if it differs from `old`, or if a plan step needs a breakpoint there to wait for a
/// function's return.
fn replace_byte(task: &Task, address: usize, old: u8, new: u8) -> bool {
    // SAFETY: the address is in the program's code.
    let is_old = unsafe { Ptr::<u8>::from_address(address) }.load() == Ok(old);
    if !is_old || task.local.breakpoints.awaits_return(address) {
        return false;
    }
    write_code_byte(address, new);
    true
}

/// Sets a breakpoint on every known `pause` instruction in this process, unless that is already done. While one thread
/// is stalled, these catch other threads that spin waiting for it.
pub fn trap_pauses(task: &mut Task) {
    if task.local.stall_points.traps_pauses {
        return;
    }
    task.local.stall_points.traps_pauses = true;
    for mapping in task.local.stall_points.mappings() {
        let [first, end] = mapping.pause_range;
        for address in task.stall_points.points[first..end].iter().filter_map(|pause| address_in(mapping, pause)) {
            write_code_byte(address, INT3);
        }
    }
}

/// Asks the harness which of this process's mappings contain stall points, and makes them writable. They stay writable,
/// so that setting a breakpoint needs no `mprotect` call.
fn reload_mappings(task: &mut Task) {
    turn::ask_harness(task, LISTS_STALL_POINTS);
    let listed = task.stall_points.response;
    let new_mappings = &listed.entries[..listed.count];

    // A mapping drops off the list if its file was deleted. Remove its breakpoints, or the shim would mistake them for
    // the program's own.
    for old in task.local.stall_points.mappings() {
        if !new_mappings.iter().any(|new| new.addresses == old.addresses) {
            remove_breakpoints(task, old);
        }
    }

    task.local.stall_points.mappings = listed;
    task.local.stall_points.are_mappings_current = true;
    task.local.stall_points.traps_pauses = false;
    for &Mapping { addresses: [begin, end], .. } in new_mappings {
        // SAFETY: the mapping belongs to the program.
        let _ = without_memory_limits(|| unsafe {
            sys!(__NR_mprotect, begin, end - begin, PROT_READ | PROT_WRITE | PROT_EXEC)
        });
    }
}

/// Restores the original code at all of a mapping's stall points, including its `pause` instructions.
fn remove_breakpoints(task: &Task, mapping: &Mapping) {
    for [first, end] in [mapping.point_range, mapping.pause_range] {
        for stall_point in &task.stall_points.points[first..end] {
            if let Some(address) = address_in(mapping, stall_point) {
                replace_byte(task, address, INT3, stall_point.byte);
            }
        }
    }
}

/// Returns the index in `StallPointTable::points` of the stall point or `pause` instruction at `address` in this
/// process, if any.
pub fn find(task: &Task, address: usize) -> Option<usize> {
    let mappings = task.local.stall_points.mappings();
    let mapping = mappings.iter().find(|mapping| (mapping.addresses[0]..mapping.addresses[1]).contains(&address))?;
    let file_offset = (address - mapping.addresses[0] + mapping.offset) as u32;
    [mapping.point_range, mapping.pause_range].into_iter().find_map(|[first, end]| {
        let index =
            task.stall_points.points[first..end].binary_search_by_key(&file_offset, |point| point.offset).ok()?;
        Some(first + index)
    })
}

/// Whether the stall point at `index` in `StallPointTable::points` still needs its breakpoint in this process.
pub fn is_needed(task: &Task, index: usize) -> bool {
    let stall_point = &task.stall_points.points[index];
    if stall_point.kind == Kind::Pause {
        return task.local.stall_points.traps_pauses;
    }
    task.stalls.longest_ns != 0 && task.local.stall_points.may_race() && needs_breakpoint(task, stall_point)
}

/// Whether the current selection calls for a breakpoint at a stall point. In Python's interpreter, the jump counter
/// makes breakpoints unnecessary.
fn needs_breakpoint(task: &Task, stall_point: &StallPoint) -> bool {
    let is_counted = stall_point.kind == Kind::Interpreter && counter::copy::is_counting();
    !is_counted && task.stalls.selection.needs_breakpoint(stall_point)
}
