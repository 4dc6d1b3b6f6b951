//! Control runs: extra runs of a plan, usually with one possible cause removed, that show how to interpret the result
//! of the original run. They work because runs are deterministic, so a control differs only in what was changed.
//!
//! | module | the question that its control settles |
//! |---|---|
//! | `blame` | Does a command fail because of a bug, or because of a mistake in the system file? |
//! | `symptoms` | Does a failure need the steps that wait for the failure's own log line? |
//! | `sweeps` | Does a failure that a `sweep` step found by rewinding the disks also follow an ordinary power loss? |
//! | `expected_state` | Which state would an operation have produced if no crash had interrupted it? |
//! | `flakiness` | Which source of variation does the failure of a standalone test depend on? |
//! | `monitor_baseline` | Which results of the monitor go on without faults? |
//! | `watchdogs` | Did a program exit only because one of its threads was suspended for long? |

pub mod blame;
pub mod expected_state;
pub mod flakiness;
pub mod monitor_baseline;
pub mod sweeps;
pub mod symptoms;
pub mod watchdogs;
