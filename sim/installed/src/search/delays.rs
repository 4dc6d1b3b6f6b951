//! Generates the knobs that delay threads, as a busy host would.
//!
//! A *delay* suspends a thread after a system call, and a *stall* suspends it just before an instruction. The plans for
//! a test without servers have no steps, so these knobs are how they differ. Some plans for clusters use them too.

use harness::{Plan, Stream, plan::Nanos};
use machine::kernel::delays::SECOND_LEAD_NS;

use crate::spec::{Installed, knobs, steps::StepKind, test::Test};

/// How one seed of `reenact test` delays threads. Durations are given as divisors of the `--delay` option.
#[derive(Clone, Copy)]
struct DelayProfile {
    /// `--delay` divided by this is the longest delay after a system call. A stalled thread may also stay stalled until
    /// another thread's sleep or timeout of up to that length expires. `None` disables both.
    delay_divisor: Option<u64>,
    /// The probability that a thread is delayed after a system call, in percent.
    delay_percent: u64,
    /// `--delay` divided by this is the longest stall before an instruction.
    stall_divisor: u64,
}

/// In most seeds of a test, a thread is suspended before an instruction for at most `--delay` divided by this. With the
/// default `--delay`, these stalls are so short that a failure counts as a race.
const SHORT_STALL_DIVISOR: u64 = 300;

/// The profile that looks for plain races: threads stall briefly before instructions, and are not otherwise delayed.
const SHORT_STALLS_ONLY: DelayProfile =
    DelayProfile { delay_divisor: None, delay_percent: 0, stall_divisor: SHORT_STALL_DIVISOR };

/// Returns a profile in which a thread may stay stalled until another thread's sleep or timeout of up to `--delay`
/// expires. Other stalls last up to `--delay` divided by `stall_divisor`. There are no delays after system calls.
const fn outlasting_waits(stall_divisor: u64) -> DelayProfile {
    DelayProfile { delay_divisor: Some(1), delay_percent: 0, stall_divisor }
}

/// Returns a profile that imitates a busy host: threads are delayed after system calls, and also stall briefly. The
/// arguments become the [`DelayProfile`] fields of the same names.
const fn busy_host(delay_divisor: u64, delay_percent: u64) -> DelayProfile {
    DelayProfile { delay_divisor: Some(delay_divisor), delay_percent, stall_divisor: SHORT_STALL_DIVISOR }
}

/// The ways of delaying threads that consecutive seeds of `reenact test` cycle through.
///
/// Longer delays are less likely, so that a test with generous timeouts passes. Delays after system calls keep threads
/// apart, which hides races, so most profiles have none.
const TEST_PROFILES: [DelayProfile; 12] = [
    SHORT_STALLS_ONLY,
    busy_host(3, 30),
    busy_host(30, 60),
    outlasting_waits(100),
    busy_host(10, 50),
    outlasting_waits(SHORT_STALL_DIVISOR),
    SHORT_STALLS_ONLY,
    busy_host(1, 12),
    outlasting_waits(30),
    busy_host(300, 100),
    SHORT_STALLS_ONLY,
    outlasting_waits(SHORT_STALL_DIVISOR),
];

/// In a test that runs as on a busy host, the mean duration of a file sync is `--delay` divided by one of these.
const SYNC_TIME_DIVISORS: [u64; 3] = [100, 20, 3];

/// The values that plans choose from for the longest delay of a server thread. A host with a CPU quota suspends a
/// thread for up to 100 ms.
const NODE_DELAYS: [Nanos; 3] = [Nanos::millis(2), Nanos::millis(20), Nanos::millis(100)];

/// The values that plans choose from for the longest stall of a server thread before an instruction. They are longer
/// than a request takes, so that another client's request can run during the stall.
const NODE_STALLS: [Nanos; 3] = [Nanos::millis(2), Nanos::millis(5), Nanos::millis(20)];

/// The number of CPUs of a server whose threads are held or stalled. Pools are sized by it, and a hold would stop all
/// tasks of a pool with one thread.
pub const NODE_WORKER_THREADS: u64 = 4;

/// Only one in this many plans with stalls lets Go use that many threads, because they double the cost of its servers.
const PLANS_PER_WORKER_THREADS_PLAN: u64 = 4;

/// In one out of three plans, sets the knobs that delay server threads after system calls, as on a busy host.
pub fn generate_node_delays(plan: &mut Plan<Installed>, stream: &mut Stream) {
    if stream.ratio(1, 3) {
        plan.knobs.set(knobs::DELAY, *stream.pick(&NODE_DELAYS).expect("the list is not empty"));
        plan.knobs.set(knobs::DELAY_PERCENT, *stream.pick(&[30, 100]).expect("the list is not empty"));
    }
}

/// Sets the knobs that stall (briefly suspend) server threads before instructions. Does nothing unless the plan already
/// delays threads, or has clients that use the same data keys concurrently. A stall would otherwise hardly ever overlap
/// with another request.
///
/// If the plan relies on the timing of a recording run (`follows_recording`), it uses the shortest stalls and keeps the
/// number of threads.
pub fn generate_node_stalls(plan: &mut Plan<Installed>, stream: &mut Stream, follows_recording: bool) {
    if plan.knobs.get(knobs::DELAY) == Nanos::ZERO && plan.knobs.get(knobs::HOT_KEYS) == 0 {
        return;
    }

    let stalls = if follows_recording { &NODE_STALLS[..1] } else { &NODE_STALLS[..] };
    plan.knobs.set(knobs::STALL, *stream.pick(stalls).expect("the list is not empty"));
    if !follows_recording && stream.ratio(1, PLANS_PER_WORKER_THREADS_PLAN) {
        plan.knobs.set(knobs::TEST_THREADS, NODE_WORKER_THREADS);
    }
}

