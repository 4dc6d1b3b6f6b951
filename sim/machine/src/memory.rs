//! The harness's access to the kernel model, which lives in memory that it shares with every simulated process.
//!
//! There are no locks. Instead, only one party runs at a time: the one that has *the turn*. The harness may use the
//! model in three cases: while it has the turn, while no program exists, and while the running thread is waiting for
//! the harness to handle a request.
//!
//! | module | contents |
//! |---|---|
//! | `turn` | passes the turn to a program's thread, and waits until it comes back |
//! | `requests` | does the work that a thread's shim asks the harness for in the meantime |

#![allow(unsafe_code, reason = "other processes use the same memory")]

mod crash_handlers;
mod requests;
mod turn;

use std::{
    fs::File,
    io::{self, Write as _},
    ptr::null_mut,
};

use rustix::mm::{Advice, MapFlags, ProtFlags, madvise, mmap};

use crate::{
    breakpoints::BreakpointSelector,
    cluster, crash,
    disk::Disk,
    kernel::{
        Files, Kernel, Layout, Settings,
        breakpoints::Breakpoints,
        delays::Delays,
        extents::Extents,
        full::Table,
        lookups::Lookups,
        net::Net,
        outside::Outside,
        processor::Processor,
        schedule::SharedThread,
        sharing::Sharing,
        stall_points::StallPointTable,
        stalls::Stalls,
        streams::NameCounts,
        trace::{ENTRIES, Entry},
        transcript::Transcript,
        used::Used,
        user::Users,
        written::Written,
    },
    mapped::MappedFiles,
    stall_points::StallPointFinder,
};

/// The memory that the harness shares with all simulated processes, together with the private state that the harness
/// needs to handle their requests.
///
/// Unless a method says otherwise, it may be called only while no program is running.
pub struct Memory {
    /// The start of the mapping, which contains a whole [`Layout`] and is never unmapped.
    shared: *mut Layout,
    /// The file that receives the *transcript*, a line of text for each system call, or the first error from writing to
    /// it. `None` if no transcript was requested.
    transcript_file: Option<io::Result<File>>,
    breakpoint_selector: BreakpointSelector,
    mapped_files: MappedFiles,
    /// The stack traces of crashed processes, until [`Memory::take_stack`] collects them.
    crash_stacks: crash::Stacks,
    caught_crashes: Vec<crash_handlers::CaughtCrash>,
    stall_point_finder: StallPointFinder,
    /// The CPU time without a system call after which [`Memory::wait`] gives up on a thread.
    pub(crate) stuck_cpu_time: std::time::Duration,
}

// SAFETY: the mapping stays valid on any thread, and the methods that return references to its non-atomic parts take
// `&mut self`.
unsafe impl Send for Memory {}

impl Memory {
    /// Maps the file that backs the shared memory. It must have the size of [`Layout`].
    pub fn map(file: &File) -> io::Result<Self> {
        let protection = ProtFlags::READ | ProtFlags::WRITE;
        let flags = MapFlags::SHARED | MapFlags::NORESERVE;
        // SAFETY: the kernel chooses the address, so the mapping replaces nothing.
        let address = unsafe { mmap(null_mut(), size_of::<Layout>(), protection, flags, file, 0) }?;
        Ok(Self {
            shared: address.cast(),
            transcript_file: None,
            breakpoint_selector: BreakpointSelector::default(),
            mapped_files: MappedFiles::default(),
            crash_stacks: crash::Stacks::new(),
            caught_crashes: Vec::new(),
            stall_point_finder: StallPointFinder::default(),
            stuck_cpu_time: crate::watchdog::STUCK_CPU_TIME,
        })
    }

