//! Events are all that a checker sees of a run.
//!
//! Events have three sources. Processes report facts about themselves. The simulator reports what really happened to
//! processes, clocks and disks; if it disagrees with a process, checkers trust the simulator. Clients report their
//! requests and the answers. A run can save its events to a file, and checkers can check that file later ([`file`]).

mod facts;
pub mod file;
pub mod readable;
pub mod simulator;
mod version_1;

use std::{fmt, ops::Deref, sync::Arc};

use serde::{Deserialize, Serialize};

pub use events::Value;
#[doc(hidden)]
pub use events::wildcard;
pub use file::{EventSource, FileError, Header};
pub use simulator::{Exit, FileLeft, SimulatorEvent, file_events, path_matches};

use crate::system::System;

/// Identifies a process by its position in [`Header::nodes`].
pub type NodeId = u16;

/// One event of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, bound = "")]
pub struct Event<S: System> {
    /// The sequence number. It increases from event to event.
    pub seq: u64,
    /// True time since the run began. The clocks of processes may differ from it.
    pub time_ns: u64,
    /// The process that the event concerns, or 0 if it concerns none.
    pub node: NodeId,
    /// The incarnation of that process, counted from 1; 0 before its first start.
    pub incarnation: u32,
    /// The content.
    pub body: Body<S>,
}

/// The content of an event, by source.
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

/// Shared text in an event, such as a path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Text(Arc<str>);

impl Text {
    /// The text.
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
