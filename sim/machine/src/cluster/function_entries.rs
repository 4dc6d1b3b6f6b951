//! Uses breakpoints to stop the run when a program enters a chosen function, or to count function entries.
//!
//! The caller passes a list of patterns for function names. Each pattern gets a *watch*, whose number is its index in
//! that list. A watch can then wait for an entry into any of the functions that match its pattern.

use functions::Owner;

use super::{Cluster, CodeFile, HostId, first_hosts_mask};
use crate::kernel::breakpoints::{Entered, Goroutine};

/// A thread's entry into a function that has a breakpoint.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The simulated time.
    pub at_ns: u64,
    /// The machine that the thread runs on.
    pub host: HostId,
    /// The executable or library that contains the function, as an index into [`Cluster::code_files`].
    pub file: usize,
    /// The name of the function.
    pub function: String,
    /// The address of the function in its file.
    pub address: u64,
    /// Whether the function belongs to the program itself, to a dependency or to the language runtime.
    pub owner: Owner,
    /// Whether [`Cluster::hold`] would suspend only the calling goroutine, instead of the whole thread.
    pub is_goroutine: bool,
}

impl Cluster {
    /// Limits counted functions and stalls to these Rust crates, in each file that has any of them.
    pub fn aim_at_crates(&mut self, crates: &[String]) {
        self.memory.breakpoints().1.crates = crates.to_vec();
        self.memory.stall_points().1.crates = crates.to_vec();
    }

    /// Enables function breakpoints on the first `hosts` machines. Call it before their programs start.
    ///
    /// `patterns` match the names of the functions that [`Cluster::await_entry`] can wait for. Other methods take a
    /// pattern's index as `watch`. If `counted_files` is `Some`, [`Cluster::count_entries`] can count entries in the
    /// code of the system under test, and in the files whose names match one of `counted_files`.
    pub fn use_breakpoints(&mut self, hosts: usize, patterns: Vec<String>, counted_files: Option<Vec<String>>) {
        let (breakpoints, selector) = self.memory.breakpoints();
        breakpoints.hosts = first_hosts_mask(hosts);
        selector.patterns = patterns;
        selector.extra_counted_files = counted_files;
    }

    /// Makes [`Cluster::go_on`] return at the `nth` entry from now into a function that matches pattern number `watch`.
    /// Entries count only until `until_ns`, and only on `host` if that is given.
    pub fn await_entry(&mut self, watch: usize, host: Option<HostId>, nth: u64, until_ns: u64) {
        let hosts_mask = host.map_or(u64::MAX, |host| 1 << host);
        let (breakpoints, _) = self.memory.breakpoints();
        breakpoints.watch(watch, hosts_mask, nth, until_ns);
    }

    /// Changes [`Cluster::await_entry`] for pattern number `watch`, so that it stops the run when the function returns,
    /// instead of when it is entered.
    pub fn await_return(&mut self, watch: usize) {
        let (breakpoints, _) = self.memory.breakpoints();
        breakpoints.return_watches |= 1 << watch;
    }

    /// Returns the awaited function entry at which [`Cluster::go_on`] just returned, if any. The number has bit `n` set
    /// if the caller was waiting for this entry with pattern number `n`.
    pub fn take_entry(&mut self) -> Option<(Entry, u64)> {
        let (breakpoints, _) = self.memory.breakpoints();
        let (entered, watches) = breakpoints.take_awaited()?;
        Some((self.describe_entry(entered), watches))
    }

    /// From now on, records up to `count_max` entries into each function, for [`Cluster::counted_entries`]. This
    /// doesn't affect the run.
    pub fn count_entries(&mut self, count_max: u8) {
        let (breakpoints, _) = self.memory.breakpoints();
        breakpoints.count(count_max);
    }

    /// Returns all function entries that were recorded because of [`Cluster::count_entries`], in order.
    pub fn counted_entries(&mut self) -> Vec<Entry> {
        let (breakpoints, _) = self.memory.breakpoints();
        let counted = breakpoints.counted().to_vec();
        counted.into_iter().map(|entered| self.describe_entry(entered)).collect()
    }

    /// Returns the executables and libraries that were loaded so far on the machines with breakpoints.
    pub fn code_files(&mut self) -> &[CodeFile] {
        let (_, selector) = self.memory.breakpoints();
        &selector.files
    }

    /// Whether pattern number `watch` matches a function in any of the [`Cluster::code_files`].
    pub fn has_function(&mut self, watch: usize) -> bool {
        let (_, selector) = self.memory.breakpoints();
        selector.matched_watches >> watch & 1 != 0
    }

    /// Returns advice for the user if calls can bypass the breakpoints of pattern number `watch`, for example because
    /// the compiler inlined the start of the function. It says which function to wait for instead.
    pub fn detour(&mut self, watch: usize) -> Option<String> {
        let (_, selector) = self.memory.breakpoints();
        selector.detours.get(&watch).cloned()
    }

    /// Turns a breakpoint hit that the shim recorded into an [`Entry`], by looking up its function.
    fn describe_entry(&mut self, Entered { at_ns, point, host, .. }: Entered) -> Entry {
        let (breakpoints, selector) = self.memory.breakpoints();
        let (file, function, address, owner) = selector.points[point as usize].clone();
        let is_goroutine = breakpoints.points[point as usize].goroutine != Goroutine::None;
        Entry { at_ns, host, file, function, address, owner, is_goroutine }
    }
}
