//! Tests clusters of installed (unmodified Linux) programs, as a system under test for the harness.
//!
//! A *system file* says which programs run on which machines, and how a client uses them. The programs come from the
//! host, but they run on simulated machines. A plan decides which faults hit their network, disks and clocks.
//!
//! ```text
//!  system file --SystemFile---> plan --control process--> Cluster of the crate `machine`
//!                                          |
//!                                          +--> events --checkers--> verdict
//! ```
//!
//! Each layer imports only from those below it, which a test in `ci` enforces.
//!
//! | layer | contents |
//! |---|---|
//! | `commands` | `test`, `init`, `enter`, `open`, `coverage`, `bench`, `doctor`, and the `main` functions |
//! | `system` | implements the harness's traits, including the hooks that shrink and explain a failure |
//! | `search` | records what a system does, and generates random plans that aim faults at those events |
//! | `run` | runs a plan |
//! | `check` | the checkers, and the evidence that a run exercised what the system file declares; both see only events |
//! | `client` | the client protocol, and the client that runs the user's commands |
//! | `runners` | recognises test runners, such as pytest, and reads their results |
//! | `facts` | the events that programs and clients cause, the events that relax a checker, and the fixed phrases in fingerprints |
//! | `spec` | parses system files and compose files, and defines the steps and knobs of plans |
//! | `migrate` | reads what earlier releases stored; `fingerprints` in it lies just above `check` |
//! | `log_tail` | finds the cause of an exit or a crash in the last lines of a log |
//!
//! Verdicts rely on three mechanisms. `spec/obligations` lists what must happen before a pass counts. `facts/excuse`
//! lets a fault or a procedure relax a checker. `run/controls/blame` distinguishes a bug from a mistake in the system
//! file.
//!
//! Some modules parse Reenact's own sentences, so search for a phrase before you change it. `facts` parses exit
//! statuses, and `run/workloads/keys/event_line` recognises a `cas` mismatch by its text. `log_tail/classify` searches
//! error messages for setup mistakes, which can change a verdict.

mod check;
mod client;
mod commands;
mod facts;
mod log_tail;
mod migrate;
mod run;
mod runners;
mod search;
mod spec;
mod system;

pub use self::{
    commands::{
        bench::measure as bench,
        coverage::Args as CoverageArgs,
        doctor::check_host as doctor,
        enter::Args as EnterArgs,
        entry_points::{alone, main_with, system},
        init::Args as InitArgs,
        open::Args as OpenArgs,
        test::Args as TestArgs,
    },
    spec::Installed,
};
