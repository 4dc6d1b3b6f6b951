//! Reports system calls that can fail even on a healthy machine, such as `write` or `connect`, and makes them fail.
//!
//! The shim reports such a call before it does any work for it. If the caller awaits that kind of call, the run stops
//! there, so that the caller can inject an error or another fault.

use super::{Cluster, HostId, ProgramId, file_names::FileNames};
use crate::kernel::failable::{CALL_NOTE_PREFIX, Failable, INODE_SUBJECT_PREFIX};

/// A system call that a program is about to make, and that the harness can make fail.
#[derive(Clone, Debug)]
pub struct CallAttempt {
    /// The program that makes the call.
    pub program: ProgramId,
    /// The kind of call, such as a write, a sync or an allocation.
    pub kind: Failable,
    /// The object of the call: the file's path, the allocation's size, or the port.
    pub subject: String,
}

impl CallAttempt {
    /// Whether a text entry in the shim's log announces a system call that the harness can make fail.
    pub(super) fn matches_note(note: &str) -> bool {
        note.starts_with(CALL_NOTE_PREFIX)
    }

    /// Parses the note with which the shim announces a call that can fail. After its prefix, one character gives the
    /// kind of call, and the rest is the subject. Returns `None` for any other note.
    pub(super) fn from_note(note: &str, program: ProgramId, file_names: &FileNames) -> Option<Self> {
        let (code, subject) = note.strip_prefix(CALL_NOTE_PREFIX)?.split_at_checked(1)?;
        let kind = *Failable::ALL.get(usize::from(code.as_bytes()[0].checked_sub(b'0')?))?;
        let inode = subject.strip_prefix(INODE_SUBJECT_PREFIX).and_then(|number| number.parse().ok());
        let subject = inode.map_or_else(|| subject.to_owned(), |inode| file_names.inode_path(inode));
        Some(Self { program, kind, subject })
    }
}

impl Cluster {
    /// Selects the system calls that [`Cluster::take_call_attempts`] reports, on the machines that [`Cluster::watch`]
    /// selected. Both arguments have a bit for each kind of [`Failable`] call.
    ///
    /// The calls in `awaited` are reported too. [`Cluster::go_on`] also returns right before each of them, so that the
    /// caller can make it fail.
    pub fn watch_calls(&mut self, reported: u16, awaited: u16) {
        let failable_calls = &mut self.memory.kernel().pace.failable_calls;
        failable_calls.reported_kinds = reported | awaited;
        failable_calls.awaited_kinds = awaited;
        failable_calls.waiting_tid = 0;
    }

    /// Returns the failable system calls that [`Cluster::watch_calls`] selected, since this was last called.
    pub fn take_call_attempts(&mut self) -> Vec<CallAttempt> {
        std::mem::take(&mut self.watch_reports.call_attempts)
    }

    /// Injects an error into the system call before which [`Cluster::go_on`] just stopped. `host` must be the machine
    /// that makes the call. Returns false if no thread is stopped before a call that [`Cluster::watch_calls`] awaits.
    pub fn fail_call(&mut self, host: HostId) -> bool {
        let will_fail = self.fail_call_untracked();
        if will_fail {
            self.hosts[host as usize].failed_call_ns = Some(self.now_ns());
        }
        will_fail
    }

    /// Injects an error as [`Cluster::fail_call`] does, but leaves [`Cluster::failed_call_ns`] unchanged.
    pub fn fail_call_untracked(&mut self) -> bool {
        self.memory.kernel().pace.failable_calls.fail_waiting_call()
    }

    /// Returns the last time that [`Cluster::fail_call`] made a system call fail on a machine.
    pub fn failed_call_ns(&self, host: HostId) -> Option<u64> {
        self.hosts[host as usize].failed_call_ns
    }
}
