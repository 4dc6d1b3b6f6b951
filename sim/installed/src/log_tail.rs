//! Finds the line in a program's log that explains its exit or crash, and reduces it to the words that are the same in
//! every run.
//!
//! Those words go into the failure's fingerprint, which must keep different bugs apart and group the runs that hit the
//! same one. Users' `known` entries and saved plans contain fingerprints, so choosing another line would break them.
//!
//! | module | purpose |
//! |---|---|
//! | `classify` | recognises fatal errors and setup mistakes by their keywords |
//! | `crash_report` | parses what language runtimes print for a panic or an uncaught exception |
//! | `cases` | counts the test cases in a test runner's output |
//! | `files` | extracts file names from a line |
//! | `threads` | recognises panics and exceptions that end only one thread |

mod cases;
mod classify;
mod crash_report;
mod files;
mod json_facts;
mod network_errors;
mod non_finite;
mod threads;

use std::collections::VecDeque;

use serde_json::Value;

use self::classify::{contains_any, is_source_location, reports_fatal_error};
pub use self::{
    cases::{PytestSummary, cases_run, count_in_summary},
    classify::{is_setup_mistake, may_be_setup_mistake, reports_error, suggests_root_problem},
    crash_report::{CrashReport, CrashReportParser},
    files::file_clause,
    json_facts::JsonFact,
    network_errors::NetworkError,
    non_finite::quote_non_finite,
    threads::{ThreadFailure, ThreadFailureParser},
};

/// The maximum number of lines in a [`LogTail`]. It is large because a crash report can have thousands of lines.
const LINES_MAX: usize = 4000;

/// How far back a [`LogTail`] reaches. A line is dropped once a new one arrives more than this long after it.
const TAIL_WINDOW_NS: u64 = 1_000_000_000;

/// A log line or a crash report can only explain an exit that follows it within this time.
const EXIT_DELAY_MAX_NS: u64 = 5 * TAIL_WINDOW_NS;

/// How long a program may take to exit after logging a line with one of the [`FATAL_LEVELS`].
const FATAL_EXIT_DELAY_MAX_NS: u64 = 30 * TAIL_WINDOW_NS;

/// The number of characters of a log line that Reenact's messages show.
const DISPLAYED_CHARS_MAX: usize = 400;

/// The number of characters of each log line that a [`LogTail`] stores.
const STORED_CHARS_MAX: usize = 10 * DISPLAYED_CHARS_MAX;

/// The number of characters that one log line contributes to a fingerprint, not counting file names.
const CAUSE_CHARS_MAX: usize = 100;

/// The number of final lines that summarize a command's output if none of its lines looks like an error.
const SUMMARY_LINES: usize = 3;

/// A log line about a crash with at most this many words, such as `ASSERTION FAILED`, is only a heading. The cause is
/// on the next line.
const HEADING_WORDS_MAX: usize = 2;

/// Lower-case keywords that begin a crash report. The first line with one of them gives the cause, because later ones
/// describe its effects.
const CRASH_KEYWORDS: [&str; 5] = ["panic", "assert", "unrecoverable", "fatal error", "crashed"];

/// Lower-case keywords of error messages, grouped by how informative they are. If a log has no crash report, the groups
/// are tried in order. The first group that matches wins, and its last matching line gives the cause.
const ERROR_KEYWORDS: [&[&str]; 4] = [
    &["caused by"],
    &["fatal", "emerg"],
    &["error", "exception", "fail", "cannot", "can't", "could not", "not found", "bad ", "corrupt", "invalid"],
    &["unsupported"],
];

/// Lower-case keywords of lines that do not explain an exit, even if they contain one of the [`ERROR_KEYWORDS`].
const NOISE_KEYWORDS: [&str; 2] = ["warn", "exiting"];

/// The month, weekday and time zone names in log timestamps, separated by spaces. They are skipped at the start of a
/// line.
const DATE_WORDS: &str = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec Mon Tue Wed Thu Fri Sat Sun UTC GMT";

