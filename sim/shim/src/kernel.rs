//! The kernel model: the state of the simulated Linux kernel, as plain data.
//!
//! The model lives in one memory mapping, the [`Layout`]. All simulated processes share it with each other and with the
//! harness. It needs no lock, because only the thread that has the turn changes it. The code uses neither std nor an
//! allocator, because the shim runs it inside a signal handler. All tables therefore have a fixed size. The mapping
//! starts out zeroed, and a page takes up memory only once it is used, so most types are valid and empty when zeroed.
//!
//! Files, pipes, eventfds, epoll and locks come from the real kernel, and need no model. Only one thread runs at a
//! time, and a call that would block waits in the model instead, so their state depends only on the order of the calls.
//!
//! # Terms
//!
//! | term | meaning |
//! |---|---|
//! | the turn | the right to run, which one thread holds at a time |
//! | the harness | the process that controls the run from outside, through the `machine` crate |
//! | call | a system call |
//! | program | a process that the harness started, together with its descendants |
//! | cluster | a run with several programs and a network, as opposed to one boot of a single program |
//! | slot | the index of a thread, process, socket or timer in its table |
//! | `host` | in identifiers, the index of a simulated machine; in comments, "the host" is the real computer |
//!
//! # Modules
//!
//! | module | contents |
//! |---|---|
//! | `schedule` | the threads, and the choice of the next one to run |
//! | `queues` | indexes the threads by state |
//! | `pollers` | avoids switching to a polling thread that would find nothing ready |
//! | `counter` | which processes count their jumps, and how they share a machine's CPU |
//! | `process` | process creation and exit |
//! | `futex` | futexes |
//! | `signal` | which thread receives a signal, and when |
//! | `timer` | interval timers, POSIX timers and timerfds |
//! | `clock` | the clock of each machine |
//! | `net` | TCP, UDP and Netlink sockets, and their notes to the harness |
//! | `user` | users, groups and file owners |
//! | `processor` | the simulated CPU, and the patches for mapped code |
//! | `outside` | synthetic inode numbers and resource limits that hide those of the host |
//! | `nameless` | synthetic inode numbers and owners for pipes and sockets |
//! | `test_host` | the user and the file times on the machine that runs a user's own test |
//! | `record` | the log of file operations and program output |
//! | `extents` | the file ranges that are allocated but not written |
//! | `pages` | asks the harness which pages of a mapped file may have changed |
//! | `fault` | disk faults |
//! | `failable` | the calls that a plan step can make fail |
//! | `pace` | sync latency, and the calls at which the harness can inject a fault |
//! | `breakpoints` | breakpoints at the functions that steps wait for, or whose entries are counted |
//! | `delays` | delays threads after calls, as a busy host does |
//! | `stall_points` | the instructions before which a thread can stall |
//! | `stalls` | selects the active stall points and the length of each stall |
//! | `sharing` | records which stall points access shared memory |
//! | `trace` | a hash and a list of the calls, for comparing runs |
//! | `written` | hashes of the bytes that programs write, for comparing runs |
//! | `transcript` | a text log of every call and its data |
//! | `used` | the host files that programs opened or executed |
//! | `lookups` | the host paths that programs looked up, for the run cache |
//! | `crash` | asks the harness for the function in which a process crashed |
//! | `crash_handlers` | the handlers of crash signals that have not returned |
//! | `costs` | counts the calls and the disk I/O of each machine |
//! | `refusals` | the features that programs asked for in vain |
//! | `full` | the capacities of the fixed-size tables |
//! | `call` | the numbers and names of system calls |
//! | `random` | a random number generator |
//! | `sources` | the seed of each source of variation, such as thread order or random bytes |
//! | `streams` | the stable names and the random streams of machines, processes and threads |
//! | `bits` | iterates over bit masks |

