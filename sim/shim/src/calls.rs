//! Handles the program's system calls.
//!
//! `table` maps each call to its handler, and the other modules contain the handlers, grouped by family. A handler is
//! named after its system call. It takes the [`Task`], followed by the arguments in man page order, and may omit
//! trailing arguments that only the real kernel needs.
//!
//! The shim never guesses what a call without a handler should do. A wrong guess could show a bug that does not exist,
//! and forwarding the call to the real kernel could change something outside the run.
//!
//! The handlers' comments use these terms:
//!
//! | term | meaning |
//! |---|---|
//! | machine | a simulated computer, which identifiers call `host`; in prose, *the host* is the real computer |
//! | real | belonging to the host's kernel, as in a real call, a real inode or a real socket |
//! | the model | the simulated kernel's state, which all processes share; see [`crate::kernel`] |
//! | the record | the log of file operations and output, from which the harness decides what a power loss keeps |
//! | the turn | the right to run, held by one thread at a time; a real call that blocked would stop the whole run |
//! | slot | an index into one of the fixed-size tables of threads, processes, sockets or timers |

use core::fmt;

use crate::{
    busy, cases, counter, delays,
    kernel::{call, record::Kind, trace::Entry},
    prelude::*,
    stalls,
};

/// Expands the system call table in `table.rs` into [`CALLS`], the list `TAGS` and the function `dispatch`.
macro_rules! calls {
    (
        answered { $($name:ident => $handler:path, $support:expr $(, $tag:ident)*;)* }
        refused { $($($refused:ident)+ => $errno:ident, $reason:literal;)* }
        missing { $($missing:ident)* }
    ) => {
        use super::{Support::*, *};
        use crate::arguments::Handler;

        /// Every Linux system call, and how fully the simulated machine supports it.
        pub static CALLS: &[Call] = &[
            $(Call { number: $name, support: $support },)*
            $($(Call { number: $refused, support: Refused(stringify!($errno), $reason) },)+)*
            $(Call { number: $missing, support: Missing },)*
        ];

        /// One pair of call number and tag for each tag in the table.
        pub(super) const TAGS: &[(usize, Tag)] = &[$($(($name, Tag::$tag),)*)*];

        /// Runs the handler for the task's current system call.
        #[deny(unreachable_patterns)]
        #[allow(non_upper_case_globals)]
        pub(super) fn dispatch(task: &mut Task) -> Result {
            path_only::check_call(task)?;
            match task.number() {
                $($name => $handler.answer(task),)*
                $($($refused)|+ => refuse(task, $errno),)*
                _ => refuse(task, ENOSYS).or_else(|error| report_missing(task, error)),
            }
        }
    };
}

pub mod aio;
mod attributes;
mod capabilities;
mod children;
mod descriptors;
mod direct_io;
mod directories;
mod event_reads;
mod failures;
mod file_copies;
mod files;
mod futex;
mod large_maps;
mod libraries;
pub mod limits;
pub mod lookups;
pub mod maps;
pub mod net;
mod open_files;
mod opens;
mod overlays;
mod path_only;
mod permissions;
mod polls;
mod proc;
mod reads;
pub mod shared;
mod signals;
mod sockets;
mod space;
mod stat;
mod statfs;
mod syncs;
pub mod system;
mod table;
mod threads;
pub mod time;
pub mod timers;
mod unix;
mod users;
mod writes;

pub use table::CALLS;

/// A Linux system call, and its level of support on the simulated machine.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// The system call number on x86-64.
    pub number: usize,
    /// How fully the simulated machine supports the call.
    pub support: Support,
}

impl Call {
    /// Returns the name of the system call, such as `openat`.
    pub fn name(&self) -> &'static str {
        call::name(self.number)
    }
}

/// How fully the simulated machine supports a system call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    /// The call behaves as it does on Linux.
    Full,
    /// The call works, but differs from Linux in the way that the string describes.
    Partly(&'static str),
    /// The call always fails, as it does on some real systems. The strings are the name of the error and the reason.
    Refused(&'static str, &'static str),
    /// The call is not implemented. In a cluster, it fails with `ENOSYS`, and the report names it. On a single machine,
    /// it ends the run.
    Missing,
}

