//! Breakpoints at function entries. Plan steps wait for them, and recording runs count them.
//!
//! A step that waits for a function has a *watch*, which counts down the entries of the functions that match the step's
//! pattern. Sets of watches are bit masks. The shim does the counting itself, and lets the harness run only at the
//! entry that a watch is waiting for. A step whose function is never called therefore does not change the run.

use super::{bits::set_bits, processor::Key};

/// The maximum number of functions with a breakpoint in one run.
pub const POINTS: usize = 1 << 21;

/// The maximum number of executables and libraries whose functions the harness can list in one run.
const FILES_MAX: usize = 4096;

/// The maximum number of file mappings with function breakpoints in one process.
pub(crate) const MAPPED_FILES_MAX: usize = 512;

/// The maximum number of steps in a plan that wait for a function. Each takes one bit in a mask of watches.
pub const WATCHES: usize = 64;

/// The capacity of the log in which the shim reports the first entries into each function to the harness. Later entries
/// are not logged.
const COUNTED_ENTRIES_MAX: usize = 1 << 23;

/// Where the stack check at the start of a Go function finds the pointer to the current goroutine.
#[repr(u8)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Goroutine {
    /// The function has no such check.
    #[default]
    None = 0,
    /// In register r14.
    Register,
    /// In thread-local storage, at `fs:-8`.
    Local,
}

/// A function whose first instruction can have a breakpoint.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub struct Point {
    /// A bit mask of the watches (plan steps that wait for a function) whose pattern matches this function.
    pub watches: u64,
    /// The file offset of the first instruction.
    pub offset: u32,
    /// For a Go function, the number of stack bytes that its stack check asks for.
    pub frame: u32,
    /// The original byte that `int3` replaces.
    pub byte: u8,
    /// For a Go function, where to find the current goroutine.
    pub goroutine: Goroutine,
    /// Whether the first entries into this function are logged for the harness; see [`Breakpoints::count`].
    pub is_counted: bool,
    /// The number of entries counted since the last [`Breakpoints::count`].
    entry_count: u8,
}

/// The state of a plan step that waits for the nth entry of a function.
#[repr(C)]
#[derive(Clone, Copy)]
struct Watch {
    /// A bit mask of the simulated machines whose entries count.
    hosts: u64,
    /// The number of entries still to come, including the awaited one. Zero if the step is not waiting.
    entries_left: u64,
    /// The simulated time after which the step stops waiting.
    until_ns: u64,
}

impl Watch {
    /// Returns whether a function entry on this machine, at this time, would count towards the awaited one.
    fn is_waiting(&self, host: u32, now_ns: u64) -> bool {
        self.entries_left > 0 && self.hosts >> host & 1 != 0 && now_ns <= self.until_ns
    }
}

/// One entry of a thread into a function that has a breakpoint.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Entered {
    /// The simulated time of the entry.
    pub at_ns: u64,
    /// The function's index in [`Breakpoints::points`].
    pub point: u32,
    /// The simulated machine on which the thread runs.
    pub host: u32,
}

/// An executable or library whose functions the harness has listed.
#[repr(C)]
struct ListedFile {
    key: Key,
    /// The start and end of the file's functions in [`Breakpoints::points`].
    point_range: [usize; 2],
}

/// The function breakpoints of a run, and the steps that wait for them. It is empty when zeroed.
#[repr(C)]
pub struct Breakpoints {
    /// A bit mask of the simulated machines whose programs get breakpoints.
    pub hosts: u64,
    /// Increases with each function entry that is counted or watched. Like the number of system calls, it shows the
    /// harness that the running thread is making progress.
    pub progress: u64,
    /// Increases whenever more functions may need a breakpoint. A process sets its breakpoints again when it sees a new
    /// value.
    pub(crate) generation: u64,
    /// The number of entries to log per function. After that many, the function keeps its breakpoint only if a plan
    /// step needs it.
    count_max: u8,
    /// The plan steps that wait for a function. A step's index here is its bit in each mask of watches.
    watches: [Watch; WATCHES],
    /// A bit mask of the watches that trigger when their awaited function call returns, instead of at its entry.
    pub return_watches: u64,
    /// The latest function entry or return that triggered a watch.
    triggering_entry: Entered,
    /// A bit mask of the triggered watches that the harness has not yet taken.
    triggered_watches: u64,
    /// The number of entries in use in `files`.
    files_used: usize,
    /// The number of entries in use in `points`.
    points_used: usize,
    /// The number of entries in use in `counted`.
    counted_used: usize,
    files: [ListedFile; FILES_MAX],
    /// The functions that can have a breakpoint. Those of one file are contiguous, and sorted by offset.
    pub points: [Point; POINTS],
    /// The log of counted function entries, oldest first.
    counted: [Entered; COUNTED_ENTRIES_MAX],
}

