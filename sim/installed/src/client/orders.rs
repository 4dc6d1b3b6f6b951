//! The protocol between a run and the clients that Reenact provides: the built-in client, and the `reenact.py` module.
//!
//! The run generates all operations, and appends them to a file as one JSON [`Order`] per line. The line `null` tells
//! the client to exit. The client reports its progress by printing one [`Notice`] per line. For operations on keys, it
//! prints lines of a history instead, because users' own client programs print that format, too.
//!
//! `reenact.py` must agree with these types. The encoding must also stay the same byte for byte, because it affects how
//! many system calls a client makes, and so how saved plans replay.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{facts::Completion, spec::workloads::Function};

/// The environment variable that gives a client the path of the file from which it reads its orders, which are batches
/// of requests to perform.
pub const ORDERS_VARIABLE: &str = "REENACT_ORDERS";

/// The environment variable that tells a client which workload to serve, such as `queue`. It is not set for the
/// key-value workload.
pub const WORKLOAD_VARIABLE: &str = "REENACT_WORKLOAD";

/// A batch of requests that the run sends to a client, which executes them in sequence.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Order {
    #[serde(flatten)]
    pub start: OrderStart,
    /// The deadline in Unix seconds, after which the client skips the remaining requests. Without one, it skips them
    /// after the first failed operation on a key.
    pub until: Option<f64>,
    pub requests: Vec<Request>,
}

/// When a client begins to execute an [`Order`], which is a batch of requests.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OrderStart {
    /// After sleeping for this many seconds.
    Pause(f64),
    /// At this time on the client's wall clock, in Unix seconds.
    At(f64),
}

/// One action for a client to perform, and the server to send it to.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Request {
    #[serde(flatten)]
    pub what: RequestAction,
    /// The name of the server's machine, which commands receive as `$NODE`.
    pub node: String,
}

/// The action that a [`Request`] asks a client to perform. The run generates requests in advance, so the client fills
/// in whatever depends on earlier results, such as its position in a log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "lowercase")]
pub enum RequestAction {
    /// Calls the workload function `f` with the argument `value`.
    Call { f: Function, value: Value },
    /// Reads the log entries that follow the last one received from this server. With `anew`, reads from the beginning.
    Follow { anew: bool },
    /// Takes a message from the queue, and acknowledges it. With `crashes`, the client exits between these two calls.
    Take { crashes: bool },
    /// Renews the lease if the client holds it. Otherwise, tries to acquire it under the identity `holder`.
    Hold { holder: u64 },
    /// Releases the lease if the client holds it. With `crashes`, the client exits instead of releasing it.
    Release { crashes: bool },
    /// Performs an operation on a key. `value` is the value to write, and `old` is the value that a `cas` expects.
    #[serde(untagged)]
    Key {
        kind: KeyOperation,
        key: String,
        value: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        old: Option<String>,
    },
}

/// An operation on a key that the run can ask a client to perform. Each has its own command in the `[client]` table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyOperation {
    /// Stores a value.
    Write,
    /// Returns the value of a key.
    Read,
    /// Removes a key.
    Remove,
    /// Compare-and-set: stores a new value only if the key has the expected one.
    Cas,
}

impl KeyOperation {
    /// Returns the name of the setting in the `[client]` table, or of the Python function, that implements this
    /// operation.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Read => "read",
            Self::Remove => "remove",
            Self::Cas => "cas",
        }
    }
}

/// A JSON line that a client prints to tell the run about its progress.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "reenact", rename_all = "lowercase")]
pub enum Notice {
    /// The client imported `reenact.py`, so it will probably accept requests from the run.
    Imported,
    /// The client is ready for requests, and supports these operations on keys.
    Can { kinds: Vec<KeyOperation> },
    /// The client is ready for requests, and supports these functions of a `[workload.KIND]` table.
    Serves { functions: Vec<Function> },
    /// The client is about to call the workload function `f` with the argument `value`.
    Calls { f: Function, value: Value },
    /// The call completed. `value` is its result, or its error message.
    Returns { answer: Completion, value: Value },
    /// The client goes on without the result of this process's operation on a key, which it may print later.
    Slow { process: Value },
    /// The client finished an [`Order`] (a batch of requests).
    Done,
    /// The client exits, because a request tells it to simulate a crash.
    Crashes,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_keep_the_bytes_that_saved_plans_depend_on() {
        for line in [
            r#"{"pause":0.5,"until":null,"requests":[{"kind":"read","key":"k1","value":null,"node":"db"}]}"#,
            r#"{"pause":0.0,"until":9.0,"requests":[{"kind":"cas","key":"k1","value":"b","old":"a","node":"db"}]}"#,
            r#"{"at":1.5,"until":2.0,"requests":[{"do":"call","f":"add","value":3,"node":"db"}]}"#,
        ] {
            let order: Order = serde_json::from_str(line).expect("it is an order");
            assert_eq!(serde_json::to_string(&order).expect("it is plain data"), line);
        }
    }
}
