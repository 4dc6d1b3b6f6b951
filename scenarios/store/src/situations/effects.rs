//! The facts that steps cause in stores. A step that waits for any other rare fact mostly waits in vain.

use crate::plan::{Action, General};

pub const SPLIT: &[&str] = &["split-applied", "split-child", "peer-created", "region-changed", "region-state-written"];

pub const MERGE: &[&str] =
    &["merge-prepared", "merge-scheduled", "merge-committed", "merge-source-destroyed", "peer-destroyed"];

pub const TRANSFER: &[&str] = &["leader-transfer-started", "vote-sent", "role-changed", "elected"];

pub const LOG_COMPACTION: &[&str] = &["log-compacted"];

/// The placement driver gives the region a new replica afterwards.
pub const REMOVAL: &[&str] = &["conf-changed", "peer-closed", "peer-destroyed", "range-destroyed", "snapshot-received"];

pub const NEW_PEER: &[&str] = &[
    "conf-changed",
    "peer-created",
    "snapshot-generating",
    "snapshot-generated",
    "snapshot-sending",
    "snapshot-receiving",
    "snapshot-received",
    "snapshot-apply-started",
    "engine-ingested",
    "snapshot-applied",
];

/// A store returns, and the others have compacted their logs.
pub const CATCH_UP: &[&str] =
    &["snapshot-receiving", "snapshot-received", "region-state-written", "snapshot-apply-started", "snapshot-applied"];

/// The stages of a snapshot, on both stores.
pub const SNAPSHOT: &[&str] = NEW_PEER.split_at(2).1;

/// A flush, a compaction, and the collection of snapshots.
pub const MAINTENANCE: &[&str] =
    &["engine-flushed", "manifest-edit-written", "engine-version-installed", "snapshots-collected"];

pub const START: &[&str] = &["engine-opened", "raft-log-opened", "peer-recovered", "store-started", "wire-negotiated"];

pub const RECOVERY: &[&str] = &[
    "recovery-plan-received",
    "recovery-reported",
    "force-leader-entered",
    "commit-forwarded",
    "demotion-started",
    "voters-demoted",
    "force-leader-exited",
];

/// Returns the facts that usually follow an action.
pub fn of(action: &Action) -> &'static [&'static str] {
    match action {
        Action::Split { .. } | Action::BatchSplit { .. } => SPLIT,
        Action::Merge { .. } => MERGE,
        Action::TransferLeader { .. } => TRANSFER,
        Action::CompactLog { .. } => LOG_COMPACTION,
        Action::RemovePeer { .. } | Action::RemoveStore { .. } => REMOVAL,
        Action::AddPeer { .. } | Action::ReplacePeer { .. } | Action::General(General::Wipe { .. }) => NEW_PEER,
        Action::Flush { .. } | Action::Compact { .. } | Action::GcSnapshots { .. } => MAINTENANCE,
        Action::General(General::PowerLoss { .. }) | Action::Restart { .. } | Action::Upgrade { .. } => START,
        Action::UnsafeRecover { .. } => RECOVERY,
        Action::General(General::Isolate { .. } | General::Partition { .. }) => &["role-changed"],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use harness::System as _;

    use super::*;

    #[test]
    fn each_effect_is_a_fact_of_a_store() {
        let facts = crate::Store::facts();
        for name in
            [SPLIT, MERGE, TRANSFER, LOG_COMPACTION, REMOVAL, NEW_PEER, CATCH_UP, MAINTENANCE, START, RECOVERY].concat()
        {
            assert!(facts.iter().any(|fact| fact.name == name && fact.component != "placement"), "`{name}`");
        }
    }
}