/// The log levels with which a program says why it is giving up, as several log formats write them.
const SEVERE_LEVELS: [&str; 6] = ["[ERROR]", "[FATAL]", "[CRITICAL]", " FATAL", " PANIC", " C | "];

/// The log levels after which a program usually exits, although it may keep logging for some seconds.
const FATAL_LEVELS: [&str; 3] = ["FATAL", "PANIC", "CRITICAL"];

/// The lines that a program logged in the last second of its output, which are searched for the cause of an exit or a
/// crash.
#[derive(Default)]
pub struct LogTail {
    /// The non-blank lines, oldest first.
    lines: VecDeque<TimedLine>,
    /// The most recent line with one of the [`FATAL_LEVELS`], even if it is too old to be in `lines`.
    last_fatal: Option<TimedLine>,
}

/// A log line, and the simulated time at which it was printed.
struct TimedLine {
    at_ns: u64,
    text: String,
}

/// A log line that may name the cause of an exit, with a lower-case copy for matching keywords.
struct Candidate<'a> {
    text: &'a str,
    lowercase: String,
}

impl Candidate<'_> {
    /// Whether the line contains one of the [`CRASH_KEYWORDS`], even if only in passing.
    fn mentions_crash(&self) -> bool {
        contains_any(&self.lowercase, &CRASH_KEYWORDS)
    }
}

