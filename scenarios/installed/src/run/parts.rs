//! The parts of a run. Each owns its state, borrows the core, and never lets time pass.
//!
//! | module | contents |
//! |---|---|
//! | `programs` | all programs that the run has started, with their output and their exits |
//! | `commands` | the commands of the system file as programs |
//! | `containers` | the disks and roots of the machines that have an image |
//! | `disks` | the disks that `once` has made |
//! | `forks` | starts scripts of Python without a new interpreter |
//! | `logs` | output and log files, with their alarms and their limit |
//! | `faults` | the faults that last |
//! | `delays` | the delays of threads, as on a busy host |
//! | `sweep` | the histories of the disks at the steps `sweep` |
//! | `entries` | the steps that wait for a function, and the counts of entries |
//! | `calls` | the steps that wait for a call, and let it fail |
//! | `pairs` | the activities that have happened during each condition |
//! | `throttle` | notices programs that send messages in a loop |
//! | `traffic` | finds the node that sends the most |
//! | `servers` | the programs of the system: their starts, and every way in which they exit or crash |
//! | `clients` | the programs of all workloads, their orders and their counts |
//! | `successes` | how each function of the clients has fared after the trial |
//! | `operator` | the admin steps that wait or run |
//! | `invariants` | the open questions of the invariants |
//! | `assertions` | the messages that programs send through the SDKs of Antithesis |

pub mod assertions;
pub mod calls;
pub mod clients;
pub mod commands;
pub mod containers;
pub mod delays;
pub mod disks;
pub mod entries;
pub mod faults;
mod forks;
pub mod invariants;
pub mod logs;
pub mod missing;
pub mod operator;
pub mod pairs;
pub mod programs;
pub mod servers;
pub mod successes;
pub mod sweep;
mod throttle;
pub mod traffic;
