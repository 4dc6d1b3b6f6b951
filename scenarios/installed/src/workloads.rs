//! The workloads other than keys. A run draws one of those in the system file, and lets it work beside the keys.
//!
//! The operations are made by *workers*: programs on the machines of the clients, which call the user's functions.
//! Each has one operation at a time, so the functions need no locks. They get [`Order`]s through a file, as the
//! clients of keys do, and print [`Notice`]s.
//!
//! | module | contents |
//! |---|---|
//! | `draw` | draws the operations |
//! | `results` | brings the results of the user's functions into one form |
//! | `judge` | gives the events to the checker of the crate `histories` |

pub mod draw;
pub mod judge;
pub mod results;

use histories::workload::Kind;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::facts::Answer;

/// The variable with the name of the workload that a program serves.
pub const VARIABLE: &str = "REENACT_WORKLOAD";

/// A function that the user writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Function {
    Transact,
    Append,
    Follow,
    Put,
    Take,
    Acknowledge,
    Add,
    Read,
    Transfer,
    Acquire,
    Renew,
    Release,
}

impl Function {
    /// The functions of a workload. The first one writes.
    pub fn of(kind: Kind) -> &'static [Self] {
        match kind {
            Kind::Transactions => &[Self::Transact],
            Kind::Log => &[Self::Append, Self::Follow],
            Kind::Queue => &[Self::Put, Self::Take, Self::Acknowledge],
            Kind::Bank => &[Self::Transfer, Self::Read],
            Kind::Lease => &[Self::Acquire, Self::Renew, Self::Release],
            _ => &[Self::Add, Self::Read],
        }
    }

    /// Its name in the system file, in Python and in histories.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Transact => "transact",
            Self::Append => "append",
            Self::Follow => "follow",
            Self::Put => "put",
            Self::Take => "take",
            Self::Acknowledge => "acknowledge",
            Self::Add => "add",
            Self::Read => "read",
            Self::Transfer => "transfer",
            Self::Acquire => "acquire",
            Self::Renew => "renew",
            Self::Release => "release",
        }
    }
}

/// Requests that a worker carries out one after the other.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Order {
    /// The time on the wall before which it waits.
    pub at: f64,
    /// The time on the wall after which it drops the rest.
    pub until: f64,
    pub requests: Vec<Request>,
}

/// Something to do, and the machine to ask.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Request {
    #[serde(flatten)]
    pub what: What,
    pub node: String,
}

/// The run draws its orders ahead, so the worker decides what depends on a result.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "lowercase")]
pub enum What {
    /// Calls a function with an argument.
    Call { f: Function, value: Value },
    /// Gets the entries after the last one that this machine has given, or those from the beginning.
    Follow { anew: bool },
    /// Takes a message, and acknowledges it. With `crashes`, the worker ends between the two.
    Take { crashes: bool },
    /// Renews the lease if the worker has it. Otherwise tries to acquire it as this holder.
    Hold { holder: u64 },
    /// Releases the lease if the worker has it. With `crashes`, the worker ends in place of that.
    Release { crashes: bool },
}

/// A line of a worker.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "reenact", rename_all = "lowercase")]
pub enum Notice {
    /// It has imported the module for Python.
    Imported,
    /// It takes orders from now on.
    Serves { functions: Vec<Function> },
    /// An operation begins.
    Calls { f: Function, value: Value },
    /// The operation ends. `value` is the result, or the error.
    Returns { answer: Answer, value: Value },
    /// It has carried out an order.
    Done,
    /// It ends, as its order says.
    Crashes,
}
