//! Measures the CPU time of a step or a test, including all processes that it starts.
//!
//! It uses a kernel counter, as `perf stat` does. The times that `wait` returns omit the processes that die with their
//! PID namespace, and those use about half of the time of a run.

use std::time::{Duration, Instant};

use perf_event::events::Software;
use perf_event::{Builder, Counter};

/// The time that some work took.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cost {
    pub real: Duration,
    /// `None` if the host forbids the counter, as `kernel.perf_event_paranoid = 3` does.
    pub cpu: Option<Duration>,
}

/// Measures this thread, and all threads and processes that it starts from now on.
pub struct Stopwatch {
    started: Instant,
    counter: Option<Counter>,
}

impl Stopwatch {
    pub fn start() -> Self {
        Self { started: Instant::now(), counter: task_clock().ok() }
    }

    pub fn stop(self) -> Cost {
        let nanoseconds = self.counter.and_then(|mut counter| counter.read().ok());
        Cost { real: self.started.elapsed(), cpu: nanoseconds.map(Duration::from_nanos) }
    }
}

fn task_clock() -> std::io::Result<Counter> {
    let mut builder = Builder::new().kind(Software::TASK_CLOCK);
    builder.inherit(true);
    let mut counter = builder.build()?;
    counter.enable()?;
    Ok(counter)
}
