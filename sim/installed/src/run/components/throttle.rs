//! Detects programs that send messages in a tight loop, so that the run can slow all network links down.
//!
//! Computation takes no simulated time, so a request that is retried without a pause makes thousands of round trips per
//! simulated second. One such run would cost as much real time as a hundred others.

use harness::plan::Nanos;

use crate::{
    run::state::{Phase, RunState},
    spec::knobs,
};

/// The latency that is added to every network link while programs send messages in a tight loop, so that the loop makes
/// fewer round trips.
pub const EXTRA_DELAY: Nanos = Nanos::millis(5);

/// How long the network links stay slowed down after a tight message loop was last detected.
const THROTTLE_DURATION: Nanos = Nanos::secs(4);

/// The minimum length of the time window over which network messages are counted to detect a tight loop.
const WINDOW: Nanos = Nanos::millis(250);

/// The number of network messages per [`WINDOW`] that is considered normal without any client operations. More suggests
/// a tight loop.
const MESSAGES_PER_WINDOW_MAX: u64 = 1000;

/// The number of network messages that each client operation adds to the limit above which a tight loop is suspected.
const MESSAGES_PER_OPERATION_MAX: u64 = 50;

/// Decides when all links should be slowed down, because programs send far more messages than their clients justify.
#[derive(Default)]
pub struct Throttle {
    /// The totals at the start of the current counting window.
    window_start: Counters,
    /// Whether the last window had too many messages, or was throttled. It takes another such window to switch the
    /// throttle on, because a single one may only be a file transfer.
    suspects_loop: bool,
    /// The simulated time at which the throttle switches off. `None` while it is off.
    on_until_ns: Option<u64>,
}

/// The run's totals of network messages and client operations at one simulated time.
#[derive(Clone, Copy, Default)]
struct Counters {
    at_ns: u64,
    messages: u64,
    operations: u64,
}

impl Throttle {
    /// Whether programs may be sending messages in a tight loop: the last counting window had too many, or was
    /// throttled.
    pub fn suspects_loop(&self) -> bool {
        self.suspects_loop
    }

    /// Whether all network links should currently have [`EXTRA_DELAY`].
    pub fn is_on(&self) -> bool {
        self.on_until_ns.is_some()
    }

    /// Evaluates the current counting window if it is over, and starts the next one. Returns whether that switched the
    /// throttle on or off. `operations_begun` is the number of client operations so far.
    pub fn update(&mut self, run: &mut RunState<'_>, operations_begun: u64) -> bool {
        let now_ns = run.cluster.now_ns();
        let start = self.window_start;
        if now_ns < start.at_ns + WINDOW.0 || !run.plan.knobs.get(knobs::THROTTLE) {
            return false;
        }

        let [messages, _bytes] = run.cluster.wire.sent;
        let messages_max = MESSAGES_PER_WINDOW_MAX * (now_ns - start.at_ns) / WINDOW.0
            + MESSAGES_PER_OPERATION_MAX * (operations_begun - start.operations);
        let is_over_limit = run.phase() >= Phase::Work && messages - start.messages > messages_max;

        let was_on = self.is_on();
        if is_over_limit && self.suspects_loop {
            self.on_until_ns = Some(now_ns + THROTTLE_DURATION.0);
        } else if self.on_until_ns.is_some_and(|until_ns| now_ns >= until_ns) {
            self.on_until_ns = None;
        }
        self.suspects_loop = is_over_limit || was_on;
        self.window_start = Counters { at_ns: now_ns, messages, operations: operations_begun };

        let has_switched = self.is_on() != was_on;
        if has_switched {
            run.print_log_line(None, || format!("the throttle is {}", if self.is_on() { "on" } else { "off" }));
        }
        has_switched
    }
}