mod bits;
pub mod breakpoints;
pub mod call;
pub mod clock;
pub mod costs;
pub mod counter;
pub mod crash;
pub mod crash_handlers;
pub mod delays;
pub mod extents;
pub mod failable;
pub mod fault;
pub mod full;
pub mod futex;
pub mod lookups;
pub mod nameless;
pub mod net;
pub mod outside;
pub mod pace;
pub mod pages;
mod pollers;
pub mod process;
pub mod processor;
mod queues;
pub mod random;
pub mod record;
pub mod refusals;
pub mod schedule;
pub mod sharing;
pub mod signal;
pub mod sources;
pub mod stall_points;
pub mod stalls;
pub mod streams;
pub mod test_host;
pub mod timer;
pub mod trace;
pub mod transcript;
pub mod used;
pub mod user;
pub mod written;

use costs::Costs;
use net::HOSTS;
use process::{NO_PARENT, Process};
use schedule::{Schedule, SharedThread};
use trace::Trace;

/// The address of the shim's code in every process. No other mapping has the same upper 32 address bits, so the seccomp
/// filter compares only those bits to recognise the shim's own system calls.
pub const SHIM: usize = 0x6700_0000_0000;

/// The address of the [`Layout`] in every simulated process.
pub const ADDRESS: usize = 0x6701_0000_0000;

/// The wall-clock time at simulated time zero, unless the clock is adjusted: 14 November 2023.
pub const EPOCH_NS: u64 = 1_700_000_000_000_000_000;

/// The signal with which the harness interrupts a thread that has run for a while without making a system call.
pub const INTERRUPT: u32 = 63;

/// The simulated time that each system call takes.
const CALL_NS: u64 = 1_000;

/// The number of files that a run can create. The real file system numbers its inodes from 1 and never reuses them, so
/// they serve as table indexes. Only the used part of such a table takes up memory.
pub const INODES: usize = 1 << 25;

/// The capacity of the [`record`], the log of file operations and output. Only the used part takes up memory.
pub const RECORD_BYTES: usize = 1 << 30;

/// The whole memory mapping that the harness and all simulated processes share.
#[repr(C)]
pub struct Layout {
    /// For each thread slot, the futex words on which the thread sleeps until it gets the turn (the right to run).
    pub turns: [SharedThread; schedule::THREADS],
    /// The settings, threads and counters of the run. Only the thread that has the turn may access them.
    pub kernel: Kernel,
    /// The metadata of the files on the simulated disks.
    pub files: Files,
    /// The network sockets, and the clock of each machine.
    pub net: net::Net,
    /// The credentials of processes, and the owners of files.
    pub users: user::Users,
    /// The simulated CPU, and the patches for mapped code.
    pub processor: processor::Processor,
    /// The resource limits, and the metadata of files that are not on a simulated disk.
    pub outside: outside::Outside,
    /// The inode numbers and owners of pipes and sockets.
    pub nameless: nameless::Nameless,
    /// The host files that programs opened or executed.
    pub used: used::Used,
    /// The lines of the call transcript that the harness has not yet taken.
    pub transcript: transcript::Transcript,
    /// The first system calls of the run. [`Kernel::trace`] counts and hashes all of them.
    pub calls: [trace::Entry; trace::ENTRIES],
    /// The log of file operations and output. [`Kernel::recorded`] is its length.
    pub record: [u8; RECORD_BYTES],
    /// The breakpoints at function entries.
    pub breakpoints: breakpoints::Breakpoints,
    /// The paths outside the simulated disks that programs looked up.
    pub lookups: lookups::Lookups,
    /// The shim's latest request about the pages of a mapped file, and the harness's response.
    pub pages: pages::Pages,
    /// The shim's latest request for the name of a crashing function, and the harness's response.
    pub crash: crash::Crash,
    /// The settings and counters for delaying threads after system calls.
    pub delays: delays::Delays,
    /// The file ranges that are allocated but not written.
    pub extents: extents::Extents,
    /// How often each stable name was given to a process.
    pub name_counts: streams::NameCounts,
    /// The hashes of the bytes that programs wrote.
    pub written: written::Written,
    /// The files whose modification times on the host a user's test has seen.
    pub timed_files: used::Used,
    /// The settings, state and journal of thread stalls.
    pub stalls: stalls::Stalls,
    /// The instructions before which a thread can stall.
    pub stall_points: stall_points::StallPointTable,
    /// The memory accesses at stall points, if this run records them.
    pub sharing: sharing::Sharing,
}

