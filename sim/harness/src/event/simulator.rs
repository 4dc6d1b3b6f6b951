//! Events that the simulator reports about processes, clocks and disks, and about the steps of the
//! plan.
//!
//! Paths are relative to the directory of the process.

use serde::{Deserialize, Serialize};

use super::Text;
use crate::plan::{FactSpec, FieldKind};

/// An event that the simulator reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum SimulatorEvent {
    /// A process started. The event has the new incarnation.
    ProcessStarted {
        /// The release that the process runs as.
        release: Text,
    },
    /// A process ended.
    ProcessExited {
        /// Why the process ended.
        cause: Exit,
    },
    /// The supervisor gave up on a process that kept ending soon after its start.
    CrashLoop {
        /// The number of restarts in a row.
        restarts: u64,
    },
    /// A process was paused. Its clocks continue.
    Paused {},
    /// A paused process continues.
    Resumed {},
    /// From the true time `true_ns` on, the monotonic clock of the process shows `local_ns + (t -
    /// true_ns) * (1 + rate_ppm / 1,000,000)` at the true time `t`. The simulator reports this at
    /// the start of a process and at each change of the drift.
    ClockChanged {
        /// The true time at which this rate begins.
        true_ns: u64,
        /// The time that the clock shows then.
        local_ns: u64,
        /// How much faster than true time the clock runs.
        rate_ppm: i64,
    },
    /// A file was created. The name is durable after its directory is synced.
    FileCreated {
        /// The path.
        path: Text,
    },
    /// A file was synced: its first `durable` bytes survive a power loss.
    FileSynced {
        /// The path.
        path: Text,
        /// The durable length.
        durable: u64,
    },
    /// A file was cut to a length.
    FileTruncated {
        /// The path.
        path: Text,
        /// The new length.
        len: u64,
    },
    /// A file was removed or replaced.
    FileRemoved {
        /// The path.
        path: Text,
    },
    /// A file was renamed.
    FileRenamed {
        /// The old path.
        from: Text,
        /// The new path. A file that had this path is removed.
        to: Text,
    },
    /// A directory was synced: the names in it are durable.
    DirSynced {
        /// The directory; empty for the root.
        path: Text,
    },
    /// A process lost power. The event lists the files that changed. Everything that is left is
    /// durable.
    DiskCrashed {
        /// Files that had unsynced bytes, with their new length.
        kept: Vec<FileLeft>,
        /// Files that are lost, because their names were not durable.
        gone: Vec<Text>,
        /// Files that exist again, because their removal was not durable.
        back: Vec<Text>,
    },
    /// The disk of a process was emptied.
    DiskWiped {},
    /// The disk of a process has a fault from now on.
    DiskFault {
        /// The fault: `write-error`, `read-error`, `sync-error`, `no-space`, `rot`, ….
        kind: Text,
        /// The file; empty for all.
        path: Text,
    },
    /// A disk operation failed.
    DiskError {
        /// The operation: `read`, `write`, `sync`, ….
        op: Text,
        /// The path.
        path: Text,
        /// The kind of the error as the process sees it: `not-found`, `storage-full`, `other`, ….
        kind: Text,
        /// Whether the plan injected the error.
        injected: bool,
    },
    /// A step of the plan concerned this process.
    FaultInjected {
        /// The kind of step. If its fault lasts, two more events follow for each process that
        /// suffers from it: `lasts: KIND`, and at the end `ended: KIND`.
        kind: Text,
    },
    /// All faults have ended.
    Healed {},
    /// The run begins to wait for the system to converge.
    ConvergeStarted {},
    /// The system has converged, or its time is up.
    ConvergeEnded {
        /// The reasons why the system has not converged, each as `what: detail`.
        reasons: Vec<Text>,
    },
    /// The system is at rest: no fault is active, and no operation is in progress.
    AtRest {},
}

/// Why a process ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Exit {
    /// The process was asked to stop.
    Stopped,
    /// The plan killed the process.
    Killed,
    /// The process exited with an error.
    Exited(Text),
    /// A task panicked.
    Panicked {
        /// The message.
        message: Text,
        /// The source file and line.
        location: Text,
    },
}

/// A file that had unsynced bytes when power was lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileLeft {
    /// The path.
    pub path: Text,
    /// The new length.
    pub len: u64,
}

/// The events of files that steps can wait for, like the facts of processes.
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

/// Whether a path matches a pattern. `*` matches any text, including slashes.
pub fn path_matches(pattern: &str, path: &str) -> bool {
    events::wildcard::matches(pattern, path)
}

impl SimulatorEvent {
    /// The event in words that follow the name of a process, if it concerns the process as a whole.
    pub fn in_words(&self) -> Option<String> {
        Some(match self {
            Self::ProcessStarted { release } if release.is_empty() => "starts".to_owned(),
            Self::ProcessStarted { release } => format!("starts as {release}"),
            Self::ProcessExited { cause } => match cause {
                Exit::Stopped => "shuts down cleanly".to_owned(),
                Exit::Killed => "is killed".to_owned(),
                // These are the words of `ExitStatus`.
                Exit::Exited(why) if let Some(rest) = why.strip_prefix("exit status: ") => {
                    format!("exits with status {rest}")
                }
                Exit::Exited(why) if let Some(rest) = why.strip_prefix("signal: ") => format!("dies of signal {rest}"),
                Exit::Exited(why) => format!("exits: {why}"),
                Exit::Panicked { message, .. } => format!("panics: {message}"),
            },
            Self::Paused {} => "is paused".to_owned(),
            Self::Resumed {} => "continues".to_owned(),
            Self::Healed {} => "all faults end".to_owned(),
            Self::DiskWiped {} => "loses its disk".to_owned(),
            Self::DiskCrashed { kept, gone, back } => {
                let kept = kept.iter().map(|file| format!("{} keeps {} bytes", file.path, file.len));
                let gone = gone.iter().map(|path| format!("{path} is gone"));
                let back = back.iter().map(|path| format!("{path} exists again"));
                let changes: Vec<_> = gone.chain(back).chain(kept).collect();
                match changes.is_empty() {
                    true => "loses power; no data is lost".to_owned(),
                    false => format!("loses power: {}", changes.join(", ")),
                }
            }
            _ => return None,
        })
    }

    /// Whether the event concerns the whole run instead of one process.
    pub fn concerns_all(&self) -> bool {
        matches!(self, Self::Healed {} | Self::ConvergeStarted {} | Self::ConvergeEnded { .. } | Self::AtRest {})
    }

    /// The path in a field of a file event.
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

    /// The name in event files.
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
