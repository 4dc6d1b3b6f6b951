//! The kernel model: everything that the simulated machine knows, as plain data.
//!
//! It lies in memory that all simulated processes share. One thread runs at a time, and only this
//! thread changes the model, so there is no lock. The code uses neither std nor the allocator,
//! because the shim runs it inside of a signal handler.
//!
//! | module | contents |
//! |---|---|
//! | `schedule` | threads, and which of them runs next |
//! | `queues` | finds the threads in a state |
//! | `pollers` | finds the threads that were woken in vain |
//! | `process` | processes: their beginnings and ends |
//! | `futex` | futexes |
//! | `signal` | which thread gets a signal, and when |
//! | `timer` | timers that send signals |
//! | `fault` | faults of the disk |
//! | `failable` | the calls that a step can make fail |
//! | `extents` | the ranges of files that are allocated, but not written |
//! | `delays` | the delays of a busy host |
//! | `full` | the tables that can be full |
//! | `clock` | the clocks of the hosts |
//! | `net` | sockets with addresses, and messages for the wire |
//! | `nameless` | the inodes and owners of pipes and sockets |
//! | `record` | the record of disk operations and of output |
//! | `trace` | a hash and a ring of all calls, to compare runs |
//! | `transcript` | each call with its bytes, as text |
//! | `used` | the files of the real computer that programs have used |
//! | `lookups` | the names that programs have looked up there, for a cache of results |
//! | `processor` | the simulated processor |
//! | `breakpoints` | the functions that steps wait for, or whose entries are counted |
//! | `places` | the instructions in front of which a thread can stall |
//! | `stalls` | the choice among them, and the lengths of stalls |
//! | `sharing` | the places that use shared memory, in a recording run |
//! | `pages` | the pages of a mapped file that may have changed |
//! | `test_host` | the user and the times of files on the machine of a team's own test |
//! | `crash` | the function in which a signal ends a process |
//! | `outside` | inodes and limits in place of those of the real computer |
//! | `call` | the numbers and names of system calls |
//! | `user` | users, groups and the owners of files |
//! | `costs` | what the programs of each host cost |
//! | `random` | a random stream |
//! | `version` | the fixes that each version of the kernel has |
//!
//! Files, pipes, eventfds, epoll and locks are those of the real kernel. They need no model: while
//! one thread runs at a time, and a call that would block waits here instead, they depend on the
//! order of calls alone.

pub mod breakpoints;
pub mod call;
pub mod clock;
pub mod costs;
pub mod crash;
pub mod delays;
#[doc(hidden)]
pub mod extents;
#[doc(hidden)]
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
#[doc(hidden)]
pub mod places;
mod pollers;
pub mod process;
pub mod processor;
mod queues;
pub mod random;
pub mod record;
pub mod schedule;
#[doc(hidden)]
pub mod sharing;
pub mod signal;
#[doc(hidden)]
pub mod stalls;
pub mod test_host;
pub mod timer;
pub mod trace;
pub mod transcript;
pub mod used;
pub mod user;
#[doc(hidden)]
pub mod version;

use costs::Costs;
use net::HOSTS;
use process::Process;
use random::Random;
use schedule::{Schedule, SharedThread};
use trace::Trace;

/// The place of the shim in every process. No other memory has the same upper half of an address.
pub const SHIM: usize = 0x6700_0000_0000;

/// The place of [`Shared`] in every process.
pub const ADDRESS: usize = 0x6701_0000_0000;

/// The time on the wall when a machine starts: 14 November 2023.
pub const EPOCH_NS: u64 = 1_700_000_000_000_000_000;

/// The signal that the harness sends to a thread that makes no call.
pub const INTERRUPT: u32 = 63;

/// The simulated time that each call takes.
const CALL_NS: u64 = 1_000;

/// The number of files that a run can make. Inodes count from 1, and the real kernel uses none again. Only the used
/// part of their tables takes memory.
pub const INODES: usize = 1 << 25;

