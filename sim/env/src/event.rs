//! Events: what a process reports about itself.
//!
//! The system that emits the events defines their type. An event sink decides what happens to them: the real
//! environment writes them to a file, and a simulation passes them to its checkers.

use std::sync::Arc;

pub use events::NamedEvent;

/// Receives the events of a process.
pub trait EventSink<E>: Send + Sync {
    /// Handles an event before it returns. In a simulation, faults that react to the event take
    /// effect before this returns.
    fn emit(&self, event: E);
}

/// Discards all events.
impl<E> EventSink<E> for () {
    fn emit(&self, _: E) {}
}

/// Hands the events of one component to the sink of the whole process.
pub(crate) struct Component<E>(pub(crate) Arc<dyn EventSink<E>>);

impl<E, F: Into<E>> EventSink<F> for Component<E> {
    fn emit(&self, event: F) {
        self.0.emit(event.into());
    }
}