impl LogTail {
    /// Builds a tail from output without timestamps, in which no line is dropped for its age.
    pub fn from_lines<'a>(lines: impl IntoIterator<Item = &'a str>) -> Self {
        let mut tail = Self::default();
        for line in lines {
            tail.push_line(0, line);
        }
        tail
    }

    /// Appends a line that the program printed at `at_ns`, and drops lines that have become too old or too many.
    pub fn push_line(&mut self, at_ns: u64, line: &str) {
        if !line.trim().is_empty() {
            self.lines.push_back(TimedLine { at_ns, text: line.chars().take(STORED_CHARS_MAX).collect() });
        }
        if contains_any(line, &FATAL_LEVELS) {
            self.last_fatal = Some(TimedLine { at_ns, text: display_line(line.trim()) });
        }

        // The last non-blank line always stays, even if a blank one arrives much later.
        while self.lines.len() > 1 && (self.lines[0].at_ns + TAIL_WINDOW_NS < at_ns || self.lines.len() > LINES_MAX) {
            self.lines.pop_front();
        }
    }

    /// Returns a log line with a fatal level that is too old to be in the tail, but recent enough to explain an exit at
    /// `now_ns`. A program can take many seconds to give up. Returns `None` if the tail itself reports a fatal error.
    pub fn earlier_fatal(&self, now_ns: u64) -> Option<&str> {
        let fatal = self.last_fatal.as_ref()?;
        let is_in_tail = self.lines.front().is_some_and(|oldest| oldest.at_ns <= fatal.at_ns);
        let tail_has_cause = self.error_or_last_line().is_some_and(|reason| reports_fatal_error(&reason));
        let is_recent = now_ns < fatal.at_ns + FATAL_EXIT_DELAY_MAX_NS;
        (!is_in_tail && !tail_has_cause && is_recent).then_some(&fatal.text)
    }

    /// Discards the lines if even the last one is too old to explain an exit at `now_ns`.
    pub fn clear_if_stale(&mut self, now_ns: u64) {
        if self.lines.back().is_some_and(|last| last.at_ns + EXIT_DELAY_MAX_NS < now_ns) {
            self.lines.clear();
        }
    }

    /// Returns the time at which the last non-blank line was printed, or `None` if the tail is empty.
    pub fn last_line_ns(&self) -> Option<u64> {
        self.lines.back().map(|last| last.at_ns)
    }

    /// Returns the line that most likely names the error: the first one about a crash, or else the last error message.
    /// If a crash line is only a heading, the next line is appended to it. Returns `None` if no line qualifies.
    pub fn error_line(&self) -> Option<String> {
        let candidates = self.candidates();
        let index = find_error(&candidates)?;
        let line = candidates[index].text;
        if !candidates[index].mentions_crash() {
            return Some(line.to_owned());
        }

        let is_heading = stable_cause(line).split(' ').count() <= HEADING_WORDS_MAX || line.ends_with(':');
        match candidates.get(index + 1) {
            Some(next) if is_heading => Some(format!("{line} {}", next.text).trim_end().to_owned()),
            _ => Some(line.trim_end().to_owned()),
        }
    }

    /// Returns the lines that may name the cause of an exit, which are all except those in stack traces.
    fn candidates(&self) -> Vec<Candidate<'_>> {
        // Stack traces are indented, except for Go's function names. Each of those is followed by a source location.
        let is_go_location = |line: &TimedLine| line.text.starts_with('\t') && line.text.contains(".go:");
        let is_go_function = |index: usize| self.lines.get(index + 1).is_some_and(is_go_location);

        self.lines
            .iter()
            .enumerate()
            .filter(|(index, _)| !is_go_function(*index))
            .map(|(_, line)| Candidate { text: &line.text, lowercase: line.text.to_lowercase() })
            .filter(|line| !line.text.starts_with([' ', '\t']))
            .collect()
    }

    /// Whether any line in the tail contains `text`.
    pub fn contains(&self, text: &str) -> bool {
        self.lines.iter().any(|line| line.text.contains(text))
    }

    /// Returns the log lines that explain a crash, or `None` if no line looks like an error. The error line comes
    /// first. It may be followed by the details of a banner such as `=== PANIC ===`, and by a later cause.
    pub fn crash_reason(&self) -> Option<String> {
        self.error_line().map(|error| self.with_later_cause(self.with_banner_details(error)))
    }

    /// Appends a later log line to `reason` if the tail's error line may be harmless, as in
    /// `the server has crashed before`. The later line goes last, so that users' `known` entries (fingerprints of
    /// accepted failures) for the first line still match.
    pub fn with_later_cause(&self, reason: String) -> String {
        let candidates = self.candidates();
        let Some(error_index) = find_error(&candidates) else { return reason };
        let error = &candidates[error_index];
        if reports_fatal_error(error.text) {
            return reason;
        }

        // Prefer a real crash report, then any error message. If the error mentioned a crash, settle for the last line.
        let later = &candidates[error_index + 1..];
        let later_cause = later
            .iter()
            .find(|line| line.mentions_crash() && reports_fatal_error(line.text))
            .or_else(|| find_last_error_message(later).map(|index| &later[index]))
            .or_else(|| if error.mentions_crash() { later.last() } else { None });
        match later_cause.map(|line| line.text.trim()) {
            Some(line) if !reason.contains(line) => format!("{reason}\n{line}"),
            _ => reason,
        }
    }

    /// Appends details to `reason` if it is a banner such as `=== PANIC ===`, which is the same for all bugs. The
    /// details are the next line with a source location or, if that ends with a colon, the line after it.
    fn with_banner_details(&self, reason: String) -> String {
        let is_banner = ["===", "***", "---", "!!!"].iter().any(|border| reason.ends_with(border));
        if !is_banner {
            return reason;
        }

        let mut after_banner =
            self.lines.iter().map(|line| line.text.trim()).skip_while(|line| *line != reason).skip(1);
        let details = match after_banner.find(|line| line.split(' ').any(is_source_location)) {
            Some(line) if line.ends_with(':') => after_banner.next(),
            other => other,
        };
        match details {
            Some(details) => format!("{reason}\n{details}"),
            None => reason,
        }
    }

    /// Returns the line that most likely names the error, or the last line if none looks like an error.
    pub fn error_or_last_line(&self) -> Option<String> {
        self.error_line().or_else(|| self.lines.back().map(|last| last.text.trim().to_owned()))
    }

    /// Returns the log lines that explain why a program exited, or `None` if the tail is empty.
    ///
    /// The result starts with the line that most likely names the error, or else the last line. The search for that
    /// error misses lines that are indented or lack its keywords. So the last line with a severe log level is appended,
    /// unless the first line already has such a level or mentions a crash.
    ///
    /// Additional lines always come after the first, so that users' `known` entries (fingerprints of accepted failures)
    /// for the first line still match.
    pub fn exit_reason(&self) -> Option<String> {
        let reason = self.error_or_last_line()?;
        let is_conclusive =
            contains_any(&reason, &SEVERE_LEVELS) || contains_any(&reason.to_lowercase(), &CRASH_KEYWORDS);
        let last_severe = self.lines.iter().rfind(|line| contains_any(&line.text, &SEVERE_LEVELS));
        let reason = match last_severe {
            Some(severe) if !is_conclusive => format!("{reason}\n{}", severe.text.trim()),
            _ => self.with_banner_details(reason),
        };
        Some(self.with_later_cause(reason))
    }

    /// Whether the tail contains an error from `since_ns` or later that is not about the network.
    pub fn has_own_error_since(&self, since_ns: u64) -> bool {
        let mut recent = self.lines.iter().filter(|line| line.at_ns >= since_ns);
        recent.any(|line| reports_error(&line.text) && NetworkError::named_in(&line.text).is_none())
    }

    /// Whether the tail contains the first line of a Go or Rust panic, even without the rest of a [`CrashReport`].
    pub fn has_panic(&self) -> bool {
        let is_panic = |line: &str| {
            line.starts_with("panic: ") || line.starts_with("fatal error: ") || line.contains(" panicked at ")
        };
        self.lines.iter().any(|line| is_panic(&line.text))
    }
}

