//! The error for input that a command refuses.

/// An error in the user's input, with the message to print. The program exits with status 2.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Refused(pub String);
