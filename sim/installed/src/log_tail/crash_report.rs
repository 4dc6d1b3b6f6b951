//! Recognises the report that a language runtime prints for a panic, a fatal error or an uncaught exception.
//!
//! After such a crash, the program exits with a status rather than dying of a signal, and a pipe or a wrapper can hide
//! that status. The log is then the only evidence. The parser takes one line at a time and stores very little, so a
//! report may have any length.

use std::process::ExitStatus;

use super::NetworkError;
use super::{DISPLAYED_CHARS_MAX, EXIT_DELAY_MAX_NS, TAIL_WINDOW_NS, is_date_word, is_source_location};

/// The longest pause between two lines of the same stack trace. After a longer one, the report is complete.
const TRACE_GAP_MAX_NS: u64 = 100_000_000;

/// The most time between a crash report and the exit of its process, or the relay of its lines by a supervisor.
const CHILD_EXIT_GAP_MAX_NS: u64 = 1_000_000_000;

/// The exit status with which the Go runtime terminates a process after a panic or a fatal error.
const GO_CRASH_STATUS: i32 = 2;

/// Patterns for the first line of a crash report, each with the report's format and how much of the program it shows to
/// have died. A leading `^` anchors the pattern at the start of the line. The first matching row applies.
const HEADLINES: &[(&str, Format, Extent)] = &[
    ("^panic: ", Format::Go, Extent::MainThread),
    // Programs also begin their own messages with these words.
    ("^fatal error: ", Format::Go, Extent::Unknown),
    ("^SIGSEGV: segmentation violation", Format::Go, Extent::MainThread),
    ("^SIGABRT: abort", Format::Go, Extent::MainThread),
    ("^SIGBUS: bus error", Format::Go, Extent::MainThread),
    ("^SIGILL: illegal instruction", Format::Go, Extent::MainThread),
    ("^SIGFPE: floating-point exception", Format::Go, Extent::MainThread),
    (" panicked at ", Format::Rust, Extent::Thread),
    ("^Exception in thread \"main\"", Format::JavaStyle, Extent::MainThread),
    ("^Exception in thread \"", Format::JavaStyle, Extent::Thread),
    ("^Unhandled exception. ", Format::JavaStyle, Extent::Process),
    ("^Unhandled Exception:", Format::JavaStyle, Extent::Process),
    ("A fatal error has been detected by the Java Runtime", Format::Other, Extent::Process),
    ("^Terminating due to java.lang.OutOfMemoryError", Format::Other, Extent::Process),
    ("Traceback (most recent call last):", Format::Python, Extent::MainThread),
    ("^Fatal Python error: ", Format::Other, Extent::Process),
    ("^error: Uncaught ", Format::JavaStyle, Extent::MainThread),
    ("JavaScript heap out of memory", Format::Other, Extent::MainThread),
    ("Kernel pid terminated", Format::Other, Extent::MainThread),
    ("init terminating in do_boot", Format::Other, Extent::MainThread),
    ("Runtime terminating during boot", Format::Other, Extent::MainThread),
    ("^Crash dump is being written to", Format::Other, Extent::MainThread),
    ("^escript: exception ", Format::Other, Extent::MainThread),
    ("^PHP Fatal error: ", Format::Other, Extent::Thread),
    ("^Fatal error: Uncaught ", Format::Other, Extent::Thread),
    ("^Fatal error: exception ", Format::Other, Extent::MainThread),
    ("ERROR: AddressSanitizer", Format::Sanitizer, Extent::Process),
    ("ERROR: LeakSanitizer", Format::Sanitizer, Extent::Process),
    ("ERROR: UndefinedBehaviorSanitizer", Format::Sanitizer, Extent::Process),
    ("WARNING: MemorySanitizer", Format::Sanitizer, Extent::Process),
    ("WARNING: ThreadSanitizer", Format::Sanitizer, Extent::MainThread),
    ("^terminate called ", Format::Other, Extent::MainThread),
    ("^Assertion failed: ", Format::Other, Extent::MainThread),
    // redis and valkey exit instead of aborting if they have `use-exit-on-panic`.
    ("=== ASSERTION FAILED ===", Format::Other, Extent::Thread),
    ("Guru Meditation: ", Format::Other, Extent::Thread),
    (": Assertion `", Format::Other, Extent::MainThread),
];

/// The exceptions with which a runtime carries out a request to stop. A stack trace for one of them is not a crash.
const STOP_EXCEPTIONS: [&str; 4] = ["KeyboardInterrupt", "SystemExit", "CancelledError", "InterruptedException"];

