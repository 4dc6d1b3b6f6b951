//! The paths that release 0.2.0 had for the crates `machine` and `storage`. New code uses those crates.

#![doc(hidden)]

pub mod kernel;

pub use ::machine::{self, disk, record};
pub use ::storage::{library as storage, *};
