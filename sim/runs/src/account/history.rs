//! The data behind an HTML report: the part of a run that explains how it ended.
//!
//! The report's diagram has one *lane* for each process. All times are nanoseconds of true simulated time since the run
//! began. The `step` of a moment or message counts steps of the simulator's trace, not of the plan, and orders items
//! that have the same time.

use serde::{Deserialize, Serialize};

/// The part of a run that a report shows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunHistory {
    /// The processes and clients, indexed by node ID.
    pub lanes: Vec<Lane>,
    /// The time at which the plan's steps began. Times in a plan are measured from here.
    pub began_ns: u64,
    /// The time at which the run ended.
    pub ended_ns: u64,
    /// The selected events, plan steps and fired failpoints, in order.
    pub moments: Vec<Moment>,
    /// The selected network messages, in the order in which they arrived or were lost.
    pub messages: Vec<Message>,
    /// The periods during which a fault was active, or a process was down or paused.
    pub bands: Vec<Band>,
    /// The objects whose state the report tracks, such as the replicas of regions.
    pub things: Vec<Thing>,
    /// The names of the objects that the violation is about.
    pub focus: Vec<String>,
    /// A valid order of earlier operations, into which the violating operation does not fit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub order: Vec<String>,
    /// The numbers of the plan's steps that took effect, starting at 1.
    pub steps_done: Vec<usize>,
    /// The number of moments that were omitted to keep the report small.
    pub moments_left_out: u64,
    /// The number of messages that were omitted to keep the report small.
    pub messages_left_out: u64,
}

/// A process or a client, which has its own lane in the report's diagram.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lane {
    /// The name of the process or client.
    pub name: String,
    /// The changes to the process's clock, as `(time_ns, drift_ns, rate_ppm)`. These are the true time of the change,
    /// how far the clock had drifted from true time since it started, and its new drift rate in parts per million.
    pub clock: Vec<(u64, i64, i64)>,
}

/// An object whose state the report tracks over time, such as a region's replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Thing {
    /// The process that owns the object.
    pub lane: u16,
    /// The object's name, such as `region 6`.
    pub name: String,
}

/// The kind of entry that a [`Moment`] represents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A step of the plan took effect.
    Step,
    /// A process reported an event about itself.
    Fact,
    /// The simulator reported a change to a process, a clock or a disk.
    Simulator,
    /// A client reported a request or a response.
    Client,
    /// A failpoint fired.
    Failpoint,
    /// A checker reported the violation.
    Violation,
}

/// One entry of a report's timeline: an event, a step of the plan, a failpoint that fired, or the violation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    /// The true time at which it happened.
    pub time_ns: u64,
    /// The step of the simulator's trace in which it happened. This is not a step of the plan.
    pub step: u64,
    /// The process that it is about, or `None` if it is not about a single process.
    pub lane: Option<u16>,
    /// The kind of entry.
    pub kind: Kind,
    /// The description that the report shows.
    pub text: String,
    /// Whether the moment helps to explain how the run ended. The report's initial view shows only these.
    #[serde(default, skip_serializing_if = "is_false")]
    pub matters: bool,
    /// Whether the moment is about the same objects as the violation.
    #[serde(default, skip_serializing_if = "is_false")]
    pub related: bool,
    /// The checker's explanation of why the violation contradicts this moment, if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contradicted: Option<String>,
    /// The state changes since the previous moment in the report. Each gives an index into [`RunHistory::things`], a
    /// field, and its new value.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<(u32, String, String)>,
}

/// The outcome of sending a network message: whether it arrived, and whether a fault interfered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Fate {
    /// The message arrived normally.
    Arrived,
    /// The message arrived after a fault delayed it.
    Delayed,
    /// The message arrived after a fault blocked it for a while.
    Held,
    /// The message was still blocked when the run ended.
    Stuck,
    /// This is an extra copy of a message that was delivered more than once.
    Duplicate,
    /// The message was lost.
    Lost,
    /// A fault reset the message's connection.
    Reset,
}

/// A network message between two processes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// The sender's lane.
    pub from: u16,
    /// The receiver's lane.
    pub to: u16,
    /// When the message was sent.
    pub sent_ns: u64,
    /// The last step of the trace before the message was sent.
    pub sent_step: u64,
    /// When the message arrived or was lost.
    pub end_ns: u64,
    /// The step of the trace in which the message arrived or was lost.
    pub end_step: u64,
    /// Whether and how the message arrived.
    pub fate: Fate,
    /// The description that the report shows.
    pub text: String,
    /// Whether the message helps to explain how the run ended. The report's initial view shows only these.
    #[serde(default, skip_serializing_if = "is_false")]
    pub matters: bool,
    /// Whether the message is about the same objects as the violation.
    #[serde(default, skip_serializing_if = "is_false")]
    pub related: bool,
}

/// A period during which a fault was active, or a process was down or paused. The diagram shows it as a band.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Band {
    /// When the fault began.
    pub from_ns: u64,
    /// When the fault ended.
    pub to_ns: u64,
    /// The affected processes. Empty if the fault affected all of them.
    pub lanes: Vec<u16>,
    /// The band's label: the step that injected the fault, or a word such as `down`.
    pub text: String,
}

/// Tells serde to omit flags that are false, which keeps the report's JSON small.
fn is_false(flag: &bool) -> bool {
    !flag
}
