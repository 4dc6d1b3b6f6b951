//! Recognises the panics and uncaught exceptions that end one thread or task, and may leave its process running.

use super::{
    STORED_CHARS_MAX,
    crash_report::{is_indented, is_stop_request, strip_log_prefix},
};

/// A panic or an uncaught exception in one thread or task.
#[derive(Debug, PartialEq, Eq)]
pub enum ThreadFailure {
    /// A Rust panic. `location` has the form `src/main.rs:3:5`.
    Panic { location: String, message: String },
    /// The type and message of an uncaught exception in Java, Python or Ruby.
    Exception(String),
    /// A declared cause of the last Java exception.
    Cause(String),
    /// A line about a panic that was recovered, or that may be another program's.
    Mention(String),
}

/// Finds the failures of threads in a server's log, one line at a time. Each variant says what it expects next.
#[derive(Default)]
pub enum ThreadFailureParser {
    #[default]
    Headline,
    /// The message of the Rust panic at this location.
    PanicMessage(String),
    /// The line that names a Python or Ruby exception, which may follow a traceback.
    Exception,
    /// The frames and causes of a Java exception.
    JavaTrace,
}

impl ThreadFailureParser {
    /// Parses the next log line, and returns the failure whose message it contains.
    pub fn push_line(&mut self, line: &str) -> Option<ThreadFailure> {
        if line.trim().is_empty() {
            return None;
        }
        let line = &line[..line.floor_char_boundary(STORED_CHARS_MAX)];
        if let Some((_, rest)) = line.split_once("panicked at ")
            && (rest.contains(".rs:") || rest.starts_with('\''))
        {
            return self.begin_panic(line, rest);
        }

        let text = strip_log_prefix(line);
        match std::mem::take(self) {
            Self::PanicMessage(location) => return Some(ThreadFailure::Panic { location, message: line.to_owned() }),
            Self::Exception if is_indented(text) || text.starts_with("Traceback (") || text.starts_with("future: ") => {
                *self = Self::Exception;
            }
            Self::Exception => return exception(text),
            Self::JavaTrace if is_indented(text) || text.starts_with("Caused by: ") => {
                *self = Self::JavaTrace;
                return text.strip_prefix("Caused by: ").map(|cause| ThreadFailure::Cause(cause.to_owned()));
            }
            Self::Headline | Self::JavaTrace => return self.begin_exception(text),
        }
        None
    }

    /// Parses a line that may start the report of an exception.
    fn begin_exception(&mut self, line: &str) -> Option<ThreadFailure> {
        match line.strip_prefix("Exception in thread \"").and_then(|rest| rest.split_once("\" ")) {
            // The death of the JVM's main thread is reported with the exit that follows it.
            Some(("main", _)) => {}
            Some((_, error)) => {
                let failure = exception(error)?;
                *self = Self::JavaTrace;
                return Some(failure);
            }
            None if line.contains("http: panic serving ") => return Some(ThreadFailure::Mention(line.to_owned())),
            None if announces_exception(line) => *self = Self::Exception,
            None => {}
        }
        None
    }

    /// Parses the first line of a Rust panic. `rest` is the part after `panicked at`.
    fn begin_panic(&mut self, line: &str, rest: &str) -> Option<ThreadFailure> {
        if let Some(location) = rest.strip_suffix(':') {
            *self = Self::PanicMessage(location.to_owned());
            return None;
        }
        // Before Rust 1.73, the message came first, on the same line.
        match rest.strip_prefix('\'') {
            Some(rest) => {
                // After a message of several lines, the location is on a later line.
                let (message, location) = rest.rsplit_once("', ").unwrap_or((rest, "an unknown location"));
                Some(ThreadFailure::Panic { location: location.to_owned(), message: message.to_owned() })
            }
            // A line in any other format may just quote the panic of another program.
            None => Some(ThreadFailure::Mention(line.to_owned())),
        }
    }
}

/// Whether a line precedes the exception of a Python thread, an asyncio task or a Ruby thread.
fn announces_exception(line: &str) -> bool {
    line.starts_with("Exception in thread ") && line.ends_with(':')
        || line.ends_with("Task exception was never retrieved")
        || line.ends_with("terminated with exception (report_on_exception is true):")
}

/// Returns the failure for the line that names an exception, unless that exception only stops the thread on request.
fn exception(line: &str) -> Option<ThreadFailure> {
    (!is_stop_request(line)).then(|| ThreadFailure::Exception(line.to_owned()))
}
