//! The values that the text fields of the store's facts can have.
//!
//! A step that waits for any other value never begins, so a `forbid` with a typo would always pass. If you add a value
//! in `node`, add it here. A test compares this table with the facts of a run.

use node::release::RELEASES;

const CACHE_STATES: &[&str] = &["pending", "loading", "active", "loading-canceled", "pending-evict", "evicting"];
const CACHE_EVENTS: &[&str] = &[
    "apply-snapshot",
    "prepare-merge",
    "commit-merge",
    "rollback-merge",
    "delete-range",
    "destroy-peer",
    "become-follower",
];
const CACHE_LOAD_CAUSES: &[&str] = &["auto", "preload", "become-leader", "manual"];
const CACHE_LOAD_FAILURES: &[&str] = &["read-failed", "canceled", "memory-limit", "cross-check"];
const CACHE_PROGRESS: &[&str] =
    &["scheduled", "started", "loaded", "evicted", "deleted", "replaced", "stale", "split", "unexpected-state"];

const OPERATORS: &[&str] = &[
    "add-peer",
    "replace-peer",
    "add-learner",
    "replace-learner",
    "promote-peer",
    "remove-peer",
    "move-leader",
    "balance-peer",
    "balance-leader",
    "split",
    "merge",
];
const RECOVERY_ENDS: &[&str] = &["finished", "failed"];
const RECOVERY_STAGES: &[&str] = &[
    "idle",
    "collect-report",
    "tombstone-tiflash-learner",
    "force-leader-for-commit-merge",
    "force-leader",
    "demote-failed-voter",
    "create-empty-region",
    "exit-force-leader",
];

const PEER_ENDS: &[&str] = &["gone", "merged", "recovery", "removed", "split", "stale", "superseded"];
const PROPOSALS: &[&str] = &[
    "normal",
    "conf-change",
    "split",
    "compact-log",
    "compute-hash",
    "verify-hash",
    "collect",
    "prepare-merge",
    "commit-merge",
    "rollback-merge",
];
const REFUSALS: &[&str] = &[
    "not-leader",
    "epoch-not-match",
    "store-not-match",
    "server-is-busy",
    "stale-command",
    "snapshot-overlaps",
    "unreadable-message",
    "recovery-under-way",
    "merging",
];
const WAKE_UPS: &[&str] = &[
    "follower-unreachable",
    "leader-unreachable",
    "message",
    "merge",
    "removed",
    "request",
    "split",
    "safe-point",
    "compact-log",
    "recovery",
    "operator",
    "outdated",
    "neighbour-gone",
];
const FORCE_LEADER_REFUSALS: &[&str] =
    &["failpoint", "no-log", "has-majority", "timeout", "leads", "follows", "removed", "vote-rejected", "abandoned"];
const REGION_CHANGES: &[&str] =
    &["create", "recover", "split", "conf-change", "snapshot", "prepare-merge", "merge", "rollback-merge"];
const SNAPSHOT_REMOVALS: &[&str] =
    &["collected", "stale", "size-limit", "leftover", "after-apply", "after-send", "failed"];

