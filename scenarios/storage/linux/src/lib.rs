//! Keeps the import paths of release 0.2.0 working. New code should use the `machine` and `storage` crates directly.

#![doc(hidden)]

pub mod kernel;

pub use ::machine::{self, disk, record};
pub use ::storage::{library as storage, *};
