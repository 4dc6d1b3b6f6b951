//! Re-exports the crate [`env`](::env), with `Env` specialized to emit the node's facts.

pub use ::env::*;

use crate::fact::Fact;

/// Gives a node its clock, disk, network, tasks and random numbers.
pub type Env = ::env::Env<Fact>;
