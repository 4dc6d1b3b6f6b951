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
//! The crate `runs` has what a single run needs, and this crate exports its modules, too. These build on it:
//!
//! | module | contents |
//! |---|---|
//! | [`properties`] | sums up the results of the assertions in the programs under test |
//! | [`explored`] | sums up which crash points and other fault targets the runs hit |
//! | [`obligations`] | sums up which declarations of a system file the runs exercised |
//! | [`fact_shares`] | detects events that became much rarer than in a baseline |
//! | [`costs`] | compares the costs of the same plans on two builds |
//! | [`report`] | the HTML page that explains a run |
//! | [`registry`] | the rows that the `list` command prints |
//! | [`any`] | type-erased systems and plans |
//! | [`cli`] | the command line |
//! | [`campaign`] | runs many generated plans, and keeps their failures |
//! | `questions` | reruns a plan to explain, shrink or confirm its failure |
//! | [`pool`] | the worker processes |
//! | `known` | matches failures against those that the user listed as known |
//! | [`notices`], [`exit`] | hints and progress, and exit statuses |
//! | [`shrink`] | finds a smaller plan that fails in the same way |
//! | [`losses`] | finds the smallest set of unsynced writes whose loss reproduces a failure |
//!
//! The harness depends on neither the store nor a simulator. A system may execute its plans in any way, as long as its
//! runs are deterministic.
//!
//! Some modules parse Reenact's own sentences, so search for a phrase before you change it. `report/sentence` parses
//! violation messages, and `cli/replay` timeline lines. `obligations`, `cli/output/case` and `cli/report/corpus` match
//! prefixes.

#![warn(missing_docs)]

pub mod any;
pub mod cache;
pub mod called;
pub mod campaign;
pub mod cli;
pub mod costs;
pub mod exit;
mod experiment;
pub mod explored;
pub mod fact_shares;
pub mod invocation;
mod known;
pub mod losses;
pub mod notices;
pub mod obligations;
pub mod pool;
pub mod properties;
mod questions;
pub mod registry;
pub mod report;
pub mod shapes;
pub mod shrink;
pub mod text;

use runs::version;
pub use runs::{
    Body, Event, GenerateOptions, History, Outcome, Plan, RunOptions, Scenario, Seed, Stream, System, actions, aiming,
    cases, check, checked_names, closed_list, counter, error, event, evidence, facts, failing_calls, failure, generate,
    isolated, knobs, limits, migrate, name_lists, open_calls, outcome, plan, recorder, run, scenario, seed,
    small_system, sources, survival, system, trigger, verdict,
};
// `facts!` uses serde through this path, so its callers need not depend on it.
#[doc(hidden)]
pub use runs::serde;
