//! Detects a hung disk.
//!
//! A write can hang for minutes, for example if a network disk loses its connection. The store then cannot acknowledge
//! writes, but its raft loop keeps running: its leaders still send heartbeats, so no other peer takes over. The log
//! writer and apply therefore record when each write begins and ends. If a write takes too long, the store's leaders
//! step down; see `peer/guard`.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use crate::env::Instant;

/// The tasks whose writes are watched.
#[derive(Clone, Copy, Debug)]
pub enum Writer {
    Log,
    Apply,
}

/// When the current write of each [`Writer`] began, plus 1 ns; 0 if there is none. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct DiskWatch(Arc<[AtomicU64; 2]>);

impl DiskWatch {
    /// Notes that a write begins.
    pub fn begin(&self, writer: Writer, now: Instant) {
        self.0[writer as usize].store(now.0 + 1, Ordering::Relaxed);
    }

    /// Notes that the write has ended.
    pub fn end(&self, writer: Writer) {
        self.0[writer as usize].store(0, Ordering::Relaxed);
    }

    /// Whether a write has taken at least this long.
    pub fn hangs(&self, now: Instant, limit: Duration) -> bool {
        let began = self.0.iter().map(|began| began.load(Ordering::Relaxed)).filter(|began| *began > 0).min();
        began.is_some_and(|began| now.since(Instant(began - 1)) >= limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_current_writes_count() {
        let (watch, limit) = (DiskWatch::default(), Duration::from_nanos(10));
        assert!(!watch.hangs(Instant(50), limit));
        watch.begin(Writer::Log, Instant(0));
        watch.begin(Writer::Apply, Instant(5));
        assert_eq!([9, 10].map(|now| watch.hangs(Instant(now), limit)), [false, true]);
        watch.end(Writer::Log);
        assert_eq!([14, 15].map(|now| watch.hangs(Instant(now), limit)), [false, true]);
        watch.end(Writer::Apply);
        assert!(!watch.hangs(Instant(50), limit));
    }
}