/// Returns the index of the first line that mentions a crash or, if there is none, of the last error message.
fn find_error(lines: &[Candidate<'_>]) -> Option<usize> {
    lines.iter().position(Candidate::mentions_crash).or_else(|| find_last_error_message(lines))
}

/// Tries the groups of [`ERROR_KEYWORDS`] in order, and returns the index of the last log line that matches the first
/// successful group. Warnings, and lines that only announce the exit, are skipped.
fn find_last_error_message(lines: &[Candidate<'_>]) -> Option<usize> {
    ERROR_KEYWORDS.iter().find_map(|keywords| {
        lines.iter().rposition(|line| {
            contains_any(&line.lowercase, keywords) && !contains_any(&line.lowercase, &NOISE_KEYWORDS)
        })
    })
}

/// Summarizes a failed command's output on one line: its error line and its last line or, if it has no error line, its
/// last few lines. Returns `None` if the command printed nothing.
pub fn summarize_output(output: &str) -> Option<String> {
    let tail = LogTail::from_lines(output.lines());
    let skipped = tail.lines.len().saturating_sub(SUMMARY_LINES);
    let last_lines: Vec<String> = tail.lines.iter().skip(skipped).map(|line| display_line(line.text.trim())).collect();
    let last_line = last_lines.last()?;

    Some(match tail.error_line().map(|error| display_line(error.trim())) {
        Some(error) if !error.contains(last_line) => format!("{error} / {last_line}"),
        Some(error) => error,
        None => last_lines.join(" / "),
    })
}

/// Prepares a program's output for quoting in a message. Joins its lines with ` / `, removes other control characters,
/// and cuts it off after [`DISPLAYED_CHARS_MAX`] characters.
pub fn display_line(line: &str) -> String {
    line.replace('\n', " / ").chars().filter(|c| !c.is_control()).take(DISPLAYED_CHARS_MAX).collect()
}

/// Reduces a log line to the words that stay the same from run to run, for use in a fingerprint. This removes the
/// timestamp, every word that contains a digit, and the contents of double quotes.
pub fn stable_cause(line: &str) -> String {
    let message = log_message(line);
    let outside_quotes: Vec<&str> = message.split('"').step_by(2).collect();
    let masked = outside_quotes.join("\"…\"");

    let is_stable =
        |word: &&str| !word.contains(char::is_numeric) && (word.contains(char::is_alphabetic) || word.contains('…'));
    let words: Vec<&str> =
        masked.split_whitespace().filter(is_stable).skip_while(|word| is_date_word(word.trim_matches('['))).collect();

    let text: String = words.join(" ").chars().filter(|c| !c.is_control()).take(CAUSE_CHARS_MAX).collect();
    // Rust's `(os error 2)` has lost its number and its closing parenthesis by this point.
    text.trim_end_matches("(os error").trim_end_matches([' ', '.', ':', ';', ',']).to_owned()
}

/// Prepares log lines for a summary of many runs. Removes their timestamps, and replaces every other word that contains
/// a digit with `#`.
pub fn without_numbers(lines: &str) -> String {
    let mask_line = |line| {
        let message = Some(log_message(line)).filter(|message| !message.is_empty()).unwrap_or_else(|| line.to_owned());
        let is_timestamp =
            |word: &&str| word.contains(char::is_numeric) || *word == "#" || is_date_word(word.trim_matches('['));
        message.split_whitespace().skip_while(is_timestamp).map(mask_number).collect::<Vec<_>>().join(" ")
    };
    display_line(&lines.lines().map(mask_line).collect::<Vec<_>>().join("\n"))
}

/// Replaces a word that contains a digit with `#`. It keeps brackets and quotes balanced, as in `[Errno #]`.
fn mask_number(word: &str) -> String {
    if !word.contains(char::is_numeric) {
        return word.to_owned();
    }
    let mut masked = String::new();
    for character in word.chars() {
        if "()[]{}\"'`".contains(character) {
            masked.push(character);
        } else if !masked.contains('#') {
            masked.push('#');
        }
        if ["()", "[]", "{}", "\"\"", "''", "``"].iter().any(|pair| masked.ends_with(pair)) {
            masked.truncate(masked.len() - 2);
        }
    }
    masked
}

/// Whether `word` is a month, a weekday or a time zone as they appear in log timestamps.
fn is_date_word(word: &str) -> bool {
    DATE_WORDS.split(' ').any(|date_word| date_word == word)
}

/// Converts one or more log lines to the end of a fingerprint: `: CAUSE` with the stable words of each line, followed
/// by the names of the files that they mention.
pub fn fingerprint_clauses(lines: &str) -> String {
    let mut clauses = String::new();
    for line in lines.lines() {
        clauses = format!("{clauses}: {}", stable_cause(line));
    }
    clauses + &file_clause(lines)
}

/// Returns a fingerprint clause such as `: message "torn record"` for the first quoted text in `lines` that has several
/// stable words, or else an empty string. A single word is usually a key or a name, which varies between runs.
pub fn message_clause(lines: &str) -> String {
    for line in lines.lines().map(log_message) {
        // Text in nested quotes is a value within the message.
        let line: String = line.split("\\\"").step_by(2).collect();
        if let Some(message) = line.split('"').skip(1).step_by(2).map(stable_cause).find(|text| text.contains(' ')) {
            return format!(": message \"{message}\"");
        }
    }
    String::new()
}

/// Converts a log line to text for a fingerprint: its stable words, followed by the names of the files that it
/// mentions.
pub fn cause_with_files(line: &str) -> String {
    stable_cause(line) + &file_clause(line)
}

/// Returns the message and error fields of a JSON log line, or the `msg` field of a logfmt line. Any other line is
/// returned whole.
fn log_message(line: &str) -> String {
    if let Ok(Value::Object(fields)) = serde_json::from_str(line) {
        let texts = ["msg", "message", "error", "err"].into_iter().filter_map(|key| fields.get(key)?.as_str());
        return texts.collect::<Vec<_>>().join(": ");
    }
    let quoted = line.split_once("msg=\"").and_then(|(_, rest)| rest.split('"').next());
    quoted.unwrap_or(line).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masked_numbers_keep_their_brackets() {
        assert_eq!(without_numbers("OSError: [Errno 28] in 'a1' (2 of f1(x))"), "OSError: [Errno #] in '#' (# of #)");
    }

    /// Returns the text that a fingerprint would contain for a program that printed `log` and then exited.
    fn cause_in_log(log: &str) -> String {
        let tail = LogTail::from_lines(log.lines());
        stable_cause(&tail.error_or_last_line().expect("the log has a line"))
    }

    #[test]
    fn the_cause_omits_timestamps_and_values() {
        for (log, expected) in [
            ("16:M 14 Nov 2023 22:13:23.768 # Unrecoverable error: bad file.", "Unrecoverable error: bad file"),
            ("9:S 2 Dec 2023 # Unrecoverable error: bad file \"a b,c 1\".", "Unrecoverable error: bad file \"…\""),
            (r#"{"level":"fatal","ts":17.5,"msg":"no log","error":"gap at 17"}"#, "no log: gap at"),
            ("time=17 level=error msg=\"cannot open db-1\" id=a", "cannot open"),
            ("panic: index 7 is gone\n\ngoroutine 1:\nmain.fail(0x1)\n\tmain.go:3", "panic: index is gone"),
            ("=== ASSERTION FAILED ===\n==> a.c:12 'ok' is not true\nerrors:0", "ASSERTION FAILED 'ok' is not true"),
            ("ERROR no start\nCaused by: Empty: no snapshot\n\tat A.b\nERROR Exiting", "Caused by: Empty: no snapshot"),
            ("Error: Cannot find module 'dep'\n    at load\nNode.js v20", "Error: Cannot find module 'dep'"),
            ("F11 Unsupported volume 2\nglog.Fatalf(...)\n\tglog.go:3", "Unsupported volume"),
            ("WARNING a save may fail\nlisten: address in use", "listen: address in use"),
        ] {
            assert_eq!(cause_in_log(log), expected, "{log}");
        }
    }

    #[test]
    fn a_severe_line_follows_a_reason_that_has_no_such_level() {
        for (log, expected) in [
            (
                "  [ERROR] agent: empty id\n  [INFO] agent: Exit code",
                "[INFO] agent: Exit code\n[ERROR] agent: empty id",
            ),
            ("N | failed to detect a host\n1 C | it has joined", "N | failed to detect a host\n1 C | it has joined"),
            ("[ERROR] no peer\npanic: index 7 is gone", "panic: index 7 is gone"),
        ] {
            let tail = LogTail::from_lines(log.lines());
            assert_eq!(tail.exit_reason().as_deref(), Some(expected));
        }
    }

    #[test]
    fn the_cause_follows_a_banner() {
        let banner = "=== PANIC in the server ===";
        for (rest, expected) in [
            ("peer 10.0.0.1:80\n==> a.c:12 'ok' is not true\nb.c:3", "\n==> a.c:12 'ok' is not true"),
            ("panicked at src/a.rs:105:37:\nindex out of range\nplease report", "\nindex out of range"),
            ("please report", ""),
        ] {
            let tail = LogTail::from_lines(["old.c:1 starts", banner].into_iter().chain(rest.lines()));
            assert_eq!(tail.crash_reason(), Some(format!("{banner}{expected}")));
            assert_eq!(tail.exit_reason(), tail.crash_reason());
        }
    }

    #[test]
    fn an_old_error_is_not_the_cause() {
        let mut tail = LogTail::default();
        tail.push_line(0, "error: cannot reach a peer");
        tail.push_line(2 * TAIL_WINDOW_NS, "giving up");
        assert_eq!(tail.error_or_last_line().as_deref(), Some("giving up"));
        tail.clear_if_stale(10 * TAIL_WINDOW_NS);
        assert_eq!(tail.error_or_last_line(), None);
    }
}
