//! The real environment: tokio's clock and tasks, files below one directory, TCP.
//!
//! A panic in any task makes the process exit with status 101, just as a panic ends a simulated process.

mod disk;
mod event_file;
#[cfg(feature = "metrics")]
mod metrics;
mod net;
mod process;
#[cfg(feature = "metrics")]
mod scrape;

use std::{
    io,
    panic::AssertUnwindSafe,
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime},
};

use failpoints::Points;
use futures::FutureExt;
use parking_lot::Mutex;
use rand_xoshiro::{
    Xoshiro256PlusPlus,
    rand_core::{Rng as _, SeedableRng},
};
use serde::Serialize;

pub use event_file::EventFile;
#[cfg(feature = "metrics")]
pub use metrics::{Metric, MetricTable, Metrics, Source};
#[cfg(feature = "metrics")]
pub use scrape::serve_metrics;

use crate::{BoxFuture, Clock, Disk, Env, EventSink, Instant, Rng, Spawn, Task};

/// The environment of a real process whose files are below `root`. It needs a running tokio
/// runtime.
///
/// Events go to `events`; without a file they are discarded. Failpoints are off.
pub fn env<E: Serialize + 'static>(root: &Path, events: Option<EventFile>) -> io::Result<Env<E>> {
    Ok(Env {
        clock: Arc::new(RealClock { origin: now() }),
        disk: disk(root)?,
        net: Arc::new(net::RealNet),
        spawn: Arc::new(RealSpawn),
        rng: Arc::new(RealRng(Mutex::new(Xoshiro256PlusPlus::from_seed(process::random_bytes()?)))),
        io_stats: Arc::new(process::ProcIo),
        events: match events {
            Some(file) => Arc::new(file) as Arc<dyn EventSink<E>>,
            None => Arc::new(()),
        },
        points: Points::none(),
    })
}

/// The directory `root` as a disk. The directory is created if it is missing.
pub fn disk(root: &Path) -> io::Result<Arc<dyn Disk>> {
    Ok(Arc::new(disk::RealDisk::new(root)?))
}

struct RealClock {
    origin: std::time::Instant,
}

#[expect(clippy::disallowed_methods, reason = "this is the real clock")]
fn now() -> std::time::Instant {
    std::time::Instant::now()
}

impl Clock for RealClock {
    fn now(&self) -> Instant {
        let passed = now().saturating_duration_since(self.origin);
        Instant(u64::try_from(passed.as_nanos()).expect("a process runs far less than 500 years"))
    }

    #[expect(clippy::disallowed_methods, reason = "this is the real clock")]
    fn wall_ns(&self) -> u64 {
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
    }

    #[expect(clippy::disallowed_methods, reason = "this is the real clock")]
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }
}

struct RealSpawn;

impl Spawn for RealSpawn {
    #[expect(clippy::disallowed_methods, reason = "this is the real runtime")]
    fn spawn(&self, name: &'static str, future: BoxFuture<'static, ()>) -> Task {
        let guarded = async move {
            if AssertUnwindSafe(future).catch_unwind().await.is_err() {
                // The panic hook has printed the message.
                tracing::error!(task = name, "a task panicked; the process exits");
                std::process::exit(101);
            }
        };
        let handle = tokio::spawn(guarded).abort_handle();
        Task::new(move || handle.abort())
    }

    fn exit(&self, cause: &str) {
        tracing::error!(cause, "the process exits");
        std::process::exit(1);
    }
}

struct RealRng(Mutex<Xoshiro256PlusPlus>);

impl Rng for RealRng {
    fn next_u64(&self) -> u64 {
        self.0.lock().next_u64()
    }
}