    /// Resets the kernel model to that of a freshly booted machine. It does so in place, because a [`Kernel`]
    /// is too large for the stack of a test thread.
    pub fn reset_kernel(&mut self, settings: Settings, pid: u32) {
        static INITIAL: Kernel = Kernel::EMPTY;

        // Populating the pages with one call is cheaper than a page fault for each. Linux before 5.14 rejects this
        // advice, which does no harm.
        let length = std::mem::offset_of!(Layout, kernel) + size_of::<Kernel>();
        // SAFETY: the range starts at a page boundary and lies within the mapping, and this advice changes no contents.
        let _ = unsafe { madvise(self.shared.cast(), length, Advice::LinuxPopulateWrite) };

        // SAFETY: the model is plain data, so a bitwise copy is valid.
        unsafe { std::ptr::copy_nonoverlapping(&INITIAL, self.kernel(), 1) };
        self.kernel().configure(settings, pid);
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &mut (*self.shared).nameless }.clear();
    }

    /// Zeroes the futex words of all threads, and makes root the user of every process and the owner of every file.
    pub fn reset_threads_and_users(&mut self) {
        // SAFETY: the mapping is valid, no program is running, and zero is a valid value for the atomic fields.
        unsafe { (&raw mut (*self.shared).turns).write_bytes(0, 1) }
        self.users().clear();
    }

    /// The core of the kernel model, including the scheduler and the simulated time.
    pub fn kernel(&mut self) -> &mut Kernel {
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &mut (*self.shared).kernel }
    }

    /// The raw bytes of the record, the shim's log of file operations and output, as far as it has been written.
    pub fn record(&mut self) -> &[u8] {
        let length = self.kernel().recorded as usize;
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &(&(*self.shared).record)[..length] }
    }

    /// The first system calls of the run, as many as fit in the trace buffer.
    pub fn calls(&mut self) -> &[Entry] {
        let count = self.kernel().trace.count as usize;
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &(&(*self.shared).calls)[..count.min(ENTRIES)] }
    }

    /// The model's state for the files on the simulated disks.
    pub fn files(&mut self) -> &mut Files {
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &mut (*self.shared).files }
    }

    /// The model's sockets, and the clock of each machine.
    pub fn net(&mut self) -> &mut Net {
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &mut (*self.shared).net }
    }

    /// The atomic state of the thread in `slot`, including the futex word on which it sleeps until it may run. This may
    /// be used while programs are running.
    pub fn shared_thread(&self, slot: u32) -> &SharedThread {
        // SAFETY: the mapping is valid, and all of the fields are atomic.
        unsafe { &(*self.shared).turns[slot as usize] }
    }

    /// The user and group IDs of the processes, and the owners of the files.
    pub fn users(&mut self) -> &mut Users {
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &mut (*self.shared).users }
    }

    /// The features of the simulated CPU, and the patches that the shim applies to code files.
    pub fn processor(&mut self) -> &mut Processor {
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &mut (*self.shared).processor }
    }

    /// The synthetic inodes and times of the files outside the simulated disks, and the processes' resource limits.
    pub fn outside(&mut self) -> &mut Outside {
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &mut (*self.shared).outside }
    }

    /// The list of host files that programs have opened or executed.
    pub fn used_files(&mut self) -> &mut Used {
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &mut (*self.shared).used }
    }

    /// The list of files whose modification times on the host a user's test has seen.
    pub(crate) fn timed_files(&mut self) -> &Used {
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &(*self.shared).timed_files }
    }

    /// The list of paths outside the simulated disks that programs have looked up, which the result cache depends on.
    pub fn lookups(&mut self) -> &mut Lookups {
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &mut (*self.shared).lookups }
    }

    /// How often each stable name was given to a process.
    pub(crate) fn name_counts(&mut self) -> &mut NameCounts {
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &mut (*self.shared).name_counts }
    }

    /// The hashes of the bytes that programs wrote.
    pub(crate) fn written(&mut self) -> &Written {
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &(*self.shared).written }
    }

    /// The settings and the state for delaying threads after system calls, as a busy host would.
    pub fn delays(&mut self) -> &mut Delays {
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &mut (*self.shared).delays }
    }

    /// The settings and the log for suspending threads before individual instructions, which exposes races.
    pub fn stalls(&mut self) -> &mut Stalls {
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &mut (*self.shared).stalls }
    }

    /// The data that shows, for each instruction before which a thread can stall, whether it accessed memory that
    /// several threads share. Only a run that records this fills it in.
    pub fn sharing(&mut self) -> &mut Sharing {
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &mut (*self.shared).sharing }
    }

    /// The shared table of the instructions before which threads can stall, and the finder that fills it in.
    pub fn stall_points(&mut self) -> (&mut StallPointTable, &mut StallPointFinder) {
        // SAFETY: the mapping is valid, and no program is running.
        let table = unsafe { &mut (*self.shared).stall_points };
        (table, &mut self.stall_point_finder)
    }

    /// The shared table of function breakpoints, and the selector that fills it in and knows the functions' names.
    pub fn breakpoints(&mut self) -> (&mut Breakpoints, &mut BreakpointSelector) {
        // SAFETY: the mapping is valid, and no program is running.
        let table = unsafe { &mut (*self.shared).breakpoints };
        (table, &mut self.breakpoint_selector)
    }

    /// The tracker for the files that programs can change through `mmap`.
    pub fn mapped_files(&mut self) -> &mut MappedFiles {
        &mut self.mapped_files
    }

    /// Returns `[rip, rsp, rbp]` and the system call number of the thread in `slot`, from when it last stopped running.
    /// The registers are enough to unwind its stack.
    pub fn blocked_call(&mut self, slot: usize) -> ([u64; 3], usize) {
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &(*self.shared).crash }.wait_sites[slot]
    }

    /// Removes and returns the stack trace of a crashed process, given its index in the kernel model. The trace is
    /// empty if none was captured.
    pub(crate) fn take_stack(&mut self, process: u32) -> Vec<String> {
        self.crash_stacks.remove(&process).unwrap_or_default()
    }

    /// The file ranges that are allocated but not written.
    pub(crate) fn extents(&mut self) -> &mut Extents {
        // SAFETY: the mapping is valid, and no program is running.
        unsafe { &mut (*self.shared).extents }
    }

    /// Tells the kernel model that the files of a disk that was just written out are allocated up to their full length,
    /// even where their trailing zeros were left as a hole. Otherwise a log that a program filled with zeros would lose
    /// its blocks.
    pub(crate) fn mark_blocks_allocated(&mut self, disk: &Disk) -> io::Result<()> {
        for (inode, length) in disk.ending_in_zeros() {
            if !self.extents().set(inode, 0..length, true) {
                return Err(cluster::table_full_error(Table::Extents as u64));
            }
        }
        Ok(())
    }

    /// Makes the kernel model forget what a file went through before a power loss.
    pub(crate) fn reset_file(&mut self, inode: u64) {
        self.files().reset(inode);
        self.extents().truncate(inode, 0);
    }

    /// Makes the shim log every system call as a line of text, which the harness appends to `file`. Returns the shared
    /// transcript, so that the caller can configure it.
    pub fn transcribe(&mut self, file: File) -> &mut Transcript {
        self.transcript_file = Some(Ok(file));
        // SAFETY: the mapping is valid, and no program is running.
        let transcript = unsafe { &mut (*self.shared).transcript };
        transcript.is_wanted = true;
        transcript
    }

    /// Moves the lines that the shim logged for system calls from the shared buffer to the transcript file. After a
    /// write error, the text is dropped, and the error is kept for [`Memory::end_transcript`].
    fn flush_transcript(&mut self) {
        // SAFETY: the mapping is valid, and no program is running.
        let text = unsafe { &mut (*self.shared).transcript }.take();
        if let Some(Ok(file)) = &mut self.transcript_file
            && let Err(error) = file.write_all(text)
        {
            self.transcript_file = Some(Err(error));
        }
    }

    /// Writes the remaining lines of the system call transcript, and closes its file. Returns the first error from
    /// writing to that file.
    pub fn end_transcript(&mut self) -> io::Result<()> {
        self.flush_transcript();
        match self.transcript_file.take() {
            Some(Err(error)) => Err(error),
            _ => Ok(()),
        }
    }
}
