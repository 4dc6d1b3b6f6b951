//! The knobs: the settings in a plan that tune the machines and the workload, such as how long a sync takes.
//!
//! The search picks their values for each random plan. The doc comments in the table are shown to users.

use harness::plan::{Knob, KnobType, Knobs, Nanos, Ratio, Size};

use self::Configuration::{
    Admin, AdminAndWorkloads, AnyTest, Faults, Feature, Forks, LongValues, NodeDelays, OnlyOperations,
    SeveralWorkloads, TestWithDelays,
};
use super::settings::SearchPart::{self, Duplicates, EarlyEnds, HotLoads, SlowSyncs, SplitWrites};

/// The limit of the knobs that name a time in a standalone test.
pub const DAY: Nanos = Nanos::secs(86_400);

/// The limit of the knobs that reseed one source of variation.
pub const SOURCE_SEEDS: u64 = 1_000_000;

/// The largest value of the knob `slow-clock`.
pub const SLOWDOWN_MAX: u64 = 10_000;

/// Returns the value that a plan sets for a knob, or `None` if it relies on the default.
pub fn explicit_value<T: KnobType>(knobs: &Knobs, knob: Knob<T>) -> Option<T> {
    knobs.iter().any(|(name, _)| name == knob.name()).then(|| knobs.get(knob))
}

/// The columns of the knob table that `harness` does not know about: whether a knob (a setting in a plan) counts as a
/// fault, and for which systems random plans should set it.
pub struct Usage {
    /// The knob's key in a plan.
    pub name: &'static str,
    /// Whether the knob injects faults. A control run (the same plan without faults) resets such knobs to their
    /// defaults.
    pub is_fault: bool,
    /// A large campaign should set the knob in some plan if the system file matches any of these. The list is empty if
    /// no campaign has to, for example because only `shrink` or an earlier release sets the knob.
    pub expected_for: &'static [Configuration],
}

/// A kind of system file. The knob table lists these to say for which systems random plans are expected to set a knob.
#[derive(Clone, Copy)]
pub enum Configuration {
    /// A test without servers.
    AnyTest,
    /// A test without servers whose threads may be delayed.
    TestWithDelays,
    /// A system whose data changes only through `[workload.operations]`. Such a system matches none of the variants
    /// below.
    OnlyOperations,
    /// A system whose plans may start Python scripts by forking, with or without faults.
    Forks,
    /// A system with more than one workload table, with or without faults.
    SeveralWorkloads,
    /// A system with faults.
    Faults,
    /// A system with faults whose search has this feature enabled.
    Feature(SearchPart),
    /// A system with faults whose nodes' threads may be delayed.
    NodeDelays,
    /// A system with faults that sets `value-size`.
    LongValues,
    /// A system with faults, and with an `[admin.NAME]` table that random plans run.
    Admin,
    /// A system with faults, a `[workload.KIND]` table, and an `[admin.NAME]` table that random plans run.
    AdminAndWorkloads,
}

