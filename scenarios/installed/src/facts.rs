//! The events that programs and clients cause.

pub mod excuse;
pub mod frozen;

use std::{os::unix::process::ExitStatusExt as _, process::ExitStatus};

use harness::{
    cli::output::counted,
    event::{Exit, SimulatorEvent, Text},
    plan::Nanos,
    system::ClientEvent,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::excuse::{Excuse, Span};
use crate::{
    last_words::shown,
    spec::{
        operator::Property,
        workloads::{self, Promise},
    },
};

/// The kind of the assertion that a command of a test template succeeds.
pub const COMMAND: &str = "command";

/// The result of a failed `cas` that has found another value. A failed `cas` that may not have reached the system has a
/// different result.
pub const OTHER_VALUE: &str = r#"{"mismatch":true}"#;

/// The facts that the machines report only while a step waits for them.
pub const FILE_WRITTEN: &str = "file-written";
pub const MESSAGE_SENT: &str = "message-sent";
pub const MESSAGE_RECEIVED: &str = "message-received";

/// Keys and values, as JSON.
pub type Entries = Vec<(Text, Text)>;

// `site` tells failures of one checker apart: it has the kind of machine and the cause, without numbers.
// `headline` precedes `site` in the fingerprint. Event files of earlier releases lack it, and the `site` of `Judged`.
harness::facts! {
    /// A program can be used.
    Ready "ready" {} {}
    /// A program could not be used in time, although everything was healed.
    Silent "silent" { why: Text } { site: String, missing_file: Option<String>, headline: Option<String> }
    /// A program, or one of its processes, exited or crashed.
    Ended "ended" { how: Text } { site: String, status: Status, missing_file: Option<String> }
    /// A program printed a line.
    Log "log" { line: Text } {}
    /// A line of a log has a text that means a failure.
    Alarm "alarm" { text: Text, line: Text } { site: String }
    /// A machine lost power.
    PowerLost "power-lost" { changes: Number, lost: Number } {}
    /// A machine returned everything that it has.
    Contents "contents" {} { machine: String, entries: Entries }
    /// The machines have returned these keys differently, and one of them is wrong.
    Differences "differences" {} { copies: Vec<(String, Entries)> }
    /// A check during the run has found everything right.
    Checked "checked" {} {}
    /// The operations of all clients are complete.
    HistoryEnded "history-ended" {} {}
    /// The run has drawn this workload.
    WorkloadBegan "workload-began" { name: Text } { promise: Promise }
    /// The operations of the workload are complete.
    WorkloadEnded "workload-ended" {} {}
    /// A client has checked the system.
    Judged "judged" { objection: Text } { site: Option<String> }
    /// The system has these keys before the first operation.
    FirstContents "first-contents" {} { entries: Option<Entries>, are_reads_fresh: bool }
    /// A program that was asked to stop did not, and is killed.
    NotStopped "not-stopped" {} {}
    /// A program has started in the other release.
    Upgraded "upgraded" {} {}
    /// A program has started in the first release again.
    RolledBack "rolled-back" {} {}
    /// The operator begins a command or a procedure, for this machine.
    AdminBegan "admin-began" { name: Text } {}
    /// A step of a procedure begins.
    AdminStep "admin-step" { name: Text, step: Number, does: Text } {}
    /// A command or a procedure has succeeded.
    AdminEnded "admin-ended" { name: Text } {}
    /// A command or a step of a procedure still fails, although everything was healed.
    AdminFailed "admin-failed" { name: Text, why: Text } { site: String, is_check: bool }
    // Only the event files of earlier releases have `kept`, and no excuse.
    /// A procedure takes away so many copies that writes may be lost.
    MayLose "may-lose" {} { kept: Option<Entries>, has_excuse: bool }
    /// A machine has answered the question of an invariant.
    Answered "answered" { name: Text, value: Text } { machine: String, holds: Vec<Property>, asked_ns: u64, is_at_rest: bool }
    /// The command of an invariant objects.
    Objected "objected" { name: Text, why: Text } { site: String }
    /// An assertion inside of a program has held, or a command of a test template has succeeded.
    AssertionHeld "assertion-held" { message: Text, kind: Text } {}
    /// An assertion inside of a program is false, or a command of a test template has failed.
    AssertionFailed "assertion-failed" { message: Text, kind: Text, place: Text, details: Text } {}
    /// A program has sent an event through an SDK of Antithesis.
    Event "event" { name: Text, details: Text } {}
    /// A command of a test template begins.
    CommandBegan "command-began" { name: Text } {}
    /// A file of a machine was damaged.
    Damaged "damaged" { path: Text, offset: Number } {}
    /// A machine is no part of the system any longer.
    Lost "lost" {} {}
    /// Something is no failure for a while, on some machines.
    Excused "excused" { from: Text } { excuse: Excuse }
    /// A thread enters a function of a compiled program. `list functions` shows the names.
    Enters "enters" { function: Text } {}
    /// A step holds a thread or a goroutine at the entry or the return of a function.
    Held "held" { function: Text } { lasting_ns: u64, is_goroutine: bool, is_at_return: bool }
    /// The machines have returned these keys by themselves, and some of them hold only a part.
    Parts "parts" {} { parts: Vec<(String, Entries)>, whole: Vec<(String, Entries)>, copies: u64 }
    /// The client has read these keys at the end. An empty value is a key that does not exist.
    ReadBack "read-back" {} { entries: Entries }
    /// The test has ended. `failure` is empty if it has passed.
    TestEnded "test-ended" { failure: Text } { site: String, status: Status, failures: Vec<TestFailure> }
    /// A thread stays in a call that has ended, as on a busy host.
    Delayed "delayed" { thread: Text, call: Text } { lasting_ns: u64 }
    /// A program of a node has written to a file on its disk. Only a step that waits for this causes the event.
    FileWritten "file-written" { path: Text } {}
    /// A program of a node has sent bytes to another machine. Only a step that waits for a message causes the event.
    MessageSent "message-sent" { to: Text } {}
    /// A program of a node has read bytes from another machine. Only a step that waits for a message causes the event.
    MessageReceived "message-received" { from: Text } {}
    /// The operator gives operations without a model to a machine. `first` quotes the first ones.
    Applies "applies" { operations: Number } { first: String }
    /// The lines of an invariant with `survives` are what they must be.
    StateSurvived "state-survived" { name: Text, lines: Number } {}
    /// Lines of an invariant with `survives` are wrong, in the way that `how` names.
    StateDiffers "state-differs" { name: Text, kind: Text } { how: Change, detail: String, lines: String, others: Vec<WrongLines> }
    /// A call of a function returns. `nth` counts the entries.
    Returns "returns" { function: Text } {}
    /// A server is about to make a call that can fail. `of` is its path, size or port. Only a waiting step causes it.
    Calls "calls" { call: Text, of: Text } {}
    /// A step has let a call fail.
    CallFailed "call-failed" { call: Text, of: Text } {}
}

impl Fact {
    /// Returns the sentence that reports print for this fact, after the name of its machine.
    pub fn in_words(&self) -> String {
        match self {
            Self::TestEnded { failure, .. } if failure.is_empty() => "the test passes".to_owned(),
            Self::TestEnded { failure, .. } => failure.to_string(),
            Self::Delayed { thread, call, lasting_ns } => {
                format!("a thread of `{thread}` waits {:.1}ms after `{call}`", *lasting_ns as f64 / 1e6)
            }
            Self::FileWritten { path } => format!("writes to `{path}`"),
            Self::MessageSent { to } => format!("sends a message to {to}"),
            Self::MessageReceived { from } => format!("receives a message from {from}"),
            Self::Applies { operations, first } => format!("gets {}: {first}", counted(*operations, "operation")),
            Self::StateSurvived { name, lines } => format!("`{name}` is right, with {}", counted(*lines, "line")),
            Self::StateDiffers { name, kind, .. } => format!("`{name}` differs in lines `{kind}`"),
            Self::Ready {} => "is ready".to_owned(),
            Self::Silent { why, .. } => format!("cannot be used: {why}"),
            Self::Ended { how, .. } => ended(how),
            Self::Log { line } => format!("prints `{line}`"),
            Self::Alarm { text, line, .. } => format!("prints a line with the alarm `{text}`: {line}"),
            Self::PowerLost { changes, lost } => {
                let verb = if *changes == 1 { "is" } else { "are" };
                format!("loses power; {lost} of {} {verb} lost", counted(*changes, "unsynced write"))
            }
            Self::Contents { entries, .. } => format!("returns {}", counted(entries.len() as u64, "key")),
            Self::Differences { copies } if copies.iter().all(|(_, copy)| copy.is_empty()) => {
                "all machines return the same data".to_owned()
            }
            Self::Differences { .. } => "the machines return different data".to_owned(),
            Self::Checked {} => "a check between the faults passes".to_owned(),
            Self::HistoryEnded {} => "all operations of the clients are complete".to_owned(),
            Self::WorkloadBegan { name, .. } => format!("the workload `{name}` begins"),
            Self::WorkloadEnded {} => "all operations of the workload are complete".to_owned(),
            Self::Judged { objection, .. } if objection.is_empty() => "its own checks pass".to_owned(),
            Self::Judged { objection, .. } => format!("its own checks fail: {objection}"),
            Self::FirstContents { .. } => "the run notes the data that exists before the first operation".to_owned(),
            Self::NotStopped {} => "does not stop in time, and is killed".to_owned(),
            Self::Upgraded {} => "runs the other release".to_owned(),
            Self::RolledBack {} => "runs the first release again".to_owned(),
            Self::AdminBegan { name } => format!("the operator begins `{name}`"),
            Self::AdminStep { name, step, does } => format!("`{name}` begins its step {step}, `{does}`"),
            Self::AdminEnded { name } => format!("`{name}` has succeeded"),
            Self::AdminFailed { name, why, .. } => format!("`{name}` fails {why}"),
            Self::MayLose { .. } => "a procedure may lose writes".to_owned(),
            Self::Answered { name, value, .. } => format!("answers `{value}` to the invariant `{name}`"),
            Self::Objected { name, why, .. } => format!("the invariant `{name}` fails {why}"),
            Self::AssertionHeld { message, .. } => format!("the assertion `{message}` holds"),
            Self::AssertionFailed { message, .. } => format!("the assertion `{message}` fails"),
            Self::Event { name, details } => format!("sends the event `{name}` {details}").trim_end().to_owned(),
            Self::CommandBegan { name } => format!("begins the command `{name}`"),
            Self::Damaged { path, offset } => format!("a step damages `{path}` at byte {offset}"),
            Self::Lost {} => "leaves the system for good".to_owned(),
            Self::Excused { excuse, .. } if matches!(excuse.span, Span::AfterTheEnd) => {
                "the run skips its idle time, because no further fault is due before its end".to_owned()
            }
            Self::Excused { from, .. } => format!("the checkers tolerate {from}"),
            Self::Enters { function } => format!("enters `{function}`"),
            Self::Returns { function } => format!("returns from `{function}`"),
            Self::Held { function, lasting_ns, is_goroutine, is_at_return } => {
                let held = if *is_goroutine { "goroutine" } else { "thread" };
                let place = if *is_at_return { "after" } else { "in" };
                format!("this {held} waits {} {place} `{function}`", Nanos(*lasting_ns))
            }
            Self::Calls { call, of } => format!("makes the call `{call}` of `{of}`"),
            Self::CallFailed { call, of } => format!("its call `{call}` of `{of}` fails"),
            Self::Parts { .. } => "the machines return their parts of the data".to_owned(),
            Self::ReadBack { entries } => format!("reads {} at the end", counted(entries.len() as u64, "key")),
        }
    }

    /// Returns the line for this fact in the log of a run. The line mostly has the name of the fact, because people
    /// look there for what a step can wait for.
    pub fn in_log(&self) -> String {
        match self {
            Self::Enters { .. }
            | Self::Returns { .. }
            | Self::Held { .. }
            | Self::Delayed { .. }
            | Self::TestEnded { .. } => format!("<{}>", self.in_words()),
            Self::Calls { call, of } | Self::CallFailed { call, of } => format!("<{}> {call} {of}", self.name()),
            Self::Applies { .. } | Self::StateSurvived { .. } => format!("<{}> {}", self.name(), self.in_words()),
            Self::Log { line } => line.to_string(),
            Self::Contents { entries, .. } => format!("<returns {} keys>", entries.len()),
            Self::Silent { why: text, .. } | Self::Ended { how: text, .. } | Self::Alarm { line: text, .. } => {
                format!("<{}> {text}", self.name())
            }
            Self::AssertionHeld { message: text, .. }
            | Self::AssertionFailed { message: text, .. }
            | Self::Event { name: text, .. }
            | Self::FileWritten { path: text }
            | Self::MessageSent { to: text }
            | Self::MessageReceived { from: text }
            | Self::Excused { from: text, .. }
            | Self::CommandBegan { name: text } => format!("<{}> {text}", self.name()),
            Self::Judged { objection, .. } => format!("<judged> {objection}"),
            Self::PowerLost { changes, lost } => format!("<loses power, and {lost} of {changes} unsynced writes>"),
            Self::AdminStep { name, step, does } => format!("<admin-step> {name} {step}: {does}"),
            Self::AdminBegan { name } | Self::AdminEnded { name } => format!("<{}> {name}", self.name()),
            Self::Answered { name, value, .. } => format!("<answered> {name}: {value}"),
            other => format!("<{}>", other.name()),
        }
    }
}

/// Returns the words for an exit or a crash. The words for an exit begin like those of the simulator's event, so that a
/// report shows only one of the two.
fn ended(how: &Text) -> String {
    let exit = SimulatorEvent::ProcessExited { cause: Exit::Exited(how.clone()) };
    let has_status = how.starts_with("exit status: ") || how.starts_with("signal: ");
    exit.in_words().filter(|_| has_status).unwrap_or_else(|| how.to_string())
}

/// A key or a value as a command gets or prints it: the number 1 and the text `1` are the same.
pub fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// The way in which a process ended. Both fields are `None` if it has not ended, or if only its log shows a crash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    pub code: Option<i32>,
    pub signal: Option<i32>,
}

