//! The events that the simulator reports about processes, clocks, disks and the plan's steps.
//!
//! All paths in these events are relative to the process's directory.

use serde::{Deserialize, Serialize};

use super::Text;
use crate::plan::{FactSpec, FieldKind};

/// An event that the simulator reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum SimulatorEvent {
    /// A process started. The enclosing event carries its new incarnation.
    ProcessStarted {
        /// The software release that the process runs. May be empty.
        release: Text,
    },
    /// A process exited, crashed or was killed.
    ProcessExited {
        /// Why the process exited.
        cause: Exit,
    },
    /// The supervisor gave up on a process that kept exiting soon after it started.
    CrashLoop {
        /// The number of consecutive restarts.
        restarts: u64,
    },
    /// A process was paused. Its clocks keep running.
    Paused {},
    /// A paused process was resumed.
    Resumed {},
    /// A process's monotonic clock was set. The simulator reports this when the process starts, and whenever the
    /// clock's drift changes.
    ///
    /// At any true time `t` from `true_ns` on, the clock shows `local_ns + (t - true_ns) * (1 + rate_ppm / 1,000,000)`.
    ClockChanged {
        /// The true time from which this rate applies.
        true_ns: u64,
        /// The clock's reading at `true_ns`.
        local_ns: u64,
        /// How much faster than true time the clock runs, in parts per million.
        rate_ppm: i64,
    },
    /// A file was created. Its name becomes durable only when its directory is synced.
    FileCreated {
        /// The file's path.
        path: Text,
    },
    /// A file was synced: its first `durable` bytes survive a power loss.
    FileSynced {
        /// The file's path.
        path: Text,
        /// The number of bytes that are durable.
        durable: u64,
    },
    /// A file was truncated.
    FileTruncated {
        /// The file's path.
        path: Text,
        /// The new length.
        len: u64,
    },
    /// A file was removed or replaced.
    FileRemoved {
        /// The file's path.
        path: Text,
    },
    /// A file was renamed.
    FileRenamed {
        /// The old path.
        from: Text,
        /// The new path. Any file that was there before is replaced.
        to: Text,
    },
    /// A directory was synced: the names in it are durable.
    DirSynced {
        /// The directory's path, which is empty for the root.
        path: Text,
    },
    /// A process lost power. The event lists the affected files. Everything that survived is durable.
    DiskCrashed {
        /// Files that had unsynced bytes, with their new length.
        kept: Vec<FileLeft>,
        /// Files that were lost, because their names were not durable.
        gone: Vec<Text>,
        /// Files that exist again, because their removal was not durable.
        back: Vec<Text>,
    },
    /// A process's disk was erased.
    DiskWiped {},
    /// A fault was injected into a process's disk, and applies from this point on.
    DiskFault {
        /// The fault: `write-error`, `read-error`, `sync-error`, `no-space`, `rot`, ….
        kind: Text,
        /// The affected file, or an empty string for all files.
        path: Text,
    },
    /// A disk operation failed.
    DiskError {
        /// The operation: `read`, `write`, `sync`, ….
        op: Text,
        /// The file's path.
        path: Text,
        /// The error kind that the process sees: `not-found`, `storage-full`, `other`, ….
        kind: Text,
        /// Whether the plan injected the error.
        injected: bool,
    },
    /// A step of the plan targeted this process.
    FaultInjected {
        /// The kind of step. For a lasting fault, each affected process gets two more of these events: `lasts: KIND`,
        /// and `ended: KIND` when the fault ends.
        kind: Text,
    },
    /// All faults ended.
    Healed {},
    /// The run started waiting for the system to converge.
    ConvergeStarted {},
    /// The system converged, or the wait for it timed out.
    ConvergeEnded {
        /// The reasons why the system did not converge, each in the form `what: detail`.
        reasons: Vec<Text>,
    },
    /// The system is at rest: no fault is active, and no operation is in progress.
    AtRest {},
}

/// The reason why a process stopped running.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Exit {
    /// The process was asked to stop, and shut down cleanly.
    Stopped,
    /// The plan killed the process.
    Killed,
    /// The process exited or failed for the given reason. For an installed program, the text is its `ExitStatus` as
    /// the standard library prints it, such as `exit status: 1`.
    Exited(Text),
    /// A task panicked.
    Panicked {
        /// The panic message.
        message: Text,
        /// The source file and line of the panic.
        location: Text,
    },
}

impl Exit {
    /// Returns whether an installed program exited by itself with status 0.
    ///
    /// Event files store `Exited` as the text that `ExitStatus` prints.
    pub(crate) fn has_status_zero(&self) -> bool {
        matches!(self, Self::Exited(status) if status.starts_with("exit status: 0"))
    }

