//! A violation that a worker has seen, but may still have to verify with control runs.
//!
//! The worker sends it to its pool before those runs, as a line on standard output. If the user interrupts them, the
//! pool can then save the failure as unconfirmed.

use std::io::Write as _;

use crate::{outcome::Outcome, pool::worker::is_worker};

/// Marks a line on a worker's standard output as a provisional result.
const PREFIX: &str = "provisional: ";

/// Sends a provisional result to this worker's pool. It does nothing in other processes.
pub fn send(result: &Outcome) {
    if is_worker()
        && let Ok(json) = serde_json::to_string(result)
    {
        // Ignore the error: if the pool is gone, writing the reply fails, too.
        let _ = writeln!(std::io::stdout(), "{PREFIX}{json}");
    }
}

/// Returns the provisional result in a line of a worker's output, if it has one.
pub(crate) fn parse(line: &str) -> Option<Outcome> {
    serde_json::from_str(line.strip_prefix(PREFIX)?).ok()
}
