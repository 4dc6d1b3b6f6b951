//! The HTML report that explains a run, and the analysis that it shares with the terminal output.
//!
//! [`page`] renders a run's [`RunHistory`] as one self-contained file.

pub(crate) mod blame;
pub(crate) mod cause;
pub(crate) mod cycle;
pub mod page;
pub(crate) mod related_operations;
pub mod sentence;

pub use runs::account::{Fate, MessageEnd, RunHistory, Subject, history, recording};
