//! Turns steps of the trace into events that checkers see, and into counts of faults.
//!
//! Frames and timers are not events. They only help to find the first difference between two
//! traces.

use harness::{
    event::{Exit, SimulatorEvent},
    report::MessageEnd,
};

use crate::{
    TraceStep,
    event::{Cause, ClockChange, DiskEvent, DiskOp, Event, ProcessEvent},
};

/// Whether a step is neither a fault nor an event. This holds for nearly all steps. Facts reach the
/// recorder on their own.
pub(super) fn is_no_event(step: &TraceStep) -> bool {
    match &step.event {
        Event::System(_) | Event::Timer { .. } | Event::Connection(_) => true,
        Event::Frame(frame) => frame.fate == MessageEnd::Delivered,
        Event::Disk(disk) => {
            let moves_bytes = matches!(disk.op, DiskOp::Read | DiskOp::Write | DiskOp::Append);
            moves_bytes && !disk.faulted && disk.errno == 0
        }
        Event::Process(_) | Event::Clock(_) => false,
    }
}

/// The kind of fault that took effect in this step.
pub(super) fn fault(step: &TraceStep) -> Option<&'static str> {
    match &step.event {
        Event::Disk(disk) if disk.faulted => Some(match disk.op {
            DiskOp::Read => "disk-read",
            DiskOp::Write | DiskOp::Append => "disk-write",
            DiskOp::Sync | DiskOp::SyncDir => "disk-sync",
            _ => "disk-name",
        }),
        Event::Frame(frame) => match frame.fate {
            MessageEnd::Delivered => None,
            MessageEnd::Dropped => Some("frame-dropped"),
            MessageEnd::Duplicated => Some("frame-duplicated"),
            MessageEnd::Stalled => Some("frame-stalled"),
            MessageEnd::Delayed => Some("frame-delayed"),
            MessageEnd::Reset => Some("connection-reset"),
        },
        _ => None,
    }
}

/// Whether a fault made a file's sync fail in this step. A power loss drops the data of that sync.
pub(super) fn is_failed_sync(step: &TraceStep) -> bool {
    matches!(&step.event, Event::Disk(disk) if disk.op == DiskOp::Sync && disk.faulted && disk.errno != 0)
}

/// The event that checkers see. `starts` says whether the starts of processes are events.
pub(super) fn event(step: &TraceStep, starts: bool) -> Option<SimulatorEvent> {
    match &step.event {
        Event::Disk(disk) => disk_event(disk),
        Event::Process(ProcessEvent::Started { .. }) => {
            starts.then(|| SimulatorEvent::ProcessStarted { release: "".into() })
        }
        Event::Process(process) => process_event(process),
        Event::Clock(clock) => {
            let segment = &clock.segment;
            let wall_only = clock.change == ClockChange::WallStep;
            (!wall_only).then(|| SimulatorEvent::ClockChanged {
                true_ns: segment.true_ns,
                local_ns: segment.mono_ns,
                rate_ppm: i64::from(segment.drift_ppm),
            })
        }
        Event::Frame(_) | Event::Connection(_) | Event::Timer { .. } | Event::System(_) => None,
    }
}

fn process_event(process: &ProcessEvent) -> Option<SimulatorEvent> {
    Some(match process {
        ProcessEvent::Started { .. } | ProcessEvent::StopRequested | ProcessEvent::DiskCrashed { .. } => return None,
        ProcessEvent::Paused => SimulatorEvent::Paused {},
        ProcessEvent::Resumed => SimulatorEvent::Resumed {},
        ProcessEvent::CrashLoop { exits } => SimulatorEvent::CrashLoop { restarts: u64::from(*exits) },
        ProcessEvent::Exited(cause) => SimulatorEvent::ProcessExited {
            cause: match cause {
                Cause::Done => Exit::Stopped,
                Cause::Failed(why) => Exit::Exited(why.clone().into()),
                Cause::Panicked { message, location } => {
                    Exit::Panicked { message: message.clone().into(), location: location.clone().into() }
                }
                Cause::Killed => Exit::Killed,
                Cause::StopOverdue => Exit::Exited("asked to stop and did not in time".into()),
            },
        },
    })
}

fn disk_event(disk: &DiskEvent) -> Option<SimulatorEvent> {
    let path = || disk.path.clone().into();
    if disk.errno != 0 {
        return Some(SimulatorEvent::DiskError {
            op: op_name(disk.op).into(),
            path: path(),
            kind: kind_name(disk.errno).into(),
            injected: disk.faulted,
        });
    }
    Some(match disk.op {
        DiskOp::Create => SimulatorEvent::FileCreated { path: path() },
        DiskOp::Sync => SimulatorEvent::FileSynced { path: path(), durable: disk.durable_len },
        DiskOp::Truncate => SimulatorEvent::FileTruncated { path: path(), len: disk.len },
        DiskOp::Remove => SimulatorEvent::FileRemoved { path: path() },
        DiskOp::SyncDir => SimulatorEvent::DirSynced { path: path() },
        DiskOp::Rename => SimulatorEvent::FileRenamed { from: path(), to: disk.target.clone()?.into() },
        DiskOp::Open
        | DiskOp::CreateDir
        | DiskOp::Read
        | DiskOp::Write
        | DiskOp::Append
        | DiskOp::List
        | DiskOp::Metadata => return None,
    })
}

fn op_name(op: DiskOp) -> &'static str {
    match op {
        DiskOp::Open => "open",
        DiskOp::Create => "create",
        DiskOp::CreateDir => "create-dir",
        DiskOp::Read => "read",
        DiskOp::Write | DiskOp::Append => "write",
        DiskOp::Truncate => "truncate",
        DiskOp::Sync => "sync",
        DiskOp::SyncDir => "sync-dir",
        DiskOp::Rename => "rename",
        DiskOp::Remove => "remove",
        DiskOp::List => "list",
        DiskOp::Metadata => "stat",
    }
}

fn kind_name(errno: i32) -> &'static str {
    use std::io::ErrorKind;
    match std::io::Error::from_raw_os_error(errno).kind() {
        ErrorKind::NotFound => "not-found",
        ErrorKind::AlreadyExists => "already-exists",
        ErrorKind::StorageFull => "storage-full",
        ErrorKind::DirectoryNotEmpty => "directory-not-empty",
        ErrorKind::InvalidInput => "invalid-input",
        _ => "other",
    }
}