impl fmt::Display for Support {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Full => f.write_str("Supported."),
            Self::Partly(note) => write!(f, "Partly supported: {note}."),
            Self::Refused(error, reason) => write!(f, "Refused with {error}: {reason}."),
            Self::Missing => f.write_str("Missing: it fails with ENOSYS in a cluster, and ends the test of a library."),
        }
    }
}

/// A property that the system call table can attach to a call. Other modules look it up through a [`CallSet`].
#[derive(Clone, Copy)]
enum Tag {
    /// The call is frequent, and its handler needs no registers except the arguments. `patches` may therefore rewrite
    /// the call site to jump straight into the shim, which avoids the cost of a signal.
    Fast,
    /// The call does not count as progress, typically because it only queries state. `busy` assumes that a thread
    /// that keeps repeating such calls is waiting for something.
    Query,
    /// The call affects only the threads or the memory of its own process. `busy` ignores it when it decides whether
    /// the process is making progress.
    Local,
    /// The first argument is a descriptor, and Linux refuses one that was opened with `O_PATH`; see `path_only`.
    OpenFile,
}

/// An exclusive upper bound on system call numbers, for sizing tables that are indexed by them.
pub const SYSCALL_NUMBER_LIMIT: usize = 512;

/// A set of system calls, with one bit per call number. Assembly code in `patches` reads the bits directly.
#[repr(transparent)]
pub struct CallSet([u64; SYSCALL_NUMBER_LIMIT / 64]);

/// The frequent system calls that may enter the shim by a patched jump instead of a signal; see [`Tag::Fast`].
pub static FAST: CallSet = CallSet::with_tag(Tag::Fast);

/// The system calls, such as `poll`, that a waiting thread may repeat without making progress; see [`Tag::Query`].
pub static QUERIES: CallSet = CallSet::with_tag(Tag::Query);

/// The system calls, such as `futex` and `mmap`, that affect only the caller's own process; see [`Tag::Local`].
pub static PROCESS_LOCAL: CallSet = CallSet::with_tag(Tag::Local);

impl CallSet {
    /// Collects the calls that carry the tag `wanted` in the system call table.
    const fn with_tag(wanted: Tag) -> Self {
        let mut bits = [0; SYSCALL_NUMBER_LIMIT / 64];
        let mut remaining = table::TAGS;
        while let [(number, tag), rest @ ..] = remaining {
            if *tag as u8 == wanted as u8 {
                bits[*number / 64] |= 1 << (*number % 64);
            }
            remaining = rest;
        }
        Self(bits)
    }

    /// Returns whether the system call with this number is in the set.
    pub fn contains(&self, number: usize) -> bool {
        self.0.get(number / 64).is_some_and(|bits| bits >> (number % 64) & 1 != 0)
    }
}

/// Handles one system call of the program, and returns the value for `rax`.
///
/// Besides running the handler, this does the work that all calls share. It advances simulated time, injects failures,
/// traces the call, lets other threads run, and delivers pending signals.
pub fn handle_syscall(task: &mut Task) -> usize {
    // A system call ends any single step, also one that the program asked for.
    task.context().registers.eflags &= !TRAP_FLAG;
    counter::before_call(task);
    let thread_state = frames::thread_state(task);
    thread_state.clock_reads_since_syscall = 0;
    thread_state.cpu_reads_since_syscall = 0;
    task.kernel.begin_call();
    waits::refresh_descriptors(task);

    let settings = &task.kernel.settings;
    let schedule = &task.kernel.schedule;
    if schedule.calls > settings.calls_max || schedule.now_ns > settings.until_ns {
        turn::end_run(task, End::TooLong, turn::NO_DETAILS);
    }
    if task.lookups.began_ns != 0 {
        lookups::note_call(task);
    }
    if stalls::are_enabled(task) {
        stalls::before_call(task);
    }

    let injected_failure = if task.kernel.pace.failable_calls.is_active() { failures::intercept(task) } else { None };
    let result = match injected_failure.unwrap_or_else(|| table::dispatch(task)) {
        Err(ENOENT) if task.kernel.settings.cluster => libraries::retry_with_added_library(task),
        result => result,
    };
    counter::after_handler(task, result);
    match result {
        Err(EMFILE) => open_files::end_run_if_real_limit_hit(task),
        Err(error @ (EXDEV | EROFS | EBUSY | ENETUNREACH)) => note_isolation_error(task, error),
        _ => {}
    }
    if task.schedule().watches_files {
        // The call may have queued an inotify event.
        task.schedule().changed();
    }

    add_to_trace(task, result);
    if task.transcript.is_wanted {
        call_log::transcribe(task, result);
    }

    // Each of the remaining steps may let other threads or the harness run.
    busy::after_call(task, result);
    record::report_if_watched(task);
    cases::after_call(task, result);
    if task.delays.longest_ns != 0 || task.delays.switches {
        delays::after_call(task, result);
    }
    if task.schedule().preempts() {
        turn::pass(task);
    }
    if stalls::are_enabled(task) {
        stalls::after_call(task);
    }
    counter::grant_ticks(task);
    delivery::deliver(task);
    result.word()
}

