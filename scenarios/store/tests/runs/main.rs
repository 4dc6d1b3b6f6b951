//! Tests that run whole plans: regressions, historic defects, and plans with a known outcome.

mod defects;
mod expectations;
mod injected_defects;
mod narrow_faults;
mod plans;
mod regressions;
