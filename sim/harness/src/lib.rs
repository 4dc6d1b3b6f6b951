//! The part of Reenact that works for every system under test.
//!
//! A system implements [`System`]: its steps, knobs, events, checkers and scenarios, and a function
//! that runs one plan. The harness does the rest: it reads and prints plans, records events, runs
//! the checkers and shrinks plans that fail.
//!
//! ```text
//!  seed --scenario--> Plan --System::run--> events --checkers--> Verdict --shrink--> smaller Plan
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`system`] | the interface between the harness and a system |
//! | [`plan`] | a plan as a value and as TOML text |
//! | [`scenario`] | named generators of plans |
//! | [`generate`] | random plans from the tables of a system |
//! | [`event`] | the events that checkers see, and the files that hold them |
//! | [`check`] | the checker framework |
//! | [`recorder`] | passes each event of a run to checkers, triggers and waiting steps |
//! | [`trigger`] | counts the events that a run must reach to prove anything |
//! | [`evidence`] | the record of what runs have done and checked |
//! | [`properties`] | the assertions of programs, and their results over many runs |
//! | [`explored`] | the crash points and the pairs that runs have hit |
//! | [`obligations`] | the declarations of a system file, and the evidence of runs for them |
//! | [`report`] | the page that explains a run |
//! | [`run`] | the options of a run, and its outcome as a system returns it |
//! | [`result`] | the result of a run, as workers send it and commands use it |
//! | [`failure`] | a failure as data: its subject, machine, exit status and step |
//! | [`verdict`] | classes and fingerprints of outcomes |
//! | [`registry`] | the tables of a system as `list` shows them |
//! | [`renamed`] | old names, which plans and event files may still have |
//! | [`any`] | systems and plans without their types |
//! | [`cli`] | the command line |
//! | [`shrink`] | finds a smaller plan that fails in the same way |
//! | [`isolated`] | the request and the answer of a run in another process |
//! | [`seed`] | seeds, named splits and random streams |
//! | [`losses`] | finds the smallest set of unsynced writes whose loss reproduces a failure |
//! | [`survival`] | power losses in plans and reports |
//! | [`counter`] | a tiny system for the tests of the harness |
//!
//! The harness knows no store and no simulator, so a system may run in any way, as long as its runs
//! repeat exactly.

#[doc(hidden)]
pub mod any;
#[doc(hidden)]
pub mod cases;
pub mod check;
pub mod cli;
pub mod costs;
#[doc(hidden)]
pub mod counter;
pub mod event;
#[doc(hidden)]
pub mod evidence;
#[doc(hidden)]
pub mod explored;
#[doc(hidden)]
pub mod fact_shares;
#[doc(hidden)]
pub mod failure;
#[doc(hidden)]
pub mod generate;
#[doc(hidden)]
pub mod isolated;
#[doc(hidden)]
pub mod losses;
#[doc(hidden)]
pub mod obligations;
pub mod plan;
#[doc(hidden)]
pub mod properties;
pub mod recorder;
pub mod registry;
pub mod renamed;
pub mod report;
#[doc(hidden)]
pub mod result;
pub mod run;
pub mod scenario;
#[doc(hidden)]
pub mod shrink;
pub mod survival;
pub mod system;
pub mod trigger;
pub mod verdict;

// For the macros.
#[doc(hidden)]
pub use serde;

// The module `counter` uses the macros, which name this crate as other crates do.
extern crate self as harness;

pub use seeds as seed;

pub use crate::{
    event::{Body, Event},
    plan::Plan,
    run::{Outcome, RunOptions},
    scenario::{GenerateOptions, History, Scenario},
    seed::{Seed, Stream},
    system::System,
};
