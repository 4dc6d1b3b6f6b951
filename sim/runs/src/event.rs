//! Events: the only view that checkers have of a run.
//!
//! Events come from three sources. Processes report *facts* about themselves. The simulator reports what really
//! happened to processes, clocks and disks; if it disagrees with a process, checkers trust the simulator. Clients
//! report their requests and the responses. A run can save its events to a [`file`], so that they can be checked later.

mod facts;
pub mod file;
pub mod readable;
pub mod simulator;

use std::{fmt, ops::Deref, sync::Arc};

use serde::{Deserialize, Serialize};

pub use events::Value;
pub use events::wildcard;
pub use file::{EventSource, FileError, Header};
pub use simulator::{Exit, FileLeft, SimulatorEvent, file_events, path_matches};

use crate::system::System;

/// Identifies a process by its index in [`Header::nodes`].
pub type NodeId = u16;

/// Returns whether the process with this name is a client, such as `client-1`, rather than a server under test.
pub(crate) fn is_client(process_name: &str) -> bool {
    process_name.starts_with("client-")
}

/// One event in a run: what happened, when, and to which process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, bound = "")]
pub struct Event<S: System> {
    /// The sequence number, which increases with each event.
    pub seq: u64,
    /// The true simulated time since the run began. A process's own clock may differ from it.
    pub time_ns: u64,
    /// The process that the event is about, or 0 if it is about no particular process.
    pub node: NodeId,
    /// How many times the process has started: 0 before its first start, 1 after it, 2 after a restart, and so on.
    pub incarnation: u32,
    /// The thing that happened.
    pub body: Body<S>,
}

/// The content of an event, with one variant for each source.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", bound = "")]
pub enum Body<S: System> {
    /// A fact that a process reports about itself.
    Node(S::Fact),
    /// An event that the simulator reports.
    Simulator(SimulatorEvent),
    /// An event that a client reports.
    Client(S::ClientEvent),
}

/// An immutable string in an event, such as a path. It is reference-counted, so cloning an event does not copy it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Text(Arc<str>);

impl Text {
    /// Returns the text as a string slice.
    #[inline]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Deref for Text {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl<T: Into<Arc<str>>> From<T> for Text {
    fn from(text: T) -> Self {
        Self(text.into())
    }
}
