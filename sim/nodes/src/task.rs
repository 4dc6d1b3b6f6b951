//! Tracks which task of which process runs on a simulation's thread.
//!
//! Refused calls, log lines, the clocks of `std` and the heap depend on that. A task of `env` announces its polls
//! itself. A task that madsim-tokio spawns has no such wrapper, so [`spans`] sees its polls, and [`kills`] its panics.

pub(crate) mod kills;
pub(crate) mod spans;

use std::{
    cell::Cell,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use crate::{clock::std_time, entropy::sdk, panics, process::ProcessId};

thread_local! {
    static POLLED: Cell<Option<TaskId>> = const { Cell::new(None) };
    /// Whether the polled task runs its own code, and has not called a checker, the trace or the log.
    static IN_PROCESS: Cell<bool> = const { Cell::new(false) };
    static LAST: Cell<Option<TaskId>> = const { Cell::new(None) };
}

/// The number of polls so far. Another thread reads it to see whether a run is stuck.
static POLLS: AtomicU64 = AtomicU64::new(0);

/// A task of a process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TaskId {
    pub(crate) process: ProcessId,
    pub(crate) incarnation: u32,
    /// Empty for a task without a name.
    pub(crate) name: &'static str,
}

/// Begins a poll of a task, or its drop.
#[inline]
pub(crate) fn enter(task: TaskId) {
    POLLS.store(POLLS.load(Relaxed) + 1, Relaxed);
    POLLED.set(Some(task));
    LAST.set(Some(task));
    IN_PROCESS.set(true);
    panics::forget_first();
    std_time::show(task.process);
}

/// Ends the poll.
#[inline]
pub(crate) fn leave() {
    let polled = POLLED.take();
    IN_PROCESS.set(false);
    std_time::show(ProcessId::SIMULATOR);
    if let Some(task) = polled {
        sdk::collect(task.process);
    }
}

/// The task that is being polled.
#[inline]
pub(crate) fn polled() -> Option<TaskId> {
    POLLED.get()
}

/// The task that was polled last, which may still run.
pub(crate) fn last() -> Option<TaskId> {
    LAST.get()
}

pub(crate) fn polls() -> u64 {
    POLLS.load(Relaxed)
}

#[inline]
pub(crate) fn is_in_process() -> bool {
    IN_PROCESS.get()
}

/// Runs code that observes a process. Its allocations depend on the run's options, so they use the ordinary heap.
#[inline]
pub(crate) fn outside_process<T>(observe: impl FnOnce() -> T) -> T {
    struct Restore(bool);

    impl Drop for Restore {
        #[inline]
        fn drop(&mut self) {
            IN_PROCESS.set(self.0);
        }
    }

    let _restore = Restore(IN_PROCESS.replace(false));
    observe()
}