/// The settings of a run.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub struct Settings {
    /// The seed of the run. [`Kernel::configure`] derives the seeds of all sources from it, and then replaces it with
    /// that of the thread order.
    pub seed: u64,
    /// On average, one in this many calls preempts the running thread. Zero turns this random preemption off.
    pub preempt: u64,
    /// Whether the scheduler starves random threads for a while, by running them only when no other thread can run.
    pub starve: bool,
    /// The run ends after this many calls.
    pub calls_max: u64,
    /// The run ends at this simulated time.
    pub until_ns: u64,
    /// The real device number of the file system that holds the simulated disks. The shim compares `st_dev` with it to
    /// tell whether a file is subject to power loss.
    pub disk: u64,
    /// The real device number of the file system that holds the machine's own files, such as `/tmp`.
    pub system: u64,
    /// The inode of the file through which programs send messages to the harness. Each write to it becomes a
    /// [`record::Kind::Note`].
    pub notes: u64,
    /// The inode of the file that serves as standard output.
    pub output: u64,
    /// The inode of the file that serves as `/dev/random` and `/dev/urandom`.
    pub random: u64,
    /// Whether the run is a cluster, with several programs and a network. If so, the harness is scheduled like a
    /// thread, and the run does not end when its first program exits.
    pub cluster: bool,
    /// Whether the shim speeds up system calls by patching their call sites, such as those in the C library.
    pub fast: bool,
    /// Whether an unsupported call returns an error instead of ending the run.
    pub lenient: bool,
    /// The disk faults. The model counts down their `skip` and `count` fields as calls reach them.
    pub faults: [Option<fault::Fault>; fault::FAULTS],
}

impl Settings {
    const ZERO: Self = Self {
        seed: 0,
        preempt: 0,
        starve: false,
        calls_max: 0,
        until_ns: 0,
        disk: 0,
        system: 0,
        notes: 0,
        output: 0,
        random: 0,
        cluster: false,
        fast: false,
        lenient: false,
        faults: [None; _],
    };

    /// Returns the number of CPUs that programs see by default: one in a cluster, and four otherwise.
    ///
    /// With one CPU, the threads of servers yield to each other. With more, many threads busy-wait without making
    /// system calls. That is slow to simulate.
    pub fn processors(&self) -> u32 {
        if self.cluster { 1 } else { 4 }
    }
}

/// The reason why the shim ended a run early. [`Kernel::end_details`] holds the details.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The run is still going, or it ended normally.
    Open = 0,
    /// A program made an unsupported call. The details are its number and two of its arguments.
    Unsupported,
    /// All threads are blocked, and no timer will wake one.
    Deadlock,
    /// The run exceeded its limit on calls or on simulated time.
    TooLong,
    /// A fixed-size table, such as the log of file operations, is full. The first detail is the number of the
    /// [`full::Table`].
    Full,
}

/// The simulated metadata of a file on a simulated disk.
///
/// The real file system stamps files with the real clock, so programs see these times instead. The times are zero for a
/// file that has not changed since the machine booted. Programs then see the real mtime, which the harness set.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub struct File {
    /// The file's length. It is valid only if a program changed or mapped the file.
    pub size: u64,
    /// The time at which the contents last changed (mtime).
    pub modified_ns: u64,
    /// The time at which the inode last changed (ctime).
    pub changed_ns: u64,
    /// A wrapping count of the file's failed syncs. `calls::syncs` uses it to report an error once per descriptor.
    pub errors: u32,
}

