//! The random streams of machines, processes and threads, and the stable names from which they derive.
//!
//! If all programs shared a stream, one extra draw would change every later choice of the run. So each has its own. A
//! name is a hash of a thing's ancestry, and never involves a PID, a slot, or what unrelated programs did before:
//!
//! | thing | its name derives from |
//! |---|---|
//! | a program that the harness starts | its machine and its role |
//! | a process after `execve` | the program or `execve` that it descends from, and the file name of the executable |
//! | a new thread or a forked process | the thread that created it |
//!
//! Things that would have the same name are numbered. For example, the second `sleep` of a script keeps its name if
//! the script gains a `mkdir`.

use super::{
    Kernel,
    net::HOSTS,
    process::PROCESSES,
    random::Random,
    schedule::{HARNESS, Schedule, THREADS},
    sources::{Seeds, Source, split, split_by_text},
};

/// The number of buckets in [`NameCounts`].
const NAME_BUCKETS: usize = 1 << 17;

/// The most buckets that [`NameCounts`] searches for one name.
const PROBES_MAX: usize = 32;

/// The random streams of all machines, processes and threads.
#[repr(C)]
pub(super) struct Streams {
    pub seeds: Seeds,
    /// For each machine, the stream that chooses among its ready processes.
    pub machine_orders: [Random; HOSTS],
    pub processes: [ProcessStreams; PROCESSES],
    pub threads: [ThreadStreams; THREADS],
}

/// The random streams of one process.
#[repr(C)]
#[derive(Clone, Copy)]
pub(super) struct ProcessStreams {
    /// The name that this process or an ancestor got when it last started an executable.
    executable_name: u64,
    /// Chooses among the process's ready threads.
    pub order: Random,
    /// Chooses the duration of its syncs.
    syncs: Random,
}

/// The name and the random streams of one thread.
#[repr(C)]
#[derive(Clone, Copy)]
pub(super) struct ThreadStreams {
    pub name: u64,
    /// How many children of each kind the thread has created, indexed by [`Child`].
    children: [u32; 2],
    /// Makes the scheduler's choices while the thread runs, such as whether to preempt it.
    order: Random,
    /// The thread's random bytes. With one stream for a process, the order of its threads would decide what each gets.
    bytes: Random,
}

/// The kind of child that a `clone` call creates.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Child {
    Thread,
    Process,
}

impl Streams {
    /// The state before any stream has started.
    pub const UNUSED: Self = {
        let unused = Random::new(0);
        Self {
            seeds: Seeds::ZERO,
            machine_orders: [unused; HOSTS],
            processes: [ProcessStreams { executable_name: 0, order: unused, syncs: unused }; PROCESSES],
            threads: [ThreadStreams { name: 0, children: [0; 2], order: unused, bytes: unused }; THREADS],
        }
    };
}

impl Kernel {
    /// Replaces the seeds of a model that has not run yet, and in which nothing has a name.
    pub fn set_seeds(&mut self, seeds: Seeds) {
        // Delays and stalls derive their choices from this setting.
        self.settings.seed = seeds.get(Source::ThreadOrder);
        self.schedule.configure(seeds, self.settings.preempt, self.settings.starve);
    }

    /// Returns the seed of a source.
    pub fn seed(&self, source: Source) -> u64 {
        self.schedule.streams.seeds.get(source)
    }

    /// Returns the stream from which the running thread gets its random bytes.
    pub(crate) fn random_bytes(&mut self) -> &mut Random {
        let Schedule { streams, holder, .. } = &mut self.schedule;
        &mut streams.threads[*holder as usize].bytes
    }
}

impl Schedule {
    /// Starts the stream of the machine `host`, which has this hashed name.
    pub fn name_machine(&mut self, host: u32, name: u64) {
        self.streams.machine_orders[host as usize] = self.streams.seeds.stream(Source::ThreadOrder, name);
    }

