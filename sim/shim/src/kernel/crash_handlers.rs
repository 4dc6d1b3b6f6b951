//! The handlers of crash signals that threads have entered, and have not returned from.
//!
//! A handler may also leave with `longjmp`, which the kernel does not see. So an entry here only raises a suspicion,
//! and the harness unwinds the thread's stack to decide.

use super::schedule::THREADS;

/// A thread needs two entries, because a crash handler may survive a fault of its own while it prints the stack.
pub const HANDLERS_PER_THREAD: usize = 2;

/// A handler uses less stack than this, so a stack pointer further below its frame belongs to another stack.
const HANDLER_STACK_BYTES_MAX: u64 = 1 << 20;

/// The open handlers of all threads, and the shim's request to check some of them.
#[repr(C)]
pub struct CrashHandlers {
    /// Whether any thread has entered such a handler in this run.
    pub is_used: bool,
    /// Whether only the running thread is about to end, and not all threads of `ending_process`.
    pub is_thread_exit: bool,
    /// The slot of the process that the request is about.
    pub ending_process: u32,
    /// The entries of each thread slot, outermost first.
    pub by_thread: [[OpenHandler; HANDLERS_PER_THREAD]; THREADS],
}

/// A handler that a thread has entered.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct OpenHandler {
    /// The thread's ID, or zero if the entry is unused. An earlier thread in the same slot may have left the entry.
    pub tid: u32,
    /// The number of the signal.
    pub signal: u32,
    /// Whether the signal has been blocked ever since. A program that recovers unblocks it for the next fault.
    pub is_still_blocked: bool,
    /// The address of the signal frame.
    pub frame: u64,
    /// The handler's return address, which is the first word of the frame.
    pub restorer: u64,
    /// The values of `rip`, `rsp` and `rbp` when the signal arrived.
    pub registers: [u64; 3],
    /// The simulated time of the signal.
    pub at_ns: u64,
}

impl OpenHandler {
    /// Whether a stack pointer lies where the handler and its callees would have it.
    pub fn encloses(&self, rsp: u64) -> bool {
        rsp <= self.frame && self.frame - rsp < HANDLER_STACK_BYTES_MAX
    }
}