impl From<ExitStatus> for Status {
    fn from(status: ExitStatus) -> Self {
        Self { code: status.code(), signal: status.signal() }
    }
}

/// One failure of a team's own test.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestFailure {
    pub way: Way,
    /// The full name of its case, if it has one.
    pub case: Option<String>,
    /// The end of its fingerprint.
    pub site: String,
    pub message: String,
    /// The output of its case.
    pub text: String,
}

/// The way in which a test fails. It is the rule in the fingerprint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Way {
    Fails,
    Hangs,
    Crashes,
}

impl Way {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Fails => "fails",
            Self::Hangs => "hangs",
            Self::Crashes => "crashes",
        }
    }
}

impl TestFailure {
    pub fn fingerprint(&self) -> String {
        format!("{}/{}/{}", harness::cases::CHECKER, self.way.as_str(), self.site)
    }

    /// Whether the runner has reported it, and has gone on with the other cases.
    pub fn is_of_failed_case(&self) -> bool {
        self.way == Way::Fails && self.case.is_some()
    }
}

/// Lines of one kind that are wrong in the same way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrongLines {
    pub kind: String,
    pub how: Change,
    /// The first differences, as `diff` shows them.
    pub listing: String,
}

/// The way in which a line of a state is wrong.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Change {
    #[default]
    Lost,
    /// Another line with the same first two words is in its place.
    Changed,
    Added,
    /// A crash has left a part of an operation.
    HalfDone,
}

