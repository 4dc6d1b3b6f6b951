//! Random delays for network and disk operations.

use crate::seed::Stream;

/// A distribution of delays in nanoseconds of true time: uniform, with an optional tail.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Latency {
    /// The shortest delay.
    pub min_ns: u64,
    /// The longest delay without the tail.
    pub max_ns: u64,
    /// One in this many delays is in the tail; 0 for no tail.
    pub tail_one_in: u64,
    /// The longest delay in the tail.
    pub tail_max_ns: u64,
}

impl Latency {
    /// No delay.
    pub const NONE: Latency = Latency::between(0, 0);

    /// A uniform distribution without a tail.
    pub const fn between(min_ns: u64, max_ns: u64) -> Self {
        Latency { min_ns, max_ns, tail_one_in: 0, tail_max_ns: 0 }
    }

    pub(crate) fn draw(&self, stream: &mut Stream) -> u64 {
        if self.tail_one_in > 0 && stream.ratio(1, self.tail_one_in) {
            return stream.range(self.max_ns..=self.tail_max_ns.max(self.max_ns));
        }
        if self.max_ns > self.min_ns { stream.range(self.min_ns..=self.max_ns) } else { self.min_ns }
    }

    pub(crate) fn is_none(&self) -> bool {
        *self == Self::NONE
    }
}
