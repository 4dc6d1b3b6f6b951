//! Answers the system calls of the program. `table` has a row for each call, and the other modules have the handlers.
//!
//! The machine does not guess what a call without a handler would do: a guess could make a bug that does not exist, and
//! the real call could change something outside of the run.

use core::fmt;

use crate::{
    delays,
    kernel::{call, record::Kind, trace::Entry},
    prelude::*,
    spins, stalls,
};

/// Makes [`CALLS`], [`FAST`], [`LOOKS`] and `dispatch` of the table.
macro_rules! calls {
    (
        answered { $($name:ident => $handler:path, $support:expr $(, $mark:ident)*;)* }
        refused { $($($refused:ident)+ => $errno:ident, $reason:literal;)* }
        missing { $($missing:ident)* }
    ) => {
        use super::{Support::*, *};
        use crate::arguments::Handler;

        /// All system calls of Linux, and how far the machine supports them.
        pub static CALLS: &[Call] = &[
            $(Call { number: $name, support: $support },)*
            $($(Call { number: $refused, support: Refused(stringify!($errno), $reason) },)+)*
            $(Call { number: $missing, support: Missing },)*
        ];

        pub(super) const MARKS: &[(usize, Mark)] = &[$($(($name, Mark::$mark),)*)*];

        #[deny(unreachable_patterns)]
        #[allow(non_upper_case_globals)]
        pub(super) fn dispatch(task: &mut Task) -> Result {
            match task.number() {
                $($name => $handler.answer(task),)*
                $($($refused)|+ => Err($errno),)*
                _ => missing(task, ENOSYS),
            }
        }
    };
}

pub mod aio;
mod attributes;
mod children;
mod copies;
mod descriptors;
mod failures;
mod files;
mod folders;
mod futex;
mod libraries;
pub mod limits;
pub mod lookups;
pub mod maps;
pub mod net;
mod open_files;
mod opens;
mod overlays;
mod polls;
mod proc;
mod reads;
mod rights;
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

/// A system call.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Call {
    /// Its number.
    pub number: usize,
    /// How far the machine supports it.
    pub support: Support,
}

impl Call {
    /// Its name in the manual.
    pub fn name(&self) -> &'static str {
        call::name(self.number)
    }
}