    /// Names a process that starts an executable, and restarts its streams. `slot` is its only thread.
    pub fn name_program(&mut self, slot: u32, name: u64) {
        self.start_thread_streams(slot, name);
        self.start_process_streams(slot, name);
    }

    /// Returns the name, not yet numbered, that the running process gets if it executes a file with this file name.
    pub(crate) fn name_after_execve(&self, file_name: &[u8]) -> u64 {
        split_by_text(self.streams.processes[self.process() as usize].executable_name, file_name)
    }

    /// Names the thread in `slot`, which the running thread has just created, and its process if that is new too.
    pub(crate) fn name_child(&mut self, slot: u32) {
        let child = if self.threads[slot as usize].process == self.process() { Child::Thread } else { Child::Process };
        let parent = &mut self.streams.threads[self.holder as usize];
        parent.children[child as usize] += 1;
        let name = split(split(parent.name, child as u64), parent.children[child as usize].into());

        self.start_thread_streams(slot, name);
        if child == Child::Process {
            self.start_process_streams(slot, self.streams.processes[self.process() as usize].executable_name);
        }
    }

    fn start_thread_streams(&mut self, slot: u32, name: u64) {
        let seeds = self.streams.seeds;
        let order = seeds.stream(Source::ThreadOrder, name);
        let bytes = seeds.stream(Source::RandomBytes, name);
        self.streams.threads[slot as usize] = ThreadStreams { name, children: [0; 2], order, bytes };
    }

    /// Starts the streams of the process whose only thread is in `slot`, and already has its name.
    fn start_process_streams(&mut self, slot: u32, executable_name: u64) {
        let seeds = self.streams.seeds;
        let name = split_by_text(self.streams.threads[slot as usize].name, b"process");
        let order = seeds.stream(Source::ThreadOrder, name);
        let syncs = seeds.stream(Source::Disk, name);
        let process = self.threads[slot as usize].process;
        self.streams.processes[process as usize] = ProcessStreams { executable_name, order, syncs };
    }

    /// Returns a number that identifies the running thread when a choice is derived from a seed. It comes from the
    /// thread's stable name.
    pub(crate) fn thread_key(&self) -> u32 {
        let slot = self.holder as usize;
        self.streams.threads[slot].name as u32
    }

    /// Returns the stream for the scheduler's choices about the running thread.
    pub(super) fn order_stream(&mut self) -> &mut Random {
        if self.holder != HARNESS { &mut self.streams.threads[self.holder as usize].order } else { &mut self.random }
    }

    /// Returns the stream for the durations of the running process's syncs.
    pub(super) fn sync_stream(&mut self) -> &mut Random {
        &mut self.streams.processes[self.process() as usize].syncs
    }
}

/// Counts how often each name was given, to number the processes that would have the same name. It is empty when
/// zeroed.
#[repr(C)]
pub struct NameCounts {
    is_used: bool,
    buckets: [NameCount; NAME_BUCKETS],
}

#[repr(C)]
#[derive(Clone, Copy)]
struct NameCount {
    name: u64,
    count: u64,
}

impl NameCounts {
    /// Forgets all names, for a new boot.
    pub fn clear(&mut self) {
        if core::mem::take(&mut self.is_used) {
            self.buckets.fill(NameCount { name: 0, count: 0 });
        }
    }

    /// Returns a name that derives from `name`, and from the number of earlier calls with that name.
    ///
    /// If the table is crowded, two names share a count. The results are then less stable, but still unique.
    pub fn numbered(&mut self, name: u64) -> u64 {
        self.is_used = true;
        let first = name as usize % NAME_BUCKETS;
        let mut buckets = (first..first + PROBES_MAX).map(|bucket| bucket % NAME_BUCKETS);
        let bucket = buckets.find(|bucket| self.buckets[*bucket].count == 0 || self.buckets[*bucket].name == name);
        let entry = &mut self.buckets[bucket.unwrap_or(first)];
        if entry.count == 0 {
            entry.name = name;
        }
        entry.count += 1;
        split(name, entry.count)
    }
}
