//! Checks that a run is the same on every host. Simulated machines must see nothing of the host, and if a host cannot
//! run them, Reenact must say how to fix that.

mod action;
mod container;
mod docker;
mod examples;
mod findings;
mod open;
mod overlays;
mod place;
mod refusals;
#[allow(dead_code, reason = "these tests start a copy of the program")]
#[path = "../programs/tested.rs"]
mod tested;
mod views;
