//! The user's client for `Cluster::linearizable`, without its type.

use std::{fmt::Display, time::Duration};

use env::{BoxFuture, Env};

/// A call is slow after this time, or after [`SLOW_FACTOR`] times the fastest success if that is longer.
pub const SLOW_AFTER: Duration = Duration::from_secs(2);
/// See [`SLOW_AFTER`].
pub const SLOW_FACTOR: u32 = 4;

/// That time doubles for each slow call in a row. During the faults, it does so only this often.
pub const DOUBLINGS_MAX: u32 = 3;

/// The most slow calls of one client. Each makes the search for an order more expensive.
const SLOW_CALLS_MAX: usize = 8;

/// Whether a client with `count` slow calls cancels the oldest, which has this `age`. The run must first have had the
/// `recovery` time to judge that call, and counts it on another clock.
pub fn cancels_oldest(count: usize, age: Duration, recovery: Duration) -> bool {
    count >= SLOW_CALLS_MAX && age >= 2 * recovery
}

/// Creates the user's client.
pub type Connect<F> = Box<dyn Fn(Env<F>, Vec<String>) -> Box<dyn Registers> + Send + Sync>;

/// The user's client, without its type.
pub trait Registers: Send {
    /// Writes `value` if there is one, and otherwise reads.
    fn perform(&mut self, key: u64, value: Option<u64>) -> BoxFuture<'_, Result<Option<u64>, String>>;
}

type Read<C, E> = for<'a> fn(&'a mut C, u64) -> BoxFuture<'a, Result<Option<u64>, E>>;
type Write<C, E> = for<'a> fn(&'a mut C, u64, u64) -> BoxFuture<'a, Result<(), E>>;

pub(crate) fn erase<C, E>(client: C, read: Read<C, E>, write: Write<C, E>) -> Box<dyn Registers>
where
    C: Send + 'static,
    E: Display + 'static,
{
    Box::new((client, read, write))
}

impl<C: Send, E: Display> Registers for (C, Read<C, E>, Write<C, E>) {
    fn perform(&mut self, key: u64, value: Option<u64>) -> BoxFuture<'_, Result<Option<u64>, String>> {
        let (client, read, write) = self;
        Box::pin(async move {
            match value {
                Some(value) => write(client, key, value).await.map(|()| None).map_err(|error| error.to_string()),
                None => read(client, key).await.map_err(|error| error.to_string()),
            }
        })
    }
}
