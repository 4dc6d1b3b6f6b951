//! Many runs: the worker processes, the totals, and the files of failures.
//!
//! | module | contents |
//! |---|---|
//! | `pool` | worker processes, and the confirmation of failures |
//! | `planned` | makes plans while the pool runs them, and stops after a failed set-up |
//! | `tally` | totals by scenario, for `run` |
//! | `coverage` | totals of a campaign, for `fuzz` |
//! | `blame` | runs the plan of a violation without its faults |
//! | `keep` | writes the plan and the report of a failure |
//! | `known` | failures that a team knows |
//! | `intervals` | sets of seeds |
//! | `interrupt` | signals that stop the program |

pub mod blame;
pub mod coverage;
pub mod interrupt;
pub mod intervals;
pub mod keep;
pub mod known;
pub mod planned;
pub mod pool;
pub mod tally;

/// The name of this build in kept plans: the version, and a hash of the program. Steps and traces
/// are comparable only within one build.
pub fn build() -> String {
    let program = std::fs::read("/proc/self/exe").unwrap_or_default();
    let hash = xxhash_rust::xxh3::xxh3_64(&program);
    format!("{} {hash:016x}", env!("CARGO_PKG_VERSION"))
}
