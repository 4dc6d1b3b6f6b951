//! Slows threads down as a busy host would: with delays after system calls, and with stalls before instructions.
//!
//! The `machine` crate injects both. This module configures them from the plan's knobs, and records the delays.

use harness::{Body, event::Text};

use crate::{
    facts::Fact,
    log_tail,
    run::state::RunState,
    spec::{
        knobs,
        test::{kept_delay_part, removed_delay_groups},
    },
};

/// Statistics about the thread delays that this run has injected so far.
#[derive(Default)]
pub struct Delays {
    count: u64,
    longest_ns: u64,
    total_ns: u64,
    python_times_ns: Vec<u64>,
}

impl Delays {
    /// Prepares a run for thread delays. If the system has servers, only threads on their nodes are delayed, and never
    /// those of clients. Call it before the first program starts.
    pub fn new(run: &mut RunState<'_>) -> Self {
        if run.system.has_servers() {
            run.cluster.disturb_only(run.system.nodes.len(), run.plan.knobs.get(knobs::SWITCHES));
        }
        Self::default()
    }

    /// Returns how many times a thread was delayed after a system call. Stalls are not included.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the length of the longest delay after a system call. Stalls are not included.
    pub fn longest_ns(&self) -> u64 {
        self.longest_ns
    }

    /// Returns the combined length of the delays of all threads.
    pub fn total_ns(&self) -> u64 {
        self.total_ns
    }

    /// Returns the times at which the Python threads of a standalone test were delayed.
    pub fn python_times_ns(&self) -> &[u64] {
        &self.python_times_ns
    }

    /// Records a `delayed` event for each new thread delay that began by `until_ns`, and updates the statistics.
    pub fn record_until(&mut self, run: &mut RunState<'_>, until_ns: u64) {
        for delay in run.cluster.take_delays(until_ns) {
            let thread = Text::from(log_tail::display_line(&delay.thread));
            let call = Text::from(delay.call);
            let fact = Fact::Delayed { thread, call, lasting_ns: delay.lasting_ns };
            run.record(delay.host as usize, delay.at_ns, Body::Node(fact));

            if !run.system.has_servers() && ["python", "pytest"].iter().any(|name| delay.thread.starts_with(name)) {
                self.python_times_ns.push(delay.at_ns);
            }
            self.count += 1;
            self.longest_ns = self.longest_ns.max(delay.lasting_ns);
            self.total_ns = self.total_ns.saturating_add(delay.lasting_ns);
        }
    }
}

/// Starts delaying and stalling threads as the plan's settings specify, except for the delays that `shrink` removed.
pub fn enable(RunState { plan, cluster, .. }: &mut RunState<'_>) {
    cluster.set_delays(plan.knobs.get(knobs::DELAY).0, plan.knobs.get(knobs::DELAY_PERCENT), kept_delay_part(plan));
    cluster.set_stalls(plan.knobs.get(knobs::STALL).0);
    cluster.leave_out_delays(removed_delay_groups(plan));
}

/// Stops injecting new thread delays and stalls.
pub fn disable(run: &mut RunState<'_>) {
    let longest_ns = 0;
    let percent = 0;
    let part = 1;
    run.cluster.set_delays(longest_ns, percent, part);
    run.cluster.set_stalls(0);
}
