//! A store with the architecture of TiKV, and its placement driver.
//!
//! Clients and other stores send [`wire`] messages to a [`store`]. Its raft loop drives one peer
//! per region. The [`raftlog`] stores the logs of all peers, and the [`engine`] stores the data.
//! The placement driver [`pd`] knows the location of every region. All I/O goes through [`env`],
//! and every component emits [`fact`]s about its work.
//!
//! The code does not know whether it runs in the simulator or on a real machine.
//!
//! Functions that open or run a component return a boxed future. Rust compiles an `async fn` in the
//! crate that awaits it, so the simulator and every test would compile the whole store again.

pub mod cache;
pub mod client;
pub mod env;
pub mod fact;
pub mod key;
pub mod pd;
pub mod region;
pub mod rpc;
pub mod store;
pub mod wire;

pub use engine;
pub use raftlog;
pub use release::{self, defects, test_defects};

/// All failpoint sites and coverage marks, and all switches for defects of a node.
pub const CATALOG: failpoints::Catalog = failpoints::Catalog {
    sites: &[
        cache::site::TABLE,
        client::site::TABLE,
        engine::site::TABLE,
        pd::site::TABLE,
        raftlog::site::TABLE,
        store::site::TABLE,
        store::snapshot::site::TABLE,
    ],
    defects: &[defects::TABLE, test_defects::TABLE],
};
