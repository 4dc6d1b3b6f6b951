//! Finds the line of a log that says why a program has exited or crashed, and the part of it that stays the same in
//! every run.
//!
//! Fingerprints need this part: it keeps different bugs apart, and the runs with one bug together.
//!
//! | module | contents |
//! |---|---|
//! | `crash_report` | the reports of runtimes about panics and uncaught exceptions |
//! | `cases` | the cases in the output of a test runner |
//! | `files` | the names of files in a line |

mod cases;
mod crash_report;
mod files;

use std::collections::VecDeque;

use serde_json::Value;

pub use self::{
    cases::{cases_run, failed_cases},
    crash_report::{CrashReport, CrashReports},
    files::files,
};

/// The lines that are kept. A crash report can have thousands.
const LINES_MAX: usize = 4000;

/// A line that is older than the last one by more than this time does not count among the last lines of a log.
const BURST_NS: u64 = 1_000_000_000;

/// The most characters of a line in a message (`SHOWN_MAX`), and in a fingerprint (`CAUSE_MAX`).
const SHOWN_MAX: usize = 400;
const CAUSE_MAX: usize = 100;

/// Words that begin the report of a crash. The first line with one of them has the cause, and later ones its effects.
const CRASHES: [&str; 5] = ["panic", "assert", "unrecoverable", "fatal error", "crashed"];

/// Words of errors, the most telling ones first. The last line with one of them has the cause.
const ERRORS: [&[&str]; 4] = [
    &["caused by"],
    &["fatal", "emerg"],
    &["error", "exception", "fail", "cannot", "can't", "could not", "not found", "bad ", "corrupt", "invalid"],
    &["unsupported"],
];

/// Words with which a program reports a fatal error, if they stand as a label: in capitals, as a level, or before a
/// colon.
const LABELS: [&str; 7] = ["panic", "assert", "fatal", "fatal error", "unrecoverable error", "emerg", "caused by"];

/// The words of dates.
const TIMES: &str = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec Mon Tue Wed Thu Fri Sat Sun UTC GMT";

/// The levels of lines with which programs give up.
const SEVERE: [&str; 6] = ["[ERROR]", "[FATAL]", "[CRITICAL]", " FATAL", " PANIC", " C | "];

/// The levels of lines after which a program ends, and the time that it may take for that.
const FATAL: [&str; 3] = ["FATAL", "PANIC", "CRITICAL"];
const GIVING_UP_NS: u64 = 30 * BURST_NS;

/// Words of lines that name no cause, although they have one of the words in `ERRORS`.
const NOISE: [&str; 2] = ["warn", "exiting"];

/// Messages of shells and interpreters about a program that is missing or cannot work, and of servers about a login.
const MISTAKES: [&str; 14] = [
    "no module named",
    "can't open file",
    "cannot find module",
    "could not find or load main class",
    "unable to access jarfile",
    "error while loading shared libraries",
    "sh: 0: cannot open",
    "command not found",
    "syntax error:",
    "syntaxerror:",
    "nameerror:",
    "importerror:",
    "authentication required",
    "authentication failed",
];

/// The last lines of a program's log, with their times.
#[derive(Default)]
pub struct LastWords {
    lines: VecDeque<(u64, String)>,
    /// The last line with one of the words of `FATAL`, however old it is.
    fatal: Option<(u64, String)>,
}

impl LastWords {
    /// The program has printed a line.
    pub fn note(&mut self, at_ns: u64, line: &str) {
        if !line.trim().is_empty() {
            self.lines.push_back((at_ns, line.chars().take(10 * SHOWN_MAX).collect()));
        }
        if FATAL.iter().any(|level| line.contains(level)) {
            self.fatal = Some((at_ns, shown(line.trim())));
        }
        while self.lines.front().is_some_and(|(first_ns, _)| first_ns + BURST_NS < at_ns && self.lines.len() > 1)
            || self.lines.len() > LINES_MAX
        {
            self.lines.pop_front();
        }
    }

