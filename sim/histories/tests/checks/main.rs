//! Tests the checkers of histories.

mod bank;
mod brute_force;
mod budget;
mod exhaustive;
mod files;
mod formats;
mod losses;
mod public;
mod rules;
mod second_opinion;
