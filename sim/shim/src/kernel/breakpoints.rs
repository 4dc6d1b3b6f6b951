//! Breakpoints at the entries of functions: the steps that wait for them, and the entries that are counted.
//!
//! The shim counts the entries itself, and gives the harness the turn only at the awaited one. So a step whose function
//! never comes changes nothing in a run.

use super::processor::Key;

/// The most functions with a breakpoint, and the most files with code, in one run.
pub const POINTS: usize = 1 << 21;
pub(crate) const FILES: usize = 4096;

/// The most files with breakpoints in one process.
pub(crate) const MAPPED: usize = 512;

/// The most steps of a plan that wait for a function.
pub const WATCHES: usize = 64;

/// The room for counted entries. Later ones are left out.
const COUNTED: usize = 1 << 23;

/// The place at which a function of Go finds its goroutine, when it checks its stack.
#[repr(u8)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Goroutine {
    /// The function has no such check.
    #[default]
    None = 0,
    /// r14.
    Register,
    /// `fs:-8`.
    Local,
}

/// The entry of a function.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Point {
    /// The watches whose pattern matches it, with one bit for each.
    pub watches: u64,
    /// Its place in the file.
    pub offset: u32,
    /// The bytes of stack for which a function of Go asks.
    pub frame: u32,
    /// The byte that `int3` replaces.
    pub byte: u8,
    /// See [`Goroutine`].
    pub goroutine: Goroutine,
    /// Whether its entries are counted.
    pub is_counted: bool,
    count: u8,
}

/// A step that waits for an entry.
#[repr(C)]
#[derive(Clone, Copy)]
struct Watch {
    /// One bit for each host.
    hosts: u64,
    /// The entries until the awaited one, with that one. Zero: the step does not wait.
    left: u64,
    until_ns: u64,
}

/// A thread has entered a function.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Entered {
    /// The time.
    pub at_ns: u64,
    /// The position of the function among all points.
    pub point: u32,
    /// The host.
    pub host: u32,
}

/// The breakpoints of a run. Zeroes mean that there are none.
#[repr(C)]
#[non_exhaustive]
pub struct Breakpoints {
    /// The hosts whose programs get breakpoints, with one bit for each.
    pub hosts: u64,
    /// The entries that have been counted or awaited. Like calls, they show that a thread makes progress.
    pub progress: u64,
    /// It grows when further functions need their breakpoints.
    pub(crate) generation: u64,
    /// A function loses its breakpoint after so many counted entries.
    count_max: u8,
    watches: [Watch; WATCHES],
    /// The watches that wait for the return of the call that they count, as bits.
    #[doc(hidden)]
    pub of_returns: u64,
    /// The last awaited entry, and its watches until the harness takes it.
    awaited: (Entered, u64),
    files_used: usize,
    points_used: usize,
    counted_used: usize,
    /// The files, each with its range of points. Those are in the order of their offsets.
    files: [(Key, [usize; 2]); FILES],
    /// The functions with a breakpoint.
    pub points: [Point; POINTS],
    counted: [Entered; COUNTED],
}

impl Breakpoints {
    /// The range of the points of a file, if the harness has read it.
    pub(crate) fn points_of(&self, key: Key) -> Option<[usize; 2]> {
        self.files[..self.files_used].iter().find(|(known, _)| *known == key).map(|(_, range)| *range)
    }

    /// Adds a file, unless a table is full.
    pub fn add_file(&mut self, key: Key, points: &[Point]) {
        let range @ [begin, end] = [self.points_used, self.points_used + points.len()];
        if self.files_used < FILES && end <= POINTS {
            self.points[begin..end].copy_from_slice(points);
            self.files[self.files_used] = (key, range);
            (self.files_used, self.points_used) = (self.files_used + 1, end);
        }
    }

    /// A watch waits for the `nth` entry on some hosts, from now until a time.
    pub fn watch(&mut self, watch: usize, hosts: u64, nth: u64, until_ns: u64) {
        self.watches[watch] = Watch { hosts, left: nth, until_ns };
        self.generation += 1;
    }

    /// The entry for which the harness has got the turn, and its watches.
    pub fn take_awaited(&mut self) -> Option<(Entered, u64)> {
        self.has_news().then(|| (self.awaited.0, core::mem::take(&mut self.awaited.1)))
    }

    /// Whether there is such an entry.
    pub fn has_news(&self) -> bool {
        self.awaited.1 != 0
    }

    /// Counts the entries of each function from now on, up to a number.
    pub fn count(&mut self, count_max: u8) {
        self.points[..self.points_used].iter_mut().for_each(|point| point.count = 0);
        (self.count_max, self.generation) = (count_max, self.generation + 1);
    }

    /// All entries that have been counted, in order.
    pub fn counted(&self) -> &[Entered] {
        &self.counted[..self.counted_used]
    }

    /// The watches that wait for a function on a host.
    pub(crate) fn waiting(&self, point: usize, host: u32, now_ns: u64) -> u64 {
        let waits = |watch: &Watch| watch.left > 0 && watch.hosts >> host & 1 != 0 && now_ns <= watch.until_ns;
        bits(self.points[point].watches).filter(|at| waits(&self.watches[*at])).map(|at| 1 << at).sum()
    }

    /// Whether the next entry of a function is counted.
    pub(crate) fn counts(&self, point: usize) -> bool {
        self.points[point].is_counted && self.points[point].count < self.count_max
    }

    /// A thread enters a function. Returns the watches that wait for this very call.
    pub(crate) fn enter(&mut self, entered: Entered) -> u64 {
        let (point, mut due) = (entered.point as usize, 0);
        if self.counts(point) {
            (self.points[point].count, self.progress) = (self.points[point].count + 1, self.progress + 1);
            if let Some(free) = self.counted.get_mut(self.counted_used) {
                (*free, self.counted_used) = (entered, self.counted_used + 1);
            }
        }
        for at in bits(self.waiting(point, entered.host, entered.at_ns)) {
            (self.watches[at].left, self.progress) = (self.watches[at].left - 1, self.progress + 1);
            due |= u64::from(self.watches[at].left == 0) << at;
        }
        due
    }

    /// Keeps an entry or a return for the harness, if any watches are due. Returns whether they are.
    pub(crate) fn announce(&mut self, entered: Entered, due: u64) -> bool {
        if due != 0 {
            self.awaited = (entered, self.awaited.1 | due);
        }
        due != 0
    }

    /// Those of some watches whose time is not over.
    pub(crate) fn in_time(&self, watches: u64, now_ns: u64) -> u64 {
        bits(watches).filter(|at| now_ns <= self.watches[*at].until_ns).map(|at| 1 << at).sum()
    }
}

/// The positions of the bits of a number.
fn bits(mut rest: u64) -> impl Iterator<Item = usize> {
    core::iter::from_fn(move || {
        let lowest = (rest != 0).then(|| rest.trailing_zeros() as usize);
        rest &= rest.wrapping_sub(1);
        lowest
    })
}