/// Returns all values of a field, or `None` if it holds free text, such as a path, a key or an error message.
pub(crate) fn of(fact: &str, field: &str) -> Option<Vec<&'static str>> {
    let values: &[&[&str]] = match (fact, field) {
        (_, "release") => return Some(RELEASES.iter().map(|release| release.name).collect()),
        (_, "family") => &[&["default", "write", "lock", "raft"]],
        ("raft-log-moving" | "raft-log-moved", "from" | "to") => &[&["raft", "raft-engine"]],

        ("cache-transition", "from") => &[CACHE_STATES, &["none"]],
        ("cache-transition", "to") => &[CACHE_STATES, &["removed"]],
        ("cache-transition", "cause") => &[CACHE_EVENTS, CACHE_LOAD_CAUSES, CACHE_LOAD_FAILURES, CACHE_PROGRESS],
        ("cache-split" | "cache-met-event" | "cache-unexpected-state", "state") => &[CACHE_STATES],
        ("cache-met-event", "event") => &[CACHE_EVENTS],
        ("cache-load-failed", "cause") => &[CACHE_LOAD_FAILURES],
        ("cache-load-refused", "cause") => &[CACHE_LOAD_CAUSES],
        ("cache-load-refused", "why") => {
            &[&["memory-limit", "cached", "being-evicted", "historical-readers", "overlaps", "pending"]]
        }
        ("cache-collection-held", "by") => &[&["own", "historical"]],
        ("cache-cross-checked", "why") => &[&["load", "round"]],
        ("cache-unexpected-state", "at") => &[&["prepare-for-apply", "split-region"]],

        ("placement-store-put" | "placement-store-recovered", "state") => &[&["up", "offline", "tombstone"]],
        ("operator-created" | "operator-ended", "kind") => &[OPERATORS],
        ("operator-ended", "outcome") => &[&["done", "stale", "timeout", "target-leaves"]],
        ("recovery-stage", "stage") => &[RECOVERY_STAGES, RECOVERY_ENDS],
        ("recovery-ended", "outcome") => &[RECOVERY_ENDS],
        ("placement-commanded", "command") => &[&["remove-tombstones"]],
        ("placement-commanded", "outcome") => &[&["accepted"]],
        ("placement-store-commanded", "command") => &[&["remove", "destroy", "up", "tombstone"]],

        ("entry-applied", "kind") => &[&["normal", "conf-change", "empty"]],
        ("content-hashed", "why") => &[&["snapshot", "split", "merge", "restart", "compute-hash"]],
        ("resolve-failed", "reason") => &[&["not-found", "tombstone", "unreachable"]],
        ("log-line", "about") => &[&["store-not-found", "request-failed", "reconnection-cancelled"]],
        ("refusal-received", "request") => &[&["read", "replica-read", "command"]],
        ("refusal-received", "reason") => &[&["not-leader", "unknown", "other"]],
        ("format-refused", "format") => &[&["blob-header", "manifest-tag", "raft-log"]],
        ("queue-full", "queue") => &[&["mailbox", "requests", "apply", "log", "snapshots"]],

        ("peer-closed" | "peer-destroyed", "reason") => &[PEER_ENDS],
        ("role-changed", "role") => &[&["follower", "pre-candidate", "candidate", "leader"]],
        ("proposed", "kind") => &[PROPOSALS],
        ("lease-revoked", "reason") => &[&["closed", "merge", "stepped-down", "transfer", "removed", "split"]],
        ("read-served", "by") => &[&["lease", "read-index", "replica"]],
        ("request-refused", "reason") => &[REFUSALS],
        ("region-woken", "reason") => &[WAKE_UPS],
        ("force-leader-refused", "reason") => &[FORCE_LEADER_REFUSALS],
        ("force-leader-exited", "reason") => &[&["plan", "deposed", "not-elected"]],

        ("region-changed", "reason") => &[REGION_CHANGES],
        ("split-child", "outcome") => &[&["created", "replaced", "left-alone"]],
        ("merge-counters", "part") => &[&["source", "target", "merged"]],
        ("merge-source-destroyed", "by") => &[&["commit", "snapshot", "stale"]],
        ("region-state-written" | "region-state-recovered", "state") => {
            &[&["normal", "applying", "merging", "tombstone"]]
        }
        ("snapshot-registered" | "snapshot-deregistered", "purpose") => {
            &[&["generating", "sending", "receiving", "applying"]]
        }
        ("snapshot-file-removing", "reason") => &[SNAPSHOT_REMOVALS],
        ("snapshot-collect-wanted", "reason") => &[&["collected", "stale", "leftover"]],
        _ => return None,
    };
    Some(values.concat())
}
