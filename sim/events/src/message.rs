//! Describes what happened to a message, such as delivery or loss. Both simulated networks report this.

/// Reports what a network has done with a message. Traces hash the numbers of the variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageEnd {
    /// The receiver has it.
    Delivered,
    /// It is lost.
    Dropped,
    /// A second copy is on its way.
    Duplicated,
    /// It waits until a fault ends.
    Stalled,
    /// A fault delays it.
    Delayed,
    /// A fault reset its connection.
    Reset,
}