/// A space-separated list of name prefixes for functions in runtimes, standard libraries and loggers. Their stack
/// frames are skipped to find the crash location in the program's own code.
const LIBRARY_PREFIXES: &str = "runtime. runtime/ panic sync. sync/ internal/ reflect. log. go.uber.org/zap \
    github.com/sirupsen/logrus java. jdk. sun. kotlin. scala. System. __";

/// The layout of a crash report, which determines how the lines after its headline are parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    Go,
    Rust,
    /// An exception, followed by stack frames that begin with `at`. The JVM, .NET and JavaScript all print this.
    JavaStyle,
    Python,
    /// The report of a sanitizer such as AddressSanitizer, whose stack frames begin with `#`.
    Sanitizer,
    /// Only the headline is used.
    Other,
}

/// How much of a program is known to have died, judging by a crash report. Later variants are more severe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Extent {
    /// Possibly nothing. The program may just have logged an error that it handled.
    Unknown,
    /// One thread died. The report explains an exit only if the exit status shows a failure.
    Thread,
    /// The main thread died. The report explains an exit with any status.
    MainThread,
    /// The whole process died. The report counts as a crash even if no exit is seen, as under a supervisor.
    Process,
}

/// A summary of what a language runtime logged about a panic, a fatal error or an uncaught exception.
#[derive(Clone, Debug)]
pub struct CrashReport {
    format: Format,
    extent: Extent,
    /// The first line of the report.
    pub headline: String,
    /// A later line that names the error, such as Java's `Caused by:` or the last line of a Python traceback.
    error_line: Option<String>,
    /// The error that a Python or JavaScript exception declares as its original cause.
    cause: Option<String>,
    /// For Python, whether the next traceback belongs to an exception that was raised `from` this one.
    causes_next: bool,
    /// The innermost function on the stack that belongs to the program's own code, if the report shows one.
    pub function: Option<String>,
    /// For Go, the number of goroutines whose stack has begun so far.
    goroutines: u32,
    /// For Python, whether the traceback's first frame has been read.
    has_python_frame: bool,
    /// The time of the headline, or of the latest indented line that belongs to the report.
    last_line_ns: u64,
}

/// Finds crash reports in a program's log, one line at a time. Each start of the program needs a new parser.
#[derive(Default)]
pub struct CrashReportParser {
    /// The most recent report, whose lines may still be arriving.
    latest: Option<CrashReport>,
    /// The most severe of the reports that came shortly before `latest`.
    earlier: Option<CrashReport>,
    /// A report which shows that a whole process died, and which the caller has not dismissed yet.
    fatal: Option<CrashReport>,
    /// The `last_line_ns` of the fatal report that was dismissed last. Only newer reports can become `fatal`.
    dismissed_ns: Option<u64>,
    /// The times at which processes of the program have exited with a status other than 0, in ascending order.
    failed_exits_ns: Vec<u64>,
    /// The last line that was not indented. If stack frames follow it, it was the headline of an exception.
    last_unindented: String,
    /// Whether a line of carets preceded `last_unindented`, as it does when Node.js reports an uncaught exception.
    unindented_follows_carets: bool,
    /// Whether a line of carets has appeared since `last_unindented`.
    has_pending_carets: bool,
}

impl CrashReportParser {
    /// Parses the next non-empty log line, which the program printed at `at_ns`.
    pub fn push_line(&mut self, at_ns: u64, line: &str) {
        let line = strip_log_prefix(&line[..line.floor_char_boundary(DISPLAYED_CHARS_MAX)]);

        // If the program is still logging long after a report, that report will not explain its exit.
        for report in [&mut self.latest, &mut self.earlier] {
            if report.as_ref().is_some_and(|report| report.last_line_ns + TAIL_WINDOW_NS < at_ns) {
                *report = None;
            }
        }

        if let Some((format, extent)) = classify_headline(line) {
            self.begin_report(CrashReport::new(format, extent, line, at_ns));
        } else {
            self.detect_report_without_headline(at_ns, line);
            if let Some(report) = &mut self.latest {
                report.parse_line(at_ns, line);
            }
        }

        self.update_fatal(at_ns);

        if line.trim().chars().all(|c| c == '^') {
            self.has_pending_carets = true;
        } else if !is_indented(line) {
            line.clone_into(&mut self.last_unindented);
            self.unindented_follows_carets = self.has_pending_carets;
            self.has_pending_carets = false;
        }
    }

