//! The account of a run that its report shows.
//!
//! If a report is requested, the run keeps all its events and network messages in memory ([`recording`]). At the end,
//! `select` picks the part that explains the violation, and returns it as plain data ([`RunHistory`]). Even a run with
//! a million events therefore gives a small report.
//!
//! The account also tracks the state of a system's objects, such as the replicas of a region, which the data calls
//! *things*. In [`System::subjects`](crate::System::subjects), a system says how an event changes them.

pub(crate) mod crash_loops;
pub mod history;
mod operations;
pub mod recording;
pub(crate) mod scope;
mod select;

pub use self::{
    history::{Fate, RunHistory},
    recording::MessageEnd,
};

/// An object in the system under test that an event is about, such as a region's replica, and how the event changes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    /// The object's name, such as `region 6`. Several processes may each have an object with this name.
    pub name: String,
    /// The fields that the event sets, with their new values.
    pub fields: Vec<(&'static str, String)>,
}

impl Subject {
    /// Creates a subject for the object with this name, without any changed fields.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), fields: Vec::new() }
    }

    /// Adds a field that the event sets, with its new value.
    #[must_use]
    pub fn with(mut self, field: &'static str, value: impl ToString) -> Self {
        self.fields.push((field, value.to_string()));
        self
    }
}
