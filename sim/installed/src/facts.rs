//! Defines the events of a run of installed programs, which are all that the checkers see.
//!
//! A [`Fact`] is something that happened to a program, a machine or the run itself, such as a crash or a log line.
//! Steps in a plan can wait for facts. An [`Operation`] is a client's request, or the response to it.
//!
//! Both are stored in event files, so the names of their variants and fields must not change. That includes the types
//! that they contain.

pub mod excuse;
pub mod frozen;

use std::{os::unix::process::ExitStatusExt as _, process::ExitStatus};

use harness::{
    event::{Exit, SimulatorEvent, Text},
    plan::Nanos,
    system::ClientEvent,
    text::counted,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::excuse::{Excuse, ExcuseSpan};
use crate::{
    log_tail::display_line,
    spec::{
        operator::Property,
        workloads::{self, Guarantees},
    },
};

/// The `kind` field of the assertion events that report whether a command in an Antithesis test template succeeded.
pub const COMMAND_ASSERTION: &str = "command";

/// The JSON result of a `cas` (compare-and-set) that failed because the key did not have the expected value. Unlike
/// other failures, it proves that the request reached the system, so the checkers treat it as a read.
pub const CAS_MISMATCH: &str = r#"{"mismatch":true}"#;

/// The name by which plans refer to the event [`Fact::FileWritten`]. Machines report it only while a step is waiting
/// for it.
pub const FILE_WRITTEN: &str = "file-written";
/// The name by which plans refer to the event [`Fact::MessageSent`]. Machines report it only while a step is waiting
/// for a message.
pub const MESSAGE_SENT: &str = "message-sent";
/// The name by which plans refer to the event [`Fact::MessageReceived`]. Machines report it only while a step is
/// waiting for a message.
pub const MESSAGE_RECEIVED: &str = "message-received";

/// The key-value pairs of the system under test, as events carry them. Both keys and values are encoded as JSON.
pub type Entries = Vec<(Text, Text)>;

// Each row is a variant of `Fact`: its name in plans, the fields that steps can match, and the fields that only
// checkers read. The doc comments are shown to users.
//
// `site` is the part of a fingerprint that distinguishes failures of the same checker. It names the kind of machine and
// the cause, without numbers. `headline` precedes it in the fingerprint. Event files from earlier releases contain
// neither `headline` nor the `site` of `Judged`.
harness::facts! {
    /// A program can be used.
    Ready "ready" {} {}
    /// A program could not be used in time, although everything was healed.
    Silent "silent" { why: Text } { site: String, missing_file: Option<String>, headline: Option<String> }
    /// A program, or one of its processes, exited or crashed.
    Ended "ended" { how: Text } { site: String, status: ProcessStatus, missing_file: Option<String>, is_thread: bool }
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
    WorkloadBegan "workload-began" { name: Text } { promise: Guarantees }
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
    // Only event files from earlier releases set `kept`. In those, this fact stands in for an `excused` fact.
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
    TestEnded "test-ended" { failure: Text } { site: String, status: ProcessStatus, failures: Vec<TestFailure> }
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
    StateDiffers "state-differs" { name: Text, kind: Text } { how: LineChange, detail: String, lines: String, others: Vec<WrongLines> }
    /// A call of a function returns. `nth` counts the entries.
    Returns "returns" { function: Text } {}
    /// A server is about to make a call that can fail. `of` is its path, size or port. Only a waiting step causes it.
    Calls "calls" { call: Text, of: Text } {}
    /// A step has let a call fail.
    CallFailed "call-failed" { call: Text, of: Text } {}
    /// A program reaches a failpoint that a step has turned on, for the first time since its start.
    FailpointReached "failpoint-reached" { name: Text } {}
    /// A step has given a machine a new address.
    AddressChanged "address-changed" { from: Text, to: Text } {}
}

impl Fact {
    /// Returns the sentence that reports print for this event, after the name of its machine.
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
            Self::Ended { how, is_thread: true, .. } => how.to_string(),
            Self::Ended { how, .. } => describe_exit(how),
            Self::Log { line } => format!("prints `{line}`"),
            Self::Alarm { text, line, .. } => format!("prints a line with the alarm `{text}`: {line}"),
            Self::PowerLost { changes, lost } => {
                let verb = if *changes == 1 { "is" } else { "are" };
                format!("loses power; {lost} of {} {verb} lost", counted(*changes, "unsynced write"))
            }
            Self::Contents { entries, .. } => format!("returns {}", counted(entries.len() as u64, "key")),
            Self::Differences { copies } if copies.iter().all(|(_, entries)| entries.is_empty()) => {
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
            Self::Excused { excuse, .. } if matches!(excuse.span, ExcuseSpan::AfterTheEnd) => {
                "the run skips its idle time, because no further fault is due before its end".to_owned()
            }
            Self::Excused { from, .. } => format!("the checkers tolerate {from}"),
            Self::Enters { function } => format!("enters `{function}`"),
            Self::Returns { function } => format!("returns from `{function}`"),
            Self::Held { function, lasting_ns, is_goroutine, is_at_return } => {
                let held = if *is_goroutine { "goroutine" } else { "thread" };
                let preposition = if *is_at_return { "after" } else { "in" };
                format!("this {held} waits {} {preposition} `{function}`", Nanos(*lasting_ns))
            }
            Self::Calls { call, of } => format!("makes the call `{call}` of `{of}`"),
            Self::CallFailed { call, of } => format!("its call `{call}` of `{of}` fails"),
            Self::FailpointReached { name } => format!("reaches the failpoint `{name}`"),
            Self::AddressChanged { from, to } => format!("moves from {from} to {to}"),
            Self::Parts { .. } => "the machines return their parts of the data".to_owned(),
            Self::ReadBack { entries } => format!("reads {} at the end", counted(entries.len() as u64, "key")),
        }
    }

    /// Formats this fact for the run's log. Most lines include the fact's name, because users read the log to find out
    /// which facts a step can wait for.
    pub fn log_line(&self) -> String {
        match self {
            Self::Enters { .. }
            | Self::Returns { .. }
            | Self::Held { .. }
            | Self::Delayed { .. }
            | Self::AddressChanged { .. }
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
            | Self::FailpointReached { name: text }
            | Self::FileWritten { path: text }
            | Self::MessageSent { to: text }
            | Self::MessageReceived { from: text }
            | Self::Excused { from: text, .. }
            | Self::CommandBegan { name: text } => format!("<{}> {text}", self.name()),
            Self::Event { name, details } => format!("<event> {name} {details}").trim_end().to_owned(),
            Self::Judged { objection, .. } => format!("<judged> {objection}"),
            Self::PowerLost { changes, lost } => format!("<loses power, and {lost} of {changes} unsynced writes>"),
            Self::AdminStep { name, step, does } => format!("<admin-step> {name} {step}: {does}"),
            Self::AdminBegan { name } | Self::AdminEnded { name } => format!("<{}> {name}", self.name()),
            Self::Answered { name, value, .. } => format!("<answered> {name}: {value}"),
            other => format!("<{}>", other.name()),
        }
    }
}