/// Gives the nodes several CPUs if the finished plan holds or stalls their threads.
pub fn set_cpus_for_races(plan: &mut Plan<Installed>) {
    let has_holds = plan.steps.iter().any(|step| step.action.step_kind() == StepKind::Hold);
    if has_holds || plan.knobs.get(knobs::STALL) > Nanos::ZERO {
        plan.knobs.set(knobs::CPUS, NODE_WORKER_THREADS);
    }
}

/// Sets the knobs of a plan for a test without servers: its number of threads, and the delays and stalls for its seed.
pub fn generate_test_knobs(plan: &mut Plan<Installed>, test: &Test, stream: &mut Stream) {
    let profile = TEST_PROFILES[(plan.seed.wrapping_sub(1) % TEST_PROFILES.len() as u64) as usize];

    // Profiles that rely on stalls need several threads. With one, a stall in a Go program would stop all goroutines.
    let thread_counts: &[u64] = if profile.delay_percent == 0 { &[4, 8] } else { &[1, 2, 4] };
    plan.knobs.set(knobs::TEST_THREADS, *stream.pick(thread_counts).expect("the list is not empty"));
    if test.delay == Nanos::ZERO {
        return;
    }

    plan.knobs.set(knobs::STALL, Nanos(test.delay.0 / profile.stall_divisor));
    if let Some(divisor) = profile.delay_divisor {
        plan.knobs.set(knobs::DELAY, Nanos(test.delay.0 / divisor));
    }
    if profile.delay_percent > 0 {
        plan.knobs.set(knobs::DELAY_PERCENT, profile.delay_percent);
        let sync_divisor = stream.pick(&SYNC_TIME_DIVISORS).expect("the list is not empty");
        plan.knobs.set(knobs::SYNC_TIME, Nanos(test.delay.0 / sync_divisor));
    }
}

/// Sets the start time and the ports of a test without servers. Call it after [`generate_test_knobs`].
pub fn generate_clock_and_ports(plan: &mut Plan<Installed>, test: &Test, stream: &mut Stream) {
    const SECOND_NS: u64 = Nanos::secs(1).0;

    if plan.seed.is_multiple_of(3) {
        plan.knobs.set(knobs::PORT_SEED, 1 + stream.below(knobs::SOURCE_SEEDS));
    }
    if !test.varies_time {
        return;
    }

    let day_ns = knobs::DAY.0;
    let mut start_ns = stream.below(day_ns);
    // Delays after system calls would carry a case past the second before it reads the clock.
    let aligns_cases = plan.knobs.get(knobs::DELAY_PERCENT) == 0 && test.delay.0 >= SECOND_LEAD_NS;
    if let Some(turn) = midnight_turn(plan.seed, test) {
        let until_midnight = if aligns_cases { whole_seconds(turn, stream) } else { any_time(turn, stream) };
        // The simulated time starts at one second.
        start_ns = day_ns - (plan.setup.date_ns + SECOND_NS + until_midnight.0) % day_ns;
    }
    if aligns_cases {
        plan.knobs.set(knobs::SECOND_SEED, 1 + stream.below(knobs::SOURCE_SEEDS));
        start_ns = start_ns.max(1).next_multiple_of(SECOND_NS) - SECOND_LEAD_NS;
    }
    plan.knobs.set(knobs::CLOCK_START, Nanos(start_ns));
}

/// Two out of three seeds let midnight pass during the test. Returns the number of earlier such seeds that treat the
/// seconds in the same way, so that consecutive ones can cover all times evenly.
fn midnight_turn(seed: u64, test: &Test) -> Option<u64> {
    let aligns = |profile: &DelayProfile| profile.delay_percent == 0 && test.delay.0 >= SECOND_LEAD_NS;
    let count = TEST_PROFILES.len() as u64;
    let (cycles, position) = (seed.wrapping_sub(1) / count, (seed.wrapping_sub(1) % count) as usize);
    let similar = |profiles: &[DelayProfile]| {
        profiles.iter().filter(|profile| aligns(profile) == aligns(&TEST_PROFILES[position])).count() as u64
    };
    let number = cycles * similar(&TEST_PROFILES) + similar(&TEST_PROFILES[..position]);
    (number % 3 != 2).then_some(number - number / 3)
}

/// Returns the time until midnight in a run in which each case starts just before a full second. The second at which
/// the program starts comes too soon for its first case.
fn whole_seconds(turn: u64, stream: &mut Stream) -> Nanos {
    /// The first case gets several turns, because a plan that reruns one case has no other.
    const SECONDS_MAX: [u64; 10] = [1, 2, 1, 4, 1, 8, 32, 0, 16, 256];

    let seconds_max = SECONDS_MAX[turn as usize % SECONDS_MAX.len()];
    Nanos::secs(stream.range(seconds_max.div_ceil(2)..=seconds_max))
}

/// Returns the time until midnight in any other run. The ranges cover the durations of tests on a logarithmic scale,
/// and the first ones are far apart.
fn any_time(turn: u64, stream: &mut Stream) -> Nanos {
    const MILLISECONDS_MAX: [u64; 14] = [256, 1024, 64, 4096, 16, 512, 16_384, 128, 2048, 32, 8192, 65_536, 8, 262_144];

    let longest = Nanos::millis(MILLISECONDS_MAX[turn as usize % MILLISECONDS_MAX.len()]);
    Nanos(stream.range(longest.0 / 2..=longest.0))
}
