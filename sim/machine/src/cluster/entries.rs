//! The entries of functions as events, and their counts.

use functions::Owner;

use super::{Cluster, CodeFile, HostId};
use crate::kernel::breakpoints::{Entered, Goroutine};

/// A thread has entered a function.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Entry {
    /// The simulated time.
    pub at_ns: u64,
    /// The host.
    pub host: HostId,
    /// The position of the file among [`Cluster::code_files`].
    pub file: usize,
    /// The name of the function.
    pub function: String,
    /// Its address in the file.
    pub address: u64,
    /// Its owner.
    pub owner: Owner,
    /// Whether [`Cluster::hold`] would hold only a goroutine.
    pub is_goroutine: bool,
}

impl Cluster {
    /// The programs of the first `hosts` hosts can get breakpoints. Call it before they start.
    ///
    /// Each pattern has a *watch*, by its position. With `further`, entries can be counted: in the code of the system
    /// under test, and in the files whose names match these patterns.
    pub fn use_breakpoints(&mut self, hosts: usize, patterns: Vec<String>, further: Option<Vec<String>>) {
        let (table, lister) = self.memory.breakpoints();
        table.hosts = (0..hosts).map(|host| 1 << host).sum();
        (lister.patterns, lister.further) = (patterns, further);
    }

    /// [`Cluster::go_on`] returns at the `nth` entry of a watch's functions, on one host or on any, until a time.
    pub fn await_entry(&mut self, watch: usize, host: Option<HostId>, nth: u64, until_ns: u64) {
        self.memory.breakpoints().0.watch(watch, host.map_or(u64::MAX, |host| 1 << host), nth, until_ns);
    }

    /// Lets a watch wait for the return of the call that it counts, and not for its entry.
    #[doc(hidden)]
    pub fn await_return(&mut self, watch: usize) {
        self.memory.breakpoints().0.of_returns |= 1 << watch;
    }

    /// The entry at which it has just returned, and its watches as bits.
    pub fn take_entry(&mut self) -> Option<(Entry, u64)> {
        let (entered, watches) = self.memory.breakpoints().0.take_awaited()?;
        Some((self.entry(entered), watches))
    }

    /// Counts up to so many entries of each function, from now on. That changes nothing in the run.
    pub fn count_entries(&mut self, count_max: u8) {
        self.memory.breakpoints().0.count(count_max);
    }

    /// All counted entries, in order.
    pub fn counted_entries(&mut self) -> Vec<Entry> {
        self.memory.breakpoints().0.counted().to_vec().into_iter().map(|entered| self.entry(entered)).collect()
    }

    /// The programs and libraries of the hosts with breakpoints, so far.
    pub fn code_files(&mut self) -> &[CodeFile] {
        &self.memory.breakpoints().1.files
    }

    /// Whether one of them has a function for a watch.
    pub fn has_function(&mut self, watch: usize) -> bool {
        self.memory.breakpoints().1.matched >> watch & 1 != 0
    }

    /// The way in which calls can pass by the functions of a watch, with a remedy.
    pub fn detour(&mut self, watch: usize) -> Option<String> {
        self.memory.breakpoints().1.detours.get(&watch).cloned()
    }

    fn entry(&mut self, Entered { at_ns, point, host, .. }: Entered) -> Entry {
        let (table, lister) = self.memory.breakpoints();
        let (file, function, address, owner) = lister.points[point as usize].clone();
        Entry {
            at_ns,
            host,
            file,
            function,
            address,
            owner,
            is_goroutine: table.points[point as usize].goroutine != Goroutine::None,
        }
    }
}
