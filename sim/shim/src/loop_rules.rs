//! The rules that end busy loops in kernel versions 1 to 3, which saved plans and storage libraries use.
//!
//! Later versions have the jump counter instead. These rules depend on real time, so a loop that changes memory does
//! not repeat exactly. They must not be improved, because that would change the runs of saved plans.
//!
//! | module | contents |
//! |---|---|
//! | `spins` | detects threads that busy-wait, and lets others run |
//! | `unlocks` | detects busy-wait loops that use a mutex, by counting unlocks |
//! | `go_preemption` | advances time while a test's goroutines only compute, so that Go preempts them |

pub mod go_preemption;
pub mod spins;
pub mod unlocks;

use crate::prelude::*;

/// Whether this run ends loops by these rules.
pub fn apply(task: &Task) -> bool {
    !task.has_fix(Fix::JumpCounter)
}
