//! Reads and writes event files, which are JSON Lines: a header, followed by one event per line.
//!
//! The version in the header applies to the whole file. The reader also accepts version 1, and upgrades its events to
//! the current version. Every error includes the line number.

use std::{
    io::{self, BufRead, Write},
    marker::PhantomData,
};

use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

use super::Event;
use crate::{migrate, system::System};

pub use events::header::{EventSource, Header, VERSION};

/// The reason why an event file could not be read.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// Reading from the file failed.
    #[error("line {line}: {cause}")]
    Io {
        /// The line number, starting at 1.
        line: u64,
        /// The I/O error.
        cause: io::Error,
    },
    /// The file is empty, so it has no header.
    #[error(
        "line 1: the file is empty; its first line must be a header such as {{\"reenact_events\":2,\"nodes\":[\"node\"]}}"
    )]
    Empty,
    /// A line is not a valid event or header.
    #[error("line {line}, column {column}: {cause}")]
    Line {
        /// The line number, starting at 1.
        line: u64,
        /// The column, starting at 1.
        column: usize,
        /// The JSON parser's message.
        cause: String,
    },
    /// The file has a format version that this build does not support.
    #[error("line 1: the file has version {found}, but this build reads versions up to {VERSION}")]
    Version {
        /// The version in the file's header.
        found: u32,
    },
    /// An event is out of order: its sequence number does not increase, or its time goes backwards.
    #[error(
        "line {line}: event {seq} at {time_ns} ns does not follow the event before it; events must be in the order of the run"
    )]
    Order {
        /// The line number, starting at 1.
        line: u64,
        /// The event's sequence number.
        seq: u64,
        /// The event's time.
        time_ns: u64,
    },
    /// An event refers to a process that the header does not list.
    #[error("line {line}: the header has no node {node}; it names {known} nodes")]
    Node {
        /// The line number, starting at 1.
        line: u64,
        /// The process index in the event.
        node: u16,
        /// The number of processes in the header.
        known: usize,
    },
}

/// Writes the header, which must be the first line of an event file.
pub fn write_header(header: &Header, mut to: impl Write) -> io::Result<()> {
    serde_json::to_writer(&mut to, header)?;
    to.write_all(b"\n")
}

/// Writes an event as one line of an event file.
pub fn write_event<S: System>(event: &Event<S>, mut to: impl Write) -> io::Result<()> {
    serde_json::to_writer(&mut to, event)?;
    to.write_all(b"\n")
}

/// Reads an event file. It is an iterator over the events, so the whole file is never in memory.
pub struct Reader<S, R> {
    system: PhantomData<S>,
    /// The format version that the file was written in.
    version: u32,
    header: Header,
    input: R,
    /// The number of the line in `line`, starting at 1.
    line_number: u64,
    /// The previous event's sequence number and time, to check that events are in order.
    previous: Option<PreviousEvent>,
    /// The line that was read last.
    line: Vec<u8>,
}

/// The sequence number and time of the event that a [`Reader`] returned last. The next event must not precede it.
#[derive(Clone, Copy)]
struct PreviousEvent {
    seq: u64,
    time_ns: u64,
}

impl<S: System, R: BufRead> Reader<S, R> {
    /// Creates a reader, and reads the file's header.
    pub fn new(input: R) -> Result<Self, FileError> {
        /// The one header field that all versions share. It decides how to parse the rest.
        #[derive(Deserialize)]
        struct Version {
            reenact_events: u32,
        }

        let mut reader = Self {
            system: PhantomData,
            version: VERSION,
            header: Header::new(Vec::new(), ""),
            input,
            line_number: 0,
            previous: None,
            line: Vec::new(),
        };
        if !reader.read_line()? {
            return Err(FileError::Empty);
        }

        let version: Version = reader.parse_line()?;
        reader.version = version.reenact_events;
        reader.header = match reader.version {
            VERSION => reader.parse_line()?,
            1 => reader.parse_version_1_line(migrate::events::upgrade_header)?,
            found => return Err(FileError::Version { found }),
        };
        Ok(reader)
    }

    /// Returns the format version that the file was written in.
    pub fn version(&self) -> u32 {
        self.version
    }

    /// Returns the file's header, upgraded to the current version.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Reads the next line into `self.line`. Returns `false` at the end of the file.
    fn read_line(&mut self) -> Result<bool, FileError> {
        self.line.clear();
        self.line_number += 1;
        match self.input.read_until(b'\n', &mut self.line) {
            Ok(bytes_read) => Ok(bytes_read > 0),
            Err(cause) => Err(FileError::Io { line: self.line_number, cause }),
        }
    }

    /// Parses the current line as JSON.
    fn parse_line<'a, T: Deserialize<'a>>(&'a self) -> Result<T, FileError> {
        serde_json::from_slice(&self.line).map_err(|error| self.line_error(&error))
    }

    /// Parses the current line of a version 1 file, after `upgrade` converts its JSON to the current version.
    fn parse_version_1_line<T: DeserializeOwned>(&self, upgrade: fn(&mut Value)) -> Result<T, FileError> {
        let mut value = self.parse_line()?;
        upgrade(&mut value);
        serde_json::from_value(value).map_err(|error| self.line_error(&error))
    }

    /// Converts a JSON error to a [`FileError`] that points at the current line.
    fn line_error(&self, error: &serde_json::Error) -> FileError {
        // An error in an upgraded line has no position, so serde reports column 0.
        FileError::Line { line: self.line_number, column: error.column().max(1), cause: error.to_string() }
    }

    /// Reads the next event, skipping blank lines, and checks that its process exists and that it is in order. Returns
    /// `None` at the end of the file.
    fn next_event(&mut self) -> Result<Option<Event<S>>, FileError> {
        loop {
            if !self.read_line()? {
                return Ok(None);
            }
            if !self.line.trim_ascii().is_empty() {
                break;
            }
        }
        let event: Event<S> = match self.version {
            1 => self.parse_version_1_line(migrate::events::upgrade_event::<S>)?,
            _ => self.parse_line()?,
        };

        if usize::from(event.node) >= self.header.nodes.len() {
            return Err(FileError::Node { line: self.line_number, node: event.node, known: self.header.nodes.len() });
        }
        if self.previous.is_some_and(|previous| event.seq <= previous.seq || event.time_ns < previous.time_ns) {
            return Err(FileError::Order { line: self.line_number, seq: event.seq, time_ns: event.time_ns });
        }

        self.previous = Some(PreviousEvent { seq: event.seq, time_ns: event.time_ns });
        Ok(Some(event))
    }
}

impl<S: System, R: BufRead> Iterator for Reader<S, R> {
    type Item = Result<Event<S>, FileError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_event().transpose()
    }
}
