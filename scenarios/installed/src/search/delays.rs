//! The delays of threads. The plans of a test without a system have no steps, and differ only in these.

use harness::{Plan, Stream, plan::Nanos};

use crate::spec::{Installed, knobs, test::Test};

/// The disturbances of a seed. Times are divisors of `--delay`.
#[derive(Clone, Copy)]
struct Host {
    /// The longest delay after a call, which is also the longest wait that threads outlast.
    delay: Option<u64>,
    /// The chance of a delay after a call.
    percent: u64,
    /// The longest stall.
    stall: u64,
}

/// With the default of `--delay`, these stalls are so short that a failure counts as a race.
const SHORT: u64 = 300;

const RACING: Host = Host { delay: None, percent: 0, stall: SHORT };

const fn outlasting(stall: u64) -> Host {
    Host { delay: Some(1), percent: 0, stall }
}

const fn busy(delay: u64, percent: u64) -> Host {
    Host { delay: Some(delay), percent, stall: SHORT }
}

/// The hosts that seeds take in turn. Longer delays are rarer, so that a test with generous timeouts passes. Delays
/// after calls keep threads apart, which hides races, so most hosts have none.
const HOSTS: [Host; 12] = [
    RACING,
    busy(3, 30),
    busy(30, 60),
    outlasting(100),
    busy(10, 50),
    outlasting(SHORT),
    RACING,
    busy(1, 12),
    outlasting(30),
    busy(300, 100),
    RACING,
    outlasting(SHORT),
];

/// The divisors of the longest delay that give the mean time of a sync.
const SYNCS: [u64; 3] = [100, 20, 3];

/// The longest delays of the threads of nodes. A host with a quota for its CPU stops a thread for up to 100 ms.
const OF_NODES: [Nanos; 3] = [Nanos::millis(2), Nanos::millis(20), Nanos::millis(100)];

/// Their longest stalls. These outlast a request, so that another client's can come in between.
const STALLS_OF_NODES: [Nanos; 3] = [Nanos::millis(2), Nanos::millis(5), Nanos::millis(20)];

/// The threads that Go and tokio get on nodes with stalls. With one, a stall would stop all their tasks.
const THREADS_OF_NODES: u64 = 4;

/// Draws the delays of a busy host for the nodes, in one of three plans.
pub fn draw_for_nodes(plan: &mut Plan<Installed>, stream: &mut Stream) {
    if stream.ratio(1, 3) {
        plan.knobs.set(knobs::DELAY, *stream.pick(&OF_NODES).expect("the list is not empty"));
        plan.knobs.set(knobs::DELAY_PERCENT, *stream.pick(&[30, 100]).expect("the list is not empty"));
    }
}

/// Draws stalls for the nodes, if the plan has delays, or clients that use the same keys at the same time. Without
/// these, a stall hardly ever meets another request. A plan that follows a recording run is disturbed less.
pub fn draw_stalls_for_nodes(plan: &mut Plan<Installed>, stream: &mut Stream, follows_recording: bool) {
    if plan.knobs.get(knobs::DELAY) == Nanos::ZERO && plan.knobs.get(knobs::HOT_KEYS) == 0 {
        return;
    }
    let stalls = &STALLS_OF_NODES[..if follows_recording { 1 } else { STALLS_OF_NODES.len() }];
    plan.knobs.set(knobs::STALL, *stream.pick(stalls).expect("the list is not empty"));
    if !follows_recording {
        plan.knobs.set(knobs::TEST_THREADS, THREADS_OF_NODES);
    }
}

/// Draws the knobs of a plan.
pub fn draw(plan: &mut Plan<Installed>, test: &Test, stream: &mut Stream) {
    let host = HOSTS[(plan.seed.wrapping_sub(1) % HOSTS.len() as u64) as usize];
    // With one thread, a stall of Go would stop all goroutines.
    let threads: &[u64] = if host.percent == 0 { &[4, 8] } else { &[1, 2, 4] };
    plan.knobs.set(knobs::TEST_THREADS, *stream.pick(threads).expect("the list is not empty"));
    if test.delay == Nanos::ZERO {
        return;
    }
    plan.knobs.set(knobs::STALL, Nanos(test.delay.0 / host.stall));
    if let Some(divisor) = host.delay {
        plan.knobs.set(knobs::DELAY, Nanos(test.delay.0 / divisor));
    }
    if host.percent > 0 {
        plan.knobs.set(knobs::DELAY_PERCENT, host.percent);
        plan.knobs.set(knobs::SYNC_TIME, Nanos(test.delay.0 / stream.pick(&SYNCS).expect("the list is not empty")));
    }
}
