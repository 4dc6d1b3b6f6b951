//! The calls that a step can make fail, and the ones that the harness watches.
//!
//! The shim reports a watched call before it does anything for it. So the harness can let it fail, hold its thread, or
//! end its program.

/// The beginning of the note about a call. The digit of its kind and its subject follow.
pub const CALL: &str = "\0call ";

/// A kind of call that can fail on a sound host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Failable {
    /// Writes to a file, or changes its length.
    Write,
    /// Syncs a file or a directory.
    Sync,
    /// Opens or creates a file.
    Open,
    /// Renames a file.
    Rename,
    /// Reads a file.
    Read,
    /// Maps a file or shared memory.
    Map,
    /// Asks the kernel for memory.
    Allocate,
    /// Connects to a port.
    Connect,
    /// Looks up the name of a host.
    Lookup,
}

impl Failable {
    /// All kinds, in the order of their numbers.
    pub const ALL: [Self; 9] = {
        use Failable::*;
        [Write, Sync, Open, Rename, Read, Map, Allocate, Connect, Lookup]
    };

    /// The name of the kind in plans.
    pub const fn name(self) -> &'static str {
        ["write", "sync", "open", "rename", "read", "map", "allocate", "connect", "lookup"][self as usize]
    }

    /// The bit of the kind in a set.
    pub const fn bit(self) -> u16 {
        1 << self as u16
    }
}

/// The watched calls of a cluster.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Failing {
    /// The kinds of calls that the shim reports, as bits.
    pub reported: u16,
    /// The kinds among them at which the harness gets the turn at once.
    pub awaited: u16,
    /// The id of the thread that stands before such a call, or zero.
    pub waiting: u32,
    /// The id of the thread whose call fails, or zero.
    pub(crate) doomed: u32,
    /// The failure that a library may still try to get around.
    pub(crate) streak: Option<Streak>,
}

/// A failed call whose fallbacks fail, too. `malloc` tries both `mmap` and `brk`, and a resolver asks the name server
/// if it cannot read `/etc/hosts`. The program would never see a single failure.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Streak {
    pub thread: u32,
    pub kind: Failable,
    /// The number of the thread's further calls that can be fallbacks, and the time until which they can.
    pub calls_left: u32,
    pub end_ns: u64,
}

impl Failing {
    pub(super) const NONE: Self = Self { reported: 0, awaited: 0, waiting: 0, doomed: 0, streak: None };

    /// Lets the call fail before which a thread stands. Returns false if there is no such thread.
    pub fn fail(&mut self) -> bool {
        let thread = core::mem::take(&mut self.waiting);
        if thread != 0 {
            self.doomed = thread;
        }
        thread != 0
    }

    /// Whether the shim has to look at calls before it answers them.
    pub(crate) fn is_active(&self) -> bool {
        self.reported != 0 || self.streak.is_some()
    }
}
