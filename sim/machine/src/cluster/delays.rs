//! Simulates a busy machine by delaying threads after system calls, and reports the delays that occurred.
//!
//! The kernel model picks the delays. For stalls between instructions, see `stalls`.

use super::{Cluster, HostId};
use crate::kernel::delays::{self, DELAYED};

/// A period during which a thread was kept from running after it finished a system call, while other threads ran.
#[derive(Clone, Debug)]
pub struct Delay {
    /// The machine that the thread runs on.
    pub host: HostId,
    /// The simulated time at which the delay began.
    pub at_ns: u64,
    /// The length of the delay.
    pub lasting_ns: u64,
    /// The name of the system call, or `pthread_mutex_unlock`.
    pub call: &'static str,
    /// The name of the thread, which is usually that of its executable.
    pub thread: String,
}

impl Delay {
    /// Parses the text with which the shim reports a delay in its log. Returns `None` if `note` reports anything else.
    pub(super) fn from_note(note: &str, host: HostId, at_ns: u64) -> Option<Self> {
        let mut fields = note.strip_prefix(DELAYED)?.splitn(3, ' ');
        let call = delays::name(fields.next()?.parse().ok()?);
        let lasting_ns = fields.next()?.parse().ok()?;
        let thread = fields.next()?.to_owned();
        Some(Self { host, at_ns, lasting_ns, call, thread })
    }
}

impl Cluster {
    /// From now on, selects some threads and delays them after system calls, by up to `longest_ns`.
    ///
    /// `percent` is the chance of a delay at a selected thread's first call of each kind. `part` selects a subset of
    /// the delays, for bisection: 1 means all of them, and `2 * n` and `2 * n + 1` are the two halves of part `n`.
    pub fn set_delays(&mut self, longest_ns: u64, percent: u64, part: u64) {
        let delays = self.memory.delays();
        delays.longest_ns = longest_ns;
        delays.percent = percent;
        delays.part = part;
    }

    /// Makes the chance of delays start afresh with each case of a test. Unless `turn_seed` is zero, cases also start
    /// just before a full second.
    pub fn follow_cases(&mut self, turn_seed: u64) {
        let cases = &mut self.memory.delays().cases;
        cases.are_followed = true;
        cases.turn_seed = turn_seed;
    }

    /// Notes that a test's output shows the start or the end of a case at `at_ns`.
    pub fn add_case_boundary(&mut self, at_ns: u64) {
        self.memory.delays().cases.add_boundary(at_ns);
    }

    /// From now on, treats each TAP result that a process writes to a pipe or a file as the end of a case.
    pub fn follow_tap_writes(&mut self) {
        self.memory.delays().cases.has_tap_writes = true;
    }

    /// Returns the simulated time at which the latest test case started or will start, or zero if none was seen.
    pub fn last_case_start_ns(&mut self) -> u64 {
        let cases = &self.memory.delays().cases;
        cases.last_start_ns.max(cases.delayed_start_ns)
    }

    /// Returns the simulated times at which the first test cases started.
    pub fn case_starts_ns(&mut self) -> Vec<u64> {
        self.memory.delays().cases.starts_ns().to_vec()
    }

    /// Restricts delays to the first `hosts` machines. With `switches`, the scheduler may also switch threads there at
    /// each wake-up and each mutex unlock. Call it before the first program starts.
    pub fn disturb_only(&mut self, hosts: usize, switches: bool) {
        let delays = self.memory.delays();
        delays.spared_hosts = u64::MAX.unbounded_shl(hosts as u32);
        delays.switches = switches;
    }

    /// Removes and returns the delays that began at or before `until_ns`.
    pub fn take_delays(&mut self, until_ns: u64) -> Vec<Delay> {
        let count = self.delays.partition_point(|delay| delay.at_ns <= until_ns);
        self.delays.drain(..count).collect()
    }
}
