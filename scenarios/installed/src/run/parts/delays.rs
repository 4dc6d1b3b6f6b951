//! The delays of a busy host: after system calls, and as stalls in front of instructions.

use harness::{Body, event::Text};

use crate::{
    facts::Fact,
    last_words,
    run::core::Core,
    spec::{
        knobs,
        test::{left_out, part_of_delays},
    },
};

/// The delays so far.
#[derive(Default)]
pub struct Delays {
    count: u64,
    longest_ns: u64,
    total_ns: u64,
}

impl Delays {
    /// Prepares the delays of a run. Call it before the first program starts. In a system, only the threads of nodes
    /// are disturbed.
    pub fn new(core: &mut Core<'_>) -> Self {
        if core.system.has_servers() {
            core.cluster.disturb_only(core.system.nodes.len(), core.plan.knobs.get(knobs::SWITCHES));
        }
        Self::default()
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    pub fn longest_ns(&self) -> u64 {
        self.longest_ns
    }

    /// The sum over all threads.
    pub fn total_ns(&self) -> u64 {
        self.total_ns
    }

    /// Records the delays that have begun until a time.
    pub fn take(&mut self, core: &mut Core<'_>, until_ns: u64) {
        for delay in core.cluster.take_delays(until_ns) {
            let thread = Text::from(last_words::shown(&delay.thread));
            let call = Text::from(delay.call);
            let fact = Fact::Delayed { thread, call, lasting_ns: delay.lasting_ns };
            core.record(delay.host as usize, delay.at_ns, Body::Node(fact));
            (self.count, self.longest_ns) = (self.count + 1, self.longest_ns.max(delay.lasting_ns));
            self.total_ns = self.total_ns.saturating_add(delay.lasting_ns);
        }
    }
}

/// From now on, threads get the delays of the plan.
pub fn begin(Core { plan, cluster, .. }: &mut Core<'_>) {
    cluster.set_delays(plan.knobs.get(knobs::DELAY).0, plan.knobs.get(knobs::DELAY_PERCENT), part_of_delays(plan));
    cluster.set_stalls(plan.knobs.get(knobs::STALL).0);
    cluster.leave_out_delays(left_out(plan));
}

/// No further delay begins.
pub fn end(core: &mut Core<'_>) {
    core.cluster.set_delays(0, 0, 1);
    core.cluster.set_stalls(0);
}
