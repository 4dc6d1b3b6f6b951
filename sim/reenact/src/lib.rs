//! Tests a Rust node on a simulated network, disk and clock.
//!
//! A test declares a cluster of nodes, and the properties that must hold while Reenact injects faults. `cargo test`
//! runs any function or program as real processes, as `docs/rust.md` shows. A node that reaches the operating system
//! through an [`Env`] can also run on madsim, which is much faster:
//!
//! ```no_run
//! use std::io;
//!
//! use reenact::{Env, Open};
//!
//! reenact::facts! {
//!     /// The node has started this often.
//!     Started "started" { count },
//! }
//!
//! async fn node(env: Env<Fact>) -> io::Result<()> {
//!     let file = env.disk.open("starts", Open::Create).await?;
//!     file.append("x".into()).await?;
//!     file.sync().await?;
//!     env.emit(Fact::Started { count: file.len().await? });
//!     std::future::pending().await
//! }
//!
//! // This fails, because a power loss can remove the file: the node does not sync its directory.
//! # #[cfg(feature = "test")]
//! reenact::Cluster::new()
//!     .node("server", |env, _me| node(env))
//!     .invariant("counts-up", || 0, |last, event| {
//!         let Fact::Started { count } = *event.fact?;
//!         reenact::check!(count > std::mem::replace(last, count), "{} forgot a start", event.node)
//!     })
//!     .test();
//! ```
//!
//! Depend on this crate twice: without features for the node, and with the feature `test` in `[dev-dependencies]`. A
//! production build then contains neither a simulator nor failpoints, and gets its `Env` from [`real::env`].
//!
//! `docs/your-system.md` has the alias `cargo sim`, which selects madsim.

#![warn(missing_docs)]

#[cfg(feature = "test")]
mod any_fact;
#[cfg(feature = "test")]
mod simulator;

#[cfg(feature = "test")]
pub use cluster::{
    Allowed, Call, Checked, Event, Me, Script, Tolerate,
    action::{self, Action},
    check,
};
pub use env::{
    BoxFuture, Bytes, Clock, Connection, Delivery, Disk, Env, EventSink, FRAME_BYTES_MAX, File, FrameReceiver,
    FrameSender, Instant, Listener, Net, Open, Points, Rng, Stat, Task, memory, read_exact_at, real,
};
#[doc(hidden)]
pub use env::{fact_table, serde};
pub use failpoints;
#[cfg(all(feature = "test", madsim))]
pub use harness;
#[cfg(feature = "test")]
pub use processes::layer;
// Steps need only the types of `harness::plan`, so a test of real processes does not compile the commands.
#[cfg(all(feature = "test", not(madsim)))]
pub use runs as harness;
#[cfg(all(feature = "test", madsim))]
pub use sim;

/// A system under test. `F` is the `Fact` enum that [`facts!`] defines, or `()`. [`cluster::Cluster`] has its methods.
#[cfg(feature = "test")]
pub type Cluster<F = ()> = cluster::Cluster<F, simulator::Selected>;

/// Like `Box::pin`, for a future of a client or an operation that is not `Send`. Those run on one thread.
#[cfg(feature = "test")]
pub fn local<'a, T>(future: impl Future<Output = T> + 'a) -> BoxFuture<'a, T> {
    Box::pin(send_wrapper::SendWrapper::new(future))
}

/// Defines the enum `Fact`: the events that a process reports with [`Env::emit`]. See [`env::facts!`] for its two
/// forms.
#[macro_export]
macro_rules! facts {
    ($($rows:tt)*) => {
        $crate::fact_table! { ["reenact::serde", ::std::string::String] $($rows)* }
    };
}