/// Returns the report sentence for a program that exited or crashed. `how` describes the exit. If it starts with an
/// exit status or a signal, the sentence is worded like the simulator's own exit event. A report then recognises the
/// two as duplicates, and shows only one.
fn describe_exit(how: &Text) -> String {
    let exit = SimulatorEvent::ProcessExited { cause: Exit::Exited(how.clone()) };
    let has_status = how.starts_with("exit status: ") || how.starts_with("signal: ");
    match exit.in_words() {
        Some(sentence) if has_status => sentence,
        _ => how.to_string(),
    }
}

/// Converts a JSON key or value to the text that a shell command would receive or print. Strings lose their quotes, so
/// `1` and `"1"` give the same text, and `null` becomes the empty string.
pub fn json_to_text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// A process's exit code, or the signal that killed it. Both are `None` if the process has not exited, or if a crash is
/// known only from its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessStatus {
    pub code: Option<i32>,
    pub signal: Option<i32>,
}

impl From<ExitStatus> for ProcessStatus {
    fn from(status: ExitStatus) -> Self {
        Self { code: status.code(), signal: status.signal() }
    }
}

/// One failure of the user's own test, which the `[test]` table defines. It concerns either a single test case, or a
/// test program as a whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestFailure {
    /// Whether the test failed, hung or crashed.
    pub way: TestFailureKind,
    /// The full name of the test case, or `None` if the failure cannot be attributed to a case.
    pub case: Option<String>,
    /// The last part of the fingerprint, which is usually the case's name.
    pub site: String,
    /// A one-line description for the user.
    pub message: String,
    /// The output that the runner captured for the case.
    pub text: String,
}