impl Change {
    /// The rule of the checker `survives`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Lost => "lost",
            Self::Changed => "changed",
            Self::Added => "added",
            Self::HalfDone => "half-done",
        }
    }
}

/// A function of the system that clients call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Function {
    /// Returns the value of a key.
    #[serde(alias = "get")]
    Read,
    /// Stores a value. `None` removes the key.
    #[serde(alias = "put")]
    Write,
    /// Replaces a value if it is as expected.
    Cas,
    /// Adds something to a value.
    Append,
}

impl Function {
    /// The name in histories.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Cas => "cas",
            Self::Append => "append",
        }
    }
}

/// The outcome of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Answer {
    /// The operation took effect.
    Ok,
    /// The operation did not take effect, and never will.
    Fail,
    /// The outcome is unknown.
    Info,
}

/// An operation of a client begins or ends. Values are JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Operation {
    /// The client sends a request.
    Begins {
        /// The number of the operation.
        number: u64,
        /// The function.
        function: Function,
        /// The key, as JSON.
        key: String,
        /// The new value, as JSON.
        value: String,
    },
    /// The client has an answer, or gives up.
    Ends {
        /// The number of the operation.
        number: u64,
        /// The answer.
        answer: Answer,
        /// The result, as JSON.
        value: String,
        /// The function of the operation. Only logs and reports need it, so event files do not have it.
        #[serde(skip)]
        function: Option<Function>,
    },
    /// A worker calls a function of the workload.
    Calls {
        /// The number of the operation.
        number: u64,
        /// The number of the worker.
        worker: u64,
        /// The function.
        function: workloads::Function,
        /// The argument, as JSON.
        value: String,
        /// The machine of which this is a final read.
        copy: Option<String>,
        /// If this read shows what a loss of writes must keep, the number of its group of reads.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        kept: Option<u64>,
    },
    /// The function returns, or fails.
    Returns {
        /// The number of the operation.
        number: u64,
        /// The number of the worker.
        worker: u64,
        /// The answer.
        answer: Answer,
        /// The result, as JSON.
        value: String,
    },
}

