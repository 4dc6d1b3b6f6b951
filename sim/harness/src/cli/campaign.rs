//! Many runs: the worker processes, the totals, and the files of failures.
//!
//! | module | contents |
//! |---|---|
//! | `pool` | worker processes, and the confirmation of failures |
//! | `proof` | what some runs prove, and their exit status |
//! | `planned` | makes plans while the pool runs them, and stops after a failed set-up |
//! | `tally` | totals by scenario, for `run` |
//! | `coverage` | totals of a campaign, for `fuzz` |
//! | `blame` | runs the plan of a violation without its faults |
//! | `round` | runs the failing round of a plan alone |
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
pub mod proof;
pub mod round;
pub mod tally;

use std::{
    fs::File,
    io::{BufRead as _, BufReader},
};

use xxhash_rust::xxh3::Xxh3;

/// Returns the name of this build in kept plans: the version, and a hash of the program. Steps and traces are
/// comparable only within one build.
///
/// The function reads the whole program, so a command that may not need the name calls it lazily.
pub fn build() -> String {
    let mut hash = Xxh3::new();
    if let Ok(file) = File::open("/proc/self/exe") {
        // A copy of the whole program in memory would cost more than a small run.
        let mut program = BufReader::with_capacity(1 << 16, file);
        while let Ok(bytes @ [_, ..]) = program.fill_buf() {
            let length = bytes.len();
            hash.update(bytes);
            program.consume(length);
        }
    }
    format!("{} {:016x}", super::RELEASE, hash.digest())
}
