//! Declares a system of several nodes, and tests it from the command line or in a `#[test]`.
//!
//! ```no_run
//! use std::io;
//!
//! use env::Env;
//! use sim::cluster::{Cluster, Me, check};
//!
//! env::facts! {
//!     /// The node has started this often.
//!     Started "started" { count },
//! }
//!
//! async fn node(env: Env<Fact>, me: Me) -> io::Result<()> {
//!     # let _ = (env, me);
//!     // …
//!     # Ok(())
//! }
//!
//! Cluster::new()
//!     .nodes("node", 3..=5, node)
//!     .invariant("counts", || (), |(), event| {
//!         let Fact::Started { count } = *event.fact?;
//!         check!(count > 0, "{} forgot its start", event.node)
//!     })
//!     .test();
//! ```
//!
//! `docs/cluster.md` is the guide.

mod allowed;
mod assertions;
mod commands;
mod hooks;
mod invariant;
mod linearizable;
mod moved_faults;
mod obligations;
mod observed;
mod operator;
mod outages;
mod plans;
mod recovery;
mod registers;
mod restarted_clients;
mod setup;
mod steady;
mod support;
mod system;
mod traced;
mod unserved;

pub use ::cluster::{Allowed, Call, Checked, Event, Me, Script, Tolerate, check};

pub use self::commands::Tasks;

/// A cluster that runs in this simulator. Each test compiles the runner for its own facts, unlike `reenact::Cluster`.
pub type Cluster<F> = ::cluster::Cluster<F, Tasks>;
