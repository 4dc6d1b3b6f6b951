//! Puts `int3` over the places that a round of stalls has chosen.
//!
//! A process gets none while it has one thread and shares no memory. A breakpoint that is no longer needed goes when a
//! thread next meets it. Only a `pause` can be the entry of a function, but a step may await a return to any place.

use crate::{
    breakpoints::{INT3, put},
    calls::limits::exempt,
    kernel::{
        places::{Choice, Kind, Mapping, Mappings},
        schedule::LISTS_PLACES,
    },
    prelude::*,
};

/// One call costs as much as looking at so many places, or as changing so many.
const LOOKS_PER_CALL: usize = 500;
const CHANGES_PER_CALL: usize = 20;

/// The places of a process.
pub struct Own {
    mappings: Mappings,
    /// Whether the process has mapped no code since the harness has listed them.
    is_listed: bool,
    /// The choice whose breakpoints the code has.
    armed: Choice,
    /// Whether each `pause` has its breakpoint.
    pub watches_pauses: bool,
    /// Whether the process may have another thread, and whether it has mapped memory that others can write to.
    pub has_threads: bool,
    pub shares_memory: bool,
}

impl Own {
    pub const NONE: Self = Self {
        mappings: Mappings::NONE,
        is_listed: false,
        armed: Choice::NONE,
        watches_pauses: false,
        has_threads: false,
        shares_memory: false,
    };

    /// Whether another thread may use the memory of this process.
    pub fn may_race(&self) -> bool {
        self.has_threads || self.shares_memory
    }

    /// The process has mapped a file with code.
    pub fn notice_code(&mut self) {
        self.is_listed = false;
    }

    /// The process has made a thread. Breakpoints may have gone while it had only one.
    pub fn notice_thread(&mut self) {
        if !core::mem::replace(&mut self.has_threads, true) {
            self.armed.round = 0;
        }
    }

    /// A range of memory gets another content.
    pub fn forget(&mut self, begin: usize, end: usize) {
        for Mapping { addresses, .. } in &mut self.mappings.all[..self.mappings.used] {
            if begin < addresses[1] && addresses[0] < end {
                addresses[1] = addresses[0].max(begin);
            }
        }
    }

    /// Whether an address belongs to the runtime of CPython.
    pub fn is_of_interpreter(&self, address: usize) -> bool {
        (self.mappings.interpreter[0]..self.mappings.interpreter[1]).contains(&address)
    }
}

/// Gives the code the breakpoints of the present choice.
pub fn keep_up(task: &mut Task) {
    let choice = task.stalls.choice;
    if !task.local.places.is_listed {
        list(task);
    } else if task.local.places.armed == choice {
        return;
    }
    let before = core::mem::replace(&mut task.local.places.armed, choice);
    let (mut looks, mut changes) = (0, 0);
    for mapping in &task.local.places.mappings.all[..task.local.places.mappings.used] {
        let Mapping { addresses: [begin, end], offset, places: [first, last], .. } = *mapping;
        for place in &task.places.all[first..last] {
            let (address, is_needed) = (begin + place.offset as usize - offset, choice.needs(place));
            if address >= end || !is_needed && !before.has(place) {
                continue;
            }
            let (old, new) = if is_needed { (place.byte, INT3) } else { (INT3, place.byte) };
            changes += usize::from(replace(task, address, old, new));
        }
        looks += last - first;
    }
    task.stalls.pay((looks / LOOKS_PER_CALL + changes / CHANGES_PER_CALL) as u64);
}

/// Changes a byte of the code if it is `old`, unless a step needs its breakpoint. Returns whether it did.
fn replace(task: &Task, address: usize, old: u8, new: u8) -> bool {
    // SAFETY: the address is in the code of the program.
    let is_due = unsafe { Ptr::<u8>::at(address) }.load() == Ok(old) && !task.local.armed.awaits_return(address);
    if is_due {
        put(address, new);
    }
    is_due
}

/// Gives each `pause` its breakpoint, because a thread stalls.
pub fn watch_pauses(task: &mut Task) {
    if core::mem::replace(&mut task.local.places.watches_pauses, true) {
        return;
    }
    for mapping in &task.local.places.mappings.all[..task.local.places.mappings.used] {
        let Mapping { addresses: [begin, end], offset, pauses: [first, last], .. } = *mapping;
        let addresses = task.places.all[first..last].iter().map(|place| begin + place.offset as usize - offset);
        addresses.filter(|address| *address < end).for_each(|address| put(address, INT3));
    }
}

/// Asks the harness for the mappings with places. Their code stays writable, as in `breakpoints`.
fn list(task: &mut Task) {
    turn::ask_harness(task, LISTS_PLACES);
    let (answer, known) = (task.places.answer, task.local.places.mappings);
    // A file may have been removed since. Its breakpoints must go, or they would count as the program's own.
    let is_lost = |old: &Mapping| answer.all[..answer.used].iter().all(|new| new.addresses != old.addresses);
    for Mapping { addresses: [begin, end], offset, places, pauses } in
        known.all.into_iter().take(known.used).filter(is_lost)
    {
        for place in [places, pauses].into_iter().flat_map(|[first, last]| &task.places.all[first..last]) {
            let address = begin + place.offset as usize - offset;
            if address < end {
                replace(task, address, INT3, place.byte);
            }
        }
    }
    (task.local.places.mappings, task.local.places.is_listed) = (answer, true);
    task.local.places.watches_pauses = false;
    for Mapping { addresses: [begin, end], .. } in answer.all.into_iter().take(answer.used) {
        // SAFETY: the mapping belongs to the program.
        let _ = exempt(|| unsafe { sys!(__NR_mprotect, begin, end - begin, PROT_READ | PROT_WRITE | PROT_EXEC) });
    }
}

/// The position of the place at an address.
pub fn at(task: &Task, address: usize) -> Option<usize> {
    let mappings = &task.local.places.mappings;
    let mapping =
        mappings.all[..mappings.used].iter().find(|it| (it.addresses[0]..it.addresses[1]).contains(&address))?;
    let offset = (address - mapping.addresses[0] + mapping.offset) as u32;
    [mapping.places, mapping.pauses].into_iter().find_map(|[first, last]| {
        task.places.all[first..last].binary_search_by_key(&offset, |place| place.offset).ok().map(|at| first + at)
    })
}

/// Whether a place needs its breakpoint now.
pub fn is_needed(task: &Task, place: usize) -> bool {
    if task.places.all[place].kind == Kind::Pause {
        return task.local.places.watches_pauses;
    }
    task.stalls.longest_ns != 0 && task.local.places.may_race() && task.stalls.choice.needs(&task.places.all[place])
}
