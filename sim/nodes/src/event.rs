//! The steps of a trace, and the observers that see them.
//!
//! The same types serve observers, the hash and the printed trace. Recording a step formats no
//! text.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use harness::report::MessageEnd;

use crate::{clock::Segment, process::ProcessId};

/// One step of a simulation.
#[derive(Clone, Debug)]
pub struct TraceStep {
    /// The number of the step, counted from 1.
    pub number: u64,
    /// True time in nanoseconds since the simulation began.
    pub true_ns: u64,
    /// The process that the step belongs to: the receiver of a frame, the owner of a disk.
    /// [`ProcessId::SIMULATOR`] if it belongs to none.
    pub process: ProcessId,
    /// The incarnation of the process, counted from 1. It is 0 if the process is not running.
    pub incarnation: u32,
    /// The event.
    pub event: Event,
}

/// The position of a step in the trace.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Stamp {
    /// The number of the step, counted from 1. It is 0 before the first step.
    pub step: u64,
    /// The true time of the step, in nanoseconds since the simulation began.
    pub true_ns: u64,
}

/// The event of a step.
#[derive(Clone, Debug)]
pub enum Event {
    /// A frame was delivered, lost, delayed or duplicated.
    Frame(FrameEvent),
    /// A connection was opened, refused, closed or reset.
    Connection(ConnectionEvent),
    /// A disk call returned.
    Disk(DiskEvent),
    /// A timer fired.
    Timer {
        /// The deadline in monotonic nanoseconds of the process.
        deadline_ns: u64,
    },
    /// A process started, ended, paused or resumed.
    Process(ProcessEvent),
    /// A clock changed its rate or stepped.
    Clock(ClockEvent),
    /// The system under test emitted an event.
    System(SystemEvent),
}

/// Sees every step in order.
///
/// The simulator holds no lock during the call, so an observer may use the simulation, for example
/// to kill a process.
pub trait Observer: Send + Sync {
    /// Called for each step, before the call that caused the step returns.
    fn observe(&self, step: &TraceStep);
}

/// A frame and what happened to it.
#[derive(Clone, Debug)]
pub struct FrameEvent {
    /// Whether it arrives.
    pub fate: MessageEnd,
    /// The sender.
    pub from: ProcessId,
    /// The receiver.
    pub to: ProcessId,
    /// The number of the connection, counted in the order of connecting.
    pub connection: u64,
    /// The direction.
    pub direction: Direction,
    /// The content.
    pub bytes: Bytes,
    /// The number of the frame, counted in the order of sending. A duplicate has the same number.
    pub number: u64,
    /// The newest step when the frame was sent.
    pub sent: Stamp,
    /// See [`World::describe_frames`](crate::World::describe_frames).
    pub(crate) describer: Option<FrameDescriber>,
}

/// The direction of a frame on its connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Direction {
    /// From the process that opened the connection to the process that listens.
    ToServer,
    /// From the process that listens to the process that opened the connection.
    ToClient,
}

type DescribeFrame = dyn Fn(Direction, &[u8]) -> String + Send + Sync;

/// Describes the content of a frame.
#[derive(Clone)]
pub(crate) struct FrameDescriber(pub(crate) Arc<DescribeFrame>);

/// Describes a file by its path and its content.
pub(crate) type FileDescriber = Arc<dyn Fn(&str, &[u8]) -> String + Send + Sync>;

impl FrameEvent {
    /// The content in the words of the system. It is empty without
    /// [`World::describe_frames`](crate::World::describe_frames).
    pub fn description(&self) -> String {
        self.describer.as_ref().map(|describer| (describer.0)(self.direction, &self.bytes)).unwrap_or_default()
    }
}

impl fmt::Debug for FrameDescriber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FrameDescriber")
    }
}

/// A change of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConnectionChange {
    /// The client has received the answer of the server.
    Opened,
    /// No process listens at the address.
    Refused,
    /// A rule or the end of a process broke it.
    Reset,
    /// One side closed it.
    Closed,
}