    /// Describes the exit as a phrase that follows the process's name, such as `exits with status 1`.
    fn describe(&self) -> String {
        match self {
            Self::Stopped => "shuts down cleanly".to_owned(),
            Self::Killed => "is killed".to_owned(),
            // These two prefixes come from the `Display` implementation of `ExitStatus`.
            Self::Exited(why) if let Some(status) = why.strip_prefix("exit status: ") => {
                format!("exits with status {status}")
            }
            Self::Exited(why) if let Some(signal) = why.strip_prefix("signal: ") => format!("dies of signal {signal}"),
            Self::Exited(why) => format!("exits: {why}"),
            Self::Panicked { message, .. } => format!("panics: {message}"),
        }
    }
}

/// A file that had unsynced bytes during a power loss, and how much of it survived.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileLeft {
    /// The file's path.
    pub path: Text,
    /// The file's length after the power loss.
    pub len: u64,
}

/// Returns the file operations that a step can wait for, in the same way as it waits for a fact that a process reports.
pub fn file_events() -> Vec<FactSpec> {
    let spec = |name, doc, fields: &[&'static str]| FactSpec {
        name,
        component: "disk",
        doc,
        fields: fields.iter().map(|field| (*field, FieldKind::Text)).collect(),
    };
    vec![
        spec("file-created", "A file was created. Its name is not durable yet.", &["path"]),
        spec("file-synced", "The bytes of a file became durable.", &["path"]),
        spec("file-truncated", "A file was cut to a length.", &["path"]),
        spec("file-renamed", "A file was renamed. This is not durable yet.", &["from", "to"]),
        spec("file-removed", "A file was removed. This is not durable yet.", &["path"]),
        spec("dir-synced", "The names in a directory became durable.", &["path"]),
    ]
}

/// Returns whether a path, or any other text, matches a pattern. `*` matches any characters, including slashes.
pub fn path_matches(pattern: &str, path: &str) -> bool {
    events::wildcard::matches(pattern, path)
}

impl SimulatorEvent {
    /// Describes the event as a phrase for timelines, such as `is killed`, which usually follows the process's name.
    /// Returns `None` for low-level events, such as file operations.
    pub fn in_words(&self) -> Option<String> {
        Some(match self {
            Self::ProcessStarted { release } if release.is_empty() => "starts".to_owned(),
            Self::ProcessStarted { release } => format!("starts as {release}"),
            Self::ProcessExited { cause } => cause.describe(),
            Self::Paused {} => "is paused".to_owned(),
            Self::Resumed {} => "continues".to_owned(),
            Self::Healed {} => "all faults end".to_owned(),
            Self::DiskWiped {} => "loses its disk".to_owned(),
            Self::DiskCrashed { kept, gone, back } => {
                let kept = kept.iter().map(|file| format!("{} keeps {} bytes", file.path, file.len));
                let gone = gone.iter().map(|path| format!("{path} is gone"));
                let back = back.iter().map(|path| format!("{path} exists again"));
                let changes: Vec<_> = gone.chain(back).chain(kept).collect();
                if changes.is_empty() {
                    "loses power; no data is lost".to_owned()
                } else {
                    format!("loses power: {}", changes.join(", "))
                }
            }
            _ => return None,
        })
    }

    /// Returns whether the event is about the whole run, rather than about one process.
    pub fn concerns_all(&self) -> bool {
        matches!(self, Self::Healed {} | Self::ConvergeStarted {} | Self::ConvergeEnded { .. } | Self::AtRest {})
    }

    /// Returns the path in the named field (`path`, `from` or `to`) of a file operation. Returns `None` for other
    /// fields and other events.
    pub fn path(&self, field: &str) -> Option<&str> {
        use SimulatorEvent::*;
        match (self, field) {
            (
                FileCreated { path }
                | FileSynced { path, .. }
                | FileTruncated { path, .. }
                | FileRemoved { path }
                | DirSynced { path },
                "path",
            ) => Some(path),
            (FileRenamed { from, .. }, "from") => Some(from),
            (FileRenamed { to, .. }, "to") => Some(to),
            _ => None,
        }
    }

    /// Returns the event's name, as event files and plans write it.
    pub fn name(&self) -> &'static str {
        use SimulatorEvent::*;
        match self {
            ProcessStarted { .. } => "process-started",
            ProcessExited { .. } => "process-exited",
            CrashLoop { .. } => "crash-loop",
            Paused {} => "paused",
            Resumed {} => "resumed",
            ClockChanged { .. } => "clock-changed",
            FileCreated { .. } => "file-created",
            FileSynced { .. } => "file-synced",
            FileTruncated { .. } => "file-truncated",
            FileRemoved { .. } => "file-removed",
            FileRenamed { .. } => "file-renamed",
            DirSynced { .. } => "dir-synced",
            DiskCrashed { .. } => "disk-crashed",
            DiskWiped {} => "disk-wiped",
            DiskFault { .. } => "disk-fault",
            DiskError { .. } => "disk-error",
            FaultInjected { .. } => "fault-injected",
            Healed {} => "healed",
            ConvergeStarted {} => "converge-started",
            ConvergeEnded { .. } => "converge-ended",
            AtRest {} => "at-rest",
        }
    }
}