/// The metadata of all files on the simulated disks, indexed by inode. When zeroed, it shows every file as unchanged.
#[repr(C)]
pub struct Files {
    /// Whether a program has ever created a named pipe. [`Files::clear`] keeps this flag, because a disk survives a
    /// reboot.
    pub has_fifos: bool,
    /// One more than the highest inode of a changed file. The tables are still zero from this index on.
    inodes_used: u64,
    metadata: [File; INODES],
    /// The bytes that `fallocate` reserved for each file. The space is only counted, and takes up no real memory.
    reserved_bytes: [u64; INODES],
    /// Whether each file has changed since its last sync. This is tracked only while syncs take simulated time.
    is_dirty: [bool; INODES],
    /// The access time that a program explicitly set for each file, or zero.
    accessed_ns: [u64; INODES],
    /// Whether each file has had a writable shared mapping.
    was_mapped_writable: [bool; INODES],
}

impl Files {
    /// Returns a file's metadata, or `None` if the inode is beyond the end of the table.
    pub fn get(&self, inode: u64) -> Option<File> {
        self.metadata.get(inode as usize).copied()
    }

    /// Marks a file as changed and returns its metadata, or `None` if the inode is beyond the end of the table.
    pub fn get_mut(&mut self, inode: u64) -> Option<&mut File> {
        let file = self.metadata.get_mut(inode as usize)?;
        self.inodes_used = self.inodes_used.max(inode + 1);
        Some(file)
    }

    /// Returns whether a sync of the file would have anything to write, and so would take time.
    pub fn is_dirty(&self, inode: u64) -> bool {
        inode < self.inodes_used && self.is_dirty[inode as usize]
    }

    /// Sets whether a file has unsynced changes. To set the flag, first mark the file with [`Files::get_mut`].
    pub fn set_dirty(&mut self, inode: u64, is_dirty: bool) {
        if inode < self.inodes_used {
            self.is_dirty[inode as usize] = is_dirty;
        }
    }

    /// Returns whether a file has had a writable shared mapping since its machine booted.
    pub fn was_mapped_writable(&self, inode: u64) -> bool {
        inode < self.inodes_used && self.was_mapped_writable[inode as usize]
    }

    /// Notes a writable shared mapping of a file that [`Files::get_mut`] marked as changed.
    pub(crate) fn set_mapped_writable(&mut self, inode: u64) {
        self.was_mapped_writable[inode as usize] = true;
    }

    /// Returns a file's access time, if a program explicitly set one. Reads do not update it.
    pub(crate) fn accessed_ns(&self, inode: u64) -> Option<u64> {
        if inode >= self.inodes_used {
            return None;
        }
        let accessed_ns = self.accessed_ns[inode as usize];
        (accessed_ns != 0).then_some(accessed_ns)
    }

    /// Sets the access time of a file that [`Files::get_mut`] marked as changed. Zero makes the access time follow the
    /// modification time again.
    pub(crate) fn set_accessed_ns(&mut self, inode: u64, ns: u64) {
        self.accessed_ns[inode as usize] = ns;
    }

    /// Returns the number of bytes that `fallocate` reserved for a file.
    pub fn reserved(&self, inode: u64) -> u64 {
        if inode < self.inodes_used { self.reserved_bytes[inode as usize] } else { 0 }
    }

    /// Sets the number of reserved bytes for a file that [`Files::get_mut`] marked as changed.
    pub fn reserve(&mut self, inode: u64, bytes: u64) {
        self.reserved_bytes[inode as usize] = bytes;
    }

    /// Shrinks the reservation of a file that was truncated to `length`. The reservation is rounded up to whole pages.
    pub fn reserve_at_most(&mut self, inode: u64, length: u64) {
        if self.reserved(inode) > length {
            self.reserve(inode, length.next_multiple_of(crate::abi::PAGE_SIZE as u64));
        }
    }

