//! The same run on every computer: machines see nothing of it, and a computer that refuses a run names the remedy.

#[cfg(feature = "systems")]
mod docker;
#[cfg(feature = "systems")]
mod examples;
#[cfg(feature = "systems")]
mod findings;
mod open;
mod place;
mod refusals;
mod views;
