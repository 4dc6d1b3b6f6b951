//! Counts the exits that a node's `restart` key allows, and how long the server ran before them.
//!
//! At the end of a run, such a server must stay up for longer than it did before any of these exits, to show that it is
//! not in a crash loop. This applies whatever the exit status was, because a pipe or a wrapper script can hide it. The
//! exception is a *repeated job*: a program without a port that exits with status 0, and did not begin to do so only
//! because of the faults.

use harness::plan::Nanos;

use super::Servers;

/// The tolerance for recognising a job that exits and is restarted again and again: its run times may vary by one part
/// in this many.
const JOB_JITTER_DIVISOR: u64 = 10;

/// The exits of one node's server that were tolerated, and after which its `restart` policy started it again.
#[derive(Default)]
pub struct AllowedExits {
    /// The simulated time at which the server started for the first time.
    first_start_ns: Option<u64>,
    /// The exits with any status, except for those that ended a run of a repeated job.
    server_exits: ExitStats,
    /// The exits with a status other than 0.
    failures: ExitStats,
    /// Whether the program exited like a job before the first fault, which shows that it is one.
    is_known_job: bool,
    /// Whether the latest exit ended a run of a repeated job.
    last_was_job: bool,
}

/// A number of server exits, and the longest time that the server ran before one of them.
#[derive(Default)]
struct ExitStats {
    count: u32,
    longest_uptime: Nanos,
}

impl ExitStats {
    fn add(&mut self, uptime: Nanos) {
        self.count += 1;
        self.longest_uptime = self.longest_uptime.max(uptime);
    }
}

impl AllowedExits {
    /// Notes that the server starts. Only the time of its first start is kept.
    pub fn note_start(&mut self, now_ns: u64) {
        self.first_start_ns.get_or_insert(now_ns);
    }

    /// Counts an exit after the server ran for `uptime`, unless the program is a job that normally exits and is
    /// restarted again and again. `looks_like_job` says that the status was 0, the log names no error, and the program
    /// never listened on a port.
    pub fn note_exit(&mut self, uptime: Nanos, looks_like_job: bool, first_fault_ns: Option<u64>) {
        self.is_known_job |= looks_like_job && first_fault_ns.is_none();

        // Before the first fault, the program may have stayed up for longer than it did this time. In that case the
        // faults caused this exit, and it is not the normal end of a job.
        let fault_free_ns = first_fault_ns.unwrap_or(0).saturating_sub(self.first_start_ns.unwrap_or(0));
        let may_be_natural_end = uptime.0 + uptime.0 / JOB_JITTER_DIVISOR >= fault_free_ns;

        self.last_was_job = looks_like_job && (self.is_known_job || may_be_natural_end);
        if !self.last_was_job {
            self.server_exits.add(uptime);
        }
    }

    /// Counts an exit with a status other than 0, after the server ran for `uptime`.
    pub fn note_failure(&mut self, uptime: Nanos) {
        self.failures.add(uptime);
    }
}

impl Servers {
    /// Returns how often the node's server exited with any status and was restarted by its `restart` policy, and the
    /// longest time that it ran before such an exit. The normal exits of a repeated job do not count.
    pub fn allowed_exits(&self, node: usize) -> (u32, Nanos) {
        let stats = &self.by_node[node].allowed_exits.server_exits;
        (stats.count, stats.longest_uptime)
    }

    /// Returns how often the node's server exited with a status other than 0 and was restarted by its `restart` policy,
    /// and the longest time that it ran before such an exit.
    pub fn allowed_failures(&self, node: usize) -> (u32, Nanos) {
        let stats = &self.by_node[node].allowed_exits.failures;
        (stats.count, stats.longest_uptime)
    }

    /// Whether the latest exit of the node's program looked like the normal end of a job that `restart` runs again and
    /// again. Such a program need not stay up.
    pub fn is_repeated_job(&self, node: usize) -> bool {
        self.by_node[node].allowed_exits.last_was_job
    }
}