    /// Resets a file that was never mapped writable to unchanged, for a new boot of its machine.
    pub fn reset(&mut self, inode: u64) {
        if inode < self.inodes_used {
            let index = inode as usize;
            self.metadata[index] = File::default();
            (self.reserved_bytes[index], self.accessed_ns[index], self.is_dirty[index]) = (0, 0, false);
        }
    }

    /// Resets every file to unchanged, for a new boot.
    pub fn clear(&mut self) {
        let used = self.inodes_used as usize;
        self.metadata[..used].fill(File::default());
        self.reserved_bytes[..used].fill(0);
        self.is_dirty[..used].fill(false);
        self.accessed_ns[..used].fill(0);
        self.was_mapped_writable[..used].fill(false);
        self.inodes_used = 0;
    }
}

/// The core of the kernel model: the settings, the scheduler and the counters of a run.
#[repr(C)]
pub struct Kernel {
    /// The size of [`Layout`]. The shim compares it with its own value, to detect a harness from a different build.
    pub size: u64,
    /// The settings of the run.
    pub settings: Settings,
    /// The threads, processes and timers, and the simulated time.
    pub schedule: Schedule,
    /// The hash and the count of all calls so far.
    pub trace: Trace,
    /// The number of bytes in use in [`Layout::record`], the log of file operations and output.
    pub recorded: u64,
    /// The reason why the run ended early, if it did.
    pub end: End,
    /// The values that accompany `end`. [`End`] says what they mean.
    pub end_details: [u64; 3],
    /// For each entry of [`Settings::faults`], the machine whose disk it affects.
    pub fault_hosts: [u32; fault::FAULTS],
    /// The call and I/O counters of each machine.
    pub costs: [Costs; HOSTS],
    /// Whether any sync has failed. Until one does, the shim does not check descriptors for unreported write errors.
    pub has_write_errors: bool,
    /// Whether any program has opened a file with `O_DIRECT`. Until one does, the shim does not check for that flag.
    pub has_direct_files: bool,
    /// The same for `O_PATH`.
    pub has_path_descriptors: bool,
    /// The sync latency, and the calls at which the harness wants to run so that it can inject a fault.
    pub pace: pace::Pace,
}

impl Kernel {
    /// A model that is not configured yet. It is too large for most stacks, so copy it into place from a static.
    pub const EMPTY: Self = Self {
        size: size_of::<Layout>() as u64,
        settings: Settings::ZERO,
        schedule: Schedule::EMPTY,
        trace: Trace::new(),
        recorded: 0,
        end: End::Open,
        end_details: [0; 3],
        fault_hosts: [0; fault::FAULTS],
        costs: [Costs::NONE; HOSTS],
        has_write_errors: false,
        has_direct_files: false,
        has_path_descriptors: false,
        pace: pace::Pace::NONE,
    };

    /// Turns [`Kernel::EMPTY`] into a freshly booted machine, with one single-threaded process whose ID is `pid`.
    pub fn configure(&mut self, settings: Settings, pid: u32) {
        self.settings = settings;
        self.set_seeds(sources::Seeds::new(settings.seed));
        self.schedule.add_first_thread(pid);
        self.schedule.processes[0] = Process::new(pid, NO_PARENT);
    }

    /// Accounts for a system call by the running thread: counts it, and advances the simulated time.
    pub fn begin_call(&mut self) {
        self.schedule.work(CALL_NS);
        self.schedule.calls += 1;
        if let Some(costs) = self.own_costs() {
            costs.calls += 1;
        }
    }

    /// Returns the call and I/O counters of the running thread's machine, or `None` if its slot or machine is out of
    /// range.
    pub fn own_costs(&mut self) -> Option<&mut Costs> {
        let thread = self.schedule.threads.get(self.schedule.holder as usize)?;
        let process = self.schedule.processes.get(thread.process as usize)?;
        self.costs.get_mut(process.host as usize)
    }

    /// Records why the run ends early. Only the first reason is kept.
    pub fn end(&mut self, reason: End, details: [u64; 3]) {
        if self.end == End::Open {
            self.end = reason;
            self.end_details = details;
        }
    }
}
