//! The definition of a cluster of Rust nodes: its processes, steps, scenarios and properties.
//!
//! This crate knows no simulator. Users get [`Cluster`] from the crate `reenact`, which chooses one.

#![warn(missing_docs)]

pub mod action;
mod builder;
pub mod definition;
pub mod knobs;
mod map_facts;
mod process;
pub mod property;
pub mod registers;
mod script;

use std::process::ExitCode;

use env::event::Facts;

pub use crate::{
    builder::Cluster,
    definition::{Definition, Tolerate},
    process::{Call, Exit, Me, Stop},
    property::{Checked, Event},
    script::Script,
};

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
