//! The definition of a cluster of Rust nodes: its processes, steps, scenarios and properties.
//!
//! This crate knows no simulator. Users get [`Cluster`] from the crate `reenact`, which chooses one.

#![warn(missing_docs)]

pub mod action;
mod builder;
pub mod definition;
pub mod knobs;
mod map_facts;
pub mod mistakes;
mod process;
pub mod property;
pub mod registers;
mod script;
pub mod test;
pub mod traced;

use std::process::ExitCode;

use env::event::Facts;

pub use crate::{
    builder::Cluster,
    definition::{Definition, Tolerate},
    process::{Call, Exit, Me, Stop},
    property::{Allowed, Checked, Event},
    script::Script,
};

/// The name of the scenario with random plans.
pub const RANDOM: &str = "random";

/// The process that performs admin operations.
pub const OPERATOR: &str = "operator";

/// The word of `Cluster::without` that is no kind of step.
pub const ROLLBACK: &str = "rollback";

/// Runs the commands for a cluster.
pub trait Simulator {
    /// In a test, it panics instead of returning a failure.
    #[track_caller]
    fn start<F: Facts>(definition: Definition<F>, entry: Entry<'_>) -> ExitCode;
}

/// The method that ended a definition, with its arguments.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "see the methods")]
pub enum Entry<'a> {
    Main,
    Test,
    TestCommand { arguments: &'a str, status: u8, text: &'a str },
}
