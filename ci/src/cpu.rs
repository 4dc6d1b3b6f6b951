//! Counts the CPU time of a step, with all processes that it starts.
//!
//! It uses a counter of the kernel, as `perf stat` does. The times that `wait` returns lack the processes that end with
//! their PID namespace, and those have about half of the time of a run.

use perf_event::events::Software;
use perf_event::{Builder, Counter};

/// A running count for this thread, and for all threads and processes that it starts from now on.
pub struct CpuTime(Counter);

impl CpuTime {
    /// Returns `None` if the host forbids the counter, as `kernel.perf_event_paranoid = 3` does.
    pub fn start() -> Option<Self> {
        let mut builder = Builder::new().kind(Software::TASK_CLOCK);
        builder.inherit(true);
        let mut counter = builder.build().ok()?;
        counter.enable().ok()?;
        Some(Self(counter))
    }

    pub fn seconds(mut self) -> Option<u64> {
        self.0.read().ok().map(|nanoseconds| std::time::Duration::from_nanos(nanoseconds).as_secs())
    }
}
