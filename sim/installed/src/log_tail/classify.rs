//! Classifies single log lines and error messages by the keywords that they contain.
//!
//! Programs format their logs in many ways, so these are heuristics. Their results select the line that goes into a
//! fingerprint, and decide whether a failure is blamed on the system or on the user's setup.

/// Keywords that mark a fatal error if they are used as a label: in capitals, as a log level, or before a colon.
const FATAL_LABELS: [&str; 7] =
    ["panic", "assert", "fatal", "fatal error", "unrecoverable error", "emerg", "caused by"];

/// Lower-case phrases that point to a mistake in the user's setup. Shells and interpreters print them for a missing or
/// broken program, and servers for a rejected login.
const SETUP_MISTAKES: [&str; 14] = [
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

/// Lower-case phrases that suggest a mistake in the user's setup if a program crashes with them on its first start.
const STARTUP_ERRORS: [&str; 6] = ["already in use", "addrinuse", "no such file", "not found", "notfound", "config"];

/// Whether `line` contains at least one of the `phrases`. The comparison is case-sensitive.
pub(super) fn contains_any(line: &str, phrases: &[&str]) -> bool {
    phrases.iter().any(|phrase| line.contains(phrase))
}

/// Whether a log line actually reports a fatal error, rather than just mentioning a word such as `panic`.
pub(super) fn reports_fatal_error(line: &str) -> bool {
    let lower = line.to_lowercase();
    let is_harmless = contains_any(&lower, &["warn", "[info]", "recovered from", "recovering from", "non-fatal"]);
    let is_failed_assertion = lower.contains("assert") && lower.contains("fail");
    let has_crash_phrase = is_failed_assertion || contains_any(&lower, &[" panicked", "crashed by signal"]);
    !is_harmless && (has_crash_phrase || FATAL_LABELS.iter().any(|label| has_label(line, label)))
}

/// Whether a log line reports a fatal error, or is labelled as an error, as in `ERROR`, `error:` or `level=error`.
pub fn reports_error(line: &str) -> bool {
    reports_fatal_error(line) || has_label(line, "error")
}

/// Whether a log line uses the lower-case word `label` as a label: in capitals, before a colon, in quotes or brackets,
/// or after `level=`.
fn has_label(line: &str, label: &str) -> bool {
    let lower = line.to_lowercase();
    let forms = [format!("{label}:"), format!("\"{label}\""), format!("[{label}]"), format!("level={label}")];
    line.contains(&label.to_uppercase()) || forms.iter().any(|form| lower.contains(form))
}

/// Whether a word is a source location such as `file.c:12`.
pub(super) fn is_source_location(word: &str) -> bool {
    let (file, line) = word.split_once(':').unwrap_or_default();
    let has_extension = file.rsplit_once('.').is_some_and(|(_, extension)| extension.chars().all(char::is_alphabetic));
    has_extension && line.starts_with(|c: char| c.is_ascii_digit())
}

/// Whether an error message points to a mistake in the user's setup, such as a missing program or module, rather than
/// to a bug in the system under test.
pub fn is_setup_mistake(message: &str) -> bool {
    let lower = message.to_lowercase();
    let is_shell_error = lower.contains("sh: ") && contains_any(&lower, &[": not found", ".sh: no such file"]);
    is_shell_error || contains_any(&lower, &SETUP_MISTAKES)
}

/// Whether the message of a crash during a program's first start could be the fault of the user's setup, for example a
/// port that is already in use. This accepts more messages than [`is_setup_mistake`].
pub fn may_be_setup_mistake(message: &str) -> bool {
    is_setup_mistake(message)
        || suggests_root_problem(message)
        || contains_any(&message.to_lowercase(), &STARTUP_ERRORS)
}

/// Whether a log line suggests that the program refuses to run as root, or that it dropped root privileges and was then
/// denied access.
pub fn suggests_root_problem(line: &str) -> bool {
    contains_any(&line.to_lowercase(), &["as root", "\"root\" execution", "permission denied"])
}