/// The space for the record of one incarnation, in bytes. Only the used part takes memory.
pub const RECORD_BYTES: usize = 1 << 30;

/// The memory that all processes share.
#[repr(C)]
#[non_exhaustive]
pub struct Layout {
    /// It comes first, so its fields have the same offsets here.
    pub shared: Shared,
    /// The breakpoints at functions.
    pub breakpoints: breakpoints::Breakpoints,
    /// The lookups outside of the disks.
    pub lookups: lookups::Lookups,
    /// The last question about a mapped file.
    pub pages: pages::Pages,
    /// The last question about a crash.
    pub crash: crash::Crash,
    /// The delays of a busy host.
    pub delays: delays::Delays,
    /// The allocated ranges of files.
    #[doc(hidden)]
    pub extents: extents::Extents,
    /// The stalls of threads.
    #[doc(hidden)]
    pub stalls: stalls::Stalls,
    /// Their places.
    #[doc(hidden)]
    pub places: places::Places,
    /// The memory that these use.
    #[doc(hidden)]
    pub sharing: sharing::Sharing,
}

/// The released part of the [`Layout`]. It cannot get further fields.
#[repr(C)]
pub struct Shared {
    /// The words on which threads sleep until it is their turn.
    pub turns: [SharedThread; schedule::THREADS],
    /// The model. Only the thread that has the turn uses it.
    pub kernel: Kernel,
    /// The files of the simulated disk.
    pub files: Files,
    /// The sockets of the network. Zeroes mean that there are none.
    pub net: net::Net,
    /// Users and the owners of files. Zeroes mean that all is root's.
    pub users: user::Users,
    /// The processor.
    pub processor: processor::Processor,
    /// The files that are not on the simulated disk.
    pub outside: outside::Outside,
    /// The inodes and owners of pipes and sockets.
    pub nameless: nameless::Nameless,
    /// The files of the real computer that programs have used.
    pub used: used::Used,
    /// The lines that the harness has not taken yet.
    pub transcript: transcript::Transcript,
    /// The calls of the trace.
    pub calls: [trace::Entry; trace::ENTRIES],
    /// The record of disk operations and output.
    pub record: [u8; RECORD_BYTES],
}

/// The settings of a run.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub struct Settings {
    /// The seed of every random choice.
    pub seed: u64,
    /// One call in this many gives the turn to another thread. Zero: only calls that wait do.
    pub preempt: u64,
    /// Whether some threads get no turn for a while.
    pub starve: bool,
    /// The run ends after this many calls.
    pub calls_max: u64,
    /// The run ends at this time.
    pub until_ns: u64,
    /// The device number of the simulated disk.
    pub disk: u64,
    /// The device number of the file system with the files of the machine itself.
    pub system: u64,
    /// The inode of the file whose writes become notes in the record.
    pub notes: u64,
    /// The inode of the file that is standard output.
    pub output: u64,
    /// The inode of `/dev/random` and `/dev/urandom`.
    pub random: u64,
    /// Whether this is a cluster: the harness is a thread, and the first program is one of many.
    pub cluster: bool,
    /// Whether the shim replaces instructions of the C library.
    pub fast: bool,
    /// Whether calls that the machine does not have return an error, and do not end the run.
    pub lenient: bool,
    /// The faults of the disk. The model counts the calls that they affect.
    pub faults: [Option<fault::Fault>; fault::FAULTS],
}

impl Settings {
    /// The number of processors that programs see. With one, the threads of servers give way to each other. With
    /// more, many wait in loops without calls, which take long here and which `spins` may not notice.
    pub fn processors(&self) -> u32 {
        if self.cluster { 1 } else { 4 }
    }
}

