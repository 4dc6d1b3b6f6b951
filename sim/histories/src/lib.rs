//! Judges recorded histories: whether those of registers are linearizable, and those of other [workloads](workload)
//! keep their promises.
//!
//! A history lists the operations of several clients: when each one began, when it ended, and what
//! it returned. It is *linearizable* if the operations have an order, in which each one takes
//! effect at a moment between its beginning and its end, that explains all results.
//!
//! ```text
//!  file --lines--> text --maps, log, json--> events --history--> operations
//!       --problem--> fingerprints and gates --search--> an order, or none --verdict--> violation
//! ```
//!
//! [`reader::read`] makes a history of a file, and [`history::Builder`] of events in memory. [`judge`] decides, and
//! [`Explainer`] puts the result into words. [`reader::read_any`] takes a file of any kind.

#![doc(hidden)]

mod configurations;
pub mod edn;
mod event;
pub mod explain;
mod fingerprint;
mod growth;
pub mod history;
mod lines;
mod position;
mod problem;
pub mod reader;
mod role;
mod search;
mod target;
mod value;
pub mod verdict;
mod window;
pub mod workload;

pub use self::{explain::Explainer, history::History, value::Value, verdict::judge};
