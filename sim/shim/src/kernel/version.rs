//! The versions of the simulated kernel.
//!
//! Fixing a bug in the simulation changes every run that hits the bug, but a saved plan must keep reproducing its run.
//! So each plan names a kernel version, and gets only the fixes up to that version. Version 1 has none.
//!
//! To add a fix, append a row to the table with a version that has not been released, and keep the old behaviour
//! wherever [`Schedule::has_fix`] returns false. `docs/kernel.md` lists the versions for users.

use super::schedule::Schedule;

/// Defines the [`Fix`] enum and `FIX_VERSIONS` from one table. Each row names a fix and the first kernel version that
/// includes it. The rows must be sorted by version.
macro_rules! fixes {
    ($($(#[doc = $doc:literal])+ $name:ident => $version:literal;)*) => {
        /// A fix to the simulation that changes runs, and so applies only from a certain kernel version on.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Fix {
            $($(#[doc = $doc])+ $name,)*
        }

        /// The first kernel version that includes each fix, indexed by [`Fix`].
        const FIX_VERSIONS: &[u32] = &[$($version),*];
    };
}

fixes! {
    /// Machines have a name server, and commands get variables with the machines' addresses.
    NameServer => 2;
    /// Adding a ready descriptor to an epoll set wakes the threads that wait on the set.
    EpollWakes => 2;
    /// Data that a call sends to its own machine is delivered before the call returns.
    InstantLoopback => 3;
    /// A socket that reconnects after being refused keeps its duplicated descriptors, and stays in its epoll sets.
    ReconnectKeepsSocket => 3;
    /// A blocking TCP read waits for as many bytes as `SO_RCVLOWAT` asks for.
    LowWaterMark => 3;
    /// `shutdown` works on UDP sockets.
    UdpShutdown => 3;
    /// The name server truncates long responses. It supports TCP, EDNS, and names that have only subdomains.
    LongDnsAnswers => 3;
    /// A full disk rejects only the calls that need new blocks.
    AllocatedBlocks => 3;
    /// File timestamps can be set to 1970 or earlier.
    EarlyFileTimes => 3;
    /// The copy of a project preserves hard links.
    CopiedHardLinks => 3;
    /// The shim's own memory does not count towards the memory limits that a program sets.
    MemoryLimits => 3;
    /// Breakpoints work on a function that starts with `pushf`, or with an instruction that the shim emulates.
    BreakpointInstructions => 3;
    /// A step can end a hold, that is, release a suspended thread. During a long hold, a watchdog may terminate the
    /// program, and a suspended goroutine wakes up less often.
    LongHolds => 3;
    /// The files that a test sees are older than the date at which its clock starts.
    FilesBeforeDate => 3;
    /// A count of jumps, instead of real time, ends the time slice of a thread that computes.
    JumpCounter => 4;
    /// In a cluster, each source of variation has its own seed, and each thread, link and file its own random stream.
    SeparateStreams => 4;
    /// A thread can start threads and processes after it dropped its capabilities.
    ReservedCapability => 4;
    /// An injected failure has the effects that it has on Linux, and hits only calls that can fail that way.
    RealisticFailures => 4;
    /// A socket option or control message works as on Linux, or is refused, unless it is only a hint.
    SocketOptions => 4;
    /// TCP supports `MSG_OOB`.
    UrgentData => 4;
    /// Cookies, automatic socket names, the CPU time of children and similar values do not come from the host.
    HostValues => 4;
    /// The harness measures the used space after a fixed amount of writes, even if no simulated time passes.
    SpaceChecks => 4;
    /// `MSG_WAITALL` works with several buffers, and with `recvmsg` on Unix sockets.
    WaitAll => 4;
    /// `F_DUPFD` duplicates a timerfd, and a POSIX timer counts the overruns of each signal separately.
    TimerDetails => 4;
    /// `SIGPIPE` names the process as its sender. `fork` keeps `SA_NOCLDSTOP`, and `execve` clears it.
    SignalDetails => 4;
    /// `msync` syncs exactly the mapped pages in its range, in all mappings.
    MsyncRanges => 4;
    /// `chown` sets the ctime, `statx` agrees with `stat`, and events follow `RENAME_EXCHANGE`.
    FileDetails => 4;
    /// A damaged file gets its timestamps from the simulated date, and never from the host's clock.
    DamageTimes => 4;
    /// A file with too many instructions to patch ends the run, instead of reaching the real CPU with the rest.
    PatchLimit => 4;
    /// A generated file in `/proc` is read-only if the program opened it that way.
    ProcAccessMode => 4;
    /// `/proc/PID/maps` shows the shim's anonymous memory as inaccessible.
    HiddenShimMemory => 4;
    /// The address of a large file mapping does not depend on the host's file system.
    AlignedMaps => 4;
    /// Directory order and the time of syncs also vary outside the simulated disk.
    VariedMounts => 5;
    /// The cases of all runners with live results restart a test's timeout, and renew its budget of delays and stalls.
    CaseBoundaries => 5;
    /// A file keeps its inode in a power loss, unless it was mapped writable or had a disk error.
    KeptInodes => 5;
    /// A run ends if one machine's disk is larger than Reenact supports.
    LargestDisk => 5;
    /// Clock readings have a few nanoseconds of jitter, and a long series of them takes a realistic time.
    ClockJitter => 5;
    /// Direct I/O waits for a stalled disk, and checks the alignment of each buffer, on any host file system.
    DirectIo => 5;
    /// Processes that share their memory share their futexes.
    SharedFutexes => 5;
    /// `MSG_WAITALL` works with `MSG_PEEK`, and ends at a signal. It and `FIONREAD` stop at the urgent mark.
    PartialReads => 5;
    /// A timerfd is never writable.
    UnwritableTimers => 5;
    /// `chown` clears the set-user-ID and set-group-ID bits.
    ChownClearsBits => 5;
    /// LeakSanitizer is turned off, because it needs `ptrace`.
    NoLeakCheck => 5;
}

/// The kernel version of releases up to 0.4.0, which has no fixes. It applies unless the harness sets another one.
pub const FIRST: u32 = 1;

/// The kernel version that includes all fixes. New plans use it.
pub const NEWEST: u32 = FIX_VERSIONS[FIX_VERSIONS.len() - 1];

impl Fix {
    /// Returns the first kernel version that includes this fix.
    pub const fn version(self) -> u32 {
        FIX_VERSIONS[self as usize]
    }
}

impl Schedule {
    /// Sets the kernel version. Call this before any program runs.
    pub fn set_version(&mut self, version: u32) {
        self.version = version;
    }

    /// Returns whether this run's kernel version includes a fix.
    pub fn has_fix(&self, fix: Fix) -> bool {
        self.version >= fix.version()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fixes_are_sorted_by_version() {
        assert!(FIX_VERSIONS.is_sorted() && FIX_VERSIONS[0] > FIRST);
    }
}
