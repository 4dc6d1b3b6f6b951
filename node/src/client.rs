//! The client of a cluster, for applications. It finds the region of each key by itself.
//!
//! Every write carries a timestamp from the placement driver. The client repeats an attempt with
//! the same timestamp, so a store recognises a write that it has already applied. After an attempt
//! without an answer, only success is certain: a conflict may be with the client's own write.
//!
//! An operation succeeds, fails without any effect, or ends with [`Error::Unknown`]. There are no
//! transactions over several regions, and a scan reads each region separately.

mod admin;
mod cache;
mod connections;
mod read;
mod route;
pub mod site;
mod write;

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;

use crate::{env::Env, pd, region::StoreId};
use cache::RouteCache;
use connections::Connections;

pub use read::RegionScan;
pub use write::Change;

/// Timeouts and pauses of a client.
#[derive(Clone, Debug)]
pub struct Options {
    /// The timeout of one attempt.
    pub attempt: Duration,
    /// The timeout of a whole operation.
    pub deadline: Duration,
    /// The first pause between two attempts. It doubles after each attempt.
    pub pause_min: Duration,
    /// The longest pause between two attempts.
    pub pause_max: Duration,
    /// The timeout for opening a connection.
    pub connect: Duration,
    /// The minimum time between two connection attempts to the same store.
    pub reconnect_min: Duration,
    /// The settings of the placement driver's client.
    pub pd: pd::ClientOptions,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            attempt: Duration::from_secs(2),
            deadline: Duration::from_secs(10),
            pause_min: Duration::from_millis(10),
            pause_max: Duration::from_millis(500),
            connect: Duration::from_secs(1),
            reconnect_min: Duration::from_millis(100),
            pd: pd::ClientOptions::default(),
        }
    }
}

/// Why an operation did not succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The newest version is not the expected one. The operation had no effect.
    #[error("the newest version has timestamp {found}, not the expected one")]
    Unexpected {
        /// The timestamp of the newest version.
        found: u64,
    },
    /// The operation had no effect and will have none.
    #[error("the operation failed without effect: {0}")]
    Failed(String),
    /// The operation may have had an effect, or may still have one.
    #[error("the operation may have taken effect at timestamp {timestamp}: {cause}")]
    Unknown {
        /// The timestamp of the write, or 0 if the operation is not a write.
        timestamp: u64,
        /// The last failure.
        cause: String,
    },
}

/// A client of one cluster. Clones are cheap and share connections and cached regions.
#[derive(Clone)]
pub struct Client(Arc<Inner>);

struct Inner {
    env: Env,
    options: Options,
    pd: pd::Client,
    cache: Mutex<RouteCache>,
    connections: Connections,
    /// The store that gets all requests, even if it does not lead.
    only_store: Option<StoreId>,
}

impl Client {
    /// Creates a client of the cluster whose placement driver is at `pd_address`. It connects on
    /// the first request.
    pub fn new(env: &Env, pd_address: &str, options: Options) -> Client {
        let pd = pd::Client::new(env, pd_address, options.pd.clone());
        Client::with(env, pd, options, None)
    }

    /// Returns a client that sends all requests to one store, and follows no redirect.
    pub fn through(&self, store: StoreId) -> Client {
        Client::with(&self.0.env, self.0.pd.clone(), self.0.options.clone(), Some(store))
    }

    fn with(env: &Env, pd: pd::Client, options: Options, only_store: Option<StoreId>) -> Client {
        let connections = Connections::new(env, pd.clone(), options.connect, options.reconnect_min);
        Client(Arc::new(Inner { env: env.clone(), options, pd, cache: Mutex::default(), connections, only_store }))
    }

    /// Returns the client of the placement driver.
    pub fn pd(&self) -> &pd::Client {
        &self.0.pd
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Client")
    }
}

#[cfg(test)]
mod tests;
