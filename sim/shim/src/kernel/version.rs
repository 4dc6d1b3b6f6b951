//! The versions of the simulated kernel.
//!
//! A fix of the simulation changes the runs that meet it, but a saved plan must repeat its run. So each plan names a
//! version, and gets only the fixes up to it. Version 1 has none. A new fix is one row with a version that no release
//! has yet, and code that asks [`Schedule::has`]. `docs/kernel.md` lists the versions for users.

use super::schedule::Schedule;

macro_rules! fixes {
    ($($(#[doc = $doc:literal])+ $name:ident => $version:literal;)*) => {
        /// A change of the simulation that alters runs.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Fix {
            $($(#[doc = $doc])+ $name,)*
        }

        /// The first version with each fix, in the order of the table.
        const VERSIONS: &[u32] = &[$($version),*];
    };
}

fixes! {
    /// Machines have a name server, and commands have the variables with their addresses.
    NameServer => 2;
    /// A descriptor that is ready when it joins an epoll set wakes the threads that wait for the set.
    EpollWakes => 2;
    /// Data that a call sends within its host has arrived when the call returns.
    InstantLoopback => 3;
    /// A socket that connects again after a refusal keeps its copies, and its places in epoll sets.
    ReconnectKeepsSocket => 3;
    /// A blocking read of a stream waits for the bytes that `SO_RCVLOWAT` asks for.
    LowWaterMark => 3;
    /// `shutdown` has an effect on a UDP socket.
    UdpShutdown => 3;
    /// The name server truncates long answers, and knows TCP, EDNS and names that only have names below them.
    LongDnsAnswers => 3;
    /// A full disk refuses only the calls that need new blocks.
    AllocatedBlocks => 3;
    /// A file can get a time up to the year 1970.
    EarlyFileTimes => 3;
    /// The copy of a project keeps hard links.
    CopiedHardLinks => 3;
    /// The memory of the shim does not count towards a limit that a program sets.
    MemoryLimits => 3;
    /// A function with a breakpoint may begin with an instruction that the shim emulates, or with `pushf`.
    BreakpointInstructions => 3;
    /// A step can end a hold, a watchdog may end a program in a long one, and a held goroutine wakes less often.
    LongHolds => 3;
    /// The files that a test sees are older than the date at which its clock begins.
    FilesBeforeDate => 3;
}

/// The version of releases up to 0.4.0. A machine has it until its harness sets another one.
pub const FIRST: u32 = 1;

/// The version of new plans.
pub const NEWEST: u32 = VERSIONS[VERSIONS.len() - 1];

impl Fix {
    /// The first version that has this fix.
    pub const fn version(self) -> u32 {
        VERSIONS[self as usize]
    }
}

#[doc(hidden)]
impl Schedule {
    /// Sets the version, before any program runs.
    pub fn set_version(&mut self, version: u32) {
        self.version = version;
    }

    /// Whether the version of this run has a fix.
    pub fn has(&self, fix: Fix) -> bool {
        self.version >= fix.version()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_row_has_the_newest_version() {
        assert!(VERSIONS.is_sorted() && VERSIONS[0] > FIRST);
    }
}
