//! Re-exports the crate [`env`](::env), with `Env` specialized to emit the engine's facts.

pub use ::env::*;

use crate::fact::Fact;

/// Gives the engine its clock, disk, tasks and random numbers.
pub type Env = ::env::Env<Fact>;