    /// Returns a fatal error that has come some seconds before the last lines. A program can take that long to give up.
    pub fn earlier_fatal(&self, now_ns: u64) -> Option<&str> {
        let (at_ns, line) = self.fatal.as_ref()?;
        let is_among_last = self.lines.front().is_some_and(|(first_ns, _)| first_ns <= at_ns);
        let has_own_cause = self.reason().is_some_and(|reason| is_report(&reason));
        (!is_among_last && !has_own_cause && now_ns < at_ns + GIVING_UP_NS).then_some(line)
    }

    /// Forgets the lines unless the last one has come shortly before this time.
    pub fn keep_if_recent(&mut self, now_ns: u64) {
        if self.lines.back().is_some_and(|(at_ns, _)| at_ns + 5 * BURST_NS < now_ns) {
            self.lines.clear();
        }
    }

    /// The time of the last line.
    pub fn last_ns(&self) -> Option<u64> {
        self.lines.back().map(|(at_ns, _)| *at_ns)
    }

    /// The line that names an error.
    pub fn error(&self) -> Option<String> {
        let lines = self.unindented();
        let at = position_of_error(&lines)?;
        let (line, lower) = &lines[at];
        // A headline has its details on the next line.
        let is_headline = has(lower, &CRASHES) && (cause(line).split(' ').count() < 3 || line.ends_with(':'));
        Some(match lines.get(at + 1).filter(|_| is_headline) {
            Some((next, _)) => format!("{line} {next}").trim_end().to_owned(),
            None if has(lower, &CRASHES) => line.trim_end().to_owned(),
            None => (*line).to_owned(),
        })
    }

    /// The lines without those of stack traces, each also in lower case.
    fn unindented(&self) -> Vec<(&str, String)> {
        // Stack traces are indented, but for the names of functions in those of Go.
        let is_place =
            |at: usize| self.lines.get(at).is_some_and(|(_, line)| line.starts_with('\t') && line.contains(".go:"));
        let lines = self.lines.iter().enumerate().filter(|(at, _)| !is_place(at + 1));
        let lines = lines.map(|(_, (_, line))| (&line[..], line.to_lowercase()));
        lines.filter(|(line, _)| !line.starts_with([' ', '\t'])).collect()
    }

    /// Whether a line has this text.
    pub fn contains(&self, text: &str) -> bool {
        self.lines.iter().any(|(_, line)| line.contains(text))
    }

    /// Returns the line that names an error. Further lines add the details of a banner such as `=== PANIC ===`, and a
    /// later cause.
    pub fn crash(&self) -> Option<String> {
        self.error().map(|error| self.with_later_cause(self.with_details(error)))
    }

    /// Appends a later line to `reason` if the first error may be harmless, as in `the server has crashed before`. The
    /// later line comes last, so that entries of `known` for the first line go on matching.
    pub fn with_later_cause(&self, reason: String) -> String {
        let lines = self.unindented();
        let Some(first) = position_of_error(&lines).filter(|at| !is_report(lines[*at].0)) else { return reason };
        let later = &lines[first + 1..];
        let report = later.iter().position(|(line, lower)| has(lower, &CRASHES) && is_report(line));
        let last = || later.len().checked_sub(1).filter(|_| has(&lines[first].1, &CRASHES));
        match report.or_else(|| position_of_last_error(later)).or_else(last).map(|at| later[at].0.trim()) {
            Some(line) if !reason.contains(line) => format!("{reason}\n{line}"),
            _ => reason,
        }
    }

    /// Appends details to `reason` if it is a banner such as `=== PANIC ===`, which is the same for all bugs. The
    /// details are the next line with a place in the source, or the line after that if it ends with a colon.
    fn with_details(&self, reason: String) -> String {
        let rest = self.lines.iter().map(|(_, line)| line.trim()).skip_while(|line| *line != reason);
        let mut rest = rest.skip(1).skip_while(|line| !line.split(' ').any(is_place_in_source));
        let details = rest.next().and_then(|line| if line.ends_with(':') { rest.next() } else { Some(line) });
        let is_banner = ["===", "***", "---", "!!!"].iter().any(|frame| reason.ends_with(frame));
        details.filter(|_| is_banner).map_or(reason.clone(), |details| format!("{reason}\n{details}"))
    }

    /// The line that names an error, or else the last one.
    pub fn reason(&self) -> Option<String> {
        self.error().or_else(|| self.lines.back().map(|(_, line)| line.trim().to_owned()))
    }

