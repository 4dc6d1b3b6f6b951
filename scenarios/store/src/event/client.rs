//! Events that clients report: their requests, the timestamps of their writes, and the answers.
//!
//! The placement driver gives out each timestamp once, so a timestamp names one version of a key.
//! All edits of an attempt have the same timestamp. After a definite conflict, the next attempt of
//! a write gets a new timestamp. If an attempt gets no answer, the next one uses the same timestamp
//! again.
//!
//! Values appear as digests. Every write of a run has a different value.

use std::sync::Arc;

use bytes::Bytes;
use node::fact::Text;
use serde::{Deserialize, Serialize};

/// An event that a client reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum ClientEvent {
    /// An operation begins. `op` is unique in the run.
    Invoked { client: u32, op: u64, ask: Request },
    /// The next attempt of the operation will write with this timestamp, or read as of it. The
    /// client reports this before it sends anything.
    Stamped { client: u32, op: u64, timestamp: u64 },
    /// The operation has ended for the client. If it never does, its outcome is unknown.
    Returned { client: u32, op: u64, outcome: OpOutcome },
}

/// The request of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// Reads the newest version of a key. `by` is the kind of read: `lease`, `read-index` or
    /// `replica`.
    Get { key: Bytes, by: Text },
    /// Reads the newest values from `start` up to `end`, which is exclusive. An empty `end` stands
    /// for the end of the key space. If `by` is `snapshot`, the scan reads all regions as of the
    /// timestamp that `Stamped` reports.
    Scan { start: Bytes, end: Bytes, by: Text },
    /// Writes atomically in one region: a put, a deletion, a compare-and-swap, or several of them.
    /// Each key has at most one edit.
    Write { edits: Arc<[Edit]> },
}

/// The number of the client that the first step of a plan uses to write or read. Each step has a client of its own.
pub(crate) const FIRST_CLIENT_OF_STEPS: u32 = 1_000_000;

/// The kind of a read that sees the state as of a timestamp.
pub const SNAPSHOT: &str = "snapshot";

/// The change of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edit {
    pub key: Bytes,
    /// The digest of the value; `None` for a deletion.
    pub value: Option<u64>,
    /// For a compare-and-swap: the timestamp of the value that must exist, or 0 for no value.
    pub expect: Option<u64>,
}

/// How an operation ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OpOutcome {
    /// The write took effect with this timestamp. No other attempt of the operation ever will.
    Written { timestamp: u64 },
    /// The answer to a get.
    Got(SeenVersion),
    /// The answer to a scan. Each region that the client asked gives one part, which is atomic by
    /// itself. The parts need not cover the whole range.
    Scanned { parts: Arc<[ScanPart]> },
    /// No attempt of the operation took effect, and none ever will. If a compare-and-swap was
    /// refused, `found` is the timestamp of the newest version that existed.
    Failed { reason: Text, found: Option<u64> },
    /// The write may have taken effect, or may still do so.
    Unknown,
}

/// The newest version of a key, as a read found it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenVersion {
    pub key: Bytes,
    /// 0 if there is no version. A tombstone has a timestamp until garbage collection removes it.
    pub timestamp: u64,
    /// The digest of the value; `None` for a tombstone or if there is no version.
    pub value: Option<u64>,
}

/// The answer of one region to a scan. It has every key with a value between `start` and `end`, and
/// no other key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanPart {
    pub region: u64,
    pub start: Bytes,
    /// Exclusive; empty for the end of the key space. If the scan met its limit, it ends right
    /// after the last key.
    pub end: Bytes,
    /// In the order of the keys.
    pub seen: Vec<SeenVersion>,
}

/// The digest of a value in events.
pub fn value_digest(value: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(value)
}

impl harness::system::ClientEvent for ClientEvent {
    fn begins(&self) -> Option<(u64, &'static str)> {
        match self {
            Self::Invoked { op, ask, .. } => Some((*op, kind(ask))),
            _ => None,
        }
    }

    fn in_words(&self) -> Option<String> {
        Some(match self {
            Self::Invoked { op, ask, .. } => format!("{}: {}", operation_name(*op), request_in_words(ask)),
            Self::Stamped { op, timestamp, .. } => format!("{} will write version {timestamp}", operation_name(*op)),
            Self::Returned { op, outcome, .. } => format!("{} {}", operation_name(*op), outcome_in_words(outcome)),
        })
    }

    fn ends(&self) -> Option<(u64, bool)> {
        match self {
            Self::Returned { op, outcome, .. } => {
                Some((*op, !matches!(outcome, OpOutcome::Failed { .. } | OpOutcome::Unknown)))
            }
            _ => None,
        }
    }
}

/// The name of an operation in reports: its client, and its number there.
pub fn operation_name(op: u64) -> String {
    let (client, number) = (op >> 40, op & ((1 << 40) - 1));
    match client.checked_sub(FIRST_CLIENT_OF_STEPS.into()) {
        Some(position) => format!("operation {number} of step {}", position + 1),
        None => format!("operation {client}-{number}"),
    }
}

fn request_in_words(ask: &Request) -> String {
    match ask {
        Request::Get { key, by } => format!("reads {} by {by}", key.escape_ascii()),
        Request::Scan { start, end, by } => {
            format!("scans {}..{} by {by}", start.escape_ascii(), end.escape_ascii())
        }
        Request::Write { edits } => {
            let edit = |edit: &Edit| {
                let key = edit.key.escape_ascii();
                match (edit.value, edit.expect) {
                    (None, _) => format!("deletes {key}"),
                    (Some(_), None) => format!("writes {key}"),
                    (Some(_), Some(0)) => format!("writes {key} if it has no value"),
                    (Some(_), Some(version)) => format!("writes {key} if it has version {version}"),
                }
            };
            edits.iter().map(edit).collect::<Vec<_>>().join(", ")
        }
    }
}

fn outcome_in_words(outcome: &OpOutcome) -> String {
    match outcome {
        OpOutcome::Written { timestamp } => format!("succeeds as version {timestamp}"),
        OpOutcome::Got(seen) if seen.timestamp == 0 => format!("finds no value for {}", seen.key.escape_ascii()),
        OpOutcome::Got(seen) => format!("finds version {} of {}", seen.timestamp, seen.key.escape_ascii()),
        OpOutcome::Scanned { parts } => {
            format!("finds {} keys", parts.iter().map(|part| part.seen.len()).sum::<usize>())
        }
        OpOutcome::Failed { reason, .. } => format!("fails: {reason}"),
        OpOutcome::Unknown => "gets no answer, so its outcome is unknown".to_owned(),
    }
}

/// The kind of an operation, as workloads name it.
fn kind(ask: &Request) -> &'static str {
    match ask {
        Request::Get { by, .. } => match by.as_str() {
            "lease" => "read",
            "read-index" => "read-index",
            _ => "follower-read",
        },
        Request::Scan { by, .. } if by.as_str() == SNAPSHOT => "snapshot-scan",
        Request::Scan { .. } => "scan",
        Request::Write { edits } => match &edits[..] {
            [edit] if edit.expect.is_some() => "cas",
            [edit] if edit.value.is_none() => "delete",
            [_] => "put",
            _ => "batch",
        },
    }
}
