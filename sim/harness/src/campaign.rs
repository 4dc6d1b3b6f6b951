//! The building blocks of every command that runs many plans, such as `run`, `fuzz` and `confirm`.
//!
//! | module | contents |
//! |---|---|
//! | `pool` | runs plans in worker processes, and reruns failures to check that they reproduce |
//! | `exit_status` | decides whether a set of runs passed, failed or tested too little |
//! | `planned` | generates plans while the pool runs them, and stops early if the setup fails |
//! | `tally` | totals per scenario, for `run` |
//! | `coverage` | totals over all runs, which a corpus also stores |
//! | `blame` | reruns a failing plan without its faults |
//! | `diagnosis` | runs the experiments that find the cause of a failure |
//! | `round` | reruns only the group of steps in which a plan failed |
//! | `save` | writes the plan and the reports of a failure |
//! | `known` | matches failures against those that the user listed as known |
//! | `intervals` | compact sets of seeds |
//! | `interrupt` | handles Ctrl-C and SIGTERM |

pub mod blame;
pub mod coverage;
pub(crate) mod diagnosis;
pub mod exit_status;
pub mod interrupt;
pub mod intervals;
pub mod known;
pub mod planned;
pub mod pool;
pub mod round;
pub mod save;
pub mod tally;

use std::{
    fs::File,
    io::{BufRead as _, BufReader},
};

use xxhash_rust::xxh3::Xxh3;

/// The buffer size for hashing the executable. Reading it into memory all at once would cost more than a small run.
const HASH_BUFFER_BYTES: usize = 1 << 16;

/// Identifies this build of Reenact by its release number and a hash of its executable. Saved plans and corpora record
/// this text, because trace steps and trace hashes are comparable only within one build.
///
/// This reads the whole executable, so call it lazily if a command may not need the result.
pub fn build_id() -> String {
    let mut hash = Xxh3::new();
    if let Ok(file) = File::open("/proc/self/exe") {
        let mut executable = BufReader::with_capacity(HASH_BUFFER_BYTES, file);
        while let Ok(bytes @ [_, ..]) = executable.fill_buf() {
            let length = bytes.len();
            hash.update(bytes);
            executable.consume(length);
        }
    }
    format!("{} {:016x}", super::RELEASE, hash.digest())
}
