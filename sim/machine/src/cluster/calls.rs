//! The calls that can fail, as events, and the failure of one.

use super::{Cluster, HostId, ProgramId};
use crate::kernel::failable::{CALL, Failable};

/// A program is about to make a call that can fail.
#[derive(Clone, Debug)]
#[doc(hidden)]
#[non_exhaustive]
pub struct Attempt {
    /// The program that the process belongs to.
    pub program: ProgramId,
    /// The kind of the call.
    pub kind: Failable,
    /// The path of the file, the size of the allocation, or the port.
    pub subject: String,
}

impl Attempt {
    pub(super) fn is_note(note: &str) -> bool {
        note.starts_with(CALL)
    }

    /// Reads the note of the shim.
    pub(super) fn of_note(note: &str, program: ProgramId) -> Option<Self> {
        let (digit, subject) = note.strip_prefix(CALL)?.split_at_checked(1)?;
        let kind = *Failable::ALL.get(digit.parse::<usize>().ok()?)?;
        Some(Self { program, kind, subject: subject.to_owned() })
    }
}

#[doc(hidden)]
impl Cluster {
    /// From now on, the hosts of [`Cluster::watch`] report the calls whose kinds are bits of `reported`.
    /// [`Cluster::go_on`] returns right before those of `awaited`.
    pub fn watch_calls(&mut self, reported: u16, awaited: u16) {
        let failing = &mut self.memory.kernel().pace.failing;
        (failing.reported, failing.awaited, failing.waiting) = (reported | awaited, awaited, 0);
    }

    /// The reported calls since the last time.
    pub fn take_attempts(&mut self) -> Vec<Attempt> {
        std::mem::take(&mut self.reported.attempts)
    }

    /// Lets the call of `host` fail before which [`Cluster::go_on`] has just returned. Returns false without one.
    pub fn fail_call(&mut self, host: HostId) -> bool {
        let fails = self.memory.kernel().pace.failing.fail();
        if fails {
            self.hosts[host as usize].failed_call_ns = Some(self.now_ns());
        }
        fails
    }

    /// The last time at which [`Cluster::fail_call`] let a call of a host fail.
    pub fn failed_call_ns(&self, host: HostId) -> Option<u64> {
        self.hosts[host as usize].failed_call_ns
    }
}
