//! Decides whether calls keep failing although no fault is active.
//!
//! Some calls of a sound system fail: concurrent ones conflict, followers refuse, and elections take time. So failures
//! in a calm period only start a *probe*, in which one client makes one call at a time, and repeats each for every
//! node. If too many still fail, a second probe follows after the recovery time.

/// The kind of the [`Term`](crate::evidence::Term) that asks about such failures. Its names are a key and a function.
pub const QUESTION: &str = "calls-fail";

/// Fewer failures do not show that they recur.
const FAILURES_MIN: u64 = 2;

const CALLS_MIN: u64 = 40;

/// A probe is long enough to expect this many failures at the rate of the calm period.
const EXPECTED_FAILURES: u64 = 6;

/// The size of a probe for one function.
#[derive(Clone, Copy, Debug)]
pub struct Probe {
    /// The number of calls.
    pub calls: u64,
    /// A call has failed if this many attempts have.
    pub attempts: u64,
    /// The most calls of a sound system that fail.
    pub failures_max: u64,
}

impl Probe {
    /// Returns the probe that follows a calm period with this many `failures` among its `calls`, if it needs one.
    /// `routes` says that the client chooses among the `nodes` itself.
    pub fn after(failures: u64, calls: u64, nodes: u64, routes: bool) -> Option<Self> {
        if failures < FAILURES_MIN {
            return None;
        }
        Some(if routes && nodes > 1 {
            // A client that picks nodes at random misses the leader in a seventh of such calls at most.
            Self { calls: 2 * CALLS_MIN, attempts: 2 * nodes, failures_max: 2 * CALLS_MIN * 3 / 10 }
        } else {
            let calls = (EXPECTED_FAILURES * calls / failures).max(CALLS_MIN);
            Self { calls, attempts: nodes, failures_max: FAILURES_MIN - 1 }
        })
    }
}