/// A connection and what happened to it.
#[derive(Clone, Debug)]
pub struct ConnectionEvent {
    /// The change.
    pub change: ConnectionChange,
    /// The process that connected.
    pub from: ProcessId,
    /// The process that listens, if there is one.
    pub to: Option<ProcessId>,
    /// The address.
    pub address: Arc<str>,
    /// The number of the connection, counted in the order of connecting.
    pub connection: u64,
}

/// The calls of a disk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum DiskOp {
    /// Open an existing file.
    Open,
    /// Open a file that may be created or emptied.
    Create,
    /// Create a directory.
    CreateDir,
    /// Read at an offset.
    Read,
    /// Write at an offset.
    Write,
    /// Write at the end.
    Append,
    /// Set the length.
    Truncate,
    /// Make the bytes of a file durable.
    Sync,
    /// Make the names in a directory durable.
    SyncDir,
    /// Rename a file.
    Rename,
    /// Remove a file or a directory.
    Remove,
    /// List the names in a directory.
    List,
    /// Read the kind or the length of a file.
    Metadata,
}

/// A disk call that returned.
#[derive(Clone, Debug)]
pub struct DiskEvent {
    /// The call.
    pub op: DiskOp,
    /// The path. For an open file it is the path by which the file was opened.
    pub path: Arc<str>,
    /// The new path of a rename.
    pub target: Option<Arc<str>>,
    /// The number of the file, which a rename does not change; 0 if there is no file.
    pub inode: u64,
    /// The offset in the file.
    pub offset: u64,
    /// The number of bytes that the caller asked for.
    pub len: u64,
    /// The number of bytes that were read or written.
    pub done: u64,
    /// The hash of the written bytes; 0 for other calls.
    pub digest: u64,
    /// The error number that the caller got; 0 for success.
    pub errno: i32,
    /// Whether an injected fault changed the result, even if the caller got no error.
    pub faulted: bool,
    /// The synced length of the file after the call. Every crash keeps these bytes if it keeps the
    /// name.
    pub durable_len: u64,
    /// Whether `path` exists after the call.
    pub visible: bool,
    /// Whether every crash after the call keeps the name `path`.
    pub durable: bool,
}

/// How an incarnation ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Cause {
    /// Its main function returned without an error.
    Done,
    /// Its main function returned this error.
    Failed(Arc<str>),
    /// One of its tasks panicked.
    Panicked {
        /// The message of the panic.
        message: Arc<str>,
        /// The place of the panic: `file:line:column`.
        location: Arc<str>,
    },
    /// The test killed it or cut its power.
    Killed,
    /// It did not stop within the limit after the test had asked it to.
    StopOverdue,
}

/// A change in the state of a process.
#[derive(Clone, Debug)]
pub enum ProcessEvent {
    /// A new incarnation started.
    Started {
        /// The name of the process.
        name: Arc<str>,
    },
    /// The test asked it to stop.
    StopRequested,
    /// It was paused.
    Paused,
    /// It was resumed.
    Resumed,
    /// The incarnation ended.
    Exited(Cause),
    /// The machine lost power, and unsynced writes were lost.
    DiskCrashed {
        /// The files that the crash left. Empty without
        /// [`World::describe_files`](crate::World::describe_files).
        files: Vec<DescribedFile>,
    },
    /// It ended too often, and the supervisor gave up.
    CrashLoop {
        /// The number of exits within the window.
        exits: u32,
    },
}

/// A file that a crash left, as the system under test describes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DescribedFile {
    /// The path.
    pub path: Arc<str>,
    /// The length in bytes.
    pub len: u64,
    /// The description of the content.
    pub description: String,
}

/// How a clock changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClockChange {
    /// The test named the process for the first time; its clock starts.
    Began,
    /// The rate changed.
    Drift,
    /// Wall time stepped.
    WallStep,
}

/// A change of a clock.
#[derive(Clone, Copy, Debug)]
pub struct ClockEvent {
    /// How it changed.
    pub change: ClockChange,
    /// How the clock maps true time from now on.
    pub segment: Segment,
}

