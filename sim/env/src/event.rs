//! Events: what a process reports about itself.
//!
//! The system that emits the events defines their type. An event sink decides what happens to them: the real
//! environment writes them to a file, and a simulation passes them to its checkers.

use std::sync::Arc;

pub use events::Facts;
pub use events::NamedEvent;

/// Defines the enum `Fact`: the events that a process reports with [`Env::emit`](crate::Env::emit).
///
/// In the short form, all fields are `u64`:
///
/// ```
/// env::facts! {
///     /// A node won an election.
///     Elected "elected" { term },
/// }
/// assert_eq!(Fact::Elected { term: 7 }.name(), "elected");
/// ```
///
/// In the long form, each row has two groups of fields. Steps can wait for those in the first group, which are a
/// `Number` (`u64`) or a `Text` (`String`). Those in the second group can have any type that serde supports.
///
/// ```
/// env::facts! {
///     /// A node applied a command.
///     Applied "applied" { index: Number, key: Text } { command: Vec<u8> }
/// }
/// ```
#[macro_export]
macro_rules! facts {
    ($($rows:tt)*) => {
        $crate::fact_table! { ["env::serde", ::std::string::String] $($rows)* }
    };
}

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
