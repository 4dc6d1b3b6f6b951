//! Uses a saved plan as a regression test for a later build or a changed system file.
//!
//! Such a plan can pass although its bug is still there, for example because a fault no longer takes effect. A pass
//! therefore counts only if the run could have revealed the original failure.
//!
//! | module | purpose |
//! |---|---|
//! | `rebase` | applies a saved plan to the current system file |
//! | `needs` | records the conditions of a failure, and checks that a later run met them |
//! | `settings` | decides which changes to the system file may hide the failure |
//! | `variables` | finds the inherited variables that a failing test reads |
//! | `stronger` | proposes variants of a plan that fail with more seeds |
//! | `aims` | proposes variants for a bug that an edit has moved |

pub mod aims;
pub mod needs;
pub mod rebase;
pub mod settings;
pub mod stronger;
pub mod variables;