    /// Notes that some process of the program exited with a status other than 0. If a report has just announced the end
    /// of a main thread, that shows a crash, and not an error that was handled.
    pub fn note_failed_exit(&mut self, at_ns: u64) {
        self.failed_exits_ns.push(at_ns);
        self.update_fatal(at_ns);
    }

    fn update_fatal(&mut self, at_ns: u64) {
        // Until the fatal report is complete, later lines can still add to it or show that the process survived.
        if self.fatal.as_ref().is_none_or(|report| !report.is_complete(at_ns)) {
            let is_new = |report: &&CrashReport| self.dismissed_ns.is_none_or(|ns| report.last_line_ns > ns);
            self.fatal = self.most_severe().filter(is_new).filter(|report| self.has_ended_process(report)).cloned();
        }
    }

    fn has_ended_process(&self, report: &CrashReport) -> bool {
        match (report.extent, report.format) {
            (Extent::Process, _) => true,
            // Each panic already counts as that of a thread.
            (_, Format::Rust) => false,
            (Extent::MainThread, _) | (Extent::Thread, Format::Other) => {
                let too_early =
                    self.failed_exits_ns.partition_point(|ns| ns + CHILD_EXIT_GAP_MAX_NS < report.last_line_ns);
                self.failed_exits_ns.get(too_early).is_some_and(|ns| *ns <= report.last_line_ns + CHILD_EXIT_GAP_MAX_NS)
            }
            (Extent::Thread | Extent::Unknown, _) => false,
        }
    }

    /// Returns the crash report that explains why the program exited with `status` at `now_ns`, if a recent one does.
    pub fn report_for_exit(&self, now_ns: u64, status: ExitStatus) -> Option<&CrashReport> {
        let report = self.most_severe()?;
        let is_recent = report.last_line_ns + EXIT_DELAY_MAX_NS >= now_ns;
        let fits_status = match report.extent {
            Extent::Unknown => report.format == Format::Go && status.code() == Some(GO_CRASH_STATUS),
            Extent::Thread => !status.success(),
            Extent::MainThread | Extent::Process => true,
        };
        (is_recent && fits_status).then_some(report)
    }

    /// Returns a report which shows that one of the program's processes died, even if the others keep running. It is
    /// returned until the caller dismisses it.
    pub fn fatal_report(&self) -> Option<&CrashReport> {
        self.fatal.as_ref()
    }

    /// Marks the current report of a dead process as handled, so that [`Self::fatal_report`] does not return it again.
    pub fn dismiss_fatal_report(&mut self) {
        self.dismissed_ns = self.fatal.take().map(|report| report.last_line_ns);
    }

    /// Returns the more severe of the latest report and the one before it.
    ///
    /// In a tie, the earlier report usually gives the cause. The later one wins if neither proves a crash, or if it
    /// comes from Python, which prints handled exceptions first.
    fn most_severe(&self) -> Option<&CrashReport> {
        let (Some(earlier), Some(latest)) = (&self.earlier, &self.latest) else {
            return self.earlier.as_ref().or(self.latest.as_ref());
        };
        let latest_wins_tie = latest.format == Format::Python || latest.extent == Extent::Unknown;
        let latest_wins = latest.extent > earlier.extent || (latest.extent == earlier.extent && latest_wins_tie);
        Some(if latest_wins { latest } else { earlier })
    }

    /// Makes `report` the crash report that the next log lines are added to, and keeps the most severe report so far as
    /// `earlier`.
    fn begin_report(&mut self, mut report: CrashReport) {
        if let Some(previous) = self.latest.as_ref().filter(|previous| previous.causes_next) {
            report.cause = previous.cause.clone().or_else(|| previous.error_line.clone());
        }
        self.earlier = self.most_severe().cloned();
        self.latest = Some(report);
    }

    /// Starts a new report if `line` shows that Node.js crashed. Such a report has no fixed headline, so it is
    /// recognised by its `at` frames or its last line. Node.js marks the source location with carets before the
    /// exception, and prints its version after it.
    fn detect_report_without_headline(&mut self, at_ns: u64, line: &str) {
        let current = self.latest.as_ref().filter(|report| report.format == Format::JavaStyle);
        let is_frame = is_indented(line) && line.trim_start().starts_with("at ");
        let continues_current =
            current.is_some_and(|report| report.headline == self.last_unindented || report.extent > Extent::Unknown);
        let is_version_line = line.starts_with("Node.js v");

        if (is_frame && !continues_current) || (is_version_line && current.is_none()) {
            let extent = if self.unindented_follows_carets { Extent::MainThread } else { Extent::Unknown };
            self.begin_report(CrashReport::new(Format::JavaStyle, extent, &self.last_unindented, at_ns));
        }
        if is_version_line && let Some(report) = &mut self.latest {
            report.extent = Extent::Process;
        }
    }
}

