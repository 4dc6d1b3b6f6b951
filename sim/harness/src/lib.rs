//! The part of Reenact that all systems under test share.
//!
//! A system implements [`System`]. It lists its steps, knobs (the settings in a plan), events, checkers and scenarios,
//! and provides a function that runs one plan. The harness does the rest: it parses and prints plans, records events,
//! runs the checkers, and shrinks failing plans.
//!
//! ```text
//!  seed --scenario--> Plan --System::run--> events --checkers--> Verdict --shrink--> smaller Plan
//! ```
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
//! | [`trigger`] | counts the events that a run must reach to count as a pass |
//! | [`evidence`] | counters for what runs did and checked |
//! | [`properties`] | sums up the results of the assertions in the programs under test |
//! | [`explored`] | sums up which crash points and other fault targets the runs hit |
//! | [`obligations`] | sums up which declarations of a system file the runs exercised |
//! | [`limits`] | the kinds of bugs that a pass does not rule out |
//! | [`fact_shares`] | detects events that became much rarer than in a baseline |
//! | [`costs`] | compares the costs of the same plans on two builds |
//! | [`cases`] | the results of the test cases in a user's test suite |
//! | [`report`] | the HTML page that explains a run |
//! | [`run`] | the options of a run |
//! | [`outcome`] | the outcome of a run |
//! | [`failure`] | a failure as structured data: its subject, machine, exit status and step |
//! | [`verdict`] | the class and the fingerprint of an outcome |
//! | [`registry`] | the rows that the `list` command prints |
//! | [`migrate`] | reads what earlier releases stored |
//! | [`any`] | type-erased systems and plans |
//! | [`cli`] | the command line |
//! | [`campaign`] | runs many generated plans, and keeps their failures |
//! | `questions` | reruns a plan to explain, shrink or confirm its failure |
//! | [`pool`] | the worker processes |
//! | `known` | matches failures against those that the user listed as known |
//! | [`notices`], [`text`], [`error`], [`exit`] | hints and progress, escaping, refused input, and exit statuses |
//! | [`shrink`] | finds a smaller plan that fails in the same way |
//! | [`isolated`] | the request and response for a run in an isolated process |
//! | [`seed`] | seeds, and the named random streams derived from them |
//! | [`losses`] | finds the smallest set of unsynced writes whose loss reproduces a failure |
//! | [`survival`] | the types that describe power losses in plans and reports |
//! | [`counter`] | a tiny system for testing the harness |
//!
//! The harness depends on neither the store nor a simulator. A system may execute its plans in any way, as long as its
//! runs are deterministic.
//!
//! Some modules parse Reenact's own sentences, so search for a phrase before you change it. `report/scope` and
//! `report/sentence` parse violation messages, `recorder/timeline` and `cli/replay` parse timeline lines, and
//! `event/simulator` parses exit statuses. `obligations`, `cli/output/case` and `cli/report/corpus` match prefixes, and
//! `known` parses fingerprints and causes.

#![warn(missing_docs)]

pub mod aiming;
pub mod any;
pub mod cache;
pub mod called;
pub mod campaign;
pub mod cases;
pub mod check;
pub mod cli;
pub mod costs;
pub mod counter;
pub mod error;
pub mod event;
pub mod evidence;
pub mod exit;
mod experiment;
pub mod explored;
pub mod fact_shares;
pub mod failure;
pub mod generate;
pub mod invocation;
pub mod isolated;
mod known;
pub mod limits;
pub mod losses;
pub mod migrate;
pub mod notices;
pub mod obligations;
pub mod outcome;
pub mod plan;
pub mod pool;
pub mod properties;
mod questions;
pub mod recorder;
pub mod registry;
pub mod report;
pub mod run;
pub mod scenario;
pub mod shapes;
pub mod shrink;
pub mod survival;
pub mod system;
pub mod text;
pub mod trigger;
pub mod verdict;
mod version;

// The exported macros use serde through this path, so their callers need not depend on it.
#[doc(hidden)]
pub use {events::fact_table, serde};

// The exported macros refer to this crate as `harness`. This alias lets the `counter` module use them, too.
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