/// Adds the finished system call and its result to the trace, which is used to check that two runs are identical.
fn add_to_trace(task: &mut Task, result: Result) {
    let thread = task.schedule().holder as u16;
    let digest = task.now_ns() as u32;
    let entry = Entry { call: task.number() as u16, thread, digest, result: result.word() as i64 };
    if let Some(slot) = task.calls.get_mut(task.kernel.trace.add(entry)) {
        *slot = entry;
    }
}

/// Notes an error, such as `EROFS`, that may have occurred only because `reenact test` isolates the test from the host.
/// The harness reads these errors to explain a failure. Errors on other machines are ignored.
fn note_isolation_error(task: &mut Task, error: Errno) {
    let host = task.schedule().host();
    task.outside.test.note_isolation_error(host, error.0.into());
}

/// Runs the handler of another system call as a step of the current one, as `sendfile` does for its reads and writes.
///
/// The nested call skips the shared work of a call, so it is not counted or traced separately.
///
/// # Safety
///
/// Each address in `arguments` must come from the program or from [`lend`], because handlers trust their arguments.
unsafe fn nested_call(task: &mut Task, number: usize, arguments: [usize; 6]) -> Result {
    // SAFETY: the caller guarantees that the addresses are valid arguments.
    let outer_call = unsafe { task.replace_call((number, arguments)) };
    let result = table::dispatch(task);
    // SAFETY: this restores the arguments that the task had before.
    unsafe { task.replace_call(outer_call) };
    result
}

/// The handler for calls that the real kernel can execute unchanged. Such a call must not block, modify the simulated
/// disk, or reveal anything about the host.
fn forward(task: &mut Task) -> Result {
    task.forward()
}

/// The handler for calls that return 0 and do nothing.
fn ignore(_: &mut Task) -> Result<()> {
    Ok(())
}

/// Fails the call with `error`, and notes that for the summary, unless a container would refuse it too.
fn refuse(task: &mut Task, error: Errno) -> Result {
    let number = task.number();
    // glibc tries `rseq` in every thread.
    if error != EPERM && number != __NR_rseq {
        task.schedule().refusals.add_call(number);
    }
    Err(error)
}

/// Handles a system call, or a form of one, that the shim does not implement; see [`Support::Missing`].
///
/// If the run tolerates such calls (`Settings::lenient`), as a cluster does, the call is reported to the harness and
/// fails with `error`. Otherwise the run ends.
fn report_missing(task: &mut Task, error: Errno) -> Result {
    let [first, second, ..] = task.arguments();
    if !task.kernel.settings.lenient {
        turn::unsupported(task, [first, second]);
    }
    record::push(task, Kind::Missing, [task.number(), first, second].map(|word| word as u64), &[]);
    Err(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_one_row_for_each_number() {
        let mut numbers: Vec<usize> = CALLS.iter().map(|call| call.number).collect();
        numbers.sort_unstable();
        // Linux leaves a gap, so that newer calls have the same number on all architectures.
        let expected = (__NR_read..=__NR_rseq).chain(__NR_pidfd_send_signal..=numbers[numbers.len() - 1]);
        assert_eq!(numbers, expected.collect::<Vec<_>>());
    }

    #[test]
    fn a_call_is_in_the_sets_of_its_tags() {
        let tags = |number| (FAST.contains(number), QUERIES.contains(number));
        let found = [__NR_read, __NR_epoll_pwait2, __NR_poll, __NR_clone, usize::MAX].map(tags);
        assert_eq!(found, [(true, false), (false, true), (true, true), (false, false), (false, false)]);
    }
}
