//! Notices when a thread is killed during a long computation, which may have been an endless loop.
//!
//! With the jump counter, it takes half a simulated minute to recognise such a loop, so a fault often comes first. A
//! control run then abandons the plan before the kill, and waits for the computation instead.

use std::collections::BTreeMap;

use harness::plan::Nanos;

use crate::run::state::{RunState, Stop};

/// A thread that has computed for this long without a system call may be in an endless loop.
pub const SUSPECT_AFTER: Nanos = Nanos::millis(100);

/// Tracks the killed computations. It identifies points in a run by the number of the event loop's *poll*, because
/// several polls can have the same simulated time.
#[derive(Default)]
pub struct Computations {
    /// The number of polls so far.
    polls: u64,
    /// The total simulated time of the killed computations at the last poll.
    killed_ns: u64,
    /// Maps the ID of each thread in a long computation to the poll that first saw it there.
    suspects: BTreeMap<u32, u64>,
    /// For each long computation that was cut short, the poll that first saw it.
    polls_before_kills: Vec<u64>,
    /// In a control run, the poll at which the plan is abandoned.
    final_poll: Option<u64>,
}

impl Computations {
    /// Makes this a control run that stops at the poll with this number. `None` leaves it an ordinary run.
    pub fn stop_at(&mut self, final_poll: Option<u64>) {
        self.final_poll = final_poll;
    }

    /// Whether this is a control run that has reached its final poll.
    pub fn has_stopped(&self) -> bool {
        self.final_poll == Some(self.polls)
    }

    /// Returns a poll during each long computation that was later cut short.
    pub fn polls_before_kills(&self) -> Vec<u64> {
        self.polls_before_kills.clone()
    }

    /// Looks for computations that were cut short since the last poll. Stops a control run at its final poll.
    /// `was_stopping` says whether a server was shutting down in that time.
    pub fn poll(&mut self, run: &mut RunState<'_>, was_stopping: bool) -> Result<(), Stop> {
        // A server that does not count its jumps computes without interruption.
        if !run.system.has_servers() || !run.cluster.counts_all_jumps() {
            return Ok(());
        }
        self.polls += 1;
        let earlier_ns = std::mem::replace(&mut self.killed_ns, run.cluster.killed_computations_ns());
        // The handler of the stop signal can also end a computation, by making a system call.
        let may_be_cut_short = self.killed_ns > earlier_ns || was_stopping;

        let mut ended = std::mem::take(&mut self.suspects);
        for (tid, computed_ns) in run.cluster.computations_ns() {
            if computed_ns > SUSPECT_AFTER.0 {
                self.suspects.insert(tid, ended.remove(&tid).unwrap_or(self.polls));
            }
        }
        if may_be_cut_short {
            self.polls_before_kills.extend(ended.into_values().max());
        }
        if self.has_stopped() { Err(Stop::ObserverDone) } else { Ok(()) }
    }
}