impl Operation {
    /// Returns the line for this event in the log of a run. A result names its worker, because other lines stand
    /// between a call and its result.
    pub(crate) fn in_log(&self) -> String {
        let words = self.in_words().unwrap_or_default();
        match self {
            Self::Returns { worker, .. } => format!("{words} in client process {worker}"),
            _ => words,
        }
    }
}

impl ClientEvent for Operation {
    fn begins(&self) -> Option<(u64, &'static str)> {
        match self {
            Self::Begins { number, function, .. } => Some((*number, function.as_str())),
            Self::Calls { number, function, .. } => Some((*number, function.as_str())),
            Self::Ends { .. } | Self::Returns { .. } => None,
        }
    }

    fn ends(&self) -> Option<(u64, bool)> {
        match self {
            Self::Begins { .. } | Self::Calls { .. } => None,
            Self::Ends { number, answer, .. } | Self::Returns { number, answer, .. } => {
                Some((*number, *answer == Answer::Ok))
            }
        }
    }

    fn in_words(&self) -> Option<String> {
        Some(match self {
            Self::Begins { function: Function::Read, key, .. } => format!("reads {key}"),
            Self::Begins { function: Function::Write, key, value, .. } if value == "null" => format!("removes {key}"),
            Self::Begins { function, key, value, .. } => format!("{}s {value} to {key}", function.as_str()),
            Self::Ends { answer: Answer::Ok, value, function, .. } => match (function, value == "null") {
                (Some(Function::Read), true) => "finds no such key".to_owned(),
                (Some(Function::Read) | None, false) => format!("gets {value}"),
                _ => "gets an acknowledgement".to_owned(),
            },
            Self::Ends { answer: Answer::Fail, value, .. } if value == OTHER_VALUE => "finds another value".to_owned(),
            Self::Ends { answer: Answer::Fail, .. } => "gets a refusal".to_owned(),
            Self::Ends { answer: Answer::Info, .. } => "gets no answer".to_owned(),
            Self::Calls { worker, function, value, .. } => {
                let argument = if value == "null" { String::new() } else { shown(value) };
                format!("calls {}({argument}) in client process {worker}", function.as_str())
            }
            // Reports put these words behind those of the call, which name the process.
            Self::Returns { number, answer, value, .. } => {
                Self::Ends { number: *number, answer: *answer, value: shown(value), function: None }.in_words()?
            }
        })
    }
}
