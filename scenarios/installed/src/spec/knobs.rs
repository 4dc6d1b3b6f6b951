//! The settings that a plan draws for the machines and for the workload. With their defaults, a plan runs as those
//! of release 0.2.0 did.

use harness::plan::{Nanos, Ratio, Size};

harness::knobs! {
    /// The time with operations and faults, if it is shorter than that of the system file.
    TIME "time": Nanos = Nanos::secs(86_400), Nanos::millis(1) => Nanos::secs(86_400);
    /// The time for which a run goes on after its steps and faults. Steps in its last hundredth move with its end.
    REST "rest": Nanos = Nanos::secs(86_400), Nanos::ZERO => Nanos::secs(86_400);
    /// The mean time that a sync takes while faults go on.
    SYNC_TIME "sync-time": Nanos = Nanos::ZERO, Nanos::ZERO => Nanos::secs(60);
    /// Whether everything that the first start has written is durable when the faults begin.
    SETTLED "settled": bool = false, false => true;
    /// The longest delay of a thread of a node or of a test, as on a busy host.
    DELAY "delay": Nanos = Nanos::ZERO, Nanos::ZERO => Nanos::secs(60);
    /// The chance in percent that a slow thread gets a delay at its first system call of a kind. It then falls.
    DELAY_PERCENT "delay-percent": u64 = 0, 0 => 100;
    /// The longest stall of a thread in front of an instruction. With it, threads also outlast waits of up to `delay`.
    STALL "stall": Nanos = Nanos::ZERO, Nanos::ZERO => Nanos::secs(60);
    /// The groups of delays and stalls that `shrink` has left out, as bits. A group has some places or calls.
    LEFT_OUT_1 "left-out-1": u64 = 0, 0 => 1 << 62;
    /// The same for groups of single delays and stalls.
    LEFT_OUT_2 "left-out-2": u64 = 0, 0 => 1 << 62;
    /// The same for other such groups.
    LEFT_OUT_3 "left-out-3": u64 = 0, 0 => 1 << 62;
    /// Superseded by `left-out-1`. It keeps a part of the delays: 1 is all, and 2n and 2n + 1 are the halves of part n.
    DELAY_PART "delay-part": u64 = 1, 1 => 1 << 32;
    /// The seed for which delays are left out. Any other seed draws other delays, and has all of them.
    DELAY_SEED "delay-seed": u64 = 0, 0 => 1 << 62;
    /// Superseded by `stall`. Whether the threads of nodes may switch at each wake-up and each unlock of a mutex.
    SWITCHES "switches": bool = false, false => true;
    /// The number of threads that Go, tokio and the tests of Rust use, in a test and on nodes with stalls.
    TEST_THREADS "test-threads": u64 = 1, 1 => 16;
    /// The mean number of operations between two pauses of a client.
    BURST "burst": u64 = 8, 1 => 1000;
    /// The share of removals among the operations on keys.
    REMOVALS "removals": Ratio = Ratio::percent(10), Ratio::percent(10) => Ratio::percent(50);
    /// The size of the longest value. A hand-written plan without this knob has that of the system file.
    VALUE_SIZE "value-size": Size = Size(0), Size(0) => Size::kib(64);
    /// Whether the scripts of clients and of the operator start by `fork` from a Python that has their libraries.
    FORKS "forks": bool = false, false => true;
    /// Superseded by the key `kernel`. If a plan sets it, it decides whether machines have a name server.
    NAME_SERVER "name-server": bool = false, false => true;
    /// Superseded by the key `kernel`. If a plan sets it, it decides whether `epoll_ctl` wakes `epoll_wait`.
    EPOLL_WAKES "epoll-wakes": bool = false, false => true;
    /// While faults go on, a longer write to TCP is cut into pieces at multiples of this size. With 0, none is.
    TCP_SEGMENT "tcp-segment": Size = Size(0), Size(0) => Size::kib(64);
    /// The share of the gaps between such pieces in which a connection over a slow link breaks.
    TCP_BREAKS "tcp-breaks": Ratio = Ratio::percent(0), Ratio::percent(0) => Ratio::percent(100);
    /// The share of UDP datagrams that arrive twice while faults go on.
    UDP_DUPLICATES "udp-duplicates": Ratio = Ratio::percent(0), Ratio::percent(0) => Ratio::percent(100);
    /// Whether all links get 5 ms slower while programs send thousands of messages a second without a reason.
    THROTTLE "throttle": bool = false, false => true;
    /// Whether clients in Python avoid a machine for a while if it has let them wait.
    IMPATIENT "impatient": bool = false, false => true;
    /// The time for which the clients stand still when an admin command begins.
    QUIET "quiet": Nanos = Nanos::ZERO, Nanos::ZERO => Nanos::secs(10);
    /// Whether the run has only the operations on keys, although the system file has workloads, too.
    ONLY_KEYS "only-keys": bool = false, false => true;
    /// The workload of the run, by its position among those of the system file, from 1 on. With 0, the seed draws one.
    WORKLOAD "workload": u64 = 0, 0 => 8;
    /// The time by which the operations and faults may outlast `time`, if steps are left and the clients take orders.
    OVERTIME "overtime": Nanos = Nanos::ZERO, Nanos::ZERO => Nanos::secs(86_400);
    /// The faults end early if a step of a procedure has kept failing for this time, although no fault lasted.
    PATIENCE "patience": Nanos = Nanos::secs(86_400), Nanos::ZERO => Nanos::secs(86_400);
    /// From 1 on, clients begin bursts together and so many times as often, and ask only machines that they reach.
    PACE "pace": u64 = 0, 0 => 100;
    /// With `pace`, so many keys take turns to get most operations of all clients.
    HOT_KEYS "hot-keys": u64 = 0, 0 => 1000;
    /// The number of programs that share the work of each client, if the system file has several in Python.
    CROWD "crowd": u64 = 1, 1 => 4;
    /// The clients of keys first make so many writes of the longest values, and hardly anything else.
    FILL "fill": u64 = 0, 0 => 100_000;
    /// From 1 on, only every nth `check` and the steps `ask` ask the invariants while faults go on.
    INVARIANTS_EVERY "invariants-every": u64 = 0, 0 => 1000;
    /// From 1 on, the clients stand still after so many operations while a step `work` only waits for other steps.
    LOAD "load": u64 = 0, 0 => 1000;
}