    /// Returns the line that names an error, or else the last one. If that line has no severe level, the last line that
    /// has one follows it. A severe line may be indented, or lack the words of errors. It comes second, so that entries
    /// of `known` for the first line go on matching.
    pub fn reasons(&self) -> Option<String> {
        let reason = self.reason()?;
        let is_severe = |line: &str| SEVERE.iter().any(|level| line.contains(level));
        let is_telling = is_severe(&reason) || CRASHES.iter().any(|word| reason.to_lowercase().contains(word));
        let severe = self.lines.iter().rfind(|(_, line)| is_severe(line) && !is_telling);
        let severe = severe.map(|(_, line)| format!("{reason}\n{}", line.trim()));
        Some(self.with_later_cause(severe.unwrap_or_else(|| self.with_details(reason))))
    }

    /// Whether a line has the words of a panic of Go or Rust, even without the rest of a [`CrashReport`].
    pub fn has_panic(&self) -> bool {
        let is_one = |line: &str| {
            line.starts_with("panic: ") || line.starts_with("fatal error: ") || line.contains(" panicked at ")
        };
        self.lines.iter().any(|(_, line)| is_one(line))
    }
}

fn has(line: &str, words: &[&str]) -> bool {
    words.iter().any(|word| line.contains(word))
}

/// The position of the first line about a crash, or else that of the last error.
fn position_of_error(lines: &[(&str, String)]) -> Option<usize> {
    lines.iter().position(|(_, lower)| has(lower, &CRASHES)).or_else(|| position_of_last_error(lines))
}

fn position_of_last_error(lines: &[(&str, String)]) -> Option<usize> {
    ERRORS.iter().find_map(|words| lines.iter().rposition(|(_, lower)| has(lower, words) && !has(lower, &NOISE)))
}

/// Whether a line reports a fatal error, and does not just contain a word such as `panic`.
fn is_report(line: &str) -> bool {
    let lower = line.to_lowercase();
    let is_harmless = has(&lower, &["warn", "[info]", "recovered from", "recovering from", "non-fatal"]);
    let is_assertion = lower.contains("assert") && lower.contains("fail");
    let is_phrase = is_assertion || has(&lower, &[" panicked", "crashed by signal"]);
    !is_harmless && (is_phrase || LABELS.iter().any(|label| has_label(line, label)))
}

/// Whether a line has the level of an error.
pub fn is_error(line: &str) -> bool {
    is_report(line) || has_label(line, "error")
}

fn has_label(line: &str, label: &str) -> bool {
    let lower = line.to_lowercase();
    let forms = [format!("{label}:"), format!("\"{label}\""), format!("[{label}]"), format!("level={label}")];
    line.contains(&label.to_uppercase()) || forms.iter().any(|form| lower.contains(form))
}

/// Whether a word has the form `file.c:12`.
fn is_place_in_source(word: &str) -> bool {
    let (file, line) = word.split_once(':').unwrap_or_default();
    let has_ending = file.rsplit_once('.').is_some_and(|(_, ending)| ending.chars().all(char::is_alphabetic));
    has_ending && line.starts_with(|c: char| c.is_ascii_digit())
}

/// The end of a command's output, on one line. `None` if the command printed nothing.
pub fn of_output(output: &str) -> Option<String> {
    let mut words = LastWords::default();
    output.lines().for_each(|line| words.note(0, line));
    let last: Vec<String> =
        words.lines.iter().skip(words.lines.len().saturating_sub(3)).map(|(_, line)| shown(line.trim())).collect();
    let last_line = last.last()?;
    Some(match words.error().map(|error| shown(error.trim())) {
        Some(error) if !error.contains(last_line) => format!("{error} / {last_line}"),
        Some(error) => error,
        None => last.join(" / "),
    })
}

/// A line as messages show it.
pub fn shown(line: &str) -> String {
    line.replace('\n', " / ").chars().filter(|c| !c.is_control()).take(SHOWN_MAX).collect()
}

/// Whether a message is about a mistake of the set-up, and not about the system.
pub fn names_a_mistake(message: &str) -> bool {
    let lower = message.to_lowercase();
    let is_of_shell = lower.contains("sh: ") && (lower.contains(": not found") || lower.contains(".sh: no such file"));
    is_of_shell || MISTAKES.iter().any(|words| lower.contains(words))
}