/// Why a run ended before its program did.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// It did not.
    Open = 0,
    /// A call that the machine does not have. The number and two arguments follow.
    Unsupported,
    /// All threads wait, and no timer is set.
    Deadlock,
    /// The run took more calls than it may.
    TooLong,
    /// The record, or a table of the model, is full. The number of the [`full::Table`] follows.
    Full,
}

/// A file on the simulated disk. The real file system has the times of the real clock, but for files that
/// did not change since the machine has started. Their times are zero here.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub struct File {
    /// The length, if the program has changed or mapped the file.
    pub size: u64,
    /// The time of the last change of the contents.
    pub modified_ns: u64,
    /// The time of the last change of the inode.
    pub changed_ns: u64,
    /// The number of syncs that have failed; see `calls::syncs`.
    pub errors: u32,
}

/// The files of the simulated disk, by inode. Zeroes mean that no file has changed.
#[repr(C)]
pub struct Files {
    /// Whether a program has made a named pipe. It stays true, because a disk outlives its machine.
    pub has_fifos: bool,
    /// Files from this inode on have not changed.
    used: u64,
    all: [File; INODES],
    /// The bytes that `fallocate` has reserved for each file. They take no memory.
    reserved: [u64; INODES],
    /// Whether each file has changed since its last sync, and while syncs take time.
    is_dirty: [bool; INODES],
    /// The time of access that a program has set for each file, or zero.
    accessed_ns: [u64; INODES],
}

impl Files {
    /// A file, if the table has room for it.
    pub fn get(&self, inode: u64) -> Option<File> {
        self.all.get(inode as usize).copied()
    }

    /// A file that changes, if the table has room for it.
    pub fn get_mut(&mut self, inode: u64) -> Option<&mut File> {
        let file = self.all.get_mut(inode as usize)?;
        self.used = self.used.max(inode + 1);
        Some(file)
    }

    /// Whether the sync of a file has something to write.
    pub fn is_dirty(&self, inode: u64) -> bool {
        inode < self.used && self.is_dirty[inode as usize]
    }

    /// Sets that for a file that has changed.
    pub fn set_dirty(&mut self, inode: u64, is_dirty: bool) {
        if inode < self.used {
            self.is_dirty[inode as usize] = is_dirty;
        }
    }

    /// The time of access of a file, if a program has set one.
    pub(crate) fn accessed_ns(&self, inode: u64) -> Option<u64> {
        (inode < self.used).then(|| self.accessed_ns[inode as usize]).filter(|ns| *ns != 0)
    }

    /// Sets it for a file that has changed. With zero, it is that of modification again.
    pub(crate) fn set_accessed_ns(&mut self, inode: u64, ns: u64) {
        self.accessed_ns[inode as usize] = ns;
    }

    /// The bytes that are reserved for a file.
    pub fn reserved(&self, inode: u64) -> u64 {
        if inode < self.used { self.reserved[inode as usize] } else { 0 }
    }

    /// Sets them for a file that has changed.
    pub fn reserve(&mut self, inode: u64, bytes: u64) {
        self.reserved[inode as usize] = bytes;
    }

    /// A file that has changed is cut to a length.
    pub fn reserve_at_most(&mut self, inode: u64, length: u64) {
        if self.reserved(inode) > length {
            self.reserve(inode, length.next_multiple_of(crate::abi::PAGE_SIZE as u64));
        }
    }

    /// Forgets all changes, because the machine starts again.
    pub fn clear(&mut self) {
        self.all[..self.used as usize].fill(File::default());
        self.reserved[..self.used as usize].fill(0);
        self.is_dirty[..self.used as usize].fill(false);
        self.accessed_ns[..self.used as usize].fill(0);
        self.used = 0;
    }
}

/// The most answers of the processor that the model of release 0.2.0 keeps.
pub const ANSWERS: usize = 128;

/// An answer of the instruction `cpuid`. Only the deprecated [`Kernel::processor`] has such answers.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Answer {
    /// The values of eax and ecx before the instruction.
    pub question: [u32; 2],
    /// The values of eax, ebx, ecx and edx behind it.
    pub answer: [u32; 4],
}

