//! Reports system calls that can fail to the harness, and injects a failure if a plan step asks for one.
//!
//! This happens before the call's handler runs. A call that is made to fail returns an error that Linux could return in
//! the same situation. It has no effect, except that a sync drops unsynced data, and that a write may be short.
//!
//! | module | contents |
//! |---|---|
//! | `candidates` | the kind, the subject and the failure of each call |
//! | `preconditions` | excludes the calls that Linux ends before they could fail |
//! | `arguments` | typed access to the raw arguments |

#![allow(non_upper_case_globals, reason = "Linux calls its numbers `__NR_read`")]

mod arguments;
mod candidates;
mod preconditions;

use self::candidates::{Candidate, classify_call, is_ip_family};
use super::syncs;
use crate::{
    kernel::{
        failable::{CALL_NOTE_PREFIX, FAILED_SYNC_NOTE_PREFIX, Failable, FallbackWindow, FullFile},
        record::Kind,
    },
    prelude::*,
};

/// After an injected allocation failure, further allocations within this many system calls of the same thread also
/// fail. Otherwise `malloc` would hide the failure by switching between `mmap` and `brk`.
const ALLOCATION_FALLBACK_CALLS: u32 = 12;

/// After an injected name lookup failure, further lookups and new IP sockets within this many system calls of the same
/// thread also fail. Otherwise the resolver would hide the failure by asking the name server.
const LOOKUP_FALLBACK_CALLS: u32 = 48;

/// The simulated time after an injected failure during which a library's fallbacks also fail.
const FALLBACK_WINDOW_NS: u64 = 10_000_000;

/// The way in which a system call is made to fail.
#[derive(Clone, Copy)]
enum Failure {
    /// The call only returns this result. It is an error, except that `brk` returns the old heap end.
    Returns(Result),
    /// The sync returns `EIO`, and the file's unsynced data never reaches the disk.
    DropsWrites { inode: u64, fd: Fd },
    /// The write stops at the file offset `end`, and the attempt to write the rest returns `ENOSPC`.
    FillsDisk { inode: u64, end: u64 },
}

impl Failure {
    /// Applies the failure's effects. Returns the call's result, or `None` if its handler must still run.
    fn inject(self, task: &mut Task) -> Option<Result> {
        match self {
            Self::Returns(result) => Some(result),
            // The program could rescue the data by storing the same bytes again, which the shim cannot see.
            Self::DropsWrites { inode, .. } if task.files.was_mapped_writable(inode) => Some(Err(EIO)),
            Self::DropsWrites { inode, fd } => {
                let mut note = [0; 48];
                let number = real::format(&mut note, format_args!("{inode}")).to_bytes();
                record::push(task, Kind::Note, record::NO_FIELDS, &[FAILED_SYNC_NOTE_PREFIX.as_bytes(), number]);
                syncs::count_failed_sync(task, inode, fd);
                Some(Err(EIO))
            }
            Self::FillsDisk { inode, end } => {
                let pid = task.process().pid;
                task.kernel.pace.failable_calls.full_file = Some(FullFile { inode, end, pid });
                None
            }
        }
    }
}

/// Reports the current system call to the harness before it runs, if it is of a kind that can fail and that the harness
/// asked about. If a plan step is waiting for such a call, the harness runs at once, and may make the call fail or
/// suspend the thread.
///
/// Returns the result to inject, or `None` if the call should run normally.
#[inline(never)]
pub fn intercept(task: &mut Task) -> Option<Result> {
    if let Some(failure) = fail_fallback(task) {
        return Some(failure);
    }

    let pace = &task.kernel.pace;
    if pace.watched_hosts >> task.kernel.schedule.host() & 1 == 0 {
        return None;
    }
    let mut watched_kinds = pace.failable_calls.reported_kinds;
    // Neither the dynamic loader nor a wrapper shell survives a failed allocation. Unlike the server, they have no
    // socket yet, so only processes with a socket are eligible.
    if !task.process().uses_network {
        watched_kinds &= !Failable::Allocate.bit();
    }

    let mut buffer = [0; 2 * PATH_MAX];
    let Candidate { kind, subject, failure } = classify_call(task, watched_kinds, &mut buffer)?;
    record::push_without_mmap_check(
        task,
        Kind::Note,
        record::NO_FIELDS,
        &[CALL_NOTE_PREFIX.as_bytes(), &[b'0' + kind as u8], subject],
    );
    if task.kernel.pace.failable_calls.awaited_kinds & kind.bit() == 0 {
        return None;
    }

    // Let the harness decide what happens to the call.
    let tid = task.thread().tid;
    task.kernel.pace.failable_calls.waiting_tid = tid;
    let held_until_ns = record::yield_to_harness(task);

    let end_ns = task.now_ns() + FALLBACK_WINDOW_NS;
    let failable_calls = &mut task.kernel.pace.failable_calls;
    let must_fail = failable_calls.failing_tid == tid;
    if must_fail {
        failable_calls.failing_tid = 0;
        failable_calls.fallback_window = match kind {
            Failable::Allocate => Some(FallbackWindow { tid, kind, calls_left: ALLOCATION_FALLBACK_CALLS, end_ns }),
            Failable::Lookup => Some(FallbackWindow { tid, kind, calls_left: LOOKUP_FALLBACK_CALLS, end_ns }),
            _ => None,
        };
    }
    waits::until_hold_ends(task, held_until_ns);
    if must_fail { failure.inject(task) } else { None }
}

/// Returns a failure to inject if the current call is a library's attempt to work around an allocation or a name lookup
/// that was just made to fail. Every call of the affected thread counts towards the limit on such attempts.
fn fail_fallback(task: &mut Task) -> Option<Result> {
    let tid = task.thread().tid;
    let now_ns = task.now_ns();
    let failable_calls = &mut task.kernel.pace.failable_calls;
    if failable_calls.fallback_window.is_some_and(|window| now_ns > window.end_ns) {
        failable_calls.fallback_window = None;
    }
    let window = failable_calls.fallback_window.filter(|window| window.tid == tid)?;
    let calls_left = window.calls_left - 1;
    failable_calls.fallback_window = if calls_left > 0 { Some(FallbackWindow { calls_left, ..window }) } else { None };

    let [family, ..] = task.arguments();
    match window.kind {
        // The resolver is about to query the name server.
        Failable::Lookup if task.number() == __NR_socket && is_ip_family(family as u16) => Some(Err(ENFILE)),
        kind => classify_call(task, kind.bit(), &mut [0; 2 * PATH_MAX])?.failure.inject(task),
    }
}
