//! Everything that a process may use: clock, disk, network, tasks, randomness, I/O statistics,
//! events and failpoints.
//!
//! A process gets one [`Env`] and uses nothing else of the operating system. The same code then
//! runs for real, on tokio and files ([`real`]), and in a simulation (the crate `sim`).
//!
//! | module | contents |
//! |---|---|
//! | [`clock`] | monotonic time, wall time, sleeping |
//! | [`disk`] | files and directories below one root |
//! | [`net`] | connections that carry frames |
//! | [`process`] | tasks, random numbers, I/O statistics |
//! | [`event`] | what a process reports about itself |
//! | [`real`] | the implementation on tokio, files and TCP |
//! | [`memory`] | a network, and a disk that can crash, in memory for unit tests |
//! | [`contract`] | tests that every implementation has to pass |
//!
//! The parts are trait objects and not type parameters. A dynamic call costs about ten nanoseconds;
//! a type parameter would appear in every signature of the system that uses it.
//!
//! ```
//! use std::io;
//!
//! use bytes::Bytes;
//! use env::{Env, Open};
//!
//! async fn count_starts(env: &Env) -> io::Result<u64> {
//!     let file = env.disk.open("starts", Open::Create).await?;
//!     file.append(Bytes::from_static(b"x")).await?;
//!     file.sync().await?;
//!     env.disk.sync_dir("").await?;
//!     file.len().await
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> io::Result<()> {
//! # let dir = tempfile::tempdir()?;
//! # let root = dir.path();
//! let env = env::real::env(root, None)?;
//! assert_eq!(count_starts(&env).await?, 1);
//! # Ok(())
//! # }
//! ```

#![warn(missing_docs)]

pub mod clock;
pub mod contract;
pub mod disk;
pub mod event;
pub mod memory;
pub mod net;
pub mod process;
pub mod real;

use std::{fmt, future::Future, pin::Pin, sync::Arc, time::Duration};

pub use bytes::Bytes;
pub use failpoints::Points;
// `facts!` uses these paths, so that its callers need no further dependencies.
#[doc(hidden)]
pub use {events::fact_table, serde};

pub use crate::{
    clock::{Clock, Instant},
    disk::{Disk, File, Open, Stat, read_exact_at},
    event::{EventSink, NamedEvent},
    net::{Connection, Delivery, FRAME_BYTES_MAX, FrameReceiver, FrameSender, Listener, Net, SILENCE_MAX, check_frame},
    process::{IoBytes, IoStats, Rng, Spawn, Task},
};

/// A boxed future that may move between threads. A simulation has one thread, but tokio has
/// several.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Everything that one incarnation of a process may use. Cheap to clone.
///
/// `E` is the type of the events that the process emits. A process without events uses `Env<()>`,
/// which is the default.
pub struct Env<E = ()> {
    /// The clock of this process.
    pub clock: Arc<dyn Clock>,
    /// The directory tree of this process. It outlives the process.
    pub disk: Arc<dyn Disk>,
    /// Connections to other processes.
    pub net: Arc<dyn Net>,
    /// Starts tasks of this process.
    pub spawn: Arc<dyn Spawn>,
    /// Random numbers of this process.
    pub rng: Arc<dyn Rng>,
    /// The operating system's count of disk traffic.
    pub io_stats: Arc<dyn IoStats>,
    /// Receives the events of this process.
    pub events: Arc<dyn EventSink<E>>,
    /// Failpoints and defect switches of this process.
    pub points: Points,
}

impl<E> Env<E> {
    /// Emits an event. The sink has handled it when this returns.
    #[inline]
    pub fn emit(&self, event: impl Into<E>) {
        self.events.emit(event.into());
    }

    /// The monotonic time of this process's clock.
    #[inline]
    pub fn now(&self) -> Instant {
        self.clock.now()
    }

    /// Sleeps by this process's clock.
    pub fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.clock.sleep(duration)
    }

    /// Starts a task of this process. A panic in it ends the process.
    pub fn spawn(&self, name: &'static str, future: impl Future<Output = ()> + Send + 'static) -> Task {
        self.spawn.spawn(name, Box::pin(future))
    }

    /// Waits for `future`, but no longer than `limit` by this process's clock. Returns `None` after
    /// the limit.
    pub async fn timeout<T>(&self, limit: Duration, future: impl Future<Output = T> + Send) -> Option<T> {
        let sleep = self.clock.sleep(limit);
        let future = std::pin::pin!(future);
        match futures::future::select(future, sleep).await {
            futures::future::Either::Left((value, _)) => Some(value),
            futures::future::Either::Right(_) => None,
        }
    }

    /// The environment of a component whose events have a type of their own.
    pub fn of_component<F: Into<E> + 'static>(&self) -> Env<F>
    where
        E: 'static,
    {
        self.with_events(Arc::new(event::Component(Arc::clone(&self.events))))
    }

    /// The same environment with another receiver of events.
    pub fn with_events<F>(&self, events: Arc<dyn EventSink<F>>) -> Env<F> {
        Env {
            clock: Arc::clone(&self.clock),
            disk: Arc::clone(&self.disk),
            net: Arc::clone(&self.net),
            spawn: Arc::clone(&self.spawn),
            rng: Arc::clone(&self.rng),
            io_stats: Arc::clone(&self.io_stats),
            events,
            points: self.points.clone(),
        }
    }

    /// Gives the process the failpoints and defect switches of `catalog`. They wait by this
    /// process's clock, draw from `seed`, and report to `observer` when they fire.
    #[must_use]
    pub fn with_points(
        self,
        catalog: failpoints::Catalog,
        seed: u64,
        observer: Arc<dyn failpoints::Observer>,
    ) -> Env<E> {
        let timer = Arc::new(PointTimer(Arc::clone(&self.clock)));
        Env { points: Points::new(catalog, seed, timer, observer), ..self }
    }
}

/// The clock on which failpoints wait.
struct PointTimer(Arc<dyn Clock>);

impl failpoints::Timer for PointTimer {
    fn sleep(&self, duration: Duration) -> failpoints::BoxFuture<'static, ()> {
        self.0.sleep(duration)
    }
}

// A derived `Clone` would ask for `E: Clone`.
impl<E> Clone for Env<E> {
    fn clone(&self) -> Env<E> {
        self.with_events(Arc::clone(&self.events))
    }
}

impl<E> fmt::Debug for Env<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Env")
    }
}