/// The model.
#[repr(C)]
pub struct Kernel {
    /// The size of [`Layout`], to notice a shim that belongs to another build.
    pub size: u64,
    /// The settings.
    pub settings: Settings,
    /// Threads and processes.
    pub schedule: Schedule,
    /// The random bytes that programs ask for.
    pub random: Random,
    /// The trace.
    pub trace: Trace,
    /// The used part of the record, in bytes.
    pub recorded: u64,
    /// Why the run ended early.
    pub end: End,
    /// Details of the end.
    pub end_details: [u64; 3],
    /// How often a thread waited in a loop without calls.
    pub spins: u64,
    /// The host whose disk has each fault of the settings.
    pub fault_hosts: [u32; fault::FAULTS],
    /// The costs of each host.
    pub costs: [Costs; HOSTS],
    /// Whether a sync has ever failed.
    pub has_write_errors: bool,
    /// Whether a program has opened a file with `O_DIRECT`.
    pub has_direct_files: bool,
    /// The time that disks take, and the calls that the harness watches.
    pub pace: pace::Pace,
    /// The answers of the real processor so far. The machine asks it nothing, so each `question` stays `u32::MAX`.
    #[deprecated(note = "use `describe` of `Shared::processor`, which gives the answers that programs see")]
    pub processor: [Answer; ANSWERS],
}

impl Kernel {
    /// A machine that has just started, with the first process on its first thread.
    pub const fn new(settings: Settings, pid: u32) -> Self {
        let mut kernel = Self {
            size: size_of::<Layout>() as u64,
            settings,
            schedule: Schedule::new(0, 0, false),
            random: Random::new(0),
            trace: Trace::new(),
            recorded: 0,
            end: End::Open,
            end_details: [0; 3],
            spins: 0,
            fault_hosts: [0; fault::FAULTS],
            costs: [Costs::NONE; HOSTS],
            has_write_errors: false,
            has_direct_files: false,
            pace: pace::Pace::NONE,
            #[expect(deprecated, reason = "the field needs a value")]
            processor: [Answer { question: [u32::MAX; 2], answer: [0; 4] }; ANSWERS],
        };
        kernel.configure(settings, pid);
        kernel
    }

    /// Gives a new machine other settings. A copy of a constant and this call need no large stack, unlike `new`.
    pub const fn configure(&mut self, settings: Settings, pid: u32) {
        (self.settings, self.random) = (settings, Random::new(settings.seed ^ 0x6279_7465));
        self.schedule.set_seed(settings.seed, settings.preempt, settings.starve);
        self.schedule.begin_first_thread(pid);
        self.schedule.processes[0] = Process::new(pid, u32::MAX);
    }

    /// A thread makes a call: time goes on.
    pub fn begin_call(&mut self) {
        self.schedule.work(CALL_NS);
        self.schedule.calls += 1;
        if self.schedule.overdue == Some(self.schedule.holder) {
            self.schedule.overdue = None;
        }
        if let Some(costs) = self.own_costs() {
            costs.calls += 1;
        }
    }

    /// The costs of the host whose thread has the turn.
    pub fn own_costs(&mut self) -> Option<&mut Costs> {
        let thread = self.schedule.threads.get(self.schedule.holder as usize)?;
        let process = self.schedule.processes.get(thread.process as usize)?;
        self.costs.get_mut(process.host as usize)
    }

    /// The time on the wall of a host whose clock is right.
    #[deprecated(note = "use `wall_ns` of the host's `Clock`")]
    pub fn wall_ns(&self) -> u64 {
        EPOCH_NS + self.schedule.now_ns
    }

    /// Ends the run early. The first reason counts.
    pub fn end(&mut self, reason: End, details: [u64; 3]) {
        if self.end == End::Open {
            (self.end, self.end_details) = (reason, details);
        }
    }
}