/// Defines the knobs through `harness::knobs!`, and collects the additional columns of each row in [`USAGES`].
macro_rules! knobs_with_usage {
    ($(
        #[doc = $doc:literal]
        $id:ident $name:literal: $type:ident = $default:expr, $min:expr => $max:expr,
            is_fault: $is_fault:literal, expected_for: $expected_for:expr;
    )*) => {
        harness::knobs! { $(#[doc = $doc] $id $name: $type = $default, $min => $max;)* }

        /// The usage of every knob, in the order of [`TABLE`].
        pub const USAGES: &[Usage] = &[$(Usage { name: $name, is_fault: $is_fault, expected_for: &$expected_for },)*];
    };
}

/// Whether a person wrote the plan. Recording runs have the same scenario, but the seed 0 and `only-keys`.
pub fn is_hand_written(plan: &harness::Plan<super::Installed>) -> bool {
    plan.scenario == harness::plan::vocabulary::HAND_WRITTEN && !(plan.seed == 0 && plan.knobs.get(ONLY_KEYS))
}

/// Whether Reenact chose the plan's steps, so that they are neither hand-written nor from a `[scenario.NAME]` table.
pub fn is_random(plan: &harness::Plan<super::Installed>) -> bool {
    !is_hand_written(plan) && plan.setup.named_scenario(&plan.scenario).is_none()
}

knobs_with_usage! {
    /// The length of the fault phase, if it is shorter than the system file's.
    TIME "time": Nanos = Nanos::secs(86_400), Nanos::millis(1) => Nanos::secs(86_400),
        is_fault: false, expected_for: [Faults];
    /// How long a run continues after its steps and faults. Steps in its last hundredth move with its end.
    REST "rest": Nanos = Nanos::secs(86_400), Nanos::ZERO => Nanos::secs(86_400),
        is_fault: false, expected_for: [Feature(EarlyEnds)];
    /// The mean duration of a sync during the fault phase.
    SYNC_TIME "sync-time": Nanos = Nanos::ZERO, Nanos::ZERO => Nanos::secs(60),
        is_fault: false, expected_for: [TestWithDelays, Feature(SlowSyncs)];
    /// Whether everything written during the first startup is durable when the faults begin.
    SETTLED "settled": bool = false, false => true,
        is_fault: false, expected_for: [OnlyOperations, Faults];
    /// The maximum delay of a thread in a node or a test, as on a busy host.
    DELAY "delay": Nanos = Nanos::ZERO, Nanos::ZERO => Nanos::secs(60),
        is_fault: true, expected_for: [TestWithDelays, NodeDelays];
    /// The chance in percent that a slow thread is delayed at its first system call of each kind. It then decreases.
    DELAY_PERCENT "delay-percent": u64 = 0, 0 => 100,
        is_fault: true, expected_for: [TestWithDelays, NodeDelays];
    /// The maximum stall of a thread before an instruction. If set, threads also outlast waits of up to `delay`.
    STALL "stall": Nanos = Nanos::ZERO, Nanos::ZERO => Nanos::secs(60),
        is_fault: true, expected_for: [TestWithDelays, NodeDelays];
    /// A bit mask of the groups of delays and stalls that `shrink` removed. A group covers some locations or calls.
    LEFT_OUT_1 "left-out-1": u64 = 0, 0 => 1 << 62,
        is_fault: false, expected_for: [];
    /// The same for groups of single delays and stalls.
    LEFT_OUT_2 "left-out-2": u64 = 0, 0 => 1 << 62,
        is_fault: false, expected_for: [];
    /// The same for other such groups.
    LEFT_OUT_3 "left-out-3": u64 = 0, 0 => 1 << 62,
        is_fault: false, expected_for: [];
    /// Superseded by `left-out-1`. It keeps a part of the delays: 1 is all, and 2n and 2n + 1 are the halves of part n.
    DELAY_PART "delay-part": u64 = 1, 1 => 1 << 32,
        is_fault: false, expected_for: [];
    /// The seed whose delays were removed. Any other seed generates different delays, and keeps all of them.
    DELAY_SEED "delay-seed": u64 = 0, 0 => 1 << 62,
        is_fault: false, expected_for: [];
    /// Superseded by `stall`. Whether the threads of nodes may switch at each wake-up and each unlock of a mutex.
    SWITCHES "switches": bool = false, false => true,
        is_fault: false, expected_for: [];
    /// Whether all processes count their jumps, so that any busy loop ends. Reenact sets it.
    COUNT_JUMPS "count-jumps": bool = false, false => true,
        is_fault: false, expected_for: [];
    /// If not 0, this seed shuffles the cases of a test without servers.
    SHUFFLE_SEED "shuffle-seed": u64 = 0, 0 => SOURCE_SEEDS,
        is_fault: false, expected_for: [];
    /// The number of threads that Go, tokio and the tests of Rust use, in a test and on nodes with stalls.
    TEST_THREADS "test-threads": u64 = 1, 1 => 16,
        is_fault: false, expected_for: [AnyTest];
    /// The number of CPUs that the programs on nodes see. One thread still runs at a time.
    CPUS "cpus": u64 = 1, 1 => 8,
        is_fault: false, expected_for: [NodeDelays];
    /// How long after `date` the clock of a test without servers starts.
    CLOCK_START "clock-start": Nanos = Nanos::ZERO, Nanos::ZERO => DAY,
        is_fault: false, expected_for: [AnyTest];
    /// If not 0, the cases of such a test start just before a full second, and this seed decides when it begins.
    SECOND_SEED "second-seed": u64 = 0, 0 => SOURCE_SEEDS,
        is_fault: false, expected_for: [TestWithDelays];
    /// If not 0, this seed picks the ephemeral ports of such a test, and a closed port can be assigned again.
    PORT_SEED "port-seed": u64 = 0, 0 => SOURCE_SEEDS,
        is_fault: false, expected_for: [AnyTest];
    /// If not 0, such a test gets other random bytes.
    RANDOM_SEED "random-seed": u64 = 0, 0 => SOURCE_SEEDS,
        is_fault: false, expected_for: [];
    /// If not 0, such a test gets another order of directory entries.
    DIRECTORY_SEED "directory-seed": u64 = 0, 0 => SOURCE_SEEDS,
        is_fault: false, expected_for: [];
    /// If not 0, such a test gets another order of threads, and other delays.
    THREAD_SEED "thread-seed": u64 = 0, 0 => SOURCE_SEEDS,
        is_fault: false, expected_for: [];
    /// If not 0, the simulated time at which the delays, stalls and slow syncs of such a test stop.
    DELAYS_END "delays-end": Nanos = Nanos::ZERO, Nanos::ZERO => DAY,
        is_fault: false, expected_for: [];
    /// Whether each power loss drops all unsynced writes that the disk model allows. `shrink` sets it for a test.
    LOSE_ALL "lose-all": bool = false, false => true,
        is_fault: false, expected_for: [];
    /// How many times longer the sleeps and timeouts of such a test last. Reenact sets it.
    SLOW_CLOCK "slow-clock": u64 = 1, 1 => SLOWDOWN_MAX,
        is_fault: false, expected_for: [];
    /// Whether such a test times out at `delays-end`, to show where Python's threads are. Reenact sets it.
    PYTHON_LINES "python-lines": bool = false, false => true,
        is_fault: false, expected_for: [];
    /// The mean number of operations between two pauses of a client.
    BURST "burst": u64 = 8, 1 => 1000,
        is_fault: false, expected_for: [Faults];
    /// The share of removals among the operations on keys.
    REMOVALS "removals": Ratio = Ratio::percent(10), Ratio::percent(10) => Ratio::percent(50),
        is_fault: false, expected_for: [Faults];
    /// The maximum value size. A hand-written plan without this knob uses the system file's.
    VALUE_SIZE "value-size": Size = Size(0), Size(0) => Size::kib(64),
        is_fault: false, expected_for: [LongValues];
    /// Whether client and admin scripts are forked from a Python process that has already loaded their libraries.
    FORKS "forks": bool = false, false => true,
        is_fault: false, expected_for: [Forks];
    /// During the fault phase, longer TCP writes are split at multiples of this size. 0 disables splitting.
    TCP_SEGMENT "tcp-segment": Size = Size(0), Size(0) => Size::kib(64),
        is_fault: true, expected_for: [Feature(SplitWrites)];
    /// The share of the gaps between such pieces in which a connection over a slow link breaks.
    TCP_BREAKS "tcp-breaks": Ratio = Ratio::percent(0), Ratio::percent(0) => Ratio::percent(100),
        is_fault: true, expected_for: [];
    /// The share of UDP datagrams that arrive twice during the fault phase.
    UDP_DUPLICATES "udp-duplicates": Ratio = Ratio::percent(0), Ratio::percent(0) => Ratio::percent(100),
        is_fault: true, expected_for: [Feature(Duplicates)];
    /// Whether all links get 5 ms slower while programs send thousands of messages a second without a reason.
    THROTTLE "throttle": bool = false, false => true,
        is_fault: false, expected_for: [Faults];
    /// Whether Python clients avoid a machine for a while after it kept them waiting.
    IMPATIENT "impatient": bool = false, false => true,
        is_fault: false, expected_for: [Faults];
    /// How long the clients pause when an admin command starts.
    QUIET "quiet": Nanos = Nanos::ZERO, Nanos::ZERO => Nanos::secs(10),
        is_fault: false, expected_for: [Admin];
    /// Whether the run uses only key operations, even though the system file also defines workloads.
    ONLY_KEYS "only-keys": bool = false, false => true,
        is_fault: false, expected_for: [AdminAndWorkloads];
    /// The workload to run, by its position in the system file, starting at 1. With 0, the seed picks one.
    WORKLOAD "workload": u64 = 0, 0 => 8,
        is_fault: false, expected_for: [SeveralWorkloads];
    /// How long the remaining steps may outlast `time`, if the clients take orders or the plan compares states.
    OVERTIME "overtime": Nanos = Nanos::ZERO, Nanos::ZERO => Nanos::secs(86_400),
        is_fault: false, expected_for: [];
    /// The fault phase ends early if a procedure's step keeps failing for this long while no fault is active.
    PATIENCE "patience": Nanos = Nanos::secs(86_400), Nanos::ZERO => Nanos::secs(86_400),
        is_fault: false, expected_for: [];
    /// If not 0, clients start bursts together and this many times as often, and query only reachable machines.
    PACE "pace": u64 = 0, 0 => 100,
        is_fault: false, expected_for: [Feature(HotLoads)];
    /// With `pace`, the number of keys that take turns receiving most of the operations.
    HOT_KEYS "hot-keys": u64 = 0, 0 => 1000,
        is_fault: false, expected_for: [Feature(HotLoads)];
    /// The number of processes that share each client's work, if the system file has several Python clients.
    CROWD "crowd": u64 = 1, 1 => 4,
        is_fault: false, expected_for: [Feature(HotLoads)];
    /// The number of maximum-size writes that key clients make first, with almost no other operations.
    FILL "fill": u64 = 0, 0 => 100_000,
        is_fault: false, expected_for: [];
    /// If not 0, only every nth `check` and the `ask` steps query the invariants during the fault phase.
    INVARIANTS_EVERY "invariants-every": u64 = 0, 0 => 1000,
        is_fault: false, expected_for: [];
    /// The release that the machines start in, counting from 1. With 0, it depends on whether the plan upgrades.
    RELEASE "release": u64 = 0, 0 => 1000,
        is_fault: false, expected_for: [];
    /// Whether the steps begin with the first start of the programs, instead of when they work.
    FROM_START "from-start": bool = false, false => true,
        is_fault: false, expected_for: [];
    /// If not 0, the clients pause after this many operations while a `work` step is only waiting for other steps.
    LOAD "load": u64 = 0, 0 => 1000,
        is_fault: false, expected_for: [];
    /// The number of calls that fresh clients of each workload make after all faults and checks.
    CALM_CALLS "calm-calls": u64 = 0, 0 => 100_000,
        is_fault: false, expected_for: [];
}