/// How far the machine supports a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Support {
    /// As Linux does.
    Full,
    /// With the difference that the note describes.
    Partly(&'static str),
    /// It always fails with this error, for this reason. That happens on real systems, too.
    Refused(&'static str, &'static str),
    /// The machine does not have it. In a cluster, it fails with `ENOSYS`, and the report names it. On a single
    /// machine, it ends the run.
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

/// Further properties of a call in the table.
#[derive(Clone, Copy)]
enum Mark {
    /// It is frequent, and needs no register but its arguments. So it may come by a jump; see `patches`.
    Fast,
    /// It changes nothing, so a thread that repeats it may wait for something; see `spins`.
    Looks,
    /// It concerns only the threads or the memory of its process, so it does not show that the process gets anywhere.
    Inward,
}

/// The numbers of all calls are below this one.
pub const NUMBERS: usize = 512;

/// A set of calls, with one bit for each.
#[repr(transparent)]
pub struct Set([u64; NUMBERS / 64]);

pub static FAST: Set = Set::marked(Mark::Fast);
pub static LOOKS: Set = Set::marked(Mark::Looks);
pub static INWARD: Set = Set::marked(Mark::Inward);

impl Set {
    const fn marked(wanted: Mark) -> Self {
        let (mut bits, mut rest) = ([0; NUMBERS / 64], table::MARKS);
        while let [(number, mark), others @ ..] = rest {
            bits[*number / 64] |= ((*mark as u8 == wanted as u8) as u64) << (*number % 64);
            rest = others;
        }
        Self(bits)
    }

    pub fn has(&self, number: usize) -> bool {
        self.0.get(number / 64).is_some_and(|bits| bits >> (number % 64) & 1 != 0)
    }
}

/// Answers a call of the program. Returns the value for its register.
pub fn answer(task: &mut Task) -> usize {
    spins::stop(task);
    let own = frames::running(task);
    (own.reads, own.counts) = (0, 0);
    task.kernel.begin_call();
    waits::prepare(task);
    let (settings, schedule) = (&task.kernel.settings, &task.kernel.schedule);
    if schedule.calls > settings.calls_max || schedule.now_ns > settings.until_ns {
        turn::stop(task, End::TooLong, [0; 3]);
    }
    if task.lookups.began_ns != 0 {
        lookups::note_call(task);
    }
    if stalls::are_on(task) {
        stalls::before_call(task);
    }
    let failure = if task.kernel.pace.failing.is_active() { failures::intercept(task) } else { None };
    let result = match failure.unwrap_or_else(|| table::dispatch(task)) {
        Err(ENOENT) if task.kernel.settings.cluster => libraries::retry(task),
        result => result,
    };
    match result {
        Err(EMFILE) => open_files::notice_limit(task),
        Err(error @ (EXDEV | EROFS | EBUSY | ENETUNREACH)) => note_isolation(task, error),
        _ => {}
    }
    if task.schedule().watches_files {
        task.schedule().changed();
    }
    let (thread, digest) = (task.schedule().holder as u16, task.now_ns() as u32);
    let entry = Entry { call: task.number() as u16, thread, digest, result: result.word() as i64 };
    if let Some(free) = task.calls.get_mut(task.kernel.trace.add(entry)) {
        *free = entry;
    }
    if task.transcript.is_wanted {
        witness::transcribe(task, result);
    }
    spins::notice_call(task, result);
    record::report(task);
    if task.delays.longest_ns != 0 || task.delays.switches {
        delays::after_call(task, result);
    }
    if task.schedule().preempts() {
        turn::pass(task);
    }
    if stalls::are_on(task) {
        stalls::after_call(task);
    }
    delivery::deliver(task);
    result.word()
}

/// Notes an error that a test may get only because it is isolated from the real host.
fn note_isolation(task: &mut Task, error: Errno) {
    let host = task.schedule().host();
    task.outside.test.note_error(host, Result::<()>::Err(error).word().wrapping_neg() as u32);
}

/// Makes another call as a part of this one.
///
/// # Safety
///
/// As for [`Task::replace_call`].
unsafe fn perform(task: &mut Task, number: usize, arguments: [usize; 6]) -> Result {
    // SAFETY: the caller promises it.
    let before = unsafe { task.replace_call((number, arguments)) };
    let result = table::dispatch(task);
    // SAFETY: the task had this call before.
    unsafe { task.replace_call(before) };
    result
}

/// The handler of calls that the real kernel answers. They must not wait, change the disk, or tell about the real
/// computer.
fn forward(task: &mut Task) -> Result {
    task.forward()
}

/// The handler of calls that succeed without an effect.
fn ignore(_: &mut Task) -> Result<()> {
    Ok(())
}

/// The machine does not have the call, or this form of it; see [`Support::Missing`].
fn missing(task: &mut Task, error: Errno) -> Result {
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
        // Linux leaves a gap, so that newer calls have the same number on all processors.
        let all = (__NR_read..=__NR_rseq).chain(__NR_pidfd_send_signal..=numbers[numbers.len() - 1]);
        assert_eq!(numbers, all.collect::<Vec<_>>());
    }

    #[test]
    fn a_mark_puts_a_call_into_one_set() {
        let marks = |number| (FAST.has(number), LOOKS.has(number));
        let found = [__NR_read, __NR_epoll_pwait2, __NR_poll, __NR_clone, usize::MAX].map(marks);
        assert_eq!(found, [(true, false), (false, true), (true, true), (false, false), (false, false)]);
    }
}
