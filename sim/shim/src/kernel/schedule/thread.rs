//! The state of one simulated thread, and the things that it can wait for.

use core::sync::atomic::{AtomicU8, AtomicU32};

use super::NEVER;

/// The part of a thread's state that may be accessed at any time, even by a thread that is not allowed to run, or by
/// the real kernel.
#[repr(C)]
pub struct SharedThread {
    /// The real futex on which the thread sleeps. Storing [`TURN`](super::TURN) here lets the thread run, and the
    /// thread resets the word to zero when it wakes up.
    pub go: AtomicU32,
    /// Nonzero while the real thread exists. The real kernel clears this word when the thread has exited.
    pub alive: AtomicU32,
    /// The selector byte for syscall user dispatch. It tells the real kernel whether to redirect this thread's system
    /// calls to the shim.
    pub selector: AtomicU8,
}

/// The scheduling state of a thread.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The slot holds no thread.
    Free = 0,
    /// The thread is running, or can run.
    Ready,
    /// The thread can run, but lets another thread go first.
    Yielded,
    /// The thread is blocked until it is woken, or until its timeout expires.
    Waiting,
    /// The thread has exited, but the real thread may still be running its last instructions.
    Ended,
}

/// The event that a blocked thread waits for, apart from its timeout.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wait {
    /// The kind of event.
    pub kind: WaitKind,
    /// For a futex, the waiter's bitset. A wake-up must have at least one of these bits.
    pub bits: u32,
    /// The futex, socket or child that the thread waits for, or [`Key::NONE`].
    pub key: Key,
}

impl Wait {
    /// A plain sleep: the thread waits for nothing but its timeout.
    pub(super) const SLEEP: Self = Self { kind: WaitKind::Time, bits: 0, key: Key::NONE };
}

/// The kind of event that a blocked thread waits for.
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitKind {
    /// Nothing but the timeout.
    Time = 0,
    /// A wake-up of the futex in the key.
    Futex,
    /// A change to the socket in the key or, without a key, to any pipe, lock, child process or similar object on the
    /// machine. The thread then retries its call.
    Change,
    /// The exit or `execve` of a `vfork` child, which is using this process's memory. [`Key::memory`] is the child's
    /// process slot.
    Child,
}

/// Identifies the futex, socket or child that a thread waits for. A futex in shared memory has the same key in every
/// process that maps it.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key {
    /// For a futex in private memory, the process slot. For one in a shared mapping, an ID of the file or the anonymous
    /// memory behind the mapping.
    pub memory: u64,
    /// For a futex in private memory, its address. For one in a shared mapping, its offset in the mapped object.
    pub place: u64,
}

impl Key {
    /// The key of a wait that is not for a particular object.
    pub const NONE: Self = Self { memory: 0, place: 0 };

    /// Returns the key for waiting on the network socket with this real inode.
    pub const fn of_socket(inode: u64) -> Self {
        Self { memory: u64::MAX, place: inode }
    }
}

/// A simulated thread.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Thread {
    /// The scheduling state. Change it only through [`Schedule::set_state`](super::Schedule::set_state) or by starting
    /// a wait, because the scheduler indexes threads by their state.
    pub state: State,
    /// The slot of the thread's process.
    pub process: u32,
    /// The thread ID in the real kernel.
    pub tid: u32,
    /// The index of the signal stack on which the shim runs for this thread.
    pub stack: u32,
    /// Whether the last wait ended because its timeout expired.
    pub timed_out: bool,
    /// Whether a signal interrupted the last wait.
    pub interrupted: bool,
    /// The simulated time at which the current wait times out, or [`NEVER`].
    pub until_ns: u64,
    /// The event that ends the current wait before its timeout.
    pub wait: Wait,
    /// Until this simulated time, the thread is starved: it runs only if no other thread can.
    pub starved_until_ns: u64,
    /// The address that is cleared and woken as a futex when the thread exits (`clear_child_tid`), or zero.
    pub exit_word: u64,
    /// The address of the thread's robust futex list, or zero.
    pub robust_list: u64,
    /// The address, flags and size of the stack that the program set with `sigaltstack`.
    pub signal_stack: [u64; 3],
    /// The signal mask that the program set.
    pub blocked: u64,
    /// The set of pending signals that only this thread may take.
    pub pending: u64,
    /// The number of consecutive calls that failed or only queried state, without the thread blocking in between. The
    /// shim's `busy` module uses it to detect polling loops.
    pub idle_calls: u32,
}

impl Thread {
    /// Returns a new, runnable thread of the process in slot `process`. The caller assigns its ID and its stack.
    pub const fn ready(process: u32) -> Self {
        Self {
            state: State::Ready,
            process,
            tid: 0,
            stack: 0,
            timed_out: false,
            interrupted: false,
            until_ns: NEVER,
            wait: Wait::SLEEP,
            starved_until_ns: 0,
            exit_word: 0,
            robust_list: 0,
            signal_stack: [0, crate::abi::SS_DISABLE, 0],
            blocked: 0,
            pending: 0,
            idle_calls: 0,
        }
    }

    /// Returns whether the slot holds a thread that has not exited.
    pub(in crate::kernel) fn is_alive(&self) -> bool {
        !matches!(self.state, State::Free | State::Ended)
    }
}
