//! Limits the disk traffic that building a snapshot may cause.
//!
//! It uses the operating system's I/O statistics for the task. If they are unreadable, it falls back to the builder's
//! own estimate, because missing statistics must never stop a store.

use std::time::Duration;

use failpoints::defect;

use crate::{defects, env::Env, fact::Text, region::RegionId, store::fact::snapshot::Fact};

/// Limits the traffic of one build.
pub(super) struct RateLimit {
    env: Env,
    region: RegionId,
    /// Bytes per second. 0 means no limit.
    rate: u64,
    last: Option<u64>,
    complained: bool,
}

impl RateLimit {
    /// Starts to count the traffic.
    pub(super) fn new(env: &Env, region: RegionId, rate: u64) -> RateLimit {
        let mut rate_limit = RateLimit { env: env.clone(), region, rate, last: None, complained: false };
        rate_limit.last = rate_limit.read();
        rate_limit
    }

    fn read(&mut self) -> Option<u64> {
        match self.env.io_stats.task_io_bytes() {
            Ok(bytes) => Some(bytes.read + bytes.written),
            Err(error) => {
                if !self.complained {
                    self.complained = true;
                    let cause = Text::from(error.to_string());
                    self.env.emit(Fact::StatisticsUnreadable { region: self.region, cause });
                }
                if defect!(self.env.points, defects::TIKV_18030) {
                    panic!("called `Result::unwrap()` on an `Err` value: \"open: {error}\"");
                }
                None
            }
        }
    }

    /// Waits until the traffic since the last call is within the allowed rate. `estimate` is used
    /// if the statistics are unreadable.
    pub(super) async fn wait(&mut self, estimate: u64) {
        let now = self.read();
        let bytes = match (self.last, now) {
            (Some(last), Some(now)) => now.saturating_sub(last),
            _ => estimate,
        };
        self.last = now;
        if self.rate > 0 && bytes > 0 {
            let nanos = u128::from(bytes) * 1_000_000_000 / u128::from(self.rate);
            self.env.sleep(Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))).await;
        }
    }
}
