//! The limits of a store's queues.
//!
//! Tasks must not lose each other's results, so a store limits work at the point where it enters. If a queue is full,
//! the store refuses a request as busy, and drops a raft message or a snapshot, which raft sends again. Every other
//! queue entry either results from admitted work or exists once per peer. The limits on outgoing messages and proposals
//! are in `options`.

use std::sync::Arc;

use super::fact::lifecycle::Fact;
use crate::env::Env;

/// The most entries that each queue of a store takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueLimits {
    /// Messages that wait for the raft loop.
    pub mailbox: usize,
    /// Requests of clients that have no answer yet. This includes the reads that wait for the reader.
    pub requests: usize,
    /// Committed entries of one region that wait for apply.
    pub apply: usize,
    /// Writes of one region that wait for the log writer.
    pub log: usize,
    /// Snapshots that the store sends or receives.
    pub snapshots: usize,
}

impl Default for QueueLimits {
    fn default() -> QueueLimits {
        QueueLimits { mailbox: 40_960, requests: 40_960, apply: 65_536, log: 4_096, snapshots: 32 }
    }
}

/// Counts the requests that have no answer yet. Each of them holds a clone.
#[derive(Clone, Debug, Default)]
pub(super) struct OpenRequests(Arc<()>);

impl OpenRequests {
    pub(super) fn count(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }
}

/// Whether a queue with `length` entries is full. If so, emits a fact.
pub(super) fn is_full(env: &Env, queue: &'static str, length: usize, limit: usize) -> bool {
    let is_full = length >= limit;
    if is_full {
        env.emit(Fact::QueueFull { queue: queue.into(), length: length as u64 });
    }
    is_full
}
