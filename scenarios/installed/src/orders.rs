//! The orders of a run to the clients that Reenact brings: the loop in `client`, and the module for Python.
//!
//! The run draws all operations, and appends them to a file, one order a line. `null` ends the client. The client
//! prints each operation as a history has it, and a [`Notice`] when it has no work left.

use serde::{Deserialize, Serialize};

/// The variable with the path of the file.
pub const VARIABLE: &str = "REENACT_ORDERS";

/// A pause, then operations, one after the other.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Order {
    /// The pause, in seconds.
    pub pause: f64,
    /// The time on the wall at which the client drops the order. Without one, it does so at the first failure.
    pub until: Option<f64>,
    /// The operations.
    pub requests: Vec<Request>,
}

/// An operation to make.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Request {
    /// Its kind.
    pub kind: Kind,
    /// Its key.
    pub key: String,
    /// The value of a write.
    pub value: Option<String>,
    /// The value that a compare-and-set expects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old: Option<String>,
    /// The machine to ask.
    pub node: String,
}

/// A kind of operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// Stores a value.
    Write,
    /// Returns the value of a key.
    Read,
    /// Removes a key.
    Remove,
    /// Stores a value if the key has the expected one.
    Cas,
}

impl Kind {
    /// The name of its command or function.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Read => "read",
            Self::Remove => "remove",
            Self::Cas => "cas",
        }
    }
}

/// A line of a client about itself.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "reenact", rename_all = "lowercase")]
pub enum Notice {
    /// A program has imported the module, so it will probably take orders.
    Imported,
    /// The client takes orders from now on.
    Can {
        /// The operations that it has.
        kinds: Vec<Kind>,
    },
    /// It has carried out an order.
    Done,
}
