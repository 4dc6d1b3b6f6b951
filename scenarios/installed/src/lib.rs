//! Clusters of installed programs as a system for the harness.
//!
//! A *system file* says which programs run on which machines, and how a client uses them. The
//! programs are the unmodified ones of this computer. They run on simulated machines, with a network,
//! disks and clocks whose faults come from a plan.
//!
//! ```text
//!  system file --Description--> plan --control process--> Cluster of the crate `machine`
//!                                          |
//!                                          +--> events --checkers--> verdict
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`description`] | the system file |
//! | `containers` | machines with an image, and compose files |
//! | `files` | the files of the user that programs see |
//! | `steps` | the steps of plans |
//! | `knobs` | the settings of plans |
//! | `facts` | the events that programs and clients cause |
//! | `system` | the interface to the harness |
//! | `swarm` | draws random plans |
//! | `run` | runs a plan |
//! | `orders` | the operations that a run asks of its clients |
//! | `client` | the client that runs the user's commands, as a program on a simulated machine |
//! | `workloads` | transactions, logs, queues and the other workloads beside the keys |
//! | `ledger` | the values that each key may have |
//! | `last_words` | finds the cause of an end in a log |
//! | `explain` | what a power loss had to lose, and the keys that a page shows |
//! | `summary` | says what runs have judged |
//! | `check` | the checkers, which know no program |
//! | `cli` | the commands that only installed programs have |
//! | `init` | writes the system files that come with the program |
//! | `bench` | compares the processor time with that of the real kernel |
//! | `open` | starts a real program on the disk of a failure |
//! | `doctor` | tries all that a run needs from the computer |
//! | `system_file` | finds and reads the system file that a command names |
//! | `program` | the `main` functions |

#![doc(hidden)]

mod bench;
mod check;
mod cli;
mod client;
mod containers;
pub mod description;
mod doctor;
mod explain;
mod facts;
mod files;
mod init;
mod knobs;
mod last_words;
mod ledger;
mod open;
mod orders;
mod program;
mod run;
mod steps;
mod summary;
mod swarm;
mod system;
mod system_file;
mod used;
mod workloads;

pub use self::{
    bench::measure as bench,
    doctor::examine as doctor,
    init::Args as InitArgs,
    open::Args as OpenArgs,
    program::{alone, inside, main, system},
    system::Installed,
};
