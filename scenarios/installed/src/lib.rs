//! Clusters of installed programs as a system for the harness.
//!
//! A *system file* says which programs run on which machines, and how a client uses them. The programs are the
//! unmodified ones of this host. They run on simulated machines, with a network, disks and clocks whose faults come
//! from a plan.
//!
//! ```text
//!  system file --SystemFile---> plan --control process--> Cluster of the crate `machine`
//!                                          |
//!                                          +--> events --checkers--> verdict
//! ```
//!
//! Each layer imports only from those below it. The step `layers` of `cargo check-all check` enforces that.
//!
//! | layer | contents |
//! |---|---|
//! | `released` | the released types, which convert to the private ones and back |
//! | `commands` | `test`, `init`, `enter`, `open`, `coverage`, `bench`, `doctor`, and the `main` functions |
//! | `system` | the interface to the harness |
//! | `search` | records the events of a system, and draws random plans |
//! | `run` | runs a plan |
//! | `check` | the checkers and the evidence for obligations, which see only events |
//! | `client` | the protocol of clients, and the client that runs the user's commands |
//! | `facts` | the events that programs and clients cause, excuses, and the frozen phrases of fingerprints |
//! | `spec` | the system file or compose file, its obligations, and the steps and knobs of plans |
//! | `last_words` | finds the cause of an exit or a crash in a log |

#![doc(hidden)]

mod check;
mod client;
mod commands;
mod facts;
mod last_words;
mod released;
mod run;
mod runners;
mod search;
mod spec;
mod system;

/// The system file.
pub mod description {
    pub use crate::{
        released::description::{Client, Description, Limits, Node},
        spec::KEYS,
    };
}

pub use self::{
    commands::{
        bench::measure as bench,
        coverage::Args as CoverageArgs,
        doctor::examine as doctor,
        enter::Args as EnterArgs,
        init::Args as InitArgs,
        open::Args as OpenArgs,
        program::{alone, inside, main, system},
        test::Args as TestArgs,
    },
    released::Installed,
};