impl CrashReport {
    /// Starts a report from its first line. If that line names an exception for a requested stop, `extent` is ignored.
    fn new(format: Format, extent: Extent, headline: &str, at_ns: u64) -> Self {
        Self {
            format,
            extent: if is_stop_request(headline) { Extent::Unknown } else { extent },
            headline: headline.to_owned(),
            error_line: None,
            cause: None,
            causes_next: false,
            function: None,
            goroutines: 0,
            has_python_frame: false,
            last_line_ns: at_ns,
        }
    }

    /// Returns the line of the report that names the error. That is the headline, unless a later line is more specific.
    pub fn error(&self) -> &str {
        self.error_line.as_ref().unwrap_or(&self.headline)
    }

    /// Whether the report is about an uncaught exception. A panic or an abort is different, because programs also use
    /// those to give up on purpose.
    pub fn is_exception(&self) -> bool {
        let is_php = self.headline.contains("Fatal error: ") && self.headline.contains(" Uncaught ");
        matches!(self.format, Format::Python | Format::JavaStyle) || is_php || is_ruby_headline(&self.headline)
    }

    /// Returns the lines of the report that name the error and its declared causes.
    pub fn errors_and_causes(&self) -> String {
        [&self.headline, self.error(), self.cause.as_deref().unwrap_or_default()].join("\n")
    }

    /// Whether the report's last line is so old at `now_ns` that no further line can belong to it.
    pub fn is_complete(&self, now_ns: u64) -> bool {
        now_ns > self.last_line_ns + TRACE_GAP_MAX_NS
    }

    /// Whether the report shows a program giving up rather than a bug: it cannot reach a peer, or an Erlang application
    /// refuses to start.
    pub fn gives_up(&self) -> bool {
        let text = self.headline_and_error();
        let is_erlang_refusal = text.contains("application_start_failure") && !text.contains("EXIT");
        is_erlang_refusal || self.network_error().is_some()
    }

    /// Returns the failure of a connection that the report names.
    pub fn network_error(&self) -> Option<NetworkError> {
        NetworkError::named_in(&self.headline_and_error())
    }

    fn headline_and_error(&self) -> String {
        format!("{} {}", self.headline, self.error_line.as_deref().unwrap_or_default())
    }

    /// Parses a log line that follows the headline, to find the error message and the function that crashed. Does
    /// nothing if the report is already complete.
    fn parse_line(&mut self, at_ns: u64, line: &str) {
        if self.is_complete(at_ns) {
            return;
        }
        if is_indented(line) {
            self.last_line_ns = self.last_line_ns.max(at_ns);
        }

        let text = line.trim();
        let frame_function = match self.format {
            Format::Go => self.parse_go_line(line),
            Format::Python => {
                self.parse_python_line(line);
                None
            }
            // Rust prints the panic message on its own line if the headline ends with a colon.
            Format::Rust if self.error_line.is_none() && !is_indented(line) && self.headline.ends_with(':') => {
                self.error_line = Some(text.to_owned());
                None
            }
            Format::JavaStyle if text.starts_with("Caused by: ") || text.starts_with("---> ") => {
                self.error_line = Some(text.to_owned());
                None
            }
            Format::JavaStyle if text.starts_with("[cause]: ") => {
                self.cause = Some(text.to_owned());
                None
            }
            Format::JavaStyle => java_frame_function(text),
            Format::Sanitizer if text.starts_with('#') => {
                text.split_once(" in ").and_then(|(_, frame)| frame.split([' ', '(']).next())
            }
            Format::Rust | Format::Sanitizer | Format::Other => None,
        };

        // These formats list the innermost frame first.
        if self.function.is_none()
            && let Some(name) = frame_function.map(str::trim)
            && !LIBRARY_PREFIXES.split_whitespace().any(|prefix| name.starts_with(prefix))
        {
            self.function = Some(name.to_owned());
        }
    }

