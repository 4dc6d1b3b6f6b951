//! The same run on every computer: machines see nothing of it, and a computer that refuses a run names the remedy.

mod action;
mod container;
mod docker;
mod examples;
mod findings;
mod open;
mod overlays;
mod place;
mod refusals;
#[path = "../programs/tested.rs"]
mod tested;
mod views;
