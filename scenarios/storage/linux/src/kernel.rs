//! Re-exports the kernel model, and keeps the items from release 0.2.0 that `machine` does not use.

pub mod proc;

pub use ::machine::kernel::*;