    /// Parses a line of a Go stack dump. Returns the function's name if the line is a frame of the first goroutine,
    /// which is the one that crashed.
    fn parse_go_line<'a>(&mut self, line: &'a str) -> Option<&'a str> {
        if line.starts_with("goroutine ") && line.ends_with("]:") {
            self.goroutines += 1;
            self.extent = Extent::Process;
        }
        if self.goroutines != 1 || !line.ends_with(')') {
            return None;
        }

        let (function, _) = line.rsplit_once('(')?;
        // A program that recovers from a panic may print the same lines, but has to request the stack itself.
        if function == "runtime/debug.Stack" {
            self.format = Format::Other;
            self.extent = Extent::Unknown;
        }
        if function.contains(char::is_whitespace) { None } else { Some(function) }
    }

    /// Parses a line of a Python traceback, to record the function that crashed and the exception. A traceback lists
    /// the frames from the outermost one inwards, and ends with the exception.
    fn parse_python_line(&mut self, line: &str) {
        // An exception group indents its members behind a bar, and their frames even further.
        if let Some(member) = line.trim_start().strip_prefix("| ").filter(|member| !is_indented(member)) {
            self.cause = Some(member.to_owned());
        }
        if self.error_line.is_some() {
            self.causes_next |= line.starts_with("The above exception was the direct cause");
            return;
        }

        let frame = line.trim_start_matches([' ', '|']).strip_prefix("File ");
        if let Some((file, function)) = frame.and_then(|frame| frame.rsplit_once(", in ")) {
            // The traceback of a handled exception starts at the function that handles it, not at the top level.
            if !self.has_python_frame && !["<module>", "_run_module_as_main"].contains(&function) {
                self.extent = Extent::Unknown;
            }
            self.has_python_frame = true;
            // Prefer the innermost frame that is not in Python's libraries.
            if !file.contains("/lib/python") || self.function.is_none() {
                self.function = Some(function.to_owned());
            }
        } else if !is_indented(line) {
            self.error_line = Some(line.to_owned());
            if is_stop_request(line) {
                self.extent = Extent::Unknown;
            }
        }
    }
}

/// If `line` is the first line of a crash report, returns the report's format and how much of the program died.
fn classify_headline(line: &str) -> Option<(Format, Extent)> {
    let matches = |pattern: &str| match pattern.strip_prefix('^') {
        Some(prefix) => line.starts_with(prefix),
        None => line.contains(pattern),
    };

    // Reports from UBSan begin with a source location.
    let first_word = line.split(' ').next().unwrap_or_default();
    let is_ubsan = line[first_word.len()..].starts_with(" runtime error: ") && is_source_location(first_word);

    match HEADLINES.iter().find(|(pattern, ..)| matches(pattern)) {
        Some((_, Format::Rust, _)) if line.contains("thread 'main'") => Some((Format::Rust, Extent::MainThread)),
        Some((_, format, extent)) => Some((*format, *extent)),
        None if is_ruby_headline(line) => Some((Format::Other, Extent::MainThread)),
        None if is_ubsan => Some((Format::Sanitizer, Extent::Thread)),
        None => None,
    }
}

/// Whether a line reports an uncaught Ruby exception, as in `a.rb:1:in 'save': no entry (KeyError)`.
fn is_ruby_headline(line: &str) -> bool {
    let first_word = line.split(' ').next().unwrap_or_default();
    first_word.contains(".rb:") && first_word.ends_with(":in") && line.ends_with(')')
}

/// Returns the function's name from a JVM, .NET or JavaScript stack frame such as `at a.B.run(B.java:3)`. Returns
/// `None` for other lines, and for frames inside Node.js itself.
fn java_frame_function(line: &str) -> Option<&str> {
    let frame = line.strip_prefix("at ").filter(|frame| !frame.contains("(node:"))?;
    let (name, _) = frame.split_once(['(', '['])?;
    // A module name may come first, as in `java.base/`.
    name.trim_start_matches("async ").rsplit('/').next()
}

/// Whether a line names an exception that stands for a request to stop, such as `KeyboardInterrupt`.
pub(super) fn is_stop_request(line: &str) -> bool {
    STOP_EXCEPTIONS.iter().any(|name| line.contains(name))
}

/// Whether a log line starts with a space or a tab, as most lines of a stack trace do.
pub(super) fn is_indented(line: &str) -> bool {
    line.starts_with([' ', '\t'])
}

/// Removes the timestamp and the program name that a wrapper puts before each log line, as in `12:00:01 [db] ` or
/// `db | `.
pub(super) fn strip_log_prefix(mut line: &str) -> &str {
    while let Some((word, rest)) = line.split_once(' ').filter(|(word, _)| !word.is_empty()) {
        let is_timestamp = word.starts_with(|c: char| c.is_ascii_digit()) || is_date_word(word);
        match rest.trim_start().strip_prefix("| ") {
            Some(rest) => line = rest,
            None if is_timestamp || word.starts_with('[') || word.ends_with(']') => line = rest,
            None => break,
        }
    }
    line
}
