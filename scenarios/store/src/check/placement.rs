//! Checkers of the placement driver, of unsafe recovery, and of columnar replicas.

mod accepted_changes_survive;
mod counters_never_fall;
mod finished_means_covered;
mod force_leaders_stay;
mod last_copy_stays;
mod legal_store_states;
mod operators_have_reasons;
mod recovery_ends;
mod registered_stores_are_reachable;
mod restart_keeps_records;
mod retries_are_bounded;
mod steps_match_their_epoch;
mod store_commands_take_effect;
mod survivors_keep_their_votes;
mod table_replicas_become_available;
mod timestamps_grow;

use crate::plan::{Knobs, knobs};

pub use accepted_changes_survive::ACCEPTED_CHANGES_SURVIVE;
pub use counters_never_fall::COUNTERS_NEVER_FALL;
pub use finished_means_covered::FINISHED_MEANS_COVERED;
pub use force_leaders_stay::{FORCE_LEADER_COMMITS, FORCE_LEADERS_STAY};
pub use last_copy_stays::LAST_COPY_STAYS;
pub use legal_store_states::LEGAL_STORE_STATES;
pub use operators_have_reasons::OPERATORS_HAVE_REASONS;
pub use recovery_ends::RECOVERY_ENDS;
pub use registered_stores_are_reachable::REGISTERED_STORES_ARE_REACHABLE;
pub use restart_keeps_records::RESTART_KEEPS_RECORDS;
pub use retries_are_bounded::RETRIES_ARE_BOUNDED;
pub use steps_match_their_epoch::STEPS_MATCH_THEIR_EPOCH;
pub use store_commands_take_effect::STORE_COMMANDS_TAKE_EFFECT;
pub use survivors_keep_their_votes::SURVIVORS_KEEP_THEIR_VOTES;
pub use table_replicas_become_available::{TABLE_REPLICAS_BECOME_AVAILABLE, Tables};
pub use timestamps_grow::TIMESTAMPS_GROW;

/// The longest time between a decision of the placement driver and its fact, without faults. The driver first saves
/// its changes, and its engine may wait for a flush and a compaction. These take a few dozen disk calls.
fn report_delay_ns(all: &Knobs) -> u64 {
    let calls = [knobs::DISK_SYNC, knobs::DISK_WRITE, knobs::DISK_READ, knobs::DISK_NAMES];
    40 * calls.into_iter().map(|call| all.get(call).most.0).sum::<u64>()
}
