//! The parts of one run of any system: its plan, its events, the checkers and the verdict.
//!
//! ```text
//!  seed --scenario--> Plan --System::run--> events --checkers--> Verdict
//! ```
//!
//! This crate knows nothing of campaigns, reports or commands. `harness` builds those on it.
//!
//! | module | contents |
//! |---|---|
//! | [`system`] | the traits that a system under test implements |
//! | [`plan`] | all inputs to a run, as a value and as TOML text |
//! | [`scenario`] | named plan generators |
//! | [`generate`] | generates random plans from a system's kinds of steps |
//! | [`aiming`] | the recording run of a Rust system |
//! | [`event`] | the events that checkers see, and event files |
//! | [`check`] | the checker framework |
//! | [`recorder`] | passes each event of a run to checkers, triggers and waiting steps |
//! | [`open_calls`] | finds a call that gets no answer without a fault |
//! | [`failing_calls`] | decides whether calls keep failing without a fault |
//! | [`trigger`] | counts the events that a run must reach to count as a pass |
//! | [`evidence`] | counters for what runs did and checked |
//! | [`limits`] | the kinds of bugs that a pass does not rule out |
//! | [`cases`] | the results of the test cases in a user's test suite |
//! | [`run`] | the options of a run |
//! | [`outcome`] | the outcome of a run |
//! | [`failure`] | a failure as structured data: its subject, machine, exit status and step |
//! | [`verdict`] | the class and the fingerprint of an outcome |
//! | [`migrate`] | reads what earlier releases stored |
//! | [`isolated`] | the request and response for a run in an isolated process |
//! | [`seed`] | seeds, and the named random streams derived from them |
//! | [`sources`] | notices binaries that are older than their sources |
//! | [`survival`] | the types that describe power losses in plans and reports |
//! | [`counter`] | a tiny system for testing the harness |
//! | [`account`] | the events and messages that explain a failure, as data |
//! | [`costs`], [`known`], [`list`] | a run's costs, the entries for known failures, and a system's own lists |
//! | [`text`], [`error`], [`version`] | escaping, refused input, and the identity of this build |
//!
//! Some modules parse Reenact's own sentences, so search for a phrase before you change it. `account/scope` parses
//! violation messages, `recorder/timeline` timeline lines, `event/simulator` exit statuses, and `known` fingerprints.

#![warn(missing_docs)]

pub mod account;
pub mod aiming;
pub mod cases;
pub mod check;
pub mod costs;
pub mod counter;
pub mod error;
pub mod event;
pub mod evidence;
pub mod failing_calls;
pub mod failure;
pub mod generate;
pub mod isolated;
pub mod known;
pub mod limits;
pub mod list;
pub mod migrate;
pub mod open_calls;
pub mod outcome;
pub mod plan;
pub mod recorder;
pub mod run;
pub mod scenario;
pub mod sources;
pub mod survival;
pub mod system;
pub mod text;
pub mod trigger;
pub mod verdict;
pub mod version;

// The exported macros use serde through this path, so their callers need not depend on it.
#[doc(hidden)]
pub use {events::fact_table, serde};

// `facts!` refers to serde as `harness::serde`. This alias lets the `counter` module use it, too.
extern crate self as harness;

pub use seeds as seed;

pub use crate::{
    event::{Body, Event},
    outcome::Outcome,
    plan::Plan,
    run::RunOptions,
    scenario::{GenerateOptions, History, Scenario},
    seed::{Seed, Stream},
    system::System,
};