/// How a user's test went wrong. This becomes the rule name in the failure's fingerprint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TestFailureKind {
    Fails,
    Hangs,
    Crashes,
}

impl TestFailureKind {
    /// Returns the rule name for fingerprints, which messages also use as a verb.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Fails => "fails",
            Self::Hangs => "hangs",
            Self::Crashes => "crashes",
        }
    }
}

impl TestFailure {
    /// Returns the identifier by which this failure is grouped, and matched against the system file's `known` failures:
    /// `CHECKER/RULE/SITE`.
    pub fn fingerprint(&self) -> String {
        format!("{}/{}/{}", harness::cases::TEST_CHECKER, self.way.as_str(), self.site)
    }

    /// Whether the runner reported this as a failed test case. Unlike a hang or a crash, such a failure lets the runner
    /// continue with the other cases.
    pub fn is_ordinary_case_failure(&self) -> bool {
        self.way == TestFailureKind::Fails && self.case.is_some()
    }
}

/// A group of lines in the output of a `survives` invariant that have the same first word, and differ from the expected
/// state in the same way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrongLines {
    /// The first word of the lines, normalized for use in a fingerprint.
    pub kind: String,
    /// Whether the lines were lost, changed or added, or belong to a half-done operation.
    pub how: LineChange,
    /// The first few differences, formatted like the output of `diff`.
    pub listing: String,
}

/// How a line in the output of a `survives` invariant differs from the expected state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LineChange {
    /// An expected line is missing.
    #[default]
    Lost,
    /// An expected line was replaced by another with the same first two words.
    Changed,
    /// The line was not expected.
    Added,
    /// A crash interrupted an operation, and only some of its effects survived.
    HalfDone,
}

impl LineChange {
    /// Returns the name of the rule under which the `survives` checker reports this change.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Lost => "lost",
            Self::Changed => "changed",
            Self::Added => "added",
            Self::HalfDone => "half-done",
        }
    }
}

/// The type of a client operation in the key-value workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum KeyFunction {
    /// Returns the value of a key.
    #[serde(alias = "get")]
    Read,
    /// Stores a value. Writing `null` removes the key.
    #[serde(alias = "put")]
    Write,
    /// Compare-and-set: stores a new value only if the key has the expected one.
    Cas,
    /// Appends to the key's current value.
    Append,
}

impl KeyFunction {
    /// Returns the function's name in histories.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Cas => "cas",
            Self::Append => "append",
        }
    }
}

/// How a client operation completed. The variants are Jepsen's `:ok`, `:fail` and `:info`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Completion {
    /// The operation took effect.
    Ok,
    /// The operation did not take effect, and never will.
    Fail,
    /// The outcome is unknown, for example after a timeout. The operation may still take effect later.
    Info,
}

