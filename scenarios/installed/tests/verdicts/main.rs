//! The commands on small systems of installed programs. Their program is `keeper`.
//!
//! The tests in `python` need Python, so they belong to the slow check `systems`.

mod assertions;
mod commands;
mod containers;
mod differences;
mod ends;
mod explanations;
mod folder;
mod image;
mod operator;
mod promises;
#[cfg(feature = "systems")]
mod python;
mod search;
mod setup;
mod workloads;
