//! The kernel model, with the items of release 0.2.0 that the machine does not use.

pub mod proc;

pub use ::machine::kernel::*;
