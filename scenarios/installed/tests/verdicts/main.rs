//! The commands on small systems of installed programs. Their program is `keeper`.
//!
//! The tests in `python` need Python, so they belong to the slow check `systems`.

mod commands;
mod differences;
mod ends;
mod explanations;
mod folder;
mod operator;
mod promises;
#[cfg(feature = "systems")]
mod python;
mod search;
mod setup;
mod workloads;
