//! Tests of the simulated disk, network, clocks and processes.
//!
//! They share one test binary, because each additional binary takes as long to compile as all of its tests.
#![expect(clippy::disallowed_macros, reason = "users' code has `select!`, and clippy accepts only this place for that")]

mod cluster;
mod declared;
mod disk_model;
mod env;
mod host;
mod outcome;
mod processes;
mod production;
mod raft;
mod runner;
mod script;
mod with_tokio;
mod world;