/// An event that the system under test emitted.
#[derive(Clone)]
pub struct SystemEvent {
    /// The name of this kind of event.
    pub name: &'static str,
    /// The hash of the content. It must depend on nothing but the simulation.
    pub digest: u64,
    /// The content, for printing only.
    pub detail: Option<Arc<dyn fmt::Debug + Send + Sync>>,
}

impl fmt::Debug for SystemEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.detail {
            Some(detail) => detail.fmt(f),
            None => write!(f, "{} #{:016x}", self.name, self.digest),
        }
    }
}

impl Event {
    /// Returns a copy that shares no memory of a process, so that it does not matter for how long observers keep it.
    /// Frames are copied by `Core::frame_step` instead.
    pub(crate) fn detached(&self) -> Self {
        let renew = |text: &mut Arc<str>| *text = Arc::from(&**text);
        let mut copy = self.clone();
        match &mut copy {
            Event::Connection(connection) => renew(&mut connection.address),
            Event::Disk(disk) => [&mut disk.path].into_iter().chain(&mut disk.target).for_each(renew),
            Event::Process(ProcessEvent::Exited(Cause::Failed(error))) => renew(error),
            Event::Process(ProcessEvent::Exited(Cause::Panicked { message, location })) => {
                [message, location].into_iter().for_each(renew);
            }
            Event::Process(ProcessEvent::DiskCrashed { files }) => files.iter_mut().for_each(|it| renew(&mut it.path)),
            Event::Frame(_) | Event::Process(_) | Event::Timer { .. } | Event::Clock(_) | Event::System(_) => {}
        }
        copy
    }
}

impl TraceStep {
    /// The position of this step in the trace.
    pub fn stamp(&self) -> Stamp {
        Stamp { step: self.number, true_ns: self.true_ns }
    }
}

impl fmt::Display for TraceStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (secs, nanos) = (self.true_ns / 1_000_000_000, self.true_ns % 1_000_000_000);
        write!(f, "#{} {secs}.{nanos:09} {}", self.number, self.process)?;
        if self.incarnation > 0 {
            write!(f, ".{}", self.incarnation)?;
        }
        match &self.event {
            Event::Frame(FrameEvent { fate, from, to, connection, direction, bytes, describer, .. }) => {
                let (len, hash) = (bytes.len(), crate::trace::digest(bytes));
                write!(f, " frame {fate:?} {from}->{to} connection={connection} len={len} hash={hash:016x}")?;
                describer.as_ref().map_or(Ok(()), |describer| write!(f, " {}", (describer.0)(*direction, bytes)))
            }
            Event::Connection(c) => {
                write!(f, " connection {:?} {} -> {} number={}", c.change, c.from, c.address, c.connection)
            }
            Event::Disk(disk) => {
                write!(f, " disk {:?} {}", disk.op, disk.path)?;
                if let Some(target) = &disk.target {
                    write!(f, " -> {target}")?;
                }
                write!(f, " offset={} len={} done={} hash={:016x}", disk.offset, disk.len, disk.done, disk.digest)?;
                write!(f, " durable-len={}", disk.durable_len)?;
                if disk.errno != 0 {
                    write!(f, " error={}", std::io::Error::from_raw_os_error(disk.errno))?;
                }
                if disk.faulted { write!(f, " faulted") } else { Ok(()) }
            }
            Event::Timer { deadline_ns } => write!(f, " timer due={deadline_ns}"),
            Event::Process(process) => match process {
                ProcessEvent::Started { name } => write!(f, " process started {name}"),
                ProcessEvent::Exited(cause) => write!(f, " process exited {cause:?}"),
                ProcessEvent::DiskCrashed { files } => {
                    write!(f, " process disk crashed")?;
                    files.iter().try_for_each(|DescribedFile { path, len, description }| {
                        write!(f, "; {path} len={len} {description}")
                    })
                }
                other => write!(f, " process {other:?}"),
            },
            Event::Clock(clock) => write!(f, " clock {:?} {:?}", clock.change, clock.segment),
            Event::System(fact) => write!(f, " fact {} #{:016x} {fact:?}", fact.name, fact.digest),
        }
    }
}
