//! Checkers of the responses that clients receive.

mod acknowledged_writes_survive;
mod atomic_batches;
mod failures_have_reasons;
mod linearizable;
mod snapshot_scans;

pub use acknowledged_writes_survive::ACKNOWLEDGED_WRITES_SURVIVE;
pub use atomic_batches::ATOMIC_BATCHES;
pub use failures_have_reasons::FAILURES_HAVE_REASONS;
pub use linearizable::LINEARIZABLE;
pub use snapshot_scans::SNAPSHOT_SCANS;
