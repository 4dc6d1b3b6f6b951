//! The kinds of system calls that a plan step can make fail, and which of them the harness is watching.
//!
//! The shim reports a watched call before doing any work for it. The harness can then make the call fail, suspend its
//! thread, or kill its program. `calls::failures` is the shim's side of this.

/// The prefix of the text with which the shim tells the harness about a call that a plan step could make fail. The
/// call's [`Failable`] kind follows as one character, counted from `0`, and then its subject: a path, a size or a port.
pub const CALL_NOTE_PREFIX: &str = "\0call ";

/// The prefix of a call's subject that is the inode of a file on the simulated disk, instead of its path.
pub const INODE_SUBJECT_PREFIX: &str = "//inode ";

/// The prefix of the text with which the shim reports that it made a sync fail. The file's inode follows.
pub const FAILED_SYNC_NOTE_PREFIX: &str = "\0failed sync ";

/// The text with which the shim reports that it made the rest of an injected short write fail.
pub const FAILED_WRITE_NOTE: &str = "\0failed write";

/// A kind of system call that can fail even on a healthy machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failable {
    /// Writes to a file, or changes its length.
    Write,
    /// Syncs a file or a directory.
    Sync,
    /// Opens or creates a file, or creates a directory.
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
    /// Resolves a host name.
    Lookup,
    /// Removes a file.
    Remove,
    /// Accepts a connection.
    Accept,
}

impl Failable {
    /// All kinds, indexed by their discriminants.
    pub const ALL: [Self; 11] = {
        use Failable::*;
        [Write, Sync, Open, Rename, Read, Map, Allocate, Connect, Lookup, Remove, Accept]
    };

    /// Returns the name that plans use for this kind.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Sync => "sync",
            Self::Open => "open",
            Self::Rename => "rename",
            Self::Read => "read",
            Self::Map => "map",
            Self::Allocate => "allocate",
            Self::Connect => "connect",
            Self::Lookup => "lookup",
            Self::Remove => "remove",
            Self::Accept => "accept",
        }
    }

    /// Returns this kind's bit in a mask of kinds.
    pub const fn bit(self) -> u16 {
        1 << self as u16
    }
}

/// The state through which the harness watches system calls in a cluster, and tells the shim to make one fail.
#[derive(Clone, Copy, Debug)]
pub struct FailableCalls {
    /// A bit mask of the [`Failable`] kinds of calls that the shim reports to the harness, with [`CALL_NOTE_PREFIX`].
    pub reported_kinds: u16,
    /// A bit mask of the reported kinds that a plan step is waiting for. The shim lets the harness run before it makes
    /// such a call.
    pub awaited_kinds: u16,
    /// The ID of the thread that stopped before an awaited call so that the harness can make it fail, or zero.
    pub waiting_tid: u32,
    /// The ID of the thread whose pending call the harness decided to fail, or zero.
    pub(crate) failing_tid: u32,
    /// Set after an injected failure that a library may try to work around, so that its fallback calls fail too.
    pub(crate) fallback_window: Option<FallbackWindow>,
    /// Set by an injected short write, so that writing the rest fails.
    pub(crate) full_file: Option<FullFile>,
}

/// A file that cannot grow until one write has failed with `ENOSPC`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FullFile {
    pub inode: u64,
    /// The file offset at which writes stop.
    pub end: u64,
    /// The process whose write was cut short. Others are not affected, so the failure does not outlive a restart.
    pub pid: u32,
}

/// The short period after an injected call failure in which the same thread's fallback calls also fail.
///
/// For example, `malloc` tries both `mmap` and `brk`, and a resolver queries the name server if it cannot read
/// `/etc/hosts`. If only one of these calls failed, the program would never notice.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FallbackWindow {
    /// The ID of the thread whose call failed.
    pub tid: u32,
    /// The kind of call that failed.
    pub kind: Failable,
    /// The number of further system calls by the thread, of any kind, after which the window closes.
    pub calls_left: u32,
    /// The simulated time at which the window closes at the latest.
    pub end_ns: u64,
}

impl FailableCalls {
    /// The initial state, in which no call is watched.
    pub(super) const NONE: Self = Self {
        reported_kinds: 0,
        awaited_kinds: 0,
        waiting_tid: 0,
        failing_tid: 0,
        fallback_window: None,
        full_file: None,
    };

    /// Tells the thread that stopped before an awaited call to fail that call. Returns false if no thread is waiting.
    pub fn fail_waiting_call(&mut self) -> bool {
        if self.waiting_tid == 0 {
            return false;
        }
        self.failing_tid = core::mem::take(&mut self.waiting_tid);
        true
    }

    /// Returns whether any system call may have to be reported or made to fail, so that the shim must inspect each one
    /// before handling it.
    pub(crate) fn is_active(&self) -> bool {
        self.reported_kinds != 0 || self.fallback_window.is_some()
    }
}