impl Breakpoints {
    /// Returns the start and end of a file's functions in [`Self::points`], or `None` if the harness has not listed
    /// that file.
    pub(crate) fn point_range(&self, key: Key) -> Option<[usize; 2]> {
        let file = self.files[..self.files_used].iter().find(|file| file.key == key)?;
        Some(file.point_range)
    }

    /// Registers the functions of the executable or library `key` that can have a breakpoint. `points` must be sorted
    /// by offset. Does nothing if the tables have no room.
    pub fn add_file(&mut self, key: Key, points: &[Point]) {
        let begin = self.points_used;
        let end = begin + points.len();
        if self.files_used < FILES_MAX && end <= POINTS {
            self.points[begin..end].copy_from_slice(points);
            self.points_used = end;
            self.files[self.files_used] = ListedFile { key, point_range: [begin, end] };
            self.files_used += 1;
        }
    }

    /// Makes the plan step with the index `watch` start waiting. The watch triggers at the `nth` entry into its
    /// functions on the machines in the `hosts` mask, unless `until_ns` passes first.
    pub fn watch(&mut self, watch: usize, hosts: u64, nth: u64, until_ns: u64) {
        self.watches[watch] = Watch { hosts, entries_left: nth, until_ns };
        self.generation += 1;
    }

    /// Takes the function entry or return at which a thread stopped for the harness, along with the bit mask of the
    /// watches (waiting plan steps) that it triggered. Returns `None` if no watch has triggered.
    pub fn take_awaited(&mut self) -> Option<(Entered, u64)> {
        if !self.has_news() {
            return None;
        }
        let watches = core::mem::take(&mut self.triggered_watches);
        Some((self.triggering_entry, watches))
    }

    /// Returns whether a thread reached the function that a plan step is waiting for, since the last
    /// [`Self::take_awaited`].
    pub fn has_news(&self) -> bool {
        self.triggered_watches != 0
    }

    /// Restarts counting: logs the next `count_max` entries of each function that has [`Point::is_counted`] set.
    pub fn count(&mut self, count_max: u8) {
        for point in &mut self.points[..self.points_used] {
            point.entry_count = 0;
        }
        self.count_max = count_max;
        self.generation += 1;
    }

    /// Returns the function entries that were counted so far, oldest first.
    pub fn counted(&self) -> &[Entered] {
        &self.counted[..self.counted_used]
    }

    /// Returns a bit mask of the watches (plan steps) that are waiting for the function `point` on the simulated
    /// machine `host`.
    pub(crate) fn waiting_watches(&self, point: usize, host: u32, now_ns: u64) -> u64 {
        self.filter_watches(self.points[point].watches, |watch| watch.is_waiting(host, now_ns))
    }

    /// Returns whether the next entry of the function `point` will be counted, and so needs a breakpoint.
    pub(crate) fn counts_next_entry(&self, point: usize) -> bool {
        self.points[point].is_counted && self.points[point].entry_count < self.count_max
    }

    /// Handles a function entry: logs it if the function is being counted, and counts down the watches (plan steps)
    /// that wait for the function. Returns a bit mask of the watches for which this is the awaited entry.
    pub(crate) fn record_entry(&mut self, entered: Entered) -> u64 {
        let point = entered.point as usize;
        if self.counts_next_entry(point) {
            self.points[point].entry_count += 1;
            self.progress += 1;
            if let Some(free) = self.counted.get_mut(self.counted_used) {
                *free = entered;
                self.counted_used += 1;
            }
        }

        let mut due_watches = 0;
        for index in set_bits(self.waiting_watches(point, entered.host, entered.at_ns)) {
            self.progress += 1;
            let watch = &mut self.watches[index];
            watch.entries_left -= 1;
            if watch.entries_left == 0 {
                due_watches |= 1 << index;
            }
        }
        due_watches
    }

    /// Stores a function entry or return for the harness to take, along with the mask of the watches (waiting plan
    /// steps) that it triggers. Returns true if the harness must now run. Does nothing and returns false if the mask is
    /// empty.
    pub(crate) fn trigger_watches(&mut self, entered: Entered, due_watches: u64) -> bool {
        if due_watches == 0 {
            return false;
        }
        self.triggering_entry = entered;
        self.triggered_watches |= due_watches;
        true
    }

    /// Narrows `watches`, a bit mask of plan steps that wait for a function, to the steps whose deadline has not
    /// passed.
    pub(crate) fn unexpired_watches(&self, watches: u64, now_ns: u64) -> u64 {
        self.filter_watches(watches, |watch| now_ns <= watch.until_ns)
    }

    /// Narrows `watches`, a bit mask of plan steps that wait for a function, to the steps that satisfy `predicate`.
    fn filter_watches(&self, watches: u64, predicate: impl Fn(&Watch) -> bool) -> u64 {
        set_bits(watches).filter(|index| predicate(&self.watches[*index])).map(|index| 1 << index).sum()
    }
}