/// An event in the clients' history: the start or the completion of an operation.
///
/// The key-value workload uses `Begins` and `Ends`. Workloads with a `[workload.KIND]` table, such as queues, use
/// `Calls` and `Returns`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Operation {
    /// A client sends a request for a key.
    Begins {
        /// Identifies the operation. The matching `Ends` has the same number.
        number: u64,
        /// The type of the operation.
        function: KeyFunction,
        /// The key, as JSON.
        key: String,
        /// The value to write, as JSON. For a `cas`, this is the pair `[expected, new]`.
        value: String,
    },
    /// A client receives the response to a request for a key, or gives up.
    Ends {
        /// The number from the matching `Begins`.
        number: u64,
        /// Whether the operation took effect.
        answer: Completion,
        /// The result, as JSON.
        value: String,
        /// The type of the operation. Only logs and reports need it, so event files omit it.
        #[serde(skip)]
        function: Option<KeyFunction>,
    },
    /// A client process calls one of the workload's functions, such as a queue's `take`.
    Calls {
        /// Identifies the operation. The matching `Returns` has the same number.
        number: u64,
        /// Identifies the client process, which has at most one call in progress.
        worker: u64,
        /// The function that is called.
        function: workloads::Function,
        /// The argument, as JSON.
        value: String,
        /// Set if this is a final read, which must return all acknowledged writes. Names the machine that is read.
        copy: Option<String>,
        /// Set if this read records data that must survive an admin task that may lose writes, such as a restore.
        /// Identifies the group of reads that it belongs to.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        kept: Option<u64>,
    },
    /// A call to one of the workload's functions returns or fails.
    Returns {
        /// The number from the matching `Calls`.
        number: u64,
        /// The client process that made the call.
        worker: u64,
        /// Whether the call took effect.
        answer: Completion,
        /// The result, as JSON.
        value: String,
    },
}

impl Operation {
    /// Formats this event for the run's log. The line for a result names its client process, because other lines may
    /// separate it from the call.
    pub(crate) fn log_line(&self) -> String {
        let sentence = self.in_words().unwrap_or_default();
        match self {
            Self::Returns { worker, .. } => format!("{sentence} in client process {worker}"),
            _ => sentence,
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
                Some((*number, *answer == Completion::Ok))
            }
        }
    }

    fn in_words(&self) -> Option<String> {
        Some(match self {
            Self::Begins { function: KeyFunction::Read, key, .. } => format!("reads {key}"),
            Self::Begins { function: KeyFunction::Write, key, value, .. } if value == "null" => {
                format!("removes {key}")
            }
            Self::Begins { function, key, value, .. } => format!("{}s {value} to {key}", function.as_str()),
            Self::Ends { answer: Completion::Ok, value, function, .. } => match (function, value == "null") {
                (Some(KeyFunction::Read), true) => "finds no such key".to_owned(),
                (Some(KeyFunction::Read) | None, false) => format!("gets {value}"),
                _ => "gets an acknowledgement".to_owned(),
            },
            Self::Ends { answer: Completion::Fail, value, .. } if value == CAS_MISMATCH => {
                "finds another value".to_owned()
            }
            Self::Ends { answer: Completion::Fail, .. } => "gets a refusal".to_owned(),
            Self::Ends { answer: Completion::Info, .. } => "gets no answer".to_owned(),
            Self::Calls { worker, function, value, .. } => {
                let argument = if value == "null" { String::new() } else { display_line(value) };
                format!("calls {}({argument}) in client process {worker}", function.as_str())
            }
            // Reports print the result right after the call, which already names the process.
            Self::Returns { number, answer, value, .. } => {
                Self::Ends { number: *number, answer: *answer, value: display_line(value), function: None }
                    .in_words()?
            }
        })
    }
}

/// Returns a pattern that also matches `path` in other runs. Each word that contains a digit becomes `*`, so
/// `snap/0002.tmp` becomes `snap/*.tmp`.
pub fn path_pattern(path: &str) -> String {
    let mut pattern = String::new();
    for part in path.split_inclusive(|c: char| !c.is_alphanumeric()) {
        let word = part.trim_end_matches(|c: char| !c.is_alphanumeric());
        let separator = &part[word.len()..];
        pattern.push_str(if word.contains(char::is_numeric) { "*" } else { word });
        pattern.push_str(separator);
    }
    pattern
}