/// Whether a crash soon after the first start can come from the set-up, for example from a port that is taken.
pub fn may_be_of_setup(message: &str) -> bool {
    const ERRORS: [&str; 6] = ["already in use", "addrinuse", "no such file", "not found", "notfound", "config"];
    names_a_mistake(message) || names_root(message) || has(&message.to_lowercase(), &ERRORS)
}

/// Whether a line may come from a program that refuses to run as root, or that gives up root for a part of its work.
pub fn names_root(line: &str) -> bool {
    let lower = line.to_lowercase();
    ["as root", "\"root\" execution", "permission denied"].iter().any(|words| lower.contains(words))
}

/// The words of a line that do not change from run to run: it has no time, no number and no quoted value.
pub fn cause(line: &str) -> String {
    let message = message(line);
    let parts: Vec<&str> = message.split('"').step_by(2).collect();
    let unquoted = parts.join("\"…\"");
    let is_word = |word: &&str| word.contains(char::is_alphabetic) || word.contains('…');
    let words = unquoted.split_whitespace().filter(|word| !word.contains(char::is_numeric)).filter(is_word);
    let words: Vec<&str> =
        words.skip_while(|word| TIMES.split(' ').any(|time| word.trim_matches('[') == time)).collect();
    let text: String = words.join(" ").chars().filter(|c| !c.is_control()).take(CAUSE_MAX).collect();
    text.trim_end_matches("(os error").trim_end_matches([' ', '.', ':', ';', ',']).to_owned()
}

/// The clauses that some lines add to a fingerprint: the cause of each, and then their files.
pub fn clauses(lines: &str) -> String {
    lines.lines().fold(String::new(), |text, line| format!("{text}: {}", cause(line))) + &files(lines)
}

/// The cause of a line, and then its files.
pub fn cause_with_files(line: &str) -> String {
    cause(line) + &files(line)
}

/// The message of a structured log line, or else the whole line.
fn message(line: &str) -> String {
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

    fn cause_of(log: &str) -> String {
        let mut words = LastWords::default();
        log.lines().for_each(|line| words.note(0, line));
        cause(&words.reason().expect("the log has a line"))
    }

    #[test]
    fn a_cause_has_no_time_and_no_value() {
        for (log, wanted) in [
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
            assert_eq!(cause_of(log), wanted, "{log}");
        }
    }

    #[test]
    fn a_severe_line_follows_a_reason_that_has_no_such_level() {
        for (log, wanted) in [
            (
                "  [ERROR] agent: empty id\n  [INFO] agent: Exit code",
                "[INFO] agent: Exit code\n[ERROR] agent: empty id",
            ),
            ("N | failed to detect a host\n1 C | it has joined", "N | failed to detect a host\n1 C | it has joined"),
            ("[ERROR] no peer\npanic: index 7 is gone", "panic: index 7 is gone"),
        ] {
            let mut words = LastWords::default();
            log.lines().for_each(|line| words.note(0, line));
            assert_eq!(words.reasons().as_deref(), Some(wanted));
        }
    }

    #[test]
    fn the_cause_follows_a_banner() {
        let banner = "=== PANIC in the server ===";
        for (rest, wanted) in [
            ("peer 10.0.0.1:80\n==> a.c:12 'ok' is not true\nb.c:3", "\n==> a.c:12 'ok' is not true"),
            ("panicked at src/a.rs:105:37:\nindex out of range\nplease report", "\nindex out of range"),
            ("please report", ""),
        ] {
            let mut words = LastWords::default();
            ["old.c:1 starts", banner].into_iter().chain(rest.lines()).for_each(|line| words.note(0, line));
            assert_eq!(words.crash(), Some(format!("{banner}{wanted}")));
            assert_eq!(words.reasons(), words.crash());
        }
    }

    #[test]
    fn an_old_error_is_not_the_cause() {
        let mut words = LastWords::default();
        words.note(0, "error: cannot reach a peer");
        words.note(2 * BURST_NS, "giving up");
        assert_eq!(words.reason().as_deref(), Some("giving up"));
        words.keep_if_recent(10 * BURST_NS);
        assert_eq!(words.reason(), None);
    }
}
